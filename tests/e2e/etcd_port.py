"""Clients of the etcd port's transport: etcd_port.py CHECK PORT [ARGUMENT...] (see etcd_port.bats)."""

import json
import os
import queue
import random
import signal
import socket
import struct
import sys
import time
import urllib.request

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

PORT = int(sys.argv[2])
WAIT = int(os.environ.get("E2E_WAIT_SECONDS", 30))
LEADER = [("hasleader", "true")]
channel = grpc.insecure_channel(f"127.0.0.1:{PORT}", [("grpc.max_receive_message_length", -1)])

# ---- gRPC


def encoded(request):
    return request if isinstance(request, bytes) else request.SerializeToString()


def call(method, request=b"", metadata=None):
    path = method if method.startswith("/") else "/etcdserverpb." + method
    return channel.unary_unary(path, encoded)(request, timeout=WAIT, metadata=metadata)


def refusal(action, *arguments):
    try:
        action(*arguments)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError("the call was accepted")


def duplex(method, requests, response=None, metadata=None):
    stub = channel.stream_stream("/etcdserverpb." + method, encoded, response and response.FromString)
    return stub(requests, timeout=4 * WAIT, metadata=metadata)


def watch(key, metadata=None):
    """Returns a watch whose client has not closed its side."""
    requests = queue.Queue()
    requests.put(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=key)))
    stream = duplex("Watch/Watch", iter(requests.get, None), pb.WatchResponse, metadata)
    assert next(stream).created
    return stream


def put(key, value=b"v"):
    return pb.PutResponse.FromString(call("KV/Put", pb.PutRequest(key=key, value=value)))


# ---- sockets and frames

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
VERSION = b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"


def connect(first=b""):
    client = socket.create_connection(("127.0.0.1", PORT), 2 * WAIT)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(first)
    return client


def rest_of(client):
    """Returns what arrives until the node closes the connection."""
    received = b""
    try:
        while part := client.recv(65536):
            received += part
    except ConnectionResetError:
        pass
    return received


def frame(kind, flags=0, stream=0, payload=b""):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def headers(stream, method, *more):
    fields = [(":method", "POST"), (":scheme", "http"), (":authority", "n"), (":path", "/etcdserverpb." + method),
              ("content-type", "application/grpc"), *more]
    return frame(HEADERS, 4, stream, b"".join(b"\0%c%b%c%b" % (len(n), n.encode(), len(v), v.encode())
                                              for n, v in fields))


def message(request):
    return struct.pack(">BI", 0, request.ByteSize()) + request.SerializeToString()


class Frames:
    """An HTTP/2 connection whose flow control is left to the caller."""

    def __init__(self, client=None):
        self.client = client or connect(PREFACE + frame(SETTINGS))
        self.send, self.input = self.client.sendall, self.client.makefile("rb")

    def next(self):
        head, flags, stream = struct.unpack(">IBI", self.input.read(9))
        assert head & 255 != GOAWAY
        return head & 255, flags, stream, self.input.read(head >> 8)

    def ping(self):
        """Returns the frames that arrive before the answer."""
        self.send(frame(PING, payload=bytes(8)))
        return list(iter(self.next, (PING, 1, 0, bytes(8))))


# ---- checks

def identity(node_url):
    with urllib.request.urlopen(node_url + "/node", timeout=WAIT) as reply:
        node = json.load(reply)
    header = put(b"identity").header
    assert f"{header.cluster_id:016x}" == reply.headers["RaftKV-Cluster"][:16]
    assert f"{header.member_id:016x}" == node["id"]
    assert header.raft_term == node["term"] > 0


