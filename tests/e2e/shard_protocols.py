"""Calls to a store that is split at "m" (see shard_protocols.bats).

Usage: shard_protocols.py GRPC_ADDRESS_OF_THE_FIRST_SHARD URL_OF_THE_SECOND
"""
import http.client
import json
import struct
import sys

import grpc

import raftkv_pb2 as pb
from grpc_calls import Client, fails


def calls(kv):
    kv.Put(key=b"apple", value=b"1")
    version = kv.Put(key=b"pear\xff", value=b"\0").version
    got = kv.Get(key=b"pear\xff")
    assert (got.value, got.version) == (b"\0", version)
    assert kv.Scan(count=True).count == 2
    first = kv.Scan()
    assert [item.key for page in (first, kv.Scan(cursor=first.next)) for item in page.items] == [b"apple", b"pear\xff"]
    trailers = fails(grpc.StatusCode.FAILED_PRECONDITION, kv.Txn,
                     then_ops=[dict(op=pb.PUT, key=b"apple"), dict(op=pb.PUT, key=b"pear")])
    assert (trailers["raftkv-error"], trailers["raftkv-outcome"]) == ("cross_shard", "not_applied")
    lease = kv.LeaseGrant(ttl_ms=600000, key=b"plum").lease
    kv.Put(key=b"plum", lease=lease)
    kv.LeaseRevoke(lease=lease)
    assert not kv.Get(key=b"plum").found


def forwarded_delete(url, condition):
    """Returns the status of a request in the form of lib/server/shard/shard_codec.c."""
    def numbers(*values):
        return struct.pack(f"<{len(values)}Q", *values)

    connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=30)
    connection.request("GET", "/shards")
    cluster = json.load(connection.getresponse())["cluster"]
    body = numbers(1, 2, 5000, 0, 0, 0, 1, *[0] * 10, 2) + b"z" + numbers(*[0] * 6, condition, 0)
    connection.request("POST", "/forward/shard", body, {"RaftKV-Forwarded": "0" * 15 + "1", "RaftKV-Cluster": cluster})
    return connection.getresponse().status


calls(Client(sys.argv[1]))
NONE, ABSENT = 0, 2
assert [forwarded_delete(sys.argv[2], condition) for condition in (NONE, ABSENT)] == [200, 400]
