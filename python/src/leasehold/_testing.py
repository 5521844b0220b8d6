"""Redirects all clients for a test: to servers in memory, or to a fresh namespace on their own servers."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from weakref import WeakKeyDictionary

from . import _native
from ._waiting import wait


class MemoryServers:
    """What `in_memory` gives. Each method returns when the clients have noticed."""

    def __init__(self) -> None:
        self._native = _native.Memory()

    def lose(self, name: str) -> None:
        """Ends the lease on this name under its holder, and frees the name. Raises `Error` if nobody holds it."""
        wait(self._native.lose(name))

    def down(self) -> None:
        """Cuts all clients off. A new lease raises `NoQuorum` after its `wait`, and a held one ends with its TTL."""
        wait(self._native.set_up(False))

    def up(self) -> None:
        """Ends `down`. The servers have kept their data, and grant at once."""
        wait(self._native.set_up(True))


class _Redirection:
    """Inside this block, each client has a stand-in, which `make` makes from its settings at its first use."""

    def __init__(self, make: Callable[[str], _native.Client]) -> None:
        self.make = make
        self.clients: WeakKeyDictionary[object, _native.Client] = WeakKeyDictionary()

    def __enter__(self) -> None:
        _active.append(self)

    def __exit__(self, *_: object) -> None:
        _active.remove(self)


# The innermost is last. It is no context variable, because a test's threads must find it too.
_active: list[_Redirection] = []


@contextmanager
def in_memory() -> Iterator[MemoryServers]:
    """Inside this block, every `Client` of this process uses the same new servers in memory, whatever its URL is.

    That includes a client which was made at import. Its other settings apply. Leases and `min_interval` follow the real
    clock, even under freezegun. To run a daily job again in a test, begin a new block.
    """
    servers = MemoryServers()
    with _Redirection(lambda settings: _native.Client(settings, memory=servers._native)):
        yield servers


@contextmanager
def fresh_namespace() -> Iterator[None]:
    """Inside this block, every `Client` of this process and its forks uses a fresh namespace on its own servers.

    The first use declares it new, so it has no earlier lease or job, and no quarantine. **It is for tests only:**
    its leases exclude no other process, and it leaves a few keys behind.

    It does not reach a spawned process, or the children of a fork server, which `multiprocessing` uses by default from
    Python 3.14 on. They use the client's own namespace, so ask for `multiprocessing.get_context("fork")`.
    """
    # Test suites seed `random`.
    suffix = f":test:{os.urandom(8).hex()}"

    def declared(settings: str) -> _native.Client:
        client = _native.Client(settings, suffix=suffix)
        wait(client.declare_fresh())
        return client

    with _Redirection(declared):
        yield


def stand_in(client: object, settings: str) -> _native.Client | None:
    """What serves a client inside `in_memory` or `fresh_namespace`."""
    if not _active:
        return None
    inner = _active[-1]
    return inner.clients.get(client) or inner.clients.setdefault(client, inner.make(settings))
