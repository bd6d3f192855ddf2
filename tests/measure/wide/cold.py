"""The rows of reads from a disk that takes 1 ms for each. Redis reads nothing from a disk, so etcd is the only peer.

etcd maps its file, so only a slow block device delays both stores alike. It is a loop device on a file of slow_file.py.
"""

import contextlib
import ctypes
import functools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from records import Record, copy_all, create_index, etcd_get, http, lookup, put_all, records, send, version_of
from rows import Group, Inputs, Row, ask, field
from stores import Etcd, Store, Stores, run

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS, MADV_PAGEOUT, SYS_PROCESS_MADVISE = 0x20000, 21, 440


def require(succeeded: bool, what: str) -> None:
    if not succeeded:
        sys.exit(f"bench-wide: {what}: {os.strerror(ctypes.get_errno())}")


def mount_slow_disk(folder: Path, size: int, cleanup: contextlib.ExitStack) -> Path:
    """The mounts are in a private namespace, and the loop device ends with its mount, so a kill leaves neither."""
    image, served, mounted = folder / "image", folder / "served", folder / "slow"
    served.touch()
    mounted.mkdir()
    run("mkfs.ext4", "-q", "-b", 4096, image, f"{size >> 10}k")
    require(LIBC.unshare(CLONE_NEWNS) == 0, "cannot make a mount namespace")
    run("mount", "--make-rprivate", "/")
    with open("/dev/fuse", "r+b", buffering=0) as fuse:
        options = f"fd={fuse.fileno()},rootmode=100600,user_id=0,group_id=0"
        require(LIBC.mount(b"slow", bytes(served), b"fuse", 0, options.encode()) == 0, "cannot mount with FUSE")
        server = [sys.executable, "-B", str(Path(__file__).with_name("slow_file.py")), str(fuse.fileno()), str(image)]
        process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *server], pass_fds=[fuse.fileno()])
    cleanup.callback(process.wait)
    cleanup.callback(run, "umount", "--lazy", served)
    device = run("losetup", "--find", "--show", "--direct-io=on", served, keep=True).decode().strip()
    try:
        run("mount", "-o", "noinit_itable", device, mounted)
    finally:
        run("losetup", "--detach", device)
    cleanup.callback(run, "umount", mounted)
    return mounted


def unmap(pid: int, folder: Path) -> None:
    """The page cache keeps the pages that a process has mapped."""
    process = os.pidfd_open(pid)
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        if str(folder) in line:
            begin, end = (int(address, 16) for address in line.split()[0].split("-"))
            span = (ctypes.c_size_t * 2)(begin, min(end - begin, Path(line.split()[-1]).stat().st_size))
            require(LIBC.syscall(SYS_PROCESS_MADVISE, process, span, 1, MADV_PAGEOUT, 0) != -1, "cannot evict pages")
    os.close(process)


def evict(store: Store) -> None:
    if isinstance(store, Etcd):
        unmap(store.processes[0].pid, store.folder)
    else:  # it has caches of its own
        store.halt()
        store.processes.clear()
        store.start()
    for path in filter(Path.is_file, store.folder.rglob("*")):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def flush(store: Store) -> None:
    """Otherwise a restart would replay the log, which leaves its rows in memory. A digest causes a flush."""
    commit = json.loads(ask(store, "GET", "/status"))["index"]["commit"]
    ask(store, "GET", f"/node?digest_at={commit}")
    deadline = time.monotonic() + 120
    while float(ask(store, "GET", "/metrics").split(b"\nraftkv_flushed_index ")[1].split()[0]) < commit:
        if time.monotonic() > deadline:
            sys.exit("bench-wide: the node does not flush")
        time.sleep(0.05)


def rows(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    items = records(inputs, count, 400)
    past: dict[Store, int] = {}
    cleanup = contextlib.ExitStack()

    @functools.cache
    def fill() -> None:
        disk = mount_slow_disk(inputs.folder, (1 << 30) + count * 30_000, cleanup)
        for store in (s.raftkv, s.etcd):
            store.folder = disk / store.folder.name
            cleanup.callback(store.stop)
            put_all(inputs, store, [(item.key, item.value[::-1]) for item in items])
            past[store] = version_of(store)
            put_all(inputs, store, [(item.key, item.value) for item in items])
        create_index(s.raftkv)
        copy_all(inputs, s.etcd, items)
        flush(s.raftkv)

    def turn(store: Store, operation: str, request: Callable[[Record], bytes]) -> int:
        """It reads so few keys that most of them have a page of their own."""
        evict(store)
        sent, seconds = send(inputs, store, operation, map(request, inputs.random.sample(items, count // 20)))
        return round(seconds / sent * 1e9)

    def row(name: str, own: Callable[[Record], bytes], etcd: Callable[[Record], bytes], method: str = "get") -> Row:
        return Row(
            f"HTTP {name} from a slow disk, 64 at once, {count:,} keys",
            {"raftkv": lambda: turn(s.raftkv, "get", own), "etcd": lambda: turn(s.etcd, method, etcd)},
            "elapsed",
            fill,
        )

    with cleanup:
        yield row("get", lambda item: http("GET", f"/kv/{item.key}"), lambda item: etcd_get(item.key))
        yield row(
            "get of the past",
            lambda item: http("GET", f"/kv/{item.key}?at={past[s.raftkv]}"),
            lambda item: etcd_get(item.key, past[s.etcd]),
        )
        yield row("lookup in an index", lookup, lambda item: etcd_get(item.copy_key))
        yield row(
            "read-only transaction",
            lambda item: http("POST", "/txn", json.dumps({"then": [{"op": "get", "key": item.key}]})),
            lambda item: field(2, field(1, etcd_get(item.key))),
            "txn-get",
        )


def groups(inputs: Inputs, keys: int) -> list[Group]:
    if os.geteuid() != 0 or not all(os.access(f"/dev/{name}", os.W_OK) for name in ("fuse", "loop-control")):
        print("bench-wide: no rows of a slow disk, which need root, FUSE and loop devices", file=sys.stderr)
        return []
    return [Group(functools.partial(rows, inputs, inputs.about(max(keys // 2, 2000))))]
