"""The rows of the wide benchmark. Each group has new servers, and its rows run in their order."""

import functools
import http.client
import itertools
import json
import random
import string
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from delays import reaches_command
from stores import BIN, ENVIRONMENT, TOOLS, Counts, Etcd, Store, Stores, Work, run

RANGE, TXN = "etcdserverpb.KV/Range", "etcdserverpb.KV/Txn"


@dataclass
class Row:
    name: str
    works: dict[str, Work]  # by the name of the store
    counts: Counts = "all"
    prepare: Callable[[], object] = lambda: None
    repeats: bool = True  # otherwise it changes the store, and runs once


@dataclass
class Group:
    rows: Callable[[Stores], Iterator[Row]]
    members: int = 1
    tls: bool = False


@dataclass
class Inputs:
    random: random.Random
    folder: Path

    def about(self, size: int) -> int:
        return round(size * self.random.uniform(0.8, 1.2))

    def text(self, size: int) -> str:
        return "".join(self.random.choices(string.ascii_lowercase, k=size))

    def file(self, name: str, content: bytes) -> Path:
        (self.folder / name).write_bytes(content)
        return self.folder / name


# ---- clients


def times(count: int, action: Callable[..., object], *arguments: object, **options: object) -> Work:
    def work() -> int:
        for _ in range(count):
            action(*arguments, **options)
        return count

    return work


def field(number: int, content: bytes) -> bytes:
    """Encodes a field of Protocol Buffers that has a length."""
    out, size = bytearray([number << 3 | 2]), len(content)
    while size > 127:
        out.append(size & 127 | 128)
        size >>= 7
    return bytes([*out, size]) + content


