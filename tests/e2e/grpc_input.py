"""Checks that a gRPC call is understood as it was meant, or refused: grpc_input.py CHECK ADDRESS (see input.bats)."""

import sys

import grpc

import raftkv_pb2 as pb

check, address = sys.argv[1:]
channel = grpc.insecure_channel(address)


def method(name, response):
    return channel.unary_unary("/raftkv.v1.RaftKVService/" + name, lambda request: request.SerializeToString(),
                               response.FromString)


put, get = method("Put", pb.PutResponse), method("Get", pb.GetResponse)
health = channel.unary_unary("/grpc.health.v1.Health/Check")


def refusal(call, request, *metadata):
    try:
        call(request, metadata=metadata, timeout=20)
    except grpc.RpcError as error:
        trailers = dict(error.trailing_metadata())
        return error.code().name, trailers["raftkv-error"], trailers.get("raftkv-outcome")
    raise AssertionError(f"accepted with {metadata}")


def metadata():
    cluster = method("GetClusterStatus", pb.ClusterStatus)(pb.Empty(), timeout=20).cluster
    ours, write, read = ("raftkv-cluster", cluster), pb.PutRequest(key=b"pinned"), pb.GetRequest(key=b"pinned")
    for other in "0" * 32, cluster + "0" * 100, "":
        theirs = ("raftkv-cluster", other)
        assert refusal(put, write, theirs) == ("FAILED_PRECONDITION", "wrong_cluster", "not_applied")
        assert refusal(get, read, theirs) == ("FAILED_PRECONDITION", "wrong_cluster", None)
        assert refusal(health, b"", theirs) == ("FAILED_PRECONDITION", "wrong_cluster", None)
    for wrong in ours, ("raftkv-client", "c"), ("raftkv-seq", "1"):
        assert refusal(put, write, ours, wrong) == ("INVALID_ARGUMENT", "bad_request", "not_applied")
    assert not get(read, metadata=[ours], timeout=20).found
    assert put(write, metadata=[ours], timeout=20).version
    assert health(b"", metadata=[ours], timeout=20)


def many_large_reads():
    """Together the answers are larger than the memory that a node has for them."""
    value = bytes(range(256)) * 3600
    put(pb.PutRequest(key=b"large", value=value), timeout=20)
    calls = [get.future(pb.GetRequest(key=b"large"), timeout=120) for _ in range(400)]
    while calls:
        assert calls.pop().result().value == value


globals()[check]()
