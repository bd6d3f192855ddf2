"""Clients of etcd's Watch for etcd_watch.bats.

    etcd_watch.py SCENE ARGUMENT...

An endpoint is HOST:PORT of an etcd port, and a URL is that of the same node's HTTP API.
"""
import collections
import concurrent.futures
import itertools
import json
import os
import queue
import signal
import sys
import threading
import time
import urllib.request

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from google.protobuf.unknown_fields import UnknownFieldSet

PATIENCE = 60
MIB = 1 << 20
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
PROGRESS_REQUEST = bytes([3 << 3 | 2, 0])  # python-etcd3's messages lack this field and those of fragments


class Store:
    """One connection. It has a small window, so a stream that is not read stalls soon."""

    def __init__(self, endpoint, receives=-1):
        self.channel = grpc.insecure_channel(endpoint, [
            ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", receives),
            ("grpc.http2.bdp_probe", 0), ("grpc.use_local_subchannel_pool", 1)])

    def call(self, method, request, response):
        return response.FromString(self.channel.unary_unary("/etcdserverpb." + method)(
            request.SerializeToString(), timeout=PATIENCE)).header.revision

    def put(self, key, value=b"", lease=0):
        return self.call("KV/Put", pb.PutRequest(key=key, value=value, lease=lease), pb.PutResponse)

    def put_all(self, keys, value=b""):
        puts = [{"request_put": {"key": key, "value": value}} for key in keys]
        return self.call("KV/Txn", pb.TxnRequest(success=puts), pb.TxnResponse)

    def revision(self):
        return self.call("KV/Range", pb.RangeRequest(key=b"none"), pb.RangeResponse)


class Stream:
    """A Watch stream that is read only on demand."""

    def __init__(self, store, metadata=()):
        self.requests = queue.Queue()
        self.rpc = store.channel.stream_stream("/etcdserverpb.Watch/Watch")(
            iter(self.requests.get, None), metadata=metadata, timeout=PATIENCE)

    def ask(self, fragment=False, **fields):
        create = pb.WatchCreateRequest(**fields)
        create.MergeFromString(bytes([8 << 3, 1]) if fragment else b"")
        self.requests.put(pb.WatchRequest(create_request=create).SerializeToString())

    def create(self, **fields):
        self.ask(**fields)
        reply = self.read()
        assert reply.created and not reply.canceled, reply
        return reply

    def cancel(self, watch_id):
        self.requests.put(pb.WatchRequest(cancel_request={"watch_id": watch_id}).SerializeToString())

    def read(self):
        return pb.WatchResponse.FromString(next(self.rpc))

    def revisions(self, last):
        """Returns the revisions of the events up to `last`."""
        seen = []
        while not seen or seen[-1] < last:
            reply = self.read()
            assert not reply.canceled, reply
            seen += [event.kv.mod_revision for event in reply.events]
        return seen

    def ending(self):
        """Returns the remaining responses, and then the status and its text."""
        replies = []
        try:
            while True:
                replies.append(self.read())
        except grpc.RpcError as error:
            return replies, error.code().name, error.details()


def prefix(name):
    return {"key": name + b"/", "range_end": name + b"0"}


def is_fragment(reply):
    return any(field.field_number == 7 and field.data for field in UnknownFieldSet(reply))


def http(url, method="GET", body=None):
    request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Content-Type": "application/json"},
                                     method=method)
    with OPENER.open(request, timeout=PATIENCE) as reply:
        return reply.read().decode()


def metric(url, name):
    return next(float(line.split()[1]) for line in http(url + "/metrics").splitlines() if line.startswith(name + " "))


def until(holds):
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)


def resident(pid, field):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith(field))


def order(endpoint):
    stream = Stream(Store(endpoint))
    stream.ask(key=b"a")
    stream.requests.put(PROGRESS_REQUEST)
    stream.ask(key=b"a", start_revision=-1)
    stream.ask(key=b"a", start_revision=2**63 - 1)
    stream.requests.put(PROGRESS_REQUEST)  # There is no reply while a watch starts in the future.
    stream.cancel(7)
    stream.cancel(1)
    stream.ask(key=b"k" * 5000 + b"a", range_end=b"k" * 5000 + b"b")
    stream.requests.put(PROGRESS_REQUEST)
    stream.requests.put(b"\x0a\x05")
    replies, code, _ = stream.ending()
    assert [(r.watch_id, r.created, r.canceled) for r in replies] == [
        (0, True, False), (-1, False, False), (-1, True, True), (1, True, False), (1, False, True),
        (2, True, False), (-1, False, False)], replies
    assert replies[2].cancel_reason == "etcdserver: mvcc: required revision has been compacted"
    assert code == "INVALID_ARGUMENT", code


