# What a client that speaks gRPC sees: grpc_calls.py WHAT ADDRESS... (see grpc.bats). Needs raftkv_pb2 beside it, made by
# protoc, as users have it.
import concurrent.futures
import os
import queue
import signal
import socket
import struct
import sys
import threading
import time

import grpc

import raftkv_pb2 as pb

METHODS = {
    "Put": (pb.PutRequest, pb.PutResponse),
    "Get": (pb.GetRequest, pb.GetResponse),
    "Delete": (pb.DeleteRequest, pb.DeleteResponse),
    "Scan": (pb.ScanRequest, pb.ScanResponse),
    "Txn": (pb.TxnRequest, pb.TxnResponse),
    "Add": (pb.AddRequest, pb.AddResponse),
    "DeleteRange": (pb.DeleteRangeRequest, pb.DeleteRangeResponse),
    "Watch": (pb.WatchRequest, pb.WatchResponse),
    "LeaseGrant": (pb.LeaseGrantRequest, pb.LeaseResponse),
    "LeaseRenew": (pb.LeaseRequest, pb.LeaseResponse),
    "LeaseRevoke": (pb.LeaseRequest, pb.LeaseRevokeResponse),
    "LeaseList": (pb.LeaseListRequest, pb.LeaseListResponse),
    "LeaseShow": (pb.LeaseShowRequest, pb.LeaseShowResponse),
    "IndexCreate": (pb.IndexCreateRequest, pb.IndexResponse),
    "IndexDrop": (pb.IndexDropRequest, pb.IndexResponse),
    "IndexList": (pb.IndexListRequest, pb.IndexListResponse),
    "GetClusterStatus": (pb.Empty, pb.ClusterStatus),
    "GetMirrorStatus": (pb.Empty, pb.MirrorStatus),
    "GetShards": (pb.Empty, pb.ShardMap),
    "GetWriters": (pb.Empty, pb.Writers),
    "GetNodeInfo": (pb.Empty, pb.NodeInfo),
}


class Client:
    def __init__(self, address):
        self.channel = grpc.insecure_channel(address)
        self.stubs = {
            name: (self.channel.unary_stream if name == "Watch" else self.channel.unary_unary)(
                "/raftkv.v1.RaftKVService/" + name,
                request_serializer=request.SerializeToString,
                response_deserializer=response.FromString,
            )
            for name, (request, response) in METHODS.items()
        }

    def __getattr__(self, name):
        def call(timeout=20, **fields):
            return self.stubs[name](METHODS[name][0](**fields), timeout=timeout)

        return call


DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8


class Frames:
    """A connection that is spoken to frame by frame, for what a library leaves to chance."""

    def __init__(self, address):
        host, port = address.split(":")
        self.file = socket.create_connection((host, int(port)), timeout=30).makefile("rwb")
        self.file.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, b"")
        self.stream = -1

    def send(self, kind, stream, payload, flags=0):
        self.file.write(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload)

    def begin(self, method, service="/raftkv.v1.RaftKVService/", more=()):
        self.stream += 2
        texts = (":method", "POST"), (":scheme", "http"), (":authority", "node")
        texts += (":path", service + method), ("content-type", "application/grpc"), *more
        block = "".join("\0%c%s%c%s" % (len(name), name, len(value), value) for name, value in texts)
        self.send(HEADERS, self.stream, block.encode(), flags=4)
        return self.stream

    def call(self, method, **fields):
        message = METHODS[method][0](**fields).SerializeToString()
        self.send(DATA, self.begin(method), struct.pack(">BI", 0, len(message)) + message, flags=1)
        return self.stream

    def until(self, kind, count=1):
        self.file.flush()
        while count:
            head = self.file.read(9)
            payload = self.file.read(int.from_bytes(head[:3], "big"))
            assert kind == GOAWAY or head[3] != GOAWAY, "sent away"
            count -= head[3] == kind
        return payload

    def accept_settings(self):
        """Until then, a call may send only 64 KiB."""
        self.until(SETTINGS)
        self.send(SETTINGS, 0, b"", flags=1)

    def settle(self):
        self.send(PING, 0, bytes(8))
        self.until(PING)


def fails(status, call, *arguments, **fields):
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        assert error.code() == status, (error.code(), error.details())
        return dict(error.trailing_metadata())
    raise AssertionError("no error")


