"""Shares the objects of libraftkv between threads, and keeps them from child processes.

Signal handlers and finalizers may run at any point of this code, so it takes no locks. It relies on the atomic
operations of lists and sets instead.
"""

import contextlib
import os
import weakref
from collections.abc import Callable
from ctypes import byref, c_void_p

from ._errors import ClosedError, Error, error_of
from ._library import OK, lib
from ._signals import wait_for
from ._values import allocated


def _free_in(process: int, free: Callable[[c_void_p], None], pointer: c_void_p) -> None:
    if os.getpid() == process:
        free(pointer)


class Shared:
    """An object of the library, whose pointer is used in a with statement. It is freed after its last use."""

    def __init__(self, what: str, end: Callable[[c_void_p], object], free: Callable[[c_void_p], None]) -> None:
        """`end` makes the calls of other threads return."""
        self.pointer = c_void_p()
        self.process = os.getpid()
        self._what, self._end = what, end
        self._open = [True]
        self._users: list[None] = []
        self._free = weakref.finalize(self, _free_in, self.process, free, self.pointer)
        self._free.atexit = False  # a daemon thread may still be inside a call

    @property
    def inherited(self) -> bool:
        return self.process != os.getpid()

    def require(self, *, may_be_inherited: bool = False) -> None:
        if not self._open:
            raise ClosedError(f"the {self._what} is closed")
        if not may_be_inherited and self.inherited:
            raise ClosedError(f"the {self._what} belongs to the parent of this process; create a new one after a fork")

    def enter(self, *, may_be_inherited: bool = False) -> c_void_p:
        self._users.append(None)
        try:
            self.require(may_be_inherited=may_be_inherited)
        except BaseException:
            self.__exit__()
            raise
        return self.pointer

    __enter__ = enter

    def __exit__(self, *_: object) -> None:
        self._users.pop()
        if not self._open and not self._users:
            self._free()

    def close(self) -> None:
        """Ends the calls in progress, and frees the object after its last use.

        Does nothing when it is repeated, or in a child process.
        """
        if self.inherited:
            return
        self._users.append(None)
        try:
            self._open.pop()
        except IndexError:
            pass
        else:
            _kept.discard(self)
            self._end(self.pointer)
        finally:
            self.__exit__()

    def keep(self) -> None:
        """Keeps the object from the garbage collector until it is closed."""
        _kept.add(self)
        if not self._open:
            _kept.discard(self)


_kept: set[Shared] = set()


def new_handle(pointer: int | None) -> Shared:
    handle = Shared("client", lib.interrupt, lib.free)
    handle.pointer.value = allocated(pointer)
    return handle


def checked(kv: c_void_p, status: int) -> None:
    if status != OK:
        raise error_of(status, lib.message(kv))


class Pool:
    """The handles of a client, one for each call in progress, and all else that closes with the client."""

    def __init__(self, template: Shared) -> None:
        """The template is only copied, so it never has a connection, and a child process can copy it too."""
        self._template = template
        self._knows_cluster = False
        self._closed = False
        self._idle: list[Shared] = []
        self._members: set[weakref.ref[Shared]] = set()
        self._adopt(template)

    def _adopt(self, member: Shared) -> Shared:
        self._members.add(weakref.ref(member, self._members.discard))
        if self._closed:
            with contextlib.suppress(Error):
                member.close()
        return member

    def take(self) -> Shared:
        if self._closed:
            raise ClosedError("the client is closed")
        try:
            while (handle := self._idle.pop()).inherited:
                pass
        except IndexError:
            template = self._template
            kv = template.enter(may_be_inherited=True)
            try:
                handle = self._adopt(new_handle(lib.copy(kv)))
            finally:
                template.__exit__()
        return handle

    def give_back(self, handle: Shared) -> None:
        self._idle.append(handle)

    def call(self, function: Callable[..., int], *arguments: object, accept: int = OK, learn: bool = True) -> int:
        """Calls a function of a handle, and raises an exception unless the status is OK or `accept`."""
        handle = self.take()
        try:
            with handle as kv:
                status = wait_for(function, kv, *arguments)
                if status != accept:
                    checked(kv, status)
                if status == OK and learn:
                    self.learn_cluster(kv)
                return status
        finally:
            self.give_back(handle)

    def learn_cluster(self, kv: c_void_p) -> None:
        """Makes later handles keep to the cluster that has served this one."""
        if not self._knows_cluster and (copy := lib.copy(kv)):
            self._knows_cluster = True
            self._template = self._adopt(new_handle(copy))

    def open(self, member: Shared, function: Callable[..., int], *arguments: object, learn: bool = True) -> Shared:
        """Calls a function that creates an object. A signal handler may raise an exception after its success."""
        try:
            self.call(function, *arguments, byref(member.pointer), learn=learn)
            self._adopt(member).require()
        except BaseException:
            with contextlib.suppress(Error):
                member.close()
            raise
        return member

    def close(self) -> None:
        self._closed = True
        with contextlib.ExitStack() as stack:
            for reference in self._members.copy():
                if member := reference():
                    stack.enter_context(contextlib.suppress(Error))
                    stack.callback(member.close)
