"""Settings, new sets, the log and metrics."""

import logging
import os
import pickle
import re
import time
from pathlib import Path
from typing import Any

import pytest
import redis
from conftest import PATIENCE_S, Server, Start, assert_free, assert_held, eventually, free_port

from leasehold import Client, ConfigError, Error, Held, NoQuorum


def test_one_server_is_declared_new_once(start: Start) -> None:
    server = start("--requirepass", "s3cret")
    with pytest.raises(NoQuorum, match="the settings user and password") as refused:
        Client(server.url, password="wrong-s3cret").declare_new()
    assert "s3cret" not in str(refused.value)
    locks = Client([server.url], password="s3cret", max_ttl=5, connect_timeout=PATIENCE_S)
    locks.declare_new(failovers=True)
    assert_free(locks, "job")
    with pytest.raises(Error, match="is not new"):
        locks.declare_new()


def test_arguments_override_the_environment(servers: list[Server]) -> None:
    locks = Client(namespace="shop", connect_timeout=PATIENCE_S)
    locks.declare_new()
    with locks.lease("job"):
        assert any("shop:lock:job" in server.locks() for server in servers)


def test_a_question_may_be_the_first_use(servers: list[Server]) -> None:
    assert Client(request_timeout=4, connect_timeout=PATIENCE_S).holder("job") is None
    assert not Client(f"{servers[0].url}.absent").is_ready()


def test_a_wrong_url_is_named_without_its_password() -> None:
    with pytest.raises(ConfigError, match="scheme") as refused:
        Client("http://:s3cret@localhost")
    assert "s3cret" not in str(refused.value)


@pytest.mark.parametrize(
    ("url", "remedy"),
    [
        ("localhost:6379", "scheme"),
        ("redis://localhost?ssl_cert_reqs=none", "not for TLS"),
        ("rediss://localhost?ssl_cert_reqs=false", "required, optional or none"),
        ("rediss://localhost?ssl_cert_reqs=none&ssl_ca_certs=a.pem", "remove one"),
        ("rediss://localhost?ssl_cert_reqs=required&ssl_cert_reqs=none", "repeated"),
        ("rediss://localhost?ssl_keyfile=a.key", "needs ssl_certfile"),
        ("redis://localhost?bd=1", '"bd" is not known'),
    ],
)
def test_a_wrong_url_is_refused_at_once(url: str, remedy: str) -> None:
    with pytest.raises(ConfigError, match=remedy):
        Client(url)


def test_no_file_or_variable_is_read_before_the_first_use(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    absent = tmp_path / "absent"
    monkeypatch.delenv("LEASEHOLD_ENDPOINTS", raising=False)
    monkeypatch.setenv("LEASEHOLD_CONFIG", str(absent))
    url = "rediss://localhost:1"
    for client in [Client(), Client(url, tls_ca=absent), Client(f"{url}?ssl_ca_certs={absent}")]:
        with pytest.raises(ConfigError, match="absent"):
            client.is_ready()


@pytest.mark.parametrize("given", [redis.Redis(password="s3cret"), [redis.Redis()], b"redis://localhost", None])
def test_what_is_no_url_is_told_to_pass_one(given: Any) -> None:  # noqa: ANN401
    with pytest.raises(ConfigError, match="pass the URL as a str") as refused:
        Client(given)
    assert "s3cret" not in str(refused.value)


def test_the_url_of_django_names_the_database(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    port = free_port()
    server = start("--bind", "127.0.0.1", "--port", str(port))
    options = "db=3&socket_timeout=0.001&health_check_interval=30&retry_on_timeout=True"
    with caplog.at_level(logging.INFO, "leasehold"):
        locks = Client(f"redis://127.0.0.1:{port}/0?{options}", connect_timeout=PATIENCE_S)
        locks.declare_new()
        eventually(lambda: locks.is_ready() and "ignored" in caplog.text and "socket_timeout" in caplog.text)
    assert re.findall(r"db\d+", server.ask("INFO keyspace")) == ["db3"]
    with locks.lease("job"):
        assert_held(Client(server.url.replace("unix", "redis+socket", 1) + "?virtual_host=3", wait=5), "job")


def test_a_url_means_what_it_means_to_redis_py_or_warns(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    port = free_port()
    start("--bind", "127.0.0.1", "--port", str(port), "--requirepass", "a b&c")
    url = f"redis://127.0.0.1:{port}/2/?password=a+b%26c&ssl_ca_certs="
    Client(url, connect_timeout=PATIENCE_S).declare_new()
    with redis.Redis.from_url(url) as theirs:
        assert theirs.exists("lh:member")
    assert_free(Client(f"{url}&db=1&db=2"), "job")
    assert caplog.text.count("repeats the option db") == 1


def test_a_socket_has_its_password_where_redis_py_puts_it(start: Start) -> None:
    Client(start("--requirepass", "a&b@c").url + "?db=0&password=a%26b%40c", connect_timeout=PATIENCE_S).declare_new()


def test_only_the_first_probe_waits(servers: list[Server]) -> None:
    def probe_s(client: Client) -> tuple[bool, float]:
        begun = time.monotonic()
        return client.is_ready(), time.monotonic() - begun

    # A busy machine may need longer than the first call may wait.
    is_ready, took_s = probe_s(Client())
    assert is_ready or took_s > 0.2
    for server in servers:
        server.pause()
    silent = Client(connect_timeout=PATIENCE_S)
    is_ready, took_s = probe_s(silent)
    assert not is_ready and 0.2 < took_s < PATIENCE_S / 2
    assert min(probe_s(silent)[1] for _ in range(20)) < 0.2


def test_a_shutdown_disconnects_although_leases_are_kept(locks: Client, servers: list[Server]) -> None:
    with locks.lease("job") as lease:
        # A waiter opens a second connection.
        assert_held(locks, "job")
    assert locks.shutdown() == []
    eventually(lambda: all("connected_clients:1\r" in server.ask("INFO clients") for server in servers))
    with pytest.raises(Error, match="shut down"), locks.lease("job"):
        pass
    assert f'leasehold_acquisitions_total{{process="{os.getpid()}",outcome="granted"}} 1' in locks.metrics()
    assert not locks.is_ready() and not lease.is_valid() and locks.holder("job") is None and locks.shutdown() == []


def test_the_log_and_the_metrics_tell_of_an_outage(
    locks: Client, servers: list[Server], caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.DEBUG, "leasehold"):
        before = time.time()
        assert_free(locks, "logged")
        eventually(lambda: locks.is_ready() and 'lease granted lease.name="logged"' in caplog.text)
    assert all(before <= record.created <= time.time() for record in caplog.records if "logged" in record.message)
    caplog.clear()
    servers[0].kill()
    servers[1].kill()
    path = servers[0].url.removeprefix("unix://")
    eventually(lambda: not locks.is_ready() and path in caplog.text)
    assert "WARNING" in caplog.text and "DEBUG" not in caplog.text
    assert f'leasehold_acquisitions_total{{process="{os.getpid()}",outcome="granted"}} 1' in locks.metrics()


def test_an_exception_survives_a_task_queue() -> None:
    assert repr(pickle.loads(pickle.dumps(Held("job")))) == "Held('job')"