def calls(address):
    kv = Client(address)
    key, value = b"a\0/\xff%", b"v\0\xff"
    first = kv.Put(key=key, value=value)
    got = kv.Get(key=key)
    assert (got.found, got.value, got.version) == (True, value, first.version) and got.index >= got.version
    assert got.timestamp == first.timestamp == kv.Get(key=key).timestamp
    assert not kv.Get(key=b"nothing").found
    held = fails(grpc.StatusCode.ABORTED, kv.Put, key=key, value=b"w", if_absent=True)
    assert held["raftkv-outcome"] == "not_applied" and int(held["raftkv-version"]) == first.version
    fails(grpc.StatusCode.ABORTED, kv.Put, key=key, value=b"w", if_version=0)
    fails(grpc.StatusCode.ABORTED, kv.Delete, key=key, if_version=first.version + 1)
    second = kv.Put(key=key, value=b"", if_version=first.version)
    assert second.version > first.version and kv.Get(key=key, consistency=pb.STALE, min_index=second.version).found
    once = kv.Put(key=b"s", value=b"1", client="c1", seq=1)
    again = kv.Put(key=b"s", value=b"1", client="c1", seq=1)
    assert (again.version, again.replayed) == (once.version, True)
    kv.Put(key=b"s", value=b"2", client="c1", seq=2)
    fails(grpc.StatusCode.FAILED_PRECONDITION, kv.Put, key=b"s", value=b"1", client="c1", seq=1)
    fails(grpc.StatusCode.FAILED_PRECONDITION, kv.Put, key=b"s", value=b"1", client="new", seq=2)
    for wrong in ({"key": b""}, {"key": b"k", "client": "c ", "seq": 1}, {"key": b"k", "client": "c" * 65, "seq": 1}, {"key": b"k", "client": "c1"}):
        fails(grpc.StatusCode.INVALID_ARGUMENT, kv.Put, **wrong)
    fails(grpc.StatusCode.INVALID_ARGUMENT, kv.Get, key=b"k", consistency=9)
    for i in range(25):
        kv.Put(key=b"p/%02d" % i, value=b"%d" % i)
    items, cursor = [], ""
    while not items or cursor:
        page = kv.Scan(cursor=cursor) if cursor else kv.Scan(prefix=b"p/", limit=10)
        items += page.items
        cursor = page.next
    assert [(i.key, i.value) for i in items] == [(b"p/%02d" % i, b"%d" % i) for i in range(25)]
    page = kv.Scan(start=b"p/", end=b"p/05", reverse=True, keys_only=True)
    assert [(i.key, i.value) for i in page.items] == [(b"p/%02d" % i, b"") for i in (4, 3, 2, 1, 0)]
    page = kv.Scan(prefix=b"p", delimiter="/", at_time="0s")
    assert [(i.key, i.folder) for i in page.items if i.key.startswith(b"p/")] == [(b"p/", True)]
    assert kv.Get(key=key, at_time="0s").found
    assert kv.Delete(key=key).deleted and not kv.Delete(key=key).deleted
    status, node = kv.GetClusterStatus(), kv.GetNodeInfo()
    assert status.leader == node.leader == node.name == "node1" and node.ready and len(status.members) == 1
    kv.Put(key=b"hot\xff", value=bytes(500000))
    writers = kv.GetWriters()
    assert ("key", b"hot\xff", 500004, 1) in [(w.kind, w.name, w.bytes, w.writes) for w in writers.by_bytes], writers
    assert (writers.cluster, writers.leader, writers.history.age_limit_ms) == (status.cluster, "node1", 900000), writers
    assert writers.by_writes[-1].kind == "client" and writers.by_writes[-1].writes == writers.writes, writers
    fails(grpc.StatusCode.UNIMPLEMENTED, kv.channel.unary_unary("/raftkv.v1.RaftKVService/Nothing"), b"")


def zones(address):
    status = Client(address).GetClusterStatus()
    assert status.preferred_zone == status.members[0].zone == "east"