def unserved():
    for method, advice in [("Cluster/MemberAdd", "raftkv-ctl member add"),
                           ("Maintenance/Downgrade", "raftkv-ctl dump"), ("KV/Nothing", "raftkv-etcd-api(7)"),
                           ("/raftkv.v1.RaftKVService/Get", "raftkv-etcd-api(7)")]:
        code, text = refusal(call, method)
        assert code == "UNIMPLEMENTED" and advice in text, (method, code, text)
    # A client of reflection waits for an answer before it ends its request.
    assert refusal(next, duplex("Reflection/Info", iter(queue.Queue().get, None)))[0] == "UNIMPLEMENTED"


def health():
    serving, service_unknown, other = b"\x08\x01", b"\x08\x03", b"\x0a\x01x"
    assert call("/grpc.health.v1.Health/Check") == serving
    assert refusal(call, "/grpc.health.v1.Health/Check", other) == ("NOT_FOUND", "unknown service")
    for request, expected in (b"", serving), (other, service_unknown):
        assert next(channel.unary_stream("/grpc.health.v1.Health/Watch")(request, timeout=WAIT)) == expected


def sizes():
    """These are the answers of etcd 3.4.23. The encoding adds seven bytes to each value."""
    most = 2 << 20
    too_large = ("RESOURCE_EXHAUSTED", f"grpc: received message larger than max ({most + 1} vs. {most})")
    put(b"s", bytes(1_570_000))
    assert pb.RangeResponse.FromString(call("KV/Range", pb.RangeRequest(key=b"s"))).kvs[0].value == bytes(1_570_000)
    for size in 3 << 19, most - 7:
        assert refusal(put, b"s", bytes(size)) == ("INVALID_ARGUMENT", "etcdserver: request is too large")
    assert refusal(put, b"s", bytes(most - 6)) == too_large
    assert refusal(next, duplex("Watch/Watch", iter([bytes(most + 1)]))) == too_large


def streams():
    # Together, the requests exceed the stream's window. Field 15 is unknown, and is skipped.
    padding = b"\x7a\x80\x80\x20" + bytes(1 << 19)
    requests = [encoded(pb.LeaseKeepAliveRequest(ID=i)) + padding for i in range(1, 7)]
    answers = duplex("Lease/LeaseKeepAlive", iter(requests), pb.LeaseKeepAliveResponse)
    assert [answer.ID for answer in answers] == [1, 2, 3, 4, 5, 6]
    create = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"half"))
    half_closed = duplex("Watch/Watch", iter([create]), pb.WatchResponse)
    assert next(half_closed).created
    for value in b"small", bytes(200_000), b"small again":
        put(b"half", value)
        assert next(half_closed).events[0].kv.value == value


