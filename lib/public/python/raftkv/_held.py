"""Locks and registrations, whose leases the threads of libraftkv renew."""

import functools
import logging
import math
import os
import select
import threading
import time
from ctypes import byref, c_uint64, c_void_p
from typing import Self

from ._errors import ClosedError, Error, LockLostError, error_of
from ._handles import Pool, Shared
from ._keys import Keys
from ._library import OK, lib
from ._signals import wait_for
from ._values import Data, encode, sized, ttl_ms, wait_ms

log = logging.getLogger("raftkv")
POLL_MAX_MS = 2**31 - 1


def _release_lock(lock: c_void_p) -> None:
    if lock and (status := wait_for(lib.lock_release, lock)) != OK:
        raise error_of(status, lib.lock_message(lock))


class Lock(Keys):
    """A lock that is held until it is released or lost. Its writes are applied only while it is held."""

    def __init__(self, pool: Pool, key: Data, value: Data | None, ttl: float, wait: float | None) -> None:
        name = encode(key)
        holder = f"{os.uname().nodename}:{os.getpid()}" if value is None else value
        arguments = *sized(name), *sized(holder), ttl_ms(ttl), wait_ms("wait", wait)
        self._lock = pool.open(Shared("lock", _release_lock, lib.lock_free), lib.lock_acquire, *arguments)
        with self._lock as lock:
            self.token: int = lib.lock_token(lock)
        self.key = name.decode(errors="surrogateescape")
        super().__init__(pool, ((name, self.token),))
        self._lock.keep()

    def check(self) -> float:
        """Returns the seconds for which the lock is certain to last, or raises LockLostError. It contacts no node."""
        left_ms = c_uint64()
        try:
            with self._lock as lock:
                if (status := lib.lock_check(lock, byref(left_ms))) != OK:
                    raise error_of(status, lib.lock_message(lock))
        except ClosedError:
            if self._lock.inherited:
                raise
            raise LockLostError("the lock has been released") from None
        return left_ms.value / 1000

    def fileno(self) -> int:
        """Returns a descriptor that becomes readable when the lock is lost. It is valid until the release."""
        with self._lock as lock:
            return int(lib.lock_fd(lock))

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until the lock is lost or released, and returns False if the time is over first."""
        deadline = time.monotonic() + wait_ms("timeout", timeout) / 1000
        try:
            with self._lock as lock:
                poll = select.poll()
                poll.register(lib.lock_fd(lock), select.POLLIN)
                while not poll.poll(math.ceil(min(max(deadline - time.monotonic(), 0) * 1000, POLL_MAX_MS))):
                    if time.monotonic() >= deadline:
                        return False
        except ClosedError:
            if self._lock.inherited:
                raise
        return True

    def release(self) -> None:
        """Deletes the key. It raises LockLostError if the lock had been lost, and does nothing when it is repeated."""
        self._lock.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            self.release()
        except LockLostError:
            if kind is None:
                raise
        except Error as error:
            log.warning("the lock %r will end with its lease, because its release has failed: %s", self.key, error)


def _release_registration(mutex: "threading.RLock", registration: c_void_p) -> None:
    with mutex:
        if registration and (status := wait_for(lib.registration_release, registration)) != OK:
            raise error_of(status, lib.registration_message(registration))


class Registration:
    """A key that exists while this process runs and reaches the cluster, until it is released."""

    def __init__(self, pool: Pool, key: Data, value: Data, ttl: float) -> None:
        self.key = encode(key).decode(errors="surrogateescape")
        self._mutex = threading.RLock()  # the library allows one thread at a time
        member = Shared("registration", functools.partial(_release_registration, self._mutex), lib.registration_free)
        self._registration = pool.open(member, lib.register, *sized(key), *sized(value), ttl_ms(ttl))
        self._registration.keep()

    def check(self) -> None:
        """Raises the reason for which the key may be absent at present, if there is one. It contacts no node."""
        with self._registration as registration, self._mutex:
            if (status := lib.registration_check(registration)) != OK:
                raise error_of(status, lib.registration_message(registration))

    def release(self) -> None:
        """Deletes the key, unless someone else has overwritten it. It does nothing when it is repeated."""
        self._registration.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.release()
        except Error as error:
            log.warning("the key %r will end with its lease, because its release has failed: %s", self.key, error)
