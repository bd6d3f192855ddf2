"""The checks of long_txn.bats: long_txn.py CHECK ADDRESS KEYS VALUE_BYTES [ARGUMENT]. The keys lie below "k/"."""
import base64
import http.client
import json
import os
import queue
import random
import sys

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

WAIT = min(60, 2 * int(os.environ.get("E2E_WAIT_SECONDS", 30)))
ORDERED = 65535  # so many events of a revision always have the order of their operations
ALL = {"key": b"k/", "range_end": b"k0"}


class Client:
    def __init__(self, address, count, value_bytes):
        self.address = address
        self.channel = grpc.insecure_channel(
            address, [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)])
        self.keys = [b"k/%07d" % i for i in range(int(count))]
        random.Random(1).shuffle(self.keys)
        self.value_bytes = int(value_bytes)

    def value(self, key):
        """A large one cannot be compressed."""
        return random.Random(key).randbytes(self.value_bytes) if self.value_bytes > 100 else key[-self.value_bytes:]

    def call(self, method, options=None, **fields):
        wire = getattr(pb, method + "Request")(**fields).SerializeToString()
        reply = self.channel.unary_unary("/etcdserverpb.KV/" + method)(
            wire, timeout=WAIT, wait_for_ready=True, **(options or {}))
        return getattr(pb, method + "Response").FromString(reply)

    def puts(self):
        return [{"request_put": {"key": key, "value": self.value(key)}} for key in self.keys]

    def unchanged_since(self, revision):
        return [{"key": key, "target": "MOD", "result": "LESS", "mod_revision": revision + 1} for key in self.keys]

    def events(self, revision):
        """Those of the first response that has any."""
        requests = queue.SimpleQueue()
        requests.put(pb.WatchRequest(create_request={**ALL, "start_revision": revision}).SerializeToString())
        stream = self.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None), timeout=WAIT)
        events = next(r.events for r in map(pb.WatchResponse.FromString, stream) if r.events or r.canceled)
        requests.put(None)
        stream.cancel()
        return events


def put(c):
    """Prints the revision."""
    response = c.call("Txn", compare=c.unchanged_since(0), success=c.puts())
    assert response.succeeded and len(response.responses) == len(c.keys)
    print(response.header.revision)


def outcome(c, puts, **options):
    try:
        c.call("Txn", options, success=puts)
    except grpc.RpcError as e:
        return f"{e.code().name}: {e.details()}"
    return "applied"


def refused(c, text):
    found = outcome(c, c.puts())
    assert text in found, found
    assert c.call("Range", **ALL, count_only=True).count == 0


def compared(c):
    """The transaction is as large as that of the puts, but only reads."""
    compare = [{"key": key, "target": "VALUE", "result": "EQUAL", "value": c.value(key)} for key in c.keys]
    assert not c.call("Txn", compare=compare).succeeded


def compressed(c, token=None):
    """Prints the outcome of puts whose values are zeros."""
    puts = [{"request_put": {"key": key, "value": bytes(c.value_bytes)}} for key in c.keys]
    print(outcome(c, puts, compression=grpc.Compression.Gzip, metadata=[("token", token)] if token else []))


def stored(c, revision):
    found = c.call("Range", **ALL, serializable=True).kvs
    assert [(kv.key, kv.mod_revision) for kv in found] == [(key, int(revision)) for key in sorted(c.keys)]
    assert all(kv.value == c.value(kv.key) for kv in found)


def watched(c, revision):
    events = c.events(int(revision))
    keys = [e.kv.key for e in events]
    assert {e.kv.mod_revision for e in events} == {int(revision)}
    assert sorted(keys) == sorted(c.keys) and keys[:ORDERED] == c.keys[:ORDERED]


def watched_in_json(c, revision):
    span = {name: base64.b64encode(key).decode() for name, key in ALL.items()}
    connection = http.client.HTTPConnection(c.address, timeout=WAIT)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {**span, "start_revision": revision}}))
    results = (json.loads(line)["result"] for line in connection.getresponse())
    result = next(r for r in results if not r.get("created"))
    assert "events" in result, result
    assert [base64.b64decode(e["kv"]["value"]) for e in result["events"]] == [c.value(key) for key in c.keys]


def delete(c, revision):
    """One comparison that fails prevents all deletes."""
    deletes = [{"request_delete_range": {"key": key, "prev_kv": True}} for key in c.keys]
    reads = [{"request_range": {"key": key}} for key in c.keys]
    compare = c.unchanged_since(int(revision))
    response = c.call("Txn", compare=[*compare[:-1], c.unchanged_since(0)[-1]], success=deletes, failure=reads)
    assert not response.succeeded
    assert [r.response_range.kvs[0].key for r in response.responses] == c.keys
    response = c.call("Txn", compare=compare, success=deletes)
    assert [r.response_delete_range.prev_kvs[0].value for r in response.responses] == [c.value(key) for key in c.keys]
    assert c.call("Range", **ALL, count_only=True).count == 0


if __name__ == "__main__":
    globals()[sys.argv[1]](Client(*sys.argv[2:5]), *sys.argv[5:])
