"""Servers in memory, for tests."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from weakref import WeakKeyDictionary

from . import _native
from ._waiting import wait


class MemoryServers:
    """What `in_memory` gives. Each method returns when the clients have noticed."""

    def __init__(self) -> None:
        self._native = _native.Memory()
        self._clients: WeakKeyDictionary[object, _native.Client] = WeakKeyDictionary()

    def lose(self, name: str) -> None:
        """Ends the lease on this name under its holder, and frees the name. Raises `Error` if nobody holds it."""
        wait(self._native.lose(name))

    def down(self) -> None:
        """Cuts all clients off. A new lease raises `NoQuorum` after its `wait`, and a held one ends with its TTL."""
        wait(self._native.set_up(False))

    def up(self) -> None:
        """Ends `down`. The servers have kept their data, and grant at once."""
        wait(self._native.set_up(True))


# The innermost is last. It is no context variable, because a test's threads must find it too.
_active: list[MemoryServers] = []


@contextmanager
def in_memory() -> Iterator[MemoryServers]:
    """Inside this block, every `Client` of this process uses the same new servers in memory, whatever its URL is.

    That includes a client which was made at import. Its other settings apply. Leases follow the real clock.
    """
    servers = MemoryServers()
    _active.append(servers)
    try:
        yield servers
    finally:
        _active.remove(servers)


def stand_in(client: object, settings: str) -> _native.Client | None:
    """What serves a client inside `in_memory`."""
    if not _active:
        return None
    servers = _active[-1]
    return servers._clients.get(client) or servers._clients.setdefault(
        client, _native.Client(settings, servers._native)
    )
