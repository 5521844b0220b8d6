"""An exception from a signal's handler leaves no lease renewed, even if somebody keeps its traceback."""

import asyncio
import gc
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType

import pytest
from conftest import PATIENCE_S, assert_free, assert_held

import leasehold
from leasehold import Client, LeaseRequest, RunFailed

PACKAGE = str(Path(leasehold.__file__).parent)
# Far more than one block has.
MOMENTS_MAX = 2_000


class TimeLimit(Exception):
    pass


@pytest.fixture
def alarm() -> Iterator[Callable[[], object]]:
    """Starts a time limit. It counts this process's own work, so a busy machine does not move it."""

    def expire(*_: object) -> None:
        raise TimeLimit

    earlier = signal.signal(signal.SIGVTALRM, expire)
    yield lambda: signal.setitimer(signal.ITIMER_VIRTUAL, 0.02)
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    signal.signal(signal.SIGVTALRM, earlier)


@contextmanager
def interrupted_at(moment: int, kept: list[TimeLimit], is_ours: Callable[[], object] = lambda: True) -> Iterator[None]:
    """Raises at a place in the package where Python runs handlers: a function begins, or a native one ends."""

    def count(frame: FrameType, event: str, _: object) -> None:
        nonlocal moment
        if event in ("call", "c_return") and frame.f_code.co_filename.startswith(PACKAGE) and is_ours():
            moment -= 1
            if moment < 0:
                raise TimeLimit

    sys.setprofile(count)
    try:
        yield
    except TimeLimit as error:
        kept.append(error)
    finally:
        sys.setprofile(None)


def assert_ended(locks: Client, name: str) -> None:
    with locks.lease(name, wait=PATIENCE_S):
        pass


def test_a_signal_during_the_last_statement_releases_and_fails_the_job(
    locks: Client, alarm: Callable[[], object]
) -> None:
    numbers, request = range(20_000_000), locks.lease("job", ttl=30, min_interval=3600)
    with pytest.raises(TimeLimit) as kept, request:
        alarm()
        _ = -1.5 in numbers  # looks for no signal
    assert any(entry.name == "__exit__" for entry in kept.traceback)
    assert_free(locks, "job")
    with pytest.raises(RunFailed), request:
        pass


def test_a_signal_at_the_end_of_a_loops_body_releases(locks: Client, alarm: Callable[[], object]) -> None:
    def work() -> None:
        # Python 3.13 and 3.14 call no `__exit__` if a handler raises at the jump of such a loop.
        with locks.lease("job", ttl=30):
            alarm()
            for number in range(10**10):
                if number < 0:
                    print(number)

    with pytest.raises(TimeLimit):
        work()
    assert_free(locks, "job")


def test_an_exception_at_any_moment_of_a_with_releases(locks: Client) -> None:
    kept: list[TimeLimit] = []
    for moment in range(MOMENTS_MAX):
        request = locks.lease("job", ttl=30)
        with interrupted_at(moment, kept), request:
            pass
        assert_free(locks, "job")
        with request:
            pass
        if len(kept) <= moment:
            break
    assert 20 < len(kept) < MOMENTS_MAX


# An interruption may come between the making of a coroutine and its start.
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_an_exception_at_any_moment_of_an_async_with_ends_the_lease_and_spares_the_task(locks: Client) -> None:
    kept: list[TimeLimit] = []

    async def main() -> None:
        for moment in range(MOMENTS_MAX):
            request = locks.lease(f"job:{moment}", ttl=4)
            with interrupted_at(moment, kept, asyncio.current_task):
                async with request:
                    await asyncio.sleep(0)
            if len(kept) <= moment:
                break
        for moment in range(len(kept)):
            await asyncio.to_thread(assert_ended, locks, f"job:{moment}")

    asyncio.run(main())
    assert 20 < len(kept) < MOMENTS_MAX


def test_a_statement_ends_only_its_own_block(locks: Client) -> None:
    def refused(request: LeaseRequest) -> None:
        with suppress(RuntimeError), request:
            pytest.fail("two blocks share a request")

    request = locks.lease("job")
    with request:
        pass
    assert hasattr(request, "__exit__")
    lease = request.__enter__()
    refused(request)
    gc.collect()
    assert lease.is_valid()
    assert_held(locks, "job")
    request.__exit__(None, None, None)
    assert_free(locks, "job")
