# Transactions, watches, leases and locks over gRPC: grpc_coordination.py WHAT ARGUMENT... (see grpc.bats).
import os
import re
import signal
import sys
import time
import urllib.request

import grpc

import raftkv_pb2 as pb
from grpc_calls import HEADERS, METHODS, RESET, Client, Frames, fails

Status = grpc.StatusCode
MIB = 1 << 20


def put(key, value=b"v", **fields):
    return pb.Operation(op=pb.PUT, key=key, value=value, **fields)


def get(key):
    return pb.Operation(op=pb.GET, key=key)


def eventually(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def versions(stream):
    """Joins the parts of each version, or of the initial state, and yields its last message with all events."""
    events = []
    for message in stream:
        events += message.events
        if not message.partial and (events or message.initial):
            yield message, events
            events = []


def transactions(kv, p):
    a, b, n = p + b"a", p + b"b", p + b"n"
    first = kv.Put(key=a, value=b"").version
    tests = [dict(key=a, version=first), dict(key=b, absent=True), dict(key=a, value=b""), dict(key=a, present=True),
             dict(key=b, present=False), dict(key=a, absent=False), dict(key=b, version=0)]
    ops = [put(b, ttl_ms=60000), dict(op=pb.ADD, key=n, by=-3), get(b), dict(op=pb.DELETE, key=a), get(a)]
    done = kv.Txn(if_all=tests, then_ops=ops, client=p.decode(), seq=1, since=first)
    wrote, added, got, deleted, missed = done.results
    assert done.succeeded and [r.op for r in done.results] == [pb.PUT, pb.ADD, pb.GET, pb.DELETE, pb.GET]
    assert (wrote.key, wrote.version, added.value) == (b, done.version, b"-3") and wrote.lease
    assert (got.found, got.value, got.lease, got.created, got.writes) == (True, b"v", wrote.lease, done.version, 1)
    assert deleted.deleted and not missed.found and missed.key == a
    again = kv.Txn(if_all=tests, then_ops=ops, client=p.decode(), seq=1, since=first)
    assert again.replayed and (again.version, again.results) == (done.version, done.results)

    failed = fails(Status.ABORTED, kv.Txn, if_all=[dict(key=n, present=True)] + tests[:2], then_ops=[put(a)])
    assert failed["raftkv-found"] == "if[1]=0,if[2]=%d" % done.version and failed["raftkv-outcome"] == "not_applied"
    failed = fails(Status.ABORTED, kv.Txn, if_all=[tests[1]] * 1024, then_ops=[put(a)])
    assert failed["raftkv-found"].split(",") == ["if[%d]=%d" % (i, done.version) for i in range(32)]
    other = kv.Txn(if_all=tests, then_ops=[put(a)], else_ops=[get(n)])
    assert not other.succeeded and other.results[0].value == b"-3"
    assert not kv.Txn(if_all=tests, then_ops=[put(a)], else_nothing=True).succeeded and not kv.Get(key=a).found
    assert kv.Txn(then_ops=[get(n)], consistency=pb.STALE, min_index=done.version).results[0].found

    total = kv.Add(key=n, by=-(2**63) + 3)
    assert (total.value, total.created, total.writes) == (-(2**63), done.version, 2)
    assert fails(Status.OUT_OF_RANGE, kv.Add, key=n, by=-1)["raftkv-error"] == "overflow"
    assert fails(Status.FAILED_PRECONDITION, kv.Add, key=b, by=1)["raftkv-error"] == "not_a_number"
    assert fails(Status.ABORTED, kv.Add, key=n, by=1, if_absent=True)["raftkv-version"] == str(total.version)

    assert kv.Get(key=a, at=first).found and kv.Get(key=n, at=done.version).value == b"-3"
    assert kv.Scan(prefix=p, count=True).count == 2 and kv.Scan(prefix=p, count=True, at=first).count == 1
    page = kv.Scan(prefix=p, limit=1, at_now=True)
    assert (page.items[0].lease, page.items[0].created) == (wrote.lease, done.version)
    gone = kv.DeleteRange(prefix=p)
    assert (gone.deleted, gone.more) == (2, False) and gone.version > total.version
    assert [(i.key, i.writes) for i in kv.Scan(cursor=page.next).items] == [(n, 2)]


def kept_leases(kv, key):
    lease = kv.Add(key=key, by=1, ttl_ms=60000).lease
    assert lease and kv.Add(key=key, by=1, ttl_ms=5000, keep_lease=True).lease == lease
    kv.Txn(then_ops=[pb.Operation(op=pb.ADD, key=key, by=1)])
    assert (kv.Get(key=key).value, kv.Get(key=key).lease) == (b"3", lease)
    assert kv.Add(key=key, by=1, keep_lease=False).lease == 0
    kv.LeaseRevoke(lease=lease)
    fails(Status.INVALID_ARGUMENT, kv.Add, key=key, by=1, lease=lease, keep_lease=True)
    fails(Status.INVALID_ARGUMENT, kv.Txn, then_ops=[pb.Operation(op=pb.PUT, key=key, keep_lease=True)])
    kv.Delete(key=key)


def leases(kv, p):
    kept_leases(kv, p + b"calls")
    lease, spare = kv.LeaseGrant(ttl_ms=60000).lease, kv.LeaseGrant(ttl_ms=70000).lease
    assert kv.Put(key=p + b"1", lease=lease).lease == kv.Add(key=p + b"2", by=1, lease=lease).lease == lease
    got = kv.Get(key=p + b"1")
    assert (got.lease, got.created, got.writes) == (lease, got.version, 1)
    assert kv.LeaseRenew(lease=lease).ttl_ms == 60000
    shown = kv.LeaseShow(lease=lease, limit=1)
    assert shown.lease.lease == lease and 0 < shown.lease.remaining_ms <= shown.lease.ttl_ms == 60000
    assert [k.key for k in [*shown.keys, *kv.LeaseShow(lease=lease, cursor=shown.next).keys]] == [p + b"1", p + b"2"]
    page = kv.LeaseList(limit=1)
    assert [one.lease for one in [*page.leases, *kv.LeaseList(cursor=page.next).leases]] == [lease, spare]
    assert [kv.LeaseRevoke(lease=one).deleted for one in (lease, spare)] == [2, 0]
    for call in kv.LeaseRenew, kv.LeaseShow, kv.LeaseRevoke:
        assert fails(Status.NOT_FOUND, call, lease=lease)["raftkv-error"] == "lease_unknown"


def locks(kv, p):
    lock = dict(key=p + b"lock", if_absent=True, ttl_ms=60000)
    held = kv.Put(**lock, wait_ms=0)
    assert fails(Status.ABORTED, kv.Put, **lock, wait_ms=0)["raftkv-version"] == str(held.version)

    def waiters():
        return kv.LeaseShow(lease=held.lease).keys[0].waiters

    leaving, staying = (kv.stubs["Put"].future(pb.PutRequest(**lock, wait_ms=600000)) for _ in range(2))
    eventually(lambda: waiters() == 2)
    leaving.cancel()
    eventually(lambda: waiters() == 1)
    fences = [dict(key=p + b"none"), dict(key=lock["key"], version=held.version)]
    kv.Put(key=p + b"data", fences=fences)
    assert kv.Delete(key=lock["key"], fences=fences).deleted
    after = staying.result(timeout=20)
    for call, fields in ((kv.Put, dict(key=p)), (kv.Delete, dict(key=p)), (kv.Add, dict(key=p)),
                         (kv.Txn, dict(then_ops=[put(p)])), (kv.DeleteRange, dict(prefix=p)),
                         (kv.LeaseGrant, dict(ttl_ms=1000)), (kv.LeaseRevoke, dict(lease=after.lease))):
        assert fails(Status.ABORTED, call, fences=fences, **fields)["raftkv-found"] == "fence[1]=%d" % after.version
    kv.LeaseRevoke(lease=after.lease)


def watches(kv, p):
    start = kv.Txn(then_ops=[put(p + b"b", b"1"), put(p + b"a", b"2")]).version
    live, whole = kv.Watch(prefix=p, before=True), versions(kv.Watch(prefix=p, from_version=0, keys_only=True))
    assert next(live).next == start + 1
    last, state = next(whole)
    assert last.initial and last.next == last.index + 1 > start
    assert [(e.key, e.value, e.version) for e in state] == [(p + b"a", b"", start), (p + b"b", b"", start)]
    changed = kv.Txn(then_ops=[put(p + b"a", b"3"), dict(op=pb.DELETE, key=p + b"b")]).version
    message = next(live)
    assert (message.next, message.partial, message.initial) == (changed + 1, False, False)
    assert [(e.op, e.value, e.writes, e.before.value) for e in message.events] == [
        (pb.PUT, b"3", 2, b"2"), (pb.DELETE, b"", 0, b"1")]
    last, events = next(whole)
    assert not last.initial and [(e.version, e.HasField("before")) for e in events] == [(changed, False)] * 2
    past = list(kv.Watch(key=p + b"b", from_version=start, wait_ms=0))
    assert [e.version for m in past for e in m.events] == [start, changed] and past[-1].next > changed
    assert [(m.initial, e) for m, e in versions(kv.Watch(key=p, from_version=0, wait_ms=0))] == [(True, [])]
    live.cancel()


BAD = [
    ("Put", dict(key=b"k", wait_ms=1, ttl_ms=1000), "wait_ms needs if_absent"),
    ("Put", dict(key=b"k", wait_ms=600001, ttl_ms=1000, if_absent=True), "'wait' must be at most"),
    ("Put", dict(key=b"k", ttl_ms=1), "'ttl'"),
    ("Put", dict(key=b"k", since=1), "since needs"),
    ("Put", dict(key=b"k", client="c", seq=1, since=2**53), "since="),
    ("Put", dict(key=b"k", fences=[dict(key=b"f"), dict(version=1)]), "fence[1]: the key is empty"),
    ("Get", dict(key=b"k", at=1, at_now=True), "at and at_now"),
    ("Get", dict(key=b"k", at=2**64 - 1), "at="),
    ("Scan", dict(count=True, limit=1), "limit"),
    ("Txn", dict(), "nothing in"),
    ("Txn", dict(if_all=[dict(key=b"k")]), "if[0]: set exactly one"),
    ("Txn", dict(then_ops=[get(b"k"), dict(key=b"k")]), "then[1]: op"),
    ("Txn", dict(then_ops=[put(b"k"), put(b"k")]), "then[1]"),
    ("Txn", dict(else_ops=[put(b"k", by=1)]), "else[0]: by"),
    ("Txn", dict(then_ops=[dict(op=pb.GET, key=b"k", value=b"v")]), "then[0]: value"),
    ("Txn", dict(then_ops=[dict(op=pb.DELETE, key=b"k", lease=1)]), "then[0]: ttl_ms and lease"),
    ("Txn", dict(else_ops=[get(b"k")], else_nothing=True), "else_nothing"),
    ("Txn", dict(then_ops=[put(b"k")], consistency=pb.STALE), "consistency"),
    ("DeleteRange", dict(), "'prefix'"),
    ("DeleteRange", dict(prefix=b""), "'prefix'"),
    ("DeleteRange", dict(prefix=b"", end=b"z"), "'prefix'"),
    ("LeaseGrant", dict(), "'ttl'"),
    ("LeaseRenew", dict(), "'lease'"),
    ("LeaseList", dict(cursor="x"), "'cursor'"),
    ("Watch", dict(key=b""), "key:"),
    ("Watch", dict(key=b"k", prefix=b"p"), "prefix"),
    ("Watch", dict(from_version=2**53), "from_version"),
    ("Watch", dict(wait_ms=2**64 - 1), "wait_ms"),
]


def refusals(kv):
    cases = [(name, METHODS[name][0](**fields).SerializeToString(), {}, text) for name, fields, text in BAD]
    cases += [("Put", b"\x0a\x01k\x78\x01", {}, "(fences)"), ("Put", b"\x0a\x01k", {"raftkv-if": "k=1"}, "fences")]
    for name, message, metadata, text in cases:
        try:
            kv.channel.unary_unary("/raftkv.v1.RaftKVService/" + name)(message, 20, list(metadata.items()))
            raise AssertionError("accepted: " + text)
        except grpc.RpcError as error:
            assert error.code() == Status.INVALID_ARGUMENT and text in error.details(), (text, error)
    fails(Status.RESOURCE_EXHAUSTED, kv.Txn, then_ops=[get(b"k")] * 1025)
    fails(Status.RESOURCE_EXHAUSTED, kv.Put, key=b"k", fences=[dict(key=b"f")] * 17)


def coordination(*addresses):
    for i, address in enumerate(addresses):
        kv = Client(address)
        for check in transactions, leases, locks, watches:
            check(kv, b"%s%d/" % (check.__name__.encode(), i))
        refusals(kv)
    assert kv.GetClusterStatus().format == 7
    brief = kv.Put(key=b"brief", ttl_ms=1000)
    assert kv.GetNodeInfo().index > 0
    # The deadline shortens the wait, so that the client still learns the outcome.
    kv.Put(key=b"taken")
    fails(Status.ABORTED, kv.Put, key=b"taken", if_absent=True, ttl_ms=1000, wait_ms=60000, timeout=3)
    ended = next(versions(kv.Watch(key=b"brief", from_version=brief.version + 1)))[1][0]
    assert (ended.op, ended.expired) == (pb.DELETE, True)
    assert kv.DeleteRange(start=b"\0").deleted > 0 and kv.Scan(count=True).count == 0


def flow(address, url, pid):
    def metric(name):
        with urllib.request.urlopen(url + "/metrics") as reply:
            return float(re.search(r"^%s (\S+)" % name, reply.read().decode(), re.M)[1])

    kv = Client(address)
    values = {b"big/%d" % i: bytes([i]) * MIB for i in range(6)}
    values.update({b"big/s%03d" % i: b"%d" % i * 500 for i in range(500)})
    first = kv.Txn(then_ops=[put(k, v) for k, v in values.items() if len(v) < MIB or k == b"big/0"]).version
    for key in list(values)[1:6]:
        kv.Put(key=key, value=values[key])
    state = next(versions(kv.Watch(prefix=b"big/", from_version=0)))[1]
    assert [(e.key, e.value) for e in state] == sorted(values.items())
    last = kv.DeleteRange(prefix=b"big/").version
    parts = [m for m in kv.Watch(prefix=b"big/", from_version=last, before=True, wait_ms=0) if m.events or m.partial]
    assert [(e.key, e.before.value) for m in parts for e in m.events] == sorted(values.items())
    assert len(parts) > 6 and all(m.partial and m.next == last for m in parts[:-1])
    one = [m for m in kv.Watch(key=b"big/1", from_version=first, wait_ms=0) if m.events][0]
    assert not one.partial and one.events[0].value == values[b"big/1"] and one.next == one.events[0].version + 1
    eventually(lambda: metric("raftkv_watches") == 0)

    # This client never opens its window, so the node must not produce the 20 times 14 MiB.
    sent = metric("raftkv_bytes_sent_total")
    stuck = Frames(address)
    streams = [stuck.call("Watch", prefix=b"big/", from_version=first, before=True) for _ in range(20)]
    stuck.until(HEADERS, 20)
    assert len(list(versions(kv.Watch(prefix=b"big/", from_version=first, keys_only=True, wait_ms=0)))) == 7
    assert metric("raftkv_bytes_sent_total") - sent < 10 * MIB and metric("raftkv_watches") == 20
    for stream in streams[:10]:
        stuck.send(RESET, stream, (8).to_bytes(4, "big"))
    stuck.settle()
    assert metric("raftkv_watches") == 10
    stuck.file.close()
    eventually(lambda: metric("raftkv_watches") == 0)

    idle = kv.Watch()
    next(idle)
    os.kill(int(pid), signal.SIGTERM)
    assert fails(Status.UNAVAILABLE, list, idle)["raftkv-error"] == "shutting_down"


def no_room(address):
    """Unread responses fill the connection's share, after which the listener would repeat a read."""
    kv = Client(address)
    kv.Put(key=b"large", value=bytes(MIB))
    stuck = Frames(address)
    for _ in range(136):
        stuck.call("Txn", then_ops=[dict(op=pb.ADD, key=b"n", by=1), get(b"large")])
        stuck.until(HEADERS)
    assert kv.Get(key=b"n").value == b"136"


def indexes(address):
    kv = Client(address)
    kv.Txn(then_ops=[put(b"u/%d" % i, b'{"age":%d,"tags":["","t%d"]}' % (-i, i % 2)) for i in range(5)])
    age = dict(name="age", prefix=b"u/", path="/age", type=pb.INDEX_NUMBER)
    made = kv.IndexCreate(**age, client="indexes", seq=1)
    assert made.changed and made.id == made.version and kv.IndexCreate(**age, client="indexes", seq=1).replayed
    assert not kv.IndexCreate(**age).changed
    assert fails(Status.ALREADY_EXISTS, kv.IndexCreate, name="age")["raftkv-error"] == "index_exists"
    for bad in dict(name=""), dict(name="x", path="age"), dict(name="x", type=2):
        fails(Status.INVALID_ARGUMENT, kv.IndexCreate, **bad)
    kv.IndexCreate(name="tags", path="/tags")
    assert list(kv.IndexList(name="age").indexes) == [pb.Index(**age, id=made.id, state=pb.INDEX_READY, done=5)]
    assert [index.name for index in kv.IndexList().indexes] == ["age", "tags"]

    def found(**fields):
        return b" ".join(item.key for item in kv.Scan(**fields).items)

    assert found(index="age", gt="-3", lte="-1.0") == b"u/2 u/1" and found(index="age", gte="-1", lt="0") == b"u/1"
    assert found(index="tags", eq="t1", reverse=True) == b"u/3 u/1"
    assert kv.Scan(index="tags", eq="", count=True).count == 5 and found(index="tags", lt="") == b""
    assert found(cursor=kv.Scan(index="age", limit=3).next) == b"u/1 u/0"
    for bad in dict(index="age", eq="old"), dict(eq="t1"), dict(index="age", prefix=b"u/"):
        fails(Status.INVALID_ARGUMENT, kv.Scan, **bad)
    assert kv.IndexDrop(name="age").id == made.id
    for call, field in (kv.IndexDrop, "name"), (kv.IndexList, "name"), (kv.Scan, "index"):
        fails(Status.NOT_FOUND, call, **{field: "age"})


globals()[sys.argv[1]](*sys.argv[2:])
