"""Scheduled jobs with `min_interval`."""

from datetime import timedelta

import pytest
import redis
from conftest import PATIENCE_S, Server, Start, eventually

from leasehold import AlreadyStarted, Client, ConfigError, StartUnknown


def test_a_job_starts_unless_it_has_started_within_its_interval(
    locks: Client, servers: list[Server], caplog: pytest.LogCaptureFixture
) -> None:
    def call(age_min: int) -> None:
        for server in servers:
            with redis.Redis.from_url(server.url) as raw:
                mark, left_ms = "period=86400000 lifetime=77760000 first=0", 77_760_000 - 60_000 * age_min
                raw.fcall("lh_write", 0, "lh@0", "lh:started:report", mark, str(left_ms))
        with locks.lease("report", min_interval=timedelta(hours=1)):
            pass

    with pytest.raises(AlreadyStarted, match="in 30 min"):
        call(30)
    with pytest.raises(AlreadyStarted):
        call(58)
    eventually(lambda: caplog.text.count("skips every other run") == 1)
    call(61)
    with pytest.raises(AlreadyStarted), locks.lease("report", min_interval=3600):
        pass


def test_doubt_lasts_one_interval(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    server = start("--appendonly", "yes")
    locks = Client(server.url, max_ttl=1, connect_timeout=PATIENCE_S, request_timeout=4)
    locks.declare_new()
    server.restart()
    with pytest.raises(StartUnknown), locks.lease("job", min_interval=3600, wait=32 + PATIENCE_S):
        pass
    eventually(lambda: "lasts for up to 1 h more" in caplog.text)


def test_wrong_settings_are_refused(locks: Client) -> None:
    with pytest.raises(ConfigError, match="500 ms; it must be 1 s to 31 days"), locks.lease("job", min_interval=0.5):
        pass
    with pytest.raises(ConfigError, match="min_interval"):
        locks.lease("job", min_interval=-1)
