"""Errors begin with their cause, and their remedies are Python's."""

import asyncio
import math
import re
from pathlib import Path

import pytest
from conftest import PATIENCE_S, Launch, Server, Start, assert_free, assert_held, eventually, finish, free_port

from leasehold import AccessDenied, AlreadyStarted, Client, ConfigError, Error, Lost, NoQuorum, StartUnknown


def refusal(locks: Client, wait: float = 0, kind: type[Error] = NoQuorum, ttl: float | None = None) -> str:
    with pytest.raises(kind) as refused, locks.lease("job", wait=wait, ttl=ttl):
        pass
    told = str(refused.value)
    prose = re.sub("`python -m .*?`", "", told)
    assert not re.search(r"`leasehold |builder|::|members new|declare_new|--", prose), told
    return told


def declared(server: Server, database: int = 0, max_ttl: float = 30) -> Client:
    locks = Client(f"{server.url}?db={database}", max_ttl=max_ttl, connect_timeout=PATIENCE_S, request_timeout=4)
    locks.declare_new()
    assert_free(locks, "before")
    return locks


def test_a_server_that_is_down_comes_first(locks: Client, servers: list[Server]) -> None:
    port = free_port()
    told = refusal(Client(f"redis://127.0.0.1:{port}"), wait=1)
    assert told.startswith(f"127.0.0.1:{port}: unreachable: Connection refused") and "start the server" in told
    servers[1].kill()
    servers[2].kill()
    eventually(lambda: not locks.is_ready())
    assert refusal(locks, wait=1).startswith(servers[1].url.removeprefix("unix://"))


def test_a_wrong_password_names_the_arguments(start: Start) -> None:
    told = refusal(Client(start("--requirepass", "s3cret").url, password="wrong-s3cret"), wait=1)
    assert "WRONGPASS" in told and "user and password" in told and "s3cret" not in told


def test_an_empty_server_is_never_advised_to_skip_its_quarantine(start: Start) -> None:
    locks = Client(start().url, auto_create=True)
    eventually(lambda: "no record of earlier votes" in refusal(locks))


def test_clearing_a_cache_frees_no_lease_and_stops_no_grant(start: Start) -> None:
    server = start()
    locks = declared(server)
    with locks.lease("held"):
        server.ask("FLUSHDB")
        assert_held(locks, "held")
        assert_free(locks, "job")


def test_a_quarantine_is_told_with_its_length_and_its_cause(start: Start) -> None:
    server = start()
    locks = declared(server)
    server.ask("FUNCTION FLUSH")
    eventually(lambda: re.search(r"in quarantine for (2\d|3[01])\.\d s: it restarted", refusal(locks)))
    assert "it restarted" in refusal(Client(server.url), wait=1)


@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-ttl"])
def test_a_full_cache_keeps_and_grants_leases(start: Start, policy: str) -> None:
    server = start("--maxmemory", "4mb", "--maxmemory-policy", policy)
    locks = declared(server, database=1)
    with locks.lease("held"):
        server.evict()
        server.ask("FLUSHALL")
        assert_held(locks, "held")
        assert_free(locks, "job")


def test_a_lease_outlasts_an_eviction_that_was_just_switched_on(start: Start) -> None:
    server = start("--maxmemory", "4mb")
    locks = declared(server, database=1)
    with locks.lease("held"):
        server.ask("CONFIG SET maxmemory-policy allkeys-lru")
        server.evict()
        assert_held(locks, "held")
        assert_free(locks, "job")


def test_waiting_until_ready_names_what_it_waited_for(start: Start) -> None:
    with pytest.raises(NoQuorum, match="it has no record of earlier votes; so"):
        asyncio.run(Client(start().url, auto_create=True).await_until_ready(3))
    with pytest.raises(AccessDenied, match="refused: WRONGPASS"):
        Client(start("--requirepass", "s3cret").url, password="wrong").wait_until_ready(math.inf)


@pytest.mark.parametrize(
    ("memory", "policy", "count"), [("4mb", "allkeys-lru", 1), ("4mb", "noeviction", 0), ("0", "allkeys-lru", 0)]
)
def test_a_cache_gets_one_warning_while_it_has_room(
    start: Start, launch: Launch, memory: str, policy: str, count: int
) -> None:
    program = f"""
        import logging, redis
        logging.basicConfig(stream=sys.stdout)
        url = {start("--maxmemory", memory, "--maxmemory-policy", policy).url!r}
        locks = leasehold.Client(url, auto_create=False, connect_timeout={PATIENCE_S}, request_timeout=4)
        locks.declare_new()
        for _ in range(2):
            redis.from_url(url).client_kill_filter(_type="normal")
            with locks.lease("job"):
                pass
        locks.shutdown()
    """
    assert ["noeviction" in line for line in finish(launch(program)).splitlines()] == [True] * count


