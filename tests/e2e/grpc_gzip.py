"""Compressed requests: grpc_gzip.py CHECK GRPC_ADDRESS ETCD_ADDRESS (see grpc_gzip.bats)."""
import gzip
import queue
import random
import struct
import sys

import grpc
from etcd3.etcdrpc import rpc_pb2 as etcd

import raftkv_pb2 as pb
from grpc_calls import DATA, HEADERS, PING, Client, Frames, fails

Code = grpc.StatusCode
MIB = 1 << 20
OWN, PATIENCE = "/raftkv.v1.RaftKVService/", 60
REFLECTION = "/grpc.reflection.v1.ServerReflection/"
check, own_address, etcd_address = sys.argv[1:]


def connect(address, compression=grpc.Compression.Gzip):
    return grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)], compression)


def unary(channel, path, request):
    return channel.unary_unary(path)(request.SerializeToString(), timeout=PATIENCE)


def watch_stream(channel, requests):
    stub = channel.stream_stream("/etcdserverpb.Watch/Watch", etcd.WatchRequest.SerializeToString,
                                 etcd.WatchResponse.FromString)
    return stub(iter(requests.get, None), timeout=PATIENCE)


def create(key):
    return etcd.WatchRequest(create_request=etcd.WatchCreateRequest(key=key))


def framed(message):
    return struct.pack(">BI", 1, len(message)) + message


class Compressing(Frames):
    """Sends what no library would."""

    def request(self, path, body, end=True):
        self.stream += 2
        fields = [(":method", "POST"), (":scheme", "http"), (":authority", "node"), (":path", path),
                  ("content-type", "application/grpc"), ("grpc-encoding", "gzip"), ("grpc-timeout", "60S")]
        self.send(HEADERS, self.stream, "".join("\0%c%s%c%s" % (len(n), n, len(v), v) for n, v in fields).encode(), 4)
        for at in range(0, len(body), 16384):
            self.send(DATA, self.stream, body[at:at + 16384], flags=int(end and at + 16384 >= len(body)))
        return self.stream

    def frames(self):
        self.file.flush()
        while True:
            head, flags, stream = struct.unpack(">IBI", self.file.read(9))
            yield head & 255, flags, stream, self.file.read(head >> 8)

    def ended(self):
        """Yields the calls as they end."""
        return (stream for kind, flags, stream, _ in self.frames() if kind == HEADERS and flags & 1)


