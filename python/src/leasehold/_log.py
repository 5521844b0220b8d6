"""Passes the client's log lines to `logging`, on a thread of Python."""

import atexit
import logging

from . import _native

# How long a log line may wait while a caller does.
FLUSH_EVERY_S = 1.0

logger = logging.getLogger("leasehold")


def flush_log() -> None:
    """Logs the lines that have been waiting, each with its own time."""
    for level, at, text in _native.take_log(logger.getEffectiveLevel()):
        if logger.isEnabledFor(level):
            record = logger.makeRecord(logger.name, level, __file__, 0, text, (), None)
            record.relativeCreated -= (record.created - at) * 1e3
            record.created, record.msecs = at, at % 1 * 1e3 // 1
            logger.handle(record)


atexit.register(flush_log)