@pytest.mark.parametrize("failovers", [False, True])
def test_declaring_servers_new_warns_of_nothing(launch: Launch, failovers: bool) -> None:
    client = f"leasehold.Client(namespace='shop', connect_timeout={PATIENCE_S})"
    assert finish(launch(f"{client}.declare_new(failovers={failovers}); locks.shutdown()")) == ""


@pytest.mark.parametrize("cause", ["heartbeat()", "it restarted"])
def test_a_loss_names_its_cause(start: Start, cause: str) -> None:
    async def hold() -> None:
        async with locks.lease("async", ttl=3, heartbeat=heartbeat):
            if not heartbeat:
                server.ask("FUNCTION FLUSH")
            await asyncio.sleep(PATIENCE_S)

    server = start()
    locks, heartbeat = declared(server), "heartbeat" in cause
    with pytest.raises(Lost) as ended, locks.lease("plain", ttl=3, heartbeat=heartbeat) as lease:
        with pytest.raises(Lost) as cancelled:
            asyncio.run(hold())
        lease.wait_lost(PATIENCE_S)
    for told in str(ended.value), str(cancelled.value):
        assert cause in told and "paused" not in told


def test_a_long_ttl_is_told_that_it_is_needless(locks: Client) -> None:
    assert "is renewed" in refusal(locks, kind=ConfigError, ttl=300)
    assert "is renewed" in refusal(Client(ttl=300), kind=ConfigError)


def test_a_replica_names_what_allows_it(start: Start) -> None:
    port = free_port()
    server = start("--bind", "127.0.0.1", "--port", str(port), "--repl-diskless-sync-delay", "0")
    locks = declared(server, max_ttl=1)
    start("--bind", "127.0.0.1", "--port", str(free_port()), "--replicaof", "127.0.0.1", str(port))
    eventually(lambda: "state=online" in server.ask("INFO replication"))
    blank = Client(server.url, namespace="blank", auto_create=True)
    eventually(lambda: "A client with failovers=True" in refusal(blank))
    assert "call allow_failovers() once" in refusal(locks, wait=0.5)
    locks.allow_failovers()
    with locks.lease("job", wait=2 * PATIENCE_S):
        pass


def test_a_client_that_creates_no_set_says_what_to_check(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    server = start()
    locks = Client(server.url, connect_timeout=PATIENCE_S)
    eventually(lambda: "check the URLs first" in refusal(locks))
    monkeypatch.setenv("LEASEHOLD_ENDPOINTS", server.url)
    monkeypatch.setenv("LEASEHOLD_AUTO_CREATE", "off")
    from_variables = Client()
    eventually(lambda: "python -m leasehold create" in refusal(from_variables))
    assert " set=- " in server.ask("GET lh:member")
    declared(server)
    assert_free(locks, "job")
    monkeypatch.setenv("LEASEHOLD_AUTO_CREATE", "perhaps")
    assert "must be on or off" in refusal(Client(), kind=ConfigError)


def test_a_client_is_shown_no_way_around_a_quarantine(start: Start) -> None:
    server = start()
    locks = Client(server.url, auto_create=True, connect_timeout=PATIENCE_S)
    eventually(lambda: "Wait for longer than the quarantine" in refusal(locks))
    with pytest.raises(Error, match="is not new") as raised:
        locks.declare_new()
    assert "fresh_namespace" not in refusal(locks) + str(raised.value)


def test_a_ttl_beyond_the_servers_limit_names_the_argument(start: Start) -> None:
    server = start()
    declared(server, max_ttl=5)
    assert "pass a smaller ttl" in refusal(Client(server.url), PATIENCE_S, ConfigError, ttl=20)


def test_no_url_says_to_pass_one(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    monkeypatch.setenv("LEASEHOLD_CONFIG", str(tmp_path / "empty"))
    monkeypatch.delenv("LEASEHOLD_ENDPOINTS", raising=False)
    assert "pass its URL" in refusal(Client(), kind=ConfigError)


def test_a_job_is_skipped_if_its_last_start_is_forgotten(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    server = start()
    locks = declared(server, max_ttl=1)
    server.ask("SAVE")
    with locks.lease("job", min_interval=3600):
        pass
    server.restart()
    skipping = locks.lease("job", min_interval=3600, wait=32 + PATIENCE_S)
    with pytest.raises(StartUnknown, match="may have started") as skipped, skipping:
        pass
    assert not isinstance(skipped.value, AlreadyStarted)
    eventually(lambda: "lasts for up to 1 h more" in caplog.text)
    with locks.lease("job", min_interval=3600, on_unknown="run") as lease:
        assert lease.is_valid()
    with pytest.raises(ConfigError, match='"run" or "skip"'):
        locks.lease("job", on_unknown="never")  # type: ignore[arg-type]
