"""Notices that Python has left a `with` statement, even if its `__exit__` never got to run.

A signal's handler can raise an exception before the first line of `__exit__`. Some versions of Python even skip
`__exit__` if that happens at the end of a loop's body. But a statement always looks up `__exit__` before it calls
`__enter__`, and drops that object as soon as it is left. So each lookup gets an object of its own, with a weak
reference to it.

A call of `__enter__` by hand, or by `ExitStack`, has no such object, so only `__exit__` ends its block.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Protocol, TypeVar, cast
from weakref import ref

F = TypeVar("F", bound=Callable[..., object])


class Statements:
    """The statements that are about to enter one context manager."""

    def __init__(self) -> None:
        # By thread, because two threads may try to enter at the same time.
        self._exits: dict[int, ref[object]] = {}

    def note(self, its_exit: object) -> None:
        self._exits[threading.get_ident()] = ref(its_exit)

    def on_leaving(self, callback: Callable[[object], object]) -> object | None:
        """For `__enter__`: a reference to its statement, or `None`. Keep it, and `callback` gets it at the end.

        The callback must be native, or a handler could interrupt it too.
        """
        noted = self._exits.pop(threading.get_ident(), None)
        its_exit = noted() if noted else None
        try:
            return None if its_exit is None else ref(its_exit, callback)
        finally:
            # A traceback would keep it beyond its statement.
            del its_exit


class _Manager(Protocol):
    _statements: Statements


class _Tracked:
    def __init__(self, method: Callable[..., object]) -> None:
        self._method = method

    def __get__(self, manager: _Manager | None, _: object = None) -> Callable[..., object]:
        if manager is None:
            return self._method
        # Python would unpack a bound method, and drop it before the call.
        its_exit = partial(self._method, manager)
        manager._statements.note(its_exit)
        return its_exit


def tracked(method: F) -> F:
    """Decorates `__exit__` or `__aexit__` of a class that has `_statements`."""
    return cast(F, _Tracked(method))
