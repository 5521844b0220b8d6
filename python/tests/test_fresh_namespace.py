"""Test suites on real servers that are new, emptied or restarted."""

from collections.abc import Callable
from functools import partial

import pytest
from conftest import PATIENCE_S, Launch, Server, Start, assert_free, assert_held, finish

from leasehold import Client, Error, NoQuorum, fresh_namespace


@pytest.mark.parametrize("failovers", [False, True])
def test_no_loss_of_data_costs_a_quarantine(start: Start, failovers: bool) -> None:
    server = start()
    locks = Client(server.url, failovers=failovers, connect_timeout=PATIENCE_S, request_timeout=4)
    flush_keys, flush_library = partial(server.ask, "FLUSHALL"), partial(server.ask, "FUNCTION FLUSH")
    faults: list[Callable[[], object]] = [lambda: None, flush_keys, flush_library, server.restart, lambda: None]
    for fault in faults:
        with fresh_namespace():
            fault()
            with locks.lease("job", min_interval=3600, wait=0) as lease:
                assert lease.is_valid()


def test_clients_share_it_if_they_share_a_namespace(locks: Client, servers: list[Server]) -> None:
    with locks.lease("job"):
        with fresh_namespace(), locks.lease("job"):
            assert any(lock.startswith("lh:test:") for server in servers for lock in server.locks())
            assert_held(Client(request_timeout=4), "job")
            assert_free(Client(namespace="shop", connect_timeout=PATIENCE_S), "job")
        assert_held(locks, "job")


def test_a_fork_shares_it(launch: Launch) -> None:
    program = """
        with leasehold.fresh_namespace(), locks.lease("job") as lease:
            if os.fork() == 0:
                print(locks.holder("job").token == lease.token)
                os._exit(0)
            os.wait()
    """
    assert finish(launch(program)) == "True"


def test_no_error_after_a_flush_advises_it(locks: Client, servers: list[Server]) -> None:
    for server in servers:
        server.ask("FUNCTION FLUSH")
    with pytest.raises(Error, match="not new") as declared:
        locks.declare_new()
    with pytest.raises(NoQuorum, match="in quarantine") as refused, locks.lease("job", wait=1):
        pass
    assert "fresh_namespace" not in f"{declared.value} {refused.value}"


def test_a_missing_server_is_not_ready(start: Start) -> None:
    with fresh_namespace():
        assert not Client(f"{start().url}.absent").is_ready()
