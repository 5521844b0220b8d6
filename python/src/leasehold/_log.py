"""Passes the client's log lines to `logging`, on a thread of Python."""

import atexit
import logging
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from . import _native

logger = logging.getLogger("leasehold")


def flush_log() -> None:
    """Logs the lines that have been waiting, each with its own time."""
    for level, at, text in _native.take_log(logger.getEffectiveLevel()):
        if logger.isEnabledFor(level):
            with surviving_handlers():
                record = logger.makeRecord(logger.name, level, __file__, 0, text, (), None)
                record.relativeCreated -= (record.created - at) * 1e3
                record.created, record.msecs = at, at % 1 * 1e3 // 1
                logger.handle(record)


@contextmanager
def surviving_handlers() -> Iterator[None]:
    """Prints the exception of a log handler, as the handlers of `logging` do with their own.

    Whichever call comes next logs a line, so the exception would end a leader or a block that has no part in it.
    """
    try:
        yield
    except (Exception, SystemExit) as error:
        # On any other thread, it would end only that thread, and in silence.
        if isinstance(error, SystemExit) and is_main_thread():
            raise
        if logging.raiseExceptions:
            with suppress(OSError, ValueError):  # stderr may be closed
                traceback.print_exc()


def is_main_thread() -> bool:
    return threading.get_ident() == threading.main_thread().ident


atexit.register(flush_log)
