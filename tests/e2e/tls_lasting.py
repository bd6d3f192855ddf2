"""Lasting calls of all APIs end with their certificate: tls_lasting.py HTTP_PORT GRPC_PORT ETCD_PORT (see tls.bats).

The node trusts the clients of clients.crt, from which this program removes the authority of "stranger".
"""
import concurrent.futures
import contextlib
import http.client
import pathlib
import queue
import shutil
import ssl
import sys

import grpc

http_port, grpc_port, etcd_port = map(int, sys.argv[1:])
KEY, PATIENCE = b"\x0a\x01k", 90


def send(who, port, method, path, body=None):
    context = ssl.create_default_context(cafile="ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(who + ".crt", who + ".key")
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=PATIENCE)
    connection.request(method, path, body, {"Accept": "application/x-ndjson"})
    return connection


def stream(who, port, method, request, ends):
    files = (pathlib.Path(name).read_bytes() for name in ("ca.crt", who + ".key", who + ".crt"))
    channel, requests = grpc.secure_channel(f"127.0.0.1:{port}", grpc.ssl_channel_credentials(*files)), queue.Queue()
    for item in [request] + [None] * ends:
        requests.put(item)
    yield from channel.stream_stream(method)(iter(requests.get, None), timeout=PATIENCE)


def watches(who):
    calls = [send(who, http_port, "GET", "/watch?key=k").getresponse(),
             send(who, etcd_port, "POST", "/v3/watch", '{"create_request": {"key": "aw=="}}').getresponse(),
             stream(who, grpc_port, "/raftkv.v1.RaftKVService/Watch", KEY, True),
             stream(who, etcd_port, "/etcdserverpb.Watch/Watch", b"\x0a\x03" + KEY, False)]
    assert calls[0].status == calls[1].status == 200 and all(next(call) for call in calls[1:])
    return calls


def await_end(call):
    try:
        with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
            list(call)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE, error


def polled(connection):
    yield connection.getresponse()
    raise AssertionError("a waiting request was answered")


poll = send("stranger", http_port, "GET", "/kv/k?consistency=stale&min_index=999999&timeout=60s")
withdrawn, kept = watches("stranger") + [polled(poll)], watches("alice")
shutil.copy("ca.crt", "clients.crt")
list(concurrent.futures.ThreadPoolExecutor().map(await_end, withdrawn, timeout=PATIENCE))
assert send("alice", http_port, "PUT", "/kv/k", "afterwards").getresponse().status == 200
for call in kept:
    assert any(b"afterwards" in event or b"YWZ0ZXJ3YXJk" in event for event in call)
