"""`python -m leasehold create URL...`: gives servers their set, as `leasehold members create` does."""

from __future__ import annotations

import argparse
import logging
import sys
from datetime import datetime, timedelta, timezone

from . import _native
from ._errors import Error
from ._waiting import wait

_CREATE = """Create a set, which grants leases after a quarantine of about 31 s; also after a loss of all data.
Run this by hand, with the URLs and the namespace that the clients use at present. It is then safe to repeat.
With a list from before a move, or on a spare, it makes a second set, and two processes could hold the same lease.
Keep passwords in LEASEHOLD_USER and LEASEHOLD_PASSWORD, because every user can read a command's arguments."""

# Each overrides its variable.
_SETTINGS = {
    "namespace": ("NAME", "the prefix of every key (default: lh)"),
    "tls-ca": ("FILE", "a PEM file with root certificates, replacing the system's"),
    "tls-cert": ("FILE", "a PEM file with this client's certificate"),
    "tls-key": ("FILE", "the PEM file with the certificate's private key"),
    "tls-server-name": ("HOST", "the host that the servers' certificates must name"),
}
_SWITCHES = {
    "failovers": "make the set fit for failovers, so that its servers may have replicas",
    "tls-insecure": "encrypt without verifying the servers' certificates",
}


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m leasehold")
    commands = parser.add_subparsers(required=True, dest="command")
    create = commands.add_parser("create", help="give servers their set, once", description=_CREATE)
    create.add_argument("urls", nargs="*", metavar="URL", help="the servers (default: LEASEHOLD_ENDPOINTS)")
    create.add_argument(
        "--max-ttl", type=int, choices=range(1, 31), default=30, metavar="SECONDS", help="the longest TTL (default: 30)"
    )
    create.add_argument(
        "--sets", type=int, choices=range(1, 33), default=1, metavar="N", help="how many sets a Redis Cluster gets"
    )
    for name, (value, text) in _SETTINGS.items():
        create.add_argument(f"--{name}", metavar=value, help=text)
    for name, text in _SWITCHES.items():
        create.add_argument(f"--{name}", action="store_const", const="on", help=text)
    return parser


def _main() -> None:
    given = vars(_parser().parse_args())
    names = (name.replace("-", "_") for name in (*_SETTINGS, *_SWITCHES))
    variables = {f"LEASEHOLD_{name.upper()}": given[name] for name in names if given[name] is not None}
    if given["urls"]:
        variables["LEASEHOLD_ENDPOINTS"] = ",".join(given["urls"])
    logging.basicConfig(format="leasehold: %(message)s")
    try:
        left_s = wait(_native.create_set(variables, given["max_ttl"], given["sets"]))
    except Error as error:
        sys.exit(f"leasehold: {error}")
    if left_s is None:
        print("the servers have this set already")
        return
    begin = datetime.now(timezone.utc) + timedelta(seconds=left_s)
    print(f"the set is made, and grants leases in {left_s} s")
    print(f"a scheduled job is skipped until its min_interval has passed since {begin:%Y-%m-%dT%H:%M:%SZ}")


if __name__ == "__main__":
    _main()
