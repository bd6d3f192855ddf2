"""Clients of the gateway's WebSockets for etcd_websocket.bats.

    etcd_websocket.py SCENE URL ARGUMENT...

With an https URL, the files ca.crt, alice.crt and alice.key must be in the working directory.
"""
import base64
import http.client
import json
import os
import signal
import socket
import ssl
import struct
import sys
import time
import urllib.parse

PATIENCE = 60
CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10
URL = urllib.parse.urlsplit(sys.argv[2])
HANDSHAKE = {"Host": URL.netloc, "Upgrade": "websocket", "Connection": "keep-alive, upgrade",
             "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Version": "13"}  # the key of RFC 6455 §1.3


def connect():
    connection = socket.create_connection((URL.hostname, URL.port), timeout=PATIENCE)
    if URL.scheme == "http":
        return connection
    context = ssl.create_default_context(cafile="ca.crt")
    context.load_cert_chain("alice.crt", "alice.key")
    return context.wrap_socket(connection, server_hostname=URL.hostname)


def fetch(method, path, body=None):
    connection = http.client.HTTPConnection(URL.netloc)
    connection.sock = connect()
    connection.request(method, path, body)
    reply = connection.getresponse()
    text = reply.read().decode()
    assert reply.status == 200, text
    return text


def call(path, **body):
    return json.loads(fetch("POST", "/v3/" + path, json.dumps(body)))


def b64(text):
    return base64.b64encode(text.encode()).decode()


def put(key, value=""):
    return call("kv/put", key=b64(key), value=b64(value))["header"]["revision"]


def create(key, **fields):
    return json.dumps({"create_request": {"key": b64(key), **fields}}).encode()


def frame(opcode, payload=b"", last=True):
    size, mask = len(payload), b"mask"
    length = (bytes([0x80 | size]) if size < 126 else struct.pack(">BH", 0xfe, size) if size < 1 << 16
              else struct.pack(">BQ", 0xff, size))
    return bytes([last << 7 | opcode]) + length + mask + bytes(byte ^ mask[i % 4] for i, byte in enumerate(payload))


class Socket:
    def __init__(self, path="watch", headers=None, early=b""):
        fields = "".join(f"{name}: {value}\r\n" for name, value in {**HANDSHAKE, **(headers or {})}.items())
        self.connection = connect()
        self.connection.sendall(f"GET /v3/{path} HTTP/1.1\r\n{fields}\r\n".encode() + early)
        self.input = self.connection.makefile("rb")
        self.status = int(self.input.readline().split()[1])
        self.headers = http.client.parse_headers(self.input)

    def send(self, *messages):
        self.connection.sendall(b"".join(frame(TEXT, message) for message in messages))
        return self

    def frame(self):
        first, size = self.input.read(2)
        assert first >> 4 == 8 and size < 128, (first, size)
        if size >= 126:
            size = int.from_bytes(self.input.read(2 if size == 126 else 8), "big")
        return first & 15, self.input.read(size)

    def message(self):
        opcode, payload = self.frame()
        assert opcode == TEXT and payload.endswith(b"}"), (opcode, payload)
        return json.loads(payload)

    def result(self):
        return self.message()["result"]

    def ending(self):
        """Returns the code of the close frame, which must be all that remains."""
        opcode, payload = self.frame()
        assert opcode == CLOSE and self.input.read() == b"", (opcode, payload)
        return int.from_bytes(payload[:2], "big")


def until_no_watches():
    deadline = time.monotonic() + PATIENCE
    while "\nraftkv_watches 0\n" not in fetch("GET", "/metrics"):
        assert time.monotonic() < deadline, "a watch remains"
        time.sleep(0.05)


