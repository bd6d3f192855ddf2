"""Runs Python's signal handlers while the main thread waits in libraftkv.

A handler that returns leaves the call alone, so a waiter keeps its place in the queue of a lock. One that raises an
exception ends the call, which then raises it.
"""

import ctypes
import functools
import itertools
import threading
from collections.abc import Callable, Iterator

from ._library import UNKNOWN_OUTCOME, lib

CALLBACK = ctypes.CFUNCTYPE(ctypes.c_int)


class StopCheck:
    """A raftkv_stop_check that keeps the exception of a signal handler.

    The interpreter runs pending handlers as soon as it enters a function, before any try statement, and ctypes discards
    the exceptions of a callback. The callback therefore resumes a generator that is inside its try statement already.
    """

    def __init__(self) -> None:
        self.raised: list[BaseException] = []
        steps = self._steps(self.raised)
        next(steps, 1)
        self.callback = CALLBACK(functools.partial(next, steps, 1))

    @staticmethod
    def _steps(raised: list[BaseException]) -> Iterator[int]:
        try:
            for _ in itertools.repeat(None):
                yield 0
        except BaseException as exception:  # noqa: BLE001 (wait_for raises it)
            raised += (exception,)


# The checks that are not in use. A handler may make calls of its own, which need another check.
_idle: list[StopCheck] = []


def wait_for(function: Callable[..., int], *arguments: object) -> int:
    """Calls a function of the library that can wait, and returns its status."""
    if threading.get_ident() != threading.main_thread().ident:
        return function(*arguments)
    check = _idle.pop() if _idle else StopCheck()
    former = None
    try:
        former = lib.set_stop_check(check.callback)
        status = function(*arguments)
    finally:
        lib.set_stop_check(former)
    if not check.raised:
        _idle.append(check)
        return status
    exception = check.raised.pop()
    if status == UNKNOWN_OUTCOME:
        exception.add_note("raftkv: the interrupted write may have been applied")
    raise exception
