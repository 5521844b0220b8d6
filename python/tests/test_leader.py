"""`Client.lead`, on a thread and in asyncio."""

import asyncio
import functools
import queue
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import PATCHES, PATIENCE_S, Launch, Server, assert_free, assert_held, eventually, finish, said

from leasehold import Client, ConfigError, Error, Leader, Lease, in_memory

Lead = Callable[..., Leader]


@pytest.fixture
def lead(locks: Client) -> Iterator[Lead]:
    """Starts a leader of "relay". Its TTL outlasts `assert_free`, so a lock that it leaves is noticed."""
    leaders: list[Leader] = []

    def lead_one(step: Callable[[Lease], object], **options: float) -> Leader:
        leaders.append(locks.lead("relay", step, **{"pause": 0.01, "ttl": 30, **options}))
        return leaders[-1]

    yield lead_one
    for leader in leaders:
        leader.stop(5)


async def soon(holds: Callable[[], object]) -> None:
    await asyncio.to_thread(eventually, holds)


def test_a_stop_lets_a_long_step_take_another_lease_and_hands_over(locks: Client, lead: Lead) -> None:
    begun, go_on, done = threading.Event(), threading.Event(), []

    def step(lease: Lease) -> None:
        begun.set()
        go_on.wait(PATIENCE_S)
        with locks.lease("row"):
            done.append(lease.is_valid())

    old = lead(step, ttl=2)
    assert begun.wait(PATIENCE_S)
    new = lead(lambda _: None)
    assert not old.stop(3) and old.is_leading() and not new.is_leading()
    go_on.set()
    assert old.stop() and done == [True] and not old.is_leading()
    eventually(new.is_leading)
    assert new.stop()
    assert_free(locks, "relay")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_step_that_lasts_for_the_term_learns_of_a_stop_and_keeps_its_lease(
    locks: Client, lead: Lead, is_async: bool
) -> None:
    seen: list[tuple[bool, ...]] = []

    def step(lease: Lease) -> None:
        seen.append((lease.wait_shutting_down(0), lease.is_shutting_down()))
        seen.append((lease.wait_shutting_down(), lease.is_shutting_down(), not lease.wait_lost(0.1)))

    async def async_step(lease: Lease) -> None:
        seen.append((await lease.await_shutting_down(0), lease.is_shutting_down()))
        seen.append((await lease.await_shutting_down(), lease.is_shutting_down(), not lease.wait_lost(0.1)))

    async def main() -> None:
        leader = lead(async_step if is_async else step)
        await soon(lambda: seen)
        async with locks.lease("other") as other:
            assert await leader.astop(PATIENCE_S) and not other.is_shutting_down()

    asyncio.run(main())
    assert seen == [(False, False), (True, True, True)]
    assert_free(locks, "relay")


def test_the_wait_for_a_stop_also_ends_at_a_loss() -> None:
    begun, seen = threading.Event(), queue.Queue[tuple[bool, ...]]()

    def step(lease: Lease) -> None:
        begun.set()
        seen.put((lease.wait_shutting_down(), lease.is_shutting_down(), lease.is_valid()))

    with in_memory() as servers:
        leader = Client().lead("relay", step, pause=0)
        assert begun.wait(PATIENCE_S)
        servers.lose("relay")
        assert seen.get(timeout=PATIENCE_S) == (True, False, False) and leader.stop(PATIENCE_S)


def test_the_exit_waits_once_for_all_leaders_and_tells_their_steps(locks: Client, launch: Launch) -> None:
    program = launch("""
        import threading
        begun = threading.Barrier(22)
        for number in range(20):
            locks.lead(f"stuck:{number}", lambda _: (begun.wait(), time.sleep(3600)), pause=0)
        locks.lead("relay", lambda lease: (begun.wait(), lease.wait_shutting_down()), pause=0)
        begun.wait()
        print("exiting")
    """)
    assert said(program) == "exiting" and program.wait(10) == 0
    assert_free(locks, "relay")
    assert_held(locks, "stuck:0")


