"""The clients of strangers.bats: strangers.py CHECK HTTP_PORT GRPC_PORT ETCD_PORT TOKEN."""
import base64
import json
import re
import sys

from raw_calls import Channel, ask, connect, field, message, request, response, until

HTTP, GRPC, ETCD = map(int, sys.argv[2:5])
TOKEN = sys.argv[5]
PUTS = {GRPC: "/raftkv.v1.RaftKVService/Put", ETCD: "/etcdserverpb.KV/Put"}
WATCH, KEEP_ALIVE = "/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"
VALUE = b"v" * 1000000
PUT = field(1, b"k") + field(2, VALUE)


def user_is_served():
    assert ask(HTTP, "PUT", "/kv/k", VALUE, TOKEN)[0] in (200, 201)
    assert ask(ETCD, "POST", "/v3/kv/put", b'{"key":"aw==","value":"%s"}' % VALUE, TOKEN)[0] == 200
    for port, method in PUTS.items():
        assert Channel(port).call(method, PUT, token=TOKEN)


def bodies():
    """Their share is 3.2 MiB on each port. A wrong token is no better than none."""
    held = []
    for (port, method), token in zip(PUTS.items(), (None, TOKEN[:-4] + "AAAA")):
        held.append(Channel(port))
        held[-1].begin(method, message(PUT)[:-1], False, token, count=4)
        assert held[-1].open_calls() <= 3
    for _ in range(3):
        held.append(connect(HTTP))
        held[-1].sendall(request("PUT", "/kv/k", VALUE)[:-1])

    def is_refused_unread():
        with connect(HTTP) as another:
            another.sendall(b"PUT /kv/k HTTP/1.1\r\nHost: localhost\r\n"
                            b"Expect: 100-continue\r\nContent-Length: 1000000\r\n\r\n")
            return another.recv(12) == b"HTTP/1.1 429"
    until(is_refused_unread)
    user_is_served()
    assert ask(HTTP, "POST", "/users/admin/password", b'{"password":"secret"}', TOKEN)[0] == 200
    put = request("PUT", "/kv/k", VALUE, "admin:secret")

    def password_is_admitted():
        with connect(HTTP) as another:
            another.sendall(put[:-len(VALUE) - 2] + b"Expect: 100-continue\r\n\r\n")
            return another.recv(12) == b"HTTP/1.1 100"
    until(password_is_admitted)
    assert is_refused_unread()


def passwords():
    """A password is verified before its large request ends, which then no longer waits among the strangers."""
    def hashed():
        return re.search(rb"\nraftkv_passwords_hashed_total (\d+)", ask(HTTP, "GET", "/metrics", token=TOKEN)[1])[1]

    ways = [*PUTS.items(), (HTTP, "/txn"), (ETCD, "/v3/kv/put")]
    for number, (port, path) in enumerate(ways):
        assert ask(HTTP, "POST", "/users", b'{"name":"u%d","password":"secret"}' % number, TOKEN)[0] == 201
        before, proof = hashed(), f"u{number}:secret"
        if "." in path:
            held = Channel(port)
            held.begin(path, message(PUT)[:2000], False, proof)
        else:
            held = connect(port)
            held.sendall(request("POST", path, VALUE, proof)[:2000])
        until(lambda before=before: hashed() != before)


def connections():
    """The node allows 20 on each port. A watch that began before its password was verified stays."""
    assert ask(HTTP, "POST", "/users/admin/password", b'{"password":"secret"}', TOKEN)[0] == 200
    watch, held = connect(HTTP), []
    watch.sendall(b"GET /watch?key=last HTTP/1.1\r\nHost: localhost\r\nAccept: application/x-ndjson\r\n"
                  b"Authorization: Basic %s\r\n\r\n" % base64.b64encode(b"admin:secret"))
    lines = watch.makefile("rb")
    assert b" 200 " in lines.readline()
    for _ in range(30):
        held.append(connect(HTTP))
        held[-1].sendall(request("GET", "/livez") + request("PUT", "/kv/k", b"ab")[:-1])
        assert response(held[-1])[0] == 200
        for port, method in PUTS.items():
            held.append(Channel(port))
            held[-1].begin(method)
            assert held[-1].open_calls() == 1
    user_is_served()
    ask(HTTP, "PUT", "/kv/last", b"seen", TOKEN)
    assert any(b"seen" in line for line in lines)


def empty_watch(proof):
    """Returns the rest of a stream of the gateway that has no watch."""
    connection = connect(ETCD)
    connection.sendall(request("POST", "/v3/watch", b'{"progress_request":{}}', proof))
    lines = connection.makefile("rb")
    assert any(b'"result"' in line for line in lines)
    return lines


def streams():
    """Their streams are few, and end. So does an idle stream whose token or password is no longer valid."""
    second = json.loads(ask(HTTP, "POST", "/tokens", b'{"user":"admin"}', TOKEN)[1])["token"]
    assert ask(HTTP, "POST", "/users/admin/password", b'{"password":"old"}', TOKEN)[0] == 200
    user, former, stranger, empty = Channel(ETCD), Channel(ETCD), Channel(ETCD), []
    assert user.call(KEEP_ALIVE, field(1, 7), end=False, token=TOKEN)
    for proof in second, "admin:old":
        assert former.call(KEEP_ALIVE, field(1, 7), end=False, token=proof)
        former.begin(WATCH, token=proof)
        empty.append(empty_watch(proof))
    assert former.open_calls() == 4
    assert ask(HTTP, "DELETE", "/tokens/" + second.split("_")[1], token=TOKEN)[0] == 200
    assert ask(HTTP, "POST", "/users/admin/password", b'{"password":"new"}', TOKEN)[0] == 200
    assert user.call(KEEP_ALIVE, field(1, 7), end=False, token="admin:new")
    stranger.begin(WATCH, count=2200)
    assert 0 < stranger.open_calls() <= 2048
    assert user.call(WATCH, field(1, field(1, b"k")), end=False, token=TOKEN)
    assert Channel(ETCD).call("/grpc.health.v1.Health/Check", b"")
    until(lambda: stranger.open_calls() + former.open_calls() == 0)
    assert all(any(b"no valid credentials" in line for line in lines) for lines in empty)
    assert user.open_calls() == 3


globals()[sys.argv[1]]()
