"""The exceptions. Each has its message as its only argument, so that a task queue can pickle it."""


class Error(Exception):
    """The base of this package's exceptions."""


class Held(Error):
    """Somebody else held the lease for the whole wait. Nothing is wrong, and the block has not run."""


class NoQuorum(Error):
    """Too few servers voted in time, so nobody knows whether the lease is free. The block has not run.

    A quarantine raises it too. To make a Celery task retry after that, give it `autoretry_for=(leasehold.NoQuorum,)`,
    `dont_autoretry_for=(leasehold.AccessDenied,)` and `default_retry_delay=35`.
    """


class AccessDenied(NoQuorum):
    """A password, a right, a certificate or the database number is refused. Correct it: trying again does not help.

    Once a client has worked, its leases wait and raise plain `NoQuorum` instead, to outlast a rotation of passwords.
    """


class AlreadyStarted(Error):
    """The job has already started within `min_interval`. That run may still be going. The block has not run."""


class RunFailed(Error):
    """The job has already started within `min_interval`, and that run has failed. The block has not run.

    Do not retry: once the interval is over, a retry would start the job again.
    """


class StartUnknown(Error):
    """The job is skipped, because the servers cannot tell whether it has started. It may not have run at all."""


class Lost(Error):
    """The lease ended before its block did. Another holder may have run meanwhile; what was committed stays."""


class ConfigError(Error, ValueError):
    """A setting, a name or a time is invalid. Trying again does not help."""