def progress(writer_endpoint, endpoint):
    """Each reply must be an exact cut through the events of all watches, while writes go on."""
    writer, stream = Store(writer_endpoint), Stream(Store(endpoint))
    written, stop = [writer.put(b"p/k", b"v" * 20000) for _ in range(30)], threading.Event()

    def write():
        while not stop.is_set():
            written.append(writer.put(b"p/k"))
    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    stream.ask(key=b"quiet")
    for before in False, True, False:
        stream.ask(**prefix(b"p"), start_revision=written[0], prev_kv=before)
    seen, cuts = collections.defaultdict(list), []
    for _ in range(30):
        shown = writer.revision()
        stream.requests.put(PROGRESS_REQUEST)
        while (reply := stream.read()).watch_id != -1:
            seen[reply.watch_id] += [event.kv.mod_revision for event in reply.events]
        assert reply.header.revision >= shown, (reply, shown)
        cuts.append((reply.header.revision, [seen[watch][:] for watch in (1, 2, 3)]))
    stop.set()
    thread.join()
    for revision, events in cuts:
        assert events == [[r for r in written if r <= revision]] * 3, revision


def fragments(endpoint):
    store = Store(endpoint)
    keys = [b"f/%d" % i for i in range(6)]
    first = min(store.put(key, b"v" * 700000) for key in keys)
    parts, whole = Stream(Store(endpoint, 2 * MIB)), Stream(store)
    for stream, fragment in (parts, True), (parts, True), (whole, False):
        stream.create(**prefix(b"f"), prev_kv=True, fragment=fragment)
    last = store.put_all(keys[::-1])
    replies = [parts.read() for _ in range(6)]
    for own in replies[:3], replies[3:]:
        assert len({reply.watch_id for reply in own}) == 1 and [is_fragment(r) for r in own] == [True, True, False]
        assert [event.kv.key for reply in own for event in reply.events] == keys[::-1]
    reply = whole.read()
    assert not is_fragment(reply) and [len(event.prev_kv.value) for event in reply.events] == [700000] * 6

    small = [store.put(b"f/small") for _ in range(50)]
    behind = Stream(Store(endpoint, 4 * MIB))
    behind.create(**prefix(b"f"), start_revision=first)
    assert behind.revisions(small[-1])[6:] == [last] * 6 + small
    behind.create(**prefix(b"f"), start_revision=small[0])
    assert len(behind.read().events) > 1


def separate(endpoint, url):
    """The writes are concurrent, so that one iteration has several revisions, and of several sizes and kinds."""
    store, stream = Store(endpoint), Stream(Store(endpoint))
    first = min(store.put(b"e/old") for _ in range(5))
    began = stream.create(**prefix(b"e")).header.revision
    stream.create(**prefix(b"e"), start_revision=first)
    request = json.dumps({"create_request": {"key": "ZS8=", "range_end": "ZTA="}}).encode()
    lines = OPENER.open(url + "/v3/watch", request, timeout=PATIENCE)
    assert json.loads(next(lines))["result"]["created"]
    writes = [lambda: store.put(b"e/k"), lambda: store.put(b"e/k", b"v" * 1000),
              lambda: store.put_all([b"e/2", b"e/1"])] * 40
    writes.insert(100, lambda: store.put(b"e/k", b"v" * 200000))
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        written = sorted(pool.map(lambda write: write(), writes))
    seen = collections.defaultdict(list)
    while len(seen[0]) < len(written) or len(seen[1]) < len(written):
        reply = stream.read()
        if reply.header.revision > began:
            assert {event.kv.mod_revision for event in reply.events} == {reply.header.revision}, reply
            seen[reply.watch_id].append(reply.header.revision)
    assert seen == {0: written, 1: written}
    for revision in written:
        reply = json.loads(next(lines))["result"]
        assert {event["kv"]["mod_revision"] for event in reply["events"]} == {str(revision)}, reply


