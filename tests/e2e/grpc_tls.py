# What a gRPC client sees of a node with --tls-client-ca and --open-health: grpc_tls.py ADDRESS (see tls.bats). The
# certificates and raftkv_pb2 are in the current directory.
import pathlib
import sys

import grpc

import raftkv_pb2 as pb

address = sys.argv[1]
Code = grpc.StatusCode


def channel(who):
    files = ["ca.crt"] + ([who + ".key", who + ".crt"] if who else [])
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(*(pathlib.Path(f).read_bytes() for f in files)))


def put(through, value):
    request = pb.PutRequest(key=b"who", value=value)
    through.unary_unary("/raftkv.v1.RaftKVService/Put")(request.SerializeToString(), timeout=20)


def refused(through, code, text):
    try:
        put(through, b"somebody else")
    except grpc.RpcError as error:
        assert error.code() == code and text in error.details(), error
        assert dict(error.trailing_metadata())["raftkv-outcome"] == "not_applied", error
    else:
        raise AssertionError("not refused: " + text)


put(channel("alice"), b"alice")
refused(channel(None), Code.UNAUTHENTICATED, "no certificate")
refused(channel("stranger"), Code.UNAUTHENTICATED, "wrong authority")
refused(channel("expired"), Code.UNAUTHENTICATED, "expired")
refused(channel("far"), Code.PERMISSION_DENIED, "wrong name")
refused(grpc.insecure_channel(address), Code.INVALID_ARGUMENT, "requires TLS")


def services(through):
    ask = through.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
    try:
        return next(ask(iter([b"\x3a\x00"]), timeout=20))
    except grpc.RpcError as error:
        return error.code()


assert b"raftkv.v1.RaftKVService" in services(channel("alice"))
assert services(channel(None)) == Code.UNAUTHENTICATED  # --open-health does not open reflection
serving = b"\x08\x01"
assert channel(None).unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=20) == serving
