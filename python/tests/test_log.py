"""Who passes the log on, and handlers that fail."""

import asyncio
import logging
import queue
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import PATIENCE_S, assert_free, eventually

from leasehold import Client, Lease


class Failing(logging.Handler):
    error: BaseException = ConnectionError("the log's server is away")

    def emit(self, record: logging.LogRecord) -> None:
        raise self.error


@pytest.fixture
def handler(locks: Client, caplog: pytest.LogCaptureFixture) -> Iterator[Failing]:
    caplog.set_level(logging.DEBUG, "leasehold")
    logging.getLogger("leasehold").addHandler(failing := Failing())
    yield failing
    logging.getLogger("leasehold").removeHandler(failing)


def test_a_handler_that_raises_is_reported_and_disturbs_no_block(
    locks: Client, handler: Failing, capsys: pytest.CaptureFixture[str]
) -> None:
    assert_free(locks, "job")
    assert "the log's server is away" in capsys.readouterr().err


@pytest.mark.parametrize(("is_async", "error"), [(False, OSError()), (True, OSError()), (False, SystemExit())])
def test_a_leader_outlives_a_handler_that_raises(
    locks: Client, handler: Failing, is_async: bool, error: BaseException
) -> None:
    tokens: queue.Queue[int] = queue.Queue()

    def step(lease: Lease) -> None:
        tokens.put(lease.token)
        raise KeyError("no database")

    async def async_step(lease: Lease) -> None:
        step(lease)

    async def main() -> None:
        handler.error = error
        leader = locks.lead("relay", async_step if is_async else step, pause=0)
        first, second = [await asyncio.to_thread(tokens.get, timeout=PATIENCE_S) for _ in range(2)]
        handler.error = Failing.error
        assert first < second and await leader.astop(PATIENCE_S)

    with ThreadPoolExecutor() as pool:
        pool.submit(asyncio.run, main()).result()


@pytest.mark.parametrize("has_loops", [False, True])
def test_one_of_many_waiting_threads_wakes_for_the_log(locks: Client, has_loops: bool) -> None:
    fetchers: list[int] = []
    leases: list[Lease] = []

    def note(_: object, event: str, function: object) -> None:
        if event == "c_call" and getattr(function, "__name__", "") == "take_log":
            fetchers.append(threading.get_ident())

    async def wait_async() -> None:
        async with locks.lease("job", wait=90) as lease:
            leases.append(lease)

    def wait() -> None:
        sys.setprofile(note)
        if has_loops:
            return asyncio.run(wait_async())
        with locks.lease("job", wait=90) as lease:
            leases.append(lease)

    def is_calm() -> bool:
        """Whether the next three fetches are all by one thread."""
        before = len(fetchers)
        eventually(lambda: len(fetchers) >= before + 3)
        return len(set(fetchers[before:])) == 1

    with ThreadPoolExecutor(40) as pool, locks.lease("job"):
        for _ in range(40):
            pool.submit(wait)
        eventually(lambda: len(set(fetchers)) == 40)
        eventually(is_calm)
    assert len(leases) == 40
