"""A program as users wrote it against the Python package of commit 5b1510a7, version 0.1.8.

Nobody edits this folder: a change that breaks it is mended in the product. `make python` runs it.
"""

import pytest

import leasehold


def test_a_job_that_skips_an_unknown_start_starts_once() -> None:
    with leasehold.in_memory():
        locks = leasehold.Client()
        with locks.lease("job", once_per=3600, on_unknown="run") as lease:
            assert not lease.is_shutting_down()
        with pytest.raises(leasehold.AlreadyStarted), locks.lease("job", once_per=3600, on_unknown="skip"):
            pass
