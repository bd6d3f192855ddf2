"""The loads of memory_limit.bats: memory_limit.py LOAD HTTP_PORT GRPC_PORT ETCD_PORT LOG."""
import base64
import contextlib
import itertools
import json
import os
import pathlib
import re
import resource
import sys

from raw_calls import DATA, PATIENCE, Channel, ask, connect, field, frame, message, request, until

HTTP, GRPC, ETCD = map(int, sys.argv[2:5])
NATIVE, KV = "/raftkv.v1.RaftKVService/", "/etcdserverpb.KV/"
WATCH, KEEP_ALIVE = "/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"
VALUE, NEVER = b"v" * 1000000, 1 << 52
held = []


def push(port, connections, data):
    """The node may refuse, close or stop reading."""
    for _ in range(connections):
        with contextlib.suppress(OSError):
            held.append(connect(port))
            held[-1].settimeout(2)
            held[-1].sendall(data)


def push_calls(port, connections, count, method, data, end=True):
    for _ in range(connections):
        with contextlib.suppress(OSError):
            held.append(Channel(port))
            held[-1].socket.settimeout(2)
            held[-1].begin(method, data, end, count=count)
            held[-1].socket.settimeout(PATIENCE)


def text(data):
    return base64.b64encode(data).decode()


def served(*arguments):
    status, body = ask(HTTP, *arguments)
    assert status in (200, 201, 429), (status, body)
    return status != 429


def fill(count):
    for i in range(count):
        until(lambda key=f"/kv/k{i}": served("PUT", key, VALUE))


def source(file):
    return (pathlib.Path(__file__).parents[2] / "lib" / file).read_text()


def native_methods():
    """Returns the methods of the .proto files. Reflection is also served under its former name."""
    names = []
    for proto in map(source, ("api_grpc/raftkv.proto", "api_grpc/health.proto", "api_grpc/reflection.proto")):
        package = re.search(r"^package (.*);", proto, re.MULTILINE)[1]
        for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", proto, re.MULTILINE | re.DOTALL):
            names += [f"/{package}.{service}/{name}" for name in re.findall(r"^ *rpc (\w+)", body, re.MULTILINE)]
    assert sorted(names[:-1]) == sorted(name for name, _ in table("api_grpc/messages.c")), names
    return names + [names[-1].replace(".v1.", ".v1alpha.")]


def table(file):
    """Returns the methods in a table of the source, and their paths in the JSON gateway."""
    code = source(file)
    services = dict(re.findall(r'#define (\w+) +"(/.*/)"', code))
    rows = re.findall(r'^    \{(?:([A-Z]+) )?"([\w./]+)",\s*(?:\{(".*?")\})?', code, re.MULTILINE)
    return [(services.get(service, "") + name, re.findall(r'"(.*?)"', paths)) for service, name, paths in rows]


def etcd_methods():
    """The tree has no .proto files of etcd, so the rows are compared with the strings that the table has."""
    rows = table("api_etcd/methods.c")
    code = re.search(r"etcd_methods\[\] = \{(.*?)^\};", source("api_etcd/methods.c"), re.MULTILINE | re.DOTALL)[1]
    words = [word for word in re.findall(r'"(.*?)"', code) if " " not in word]
    assert len(words) == sum(1 + len(paths) for _, paths in rows), rows
    return rows


def every_route():
    """Each gets requests that stay unfinished, large ones, and many whose responses are not read."""
    fill(2)
    listed = re.findall(r"method=(\w+) path=(\S+)", pathlib.Path(sys.argv[5]).read_text())
    routes = [(HTTP, method, re.sub(r"\{\w+\}|\*", "k1", path)) for method, path in listed]
    routes += [(ETCD, "POST", "/v3/" + path) for _, paths in etcd_methods() for path in paths]
    methods = [(GRPC, name) for name in native_methods()] + [(ETCD, name) for name, _ in etcd_methods()]
    assert len(listed) > 70, listed
    for size, cut in itertools.product((60000, 1000000), (None, -1)):
        for port, method, path in routes:
            push(port, 3, request(method, path, b'{"key":"azE=","value":"%s"}' % VALUE[:size])[:cut])
        for port, method in methods:
            push_calls(port, 1, 4, method, message(field(1, b"k1") + field(2, VALUE[:size]))[:cut], not cut)
    for port, method, path in sorted(routes, key=lambda route: route[1] != "GET"):
        push(port, 3, request(method, path, b'{"key":"azA="}' * (method == "POST")) * 20)
    for port, method in methods:
        push_calls(port, 1, 100, method, message(field(1, b"k0")))


def waiting():
    body = json.dumps({"if": [{"key": "a", "value": VALUE.decode()}], "then": [{"op": "get", "key": "a"}]}).encode()
    push(HTTP, 100, request("POST", f"/txn?consistency=stale&timeout=10s&min_index={NEVER}", body))
    txn = field(1, field(1, b"a") + field(5, VALUE)) + field(2, field(1, 4) + field(2, b"a"))
    txn += field(5, 3) + field(6, NEVER)
    push_calls(GRPC, 10, 10, NATIVE + "Txn", message(txn))
    push_calls(GRPC, 60, 1000, NATIVE + "Get", message(field(1, b"k" * 900) + field(2, 3) + field(3, NEVER)))