def large(address):
    kv = Client(address)
    value = bytes(range(256)) * 4096
    kv.Put(key=b"large", value=value)
    assert kv.Get(key=b"large").value == value
    together = [kv.stubs["Get"].future(pb.GetRequest(key=b"large"), timeout=60) for _ in range(100)]
    small = kv.Put(key=b"small", value=b"1", timeout=10)
    assert small.version and all(call.result().value == value for call in together)
    fails(grpc.StatusCode.RESOURCE_EXHAUSTED, kv.Put, key=b"larger", value=value + b"1")
    fails(grpc.StatusCode.RESOURCE_EXHAUSTED, kv.Put, key=b"larger", value=value * 3)
    fails(grpc.StatusCode.RESOURCE_EXHAUSTED, kv.Scan, prefix=b"p" * 100000)


def together(address):
    """500 calls at once on one connection; some are cancelled, and the others do not suffer."""
    kv = Client(address)

    def count(i):
        waits = kv.stubs["Get"].future(pb.GetRequest(key=b"x", min_index=10**9)) if i % 5 == 0 else None
        kv.Put(key=b"t/%03d" % i, value=b"%d" % i)
        if waits:  # not at once: gRPC's core then cancels what it has not begun (grpc/grpc#38758)
            waits.cancel()
        return kv.Get(key=b"t/%03d" % i).value

    with concurrent.futures.ThreadPoolExecutor(500) as pool:
        assert list(pool.map(count, range(500))) == [b"%d" % i for i in range(500)]


def burst(address):
    """400 reads of a value that the cache has become due in one iteration."""
    kv, line = Client(address), Frames(address)
    kv.Put(key=b"k", value=bytes(100000))
    index = kv.Get(key=b"k").index
    for _ in range(400):
        line.call("Get", key=b"k", consistency=pb.STALE, min_index=index + 3)
    line.settle()
    for _ in range(3):  # more than the node may write by itself meanwhile
        kv.Put(key=b"other")
    line.until(HEADERS, 400)


def resets(address):
    """Some versions of grpc-js reset each call after its end."""
    line = Frames(address)
    for _ in range(6):
        ended = [line.call("Get", key=b"k") for _ in range(500)]
        line.until(HEADERS, 2 * len(ended))
        for stream in ended:
            line.send(RESET, stream, bytes(4))
    line.call("Get", key=b"k")
    line.until(HEADERS, 2)


def cut_short(address):
    """By the client, or by the node for a window that overflows."""
    reset, overflow = (RESET, bytes(4)), (WINDOW, b"\x7f\xff\xff\xff")
    waits, answered = {"method": "Get", "key": b"k", "min_index": 10**9}, {"method": "GetNodeInfo"}
    for (kind, payload), call in (reset, waits), (overflow, waits), (reset, answered):
        line = Frames(address)
        for _ in range(5000):
            line.send(kind, line.call(**call), payload)
        assert line.until(GOAWAY)[4:8] == bytes(4)  # NO_ERROR, or grpc-js would end its other calls


def alone(address):
    """A call that is refused early, or has the headers of another request, does not end the connection."""
    line = Frames(address)
    stream = line.begin("Nothing")
    line.until(RESET)
    for _ in range(3000):
        line.send(DATA, stream, b"late")
    line.send(DATA, line.begin("GetNodeInfo", more=[("content-length", "99")]), bytes(5), flags=1)
    assert b"node1" in line.until(DATA)
    line.begin("Put", more=[("RaftKV-If", "a=1")])
    line.until(RESET)
    line.settle()


def stalled(address):
    """Requests that stand still have all the room there is."""
    kv, line = Client(address), Frames(address)
    line.accept_settings()
    for _ in range(256):
        stream = line.begin("Put")
        for _ in range(64):
            line.send(DATA, stream, bytes(16384))
        line.settle()
    told = fails(grpc.StatusCode.UNAVAILABLE, kv.Put, key=b"k", value=bytes(10000))
    assert told == {"raftkv-error": "overloaded", "raftkv-outcome": "not_applied"}, told
    assert not kv.Get(key=b"k").found


def untaken(address):
    """Each connection takes half of the room that is left for answers, and reads none."""
    kv, lines = Client(address), [Frames(address) for _ in range(9)]
    kv.Put(key=b"k", value=bytes(1 << 20))
    shares = 127, 64, 32, 16, 8, 4, 2, 1, 1
    for line, share in zip(lines, shares):
        for _ in range(share + 1):
            line.call("Get", key=b"k")
        line.until(HEADERS, share)
    for line in lines:  # the read beyond its share was deferred, and is refused now
        line.until(HEADERS)
    assert fails(grpc.StatusCode.UNAVAILABLE, kv.Get, key=b"k") == {"raftkv-error": "overloaded"}
    assert kv.Put(key=b"k").version


