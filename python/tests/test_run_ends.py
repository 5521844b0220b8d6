"""A call after a failed run of a scheduled job is told so."""

import asyncio
from contextlib import suppress

import pytest
from conftest import Launch, said

from leasehold import AlreadyStarted, Client, Error, RunFailed


def retry(locks: Client, name: str = "job") -> str:
    """How the last run has failed, or nothing."""
    try:
        with suppress(AlreadyStarted), locks.lease(name, min_interval=3600):
            pytest.fail("the job ran twice")
    except RunFailed as error:
        assert isinstance(error, Error)
        return str(error)
    return ""


def test_any_exception_but_a_clean_exit_is_a_failure(locks: Client) -> None:
    ends = [
        (SystemExit(), 0),
        (SystemExit(0), 0),
        (SystemExit(3), 3),
        (SystemExit(256), 1),
        (SystemExit("no database"), 1),
        (OSError(), 1),
        (KeyboardInterrupt(), 1),
    ]
    for number, (error, status) in enumerate(ends):
        with pytest.raises(type(error)), locks.lease(f"job-{number}", min_interval=3600):
            raise error
        told = retry(locks, f"job-{number}")
        assert f"has failed with status {status}." in told if status else not told, repr(error)


def test_a_cancelled_block_has_failed_and_a_finished_one_has_not(locks: Client) -> None:
    async def run(name: str, is_cancelled: bool) -> None:
        async with locks.lease(name, min_interval=3600):
            if is_cancelled and (task := asyncio.current_task()):
                task.cancel()
            await asyncio.sleep(0)

    asyncio.run(run("finished", False))
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(run("cancelled", True))
    assert not retry(locks, "finished") and "has failed" in retry(locks, "cancelled")


def test_a_killed_run_has_failed_once_its_lease_is_over(locks: Client, launch: Launch) -> None:
    program = launch("with locks.lease('job', min_interval=3600, ttl=4):\n    input('started\\n')")
    assert said(program) == "started" and not retry(locks)
    program.kill()
    with locks.lease("job"):
        pass
    assert "recorded no end" in retry(locks)
