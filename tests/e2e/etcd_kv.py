"""The checks of etcd_kv.bats: etcd_kv.py CHECK NODE…, each ETCD_ADDRESS=HTTP_URL, the leader first."""
import concurrent.futures
import contextlib
import json
import os
import sys
import time
import urllib.request

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

Code = grpc.StatusCode
STEMS = {"Compact": "Compaction"}
MIB = 1 << 20
WAIT = int(os.environ.get("E2E_WAIT_SECONDS", 30))


class Node:
    def __init__(self, argument):
        address, self.url = argument.split("=")
        self.channel = grpc.insecure_channel(
            address, [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)])

    def raw(self, method, wire, timeout=2 * WAIT):
        return self.channel.unary_unary("/etcdserverpb.KV/" + method)(wire, timeout=timeout)

    def __getattr__(self, method):
        def call(timeout=2 * WAIT, **fields):
            stem = STEMS.get(method, method)
            wire = getattr(pb, stem + "Request")(**fields).SerializeToString()
            return getattr(pb, stem + "Response").FromString(self.raw(method, wire, timeout))
        return call

    def http(self, method, path, body=None):
        request = urllib.request.Request(self.url + path, body, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as reply:
            return reply.read()

    def fill(self, keys, value=lambda key: b"v"):
        for at in range(0, len(keys), 128):
            self.Txn(success=[put(key, value=value(key)) for key in keys[at:at + 128]])

    @contextlib.contextmanager
    def silent_to(self, peer):
        self.http("POST", "/faults", json.dumps({"kind": "drop", "peer": peer}).encode())
        try:
            yield
        finally:
            self.http("DELETE", "/faults")


def put(key, **fields):
    return {"request_put": {"key": key, **fields}}


def get(key, **fields):
    return {"request_range": {"key": key, **fields}}


def prefix(text):
    return {"key": text + b"/", "range_end": text + b"0"}


def error_of(call, *arguments, **fields):
    try:
        call(*arguments, **fields)
    except grpc.RpcError as error:
        return error.code(), error.details()
    return Code.OK, ""


def refused(code, text, call, *arguments, **fields):
    found = error_of(call, *arguments, **fields)
    assert found[0] == code and text in found[1], found


def eventually(holds):
    until = time.monotonic() + WAIT
    while not holds():
        assert time.monotonic() < until, "the condition did not come to hold"
        time.sleep(0.02)


def both_apis(leader, follower, _):
    written = follower.Put(key=b"both", value=b"one").header.revision
    assert json.loads(leader.http("GET", "/kv/both?consistency=linearizable"))["version"] == written
    for value in b"two", b"three":  # The second read of each value comes from the read cache.
        version = json.loads(leader.http("PUT", "/kv/both", value))["version"]
        for _ in range(2):
            reply = follower.Range(key=b"both")
            (kv,) = reply.kvs
            assert (kv.value, kv.create_revision, kv.mod_revision) == (value, written, version), reply
            assert reply.header.revision >= version and reply.count == 1
    past = follower.Range(key=b"both", revision=written)
    assert past.kvs[0].value == b"one" and past.header.revision >= version
    leader.Txn(success=[{"request_txn": {"success": [{"request_delete_range": {"key": b"both"}}]}}])
    assert follower.Range(key=b"both").count == 0
    leader.Compact(revision=version)
    refused(Code.OUT_OF_RANGE, "has been compacted", follower.Range, key=b"both", revision=written)
    assert json.loads(follower.http("GET", f"/kv/both?at={written}"))["version"] == written


def limits(leader, follower, _):
    large = b"v" * (3 * MIB // 2 - 100)  # It exceeds --max-value-size.
    for node in leader, follower:
        node.Put(key=b"large", value=large)
        (result,) = node.Txn(success=[put(b"large", value=large, prev_kv=True)]).responses
        assert result.response_put.prev_kv.value == large
        refused(Code.INVALID_ARGUMENT, "request is too large", node.Put, key=b"large", value=large + b"v" * 100)
    assert follower.DeleteRange(key=b"large", prev_kv=True).prev_kvs[0].value == large

    longest = b"k" * 4096
    follower.Put(key=longest)
    refused(Code.INVALID_ARGUMENT, "at most 4096", follower.Put, key=longest + b"k")
    assert follower.Range(key=longest + b"k").count == follower.DeleteRange(key=longest + b"k").deleted == 0
    assert follower.Range(key=longest * 2, range_end=b"l").count == 0
    assert follower.DeleteRange(key=b"kk", range_end=longest * 2).deleted == 1

    def beside_64(count):
        return [get(b"a")] * 63 + [{"request_txn": {"success": [get(b"a")] * count}}]
    follower.Txn(success=beside_64(64))
    refused(Code.INVALID_ARGUMENT, "too many operations", follower.Txn, success=beside_64(65))
    for span in prefix(b"none"), {"key": b"none", "range_end": b"\0"}:
        follower.Txn(success=[get(**span)] * 16 + [get(b"z", range_end=b"a"), get(b"a", range_end=span["key"])])
        refused(Code.INVALID_ARGUMENT, "cover the same key", follower.Txn, compare=[span],
                failure=[{"request_txn": {"success": [{"request_delete_range": span}] * 16}}])
    follower.Txn(success=[{"request_delete_range": prefix(b"none%d" % i)} for i in range(128)])
    nested = {}
    for _ in range(32):
        nested = {"success": [{"request_txn": nested}]}
    follower.raw("Txn", pb.TxnRequest(**nested).SerializeToString())
    refused(Code.INVALID_ARGUMENT, "32 levels", follower.Txn, success=[{"request_txn": nested}])
    refused(Code.NOT_FOUND, "requested lease not found", follower.Put, key=b"a", lease=-1)
    refused(Code.INVALID_ARGUMENT, "invalid sort option", follower.Range, key=b"a", sort_target=9)
    refused(Code.INVALID_ARGUMENT, "unknown target", follower.Txn, compare=[{"key": b"a", "target": 9}])
    refused(Code.OUT_OF_RANGE, "future revision", follower.Compact, revision=2**63 - 1)
    for method in "Range", "Put", "DeleteRange", "Txn", "Compact":
        refused(Code.INVALID_ARGUMENT, "truncated", follower.raw, method, b"\x0a\x05k")


def many_keys(leader, follower, _):
    keys, span = [b"many/%05d" % i for i in range(10_100)], prefix(b"many")
    before = leader.Put(key=b"before").header.revision
    leader.fill(keys, lambda key: key[::-1])
    assert follower.Range(**span, revision=before).count == 0
    follower.Txn(success=[get(keys[0], range_end=keys[1000], revision=before)])
    _, past = follower.Txn(success=[put(b"before"), get(**span, revision=before)]).responses
    assert past.response_range.count == 0
    whole = follower.Range(**span)
    assert [kv.key for kv in whole.kvs] == keys and whole.count == len(keys) and not whole.more

    def listed(**options):
        reply = follower.Range(**span, **options)
        assert reply.count == len(keys) and reply.more == ("limit" in options)
        return [kv.key for kv in reply.kvs]
    by_value = sorted(keys, key=lambda key: key[::-1])
    assert listed(sort_order="DESCEND") == keys[::-1]
    assert listed(sort_order="DESCEND", limit=2) == keys[:-3:-1]
    assert listed(sort_target="VALUE", keys_only=True) == by_value
    assert listed(sort_target="VALUE", sort_order="DESCEND", limit=3000) == by_value[:-3001:-1]

    # Pages of one revision keep their counts while keys come and go, with and without a filter.
    for first, least in (0, 0), (2560, whole.kvs[2560].mod_revision):
        start, passed = span["key"], 0
        for at in range(first, len(keys), 1500):
            page = follower.Range(key=start, range_end=span["range_end"], limit=1500, min_mod_revision=least,
                                  revision=whole.header.revision)
            assert list(page.kvs) == whole.kvs[at:at + 1500]
            assert (page.count, page.more) == (len(keys) - passed, at + 1500 < len(keys)), (at, page.count)
            start, passed = page.kvs[-1].key + b"\0", at + 1500
            leader.Txn(success=[put(start), put(start + b"x"), {"request_delete_range": {"key": keys[-1 - at]}}])
            if at == 0:
                assert follower.Range(key=start, range_end=span["range_end"], count_only=True).count == len(keys) - 1499

    count = follower.Range(**span, count_only=True).count
    reply = follower.Txn(compare=[{**span, "result": "GREATER"}], success=[get(**span)])
    assert len(reply.responses[0].response_range.kvs) == count
    assert len(follower.DeleteRange(**span, prev_kv=True).prev_kvs) == count
    assert follower.Range(**span, count_only=True).count == 0


def own_writes(leader, follower, _):
    for node in (leader, follower) * 20:
        written = node.Put(key=b"own").header.revision
        assert node.Range(key=b"own", serializable=True).kvs[0].mod_revision == written
        written = node.Put(key=b"own").header.revision
        assert node.Txn(success=[get(b"own", serializable=True)]).header.revision >= written


def cut_off(leader, follower, _):
    """The nodes run with --read-mode stale."""
    leader.Put(key=b"cut", value=b"old")
    assert follower.Range(key=b"cut").kvs[0].value == b"old"
    with follower.silent_to("*"), leader.silent_to(json.loads(follower.http("GET", "/node"))["name"]):
        new = leader.Put(key=b"cut", value=b"new").header.revision
        assert follower.Range(key=b"cut", serializable=True).kvs[0].value == b"old"
        stale = follower.Txn(success=[get(b"cut", serializable=True)])
        assert stale.responses[0].response_range.kvs[0].value == b"old"
        for call, fields in ((follower.Range, {"key": b"cut"}), (follower.Range, prefix(b"cut")),
                             (follower.Range, {"key": b"cut", "serializable": True, "revision": new}),
                             (follower.Txn, {"success": [get(b"cut", serializable=True)], "failure": [get(b"cut")]}),
                             (follower.Txn, {"success": [get(b"cut", serializable=True, revision=new)]})):
            found = error_of(call, timeout=0.2, **fields)
            assert found[0] in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED), (fields, found)
    eventually(lambda: error_of(follower.Range, key=b"cut")[0] == Code.OK)
    assert follower.Range(key=b"cut", serializable=True, revision=new).kvs[0].value == b"new"
    refused(Code.OUT_OF_RANGE, "future revision", follower.Range, key=b"cut", serializable=True, revision=new + 10**6)


def no_quorum(leader, one, other):
    def first_error():
        while (found := error_of(leader.Put, key=b"lost", timeout=2))[0] == Code.OK:
            pass
        return found
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(first_error)
        eventually(lambda: leader.Range(key=b"lost").count)
        with one.silent_to("*"), other.silent_to("*"), leader.silent_to("*"):
            assert writer.result() == (Code.UNAVAILABLE, "etcdserver: request timed out"), writer.result()
            eventually(lambda: first_error() == (Code.UNAVAILABLE, "etcdserver: no leader"))


def burst(*nodes):
    """The write buffer has room for the worst case of only a few range deletes."""
    wire = pb.DeleteRangeRequest(**prefix(b"burst")).SerializeToString()
    calls = [nodes[0].channel.unary_unary("/etcdserverpb.KV/DeleteRange").future(wire) for _ in range(30)]
    assert [call.code() for call in calls] == [Code.OK] * 30


def deleted_since(node):
    span, before = prefix(b"gone"), node.Put(key=b"before").header.revision
    node.fill([b"gone/%04d" % i for i in range(3000)])
    node.DeleteRange(**span)
    reads = [get(**span, revision=before)] * 16
    eventually(lambda: "too much has changed" in error_of(node.Txn, success=reads)[1])  # It takes a flush.
    refused(Code.INVALID_ARGUMENT, "too much has changed", node.Txn, success=[put(b"after"), *reads])
    assert node.Range(key=b"after").count == node.Range(**span, revision=before).count == 0
    node.Txn(success=[put(b"after"), reads[0]], failure=[get(b"a", revision=before + 10**6)])
    assert node.Range(key=b"after").kvs[0].version == 1


def huge(node):
    value = b"v" * MIB
    for i in range(1030):
        eventually(lambda: error_of(node.Put, key=b"huge/%04d" % i, value=value)[0] == Code.OK)
    span = prefix(b"huge")
    refused(Code.INVALID_ARGUMENT, "exceed 1024 MiB", node.Range, **span)
    assert node.Range(**span, keys_only=True).count == node.Range(**span, limit=1).count == 1030
    with concurrent.futures.ThreadPoolExecutor() as pool:
        codes = {code for code, _ in pool.map(lambda _: error_of(node.Range, **span), range(4))}
    assert codes == {Code.RESOURCE_EXHAUSTED, Code.INVALID_ARGUMENT}, codes
    assert len(node.Range(**span, limit=300).kvs) == 300


if __name__ == "__main__":
    globals()[sys.argv[1]](*map(Node, sys.argv[2:]))