@pytest.mark.parametrize("failure", [KeyError("no database"), SystemExit("no database")])
def test_an_exception_is_logged_and_ends_the_term(
    lead: Lead, caplog: pytest.LogCaptureFixture, failure: BaseException
) -> None:
    tokens: queue.Queue[int] = queue.Queue()

    def step(lease: Lease) -> None:
        tokens.put(lease.token)
        raise failure

    lead(step)
    assert tokens.get(timeout=PATIENCE_S) < tokens.get(timeout=10)
    assert "step has failed" in caplog.text and "raise failure" in caplog.text


def test_a_thread_that_overruns_is_logged_and_keeps_the_lease_until_it_returns(
    locks: Client, lead: Lead, caplog: pytest.LogCaptureFixture
) -> None:
    go_on = threading.Event()
    slow = lead(lambda _: go_on.wait(PATIENCE_S), step_timeout=0.1, ttl=2)
    # Nothing here calls the package meanwhile.
    eventually(lambda: "overrun" in caplog.text)
    other = lead(lambda _: None)
    time.sleep(3)
    assert slow.is_leading() and not other.is_leading()
    go_on.set()
    eventually(other.is_leading)
    assert caplog.text.count("overrun") == 1
    other.stop()
    eventually(slow.is_leading)


def test_a_thread_that_has_lost_its_lease_is_not_elected_before_it_returns() -> None:
    go_on, leases, locks = threading.Event(), queue.Queue[Lease](), Client()

    def step(lease: Lease) -> None:
        leases.put(lease)
        go_on.wait(PATIENCE_S)

    with in_memory() as servers:
        leader = locks.lead("relay", step, pause=0.01)
        first = leases.get(timeout=PATIENCE_S)
        servers.lose("relay")
        assert not leader.is_leading() and not first.is_valid()
        time.sleep(1.5)
        assert locks.holder("relay") is None
        go_on.set()
        assert leases.get(timeout=PATIENCE_S).token > first.token and leader.stop()


def test_a_step_may_stop_its_leader_and_start_a_program_that_gets_signals(lead: Lead) -> None:
    leaders, results = queue.Queue[Leader](), queue.Queue[object]()

    def step(_: Lease) -> None:
        with subprocess.Popen([sys.executable, "-c", f"import time; time.sleep({PATIENCE_S})"]) as program:
            program.terminate()
        results.put((program.returncode, leaders.get().stop()))

    leaders.put(leader := lead(step))
    assert results.get(timeout=2 * PATIENCE_S) == (-signal.SIGTERM, False)
    assert leader.stop(PATIENCE_S) and results.empty()


def test_a_stop_does_not_hang_on_servers_that_do(lead: Lead, servers: list[Server]) -> None:
    leader = lead(lambda _: None, pause=3600)
    eventually(leader.is_leading)
    follower = lead(lambda _: None)
    for server in servers:
        server.pause()
    assert follower.stop(PATIENCE_S) and leader.stop(PATIENCE_S)


def test_a_shutdown_ends_the_leader_after_its_step(locks: Client, lead: Lead) -> None:
    steps, go_on = queue.Queue[Lease](), threading.Event()

    def step(lease: Lease) -> None:
        steps.put(lease)
        if steps.qsize() == 3:
            go_on.wait(PATIENCE_S)

    leader, rival = lead(step), Client(request_timeout=4)
    eventually(lambda: steps.qsize() == 3)
    assert locks.shutdown(0.1) == ["relay"] and not leader.is_leading()
    assert_held(rival, "relay")
    go_on.set()
    assert_free(rival, "relay")
    assert steps.qsize() == 3
    with pytest.raises(Error, match="shut down"):
        lead(step)


def test_ctrl_c_frees_the_name_and_a_fork_does_not(locks: Client, launch: Launch) -> None:
    program = launch("""
        import signal
        signal.signal(signal.SIGINT, signal.default_int_handler)
        leader = locks.lead("relay", lambda _: None, pause=3600)
        while not leader.is_leading():
            time.sleep(0.01)
        if os.fork() == 0:
            sys.exit(leader.is_leading() or not leader.stop())
        print(os.wait()[1])
        time.sleep(60)
    """)
    assert said(program) == "0"
    assert_held(locks, "relay")
    program.send_signal(signal.SIGINT)
    assert "KeyboardInterrupt" in program.communicate(timeout=PATIENCE_S)[1]
    assert_free(locks, "relay")


