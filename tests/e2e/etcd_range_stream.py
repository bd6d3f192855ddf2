"""The checks of etcd_range_stream.bats: etcd_range_stream.py CHECK ADDRESS [ARGUMENT]."""
import concurrent.futures
import sys

import grpc
import range_stream_pb2 as pb

Code = grpc.StatusCode
ALL = {"key": b"k/", "end": b"k0"}
KEYS, VALUE_BYTES = 640, 100000


def connect():
    """The window stays small, so that a client that does not read soon holds the server back."""
    return grpc.insecure_channel(sys.argv[2], [
        ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1), ("grpc.http2.bdp_probe", 0),
        ("grpc.use_local_subchannel_pool", 1)])


channel = connect()


def call(method, request, reply):
    return reply.FromString(channel.unary_unary("/etcdserverpb.KV/" + method)(request.SerializeToString(), timeout=90))


def put(key, value):
    return call("Put", pb.Put(key=key, value=value), pb.Written).header.revision


def stream(token=None, through=channel, **fields):
    method = through.unary_stream("/etcdserverpb.KV/RangeStream", pb.Query.SerializeToString, pb.Chunk.FromString)
    return method(pb.Query(**fields), timeout=90, metadata=[("token", token)] if token else None)


def merged(chunks):
    parts, whole = [chunk.part for chunk in chunks], pb.Rows()
    assert not any(part.HasField("header") or part.more or part.count for part in parts[:-1])
    for part in parts:
        assert part.ByteSize() < 2 << 20
        whole.MergeFrom(part)
    return whole


def refusal(chunks):
    try:
        list(chunks)
    except grpc.RpcError as error:
        return error.code(), error.details()
    return Code.OK, ""


def paged(limit=0, **fields):
    whole = call("Range", pb.Query(limit=min(limit or 50, 50), **fields), pb.Rows)
    while whole.more and len(whole.rows) != limit:
        rest = fields | {"key": whole.rows[-1].key + b"\0", "revision": fields.get("revision", whole.header.revision)}
        page = call("Range", pb.Query(limit=min(limit - len(whole.rows), 50) if limit else 50, **rest), pb.Rows)
        whole.rows.extend(page.rows)
        whole.more = page.more
    return whole


def fill():
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda i: put(b"k/%04d" % i, b"%10d" % i * (VALUE_BYTES // 10)), range(KEYS)))


def same_as_pages():
    earlier = put(b"k/0001", b"earlier")
    put(b"k/0001", b"later")
    for query in (ALL, ALL | {"limit": 1}, ALL | {"limit": 77}, ALL | {"limit": KEYS}, ALL | {"keys_only": True},
                  ALL | {"count_only": True}, ALL | {"revision": earlier, "limit": 9}, {"key": b"k/0002"},
                  {"key": b"k/0630", "end": b"\0", "serializable": True}, {"key": b"absent"},
                  {"key": b"z", "end": b"a"}, ALL | {"sort_order": 1, "limit": 3}):
        assert merged(stream(**query)) == paged(**query), query
    assert merged(stream(**ALL, sort_target=3, limit=77)) == paged(**ALL, limit=77)


def refusals():
    now = put(b"other", b"")
    assert refusal(stream(**ALL, revision=now + 1))[0] == Code.OUT_OF_RANGE
    assert refusal(stream()) == (Code.INVALID_ARGUMENT, "etcdserver: key is not provided")
    for option in {"sort_order": 2}, {"sort_order": 1, "sort_target": 4}, {"min_modified": 1}:
        assert refusal(stream(**ALL, **option))[0] == Code.UNIMPLEMENTED, option


def one_revision():
    last = b"k/%04d" % (KEYS - 1)
    before = put(last, b"before")
    chunks = stream(**ALL)
    first = next(chunks)
    put(last, b"after")
    put(b"k/new", b"")
    whole = merged([first, *chunks])
    assert (whole.header.revision, whole.count, whole.rows[-1].value) == (before, KEYS, b"before")


def compacted_meanwhile():
    chunks = stream(**ALL)
    next(chunks)
    call("Compact", pb.Compaction(revision=put(b"other", b""), physical=True), pb.Written)
    assert refusal(chunks) == (Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")


def resident_mib():
    with open(f"/proc/{sys.argv[3]}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon")) >> 10


def slow_clients():
    """Together they ask for 1.2 GB."""
    before = resident_mib()
    waiting = [stream(through=connect(), **ALL) for _ in range(20)]
    firsts = [next(chunks) for chunks in waiting]
    count = merged(stream(**ALL)).count
    assert resident_mib() - before < 200
    for chunks in waiting[1:]:
        chunks.cancel()
    assert len(merged([firsts[0], *waiting[0]]).rows) == count >= KEYS


def rights():
    """The token may read k/. The test revokes that right between the two lines of text."""
    token = sys.argv[3]
    assert refusal(stream(**ALL))[0] == Code.INVALID_ARGUMENT
    assert refusal(stream(token, key=b"k/", end=b"k1")) == (Code.PERMISSION_DENIED, "etcdserver: permission denied")
    chunks = stream(token, **ALL)
    assert next(chunks).part.rows
    print("reading", flush=True)
    sys.stdin.readline()
    assert refusal(chunks)[0] == Code.PERMISSION_DENIED


globals()[sys.argv[1]]()
