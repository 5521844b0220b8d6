"""`python -m leasehold create` gives servers their set."""

import re
import shlex
import subprocess
import sys

import pytest
from conftest import PATIENCE_S, Start, eventually

from leasehold import Client, NoQuorum


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=PATIENCE_S, check=False)


def refusal(locks: Client) -> str:
    with pytest.raises(NoQuorum) as refused, locks.lease("job", wait=0):
        pass
    return str(refused.value)


def test_the_command_in_the_error_works_as_printed_and_may_be_repeated(start: Start) -> None:
    locks = Client(f"{start().url}?db=2", namespace="shop", connect_timeout=PATIENCE_S, request_timeout=4)
    eventually(lambda: "`python -m" in refusal(locks))
    _, *arguments = shlex.split(re.findall("`(python -m .*?)`", refusal(locks))[0])
    assert "the set is made" in python(*arguments).stdout
    eventually(lambda: "in quarantine" in refusal(locks))
    assert "this set already" in python(*arguments).stdout
    with locks.lease("job", wait=32 + PATIENCE_S) as lease:
        assert lease.is_valid()


def test_a_refusal_names_its_cause_and_no_password(start: Start) -> None:
    url = start("--requirepass", "s3cret").url + "?password=wrong-s3cret"
    refused = python("-m", "leasehold", "create", url)
    assert refused.returncode == 1 and "WRONGPASS" in refused.stderr, refused
    assert "s3cret" not in refused.stderr and "Traceback" not in refused.stderr
