"""Tests without a server."""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from conftest import PATIENCE_S, assert_free, assert_held, assert_turns, eventually
from freezegun import freeze_time

from leasehold import AlreadyStarted, Client, Error, Lost, NoQuorum, in_memory


def test_clients_share_the_servers_whatever_their_settings_name(tmp_path: Path) -> None:
    at_import = Client(f"unix://{tmp_path}/absent")
    with in_memory(), at_import.lease("job") as lease:
        other = Client("rediss://localhost:1", tls_ca=tmp_path / "absent.pem")
        assert_held(other, "job")
        assert (holder := other.holder("job")) and holder.token == lease.token
        assert_free(Client(namespace="shop"), "job")
        assert Client().is_ready()


def test_each_block_has_new_servers_and_the_real_ones_return(locks: Client) -> None:
    with locks.lease("job") as real:
        for _ in range(2):
            with in_memory():
                assert_free(locks, "job")
                with locks.lease("report", min_interval=3600):
                    pass
                with pytest.raises(AlreadyStarted), locks.lease("report", min_interval=3600):
                    pass
                locks.shutdown(0)
        assert real.is_valid()
        assert_held(locks, "job")


def test_threads_take_turns() -> None:
    def hold(_: int) -> tuple[float, float, int]:
        with Client().lease("job", wait=PATIENCE_S) as lease:
            start = time.monotonic()
            time.sleep(0.001)
            return start, time.monotonic(), lease.token

    with in_memory(), ThreadPoolExecutor(8) as pool:
        assert_turns(list(pool.map(hold, range(100))))


@pytest.mark.parametrize("heartbeat", [False, True])
@pytest.mark.parametrize("name", ["job", "pay ü@b"])
def test_a_lease_is_lost_at_once_and_its_name_is_free(name: str, heartbeat: bool) -> None:
    locks = Client(ttl=30)
    with in_memory() as servers, locks.lease("other") as other:
        for _ in range(50):
            with pytest.raises(Lost), locks.lease("first", name, wait=0, heartbeat=heartbeat) as lease:
                servers.lose(name)
                assert not lease.is_valid() and other.is_valid()
                with Client().lease(name, wait=0) as later:
                    assert later.token > lease.tokens[name]
        with pytest.raises(Error, match="nobody holds"):
            servers.lose(name)


def test_a_waiter_gets_the_lost_lease() -> None:
    locks = Client(ttl=30)
    with in_memory() as servers, ThreadPoolExecutor(1) as pool, pytest.raises(Lost), locks.lease("job"):
        waiter = pool.submit(assert_free, locks, "job")
        eventually(lambda: f'leasehold_waiters{{process="{os.getpid()}"}} 1' in locks.metrics())
        servers.lose("job")
        waiter.result()


def test_a_loss_cancels_an_asynchronous_block() -> None:
    async def work() -> None:
        async with Client().lease("job"):
            servers.lose("job")
            await asyncio.sleep(PATIENCE_S)
            pytest.fail("the block went on")

    with in_memory() as servers, pytest.raises(Lost, match="cancelled"):
        asyncio.run(work())


def test_the_servers_go_down_and_up() -> None:
    locks = Client(wait=0)
    with in_memory() as servers:
        for _ in range(50):
            servers.down()
            assert not locks.is_ready()
            with pytest.raises(NoQuorum), locks.lease("job"):
                pass
            servers.up()
            with locks.lease("job"):
                assert locks.is_ready()
        with pytest.raises(Lost), locks.lease("job", ttl=1) as lease:
            servers.down()
            assert lease.wait_lost(PATIENCE_S)


def test_a_frozen_clock_hangs_nothing() -> None:
    async def hold() -> None:
        async with locks.lease("job"):
            assert await locks.aholder("job")

    locks = Client()
    with freeze_time("2020-01-01") as clock, in_memory():
        with locks.lease("job") as lease:
            assert locks.is_ready() and not lease.wait_lost(0.2)
            assert_held(locks, "job")
            clock.tick(3600)
            assert lease.is_valid()
        asyncio.run(hold())
        assert locks.shutdown(1) == []


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_fork_gets_no_copy_of_the_servers() -> None:
    locks = Client()
    with in_memory():
        if (child := os.fork()) == 0:
            try:
                assert_free(locks, "job")
            except Error as error:
                os._exit(7 if "one process" in str(error) else 1)
            finally:
                os._exit(0)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
