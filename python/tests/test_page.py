"""What the README shows and says."""

import asyncio
import http.client
import re
import signal
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Iterator, MutableMapping
from contextlib import closing, contextmanager
from pathlib import Path
from socket import create_server
from typing import Any

import pytest
import redis
from conftest import PATIENCE_S, Launch, Server, Start, assert_free, assert_held, eventually, finish, said
from fastapi import Depends, FastAPI

from leasehold import Client, Held, Lost, in_memory

PAGE = (Path(__file__).parents[1] / "README.md").read_text()
BLOCKS: list[str] = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


class Database:
    """SQLite with the placeholders and `GREATEST` of the page's PostgreSQL."""

    def __init__(self) -> None:
        self._connection = sqlite3.connect(":memory:", isolation_level=None)
        self._connection.create_function("GREATEST", 2, max)

    def execute(self, statement: str, values: tuple[object, ...] = ()) -> sqlite3.Cursor:
        return self._connection.execute(statement.replace("%s", "?"), values)


@pytest.fixture
def server(start: Start, monkeypatch: pytest.MonkeyPatch) -> Server:
    started = start("--appendonly", "yes")
    monkeypatch.setenv("LEASEHOLD_ENDPOINTS", started.url)
    return started


@pytest.fixture
def page(server: Server) -> dict[str, Any]:
    """The names that the page's code defines, after it has run."""
    names: dict[str, Any] = {}
    Client(server.url).declare_new()
    for code in BLOCKS:
        exec(code, names)
    return names


