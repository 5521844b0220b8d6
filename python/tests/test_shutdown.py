"""A shutdown tells blocks to stop, and keeps their locks until they have."""

import asyncio
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import PATIENCE_S, Launch, Server, assert_free, assert_held, eventually, finish, said

from leasehold import Client, Held, Lost


def test_a_shutdown_ends_held_leases_and_refuses_new_ones(locks: Client) -> None:
    with locks.lease("job") as lease:
        assert locks.shutdown(0) == ["job"] and not lease.is_valid()
    with pytest.raises(Exception, match="shut down"), locks.lease("job"):
        pass


@pytest.mark.parametrize("min_interval", [None, 3600])
def test_a_block_keeps_its_locks_for_three_ttls(locks: Client, servers: list[Server], min_interval: int | None) -> None:
    begun, ended = threading.Event(), threading.Event()

    def work() -> None:
        with locks.lease("a", "b", ttl=2, min_interval=min_interval) as lease:
            begun.set()
            assert lease.wait_lost(PATIENCE_S) and not lease.is_valid()
            assert lease.remaining() == 0 and lease.valid_until <= time.monotonic()
            ended.wait(PATIENCE_S)

    rival = Client(request_timeout=4)
    with ThreadPoolExecutor() as pool:
        block = pool.submit(work)
        assert begun.wait(PATIENCE_S) and locks.shutdown(0.1) == ["a", "b"]
        with pytest.raises(Held), rival.lease("b", wait=6):
            pass
        assert_held(rival, "a")
        ended.set()
        block.result()
    assert rival.holder("a") is None and rival.shutdown() == []
    eventually(lambda: all("connected_clients:1\r" in server.ask("INFO clients") for server in servers))


def test_a_block_that_ends_within_the_drain_is_not_disturbed(locks: Client) -> None:
    with ThreadPoolExecutor() as pool, locks.lease("job") as lease:
        held = pool.submit(locks.shutdown, 1000)
        eventually(lambda: not locks.is_ready())
        assert not lease.wait_lost(0.2) and not held.done()
    assert held.result() == []


def test_a_lock_that_lapses_after_the_shutdown_is_lost(locks: Client) -> None:
    with pytest.raises(Lost, match="maximum hold time"), locks.lease("job", ttl=2, max_hold=1):
        locks.shutdown(0)
        assert_free(Client(request_timeout=4), "job")


def test_a_cancelled_block_cleans_up_under_its_lock_and_leaves_it_to_expire(locks: Client) -> None:
    async def work() -> None:
        async with locks.lease("job", ttl=10):
            try:
                await asyncio.gather(asyncio.to_thread(locks.shutdown, 0.1), asyncio.sleep(PATIENCE_S))
            finally:
                assert_held(rival, "job")

    rival = Client(request_timeout=4)
    with pytest.raises(Lost, match="shut down"):
        asyncio.run(work())
    assert_held(rival, "job")
    with rival.lease("job", wait=PATIENCE_S):
        pass


def test_a_shutdown_on_the_event_loop_cancels_no_block_before_the_drain_ends(locks: Client) -> None:
    async def work() -> None:
        async with locks.lease("slow"):
            async with locks.lease("quick"):
                assert locks.shutdown(4) == ["slow", "quick"]
                await asyncio.sleep(0.2)
            done.append("quick")
            await asyncio.sleep(PATIENCE_S)

    done: list[str] = []
    with pytest.raises(Lost, match="slow.*shut down"):
        asyncio.run(work())
    assert done == ["quick"]


def test_a_signal_handler_does_not_wait_for_the_block_that_it_interrupts(locks: Client, launch: Launch) -> None:
    program = launch("""
        import signal
        signal.signal(signal.SIGTERM, lambda *_: print(locks.shutdown(1000)))
        with locks.lease("job") as lease:
            os.write(1, b"at work\\n")
            lease.wait_lost()
            sys.stdin.read()
    """)
    assert said(program) == "at work"
    program.send_signal(signal.SIGTERM)
    assert said(program) == "['job']"
    assert_held(locks, "job")
    finish(program)
    assert_free(locks, "job")


def test_a_loop_learns_of_a_shutdown_and_finishes_its_step(locks: Client) -> None:
    with ThreadPoolExecutor() as pool, locks.lease("job") as lease:
        assert not lease.is_shutting_down()
        cut_off = pool.submit(locks.shutdown, PATIENCE_S)
        assert lease.wait_shutting_down(PATIENCE_S) and lease.is_shutting_down()
        assert lease.is_valid()
    assert cut_off.result() == []
