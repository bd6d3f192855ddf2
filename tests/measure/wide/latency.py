"""The rows of the P99 at a fixed rate."""

import functools
import json
from collections.abc import Iterator

from rows import Group, Inputs, Row, load
from stores import TOOLS, Store, Stores, run

SECONDS = 5


def p99(store: Store, dialect: str, operation: str, rate: int) -> int:
    report = run(TOOLS / "bench-load", store.ports[0][0], dialect, operation, 64, SECONDS, rate, keep=True)
    return round(float(json.loads(report)["p99_ms"]) * 1e6)


def rows(rates: dict[str, int], s: Stores) -> Iterator[Row]:
    names = ("raftkv", "etcd", "redis") if s.raftkv.members == 1 else ("raftkv", "etcd")
    nodes = "one node" if s.raftkv.members == 1 else "three nodes"

    @functools.cache
    def fill() -> None:
        for name in names:
            s[name].start()
            load(s[name].ports[0][0], name, "put" if name == "redis" else "batch", 64 if name == "redis" else 2, 0)()

    for operation, rate in rates.items():
        yield Row(
            f"HTTP {operation}, {nodes}, P99 at {rate:,} a second",
            {name: functools.partial(p99, s[name], name, operation, rate) for name in names},
            "P99",
            fill,
        )


def groups(inputs: Inputs, _keys: int) -> list[Group]:
    return [
        Group(functools.partial(rows, {"get": inputs.about(10_000), "put": 10_000})),
        Group(functools.partial(rows, {"put": inputs.about(2000)}), 3),
    ]