def watchers(address):
    """Who has a watch gets no other while there are many; who has none does."""
    kv, lines = Client(address), [Frames(address) for _ in range(10)]
    for line in lines:
        for _ in range(1000):
            line.send(DATA, line.begin("Watch", "/grpc.health.v1.Health/"), bytes(5), flags=1)
        line.until(DATA, 1000)
    watch = kv.channel.unary_stream("/grpc.health.v1.Health/Watch")
    first = watch(b"")
    assert next(first) == b"\x08\x01"
    assert fails(grpc.StatusCode.UNAVAILABLE, next, watch(b""))["raftkv-error"] == "overloaded"
    for stream in 1, 3:
        lines[0].send(RESET, stream, bytes(4))
    lines[0].settle()
    assert next(watch(b"")) == b"\x08\x01"


def large_watches(address):
    """Their requests together are more than there is room for."""
    kv, watches = Client(address), []
    request = pb.GetRequest(key=b"s" * (1 << 20)).SerializeToString()  # field 1 is the service
    for _ in range(257):
        watches.append(kv.channel.unary_stream("/grpc.health.v1.Health/Watch")(request))
        assert next(watches[-1]) == b"\x08\x03"
    assert kv.Put(key=b"k", value=bytes(1 << 20)).version


def unknown_stream(address):
    """The client keeps its side of the call open."""
    kv, requests = Client(address), queue.Queue()
    requests.put(b"\x3a\x01*")
    ask = kv.channel.stream_stream("/grpc.reflection.v2.ServerReflection/ServerReflectionInfo")
    fails(grpc.StatusCode.UNIMPLEMENTED, next, ask(iter(requests.get, None), timeout=20))
    requests.put(None)


def deadlines(address):
    kv = Client(address)
    fails(grpc.StatusCode.DEADLINE_EXCEEDED, kv.Get, key=b"k", min_index=10**9, timeout=0.2)
    put, request = kv.stubs["Put"], pb.PutRequest(key=b"k")
    # A year is more than a node waits. Metadata are not headers of the HTTP API.
    assert put(request, timeout=365 * 86400, metadata=[("trace-bin", b"\0\xff"), ("if-match", '"99"')]).version


def repeated(*addresses):
    """Leader and followers tell the same of a write that is sent to each."""
    clients = [Client(address) for address in addresses]
    for seq, method in enumerate(("Put", "Delete"), 1):
        first, *later = [getattr(kv, method)(key=b"\xff/..", client="c", seq=seq) for kv in clients]
        assert first.version and not first.replayed
        first.replayed = True
        assert later == [first] * len(later), (first, later)


def garbled(how, *addresses):
    """The leader's replies about this key are damaged when they reach the follower. A large write travels alone."""
    kv = next(kv for kv in map(Client, addresses) if kv.GetNodeInfo().state != "leader")
    value = {"value": b"v" * (70_000 if how == "alone" else 1)}
    writes = [(kv.Put, value, True), (kv.Put, value | {"if_absent": True}, True)]
    for write, fields, there in writes if how == "alone" else [*writes, (kv.Delete, {}, False)]:
        told = fails(grpc.StatusCode.UNKNOWN, write, key=b"garbled", **fields)
        assert told == {"raftkv-error": "internal", "raftkv-outcome": "unknown"}, told
        assert kv.Get(key=b"garbled").found == there


def crowd(address, places):
    """The longest idle client goes for a new one, and is told so."""
    host, port = address.split(":")
    idle = [socket.create_connection((host, int(port))) for _ in range(int(places))]
    for one in idle:
        one.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(3) + b"\4" + bytes(5))
        assert one.recv(1000)
    kv = Client(address)
    kv.stubs["Put"](pb.PutRequest(key=b"k", value=b"v"), wait_for_ready=True, timeout=30)
    idle[0].settimeout(10)
    frames = b""
    while more := idle[0].recv(1000):
        frames += more
    assert frames[-17 + 3] == 7, frames  # GOAWAY, without a text


