"""Runs a leader's steps on a thread, or in a task. The native module says when each begins."""

from __future__ import annotations

import asyncio
import atexit
import inspect
import math
import signal
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from types import BuiltinFunctionType
from typing import Any

from . import _native
from ._hubs import current_hub
from ._lease import Lease
from ._log import flush_log, logger, surviving_handlers
from ._loops import Watch, wait_async
from ._time import Seconds, to_ms
from ._waiting import wait

# How long the exit of the process waits, in all, for the leaders that nobody has stopped.
_EXIT_WAIT_S = 1.0

# As for the threads of Rust: a thread must get its own faults, and a profiler's samples.
_OWN_SIGNALS = ("SIGBUS", "SIGFPE", "SIGILL", "SIGPROF", "SIGSEGV", "SIGSYS", "SIGTRAP")
_BLOCKED = signal.valid_signals() - {signal.Signals[name] for name in _OWN_SIGNALS}

_on_threads: set[Leader] = set()
# An event loop keeps no task alive.
_tasks: set[asyncio.Task[None]] = set()


class Leader:
    """What `Client.lead` returns: this process's part in an election, whether it leads or waits.

    Deleting it stops nothing. In a fork it never leads, and leaves the parent's leader alone. Without `stop`, the exit
    of the process stops the leaders on threads, and waits up to 1 s for all of them.
    """

    def __init__(self, native: _native.Leader, name: str, step: Callable[[Lease], Any]) -> None:
        self._native = native
        self._name = name
        # Where the steps run. With gevent and eventlet, the first is a greenlet of the second.
        self._thread: int | None = None
        self._system_thread: int | None = None
        self._step_task: asyncio.Task[object] | None = None
        if _is_async(step):
            self._thread = threading.get_ident()
            task = _running_loop().create_task(self._run_async(step), name=f"leasehold leader {name}")
            _tasks.add(task)
            task.add_done_callback(_tasks.discard)
            # A task that is cancelled before it runs has no `finally`.
            task.add_done_callback(lambda _: native.stop())
            return
        _on_threads.add(self)
        try:
            with _signal_mask(signal.SIG_BLOCK, _BLOCKED) as callers_mask:
                threading.Thread(target=self._pass_log_on, name=f"leasehold log {name}", daemon=True).start()
                threading.Thread(
                    target=self._run, args=(step, callers_mask), name=f"leasehold leader {name}", daemon=True
                ).start()
        except BaseException:
            native.stop()
            raise

    def is_leading(self) -> bool:
        """Whether this process leads: it holds the lease, and the lease is valid. It asks no server."""
        flush_log()
        return self._native.is_leading()

    def stop(self, timeout: Seconds = math.inf) -> bool:
        """Leaves the election for good, and waits until the current step has ended and the lease is released.

        The step learns of it by `Lease.is_shutting_down`, and its lease stays valid. The next leader begins as soon as
        the step returns. Call it before `Client.shutdown`, so that the step can still take leases.

        Returns `False` if that takes longer than `timeout`; the stop goes on. It does not wait where that would block
        the step: in the step itself, on its event loop, or in a signal's handler that interrupts its hub.
        """
        blocks_hub = self._system_thread == threading.get_native_id() and current_hub() is None
        return wait(self._stop(timeout, may_wait=self._thread != threading.get_ident() and not blocks_hub))

    async def astop(self, timeout: Seconds = math.inf) -> bool:
        """`stop` for asyncio. In the step itself, it cannot wait."""
        return await wait_async(self._stop(timeout, may_wait=self._step_task is not asyncio.current_task()))

    def __repr__(self) -> str:
        return f"<leasehold.Leader {self._name!r} is_leading={self._native.is_leading()}>"

    def _stop(self, timeout: Seconds, may_wait: bool) -> _native.Pending[bool]:
        timeout_ms = to_ms("timeout", timeout)
        self._native.stop()
        return self._native.has_ended_within(timeout_ms if may_wait else 0)

    def _pass_log_on(self) -> None:
        """A thread that waits also logs. So an overrun is reported while its step still hangs."""
        with self._ending_in_a_fork():
            wait(self._native.has_ended_within(to_ms("timeout", math.inf)))
        _on_threads.discard(self)

    def _run(self, work: Callable[[Lease], object], callers_mask: Iterable[int]) -> None:
        self._thread, self._system_thread = threading.get_ident(), threading.get_native_id()
        with self._ending_in_a_fork():
            call = self._native.first_step(self._thread)
            while step := wait(call):
                try:
                    # A program that the step starts inherits the mask, and must be able to get SIGTERM.
                    with _signal_mask(signal.SIG_SETMASK, callers_mask):
                        _refuse_coroutine(work(Lease(step.lease())))
                # `sys.exit` and the timeouts of greenlets would end this thread in silence.
                except BaseException as error:
                    call = step.failed()
                    self._log_failure(error)
                else:
                    call = step.done()

    async def _run_async(self, work: Callable[[Lease], Awaitable[object]]) -> None:
        async def run(lease: Lease) -> None:
            # An eager task runs before `create_task` returns.
            self._step_task = asyncio.current_task()
            await work(lease)

        # An eager task could reach the first step before `lead` has returned the leader that the step refers to.
        await asyncio.sleep(0)
        call = self._native.first_step(threading.get_ident())
        while step := await wait_async(call):
            # In a task of its own, so that no cancellation inside the step can end the leader.
            task = asyncio.create_task(run(Lease(step.lease())))
            watch = Watch(step.interrupted(), task)
            try:
                await asyncio.wait([task])
            except BaseException:
                task.cancel()
                step.close()
                raise
            finally:
                watch.stop()
            try:
                task.result()
            except BaseException as error:
                is_cancelled = isinstance(error, asyncio.CancelledError)
                call = step.cut_off() if watch.reason or is_cancelled else step.failed()
                if not (watch.reason and is_cancelled):
                    self._log_failure(error)
            else:
                call = step.cut_off() if watch.reason else step.done()

    def _log_failure(self, error: BaseException) -> None:
        flush_log()
        with surviving_handlers():
            logger.error("the leader's step has failed name=%r", self._name, exc_info=error)

    @contextmanager
    def _ending_in_a_fork(self) -> Iterator[None]:
        """Unlike a thread, a greenlet lives on in a fork, where its call fails."""
        try:
            yield
        except RuntimeError:
            if not self._native.is_inherited():
                raise


