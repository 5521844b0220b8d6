"""Signals, exits, forks and greenlets."""

import json
import signal
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from socket import create_server

import pytest
from conftest import PATIENCE_S, Launch, Server, assert_free, assert_held, assert_turns, eventually, finish, said

from leasehold import Client

ENTER = {
    "blocking": "with locks.lease('job'): {}",
    "asyncio": "async def main():\n    async with locks.lease('job'): {}\nasyncio.run(main())",
}


@pytest.mark.parametrize("kind", ENTER)
def test_ctrl_c_ends_a_wait_and_leaves_no_lock(locks: Client, servers: list[Server], launch: Launch, kind: str) -> None:
    with locks.lease("job"):
        # A test runner in the background ignores the signal, and hands that on.
        start = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        waiter = launch(start + ENTER[kind].format("pass"))
        # The reply's other numbers are times.
        eventually(lambda: any("\n:1\r" in server.ask("FCALL lh_show 0 lh@0 job") for server in servers))
        waiter.send_signal(signal.SIGINT)
        assert "KeyboardInterrupt" in waiter.communicate(timeout=10)[1]
    assert_free(locks, "job")


@pytest.mark.parametrize("kind", ENTER)
def test_an_exit_in_the_block_releases_at_once(locks: Client, launch: Launch, kind: str) -> None:
    finish(launch(ENTER[kind].format("sys.exit(0)")))
    assert_free(locks, "job")


def test_exits_beside_a_thread_that_keeps_acquiring_are_clean(launch: Launch) -> None:
    program = """
        import threading
        granted = threading.Event()
        def keep_acquiring():
            while True:
                with locks.lease(f"job:{os.getpid()}"):
                    granted.set()
        threading.Thread(target=keep_acquiring, daemon=True).start()
        granted.wait()
    """
    for _ in range(20):
        finish(launch(program))


@pytest.mark.parametrize("kind", ENTER)
def test_a_child_that_leaves_its_parents_block_releases_nothing(locks: Client, launch: Launch, kind: str) -> None:
    body = "\n        if os.fork() == 0: sys.exit(0)\n        print(os.wait()[1]); input()"
    if kind == "asyncio" and sys.version_info >= (3, 12):
        # A fork has no running loop there, and may hang if it returns to its parent's, also without a lease.
        body = "\n        if os.fork(): return print(os.wait()[1]), input()\n    os._exit(0)"
    parent = launch(ENTER[kind].format(body))
    assert said(parent) == "0"
    assert_held(locks, "job")
    assert parent.communicate("\n")[1] == ""
    assert_free(locks, "job")


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_multiprocessing_works_inside_a_block(launch: Launch, method: str) -> None:
    program = f"""
        import json, multiprocessing
        def hold(client):
            with client.lease("account:7") as lease:
                return time.monotonic(), time.sleep(0.002) or time.monotonic(), lease.token
        def hold_inherited(_):
            return hold(locks)
        if __name__ == "__main__":
            with locks.lease("job") as lease, multiprocessing.get_context("{method}").Pool(4) as pool:
                print(json.dumps(pool.map(hold_inherited, range(20)) + pool.map(hold, [locks] * 4)))
                assert lease.is_valid()
    """
    assert_turns(json.loads(finish(launch(program))))


def test_forks_just_after_a_first_grant_do_not_hang(launch: Launch) -> None:
    program = """
        with locks.lease(f"job:{os.getpid()}") as inherited:
            if os.fork() == 0:
                assert not inherited.is_valid()
                with locks.lease("child"):
                    sys.exit(0)
            assert os.wait()[1] == 0
    """
    for _ in range(20):
        finish(launch(program))


def test_greenlets_take_turns(launch: Launch) -> None:
    program = """
        import json, gevent, gevent.monkey
        gevent.monkey.patch_all(ssl=False)
        def hold():
            with locks.lease("account:7") as lease:
                return time.monotonic(), time.sleep(0.001) or time.monotonic(), lease.token
        with locks.lease("account:7"):
            crowd = [gevent.spawn(hold) for _ in range(100)]
            assert gevent.with_timeout(0.2, hold, timeout_value=None) is None
        print(json.dumps([greenlet.get() for greenlet in crowd]))
    """
    assert_turns(json.loads(finish(launch(program))))


def test_green_threads_of_eventlet_take_turns(launch: Launch) -> None:
    program = """
        import json, warnings
        warnings.simplefilter("ignore")
        import eventlet
        eventlet.monkey_patch()
        def hold():
            with locks.lease("account:7") as lease:
                return time.monotonic(), time.sleep(0.001) or time.monotonic(), lease.token
        with locks.lease("account:7") as first:
            crowd = [eventlet.spawn(hold) for _ in range(100)]
            assert not first.wait_lost(0.2)
            with eventlet.Timeout(0.2, False):
                sys.exit(hold())
        print(json.dumps([thread.wait() for thread in crowd]))
    """
    # eventlet complains of locks that were made before its patch.
    assert_turns(json.loads(said(launch(program))))


@pytest.mark.parametrize("workers", ["sync", "gevent"])
def test_gunicorn_preloads_a_client_that_has_connected(servers: list[Server], tmp_path: Path, workers: str) -> None:
    (tmp_path / "shop.py").write_text(f"""
import json, time, leasehold
locks = leasehold.Client(wait={PATIENCE_S}, request_timeout=4)
with locks.lease("start"):
    pass
def app(environ, respond):
    with locks.lease("account:7") as lease:
        hold = time.monotonic(), time.sleep(0.005) or time.monotonic(), lease.token
    respond("200 OK", [])
    return [json.dumps(hold).encode()]
""")
    with create_server(("127.0.0.1", 0)) as listener:
        options = ["--preload", "-w", "3", "-k", workers, "-b", f"fd://{listener.fileno()}", "shop:app"]
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options], cwd=tmp_path, pass_fds=[listener.fileno()]
        )
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with ThreadPoolExecutor(6) as pool:
            assert_turns(list(pool.map(lambda _: json.load(browser.open(url, timeout=PATIENCE_S)), range(60))))
    finally:
        server.terminate()
        assert server.wait() == 0
