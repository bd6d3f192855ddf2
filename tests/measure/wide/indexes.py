"""The rows of secondary indexes. The peer is etcd with a client that keeps a copy of each record under its field."""

import functools
import itertools
from collections.abc import Iterator

from records import Record, copy_all, create_index, etcd_get, etcd_put, http, lookup, put_all, record, records, send
from rows import Group, Inputs, Row, field, times
from stores import Stores

REQUESTS = 4000


def rows(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    items = records(inputs, count)
    size = f"{count:,} keys"

    @functools.cache
    def fill() -> None:
        for store in (s.raftkv, s.etcd):
            put_all(inputs, store, [(item.key, item.value) for item in items])

    builds = {
        "raftkv": functools.cache(times(1, create_index, s.raftkv)),
        "etcd": functools.cache(times(1, copy_all, inputs, s.etcd, items)),
    }

    def build() -> None:
        fill()
        for work in builds.values():
            work()

    def some() -> list[Record]:
        return inputs.random.choices(items, k=REQUESTS)

    def changes(present: list[Record]) -> Iterator[tuple[Record, Record]]:
        """Gives each record a new field in turn, and yields its old and its new form."""
        for place in itertools.cycle(range(count)):
            old, present[place] = present[place], record(inputs, present[place].key, 10)
            yield old, present[place]

    own_puts = (http("PUT", f"/kv/{new.key}", new.value) for _, new in changes(list(items)))
    etcd_puts = (
        etcd_put(new.key, new.value) + field(2, field(3, etcd_get(old.copy_key))) + etcd_put(new.copy_key, new.value)
        for old, new in changes(list(items))
    )
    yield Row(f"raftkv-ctl index create, {size}", {**builds}, prepare=fill, repeats=False)
    yield Row(
        f"raftkv-ctl find in an index, {size}",
        {
            "raftkv": times(20, s.raftkv.ctl, "find", "email", items[0].email),
            "etcd": times(20, s.etcd.ctl, "get", items[0].copy_key),
        },
        prepare=build,
    )
    yield Row(
        f"HTTP lookup in an index, {size}",
        {
            "raftkv": lambda: send(inputs, s.raftkv, "get", map(lookup, some()))[0],
            "etcd": lambda: send(inputs, s.etcd, "get", (etcd_get(item.copy_key) for item in some()))[0],
        },
        prepare=build,
    )
    yield Row(
        f"HTTP put that changes an index, {size}",
        {
            "raftkv": lambda: send(inputs, s.raftkv, "put", itertools.islice(own_puts, REQUESTS))[0],
            "etcd": lambda: send(inputs, s.etcd, "batch", itertools.islice(etcd_puts, REQUESTS))[0],
        },
        prepare=build,
    )


def groups(inputs: Inputs, keys: int) -> list[Group]:
    return [Group(functools.partial(rows, inputs, inputs.about(count))) for count in (10_000, keys)]
