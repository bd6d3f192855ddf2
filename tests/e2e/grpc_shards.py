"""gRPC in a sharded store: grpc_shards.py FIRST SECOND SECOND_URL (see api_shards.bats).

The second shard has received the keys from m on, of which there was one.
"""
import json
import sys
import urllib.request

import grpc

from grpc_calls import Client


def refused(call, status, code):
    """Returns the trailers."""
    try:
        call()
    except grpc.RpcError as error:
        trailers = dict(error.trailing_metadata())
        assert (error.code(), trailers["raftkv-error"]) == (status, code), error
        return trailers
    raise AssertionError(f"not refused with {code}")


def agrees(message, fields):
    """Compares a message with the JSON that it stands for."""
    for name, wanted in fields.items():
        value = getattr(message, name)
        if isinstance(wanted, dict):
            agrees(value, wanted)
        elif name in ("ranges", "clusters"):
            for pair in zip(value, wanted, strict=True):
                agrees(*pair)
        elif name != "version":  # which advances meanwhile
            assert (value.decode() if isinstance(value, bytes) else value) == wanted, (name, message)


def main(first_address, second_address, second_url):
    first, second = Client(first_address), Client(second_address)
    shards = second.GetShards()
    with urllib.request.urlopen(f"{second_url}/shards") as answer:
        agrees(shards, json.load(answer))
    assert [(r.start, r.end) for r in shards.ranges] == [(b"", b"m"), (b"m", b"")], shards
    assert (shards.move.outcome, shards.move.copied) == ("done", 1) and shards.version >= shards.ranges[1].epoch, shards

    first.Put(key=b"x", value=b"1", lease=first.LeaseGrant(ttl_ms=60000, key=b"x").lease)
    assert second.Get(key=b"x").value == b"1"
    refused(lambda: first.Put(key=b"x", lease=first.LeaseGrant(ttl_ms=60000).lease),
            grpc.StatusCode.FAILED_PRECONDITION, "cross_shard")
    trailers = refused(lambda: list(first.Watch(prefix=b"x")), grpc.StatusCode.UNAVAILABLE, "wrong_shard")
    assert trailers["raftkv-owner"] == shards.cluster, trailers


if __name__ == "__main__":
    main(*sys.argv[1:])
