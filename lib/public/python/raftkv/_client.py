"""The client, and its settings."""

import os
from collections.abc import Callable, Iterable
from ctypes import byref, c_uint64
from typing import Literal, Self, TypeAlias

from ._errors import InvalidError
from ._follow import Follower, State
from ._handles import Pool, checked, new_handle
from ._held import Lock, Registration
from ._keys import Keys
from ._library import Option, lib
from ._values import Data, c_string, integer, milliseconds, sized, ttl_ms, unsigned
from ._watch import Watch

File: TypeAlias = str | os.PathLike[str]


class Client(Keys):
    """A connection to a store, which `connect` returns. Threads and child processes may share it."""

    def grant_lease(self, ttl: float, *, key: Data | None = None) -> int:
        """Returns the id of a new lease, which is not renewed by itself. `key` selects its shard."""
        lease = c_uint64()
        if key is None:
            self._pool.call(lib.lease_grant, ttl_ms(ttl), byref(lease))
        else:
            self._pool.call(lib.lease_grant_for, *sized(key), ttl_ms(ttl), byref(lease))
        return lease.value

    def renew_lease(self, lease: int) -> None:
        """Starts the TTL of a lease again."""
        self._pool.call(lib.lease_renew, integer("lease", lease))

    def revoke_lease(self, lease: int) -> None:
        """Ends a lease, and deletes its keys."""
        self._pool.call(lib.lease_revoke, integer("lease", lease))

    def watch(
        self,
        key: Data,
        *,
        prefix: bool = False,
        since: int | None = None,
        origin: str | None = None,
        keys_only: bool = False,
        previous: bool = False,
    ) -> Watch:
        """Reports the changes of a key or a prefix from now on, or from the version `since`."""
        settings = {
            Option.PREFIX: bool(prefix),
            Option.FROM: unsigned("since", since),
            Option.ORIGIN: c_string("origin", origin),
            Option.KEYS_ONLY: bool(keys_only),
            Option.PREVIOUS: bool(previous),
        }
        return Watch(self._pool, key, settings)

    def follow(
        self, prefix: Data, *, on_change: Callable[[State], object] | None = None, keys_only: bool = False
    ) -> Follower:
        """Keeps a copy of a prefix. `on_change` gets the first state in this call, and later ones on a thread."""
        return Follower(self._pool, prefix, on_change, keys_only)

    def register(self, key: Data, value: Data, *, ttl: float = 10) -> Registration:
        """Writes a key, keeps it alive, and writes it again after an outage."""
        return Registration(self._pool, key, value, ttl)

    def lock(self, key: Data, value: Data | None = None, *, ttl: float = 15, wait: float | None = None) -> Lock:
        """Waits for its turn and takes a lock. It raises TimedOutError after `wait` seconds."""
        return Lock(self._pool, key, value, ttl, wait)

    def close(self) -> None:
        """Ends the calls of all threads, closes the watches and followers, and releases the locks and registrations."""
        self._pool.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def connect(
    endpoints: str | Iterable[str] | None = None,
    *,
    context: str | None = None,
    timeout: float | None = None,
    consistency: Literal["linearizable", "lease", "stale"] | None = None,
    tls_ca: File | None = None,
    tls_cert: File | None = None,
    tls_key: File | None = None,
    token: str | None = None,
    token_file: File | None = None,
    user: str | None = None,
    password: str | None = None,
    password_file: File | None = None,
) -> Client:
    """Returns a client with the settings of raftkv-ctl, which the arguments override. It contacts no node."""
    secrets = [secret for secret in (token, token_file, password, password_file) if secret is not None]
    if len(secrets) > 1 or (user is None) != (password is None and password_file is None):
        raise InvalidError("give either token, or token_file, or user with one of password and password_file")
    listed = endpoints if endpoints is None or isinstance(endpoints, str) else ",".join(endpoints)
    template = new_handle(lib.new())
    with template as kv:

        def apply(setter: Callable[..., int], **texts: File | None) -> None:
            checked(kv, setter(kv, *(c_string(name, text) for name, text in texts.items())))

        apply(lib.configure, endpoints=listed, context=context)
        if timeout is not None:
            checked(kv, lib.set_timeout(kv, min(milliseconds("timeout", timeout), 2**32 - 1)))
        if consistency is not None:
            apply(lib.set_consistency, consistency=consistency)
        if (tls_ca, tls_cert, tls_key) != (None, None, None):
            apply(lib.set_tls, tls_ca=tls_ca, tls_cert=tls_cert, tls_key=tls_key)
        if token is not None:
            apply(lib.set_token, token=token)
        elif token_file is not None:
            apply(lib.set_token_file, token_file=token_file)
        elif password is not None:
            apply(lib.set_password, user=user, password=password)
        elif password_file is not None:
            apply(lib.set_password_file, user=user, password_file=password_file)
    return Client(Pool(template), ())
