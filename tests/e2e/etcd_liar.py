"""A gRPC proxy that passes etcd's API on to a store, and tells one kind of lie. Usage: etcd_liar.py ADDRESS LIE

It prints its own address. Every seventh write, or reply with events, is affected:
  timeout    the write is applied, and answered with "request timed out"; this is no lie
  no-leader  the write is applied, and answered with "no leader"
  lost       the reply with events is withheld
A Put that arrives a second time is reported with the line "repeated".
"""
import itertools
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc
from etcd3.etcdrpc import rpc_pb2

store = grpc.insecure_channel(sys.argv[1], options=[("grpc.enable_http_proxy", 0)])
lie = sys.argv[2]
ERRORS = {"timeout": "etcdserver: request timed out", "no-leader": "etcdserver: no leader"}
turns = itertools.count(1)
puts = set()


def writes(method, request):
    if method.endswith("/Txn"):
        return any(op.HasField("request_put") for op in rpc_pb2.TxnRequest.FromString(request).success)
    return method.endswith("/Put")


def relay(method, requests, context):
    request = next(requests)
    if method.endswith("/Put"):
        if request in puts:
            print("repeated", flush=True)
        puts.add(request)
    call = store.stream_stream(method)(iter([request]))
    context.add_callback(call.cancel)
    try:
        for reply in call:
            if lie in ERRORS and writes(method, request) and next(turns) % 7 == 0:
                context.abort(grpc.StatusCode.UNAVAILABLE, ERRORS[lie])
            has_events = method.endswith("/Watch") and rpc_pb2.WatchResponse.FromString(reply).events
            if not (lie == "lost" and has_events and next(turns) % 7 == 0):
                yield reply
    except grpc.RpcError as error:
        context.abort(error.code(), error.details())


class Proxy(grpc.GenericRpcHandler):
    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(lambda *call: relay(details.method, *call))


server = grpc.server(ThreadPoolExecutor(32), handlers=[Proxy()])
port = server.add_insecure_port("127.0.0.1:0")
server.start()
print(f"127.0.0.1:{port}", flush=True)
server.wait_for_termination()
