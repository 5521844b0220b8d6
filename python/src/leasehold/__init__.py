"""A distributed lock on Redis or Valkey, with renewal outside the GIL and fencing tokens.

locks = leasehold.Client("redis://localhost")
with locks.lease("account:7") as lease:
    write(lease.token)
"""

from ._client import Client, Holder
from ._errors import AccessDenied, AlreadyStarted, ConfigError, Error, Held, Lost, NoQuorum, StartUnknown
from ._leader import Leader
from ._lease import Lease, LeaseRequest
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
    "StartUnknown",
    "fresh_namespace",
    "in_memory",
]
