"""The client of one set of servers."""

import json
import os
import sys
import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal
from weakref import WeakSet

from ._errors import ConfigError, NoQuorum
from ._leader import Leader
from ._lease import Lease
from ._loops import wait_async
from ._native import HOLDERS_MAX
from ._native import Client as _NativeClient
from ._request import LeaseRequest, Terms
from ._testing import stand_in
from ._time import Seconds, to_ms, to_optional_ms
from ._waiting import wait

_clients: "WeakSet[Client]" = WeakSet()


def _prepare_fork() -> None:
    for client in list(_clients):
        client._real.prepare_fork()


# There the system's root certificates come from the keychain, and a forked child that asks for them may crash.
if sys.platform == "darwin":
    os.register_at_fork(before=_prepare_fork)


@dataclass(frozen=True)
class Holder:
    """Who held a lease when somebody asked. A field is `None` if the servers do not know it."""

    application: str | None
    host: str | None
    process_id: int | None
    token: int | None


class Client:
    """Connects at its first use in each process. Make one, and share it among threads, tasks and forks.

    `endpoints` is one URL, or an odd number of them. Without any, `LEASEHOLD_ENDPOINTS` and the other variables apply,
    and the arguments override them. Times are in seconds, or a `timedelta`. An invalid URL raises `ConfigError` at
    once, and any other invalid setting at the first use. `tls_insecure=True` encrypts without verifying the server's
    certificate.

    The servers need a set first, from `python -m leasehold create URL`. With `auto_create=True`, for servers that keep
    no data, the client creates one itself, and so does a client with a wrong URL. Default: `LEASEHOLD_AUTO_CREATE`.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] = (),
        *,
        namespace: str | None = None,
        user: str | None = None,
        password: str | None = None,
        ttl: Seconds | None = None,
        max_ttl: Seconds | None = None,
        wait: Seconds | None = None,
        request_timeout: Seconds | None = None,
        connect_timeout: Seconds | None = None,
        auto_create: bool | None = None,
        failovers: bool | None = None,
        application: str | None = None,
        tls_ca: str | os.PathLike[str] | None = None,
        tls_cert: str | os.PathLike[str] | None = None,
        tls_key: str | os.PathLike[str] | None = None,
        tls_server_name: str | None = None,
        tls_insecure: bool | None = None,
    ) -> None:
        settings = {
            "endpoints": _urls(endpoints),
            "namespace": namespace,
            "user": user,
            "password": password,
            "ttl_ms": to_optional_ms("ttl", ttl),
            "max_ttl_ms": to_optional_ms("max_ttl", max_ttl),
            "wait_ms": to_optional_ms("wait", wait),
            "request_timeout_ms": to_optional_ms("request_timeout", request_timeout),
            "connect_timeout_ms": to_optional_ms("connect_timeout", connect_timeout),
            "auto_create": auto_create,
            "failovers": failovers,
            "application": application,
            "tls_ca": tls_ca,
            "tls_cert": tls_cert,
            "tls_key": tls_key,
            "tls_server_name": tls_server_name,
            "tls_insecure": tls_insecure,
        }
        self.__setstate__(json.dumps(settings, default=os.fspath))

    # A process that is spawned, and not forked, gets its client as a pickle.
    def __getstate__(self) -> str:
        return self._settings

    def __setstate__(self, settings: str) -> None:
        self._settings = settings
        self._real = _NativeClient(settings)
        _clients.add(self)

    @property
    def _native(self) -> _NativeClient:
        return stand_in(self, self._settings) or self._real

    def lease(
        self,
        name: str,
        *more_names: str,
        ttl: Seconds | None = None,
        wait: Seconds | None = None,
        holders: int = 1,
        min_interval: Seconds | None = None,
        on_unknown: Literal["run", "skip"] = "skip",
        max_hold: Seconds | None = None,
        heartbeat: bool = False,
    ) -> LeaseRequest:
        """A lease on all these names or none, for `with` or `async with`. Up to 1,000 names of 1 to 1,024 bytes.

        ttl: how long the lock remains after a crash. Default: the client's, or 10 s.
        wait: how long to wait for the lease. Zero only connects and asks. Default: the client's, or 10 s. In a
            serverless function, pass at least 2, because a connection may have died silently.
        holders: how many may hold it at a time, up to 1,000. All callers must name the same number. It excludes
            `more_names`.
        min_interval: for a job that a schedule starts on many machines. It starts unless it has started within this
            time. An interval as long as the schedule's period would skip every other run: give a nightly job an hour.
            The run fails if the lease is lost, or any exception leaves the block, except a `SystemExit` with status 0.
        on_unknown: what to do if that job's last start is unknown, as on a new set, or after a restart of most servers.
            "skip" raises `StartUnknown`. "run" is for jobs that are safe to repeat, and logs a warning.
        max_hold: stops renewals after this time, so that a stuck holder loses the lease. The last renewal still
            counts, so the lease lasts up to one TTL longer.
        heartbeat: renews it only after a call of `Lease.heartbeat`.

        Entering raises `Held`, `NoQuorum` or `ConfigError`, and for a job `AlreadyStarted`, `RunFailed` or
        `StartUnknown`. The block has not run then.
        """
        _check_names(name, *more_names)
        if not 1 <= holders <= HOLDERS_MAX:
            raise ConfigError(f"holders is {holders}; it must be 1 to {HOLDERS_MAX}")
        if on_unknown not in ("run", "skip"):
            raise ConfigError(f'on_unknown is {on_unknown!r:.200}; it must be "run" or "skip"')
        terms = Terms(
            name=name,
            more_names=more_names,
            ttl_ms=to_optional_ms("ttl", ttl),
            wait_ms=to_optional_ms("wait", wait),
            holders=holders,
            min_interval_ms=to_optional_ms("min_interval", min_interval),
            skips_unknown=on_unknown == "skip",
            max_hold_ms=to_optional_ms("max_hold", max_hold),
            heartbeat=heartbeat,
        )
        return LeaseRequest(self._native, terms)

    def lead(
        self,
        name: str,
        step: Callable[[Lease], object],
        *,
        pause: Seconds,
        step_timeout: Seconds | None = None,
        ttl: Seconds | None = None,
    ) -> Leader:
        """Keeps a leader running, and returns at once. While this process is elected, it calls `step` again and again.

        step: gets the lease, for its token, and may take longer than the TTL. A function runs on a thread of its own.
            An `async def` runs in a task of the running event loop. A step that lasts for the whole term must return
            after `Lease.wait_shutting_down`.
        pause: the time between two steps. The first step of a term begins at once.
        step_timeout: the longest step. An `async def` is cancelled then, and the name stays blocked for the rest of the
            TTL. A thread cannot be cut off, so it keeps the lease until the step returns. Default: no limit.
        ttl: how long the others wait after the leader crashes. Default: the client's, or 10 s.

        A step begins only while renewals succeed. An exception or an overrun is logged, and ends the term, so that
        another process can lead. This one joins the election again 1 s later. A lost lease cancels an `async def`.

        Raises `ConfigError`. An error that only the servers can reveal, such as too long a TTL, is logged.
        """
        _check_names(name)
        if not callable(step):
            raise ConfigError(f"step is {step!r:.200}; it must be a function that takes the lease")
        ttl_ms, step_timeout_ms = to_optional_ms("ttl", ttl), to_optional_ms("step_timeout", step_timeout)
        return Leader(self._native.lead(name, ttl_ms, to_ms("pause", pause), step_timeout_ms), name, step)

    def holder(self, name: str) -> Holder | None:
        """Who holds this lease, or `None`. It is a hint: never decide by it that you may write. Raises `NoQuorum`.

        With `holders=3`, the three leases are called `name.1` to `name.3`, so pass those names.
        """
        found = wait(self._native.holder(name))
        return None if found is None else Holder(*found)

    async def aholder(self, name: str) -> Holder | None:
        """`holder` for asyncio."""
        found = await wait_async(self._native.holder(name))
        return None if found is None else Holder(*found)

    def is_ready(self) -> bool:
        """Whether a majority of the servers votes, for a readiness probe. False after `shutdown`.

        It asks no server, so after a `FUNCTION FLUSH` it stays true until the next acquisition.
        Only the first call in a process may block, for up to 0.25 s while the client connects.
        With several sets, it is false while any of them is down, although the others grant their names.
        """
        try:
            return wait(self._native.is_ready())
        except NoQuorum:  # `fresh_namespace` could not reach the servers
            return False

    def wait_until_ready(self, timeout: Seconds = 60) -> None:
        """Waits until a majority of the servers votes. New servers, or two that restart together, take up to 31 s.

        Raises `NoQuorum` with each server's reason, early if an operator must act first.
        """
        wait(self._native.wait_until_ready(to_optional_ms("timeout", timeout) or 0))

    async def await_until_ready(self, timeout: Seconds = 60) -> None:
        """`wait_until_ready` for asyncio."""
        await wait_async(self._native.wait_until_ready(to_optional_ms("timeout", timeout) or 0))

    def metrics(self) -> str:
        """This process's metrics, as text for Prometheus. Serve it as `text/plain; version=0.0.4`.

        Each series has the process id as its label `process`. The first call may block as that of `is_ready` does.
        """
        # A worker that has not connected yet would report an outage.
        self.is_ready()
        return self._native.metrics()

    def shutdown(self, drain: Seconds = 5) -> list[str]:
        """Refuses new leases in this process, and waits up to `drain` for the blocks of other threads.

        Blocks learn of it by `Lease.is_shutting_down`.

        Returns the names whose blocks still run. Their leases turn invalid, and an `async with` is cancelled once
        `drain` is over. But each lock is renewed until its block ends, and the client disconnects after the last one.
        Join your threads and tasks before the process exits.

        It blocks; in asyncio, call it with `asyncio.to_thread`.
        """
        return wait(self._native.shutdown(to_optional_ms("drain", drain) or 0, threading.get_ident()))

    def declare_new(self, *, failovers: bool = False) -> None:
        """For tests: declares that the servers have never voted, so that the first lease need not wait for 31 s.

        After a loss of data it could give one lease to two holders, so use `python -m leasehold create` everywhere
        else. `failovers=True` lets the servers have replicas. Raises `Error` if one of them is not new.

        A server that was promoted from a replica still waits, which is logged as a warning.
        """
        wait(self._native.declare_new(failovers))

    def allow_failovers(self) -> None:
        """Lets servers in use have replicas. Call it once: all leases end, and grants pause for up to 31 s.

        The last start of a scheduled job may be unknown for one interval afterwards.
        With a single primary, a failover can give one lease to two holders, so check the token.
        """
        wait(self._native.allow_failovers())


def _check_names(*names: object) -> None:
    for name in names:
        if not isinstance(name, str):
            raise ConfigError(f'a name is a text, such as "account:7", and not {name!r:.200}')


def _urls(endpoints: object) -> str | list[object]:
    if isinstance(endpoints, str):
        return endpoints
    urls = list(endpoints) if isinstance(endpoints, Iterable) and not isinstance(endpoints, bytes) else [endpoints]
    for url in urls:
        if not isinstance(url, str):
            # Its `repr` may show a password.
            kind = f"{type(url).__module__}.{type(url).__qualname__}".removeprefix("builtins.")
            raise ConfigError(
                f'pass the URL as a str, as in Client("redis://localhost:6379/0"), and not a {kind}: '
                "this client makes its own connections"
            )
    return urls