def health(address):
    """The state is told at once, and then when it changes."""
    watch = grpc.insecure_channel(address).unary_stream("/grpc.health.v1.Health/Watch")
    check = grpc.insecure_channel(address).unary_unary("/grpc.health.v1.Health/Check")
    assert check(b"", timeout=20) == b"\x08\x01" == check(b"\x0a\x17raftkv.v1.RaftKVService", timeout=20)
    fails(grpc.StatusCode.NOT_FOUND, check, b"\x0a\x01x", timeout=20)
    told = watch(b"")
    assert next(told) == b"\x08\x01"
    print("watching", flush=True)
    try:
        print([status for status in told])
    except grpc.RpcError as error:
        print(error.code())


def late_watch(address, pid):
    """Its request ends when the node has begun to stop."""
    line = Frames(address)
    stream = line.begin("Watch", "/grpc.health.v1.Health/")
    line.settle()
    os.kill(int(pid), signal.SIGTERM)
    line.until(GOAWAY)
    line.send(DATA, stream, bytes(5), flags=1)
    line.until(HEADERS)
    assert line.file.read() == b"", "the watch is kept"


def writes(*addresses):
    """Each key is written once, while nodes die and stop: what was acknowledged is there, what was told as not applied
    is not."""
    clients = [Client(address) for address in addresses]
    done, unknown, lock = [], [], threading.Lock()
    end = time.monotonic() + 8

    def add(worker):
        number = 0
        while time.monotonic() < end:
            number += 1
            key = b"c/%d/%d" % (worker, number)
            try:
                clients[(worker + number) % len(clients)].Put(timeout=2, key=key, value=b"1", if_absent=True)
                with lock:
                    done.append(key)
            except grpc.RpcError as error:
                outcome = dict(error.trailing_metadata() or ()).get("raftkv-outcome")
                # gRPC itself says UNAVAILABLE of a connection that broke, too: but without the trailer.
                assert outcome != "unknown" or error.code() != grpc.StatusCode.UNAVAILABLE, error.details()
                if outcome != "not_applied":
                    with lock:
                        unknown.append(key)
                time.sleep(0.02)

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(add, range(16)))
    grpc.channel_ready_future(clients[-1].channel).result(timeout=20)
    there, cursor = set(), ""
    while True:
        page = clients[-1].Scan(cursor=cursor) if cursor else clients[-1].Scan(prefix=b"c/", keys_only=True)
        there |= {item.key for item in page.items}
        cursor = page.next
        if not cursor:
            break
    assert len(done) > 100, len(done)
    assert set(done) <= there, "acknowledged, and lost"
    assert there <= set(done) | set(unknown), "told as not applied, and there"


def once(killed, *addresses):
    """Writes are sent from node to node until two answers have come; the file `killed` appears when the leader is dead.
    One that is applied twice gets another version."""
    clients = [Client(address) for address in addresses]
    end, failures = time.monotonic() + 120, []

    def answer(at, method, **fields):
        while time.monotonic() < end:
            try:
                return getattr(clients[at % len(clients)], method)(**fields)
            except grpc.RpcError as error:
                assert error.code().name in ("UNAVAILABLE", "UNKNOWN", "DEADLINE_EXCEEDED"), error
                failures.append(error.code())
                at += 1
        raise AssertionError("no answer")

    def count(worker):
        key, version, seq, after = b"c/%d" % worker, 0, 0, 0
        while after < len(clients):
            after += os.path.exists(killed)
            seq += 1
            # With the condition, a second application is seen even if nobody heard of the first: as ABORTED.
            write = dict(key=key, value=b"%d" % seq, if_version=version, client="c%d" % worker, seq=seq)
            version = answer(worker + seq, "Put", **write).version
            again = answer(worker + seq + 1, "Put", **write)
            assert (again.version, again.replayed) == (version, True), (version, again)
        got = answer(worker, "Get", key=key)
        assert (got.value, got.version) == (b"%d" % seq, version), (seq, version, got)

    early = dict(key=b"early", client="early", seq=1)
    before = answer(0, "Put", **early).version
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(count, range(16)))
    assert answer(0, "Put", **early).version == before == answer(0, "Get", key=b"early").version
    assert failures


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
