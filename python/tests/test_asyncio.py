"""`async with`."""

import asyncio
import os
import sys
import threading
import time
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, suppress

import pytest
from conftest import PATIENCE_S, assert_free, assert_held, assert_turns

from leasehold import Client, Lost


def test_tasks_take_turns_on_one_loop_after_another(locks: Client) -> None:
    async def hold() -> tuple[float, float, int]:
        async with locks.lease("account:7") as lease:
            start = time.monotonic()
            await asyncio.sleep(0.001)
            return start, time.monotonic(), lease.token

    async def crowd() -> list[tuple[float, float, int]]:
        return await asyncio.gather(*(hold() for _ in range(100)))

    assert_turns(asyncio.run(crowd()) + asyncio.run(crowd()))


def test_many_leases_need_few_files(locks: Client) -> None:
    async def hold_all() -> int:
        async with AsyncExitStack() as stack:
            for number in range(300):
                await stack.enter_async_context(locks.lease(f"job:{number}"))
            assert await locks.aholder("job:7")
            return len(os.listdir("/dev/fd"))

    assert asyncio.run(hold_all()) < len(os.listdir("/dev/fd")) + 20


def test_a_cancellation_at_any_moment_outside_the_block_leaves_no_lock(locks: Client) -> None:
    async def hold() -> None:
        async with locks.lease("job", ttl=30):
            pass

    async def cancel_some() -> None:
        for step in range(100):
            tasks = [asyncio.create_task(hold()) for _ in range(3)]
            await asyncio.sleep(step * 5e-5)
            for task in tasks:
                task.cancel()
            ends = await asyncio.gather(*tasks, return_exceptions=True)
            assert all(end is None or isinstance(end, asyncio.CancelledError) for end in ends)

    asyncio.run(cancel_some())
    assert_free(locks, "job")


def test_a_cancellation_during_the_release_does_not_stop_it(locks: Client) -> None:
    async def hold() -> None:
        async with locks.lease("job", ttl=30):
            assert (task := asyncio.current_task())
            task.cancel()

    with suppress(asyncio.CancelledError):
        asyncio.run(hold())
    assert_free(locks, "job")


def test_a_loss_cancels_the_block_and_not_the_task(locks: Client) -> None:
    async def outlast() -> str:
        with pytest.raises(Lost, match="maximum hold time"):
            async with locks.lease("job", ttl=1, max_hold=0.5):
                await asyncio.sleep(PATIENCE_S)
                pytest.fail("the block went on")
        await asyncio.sleep(0)
        if sys.version_info >= (3, 11):
            assert (task := asyncio.current_task()) and task.cancelling() == 0
        return "went on"

    assert asyncio.run(outlast()) == "went on"


def test_a_loss_while_the_loop_is_blocked_is_reported_once(locks: Client) -> None:
    async def block() -> None:
        with pytest.raises(Lost):
            async with locks.lease("job", ttl=1, max_hold=0.5) as lease:
                await asyncio.sleep(0)
                assert lease.wait_lost(PATIENCE_S)
        await asyncio.sleep(0.1)

    asyncio.run(block())


def test_a_timeout_stays_a_timeout_and_the_names_stay_blocked_for_the_rest_of_the_ttl(locks: Client) -> None:
    begun, ended, deadlines = asyncio.Event(), threading.Event(), []

    async def hold() -> None:
        async with locks.lease("a", "b", ttl=4) as lease:
            deadlines.append((lease, lease.valid_until))
            begun.set()
            await asyncio.to_thread(ended.wait, PATIENCE_S)

    async def main() -> None:
        task = asyncio.create_task(hold())
        await begun.wait()
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(task, 0.01)
        ((lease, valid_until),) = deadlines
        assert not lease.is_valid()
        async with locks.lease("b"):
            assert time.monotonic() > valid_until
        ended.set()

    asyncio.run(main())


def test_an_exception_releases_the_lease_and_passes_through(locks: Client) -> None:
    async def fail() -> None:
        async with locks.lease("job", ttl=30):
            raise KeyError

    with pytest.raises(KeyError):
        asyncio.run(fail())
    assert_free(locks, "job")


def test_a_closed_coroutine_was_cut_off_and_a_closed_generator_was_not(locks: Client) -> None:
    async def coroutine() -> None:
        with locks.lease("coroutine", ttl=30):
            await asyncio.sleep(0)

    async def generator() -> AsyncGenerator[None, None]:
        async with locks.lease("generator", ttl=30):
            yield

    async def main() -> None:
        (work := coroutine()).send(None)
        work.close()
        await anext(stream := generator())
        await stream.aclose()

    asyncio.run(main())
    assert_held(locks, "coroutine")
    assert_free(locks, "generator")


def test_a_block_that_waits_for_itself_is_logged_while_it_waits(
    locks: Client, caplog: pytest.LogCaptureFixture
) -> None:
    async def nest() -> None:
        async with locks.lease("job"), locks.lease("job", wait=float("inf")):
            pass

    async def watch() -> None:
        stuck, end = asyncio.create_task(nest()), time.monotonic() + PATIENCE_S
        while "held by this client" not in caplog.text:
            assert time.monotonic() < end
            await asyncio.sleep(0.1)
        stuck.cancel()

    asyncio.run(watch())