def calls():
    """The library compresses only what becomes shorter, so the keys are long."""
    own, foreign, key = connect(own_address), connect(etcd_address), b"k" * 500
    text = random.Random(1).randbytes(MIB // 2).hex().encode()  # takes many steps to inflate
    for value in b"", b"x" * 200, bytes(MIB), text:
        unary(own, OWN + "Put", pb.PutRequest(key=key, value=value))
        assert etcd.RangeResponse.FromString(
            unary(foreign, "/etcdserverpb.KV/Range", etcd.RangeRequest(key=key))).kvs[0].value == value
        unary(foreign, "/etcdserverpb.KV/Put", etcd.PutRequest(key=key, value=b"!" + value[1:]))
        assert pb.GetResponse.FromString(unary(own, OWN + "Get", pb.GetRequest(key=key))).value == b"!" + value[1:]
    put = own.unary_unary(OWN + "Put", pb.PutRequest.SerializeToString)
    values = {b"together/%d" % i: text[i:] for i in range(8)}  # these wait for each other
    for call in [put.future(pb.PutRequest(key=k, value=v), timeout=PATIENCE) for k, v in values.items()]:
        call.result()
    plain = Client(own_address)
    assert all(plain.Get(key=k).value == v for k, v in values.items())


def streams():
    own, foreign, requests = connect(own_address), connect(etcd_address), queue.Queue()
    keys = [b"%d" % i * (i % 2 * 500 + 1) for i in range(6)]  # compressed and plain messages alternate
    for i, key in enumerate(keys):
        request = create(key)
        if i % 2:  # an unknown field makes the message outlast a loop iteration, and the next one must wait
            request.MergeFromString(b"\x7a\x80\x80\x60" + random.Random(i).randbytes(3 << 18).hex().encode())
        requests.put(request)
    watches = watch_stream(foreign, requests)
    ids = [next(watches).watch_id for _ in keys]
    events = own.unary_stream(OWN + "Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString)(
        pb.WatchRequest(key=keys[1]), timeout=PATIENCE)
    next(events)
    for key, watch_id in zip(keys, ids):
        unary(own, OWN + "Put", pb.PutRequest(key=key))
        response = next(watches)
        assert (response.watch_id, response.events[0].kv.key) == (watch_id, key)
    assert next(event for message in events for event in message.events).key == keys[1]
    requests.put(None)


def refusals():
    """Each message is small while it is compressed."""
    own, foreign, requests = connect(own_address), connect(etcd_address), queue.Queue()
    for size in 3 * MIB // 2 + 1, 3 * MIB:  # beyond the limits on a value, and on a message
        told = fails(Code.RESOURCE_EXHAUSTED, unary, own, OWN + "Put", pb.PutRequest(key=b"no", value=bytes(size)))
        assert told == {"raftkv-error": "too_large", "raftkv-outcome": "not_applied"}, told
    request = etcd.PutRequest(key=b"no", value=bytes(2 * MIB))
    fails(Code.RESOURCE_EXHAUSTED, unary, foreign, "/etcdserverpb.KV/Put", request)
    requests.put(create(bytes(2 * MIB)))
    fails(Code.RESOURCE_EXHAUSTED, next, watch_stream(foreign, requests))
    requests.put(None)
    own, foreign = (connect(address, grpc.Compression.Deflate) for address in (own_address, etcd_address))
    fails(Code.UNIMPLEMENTED, unary, own, OWN + "Put", pb.PutRequest(key=b"no", value=bytes(500)))
    requests = queue.Queue()
    requests.put(create(bytes(500)))
    fails(Code.UNIMPLEMENTED, next, watch_stream(foreign, requests))
    requests.put(None)
    assert not Client(own_address).Get(key=b"no").found


def bombs():
    """Each stands for 1 GiB. The streams are left open, so only a refusal ends them."""
    bomb = framed(gzip.compress(bytes(8 * MIB)) * 128)
    for address, path, end in ((own_address, OWN + "Put", True), (etcd_address, "/etcdserverpb.KV/Put", True),
                               (own_address, REFLECTION + "ServerReflectionInfo", False),
                               (etcd_address, "/etcdserverpb.Watch/Watch", False)):
        line = Compressing(address)
        line.accept_settings()
        assert line.request(path, bomb, end) == next(line.ended())


def flood():
    """Other calls overtake a queue of bombs, also if they are compressed themselves."""
    line, bomb, count = Compressing(own_address), framed(gzip.compress(bytes(3 * MIB))), 900
    for _ in range(count):
        line.request(OWN + "Put", bomb)
    plain, refused = line.call("Get", key=b"k"), 0
    for stream in line.ended():
        if stream == plain:
            break
        refused += 1
    unary(connect(own_address), OWN + "Put", pb.PutRequest(key=b"k", value=bytes(500)))
    line.send(PING, 0, bytes(8))
    for kind, *_ in line.frames():
        if kind == PING:
            break
        refused += kind == HEADERS
    assert refused < count / 2, refused


def turns():
    """The messages of one stream do not keep the inflater from another stream."""
    line, path, count = Compressing(etcd_address), "/etcdserverpb.Watch/Watch", 30
    progress = b"\x1a\0"  # a request that gets one response
    line.request(path, framed(gzip.compress(progress + b"\x7a\x80\x80\x50" + bytes(5 << 18))) * count, False)
    other = line.request(path, framed(gzip.compress(progress)), False)
    before = 0
    for kind, _, stream, payload in line.frames():
        if kind == DATA and stream == other:
            break
        while kind == DATA and payload:
            before, payload = before + 1, payload[5 + int.from_bytes(payload[1:5], "big"):]
    assert before < count / 2, before


def accounting():
    """Reads that wait hold 2 MiB each once they are inflated, so 128 of them fill the 256 MiB for requests."""
    own = connect(own_address)
    request = pb.GetRequest(key=b"k", min_index=10**9).SerializeToString()
    padding = 2 * MIB - 100
    request += b"\x7a" + bytes([padding & 127 | 128, padding >> 7 & 127 | 128, padding >> 14]) + bytes(padding)
    line, message = Compressing(own_address), framed(gzip.compress(request))
    waiting = [line.request(OWN + "Get", message) for _ in range(129)]
    assert next(line.ended()) == waiting[128]
    told = fails(Code.UNAVAILABLE, unary, own, OWN + "Put", pb.PutRequest(key=b"k", value=bytes(100000)))
    assert told == {"raftkv-error": "overloaded", "raftkv-outcome": "not_applied"}, told
    unary(own, OWN + "Put", pb.PutRequest(key=b"k", value=bytes(500)))  # small requests are exempt


globals()[check]()
