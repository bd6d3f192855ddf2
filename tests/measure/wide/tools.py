"""The rows of the tools that verify and restore a store."""

import functools
import shutil
from collections.abc import Iterator

from records import put_all, records
from rows import Group, Inputs, Row, times
from stores import BIN, Stores, run


def rows(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    own, snapshot, rdb, restored = (inputs.folder / name for name in ("own.backup", "snapshot", "rdb", "restored"))
    check, size = BIN / "raftkv-check", f"{count:,} keys"

    @functools.cache
    def save() -> None:
        items = [(item.key, item.value) for item in records(inputs, count)]
        sets = "".join(f"*3\r\n$3\r\nSET\r\n${len(k)}\r\n{k}\r\n${len(v)}\r\n{v}\r\n" for k, v in items)
        for store in (s.raftkv, s.etcd):
            put_all(inputs, store, items)
        s.redis.start()
        s.redis.ctl("--pipe", given=inputs.file("sets", sets.encode()))
        own.unlink(missing_ok=True)
        s.raftkv.ctl("backup", own)
        s.etcd.ctl("snapshot", "save", snapshot)
        s.redis.ctl("--rdb", rdb)

    def restore(*command: object) -> None:
        run(*command, "--data-dir", restored)
        shutil.rmtree(restored)

    def halt() -> None:
        save()
        for store in (s.raftkv, s.etcd, s.redis):
            store.halt()

    yield Row(
        f"raftkv-check backup, {size}",
        {
            "raftkv": times(1, run, check, "backup", own),
            "etcd": times(1, run, "etcdutl", "snapshot", "status", snapshot),
            "redis": times(1, run, "redis-check-rdb", rdb),
        },
        "client",
        save,
    )
    yield Row(
        f"raftkv-node restore, {size}",
        {
            "raftkv": times(1, restore, BIN / "raftkv-node", "restore", own),
            "etcd": times(1, restore, "etcdutl", "snapshot", "restore", snapshot),
        },
        "client",
        save,
    )
    yield Row(
        f"raftkv-check data, {size}",
        {
            "raftkv": times(1, run, check, "data", s.raftkv.folder / "n0"),
            "etcd": times(1, run, "etcdutl", "snapshot", "status", s.etcd.folder / "n0/member/snap/db"),
        },
        "client",
        halt,
    )


def replicas(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    def fill() -> None:
        items = [(item.key, item.value) for item in records(inputs, count)]
        for store in (s.raftkv, s.etcd):
            put_all(inputs, store, items)

    endpoints = ",".join(s.raftkv.url(member) for member in range(s.raftkv.members))
    yield Row(
        f"raftkv-check replicas, three nodes, {count:,} keys",
        {
            "raftkv": times(1, run, BIN / "raftkv-check", "replicas", "--endpoints", endpoints),
            "etcd": times(1, s.etcd.ctl, "endpoint", "hashkv", "--cluster"),
        },
        prepare=fill,
    )


def groups(inputs: Inputs, keys: int) -> list[Group]:
    return [
        Group(functools.partial(kind, inputs, inputs.about(count)), members)
        for kind, members in ((rows, 1), (replicas, 3))
        for count in (10_000, keys)
    ]