def late_bodies():
    push_calls(GRPC, 95, 1000, NATIVE + "Get", b"")
    body = message(field(1, b"k" * 990) + field(2, 3) + field(3, NEVER))
    for channel in held:
        with contextlib.suppress(OSError):
            channel.socket.settimeout(2)
            channel.socket.sendall(b"".join(frame(DATA, stream, body, flags=1) for stream in range(1, 2000, 2)))


def unread():
    fill(40)
    everything = {"key": text(b"k"), "range_end": text(b"l")}
    push(ETCD, 10, request("POST", "/v3/kv/range", json.dumps(everything).encode()))
    push_calls(ETCD, 10, 1, KV + "Range", message(field(1, b"k") + field(2, b"l")))
    push_calls(GRPC, 10, 30, NATIVE + "Get", message(field(1, b"k1")))
    push(HTTP, 100, request("GET", "/kv?prefix=k") * 6)


def forwarded():
    """Each small write returns 3 MB, which a follower receives from the leader."""
    fill(3)
    txn = field(2, field(2, field(1, b"w"))) + field(2, field(1, field(1, b"k0") + field(2, b"k3")))
    push_calls(ETCD, 4, 60, KV + "Txn", message(txn))


def streams():
    push_calls(ETCD, 2, 100, WATCH, message(field(1, field(1, b"k") + field(2, b"l"))), end=False)
    push_calls(GRPC, 2, 100, NATIVE + "Watch", message(field(2, b"k")))
    fill(10)
    push_calls(ETCD, 20, 10, WATCH, message(field(1, field(1, b"w" * 4000) + field(2, b"x" * 4000))) * 120, end=False)
    push_calls(ETCD, 2, 1000, KEEP_ALIVE, message(field(1, 12345)) * 100, end=False)


def used_mib():
    status, body = ask(HTTP, "GET", "/metrics")
    if status == 429:
        raise ConnectionRefusedError(body)
    return int(re.search(rb"\nraftkv_memory_bytes (\d+)", body)[1]) >> 20


def busy_ports():
    """Memory is too short for further connections and none is idle, so a new one needs the reserve."""
    for port in GRPC, ETCD:
        push_calls(port, 150, 1, "/grpc.health.v1.Health/Watch", message(b""))
    channels = itertools.chain(*zip(held[:150], held[150:]))
    while used_mib() < 256 * 0.77:
        channel = next(channels)
        channel.begin("/grpc.health.v1.Health/Check", message(field(1, b"k" * 990))[:-1], False, count=900)
        channel.open_calls()
    for port in GRPC, ETCD:
        assert Channel(port).call("/grpc.health.v1.Health/Check", b"")


def full_share():
    """Unfinished requests of falling sizes leave nothing of the users' bytes."""
    for size in 1000000, 30000, 1100:
        push_calls(ETCD, 6, 12, KV + "Put", message(VALUE)[:size], end=False)
        for channel in held:
            channel.open_calls()
    renew_in_a_burst()


def stalled_renewals():
    """The same with the bytes for renewals."""
    for size in 1000000, 60000, 60000, 10000, 1100:
        push_calls(ETCD, 6, 12, KEEP_ALIVE, message(VALUE)[:size], end=False)
        for channel in held:
            channel.open_calls()
    renew_in_a_burst()


def renew_in_a_burst():
    renewer = Channel(ETCD)
    stream = renewer.begin(KEEP_ALIVE, message(field(1, 7)) * 500 + message(field(1, NEVER)))
    while stream not in renewer.ended:
        renewer.read()
    assert renewer.data[stream].endswith(field(2, NEVER))


def connections():
    count = min(5000, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4)
    for port in HTTP, ETCD:
        push(port, count, b"GET /livez HTTP/1.1\r\nA: " + b"a" * 23000)


def large_reads():
    fill(90)
    for last, status, part in (b"k4", 200, b'"count":"34"'), (b"l", 400, b"exceed 85 MiB"):
        reply = ask(ETCD, "POST", "/v3/kv/range", json.dumps({"key": text(b"k"), "range_end": text(last)}).encode())
        assert reply[0] == status and part in reply[1], (reply[0], reply[1][-300:])


def await_peak():
    """The node is still working on the load for as long as its memory grows."""
    seen = []

    def is_past():
        try:
            seen.append(used_mib())
        except ConnectionError:
            if not os.environ["SANITIZED"]:  # a sanitizer's own memory can take the reserve at the peak
                raise
            return False
        return max(seen[:-8], default=0) == max(seen)
    until(is_past)


def main():
    lease = int(json.loads(ask(HTTP, "POST", "/leases", b'{"ttl":"10m"}')[1])["lease"])
    native, etcd = Channel(GRPC), Channel(ETCD)
    for channel in native, etcd:  # so that they are not closed as idle
        assert channel.call("/grpc.health.v1.Health/Watch", b"")
    globals()[sys.argv[1]]()
    await_peak()
    assert served("GET", "/livez") and served("POST", f"/leases/{lease}/renew")
    assert native.call(NATIVE + "LeaseRenew", field(1, lease)) and etcd.call(KEEP_ALIVE, field(1, lease))
    assert all(channel.call("/grpc.health.v1.Health/Check", b"") for channel in (native, etcd))
    for connection in held:
        connection.close()
    fill(1)
    until(lambda: served("GET", "/kv/k0"))


main()
