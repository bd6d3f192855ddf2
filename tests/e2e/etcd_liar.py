"""A gRPC proxy that passes etcd's API on to a store, and tells one kind of lie. Usage: etcd_liar.py ADDRESS LIE

It prints its own address. The first two kinds affect the first write, and every seventh one after it:
  timeout    the write is applied, and answered with "request timed out"; this is no lie
  no-leader  the write is applied, and answered with "no leader"
  lost       the events of the first revision are withheld from all watchers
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
turns = itertools.count()
withheld = {}
puts = set()


def wrote(method, reply):
    if method.endswith("/Txn"):
        return any(op.HasField("response_put") for op in rpc_pb2.TxnResponse.FromString(reply).responses)
    return method.endswith("/Put")


def without_first_revision(reply):
    message = rpc_pb2.WatchResponse.FromString(reply)
    for event in list(message.events):
        if event.kv.mod_revision == withheld.setdefault("revision", event.kv.mod_revision):
            message.events.remove(event)
    return message.SerializeToString()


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
            if lie in ERRORS and wrote(method, reply) and next(turns) % 7 == 0:
                context.abort(grpc.StatusCode.UNAVAILABLE, ERRORS[lie])
            yield without_first_revision(reply) if lie == "lost" and method.endswith("/Watch") else reply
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
