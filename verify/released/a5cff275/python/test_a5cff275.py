"""A program as users wrote it against the Python package of commit a5cff275, version 0.1.9.

Nobody edits this folder: a change that breaks it is mended in the product. `make python` runs it.
"""

import leasehold


def test_a_client_that_creates_no_set_takes_leases() -> None:
    with leasehold.in_memory():
        with leasehold.Client().lease("account:7") as first:
            token = first.token
        with leasehold.Client(auto_create=False).lease("account:7") as second:
            assert second.token > token


def test_a_handler_for_a_job_that_has_started_also_catches_an_unknown_start() -> None:
    assert issubclass(leasehold.StartUnknown, leasehold.AlreadyStarted)
