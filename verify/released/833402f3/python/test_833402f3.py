"""A program as users wrote it against the Python package of commit 833402f3, version 0.1.7.

Nobody edits this folder: a change that breaks it is mended in the product. `make python` runs it.
"""

from pathlib import Path

import pytest

import leasehold


def test_a_wait_for_absent_servers_ends_with_a_missing_quorum(tmp_path: Path) -> None:
    with pytest.raises(leasehold.NoQuorum):
        leasehold.Client(f"unix://{tmp_path}/absent").wait_until_ready(0.1)
