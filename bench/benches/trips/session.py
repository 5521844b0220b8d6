"""Runs the step on each line of standard input, and then prints a line. Arguments: NAME COUNT URL..."""

import logging
import sys
from contextlib import ExitStack

import leasehold

logging.disable()
name, count = sys.argv[1], int(sys.argv[2])
locks = leasehold.Client(sys.argv[3:])
held = ExitStack()


def run(step: str) -> None:
    job = locks.lease(name, min_interval=3600, on_unknown="run")
    match step:
        case "import":
            pass
        case "first lease" | "acquire":
            held.enter_context(locks.lease(name))
        case "acquire names":
            held.enter_context(locks.lease(name, *(f"{name}-{number}" for number in range(1, count))))
        case "acquire a slot":
            held.enter_context(locks.lease(name, holders=count))
        case "start a job":
            held.enter_context(job)
        case "skip the job":
            try:
                held.enter_context(job)
            except leasehold.AlreadyStarted:
                return
            sys.exit("the job was not skipped")
        case "holder":
            locks.holder(name)
        case "shutdown":
            locks.shutdown()
        case _:
            held.close()


for line in sys.stdin:
    run(line.strip())
    print(flush=True)