def _is_async(step: Callable[[Lease], object]) -> bool:
    return inspect.iscoroutinefunction(step) or inspect.iscoroutinefunction(type(step).__call__)


def _running_loop() -> asyncio.AbstractEventLoop:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise RuntimeError("the step is an `async def`, so call `lead` in the event loop that shall run it") from None


def _refuse_coroutine(result: object) -> None:
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(
            "the step has returned a coroutine; pass the `async def` itself, or a `functools.partial` of it"
        )


@contextmanager
def _signal_mask(how: int, signals: Iterable[int]) -> Iterator[Iterable[int]]:
    """Changes this thread's mask for the block, and gives the earlier one."""
    # gevent and eventlet have made threads greenlets, which all share one mask.
    if not isinstance(threading.get_ident, BuiltinFunctionType):
        yield ()
        return
    earlier = signal.pthread_sigmask(how, signals)
    try:
        yield earlier
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, earlier)


@atexit.register
def _stop_all() -> None:
    """Spares the next leader the TTL, as after Ctrl-C. A step that takes longer dies with its thread."""
    leaders = list(_on_threads)
    for leader in leaders:
        leader.stop(0)
    end = time.monotonic() + _EXIT_WAIT_S
    for leader in leaders:
        leader.stop(max(0, end - time.monotonic()))
