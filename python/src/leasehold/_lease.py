"""What the work under a lease can ask."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping

from . import _native
from ._log import flush_log
from ._loops import wait_async
from ._time import Seconds, to_ms
from ._waiting import wait


class Lease:
    """A lease that the client renews until its block ends. Any thread may ask it.

    Deleting this object does not release the lease. A child process sees it as invalid, and never releases it.
    """

    def __init__(self, native: _native.Lease) -> None:
        self._native = native
        self.name: str = native.name()
        """The first name. With `holders`, it is that of the slot, such as `import.2`."""
        self.tokens: Mapping[str, int] = dict(native.tokens())
        """The fencing token of each name."""
        self.token: int = self.tokens[self.name]
        """The fencing token of the first name: larger than that of every earlier lease on it, and below 2**53."""

    def is_valid(self) -> bool:
        """Whether the lease is held, by this process's clock. It asks no server. Once false, it stays false."""
        flush_log()
        return self._native.is_valid()

    def is_shutting_down(self) -> bool:
        """Whether the client's `shutdown` has begun, or the `stop` of the leader that holds this lease.

        That is no loss. Finish the step, begin no other, and return.
        """
        return self._native.is_shutting_down()

    def remaining(self) -> float:
        """The seconds until the lease ends, unless a renewal succeeds. Zero once it is over."""
        return self._native.remaining_s()

    @property
    def valid_until(self) -> float:
        """When the lease ends unless a renewal succeeds, on `time.monotonic()`. Once it is over: when it ended."""
        # Read the clocks in this order: a pause between them makes the answer too early, never too late.
        return time.monotonic() + self._native.ends_in_s()

    def heartbeat(self) -> None:
        """Reports progress. With `heartbeat=True`, the lease is renewed only after such a report."""
        self._native.heartbeat()

    def wait_lost(self, timeout: Seconds = math.inf) -> bool:
        """Blocks until the lease is over, or for `timeout`. Returns whether it is over. Use it in place of `sleep`."""
        return wait(self._native.is_lost_within(to_ms("timeout", timeout)))

    def wait_shutting_down(self, timeout: Seconds = math.inf) -> bool:
        """Blocks until `is_shutting_down` is true or the lease is over, or for `timeout`. Returns `False` at `timeout`.

        A leader's step that lasts for the whole term waits here, and then stops its work.
        """
        return wait(self._native.is_shutting_down_within(to_ms("timeout", timeout)))

    async def await_shutting_down(self, timeout: Seconds = math.inf) -> bool:
        """`wait_shutting_down` for asyncio."""
        return await wait_async(self._native.is_shutting_down_within(to_ms("timeout", timeout)))

    def __repr__(self) -> str:
        return f"<leasehold.Lease {self.name!r} token={self.token} remaining={self.remaining():.3f}>"
