"""Waits for a call of the native module, on a thread or a greenlet. `_loops` does it for asyncio."""

from __future__ import annotations

import threading
from typing import TypeVar

from ._hubs import current_hub
from ._log import FLUSH_EVERY_S, flush_log
from ._native import Pending

T = TypeVar("T")

# How long a signal's handler may wait while the main thread does. No portable wait without a file ends at a signal.
_SIGNALS_EVERY_MS = 20
_FLUSH_EVERY_MS = round(FLUSH_EVERY_S * 1e3)


def wait(call: Pending[T]) -> T:
    """Blocks until the call ends, by its own timers. Any exception, such as Ctrl-C, cancels the call."""
    try:
        if hub := current_hub():
            hub.wait(call)
        elif not call.wait(_SIGNALS_EVERY_MS):
            is_main = threading.get_ident() == threading.main_thread().ident
            while not call.wait(_SIGNALS_EVERY_MS if is_main else _FLUSH_EVERY_MS):
                flush_log()
        return call.result()
    finally:
        call.cancel()
        flush_log()