def crowd(endpoint, url, count):
    store, count = Store(endpoint), int(count)
    stream = Stream(store)
    for i in range(count):
        stream.ask(**(prefix(b"c") if i % 2 else {"key": b"c/%d" % (i % 4)}))
    assert [stream.read().watch_id for _ in range(count)] == list(range(count))
    store.put_all([b"c/2", b"c/0"], b"v" * 200)
    stream.requests.put(PROGRESS_REQUEST)
    keys = {reply.watch_id: [event.kv.key for event in reply.events] for reply in (stream.read() for _ in range(count))}
    assert keys == {i: [b"c/2", b"c/0"] if i % 2 else [b"c/%d" % (i % 4)] for i in range(count)}
    assert stream.read().watch_id == -1
    stream.rpc.cancel()
    until(lambda: metric(url, "raftkv_watches") == 0)


def slow(endpoint):
    store, stalled, prompt = Store(endpoint), Stream(Store(endpoint)), Stream(Store(endpoint))
    for stream in stalled, prompt:
        stream.create(**prefix(b"s"))
    written = []
    for _ in range(40):
        written.append(store.put(b"s/k", b"v" * 200000))
        assert prompt.revisions(written[-1]) == written[-1:]
    assert stalled.revisions(written[-1]) == written


def stalled_crowd(endpoint, pid):
    """Without a bound, the first response of each stalled client would take 100 times 8 MiB."""
    store = Store(endpoint)
    keys = [b"m/%d" % i for i in range(8)]
    for key in keys:
        store.put(key, b"v" * MIB)
    streams = [Stream(Store(endpoint)) for _ in range(101)]
    for stream in streams:
        stream.create(**prefix(b"m"), prev_kv=True)
    before = resident(pid, "VmRSS")
    revision = store.put_all(keys)

    def resume(stream):
        try:
            assert stream.revisions(revision) == [revision] * 8
            return False
        except grpc.RpcError as error:
            assert error.code().name in ("UNAVAILABLE", "INTERNAL"), error  # clientv3 resumes after these
            return True
    until(lambda: any(stream.rpc.done() for stream in streams))
    assert resident(pid, "VmHWM") - before < 400 * MIB
    for stream in streams[1:]:
        stream.rpc.cancel()
    if resume(streams[0]):
        again = Stream(store)
        again.create(**prefix(b"m"), prev_kv=True, start_revision=revision)
        assert not resume(again)


def huge(endpoint):
    store = Store(endpoint)
    keys = [b"h/%d" % i for i in range(65)]
    for key in keys:
        store.put(key, b"v" * MIB)
    stream = Stream(store)
    stream.create(**prefix(b"h"), prev_kv=True)
    stream.create(key=b"h/", range_end=b"h/7", prev_kv=True)
    revision = store.put_all(keys)
    cancelled, served = sorted((stream.read(), stream.read()), key=lambda reply: reply.watch_id)
    assert cancelled.canceled and not cancelled.events and cancelled.compact_revision == revision + 1
    assert "too large" in cancelled.cancel_reason and len(served.events) == 62


def periodic(endpoint):
    store = Store(endpoint)
    stream = Stream(store)
    stream.create(key=b"quiet")
    stream.create(key=b"quiet", progress_notify=True, start_revision=2**40)
    stream.create(key=b"busy", progress_notify=True)
    stream.create(key=b"quiet", progress_notify=True)
    revision = store.put(b"busy")
    assert stream.read().watch_id == 2
    reply = stream.read()
    assert reply.watch_id == 3 and not reply.events and reply.header.revision >= revision, reply


def cut_off(endpoint, url, other_endpoint, snapshot_url=None):
    """The node is isolated while another one takes writes. With `snapshot_url`, that one's log is compacted."""
    patient, strict = Stream(Store(endpoint)), Stream(Store(endpoint), [("hasleader", "true")])
    for stream in patient, strict:
        stream.create(**prefix(b"i"))
    applied = Store(endpoint).put(b"applied")
    assert Store(endpoint).revision() >= applied
    native = urllib.request.Request(url + "/watch?key=a", headers={"Accept": "application/x-ndjson"})
    native = OPENER.open(native, timeout=PATIENCE)
    http(url + "/faults", "POST", {"kind": "isolate"})
    other = Store(other_endpoint)
    written = [other.put(b"i/%d" % (i % 7)) for i in range(200 if snapshot_url else 5)]
    assert strict.ending() == ([], "UNAVAILABLE", "etcdserver: no leader")
    patient.ask(key=b"late")
    local = Stream(Store(endpoint))
    local.create(key=b"applied", start_revision=applied)
    assert local.revisions(applied) == [applied]
    local.create(**prefix(b"i"), start_revision=applied + 1)
    local.ask(key=b"future", start_revision=written[-1])
    assert b"no_leader" in native.read()  # The patient watch has outlasted the point at which others end.
    if snapshot_url:
        until(lambda: json.loads(http(snapshot_url + "/node"))["index"]["first"] > written[100])
    http(url + "/faults", "DELETE")
    for stream in patient, local:
        seen, created = [], 0
        while not created or len(seen) < len(written):
            reply = stream.read()
            created = reply.header.revision if reply.created else created
            seen += [event.kv.mod_revision for event in reply.events]
        assert seen == written and created >= written[-1]  # The last watch of each has waited for a leader.


