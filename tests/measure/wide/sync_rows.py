"""The rows of raftkv-ctl sync. The folder equals its keys, as in most runs of a pipeline. The counts are those of the
targets, which are 0.5 s for 10,000 files, and twelve times that row's cost for 100,000."""

import functools
from collections.abc import Iterator

from rows import TXN, Group, Inputs, Row, call, field, times
from stores import Stores


def unchanged_files(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    folder = inputs.folder / f"sync-{count}"

    def fill() -> None:
        values = [inputs.text(inputs.about(100)).encode() for _ in range(1000)]
        puts = []
        for number in range(count):
            name, value = f"{number // 100}/{inputs.text(12)}", inputs.random.choice(values)
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(value)
            puts.append(field(2, field(2, field(1, f"cfg/{name}".encode()) + field(2, value))))
        s.raftkv.start()
        s.raftkv.ctl("sync", folder, "cfg/", "--yes")
        s.etcd.start()
        for first in range(0, count, 128):
            call(s.etcd, TXN, b"".join(puts[slice(first, first + 128)]))

    works = {
        "raftkv": times(1, s.raftkv.ctl, "sync", folder, "cfg/", "--yes"),
        "etcd": times(1, s.etcd.ctl, "get", "--prefix", "cfg/"),
    }
    yield Row(f"raftkv-ctl sync, {count:,} unchanged files", works, prepare=fill)


def sync_groups(inputs: Inputs) -> list[Group]:
    return [Group(functools.partial(unchanged_files, inputs, count)) for count in (10_000, 100_000)]
