"""Transactions."""

import functools
import itertools
from collections.abc import Callable
from ctypes import byref, c_void_p
from typing import Self

from ._errors import CompactedError
from ._handles import Pool
from ._library import COMPACTED, NOT_FOUND, OK, Option, lib
from ._values import (
    Data,
    Fences,
    Item,
    Options,
    Settings,
    allocated,
    integer,
    item_at,
    optional_ttl_ms,
    sized,
    unsigned,
)


class Result:
    """The outcome of a transaction that has run."""

    def __init__(self, succeeded: bool, version: int, items: list[Item | None] | None) -> None:
        self.succeeded = succeeded
        self.version = version
        self._items = items

    @property
    def items(self) -> list[Item | None]:
        """One item for each operation of the branch that ran, or None for a get or delete of an absent key."""
        if self._items is None:
            raise CompactedError("the transaction has run, but the cluster no longer had its items for a retry")
        return self._items

    def __bool__(self) -> bool:
        return self.succeeded

    def __repr__(self) -> str:
        return f"Result(succeeded={self.succeeded}, version={self.version}, items={self._items})"


def _items_of(result: c_void_p) -> list[Item | None] | None:
    items: list[Item | None] = []
    item = c_void_p()
    for position in itertools.count():
        status = lib.result_item(result, position, byref(item))
        if status not in (OK, NOT_FOUND):
            break
        items.append(item_at(item) if item else None)
    return None if status == COMPACTED else items


def _put(key: tuple[bytes, int], value: tuple[bytes, int], settings: Settings, txn: int) -> None:
    with Options(settings) as options:
        lib.txn_put(txn, *key, *value, options)


class Transaction:
    """Conditions and operations that are applied atomically. Each method but `commit` adds one, and returns self."""

    def __init__(self, pool: Pool, fences: Fences) -> None:
        self._pool, self._fences = pool, fences
        self._steps: list[Callable[[int], object]] = []
        self._writes = False

    def _add(self, function: Callable[..., int], *arguments: object, writes: bool = False) -> Self:
        self._writes |= writes
        self._steps.append(lambda txn: function(txn, *arguments))
        return self

    def if_version(self, key: Data, version: int) -> Self:
        return self._add(lib.txn_if_version, *sized(key), integer("version", version))

    def if_absent(self, key: Data) -> Self:
        return self.if_version(key, 0)

    def if_present(self, key: Data) -> Self:
        return self._add(lib.txn_if_present, *sized(key))

    def if_value(self, key: Data, value: Data) -> Self:
        return self._add(lib.txn_if_value, *sized(key), *sized(value))

    def get(self, key: Data) -> Self:
        return self._add(lib.txn_get, *sized(key))

    def put(self, key: Data, value: Data, *, ttl: float | None = None, lease: int | None = None) -> Self:
        settings = {Option.TTL_MS: optional_ttl_ms(ttl), Option.LEASE: unsigned("lease", lease)}
        self._writes = True
        self._steps.append(functools.partial(_put, sized(key), sized(value), settings))
        return self

    def delete(self, key: Data) -> Self:
        return self._add(lib.txn_delete, *sized(key), writes=True)

    def add(self, key: Data, amount: int = 1) -> Self:
        return self._add(lib.txn_add, *sized(key), integer("amount", amount, -(2**63)), writes=True)

    def otherwise(self) -> Self:
        """Makes the operations after it run if a condition fails."""
        return self._add(lib.txn_else)

    def commit(self) -> Result:
        """Runs the transaction. Without `otherwise`, a failed condition raises ConditionFailedError."""
        result = c_void_p()
        txn = allocated(lib.txn_new())
        try:
            for step in self._steps:
                step(txn)
            with Options({}, self._fences if self._writes else ()) as options:
                self._pool.call(lib.txn_commit, txn, options, byref(result))
            return Result(bool(lib.result_succeeded(result)), lib.result_version(result), _items_of(result))
        finally:
            lib.result_free(result)
            lib.txn_free(txn)