def outcome(store, last, **fields):
    stream = Stream(store)
    stream.create(**fields)
    stream.requests.put(PROGRESS_REQUEST)
    replies = [stream.read()]
    while replies[-1].watch_id != -1:
        replies.append(stream.read())
    stream.rpc.cancel()
    if replies[0].canceled:
        assert replies[0].compact_revision > last
        return "compacted"
    return [event.kv.mod_revision for reply in replies for event in reply.events]


def show_outcome(endpoint, name, revision):
    print(outcome(Store(endpoint), 0, **prefix(name.encode()), start_revision=int(revision)))


def trimmed(endpoint, pid):
    """Prints the revision from which a quiet range can be resumed, and stops the node."""
    store = Store(endpoint)
    first = store.put(b"q/a")
    stream = Stream(store)
    stream.create(**prefix(b"q"), filters=["NOPUT"])
    second, third = store.put(b"q/b"), store.put(b"q/b")
    until(lambda: outcome(store, third - 3, **prefix(b"q"), start_revision=third, prev_kv=True) == "compacted")
    for fields, expected in [({"key": b"q/a", "start_revision": first + 1}, []),
                             ({"key": b"q/a", "start_revision": first, "prev_kv": True}, [first]),
                             ({"key": b"q/b", "start_revision": third}, [third]),
                             ({"key": b"q/b", "start_revision": third, "prev_kv": True}, "compacted"),
                             ({"key": b"q/b", "start_revision": second}, "compacted"),
                             ({**prefix(b"q"), "start_revision": first, "filters": ["NOPUT"]}, []),
                             ({"key": b"q/absent", "start_revision": third}, [])]:
        assert outcome(store, third, **fields) == expected, fields
    store.call("KV/Compact", pb.CompactionRequest(revision=store.revision()), pb.CompactionResponse)
    assert outcome(store, third, key=b"q/a", start_revision=first + 1) == "compacted"
    os.kill(int(pid), signal.SIGTERM)
    replies, code, text = stream.ending()
    assert len(replies) == 1 and not replies[0].canceled and code == "UNAVAILABLE" and "leader" not in text, replies
    print(replies[0].header.revision)


def resumed(endpoint, revision):
    store = Store(endpoint)
    written = store.put(b"q/c")
    assert outcome(store, 0, **prefix(b"q"), start_revision=int(revision)) == [written]


def many(endpoint, count):
    store = Store(endpoint)
    stream = Stream(store)
    for _ in range(int(count)):
        stream.ask(key=b"a")
    ids = [stream.read().watch_id for _ in range(int(count))]
    for cancelled in ids[::3]:
        stream.cancel(cancelled)
        assert stream.read().canceled
    left = set(ids) - set(ids[::3]) | {stream.create(key=b"a").watch_id for _ in ids}
    store.put(b"a")
    assert {reply.watch_id for reply in (stream.read() for _ in left) if reply.events} == left


def crowded(endpoint):
    streams = []
    try:
        while len(streams) < 100:
            streams.append(Stream(Store(endpoint)))
            streams[-1].create(key=b"a")
    except grpc.RpcError as error:
        assert error.code().name == "UNAVAILABLE" and "kept for short requests" in error.details(), error
    assert len(streams) < 100


def without_memory(endpoint):
    stream = Stream(Store(endpoint))
    keys = (b"%04000d" % i for i in range(100000))
    try:
        while True:
            for key in itertools.islice(keys, 5):
                stream.ask(key=key, range_end=key + b"0")
            assert all(stream.read().created for _ in range(5))
    except grpc.RpcError as error:
        assert error.code().name == "UNAVAILABLE" and "memory limit" in error.details(), error


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
    sys.stdout.flush()
    os._exit(0)  # The threads that feed open streams would never end.
