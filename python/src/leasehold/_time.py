"""Lengths of time, as callers give them."""

from datetime import timedelta

from ._errors import ConfigError

Seconds = float | timedelta

# Thirty years stand for `math.inf`.
_LONGEST_S = 1e9


def to_ms(name: str, length: Seconds) -> int:
    seconds = length.total_seconds() if isinstance(length, timedelta) else length
    if not isinstance(seconds, int | float) or not seconds >= 0:
        raise ConfigError(f"{name} is {length!r:.200}; it must be a number of seconds or a timedelta, and not negative")
    return round(min(seconds, _LONGEST_S) * 1e3)


def to_optional_ms(name: str, length: Seconds | None) -> int | None:
    return None if length is None else to_ms(name, length)
