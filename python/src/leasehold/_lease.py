"""A lease, and the block that holds it."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Mapping
from typing import TypedDict

from . import _native
from ._errors import Lost
from ._log import flush_log
from ._loops import Watch, wait_async
from ._time import Seconds, to_ms
from ._waiting import wait

_FAILED = 1


class Terms(TypedDict):
    """What a block asks for."""

    name: str
    more_names: tuple[str, ...]
    ttl_ms: int | None
    wait_ms: int | None
    holders: int
    min_interval_ms: int | None
    skips_unknown: bool
    max_hold_ms: int | None
    heartbeat: bool


class Lease:
    """A lease that the client renews until its block ends. Any thread may ask it.

    Deleting this object does not release the lease. A child process sees it as invalid, and never releases it.
    """

    def __init__(self, native: _native.Lease) -> None:
        self._native = native
        self.name: str = native.name()
        """The first name. With `holders`, it is that of the slot, such as `import.2`."""
        self.tokens: Mapping[str, int] = dict(native.tokens())
        """The fencing token of each name."""
        self.token: int = self.tokens[self.name]
        """The fencing token of the first name: larger than that of every earlier lease on it, and below 2**53."""

    def is_valid(self) -> bool:
        """Whether the lease is held, by this process's clock. It asks no server. Once false, it stays false."""
        flush_log()
        return self._native.is_valid()

    def is_shutting_down(self) -> bool:
        """Whether the client's `shutdown` has begun. Finish the step, begin no other, and leave the block."""
        return self._native.is_shutting_down()

    def remaining(self) -> float:
        """The seconds until the lease ends, unless a renewal succeeds. Zero once it is over."""
        return self._native.remaining_s()

    @property
    def valid_until(self) -> float:
        """When the lease ends unless a renewal succeeds, on `time.monotonic()`. Once it is over: when it ended."""
        # Read the clocks in this order: a pause between them makes the answer too early, never too late.
        return time.monotonic() + self._native.ends_in_s()

    def heartbeat(self) -> None:
        """Reports progress. With `heartbeat=True`, the lease is renewed only after such a report."""
        self._native.heartbeat()

    def wait_lost(self, timeout: Seconds = float("inf")) -> bool:
        """Blocks until the lease is over, or for `timeout`. Returns whether it is over. Use it in place of `sleep`."""
        return wait(self._native.is_lost_within(to_ms("timeout", timeout)))

    def __repr__(self) -> str:
        return f"<leasehold.Lease {self.name!r} token={self.token} remaining={self.remaining():.3f}>"


class LeaseRequest:
    """What `Client.lease` returns. `with` or `async with` acquires the lease, and releases it at the block's end.

    The end raises `Lost` if the lease was lost, unless another exception is under way. A loss cancels an `async with`.
    """

    def __init__(self, client: _native.Client, terms: Terms) -> None:
        self._client = client
        self._terms = terms
        self._in_use = threading.Lock()
        self._held: _native.Lease | None = None
        self._watch: Watch | None = None

    def __enter__(self) -> Lease:
        self._claim()
        try:
            return self._begin(wait(self._acquire()))
        except BaseException:
            self._give_up()
            raise

    async def __aenter__(self) -> Lease:
        self._claim()
        try:
            lease = self._begin(granted := await wait_async(self._acquire()))
            self._watch = Watch(granted.lost(), asyncio.current_task())
            return lease
        except BaseException:
            self._give_up()
            raise

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, *_: object) -> None:
        if (release := self._end(_status_of(kind, error))) is None:
            return
        try:
            wait(release)
        except Lost:
            if kind is None:
                raise

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, *_: object) -> None:
        reason = self._watch.stop() if self._watch else None
        if (release := self._end(_status_of(kind, error))) is None:
            return
        if reason and kind is asyncio.CancelledError:
            release.cancel()
            raise Lost(f"lease {self._terms['name']!r} was lost, so its block was cancelled: {reason}")
        if kind is GeneratorExit:
            # A coroutine that is being closed may not wait.
            release.cancel()
            return
        try:
            await wait_async(release)
        except Lost:
            if kind is None:
                raise

    def _claim(self) -> None:
        # After a loss, the end of one block would release the lease of the other.
        if not self._in_use.acquire(blocking=False):
            raise RuntimeError("this request serves another block; call `lease(...)` anew for each block")

    def _acquire(self) -> _native.Pending[_native.Lease]:
        flush_log()
        return self._client.acquire(self._terms, threading.get_ident())

    def _give_up(self) -> None:
        if self._watch:
            self._watch.stop()
        if release := self._end(_FAILED):
            release.cancel()

    def _begin(self, granted: _native.Lease) -> Lease:
        self._held = granted
        granted.begin()
        return Lease(granted)

    def _end(self, status: int) -> _native.Pending[object] | None:
        """Begins the release. `None` if there is nothing to release, as in a fork that leaves its parent's block."""
        held, self._held, self._watch = self._held, None, None
        release = held.release(status) if held else None
        self._in_use.release()
        return release


def _status_of(kind: type[BaseException] | None, error: BaseException | None) -> int:
    """The exit status of a scheduled job whose block ends in this way."""
    if not isinstance(error, SystemExit):
        return 0 if kind is None else _FAILED
    code = 0 if error.code is None else error.code
    return int(code) if isinstance(code, int) and 0 <= code <= 255 else _FAILED
