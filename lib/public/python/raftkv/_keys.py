"""The reads and writes of keys, which a client and a lock have in common."""

from collections.abc import Callable, Iterator
from ctypes import byref, c_int, c_int64, c_uint64, c_void_p

from ._errors import ClosedError
from ._handles import Pool, checked
from ._library import END, NOT_FOUND, Option, lib
from ._signals import wait_for
from ._txn import Transaction
from ._values import (
    Data,
    Fences,
    Item,
    Options,
    Settings,
    c_string,
    encode,
    integer,
    item_at,
    optional_ttl_ms,
    sized,
    unsigned,
)


def _bound(data: Data | None) -> bytes | None:
    return None if data is None else encode(data)


def _field(value: str | float | None) -> bytes | None:
    return _bound(str(value) if isinstance(value, int | float) else value)


def _paging(limit: int | None, page_size: int | None, reverse: bool, keys_only: bool, snapshot: bool) -> Settings:
    return {
        Option.LIMIT: unsigned("limit", limit),
        Option.PAGE_SIZE: unsigned("page_size", page_size),
        Option.REVERSE: bool(reverse),
        Option.KEYS_ONLY: bool(keys_only),
        Option.SNAPSHOT: None if snapshot else 0,
    }


class Keys:
    """The keys of a store. Every write carries the fences of this object."""

    def __init__(self, pool: Pool, fences: Fences) -> None:
        self._pool, self._fences = pool, fences

    def get(self, key: Data, *, at: int | None = None) -> Item | None:
        """Returns the item, or None if the key is absent."""
        item = c_void_p()
        try:
            with Options({Option.AT: unsigned("at", at)}) as options:
                self._pool.call(lib.get, *sized(key), options, byref(item), accept=NOT_FOUND)
            return item_at(item) if item else None
        finally:
            lib.item_free(item)

    def put(
        self,
        key: Data,
        value: Data,
        *,
        if_version: int | None = None,
        ttl: float | None = None,
        lease: int | None = None,
    ) -> int:
        """Returns the key's new version. An `if_version` of 0 requires the key to be absent."""
        version = c_uint64()
        settings = {
            Option.IF_VERSION: unsigned("if_version", if_version),
            Option.TTL_MS: optional_ttl_ms(ttl),
            Option.LEASE: unsigned("lease", lease),
        }
        with Options(settings, self._fences) as options:
            self._pool.call(lib.put, *sized(key), *sized(value), options, byref(version))
        return version.value

    def delete(self, key: Data, *, if_version: int | None = None) -> bool:
        """Returns whether the key existed."""
        existed = c_int()
        with Options({Option.IF_VERSION: unsigned("if_version", if_version)}, self._fences) as options:
            self._pool.call(lib.delete, *sized(key), options, byref(existed))
        return bool(existed.value)

    def add(self, key: Data, amount: int = 1, *, ttl: float | None = None) -> int:
        """Adds to a decimal integer, and returns the sum. An absent key counts as 0."""
        total = c_int64()
        with Options({Option.TTL_MS: optional_ttl_ms(ttl)}, self._fences) as options:
            self._pool.call(lib.add, *sized(key), integer("amount", amount, -(2**63)), options, byref(total))
        return total.value

    def txn(self) -> Transaction:
        """Returns an empty transaction."""
        return Transaction(self._pool, self._fences)

    def fenced(self, key: Data, version: int) -> "Keys":
        """Returns the same keys with one more fence: a write applies only while `key` has this version."""
        return Keys(self._pool, (*self._fences, (encode(key), integer("version", version))))

    def scan(
        self,
        prefix: Data = "",
        *,
        start: Data | None = None,
        end: Data | None = None,
        at: int | None = None,
        limit: int | None = None,
        page_size: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        snapshot: bool = True,
    ) -> Iterator[Item]:
        """Yields the items with a prefix in the order of their keys, all as of one moment."""
        settings = {
            Option.START: _bound(start),
            Option.END: _bound(end),
            Option.AT: unsigned("at", at),
            **_paging(limit, page_size, reverse, keys_only, snapshot),
        }
        return self._iterate(settings, lib.scan, *sized(prefix))

    def lookup(
        self,
        index: str,
        *,
        eq: str | float | None = None,
        gt: str | float | None = None,
        gte: str | float | None = None,
        lt: str | float | None = None,
        lte: str | float | None = None,
        limit: int | None = None,
        page_size: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        snapshot: bool = True,
    ) -> Iterator[Item]:
        """Yields the items that a secondary index selects, in the order of their fields."""
        bounds = {Option.EQ: eq, Option.GT: gt, Option.GTE: gte, Option.LT: lt, Option.LTE: lte}
        settings = dict(_paging(limit, page_size, reverse, keys_only, snapshot))
        settings.update((option, _field(value)) for option, value in bounds.items())
        return self._iterate(settings, lib.lookup, c_string("the name of an index", index))

    def _iterate(self, settings: Settings, begin: Callable[..., int], *arguments: object) -> Iterator[Item]:
        """Yields the items of a scan or a lookup.

        An iterator uses its handle, which therefore stays out of the pool until the end.
        """
        cursor, item = c_void_p(), c_void_p()
        handle = self._pool.take()
        try:
            with handle as kv:
                with Options(settings) as options:
                    checked(kv, wait_for(begin, kv, *arguments, options, byref(cursor)))
                self._pool.learn_cluster(kv)
            while not handle.inherited:
                with handle as kv:
                    status = wait_for(lib.iter_next, cursor, byref(item))
                    if status == END:
                        return
                    checked(kv, status)
                yield item_at(item)
            raise ClosedError("the scan belongs to the parent of this process")
        finally:
            lib.iter_free(cursor)
            self._pool.give_back(handle)
