"""Waits for a call of the native module: on a thread or greenlet, or in asyncio."""

from __future__ import annotations

import asyncio
import os
import select
from typing import TypeVar

from ._log import flush_log
from ._native import Bell, Pending

T = TypeVar("T")

# How long a log line may wait while a caller does.
_LOG_EVERY_S = 1.0


def wait(call: Pending[T]) -> T:
    """Blocks until the call ends, by its own timers. Any exception, such as Ctrl-C, cancels the call."""
    try:
        bell = Bell()
        while (result := call.poll(bell, 0)) is None:
            flush_log()
            _wait_readable(bell.fileno())
            bell.answer()
        return result[0]
    finally:
        call.cancel()
        flush_log()


def _wait_readable(file: int) -> None:
    # gevent replaces `select.poll`, and eventlet removes it. Only their own `select` takes files beyond number 1,023.
    if hasattr(select, "poll"):
        readable = select.poll()
        readable.register(file, select.POLLIN)
        readable.poll(_LOG_EVERY_S * 1e3)
    else:
        select.select([file], [], [], _LOG_EVERY_S)


async def wait_async(call: Pending[T]) -> T:
    """Cancelling the task cancels the call."""
    try:
        with _Listener.of_running_loop() as listener:
            while (result := call.poll(listener.bell, id(call))) is None:
                flush_log()
                await listener.rung(id(call))
            return result[0]
    finally:
        call.cancel()
        flush_log()


class _Listener:
    """One bell for all calls on an event loop, so that a thousand leases need no two thousand sockets."""

    _active: dict[tuple[int, asyncio.AbstractEventLoop], _Listener] = {}

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.bell = Bell()
        self._loop = loop
        self._process = os.getpid()
        self._calls = 0
        self._waiting: dict[int, asyncio.Future[None]] = {}

    @classmethod
    def of_running_loop(cls) -> _Listener:
        loop = asyncio.get_running_loop()
        return cls._active.get((os.getpid(), loop)) or cls(loop)

    def __enter__(self) -> _Listener:
        if self._calls == 0:
            self._loop.add_reader(self.bell.fileno(), self._answer)
            self._active[self._process, self._loop] = self
            self._log_later()
        self._calls += 1
        return self

    def __exit__(self, *_: object) -> None:
        self._calls -= 1
        # A fork shares the loop's selector with its parent.
        if self._calls == 0 and self._process == os.getpid():
            del self._active[self._process, self._loop]
            self._loop.remove_reader(self.bell.fileno())
            self._log_timer.cancel()

    async def rung(self, ticket: int) -> None:
        self._waiting[ticket] = self._loop.create_future()
        try:
            await self._waiting[ticket]
        finally:
            del self._waiting[ticket]

    def _log_later(self) -> None:
        self._log_timer = self._loop.call_later(_LOG_EVERY_S, self._log)

    def _log(self) -> None:
        self._log_later()
        flush_log()

    def _answer(self) -> None:
        for ticket in self.bell.answer():
            if (future := self._waiting.get(ticket)) and not future.done():
                future.set_result(None)
