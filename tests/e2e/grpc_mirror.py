"""gRPC across the switch of a mirror: grpc_mirror.py SOURCE STANDBY SOURCE_URL (see api_mirror.bats).

The source has the key a, and the standby has copied it.
"""
import sys
import urllib.request

import grpc

import raftkv_pb2 as pb
from grpc_calls import Client

SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
PRIMARY = b"\x0a\x07primary"


def refused(call, **fields):
    """Returns the trailers."""
    try:
        call(**fields)
    except grpc.RpcError as error:
        trailers = dict(error.trailing_metadata())
        assert (error.code(), trailers["raftkv-error"]) == (grpc.StatusCode.UNAVAILABLE, "standby"), error
        return trailers
    raise AssertionError(f"accepted: {fields}")


def main(source_address, standby_address, source_url):
    source, standby = Client(source_address), Client(standby_address)
    status = standby.GetMirrorStatus()
    assert (status.role, status.partner_role, status.urls) == ("standby", "source", [source_url]), status
    assert status.partner == source.GetClusterStatus().cluster and status.cluster == source.GetMirrorStatus().partner

    assert standby.Get(key=b"a", consistency=pb.STALE).value == b"1"
    assert refused(standby.Get, key=b"a")["raftkv-primary"] == source_url
    assert refused(standby.Put, key=b"a")["raftkv-outcome"] == "not_applied"
    refused(standby.LeaseGrant, ttl_ms=60000)
    refused(lambda: list(standby.Watch()))

    assert standby.channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=20) == SERVING
    assert standby.channel.unary_unary("/grpc.health.v1.Health/Check")(PRIMARY, timeout=20) == NOT_SERVING
    health = [c.channel.unary_stream("/grpc.health.v1.Health/Watch")(PRIMARY, timeout=60) for c in (source, standby)]
    assert [next(stream) for stream in health] == [SERVING, NOT_SERVING]
    watch = source.Watch(timeout=60)
    next(watch)

    request = urllib.request.Request(f"{source_url}/mirror/switch", b"{}", {"Content-Type": "application/json"})
    urllib.request.urlopen(request).close()
    refused(lambda: list(watch))
    assert [next(stream) for stream in health] == [NOT_SERVING, SERVING]
    standby.Put(key=b"a")


if __name__ == "__main__":
    main(*sys.argv[1:])
