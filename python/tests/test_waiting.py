"""What a wait costs in files, and how it gets along with signals."""

import asyncio
import os
import signal

import pytest
from conftest import PATCHES, PATIENCE_S, Launch, assert_free, assert_held, finish, said

from leasehold import Client, Held

# Defines `use_up_files`. The first conflict has opened the connections that a client needs to wait.
PRELUDE = """
import contextlib, resource, threading
resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
def use_up_files():
    with contextlib.suppress(OSError):
        while True:
            os.dup(0)
def waiters():
    return int(next(line for line in locks.metrics().splitlines() if line.startswith("leasehold_waiters")).split()[1])
with locks.lease("warm"), contextlib.suppress(leasehold.Held), locks.lease("warm", wait=0.5):
    pass
"""


def files() -> int:
    return len(os.listdir("/dev/fd"))


@pytest.mark.parametrize("kind", PATCHES)
def test_more_callers_wait_than_the_process_has_files(launch: Launch, kind: str) -> None:
    program = """
tokens = []
def hold():
    with locks.lease("job", wait=90) as lease:
        tokens.append(lease.token)
crowd = [threading.Thread(target=hold) for _ in range(300)]
with locks.lease("job"):
    before = len(os.listdir("/dev/fd"))
    for thread in crowd:
        thread.start()
    while waiters() < 300:
        time.sleep(0.05)
    used = len(os.listdir("/dev/fd")) - before
for thread in crowd:
    thread.join()
print(len(set(tokens)), used < 10)
"""
    assert said(launch(PATCHES[kind] + PRELUDE + program)) == "300 True"


@pytest.mark.parametrize("kind", PATCHES)
def test_a_process_without_files_releases_and_acquires(locks: Client, launch: Launch, kind: str) -> None:
    program = """
def hold():
    with locks.lease("job"):
        print("done")
with locks.lease("job"):
    time.sleep(0.01)  # gives the thread its hub, which has no bell yet
    use_up_files()
    (waiter := threading.Thread(target=hold)).start()
waiter.join()
"""
    assert said(launch(PATCHES[kind] + PRELUDE + program)) == "done"
    assert_free(locks, "job")


def test_an_event_loop_without_files_acquires_and_sees_a_loss(launch: Launch) -> None:
    program = """
import logging; logging.disable()
async def main():
    use_up_files()
    with contextlib.suppress(leasehold.Lost):
        async with locks.lease("lost", ttl=1, max_hold=0.2):
            await asyncio.Event().wait()
    async with locks.lease("job"):
        for file in range(250, 256):
            os.close(file)
        await asyncio.sleep(0.1)
    print("done")
asyncio.run(main())
"""
    assert finish(launch(PRELUDE + program)) == "done"


def test_an_idle_loop_keeps_its_one_bell(launch: Launch) -> None:
    program = """
async def main():
    counts = [len(os.listdir("/dev/fd"))]
    for _ in range(2):
        await asyncio.gather(*(locks.aholder("job") for _ in range(10)))
        await asyncio.sleep(1.2)
        counts.append(len(os.listdir("/dev/fd")))
    print([count - counts[0] for count in counts])
asyncio.run(main())
"""
    assert finish(launch(PRELUDE + program)) == "[0, 2, 2]"


def test_neither_a_closed_loop_nor_a_kept_exception_keeps_a_file(locks: Client) -> None:
    kept: list[BaseException] = []

    async def fail() -> None:
        refused, cancelled = (asyncio.create_task(locks.lease("job", wait=wait).__aenter__()) for wait in (0, 60))
        await asyncio.wait([refused])
        cancelled.cancel()
        for request in refused, cancelled:
            with pytest.raises((Held, asyncio.CancelledError)) as raised:
                await request
            kept.append(raised.value)

    with locks.lease("job"):
        assert_held(locks, "job")
        before = files()
        for _ in range(20):
            asyncio.run(fail())
            with pytest.raises(Held) as raised, locks.lease("job", wait=0):
                pass
            kept.append(raised.value)
        assert files() < before + 10


def test_an_idle_hub_lets_the_program_end(launch: Launch) -> None:
    program = """
import gevent
def hold():
    with locks.lease("job"):
        gevent.sleep(0.01)
crowd = [gevent.spawn(hold) for _ in range(5)]
print(gevent.wait(timeout=60), all(each.successful() for each in crowd))
"""
    assert finish(launch(program)) == "True True"


@pytest.mark.parametrize("kind", PATCHES)
def test_a_handler_runs_during_a_wait_and_may_use_the_client(locks: Client, launch: Launch, kind: str) -> None:
    program = """
import signal
signal.signal(signal.SIGUSR1, lambda *_: os.write(1, b"%d\\n" % locks.holder("job").token))
threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGUSR1)).start()
with locks.lease("job"):
    print("granted")
"""
    with locks.lease("job") as lease:
        waiter = launch(PATCHES[kind] + PRELUDE + program)
        assert said(waiter) == str(lease.token)
    assert said(waiter) == "granted"


@pytest.mark.parametrize("use", ["locks.lease('job').__enter__()", "locks.lead('held', print, pause=1)"])
def test_a_blocked_signal_waits_for_the_work(locks: Client, launch: Launch, use: str) -> None:
    program = f"""
        import signal
        {use}
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(0.3)
        print("finished")
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    """
    with locks.lease("held"):
        job = launch(program)
        assert said(job) == "finished" and job.wait(PATIENCE_S) == -signal.SIGTERM


def test_a_fork_from_c_gets_its_own_client_and_releases_nothing(locks: Client, launch: Launch) -> None:
    program = launch("""
        import ctypes
        with locks.lease("job") as inherited:
            if child := ctypes.PyDLL(None).fork():
                print(os.waitpid(child, 0)[1])
                input()
        if not child:
            with locks.lease("child"):
                pass
            os._exit(inherited.is_valid())
    """)
    assert said(program) == "0"
    assert_held(locks, "job")
