"""Waits for a call of the native module on a greenlet of gevent or eventlet, while the other greenlets run."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Protocol
from weakref import WeakKeyDictionary

from ._log import flush_log
from ._native import Bell, Pending

# How often to answer a bell that has no file, because the process has none left.
ANSWER_EVERY_S = 0.01
# How soon a greenlet notices that it runs in a fork, or that the listener is stuck in a log handler.
_CHECK_EVERY_S = 1.0


class _Semaphore(Protocol):
    def acquire(self, *, timeout: float) -> bool: ...
    def release(self) -> object: ...


class _Elapsed(Exception):
    """Ends a wait for the bell, and no timeout of the user."""


class Hub:
    """One bell for all greenlets of a hub. One of its waiters listens, and wakes the others.

    So nothing stays registered with an idle hub, where it would keep the program alive, and be inherited by a fork.
    """

    def __init__(self, semaphore: Callable[[int], _Semaphore], wait_readable: Callable[..., object]) -> None:
        self.bell = Bell()
        self._semaphore = semaphore
        self._wait_readable = wait_readable
        self._has_listener = False
        self._waiters: dict[int, _Semaphore] = {}

    def wait(self, call: Pending[object]) -> None:
        """Returns when the call is over."""
        try:
            while not call.poll(self.bell, id(call)):
                if self._has_listener:
                    self._sleep(id(call), _CHECK_EVERY_S)
                else:
                    self._listen(id(call))
                # A log handler may switch greenlets, which must not happen between a poll and its wait.
                flush_log()
        finally:
            if self._waiters and not self._has_listener:
                next(iter(self._waiters.values())).release()

    def _sleep(self, ticket: int, limit_s: float) -> None:
        woken = self._waiters[ticket] = self._semaphore(0)
        try:
            woken.acquire(timeout=limit_s)
        finally:
            del self._waiters[ticket]

    def _listen(self, ticket: int) -> None:
        self._has_listener = True
        try:
            if (file := self.bell.fileno()) is None:
                self._sleep(ticket, ANSWER_EVERY_S)
            else:
                with suppress(_Elapsed):
                    self._wait_readable(file, timeout=_CHECK_EVERY_S, timeout_exc=_Elapsed())
            for rung in self.bell.answer():
                if (woken := self._waiters.get(rung)) is not None:
                    woken.release()
        finally:
            self._has_listener = False


_hubs: WeakKeyDictionary[object, Hub] = WeakKeyDictionary()


def current_hub() -> Hub | None:
    """`None` if no other greenlet can run meanwhile: this thread has no hub, or runs a handler in the hub itself."""
    # The public `get_hub` of both libraries would give a plain thread a hub, and with it files.
    if (gevent := sys.modules.get("gevent._hub_local")) and (hub := gevent.get_hub_if_exists()) is not None:
        return _hub_for(hub, hub, _of_gevent)
    if (eventlet := sys.modules.get("eventlet.hubs")) and (hub := getattr(eventlet._threadlocal, "hub", None)):
        return _hub_for(hub, hub.greenlet, _of_eventlet)
    return None


def _hub_for(theirs: object, its_greenlet: object, make: Callable[[], Hub]) -> Hub | None:
    if sys.modules["greenlet"].getcurrent() is its_greenlet:
        return None
    if (hub := _hubs.get(theirs)) is None or hub.bell.is_inherited():
        hub = _hubs[theirs] = make()
    return hub


def _of_gevent() -> Hub:
    return Hub(import_module("gevent.lock").Semaphore, import_module("gevent.socket").wait_read)


def _of_eventlet() -> Hub:
    trampoline = import_module("eventlet.hubs").trampoline
    return Hub(import_module("eventlet.semaphore").Semaphore, partial(trampoline, read=True))
