"""A request for a lease, and the block that holds it."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Coroutine
from traceback import walk_tb
from typing import Any, NoReturn, TypedDict

from . import _native
from ._errors import Lost
from ._lease import Lease
from ._log import flush_log
from ._loops import Watch, wait_async
from ._statements import Statements, tracked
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


class LeaseRequest:
    """What `Client.lease` returns. `with` or `async with` acquires the lease, and releases it at the block's end.

    The end raises `Lost` if the lease was lost, unless another exception is under way. A loss cancels an `async with`.

    A block that is cancelled keeps its names for the rest of the TTL, because a thread or a request may still be at
    work. So does an `async with` whose very end a signal's exception interrupts. Any other exception releases them.
    """

    def __init__(self, client: _native.Client, terms: Terms) -> None:
        self._client = client
        self._terms = terms
        self._hold = _native.Hold()
        self._statements = Statements()
        self._watch: Watch | None = None

    def __bool__(self) -> NoReturn:
        raise TypeError(
            "`lease(...)` acquires nothing by itself, so it is neither true nor false; write "
            "`with locks.lease(name, wait=0):`, and catch `leasehold.Held`"
        )

    def __enter__(self) -> Lease:
        self._hold.claim(self._statements.on_leaving(self._hold.release_after))
        try:
            return Lease(wait(self._acquire()))
        except BaseException:
            self._hold.release(_FAILED)
            raise

    async def __aenter__(self) -> Lease:
        # An end that is interrupted cannot tell whether the block was cancelled.
        self._hold.claim(self._statements.on_leaving(self._hold.abandon_after))
        try:
            granted = await wait_async(self._acquire())
            self._watch = Watch(self._hold.lost(granted), asyncio.current_task())
            return Lease(granted)
        except BaseException:
            self._hold.release(_FAILED)
            raise

    @tracked
    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, *_: object) -> None:
        if _is_cut_off(kind, error):
            self._hold.abandon()
        elif release := self._hold.release(_status_of(kind, error)):
            try:
                wait(release)
            except Lost:
                if kind is None:
                    raise

    # No `async def`: the statement counts as left once this call returns, so the block must have ended by then.
    @tracked
    def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, *_: object
    ) -> Coroutine[Any, Any, None]:
        watch, self._watch = self._watch, None
        reason = watch.stop() if watch else None
        if not _is_cut_off(kind, error):
            return _wait_for(self._hold.release(_status_of(kind, error)), kind)
        if self._hold.abandon() and reason and kind is asyncio.CancelledError:
            raise Lost(f"lease {self._terms['name']!r} was lost, so its block was cancelled: {reason}")
        return _wait_for(None, kind)

    def _acquire(self) -> _native.Pending[_native.Lease]:
        flush_log()
        return self._client.acquire(self._terms, threading.get_ident(), self._hold)


async def _wait_for(release: _native.Pending[object] | None, kind: type[BaseException] | None) -> None:
    # A generator that is being closed may not be able to wait.
    if release is None or kind is GeneratorExit:
        return
    try:
        await wait_async(release)
    except Lost:
        if kind is None:
            raise


def _is_cut_off(kind: type[BaseException] | None, error: BaseException | None) -> bool:
    """Whether the block was stopped at an `await`, so that what it has awaited may go on."""
    if isinstance(error, GeneratorExit):
        # A coroutine is closed at an `await`, but a generator at a `yield`, between two pieces of its work.
        return any(frame.f_code.co_flags & inspect.CO_COROUTINE for frame, _ in walk_tb(error.__traceback__))
    return kind is not None and issubclass(kind, asyncio.CancelledError)


def _status_of(kind: type[BaseException] | None, error: BaseException | None) -> int:
    """The exit status of a scheduled job whose block ends in this way."""
    if not isinstance(error, SystemExit):
        return 0 if kind is None else _FAILED
    code = 0 if error.code is None else error.code
    return int(code) if isinstance(code, int) and 0 <= code <= 255 else _FAILED
