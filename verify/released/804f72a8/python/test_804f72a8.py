"""A program as users wrote it against the Python package of commit 804f72a8, version 0.1.5.

Nobody edits this folder: a change that breaks it is mended in the product. `make python` runs it.
"""

import pytest

import leasehold


def test_servers_in_memory() -> None:
    locks = leasehold.Client("rediss://redis.example.com/0?socket_timeout=5", tls_insecure=True)
    with leasehold.in_memory() as servers:
        assert isinstance(servers, leasehold.MemoryServers)
        with pytest.raises(leasehold.Lost), locks.lease("account:7"):
            servers.lose("account:7")
        servers.down()
        with pytest.raises(leasehold.NoQuorum), locks.lease("account:8", wait=0):
            pass
        servers.up()
        with locks.lease("account:9", wait=20) as lease:
            assert lease.is_valid()
    assert callable(locks.allow_failovers)