def crowd():
    """The two kinds of watches and the streams of renewals share the connections of one port."""
    def native():
        connection = http.client.HTTPConnection(URL.netloc, timeout=PATIENCE)
        connection.request("GET", "/watch?key=k", headers={"Accept": "application/x-ndjson"})
        return connection.getresponse()

    lease = call("lease/grant", TTL=600)["ID"]
    limit = int(fetch("GET", "/metrics").split("\nraftkv_connections_limit ")[1].split()[0])
    streams = [native() for _ in range(limit // 2)]
    sockets = [Socket() for _ in range(limit * 7 // 8 - len(streams))]
    assert {s.status for s in streams} == {200} and {s.status for s in sockets} == {101}
    assert (Socket().status, Socket("election/observe").status, native().status) == (503, 503, 429)
    renewals = [Socket("lease/keepalive") for _ in range(limit - limit // 32 - limit * 7 // 8)]
    assert {s.status for s in renewals} == {101} and Socket("lease/keepalive").status == 503
    assert call("lease/keepalive", ID=lease)["result"]["TTL"] == "600"
    fetch("GET", "/health")
    assert sockets[0].send(create("k")).result()["created"]
    assert put("k") == sockets[0].result()["header"]["revision"]
    for s in sockets[0], *renewals:
        s.connection.sendall(frame(CLOSE))
        s.ending()
    assert Socket().status == 101


def watches():
    """The first requests are Vitastor's, and do not wait for the handshake."""
    first = [create("w", watch_id=i, start_revision=0, progress_notify=True) for i in (1, 2)]
    ws = Socket(early=b"".join(frame(TEXT, request) for request in first))
    assert ws.status == 101 and ws.headers["Sec-WebSocket-Accept"] == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
    assert (ws.headers["Upgrade"], ws.headers["Connection"]) == ("websocket", "Upgrade")
    assert "Sec-WebSocket-Protocol" not in ws.headers
    assert [ws.result()["watch_id"] for _ in range(2)] == ["1", "2"]
    assert ws.send(b'{"cancel_request": {"watch_id": 1}}').result()["canceled"]
    for size in 1, 1000, 100000:  # the three forms of a length
        revision = put("w", "v" * size)
        assert ws.result()["events"][0]["kv"]["value"] == b64("v" * size)
    progress = ws.send(b'{"progress_request": {}}').result()
    assert progress["watch_id"] == "-1" and int(progress["header"]["revision"]) >= int(revision)
    ws.send(*[create("many" * 50)] * 300)  # more than the server reads ahead
    assert all(ws.result()["created"] for _ in range(300))
    ws.connection.sendall(frame(CLOSE, struct.pack(">H", 3000)))
    assert ws.ending() == 3000
    abandoned = Socket().send(create("w"))
    assert abandoned.result()["created"]
    abandoned.connection.shutdown(socket.SHUT_RDWR)
    until_no_watches()


def methods():
    lease = call("lease/grant", TTL=600)["ID"]
    renewals = Socket("lease/keepalive")
    for _ in range(2):
        assert renewals.send(json.dumps({"ID": lease}).encode()).result()["TTL"] == "600"
    leader = call("election/campaign", name=b64("e"), lease=lease, value=b64("first"))["leader"]
    observer = Socket("election/observe").send(json.dumps({"name": b64("e")}).encode(), b"{}")
    assert observer.result()["kv"]["value"] == b64("first")
    call("election/proclaim", leader=leader, value=b64("second"))
    assert observer.result()["kv"]["value"] == b64("second")
    snapshot = Socket("maintenance/snapshot").send(b"{}")
    while (last := snapshot.frame())[0] == TEXT:
        assert json.loads(last[1])["result"]["blob"]
    assert last == (CLOSE, struct.pack(">H", 1000))
    silent = Socket("election/observe", {"Grpc-Timeout": "1m"})
    assert silent.message()["error"]["code"] == 4 and silent.ending() == 1000
    Socket("election/observe").connection.shutdown(socket.SHUT_RDWR)
    assert Socket("kv/range").headers["Allow"] == "POST"


def frames():
    ws, request = Socket(), create("f")
    for byte in (frame(TEXT, request[:9], False) + frame(PING, b"there?") + frame(CONTINUATION, b"", False)
                 + frame(PONG) + frame(CONTINUATION, request[9:])):
        ws.connection.sendall(bytes([byte]))
    assert ws.frame() == (PONG, b"there?") and ws.result()["created"]
    ws.connection.sendall(frame(TEXT) + frame(BINARY, request + request) + frame(TEXT, request.ljust(64 << 10)))
    assert [ws.result()["watch_id"] for _ in range(3)] == ["1", "2", "3"]
    assert ws.send(b'{"create_request": ').message()["error"]["code"] == 3 and ws.ending() == 1000
    for code, data in [(1002, b"\x81\x02{}"), (1002, frame(3)), (1002, frame(CONTINUATION)), (1002, frame(0x40 | TEXT)),
                       (1002, frame(TEXT, b"{", False) + frame(TEXT, b"}")), (1007, frame(TEXT, b"\xff")),
                       (0, frame(PING, b"x" * 126)), (1002, b"GET / HTTP/1.1\r\n\r\n" * 10),
                       (1009, struct.pack(">BBQ", 0x81, 0xff, 1 << 62) + b"maskx"),
                       (1009, frame(TEXT, b" " * (64 << 10), False) + frame(CONTINUATION, b" "))]:
        assert Socket(early=data).ending() == code, data[:30]


def handshakes():
    assert Socket(headers={"Origin": URL.geturl()}).status == 101
    assert Socket(headers={"Origin": "http://elsewhere.example"}).status == 403
    assert Socket(headers={"Host": "elsewhere.example"}).status == 403
    for wrong in {"Sec-WebSocket-Key": "c2hvcnQ="}, {"Sec-WebSocket-Version": "8"}:
        refused = Socket(headers=wrong)
        assert refused.status == 400 and refused.headers["Sec-WebSocket-Version"] == "13"
    for other in {"Upgrade": "h2c"}, {"Connection": "keep-alive"}:
        assert Socket(headers=other).headers["Allow"] == "POST"


def slow():
    """A client that does not read gets all events and pongs later, and delays nobody."""
    stalled, prompt = Socket().send(create("s")), Socket().send(create("s"))
    assert stalled.result()["created"] and prompt.result()["created"]
    written = []
    for _ in range(40):
        written.append(put("s", "v" * 200000))
        assert prompt.result()["header"]["revision"] == written[-1]
    stalled.connection.sendall(frame(PING) * 6000)
    seen, pongs = [], 0
    while len(seen) < len(written) or pongs < 6000:
        opcode, payload = stalled.frame()
        pongs += opcode == PONG
        seen += [json.loads(payload)["result"]["header"]["revision"]] if opcode == TEXT else []
    assert seen == written


def tokens(pid):
    for name in "root", "ann":
        call("auth/user/add", name=name, password="secret")
    call("auth/user/grant", user="root", role="root")
    call("auth/role/add", name="app")
    call("auth/role/grant", name="app", perm={"key": b64("k")})
    call("auth/user/grant", user="ann", role="app")
    call("auth/enable")
    token = call("auth/authenticate", name="ann", password="secret")["token"]
    protocol = "Sec-WebSocket-Protocol"
    for headers in {}, {"Cookie": "token=wrong"}, {"Cookie": "mytoken=" + token}, {protocol: "Bearer, " + token * 9}:
        assert Socket(headers=headers).send(create("k")).result()["canceled"], headers
    for headers in {"Authorization": token}, {"Cookie": f"a=b; token={token}; c=d"}, {protocol: "Bearer, " + token}:
        ws = Socket(headers=headers).send(create("k"), create("other"))
        assert "canceled" not in ws.result() and "permission denied" in ws.result()["cancel_reason"], headers
    assert ws.headers[protocol] == "Bearer"
    silent = Socket("election/observe")
    os.kill(int(pid), signal.SIGTERM)
    assert silent.message()["error"]["code"] == 14 and silent.ending() == 1000
    while "error" not in (last := ws.message()):
        assert "events" not in last["result"]
    assert last["error"]["code"] == 14 and ws.ending() == 1000


globals()[sys.argv[1]](*sys.argv[3:])
