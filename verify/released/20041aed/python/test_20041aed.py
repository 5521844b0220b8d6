"""A program as users wrote it against the Python package of commit 20041aed, version 0.2.0.

Edit it only to apply an upgrade step of the changelog. `make python` runs it.
"""

import asyncio
import math
import os
import queue
import subprocess
import time
from collections.abc import Iterator
from datetime import timedelta

import pytest

import leasehold


@pytest.fixture
def locks(tmp_path_factory: pytest.TempPathFactory) -> Iterator[leasehold.Client]:
    path = tmp_path_factory.mktemp("r") / "s"
    program = os.environ.get("LEASEHOLD_SERVER", "redis-server")
    with subprocess.Popen([program, "--port", "0", "--unixsocket", path, "--save", ""], cwd=path.parent) as server:
        try:
            while not path.exists() and server.poll() is None:
                time.sleep(0.01)
            client = leasehold.Client(
                [f"unix://{path}"],
                namespace="shop",
                user=None,
                password=None,
                ttl=10,
                max_ttl=timedelta(seconds=20),
                wait=20,
                request_timeout=4,
                connect_timeout=20,
                failovers=False,
                application="shop",
                tls_ca=None,
                tls_cert=None,
                tls_key=None,
                tls_server_name=None,
            )
            client.declare_new(failovers=False)
            yield client
        finally:
            server.kill()


def test_blocks(locks: leasehold.Client) -> None:
    request: leasehold.LeaseRequest = locks.lease("a", "b", ttl=20, wait=math.inf, max_hold=60, heartbeat=True)
    with request as lease:
        assert isinstance(lease, leasehold.Lease)
        assert (lease.name, lease.token, sorted(lease.tokens)) == ("a", lease.tokens["a"], ["a", "b"])
        lease.heartbeat()
        assert lease.is_valid() and not lease.wait_lost(timeout=0)
        assert lease.remaining() > 0 and lease.valid_until > time.monotonic()
        holder = locks.holder("a")
        assert isinstance(holder, leasehold.Holder) and holder.token == lease.token
        assert holder.application in ("shop", None) and holder.process_id in (os.getpid(), None)
        assert holder.host != ""
    with locks.lease("import", holders=3) as slot:
        assert slot.name.startswith("import.")
    assert locks.is_ready() and "leasehold_" in locks.metrics()
    assert locks.shutdown(drain=5) == []


def test_asyncio(locks: leasehold.Client) -> None:
    async def work() -> None:
        async with locks.lease("a") as lease:
            holder = await locks.aholder("a")
            assert holder is not None and holder.token == lease.token

    asyncio.run(work())


def test_leader(locks: leasehold.Client) -> None:
    tokens: queue.Queue[int] = queue.Queue()
    leader = locks.lead("relay", lambda lease: tokens.put(lease.token), pause=1, step_timeout=20, ttl=10)
    assert isinstance(leader, leasehold.Leader)
    assert tokens.get(timeout=60) > 0 and leader.is_leading()
    leader.stop()
    assert not leader.is_leading()


def test_errors(locks: leasehold.Client) -> None:
    with locks.lease("report", min_interval=86_400), pytest.raises(leasehold.Held), locks.lease("report", wait=0):
        pass
    with pytest.raises(leasehold.AlreadyStarted), locks.lease("report", min_interval=86_400):
        pass
    with pytest.raises(leasehold.Lost), locks.lease("slow", ttl=2, max_hold=0.1) as lease:
        assert lease.wait_lost()
    with pytest.raises(leasehold.ConfigError), locks.lease("a", ttl=3_600):
        pass
    assert issubclass(leasehold.NoQuorum, leasehold.Error) and issubclass(leasehold.ConfigError, ValueError)
    assert issubclass(leasehold.AccessDenied, leasehold.NoQuorum)
    assert not issubclass(leasehold.StartUnknown, leasehold.AlreadyStarted)


def test_servers_in_memory() -> None:
    locks = leasehold.Client("rediss://redis.example.com/0?socket_timeout=5", tls_insecure=True, auto_create=False)
    with leasehold.in_memory() as servers:
        with pytest.raises(leasehold.Lost), locks.lease("account:7"):
            servers.lose("account:7")
        servers.down()
        with pytest.raises(leasehold.NoQuorum), locks.lease("account:8", wait=0):
            pass
        servers.up()
        with locks.lease("account:9", wait=20) as lease:
            assert lease.is_valid() and not lease.is_shutting_down()
