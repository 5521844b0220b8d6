"""A program as users wrote it against the Python package of commit d557f4f2, version 0.1.6.

Nobody edits this folder: a change that breaks it is mended in the product. `make python` runs it.
"""

from pathlib import Path

import leasehold


def test_a_denial_is_caught_as_a_missing_quorum() -> None:
    assert issubclass(leasehold.AccessDenied, leasehold.NoQuorum)


def test_a_fresh_namespace_needs_a_server(tmp_path: Path) -> None:
    with leasehold.fresh_namespace():
        assert not leasehold.Client(f"unix://{tmp_path}/absent").is_ready()
