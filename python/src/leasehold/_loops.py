"""Waits for a call of the native module in asyncio."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from contextvars import Context
from functools import partial
from typing import TypeVar
from weakref import WeakValueDictionary

from ._hubs import ANSWER_EVERY_S
from ._log import flush_log
from ._native import Bell, Pending

T = TypeVar("T")


async def wait_async(call: Pending[T]) -> T:
    """Cancelling the task cancels the call."""
    # No variable here has the listener, because a traceback would keep its sockets open.
    loop = asyncio.get_running_loop()
    try:
        while not _listener(loop).poll(call, partial(_resolve, rung := loop.create_future())):
            await rung
        return call.result()
    finally:
        _give_up(loop, call)
        flush_log()


class Watch:
    """Cancels a task when a call ends with a reason, in the way of `asyncio.timeout`."""

    def __init__(self, call: Pending[str | None], task: asyncio.Task[object] | None) -> None:
        if task is None:
            raise RuntimeError("`async with` needs a task of asyncio")
        self._call = call
        self._task = task
        self._cancelling = task.cancelling() if sys.version_info >= (3, 11) else 0
        self.reason: str | None = None
        # Not at once: only a task that waits can be cancelled, and leave no cancellation pending.
        self._first_check = task.get_loop().call_soon(self._check)

    def _check(self) -> None:
        if _listener(self._task.get_loop()).poll(self._call, self._check):
            self.reason = self._call.result()
            if self.reason is not None:
                self._task.cancel()

    def stop(self) -> str | None:
        """Returns the reason, if that alone has cancelled the task."""
        self._first_check.cancel()
        _give_up(self._task.get_loop(), self._call)
        if sys.version_info >= (3, 11) and self.reason and self._task.uncancel() > self._cancelling:
            return None
        return self.reason


class _Listener:
    """One bell for all calls on an event loop. Only the loop keeps it, so closing the loop closes the bell."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.bell = Bell()
        self.waiting: dict[int, Callable[[], object]] = {}
        self._loop = loop
        self._is_reading = False
        self._has_timer = False

    def poll(self, call: Pending[object], wake: Callable[[], object]) -> bool:
        """Whether the call is over. If not, the loop calls `wake` once, when another poll is worthwhile."""
        if call.poll(self.bell, id(call)):
            return True
        self.waiting[id(call)] = wake
        if not self._is_reading and not self._has_timer:
            self._listen()
        return False

    def _listen(self) -> None:
        # An empty context, because these callbacks would keep the caller's variables.
        if (file := self.bell.fileno()) is not None:
            Context().run(self._loop.add_reader, file, self._answer)
            self._is_reading = True
        else:
            self._loop.call_later(ANSWER_EVERY_S, self._tick, context=Context())
            self._has_timer = True

    def _tick(self) -> None:
        self._has_timer = False
        # A fork shares the loop's selector with its parent.
        if self.waiting and not self.bell.is_inherited():
            self._listen()
            self._answer()

    def _answer(self) -> None:
        for ticket in self.bell.answer():
            if wake := self.waiting.pop(ticket, None):
                wake()
        flush_log()


# By the loop's id, which stays its own for as long as its listener lives.
_listeners: WeakValueDictionary[int, _Listener] = WeakValueDictionary()


def _listener(loop: asyncio.AbstractEventLoop) -> _Listener:
    if (listener := _listeners.get(id(loop))) is None or listener.bell.is_inherited():
        listener = _listeners[id(loop)] = _Listener(loop)
    return listener


def _give_up(loop: asyncio.AbstractEventLoop, call: Pending[object]) -> None:
    call.cancel()
    if listener := _listeners.get(id(loop)):
        listener.waiting.pop(id(call), None)


def _resolve(rung: asyncio.Future[None]) -> None:
    if not rung.done():
        rung.set_result(None)
