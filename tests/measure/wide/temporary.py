"""The rows for a temporary cluster. The peers are started until their first write, and then removed."""

from collections.abc import Iterator

from rows import Group, Row, times
from stores import BIN, Store, Stores, run


def start_and_remove(store: Store) -> None:
    store.start()
    store.stop()


def rows(s: Stores) -> Iterator[Row]:
    nodes = s.raftkv.members
    peers = ("etcd", "redis") if nodes == 1 else ("etcd",)
    own = times(3, run, BIN / "raftkv-check", "with", "--nodes", nodes, "--", "true")
    yield Row(
        f"raftkv-check with --nodes {nodes} -- true",
        {"raftkv": own} | {name: times(3, start_and_remove, s[name]) for name in peers},
        "wall",
    )


TEMPORARY_GROUPS = [Group(rows), Group(rows, 3)]