def test_the_first_steps_give_a_lease(server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    (step,) = re.findall(r"^python (-m leasehold .*)", PAGE, re.MULTILINE)
    subprocess.run([sys.executable, *step.replace("redis://localhost:6379", server.url).split()], check=True)
    exec(BLOCKS[0], {})
    assert re.match("only one process is here", capsys.readouterr().out)


def test_interest_is_added_once(page: dict[str, Any]) -> None:
    db = Database()
    db.execute("CREATE TABLE accounts AS SELECT 7 AS id, 1000 AS cents, 2025 AS paid_year, 0 AS fence")
    with pytest.raises(ValueError, match="earlier years"):
        page["add_interest"](db, 7, 2027)
    for year in [2026, 2026, 2027, 2026]:
        page["add_interest"](db, 7, year)
    assert db.execute("SELECT cents FROM accounts").fetchone() == (1020,)


def test_the_fixture_works_under_pytest(launch: Launch, tmp_path: Path) -> None:
    file = tmp_path / "test_mine.py"
    file.write_text(f"import leasehold\nlocks = leasehold.Client('unix://{tmp_path}/absent')\n{BLOCKS[-1]}")
    assert "1 passed" in finish(launch(f"import pytest; sys.exit(pytest.main([{str(file)!r}]))"))


def test_the_fixture_for_a_real_redis_works_under_pytest(server: Server, launch: Launch, tmp_path: Path) -> None:
    file = tmp_path / "test_mine.py"
    file.write_text(f"""
import leasehold, redis
locks = leasehold.Client({server.url!r}, connect_timeout={PATIENCE_S})
{BLOCKS[-2]}
@pytest.mark.parametrize("_", range(20))
def test_job(_):
    redis.from_url({server.url!r}).flushall()
    redis.from_url({server.url!r}).function_flush()
    with locks.lease("job"):
        pass
""")
    assert "20 passed" in finish(launch(f"import pytest; sys.exit(pytest.main([{str(file)!r}]))"))


def test_the_nightly_job_runs_on_one_machine(
    page: dict[str, Any], server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):
        page["locks"] = Client(server.url)
        page["nightly_report"]()
    assert capsys.readouterr().out.count("writing the report") == 1


def test_a_hung_run_does_not_cancel_the_next_in_silence(page: dict[str, Any]) -> None:
    (code,) = (block for block in BLOCKS if "def nightly_report" in block)
    exec(code.replace("wait=60", "wait=1"), page)
    with page["locks"].lease("report", wait=PATIENCE_S), pytest.raises(Held):
        page["nightly_report"]()


def test_the_leader_stops_at_sigterm_and_frees_its_name(locks: Client, launch: Launch) -> None:
    (code,) = (block for block in BLOCKS if "def relay" in block)
    program = launch(code + "main()")
    assert said(program).startswith("relaying with token")
    program.terminate()
    finish(program)
    assert_free(locks, "relay")


@contextmanager
def gunicorn(folder: Path, config: str, shop: str, *options: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Serves the metrics of `locks`, from a module that ends with the code `shop`. Gives the process and its port."""
    (folder / "gunicorn.conf.py").write_text(config)
    (folder / "shop.py").write_text(f"""
import os, leasehold
locks = leasehold.Client(ttl=30)
def app(environ, respond):
    respond("200 OK", [])
    return [locks.metrics().encode()]
{shop}
""")
    with create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "gunicorn", "-b", f"fd://{listener.fileno()}", *options, "shop:app"]
        server = subprocess.Popen(command, cwd=folder, pass_fds=[listener.fileno()])
        port = listener.getsockname()[1]
    try:
        yield server, port
    finally:
        server.terminate()
        assert server.wait() == 0


@pytest.mark.parametrize("workers", ["gthread", "gevent"])
def test_gunicorn_closes_only_the_connection_of_a_scrape(servers: list[Server], tmp_path: Path, workers: str) -> None:
    (code,) = (block for block in BLOCKS if "def pre_request" in block)
    with (
        gunicorn(tmp_path, code, "", "-k", workers, "--keep-alive", "95") as (_, port),
        closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection,
    ):
        for path in "/", "/metrics":
            connection.request("GET", path)
            response = connection.getresponse()
            assert b"leasehold_" in response.read() and response.will_close == (path == "/metrics")


@pytest.mark.parametrize("workers", ["sync", "gevent"])
def test_a_scheduler_moves_to_a_new_worker_when_gunicorn_reloads(locks: Client, tmp_path: Path, workers: str) -> None:
    (code,) = (block for block in BLOCKS if "def post_worker_init" in block)
    shop, config = code.split("# in gunicorn.conf.py")
    journal = tmp_path / "journal"
    journal.touch()
    scheduler = """
from apscheduler.schedulers.background import BackgroundScheduler
def note():
    with open("journal", "a") as journal:
        print(os.getpid(), file=journal)
def make_scheduler():
    scheduler = BackgroundScheduler(timezone="UTC")
    scheduler.add_job(note, "interval", seconds=0.05)
    return scheduler
"""
    with gunicorn(tmp_path, config, shop + scheduler, "-k", workers) as (server, _):
        eventually(journal.read_text)
        server.send_signal(signal.SIGHUP)
        eventually(lambda: len(set(journal.read_text().split())) == 2)
    runs = journal.read_text().split()
    assert runs == sorted(runs, key=runs.index)
    assert_free(locks, "scheduler")


def test_the_lock_of_redis_py_is_another_lock(locks: Client, servers: list[Server]) -> None:
    with redis.Redis.from_url(servers[0].url) as old, old.lock("job"):
        assert_free(locks, "job")


def test_a_cancelled_thread_outlasts_the_ttl_unless_it_took_the_lease(locks: Client) -> None:
    begun, ended = threading.Event(), threading.Event()

    def work() -> None:
        with locks.lease("inside", ttl=2):
            begun.set()
            ended.wait(PATIENCE_S)

    async def handle() -> None:
        async with locks.lease("outside", ttl=2):
            await asyncio.to_thread(work)

    async def cancel() -> None:
        task = asyncio.create_task(handle())
        await asyncio.to_thread(begun.wait)
        task.cancel()
        await asyncio.wait([task])
        async with locks.lease("outside"):
            assert_held(locks, "inside")
        ended.set()

    asyncio.run(cancel())


@pytest.mark.parametrize(("path", "status"), [("/dependency", 200), ("/handler", 500)])
def test_only_a_lease_in_the_handler_can_fail_the_response(path: str, status: int) -> None:
    app, locks, statuses = FastAPI(), Client(), []

    def leased() -> Iterator[None]:
        with locks.lease("job"):
            yield

    @app.get("/dependency", dependencies=[Depends(leased)])
    def by_dependency() -> None:
        servers.lose("job")

    @app.get("/handler")
    def by_handler() -> None:
        with locks.lease("job"):
            servers.lose("job")

    async def send(message: MutableMapping[str, Any]) -> None:
        statuses.append(message.get("status"))

    request = {"type": "http", "method": "GET", "path": path, "headers": [], "query_string": b""}
    with in_memory() as servers, pytest.raises(Lost):
        asyncio.run(app(request, asyncio.Queue[dict[str, Any]]().get, send))
    assert statuses[0] == status


def test_the_lease_of_a_stream_ends_after_its_caller_has_hung_up(page: dict[str, Any], server: Server) -> None:
    assert list(page["export"]("abc")) == list("abc")
    page["locks"] = Client(server.url, ttl=2)
    stream = page["export"]("abc")
    assert next(stream) == "a"
    with page["locks"].lease("export", wait=PATIENCE_S), pytest.raises(Lost, match="heartbeat"):
        next(stream)
