"""Waits for a call of the native module, on a thread or a greenlet. `_loops` does it for asyncio."""

from __future__ import annotations

from typing import TypeVar

from ._hubs import current_hub
from ._log import flush_log, is_main_thread
from ._native import Pending

T = TypeVar("T")

# How long a signal's handler may wait while the main thread does. No portable wait without a file ends at a signal.
_SIGNALS_EVERY_MS = 20


def wait(call: Pending[T]) -> T:
    """Blocks until the call ends, by its own timers. Any exception, such as Ctrl-C, cancels the call."""
    try:
        if hub := current_hub():
            hub.wait(call)
        else:
            # No other thread has a timer. The native module wakes one caller at a time for the log.
            limit_ms = _SIGNALS_EVERY_MS if is_main_thread() else None
            while not call.wait(limit_ms):
                flush_log()
        return call.result()
    finally:
        call.cancel()
        flush_log()