@functools.cache
def channel(port: int, _connection: int = 0) -> Any:
    import grpc  # its threads would otherwise exist while the first rows start their clients

    return grpc.insecure_channel(
        f"127.0.0.1:{port}", [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
    )


def etcd_port(store: Store) -> int:
    return store.ports[0][0 if isinstance(store, Etcd) else 2]


def call(store: Store, method: str, message: bytes) -> bytes:
    """Calls etcd's API from this process, whose CPU time does not count."""
    return bytes(channel(etcd_port(store)).unary_unary("/" + method)(message, timeout=300))


def ask(store: Store, method: str, path: str, body: bytes | None = None) -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", store.ports[0][0])
    connection.request(method, path, body)
    reply = connection.getresponse()
    content = reply.read()
    connection.close()
    if reply.status != 200:
        raise SystemExit(f"bench-wide: {method} {path} failed: {content[:300]!r}")
    return content


def load(port: int, dialect: str, operation: str, connections: int, seconds: int = 1) -> Work:
    return lambda: int(
        json.loads(run(TOOLS / "bench-load", port, dialect, operation, connections, seconds, keep=True))["requests"]
    )


def bench(store: Store, count: int, *options: object) -> Work:
    def work() -> int:
        run(
            BIN / "raftkv-bench",
            "--endpoints",
            ",".join(store.url(member) for member in range(store.members)),
            "--protocol",
            "etcd" if isinstance(store, Etcd) else "http",
            "--count",
            count,
            *options,
        )
        return count

    return work


def library(store: Store, operation: str, count: int) -> Work:
    return lambda: int(run(TOOLS / "library-load", store.url(), operation, count, keep=True))


# ---- groups


def commands(inputs: Inputs, s: Stores) -> Iterator[Row]:
    key, value = inputs.text(inputs.about(20)), inputs.text(inputs.about(100))
    suffix = " with TLS" if s.raftkv.tls else ""

    def fill() -> None:
        for store, verb in ((s.raftkv, "put"), (s.etcd, "put"), (s.redis, "set")):
            store.start()
            store.ctl(verb, key, value)

    table: dict[str, list[list[str]]] = {
        "get": [["get", key]] * 3,
        "put": [["put", key, value], ["put", key, value], ["set", key, value]],
        "delete": [["delete", key], ["del", key], ["del", key]],
        "add": [["add", "counter", "1"], [], ["incr", "counter"]],
        "health": [["health"], ["endpoint", "health"], ["ping"]],
        "lease grant": [["lease", "grant", "60s"], ["lease", "grant", "60"], []],
        "lock": [["lock", "job", "--", "true"], ["lock", "job", "true"], []],
    }
    for name, words in list(table.items())[: 2 if suffix else None]:
        works = {
            store: times(20, s[store].ctl, *own)
            for store, own in zip(("raftkv", "etcd", "redis"), words, strict=True)
            if own
        }
        yield Row(f"raftkv-ctl {name}{suffix}", works, prepare=fill)


def requests(s: Stores) -> Iterator[Row]:
    peers = {"etcd": s.etcd} | ({"redis": s.redis} if s.raftkv.members == 1 else {})
    interfaces = {"HTTP": ("raftkv", 0), "gRPC": ("grpc", 1), "etcd's API": ("etcd", 2)}
    nodes = "one node" if s.raftkv.members == 1 else "three nodes"

    @functools.cache
    def fill() -> None:
        for name, store in {"raftkv": s.raftkv, **peers}.items():
            store.start()
            load(store.ports[0][0], name, "put" if name == "redis" else "batch", 64 if name == "redis" else 2, 0)()

    for operation in ("get", "put"):
        for connections in (1, 64) if s.raftkv.members == 1 else (64,):
            others = {name: load(store.ports[0][0], name, operation, connections) for name, store in peers.items()}
            for interface, (dialect, port) in interfaces.items():
                yield Row(
                    f"{interface} {operation}, {nodes}, {connections} at once",
                    {"raftkv": load(s.raftkv.ports[0][port], dialect, operation, connections), **others},
                    prepare=fill,
                )
            if connections == 1:
                yield Row(
                    f"libraftkv {operation}", {"raftkv": library(s.raftkv, operation, 3000), **others}, prepare=fill
                )
    if s.raftkv.members == 1:
        own = functools.partial(run, "redis-benchmark", "-p", s.redis.ports[0][0], "-t", "get", "-c", 64, "-n", 50_000)
        yield Row(
            "raftkv-bench's own cost of a get",
            {"raftkv": bench(s.raftkv, 50_000, "-w", "get"), "redis": lambda: 50_000 * times(1, own)()},
            "client",
        )


def python(s: Stores) -> Iterator[Row]:
    def gets(name: str) -> int:
        count, script = 10_000, Path(__file__).with_name("python_gets.py")
        port = s[name].ports[0][0]
        run("env", f"PYTHONPATH={BIN.parent}/python", "/usr/bin/python3", "-B", script, name, port, count)
        return count

    works: dict[str, Work] = {name: functools.partial(gets, name) for name in ("raftkv", "etcd")}
    yield Row("Python get, beside python-etcd3", works)
    yield Row("Python get, beside python-etcd3", works, "client")


def renew(store: Store, leases: list[int], connections: int) -> int:
    """Renews each lease once through etcd's API, at 300 a second."""
    began = time.monotonic()

    def paced(first: int) -> Iterator[bytes]:
        for number in range(first, len(leases), connections):
            time.sleep(max(0, began + number / 300 - time.monotonic()))
            yield bytes([8, leases[number] & 127 | 128, leases[number] >> 7])

    method = "/etcdserverpb.Lease/LeaseKeepAlive"
    streams = [channel(etcd_port(store), n).stream_stream(method)(paced(n), timeout=60) for n in range(connections)]
    return sum(1 for stream in streams for _ in stream)


def coordination(inputs: Inputs, s: Stores) -> Iterator[Row]:
    both = {"raftkv": s.raftkv, "etcd": s.etcd}
    for workload, clients in (("lock", 1), ("lock", inputs.about(30)), ("txn", 16), ("conditional", 16), ("watch", 16)):
        options = ("-w", workload, "-c", clients, "--seed", inputs.random.randrange(1000))
        yield Row(
            f"workload {workload}, three nodes, {clients} at once",
            {name: bench(store, 300 if workload == "lock" else 2000, *options) for name, store in both.items()},
            "servers",
        )
    leases = list(range(128, 128 + inputs.about(600)))

    @functools.cache
    def grant() -> None:
        for store in both.values():
            store.start()
            for lease in leases:
                call(store, "etcdserverpb.Lease/LeaseGrant", bytes([8, 120, 16, lease & 127 | 128, lease >> 7]))

    for connections in (1, 50):
        works: dict[str, Work] = {
            name: functools.partial(renew, store, leases, connections) for name, store in both.items()
        }
        yield Row(f"300 renewals a second, three nodes, connections: {connections}", works, "servers", grant)


def large_values(inputs: Inputs, s: Stores) -> Iterator[Row]:
    size = inputs.about(800_000)
    fields = {inputs.text(8): inputs.text(inputs.about(20)) for _ in range(size // 36)}
    for kind, value in (
        ("text", json.dumps(fields, indent=1).encode()),
        ("random bytes", inputs.random.randbytes(size)),
    ):
        put = field(1, b"large") + field(2, value)
        puts = {
            "raftkv": times(10, ask, s.raftkv, "PUT", "/kv/large", value),
            "etcd": times(10, call, s.etcd, "etcdserverpb.KV/Put", put),
        }
        etcd_get = times(20, call, s.etcd, RANGE, field(1, b"large"))

        def fill(puts: dict[str, Work] = puts) -> None:
            for name, work in puts.items():
                s[name].cost(work, "servers")

        label = f"{len(value) // 1000} kB of {kind}"
        yield Row(f"HTTP put of {label}", puts, "servers")
        for form, path in (("JSON", "/kv/large"), ("raw", "/kv/large?raw")):
            yield Row(
                f"HTTP get of {label}, {form}",
                {"raftkv": times(20, ask, s.raftkv, "GET", path), "etcd": etcd_get},
                "servers",
                fill,
            )
        yield Row(
            f"etcd's API get of {label}",
            {"raftkv": times(20, call, s.raftkv, RANGE, field(1, b"large")), "etcd": etcd_get},
            "servers",
            fill,
        )


def whole_store(inputs: Inputs, count: int, s: Stores) -> Iterator[Row]:
    values = [inputs.text(inputs.about(100)) for _ in range(5000)]
    items = sorted((f"k/{inputs.random.getrandbits(56):014x}", inputs.random.choice(values)) for _ in range(count))
    lines = inputs.file(
        "lines", "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in items).encode()
    )
    sets = inputs.file("sets", "".join(f"SET {key} {value}\r\n" for key, value in items).encode())
    puts = [field(2, field(2, field(1, key.encode()) + field(2, value.encode()))) for key, value in items]
    backup = inputs.folder / "backup"

    def load_etcd() -> None:
        with ThreadPoolExecutor(2) as pool:
            list(
                pool.map(
                    lambda first: call(s.etcd, TXN, b"".join(puts[slice(first, first + 128)])), range(0, count, 128)
                )
            )

    loads: dict[str, Work] = {
        "raftkv": times(1, s.raftkv.ctl, "load", "-", given=lines),
        "etcd": times(1, load_etcd),
        "redis": times(1, s.redis.ctl, "--pipe", given=sets),
    }

    def fill() -> None:
        for name, work in loads.items():
            if not s[name].processes:
                s[name].cost(work, "all")

    def save(store: Store, *words: object) -> None:
        backup.unlink(missing_ok=True)
        store.ctl(*words, backup)

    def replay() -> None:
        command = [str(word) for word in (*s.etcd.client(), "watch", "--prefix", "--rev", 1, "k/")]
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=ENVIRONMENT) as client:
            printed = sum(1 for _ in itertools.islice(client.stdout or (), 3 * count))
            client.kill()
        if printed < 3 * count:
            raise SystemExit("bench-wide: etcdctl watch has ended early")

    def row(name: str, own: Work, etcd: Work, repeats: bool = True, **redis: Work) -> Row:
        return Row(f"{name}, {count:,} keys", {"raftkv": own, "etcd": etcd, **redis}, prepare=fill, repeats=repeats)

    def ctl(store: Store, *words: object) -> Work:
        return times(1, store.ctl, *words)

    everything = field(1, b"k/") + field(2, b"k0")
    yield Row(f"raftkv-ctl load, {count:,} keys", loads, repeats=False)
    yield row("raftkv-ctl scan", ctl(s.raftkv, "scan", "k/"), ctl(s.etcd, "get", "--prefix", "k/"))
    yield row(
        "raftkv-ctl scan --keys-only",
        ctl(s.raftkv, "scan", "--keys-only", "k/"),
        ctl(s.etcd, "get", "--prefix", "--keys-only", "k/"),
        redis=ctl(s.redis, "keys", "k/*"),
    )
    yield row(
        "raftkv-ctl scan --count",
        ctl(s.raftkv, "scan", "--count", "k/"),
        ctl(s.etcd, "get", "--prefix", "--limit", 1, "k/"),
    )
    yield row("raftkv-ctl dump", ctl(s.raftkv, "dump", "k/"), ctl(s.etcd, "get", "--prefix", "-w", "json", "k/"))
    yield row("raftkv-ctl watch --from", ctl(s.raftkv, "watch", "k/", "--from", 2, "--limit", count), times(1, replay))
    yield row("libraftkv scan", times(1, library(s.raftkv, "scan", count)), times(1, call, s.etcd, RANGE, everything))
    yield row("raftkv-ctl backup", times(1, save, s.raftkv, "backup"), times(1, save, s.etcd, "snapshot", "save"))
    yield row(
        "raftkv-ctl delete --prefix",
        ctl(s.raftkv, "--yes", "delete", "--prefix", "k/"),
        ctl(s.etcd, "del", "--prefix", "k/"),
        False,
    )

    def drain() -> None:
        fill()
        s.raftkv.ctl("--yes", "delete", "--prefix", "k/")
        s.etcd.ctl("del", "--prefix", "k/")
        for store in (s.raftkv, s.etcd):
            store.ctl("put", "k/z", "job")

    yield Row(
        f"etcd's API head of a queue after {count:,} deletes",
        {name: times(20, call, s[name], RANGE, everything + b"\x18\x01") for name in ("raftkv", "etcd")},
        "servers",
        drain,
    )


def starts(s: Stores) -> Iterator[Row]:
    names = ("raftkv", "etcd", "redis") if s.raftkv.members == 1 else ("raftkv", "etcd")
    yield Row(
        f"start of {s.raftkv.members} empty until the first write", {name: s[name].start for name in names}, "wall"
    )
    s.raftkv.environment = ENVIRONMENT | {"RAFTKV_TEST_BRIEF_LISTENING": "1"}
    yield Row(f"start of {s.raftkv.members} with brief listening", {name: s[name].start for name in names}, "wall")


def watched_changes(s: Stores) -> Iterator[Row]:
    def put(number: int) -> bytes:
        return ask(s.raftkv, "PUT", "/kv/cfg/a", str(number).encode())

    def put_etcd(_number: int) -> bytes:
        return ask(s.etcd, "POST", "/v3/kv/put", b'{"key": "Y2ZnL2E=", "value": "MQ=="}')  # cfg/a in base64

    works = {
        "raftkv": reaches_command(s.raftkv, put, 0.05, "cfg/", "--state", "--settle", "50ms"),
        "etcd": reaches_command(s.etcd, put_etcd, 0, "--prefix", "cfg/"),
    }
    yield Row("raftkv-ctl watch --state: from a write to CMD, less the settling time", works, "delay")


def groups(inputs: Inputs, keys: int) -> list[Group]:
    def given(rows: Callable[..., Iterator[Row]], *arguments: object) -> Callable[[Stores], Iterator[Row]]:
        return functools.partial(rows, inputs, *arguments)

    return [
        Group(starts),
        Group(starts, 3),
        Group(given(commands)),
        Group(given(commands), tls=True),
        Group(requests),
        Group(requests, 3),
        Group(python),
        Group(given(coordination), 3),
        Group(watched_changes),
        Group(given(large_values)),
        Group(given(whole_store, inputs.about(10_000))),
        Group(given(whole_store, inputs.about(keys))),
    ]
