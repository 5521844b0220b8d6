"""`with`, and the options of a lease."""

import gc
import math
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import timedelta
from typing import Any

import pytest
from conftest import Server, assert_free, assert_held, assert_turns

from leasehold import AlreadyStarted, Client, ConfigError, Held, NoQuorum


def test_threads_take_turns_with_growing_tokens(locks: Client) -> None:
    def hold(_: int) -> tuple[float, float, int]:
        with locks.lease("account:7") as lease:
            start = time.monotonic()
            time.sleep(0.002)
            return start, time.monotonic(), lease.token

    with ThreadPoolExecutor(20) as pool:
        assert_turns(list(pool.map(hold, range(100))))


def test_held_is_told_from_down(locks: Client, servers: list[Server]) -> None:
    servers[0].kill()
    with locks.lease("job"):
        assert_held(locks, "job")
    servers[1].kill()
    with pytest.raises(NoQuorum, match="Connection refused"), Client().lease("job", wait=1):
        pass


def test_an_exception_releases_the_lease_and_passes_through(locks: Client) -> None:
    with pytest.raises(KeyError), locks.lease("job", ttl=30) as lease:
        raise KeyError
    assert not lease.is_valid() and lease.remaining() == 0
    assert_free(locks, "job")


def test_each_of_several_names_has_a_token(locks: Client) -> None:
    with locks.lease("ü@b", "a") as lease:
        assert (lease.name, lease.token, list(lease.tokens)) == ("ü@b", lease.tokens["ü@b"], ["a", "ü@b"])
        assert_held(locks, "a")


def test_so_many_may_hold_a_lease(locks: Client) -> None:
    with locks.lease("import", holders=2) as one, locks.lease("import", holders=2) as other:
        assert {one.name, other.name} == {"import.1", "import.2"}
        with pytest.raises(Held), locks.lease("import", holders=2, wait=0.2):
            pass


def test_a_job_starts_once_in_its_period(locks: Client) -> None:
    with locks.lease("report", min_interval=timedelta(days=1), wait=math.inf):
        pass
    with pytest.raises(AlreadyStarted), locks.lease("report", min_interval=timedelta(days=1)):
        pass


def test_the_holder_is_named(locks: Client) -> None:
    with locks.lease("job") as lease:
        holder = locks.holder("job")
        assert holder and holder.token == lease.token and holder.process_id in (os.getpid(), None)
    assert locks.holder("job") is None


def test_the_collector_releases_nothing(locks: Client) -> None:
    Client().lease("job", ttl=2).__enter__()
    gc.collect()
    with pytest.raises(Held), locks.lease("job", wait=3):
        pass


def test_a_block_may_end_on_another_thread_as_in_a_dependency_of_fastapi(locks: Client) -> None:
    with ExitStack() as block:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(block.enter_context, locks.lease("job", ttl=30)).result()
        assert_held(locks, "job")
    assert_free(locks, "job")


def test_a_request_serves_one_block_at_a_time(locks: Client) -> None:
    request = locks.lease("job")
    for _ in range(2):
        with request as lease:
            with pytest.raises(RuntimeError, match="anew"), request:
                pass
            assert lease.is_valid()


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("", {}),
        (7, {}),
        ("a", {"ttl": 60}),
        ("a", {"wait": -1}),
        ("a", {"wait": math.nan}),
        ("a", {"ttl": "10"}),
        ("a", {"holders": 0}),
    ],
)
def test_a_wrong_request_is_a_config_error(locks: Client, name: str, options: dict[str, Any]) -> None:
    with pytest.raises(ConfigError), locks.lease(name, **options):
        pass


@pytest.mark.parametrize("holders", [0, 1_001, 65_536])
def test_a_wrong_number_of_holders_is_told_the_limit(holders: int) -> None:
    with pytest.raises(ConfigError, match="must be 1 to 1000$"):
        Client().lease("import", holders=holders)


def test_a_request_is_no_condition() -> None:
    with pytest.raises(TypeError, match=r"with locks\.lease.*Held"):
        bool(Client().lease("job", wait=0))


def test_a_refusal_names_the_holder_once(locks: Client) -> None:
    other = Client(request_timeout=4, connect_timeout=30)
    with locks.lease("job"), pytest.raises(Held) as refusal, other.lease("job", wait=1):
        pass
    assert "is held by shop on " in str(refusal.value) and str(refusal.value).count("held by") == 1