@pytest.mark.parametrize("patch", PATCHES.values(), ids=PATCHES)
def test_the_handler_of_a_signal_may_stop_the_leader(locks: Client, launch: Launch, patch: str) -> None:
    program = """
import signal
def step(_):
    signal.setitimer(signal.ITIMER_REAL, 0.1)
    time.sleep(1)
    print("finished")
stops = []
signal.signal(signal.SIGALRM, lambda *_: stops.append(leader.stop()))
leader = locks.lead("relay", step, pause=3600)
while not stops or leader.is_leading():
    time.sleep(0.5)
"""
    assert finish(launch(patch + program)) == "finished"
    assert_free(locks, "relay")


def test_a_task_that_overruns_is_cancelled_and_keeps_the_name(
    locks: Client, lead: Lead, caplog: pytest.LogCaptureFixture
) -> None:
    valid: list[bool] = []

    async def step(lease: Lease) -> None:
        try:
            await asyncio.sleep(PATIENCE_S)
        finally:
            await asyncio.sleep(0.01)
            valid.append(lease.is_valid())

    async def main() -> None:
        leader = lead(step, step_timeout=0.1)
        await soon(lambda: valid and not leader.is_leading())
        assert await leader.astop()

    asyncio.run(main())
    assert valid == [True] and caplog.text.count("ERROR") == 1 and "overrun" in caplog.text
    assert_held(locks, "relay")


def test_a_task_outlives_a_loss_an_exception_and_a_cancellation_inside_its_step(
    caplog: pytest.LogCaptureFixture,
) -> None:
    tokens: list[int] = []

    async def step(failures: list[BaseException], lease: Lease) -> None:
        tokens.append(lease.token)
        if len(tokens) == 1:
            servers.lose("relay")
            await asyncio.sleep(2 * PATIENCE_S)
        if failures:
            raise failures.pop()

    async def main() -> None:
        failing = functools.partial(step, [KeyError("no database"), asyncio.CancelledError()])
        leader = Client(ttl=2).lead("relay", failing, pause=0.01)
        await soon(lambda: len(tokens) > 4)
        assert leader.is_leading() and await leader.astop()

    with in_memory() as servers:
        asyncio.run(main())
    assert len(set(tokens)) == 4 and caplog.text.count("step has failed") == 2


def test_a_stop_in_asyncio_waits_for_the_step_unless_it_would_block_it(locks: Client, lead: Lead) -> None:
    async def main() -> None:
        begun, go_on, done = asyncio.Event(), asyncio.Event(), []

        async def step(_: Lease) -> None:
            begun.set()
            await go_on.wait()
            async with locks.lease("row"):
                done.append(await leader.astop())

        leader = lead(step)
        await begun.wait()
        assert not leader.stop() and not await leader.astop(0.1)
        go_on.set()
        assert await leader.astop() and done == [False]

    asyncio.run(main())
    assert_free(locks, "relay")


TASK_FACTORIES: list[Any] = [None]
if sys.version_info >= (3, 12):
    TASK_FACTORIES.append(asyncio.eager_task_factory)


@pytest.mark.parametrize("factory", TASK_FACTORIES)
def test_a_task_may_stop_its_leader_as_its_first_act(
    locks: Client, lead: Lead, caplog: pytest.LogCaptureFixture, factory: Callable[..., Any] | None
) -> None:
    async def main() -> None:
        asyncio.get_running_loop().set_task_factory(factory)
        stops: asyncio.Queue[bool] = asyncio.Queue()

        async def step(_: Lease) -> None:
            stops.put_nowait(await leader.astop())

        leader = lead(step)
        assert not await asyncio.wait_for(stops.get(), PATIENCE_S) and await leader.astop(PATIENCE_S)

    asyncio.run(main())
    assert "step has failed" not in caplog.text
    assert_free(locks, "relay")


@pytest.mark.parametrize(("step_s", "assert_state"), [(0, assert_free), (3600, assert_held)])
def test_a_loop_that_ends_frees_the_name_only_between_steps(
    locks: Client, lead: Lead, step_s: int, assert_state: Callable[[Client, str], None]
) -> None:
    async def main() -> Leader:
        begun = asyncio.Event()

        async def step(_: Lease) -> None:
            begun.set()
            await asyncio.sleep(step_s)

        leader = lead(step, pause=3600)
        await begun.wait()
        await asyncio.sleep(0.1)
        return leader

    assert not asyncio.run(main()).is_leading()
    assert_state(locks, "relay")


