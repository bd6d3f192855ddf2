"""Calls that must pass a crowd of others: turns.py HTTP_PORT ETCD_PORT. It needs the keys of large_delete.bats."""
import json
import sys

from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from raw_calls import RESET, Channel, ask, field, frame, message

HTTP, ETCD = map(int, sys.argv[1:3])
KV, KEEP_ALIVE = "/etcdserverpb.KV/", "/etcdserverpb.Lease/LeaseKeepAlive"
SOME, ALL = b"dir/12", b"dir0"  # the ends of spans within and beyond the bounds of a trial
PUT = KV + "Put", field(1, b"put")


def version(key):
    return json.loads(ask(HTTP, "GET", "/kv/" + key)[1])["version"]


def now():
    return json.loads(ask(HTTP, "PUT", "/kv/now")[1])["version"]


def txn(end):
    all_exist = field(1, 1) + field(3, b"dir/") + field(4, 0) + field(64, end)
    return KV + "Txn", field(1, all_exist) + field(2, field(2, field(1, b"last")))


def frames(channel, calls):
    return b"".join(channel.frames(method, message(body), timeout="60S") for method, body in calls)


def burst(calls):
    """Sends them in one packet. All must succeed."""
    channel = Channel(ETCD)
    channel.socket.sendall(frames(channel, calls))
    while len(channel.ended) < len(calls):
        channel.read()
    assert len(channel.data) == len(calls), len(channel.data)


def put_passes_scans():
    first = now()
    burst([txn(SOME)] * 80 + [PUT])
    assert version("put") - first < version("last") - version("put")


def large_ones_have_one_trial():
    first = now()
    burst([txn(ALL)] * 10)
    assert version("last") - first < 3 * 10


def cancelled_ones_leave_the_queue():
    first, channel = now(), Channel(ETCD)
    calls = frames(channel, [txn(SOME)] * 60)
    channel.socket.sendall(calls + b"".join(frame(RESET, stream, bytes(4)) for stream in range(1, 120, 2)))
    channel.open_calls()
    burst([txn(SOME)])
    assert version("last") - first < 60


def renewals_pass_a_flood():
    """Counts the entries that a connection with 100 streams gets in while one with a single stream is served."""
    renewal = message(field(1, int(json.loads(ask(HTTP, "POST", "/leases", b'{"ttl":"10m"}')[1])["lease"])))
    flood, renewer = Channel(ETCD), Channel(ETCD)
    flood.begin(KEEP_ALIVE, renewal * 300, count=100)
    stream = renewer.begin(KEEP_ALIVE, renewal * 600)
    while stream not in renewer.ended:
        renewer.read()
    revisions = [fields(fields(body)[1])[3] for body in messages(renewer.data[stream])]
    assert len(revisions) == 600 and max(revisions) - min(revisions) < 10 * 600, revisions[::50]


def messages(data):
    while data:
        yield data[5:5 + data[4]]
        data = data[5 + data[4]:]


def fields(body):
    return {each.field_number: each.data for each in UnknownFieldSet(Empty.FromString(body))}


put_passes_scans()
large_ones_have_one_trial()
cancelled_ones_leave_the_queue()
renewals_pass_a_flood()
