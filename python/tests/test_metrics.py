"""The metrics of workers that answer at one address."""

import os
import re

from conftest import Launch, finish

from leasehold import Client


def test_every_series_names_its_process(locks: Client) -> None:
    samples = [line for line in locks.metrics().splitlines() if not line.startswith("#")]
    assert len(samples) > 100 and all(re.match(rf'\w+{{process="{os.getpid()}"[,}}]', line) for line in samples)


def test_a_fork_has_its_own_series_which_begin_at_zero(launch: Launch) -> None:
    program = """
        with locks.lease("job"):
            pass
        def report():
            granted = f'leasehold_acquisitions_total{{process="{os.getpid()}",outcome="granted"}} '
            print(locks.metrics().split(granted)[1].split()[0])
        if os.fork() == 0:
            report()
            os._exit(0)
        os.wait()
        report()
    """
    assert finish(launch(program)).split() == ["0", "1"]