@pytest.mark.parametrize("wrong", [{"name": ""}, {"name": 7}, {"step": None}, {"pause": -1}, {"ttl": 60}])
def test_a_wrong_call_is_a_config_error(locks: Client, wrong: dict[str, Any]) -> None:
    with pytest.raises(ConfigError):
        locks.lead(**{"name": "relay", "step": print, "pause": 1, **wrong})


def test_a_coroutine_that_nobody_would_run_is_reported(lead: Lead, caplog: pytest.LogCaptureFixture) -> None:
    async def step(_: Lease) -> None:
        pass

    with pytest.raises(RuntimeError, match="in the event loop"):
        lead(step)
    lead(lambda lease: step(lease))
    eventually(lambda: "pass the `async def` itself" in caplog.text)


# An instance that appends to a journal. It overruns once if it finds the file `hang`, and waits while `wait` exists.
INSTANCE = """
import contextlib, logging, pathlib, signal, threading
logging.disable()
folder = pathlib.Path(__file__).parent
def write(lease, what):
    with open(folder / "journal", "a") as journal:
        journal.write(f"{os.getpid()} {lease.token} {what}\\n")
def hangs(lease):
    write(lease, "begins")
    with contextlib.suppress(FileNotFoundError):
        return not (folder / "hang").unlink()
def waits(lease):
    return (folder / "wait").exists() and not write(lease, "waits")
options = {"pause": 0.02, "ttl": 6, "step_timeout": 4}
"""
ON_A_THREAD = """
def step(lease):
    if hangs(lease):
        time.sleep(5)
        return write(lease, "lands")
    while waits(lease):
        time.sleep(0.02)
    with locks.lease(f"row:{os.getpid()}"):
        write(lease, "ends")
stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(1))
leader = locks.lead("relay", step, **options)
while not stops:
    time.sleep(0.02)
leader.stop(0)
(folder / "wait").unlink()
assert leader.stop() and locks.shutdown() == []
"""
IN_A_TASK = """
async def step(lease):
    if hangs(lease):
        asyncio.get_running_loop().call_later(4.2, write, lease, "lands")
        await asyncio.Event().wait()
    while waits(lease):
        await asyncio.sleep(0.02)
    async with locks.lease(f"row:{os.getpid()}"):
        write(lease, "ends")
async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, (stop := asyncio.Event()).set)
    leader = locks.lead("relay", step, **options)
    await stop.wait()
    await leader.astop(0)
    (folder / "wait").unlink()
    assert await leader.astop() and locks.shutdown() == []
asyncio.run(main())
"""
PROGRAMS = {
    "thread": INSTANCE + ON_A_THREAD,
    "asyncio": INSTANCE + IN_A_TASK,
    "gevent": PATCHES["gevent"] + INSTANCE + ON_A_THREAD,
}


@pytest.mark.parametrize("kind", PROGRAMS)
def test_three_instances_take_turns_through_an_overrun_a_stop_and_a_kill(
    launch: Launch, tmp_path: Path, kind: str
) -> None:
    def journal() -> list[tuple[int, int, str]]:
        lines = (line.split() for line in (tmp_path / "journal").read_text().split("\n")[:-1])
        return [(int(process), int(token), what) for process, token, what in lines]

    def next_after(token: int, what: str) -> tuple[int, int]:
        def found() -> list[tuple[int, int]]:
            return [event[:2] for event in journal() if event[1] > token and event[2] == what]

        eventually(found)
        return found()[0]

    (tmp_path / "journal").touch()
    instances = {program.pid: program for program in [launch(PROGRAMS[kind]) for _ in range(3)]}
    next_after(0, "ends")

    (tmp_path / "hang").touch()
    slow, token = next_after(0, "lands")
    assert next_after(token, "ends")[0] != slow

    (tmp_path / "wait").touch()
    stopped, stopped_token = next_after(token, "waits")
    instances[stopped].terminate()
    finish(instances.pop(stopped))

    killed, token = next_after(stopped_token, "ends")
    instances.pop(killed).kill()
    assert next_after(token, "ends")[0] in instances

    events = journal()
    assert events == sorted(events, key=lambda event: event[1])
    assert [what for _, token, what in events if token == stopped_token][-1] == "ends"
