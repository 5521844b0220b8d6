"""A process that is new, or was frozen, gets a free lease with `wait=0`."""

import os
import re
import signal
import threading

import pytest
from conftest import PATIENCE_S, Launch, Server, eventually, said

from leasehold import Client


@pytest.mark.parametrize("min_interval", [None, 3600])
def test_connecting_may_take_longer_than_a_reply(servers: list[Server], min_interval: int | None) -> None:
    for server in servers:
        server.pause()
        threading.Timer(2, server.resume).start()
    with Client(connect_timeout=PATIENCE_S, request_timeout=4).lease("job", wait=0, min_interval=min_interval) as lease:
        assert lease.is_valid()


def test_the_servers_may_close_the_connections_of_a_frozen_process(servers: list[Server], launch: Launch) -> None:
    program = launch("""
        for number, _ in enumerate(sys.stdin):
            with locks.lease(f"job:{number}", wait=0, min_interval=3600 if number % 2 else None):
                pass
            print("ran")
    """)
    for _ in range(12):
        print(file=program.stdin, flush=True)
        program.send_signal(signal.SIGCONT)
        assert said(program) == "ran"
        # A dial that the server ends has failed, and nobody waits for the next.
        eventually(lambda: all(re.search("cmd=(fcall|set|info)", server.ask("CLIENT LIST")) for server in servers))
        program.send_signal(signal.SIGSTOP)
        os.waitpid(program.pid, os.WUNTRACED)
        for server in servers:
            server.ask("CLIENT KILL TYPE normal")
