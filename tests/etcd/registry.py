#!/usr/bin/python3 -B
"""Fills an etcd like a service registry, and keeps its leases alive: registry.py ADDRESS COUNT:TTL...

Each key has a revision and a lease of its own, or no lease if the TTL is 0. The order of their creation is not that of
their names. The program prints "filled" when all keys exist.
"""
import itertools
import subprocess
import sys
import threading
import time

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from etcd3.etcdrpc import rpc_pb2_grpc as stubs

AT_ONCE = 200
channel = grpc.insecure_channel(sys.argv[1], [("grpc.enable_http_proxy", 0)])
kv, leases = stubs.KVStub(channel), stubs.LeaseStub(channel)


def call_all(method, requests):
    for call in [method.future(request, timeout=60) for request in requests]:
        call.result()


def renewal(lease):
    message = pb.LeaseKeepAliveRequest(ID=lease).SerializeToString()
    return len(message).to_bytes(5, "big") + message


def keep_alive(renewals, ttl):
    """curl sends the renewals in one piece, which takes a small part of the CPU time that Python's gRPC would."""
    command = ["curl", "-s", "--noproxy", "*", "--max-time", str(ttl), "--http2-prior-knowledge", "-o", "/dev/null",
               "-H", "Content-Type: application/grpc", "--data-binary", "@-",
               f"http://{sys.argv[1]}/etcdserverpb.Lease/LeaseKeepAlive"]
    while True:  # A slow round must not delay the next one.
        time.sleep(ttl / 3)
        body = b"".join(renewals)
        threading.Thread(target=subprocess.run, args=(command,), kwargs={"input": body}, daemon=True).start()


def main():
    numbers = itertools.count(1)
    for count, ttl in (map(int, group.split(":")) for group in sys.argv[2:]):
        group, renewals = list(itertools.islice(numbers, count)), []
        if ttl:
            threading.Thread(target=keep_alive, args=(renewals, ttl), daemon=True).start()
        for ids in (group[i:i + AT_ONCE] for i in range(0, count, AT_ONCE)):
            call_all(leases.LeaseGrant, (pb.LeaseGrantRequest(ID=i, TTL=ttl) for i in ids if ttl))
            renewals.extend(map(renewal, ids))
            call_all(kv.Put, (pb.PutRequest(key=b"services/%d/%d" % (i % 7, i), value=b"up", lease=i if ttl else 0)
                              for i in ids))
    print("filled", flush=True)
    threading.Event().wait()


main()
