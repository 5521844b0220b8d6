"""Real servers, and programs that use them."""

import os
import re
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import leasehold

# A busy machine is not a failed server.
PATIENCE_S = 30

# The first lines of a program whose threads are real, or greenlets.
PATCHES = {
    "threads": "",
    "gevent": "import gevent.monkey; gevent.monkey.patch_all(ssl=False)\n",
    # It complains of locks that were made before its patch.
    "eventlet": (
        "import logging, warnings; warnings.simplefilter('ignore'); logging.disable()\n"
        "import eventlet; eventlet.monkey_patch()\n"
    ),
}


def eventually(holds: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < end, "it did not happen in time"
        time.sleep(0.01)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class Server:
    """A Redis on a Unix socket, which no other test can take."""

    def __init__(self, folder: Path, *options: str) -> None:
        folder.mkdir()
        self._path = folder / "s"
        self.url = f"unix://{self._path}"
        program = os.environ.get("LEASEHOLD_SERVER", "redis-server")
        arguments = ["--port", "0", "--unixsocket", str(self._path), "--save", "", "--logfile", "log", *options]
        self._command = [program, *arguments]
        self._start()

    def _start(self) -> None:
        self._process = subprocess.Popen(self._command, cwd=self._path.parent)
        eventually(self._path.exists)

    def restart(self) -> None:
        self._process.terminate()
        self._process.wait()
        self._start()

    def ask(self, command: str) -> str:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._path))
            connection.sendall(f"{command}\r\n".encode())
            return connection.recv(65_536).decode()

    def locks(self) -> list[str]:
        """The locks of all namespaces in database 0, as NAMESPACE:lock:NAME."""
        namespaces = re.findall(r"(\S+)@0\r", self.ask('FCALL lh_spaces 0 ""'))
        pages = [self.ask(f"FCALL lh_copies 0 {namespace}@0 0 {namespace}:lock:") for namespace in namespaces]
        return re.findall(r"\S+:lock:\S+", "".join(pages))

    def pause(self) -> None:
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    def evict(self) -> None:
        """Fills the memory, as a cache does."""
        while "evicted_keys:0\r" in self.ask("INFO stats"):
            self.ask(f"SET page:{time.monotonic_ns()} {'x' * 20_000} EX 86400")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


Start = Callable[..., Server]
Launch = Callable[[str], subprocess.Popen[str]]


@pytest.fixture
def start(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Start]:
    """Starts a server with these options."""
    started: list[Server] = []

    def start_one(*options: str) -> Server:
        started.append(Server(tmp_path_factory.mktemp("r") / "r", *options))
        return started[-1]

    yield start_one
    for server in started:
        server.kill()


@pytest.fixture
def servers(start: Start, monkeypatch: pytest.MonkeyPatch) -> list[Server]:
    """Three servers that vote, which the environment names."""
    three = [start() for _ in range(3)]
    for name in [name for name in os.environ if name.startswith("LEASEHOLD_") and name != "LEASEHOLD_SERVER"]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("LEASEHOLD_ENDPOINTS", ",".join(server.url for server in three))
    # A client that is not told this warns of servers without an append-only file.
    monkeypatch.setenv("LEASEHOLD_AUTO_CREATE", "off")
    leasehold.Client(connect_timeout=PATIENCE_S).declare_new()
    return three


@pytest.fixture
def locks(servers: list[Server]) -> leasehold.Client:
    client = leasehold.Client(request_timeout=4, wait=PATIENCE_S, application="shop")
    eventually(client.is_ready)
    return client


@pytest.fixture
def launch(servers: list[Server], tmp_path: Path) -> Iterator[Launch]:
    """Runs a program that has `locks`. Its TTL outlasts each wait of a test, so a lock that it leaves is noticed."""
    launched: list[subprocess.Popen[str]] = []

    def launch_one(code: str) -> subprocess.Popen[str]:
        file = tmp_path / f"program{len(launched)}.py"
        file.write_text(
            "import asyncio, os, sys, time, leasehold\n"
            f"locks = leasehold.Client(ttl=30, wait={PATIENCE_S}, request_timeout=4)\n{textwrap.dedent(code)}"
        )
        pipe = subprocess.PIPE
        command = [sys.executable, "-u", "-W", "ignore::DeprecationWarning", str(file)]
        launched.append(subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True))
        return launched[-1]

    yield launch_one
    for program in launched:
        program.kill()
        program.wait()


def said(program: subprocess.Popen[str]) -> str:
    """The program's next line."""
    assert program.stdout and program.stderr
    return program.stdout.readline().strip() or program.stderr.read()


def finish(program: subprocess.Popen[str]) -> str:
    """What a program prints until it ends, which must be without an error."""
    output, errors = program.communicate(timeout=100)
    assert (program.returncode, errors) == (0, "")
    return output.strip()


def assert_free(locks: leasehold.Client, name: str) -> None:
    with locks.lease(name, wait=5):
        pass


def assert_held(locks: leasehold.Client, name: str) -> None:
    with pytest.raises(leasehold.Held), locks.lease(name, wait=0.2):
        pass


def assert_turns(holds: list[tuple[float, float, int]]) -> None:
    """Checks that holds, each with its start, end and token, follow each other with growing tokens."""
    holds = sorted(holds)
    assert all(a[1] <= b[0] and a[2] < b[2] for a, b in zip(holds, holds[1:], strict=False))
