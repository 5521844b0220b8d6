"""A distributed lock on Redis or Valkey, with renewal outside the GIL and fencing tokens.

locks = leasehold.Client("redis://localhost")
with locks.lease("account:7") as lease:
    write(lease.token)

The package logs to the logger `leasehold`. Messages from its Rust thread appear there only during a later call to the
package, such as an acquisition. If a log handler raises an exception, the package prints it to stderr, and goes on.

Its threads block signals, so `signal.pthread_sigmask` protects your work as usual. Only while it runs a step, a
leader's thread has the signal mask of the caller of `lead`.

A thread waits without a file. An event loop, or a hub of gevent or eventlet, keeps two sockets for all its waiters.

Free-threaded Python needs its own build of the package. Even with that build, importing the package turns the GIL on.
"""

from ._client import Client, Holder
from ._errors import AccessDenied, AlreadyStarted, ConfigError, Error, Held, Lost, NoQuorum, RunFailed, StartUnknown
from ._leader import Leader
from ._lease import Lease
from ._request import LeaseRequest
from ._testing import MemoryServers, fresh_namespace, in_memory

__all__ = [
    "AccessDenied",
    "AlreadyStarted",
    "Client",
    "ConfigError",
    "Error",
    "Held",
    "Holder",
    "Leader",
    "Lease",
    "LeaseRequest",
    "Lost",
    "MemoryServers",
    "NoQuorum",
    "RunFailed",
    "StartUnknown",
    "fresh_namespace",
    "in_memory",
]
