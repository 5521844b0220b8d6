"""A lease that ends before its block does."""

import ctypes
import time

import pytest
from conftest import PATIENCE_S, Launch, Server, finish

from leasehold import Client, Lost


def test_a_call_that_keeps_the_gil_for_longer_than_the_ttl_keeps_the_lease(locks: Client, launch: Launch) -> None:
    with locks.lease("job", ttl=2) as lease:
        rival = launch("""
            try:
                with locks.lease("job", wait=3):
                    print("granted")
            except leasehold.Held:
                print("held")
        """)
        # Unlike `CDLL`, this does not release the GIL.
        ctypes.PyDLL(None).sleep(5)
        assert lease.is_valid() and finish(rival) == "held"


def test_the_end_of_the_block_reports_a_loss_and_valid_until_tells_when(locks: Client, servers: list[Server]) -> None:
    with pytest.raises(Lost, match="no majority confirmed"), locks.lease("job", ttl=2) as lease:
        assert not lease.wait_lost(0)
        servers[0].pause()
        servers[1].pause()
        paused = time.monotonic()
        assert paused < lease.valid_until < paused + 2
        assert lease.wait_lost(PATIENCE_S) and not lease.is_valid()
        noticed = time.monotonic()
    time.sleep(0.3)
    assert paused < lease.valid_until <= min(noticed, paused + 2)


def test_another_exception_is_not_replaced(locks: Client) -> None:
    with pytest.raises(KeyError), locks.lease("job", ttl=1, max_hold=0.5) as lease:
        assert lease.wait_lost(PATIENCE_S)
        raise KeyError


def test_heartbeats_keep_a_lease_until_they_stop(locks: Client) -> None:
    with pytest.raises(Lost), locks.lease("job", ttl=2, heartbeat=True) as lease:
        for _ in range(30):
            lease.heartbeat()
            assert not lease.wait_lost(0.1)
        assert lease.wait_lost(PATIENCE_S)
