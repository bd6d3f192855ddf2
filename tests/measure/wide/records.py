"""JSON records with a unique field, and requests for them that bench-load sends."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from rows import RANGE, TXN, Inputs, ask, call, field
from stores import TOOLS, Etcd, Store, run

MARK = "x" * 100  # bench-load requires this of each reply to a get


@dataclass
class Record:
    key: str
    email: str
    value: str

    @property
    def copy_key(self) -> str:
        """etcd has no indexes, so its client keeps a copy of the record under this key."""
        return f"by-email/{self.email}"


def record(inputs: Inputs, key: str, noise_bytes: int) -> Record:
    email = f"{inputs.random.getrandbits(56):014x}"
    return Record(key, email, json.dumps({"email": email, "note": MARK + inputs.random.randbytes(noise_bytes).hex()}))


def records(inputs: Inputs, count: int, noise_bytes: int = 10) -> list[Record]:
    return [record(inputs, f"users/{inputs.random.getrandbits(56):014x}", noise_bytes) for _ in range(count)]


def etcd_get(key: str, version: int = 0) -> bytes:
    """Encodes a RangeRequest, which is also a DeleteRangeRequest."""
    revision = bytes(version >> shift & 127 | (128 if shift < 56 else 0) for shift in range(0, 63, 7))
    return field(1, key.encode()) + (b"\x20" + revision if version else b"")


def etcd_put(key: str, value: str) -> bytes:
    """Encodes a put as an operation of a transaction."""
    return field(2, field(2, field(1, key.encode()) + field(2, value.encode())))


def put_all(inputs: Inputs, store: Store, items: Sequence[tuple[str, str]]) -> None:
    store.start()
    if isinstance(store, Etcd):
        for first in range(0, len(items), 128):
            call(store, TXN, b"".join(etcd_put(*item) for item in items[slice(first, first + 128)]))
    else:
        lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in items)
        store.ctl("load", "-", given=inputs.file("lines", lines.encode()))


def version_of(store: Store) -> int:
    if isinstance(store, Etcd):
        return int(json.loads(store.ctl("get", "up", "-w", "json", keep=True))["header"]["revision"])
    return int(json.loads(ask(store, "GET", "/kv?prefix=up"))["index"])


def create_index(store: Store) -> None:
    store.ctl("index", "create", "email", "--prefix", "users/", "--path", "/email")


def copy_all(inputs: Inputs, store: Store, items: list[Record]) -> None:
    """Does in etcd what the build of an index does."""
    call(store, RANGE, field(1, b"users/") + field(2, b"users0"))
    put_all(inputs, store, [(item.copy_key, item.value) for item in items])


def http(method: str, path: str, body: str = "") -> bytes:
    content = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n" if body else ""
    return f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{content}\r\n{body}".encode()


def lookup(item: Record) -> bytes:
    return http("GET", f"/kv?index=email&eq={item.email}")


def send(inputs: Inputs, store: Store, operation: str, requests: Iterable[bytes]) -> tuple[int, float]:
    """Sends each request once, 64 at a time, and returns their number and the seconds that they took."""

    def framed(content: bytes) -> bytes:
        return len(content).to_bytes(4) + content

    grpc = isinstance(store, Etcd)
    given = inputs.file("requests", b"".join(framed(b"\0" + framed(one) if grpc else one) for one in requests))
    words = ("--given", store.ports[0][0], "etcd" if grpc else "raftkv", operation, 64, 0)
    report = json.loads(run(TOOLS / "bench-load", *words, given=given, keep=True))
    return report["requests"], report["seconds"]