def unread():
    """A client that reads no responses gets no credit for more requests, and loses none."""
    h2, window = Frames(), 1 << 20
    request = struct.pack(">BI", 0, 123) + b"\x08\x07\x7a\x77" + bytes(119)  # lease 7, padded to 128 bytes
    h2.send(frame(SETTINGS, payload=struct.pack(">HI", 4, 0)) + headers(1, "Lease/LeaseKeepAlive"))
    h2.ping()
    h2.send(frame(SETTINGS, 1) + frame(DATA, 0, 1, request * 128) * (window // 16384))
    assert not [f for f in h2.ping() + h2.ping() if f[0] in (WINDOW_UPDATE, RST_STREAM) and f[2] == 1]
    put(b"meanwhile")
    credit = struct.pack(">I", 1 << 30)
    h2.send(frame(WINDOW_UPDATE, 0, 0, credit) + frame(WINDOW_UPDATE, 0, 1, credit))
    received, count, renewed = b"", 0, False
    while count < window // len(request) or not renewed:
        kind, _, stream, payload = h2.next()
        renewed |= (kind, stream) == (WINDOW_UPDATE, 1)
        received += payload if kind == DATA else b""
        while len(received) >= 5 and len(received) >= 5 + received[4]:
            assert pb.LeaseKeepAliveResponse.FromString(received[5:5 + received[4]]).ID == 7
            received, count = received[5 + received[4]:], count + 1
    assert count == window // len(request)


def garbage():
    generator = random.Random(1)
    opening = PREFACE + frame(SETTINGS)
    for first in b"", b"P", PREFACE[:15], PREFACE[:16], PREFACE, opening, opening + headers(1, "Watch/Watch"), b"\x16":
        for size in 0, 1, 300:
            client = connect(first + generator.randbytes(size))
            try:
                client.shutdown(socket.SHUT_WR)
            except OSError:  # the node has closed it already
                pass
            rest_of(client)
    assert rest_of(connect(b"PRI * HTTP/2.1\r\n\r\n")).startswith(b"HTTP/1.1 ")
    for wrong in b"\1\0\0\0\0", b"\0\0\0\0\2x", b"\0\0\0\0\1\xff":  # compressed, incomplete, undecodable
        h2 = Frames()
        h2.send(headers(1, "Watch/Watch") + frame(DATA, 1, 1, wrong))
        while h2.next()[:3] != (HEADERS, 5, 1):
            pass
    for wrong in headers(1, "Watch/Watch\0"), headers(1, "Watch/Watch", (":path", "/etcdserverpb.KV/Range")):
        h2 = Frames()
        h2.send(wrong)
        while h2.next()[:3] != (HEADERS, 5, 1):
            pass
    put(b"after garbage")


def trickle():
    """Each byte is read on its own, because a round trip on another connection follows it."""
    other = Frames()
    post = b'POST /v3/kv/range HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}'
    clients = [(connect(), text) for text in (PREFACE + frame(SETTINGS), VERSION, post)]
    for client, text in clients:
        for byte in text:
            client.sendall(bytes([byte]))
            other.ping()
    h2 = Frames(clients[0][0])
    for _ in range(200):  # gRPC's own servers would take offence at the third
        h2.ping()
    for client, _ in clients[1:]:
        assert (reply := client.recv(4096)).startswith(b"HTTP/1.1 200"), reply


def admitted():
    client = connect(VERSION)
    try:
        return client if client.recv(12) == b"HTTP/1.1 200" else None
    except ConnectionResetError:
        return None


def busy():
    h2 = Frames()
    h2.send(headers(1, "Lease/LeaseKeepAlive"))
    h2.ping()
    return h2


def limit():
    """The node admits 16 connections."""
    kept = [busy() for _ in range(15)]
    for idle in connect, admitted, lambda: Frames().client:
        spare, deadline = idle(), time.monotonic() + WAIT
        while True:
            try:
                newcomer = busy()
                break
            except (ConnectionError, struct.error):
                assert time.monotonic() < deadline
                time.sleep(0.1)
        rest_of(spare)
        assert not admitted()
        newcomer.client.shutdown(socket.SHUT_WR)
        rest_of(newcomer.client)
    for h2 in kept:
        h2.ping()


def watches_leave_room():
    """The node admits 16 connections."""
    def opens(h2, stream, method):
        h2.send(headers(stream, method))
        replies = h2.ping() + h2.ping()  # the answer to the first may overtake a refusal
        return not any(kind == HEADERS and flags & 1 for kind, flags, _, _ in replies)

    kept = [Frames() for _ in range(15)]
    assert [opens(h2, 1, "Watch/Watch") for h2 in kept] == [True] * 14 + [False]
    assert opens(kept[0], 3, "Watch/Watch")
    assert opens(kept[14], 3, "Lease/LeaseKeepAlive")
    assert not opens(kept[14], 5, "Watch/Watch")
    assert opens(kept[0], 5, "Watch/Watch")
    put(b"k")
    for h2 in kept[:2]:
        h2.client.shutdown(socket.SHUT_WR)
        rest_of(h2.client)
    watch(b"k")


def leaderless(other_pid, election_timeout):
    no_leader = ("UNAVAILABLE", "etcdserver: no leader")
    needy, patient = watch(b"k", LEADER), watch(b"k")
    stale = pb.RangeRequest(key=b"k", serializable=True)
    call("KV/Range", stale, LEADER)
    began = time.monotonic()
    os.kill(int(other_pid), signal.SIGSTOP)
    assert refusal(next, needy) == no_leader
    assert time.monotonic() - began >= 3 * float(election_timeout)
    assert refusal(watch, b"k", LEADER) == refusal(call, "KV/Range", stale, LEADER) == no_leader
    # Without the metadata, a write waits for a leader as long as its deadline allows.
    write, request = channel.unary_unary("/etcdserverpb.KV/Put", encoded), pb.PutRequest(key=b"k")
    waiting = write.future(request, timeout=WAIT)
    assert refusal(write.future(request, timeout=1).result) == no_leader
    call("KV/Range", stale)
    assert not waiting.done()
    os.kill(int(other_pid), signal.SIGCONT)
    assert next(patient).events[0].kv.mod_revision == pb.PutResponse.FromString(waiting.result()).header.revision
    assert pb.RangeResponse.FromString(call("KV/Range", pb.RangeRequest(key=b"k"))).kvs[0].version == 1


def stop(pid):
    lease = [pb.LeaseGrantResponse.FromString(call("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=i, TTL=60))).ID
             for i in (1, 2)]
    call("/v3lockpb.Lock/Lock", b"\x0a\x01L\x10%c" % lease[0])
    queued = watch(b"L/2")
    waiter = channel.unary_unary("/v3lockpb.Lock/Lock").future(b"\x0a\x01L\x10%c" % lease[1], timeout=WAIT)
    assert next(queued).events
    renewals = duplex("Lease/LeaseKeepAlive", iter(queue.Queue().get, None))
    status = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=WAIT)
    next(status)
    watches = [watch(b"k"), watch(b"k", LEADER)]
    silent = connect()
    os.kill(int(pid), signal.SIGTERM)
    for ended in refusal(waiter.result), refusal(list, renewals), refusal(list, status):
        assert ended == ("UNAVAILABLE", "etcdserver: server stopped"), ended
    for stream in watches:
        assert refusal(list, stream) == ("UNAVAILABLE", "this node is shutting down")
    assert rest_of(silent) == b""


def many_streams():
    h2, ids = Frames(), range(1, 10000, 2)
    create = message(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"many")))

    def await_one_on_each():
        waiting = set(ids)
        while waiting:
            kind, flags, stream, _ = h2.next()
            assert kind != RST_STREAM and (kind, flags) != (HEADERS, 5)
            if kind == DATA:
                waiting.remove(stream)

    h2.send(frame(WINDOW_UPDATE, payload=struct.pack(">I", 1 << 30)))
    h2.send(b"".join(headers(i, "Watch/Watch") + frame(DATA, 0, i, create) for i in ids))
    await_one_on_each()
    time.sleep(1.1)  # the resets of younger streams would count as a flood
    put(b"many")
    await_one_on_each()
    h2.send(b"".join(frame(RST_STREAM, 0, i, struct.pack(">I", 8)) for i in ids))
    h2.ping()
    h2.ping()


def large_range():
    value = random.Random(1).randbytes(1 << 20)
    for i in range(120):
        put(b"large/%03d" % i, value)
    found = pb.RangeResponse.FromString(call("KV/Range", pb.RangeRequest(key=b"large/", range_end=b"large0")))
    assert [kv.value == value for kv in found.kvs] == [True] * 120


def deadlines():
    idle, stalled, quiet = Frames(), Frames(), watch(b"quiet")
    stalled.send(headers(1, "Watch/Watch") + frame(DATA, 0, 1, b"\0\0\0\0\2x"))
    for client in [connect(first) for first in (b"", PREFACE[:10], b"GET /vers")]:
        rest_of(client)
    while stalled.next()[:3] != (HEADERS, 5, 1):
        pass
    idle.ping()
    put(b"quiet")
    assert next(quiet).events


globals()[sys.argv[1]](*sys.argv[3:])
sys.stdout.flush()
os._exit(0)  # gRPC's threads may still wait for requests
