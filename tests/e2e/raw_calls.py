"""HTTP and gRPC as bytes, for clients that stop in the middle of a request or never read a response."""
import base64
import contextlib
import http.client
import os
import resource
import socket
import ssl
import struct
import time

DATA, HEADERS, RESET, SETTINGS, PING, WINDOW = 0, 1, 3, 4, 6, 8
PATIENCE = 90
CONTEXT = ssl.create_default_context(cafile="ca.crt") if os.path.exists("ca.crt") else None
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def until(condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.05)


def connect(port, protocol="http/1.1"):
    plain = socket.socket()
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    plain.settimeout(PATIENCE)
    plain.connect(("127.0.0.1", port))
    if not CONTEXT:
        return plain
    CONTEXT.verify_flags &= ~ssl.VERIFY_X509_STRICT
    CONTEXT.set_alpn_protocols([protocol])
    return CONTEXT.wrap_socket(plain, server_hostname="127.0.0.1")


def authorization(token):
    """A token with a colon is a name and a password."""
    return "Basic " + base64.b64encode(token.encode()).decode() if ":" in token else "Bearer " + token


def request(method, path, body=b"", token=None):
    lines = [f"{method} {path} HTTP/1.1", "Host: localhost", "Content-Type: application/json",
             f"Content-Length: {len(body)}"]
    if token:
        lines.append("Authorization: " + authorization(token))
    return "\r\n".join([*lines, "", ""]).encode() + body


def response(connection):
    reply = http.client.HTTPResponse(connection)
    reply.begin()
    return reply.status, reply.read()


def ask(port, *arguments, **options):
    with connect(port) as connection:
        connection.sendall(request(*arguments, **options))
        return response(connection)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def message(body):
    return struct.pack(">BI", 0, len(body)) + body


def frame(kind, stream, payload=b"", flags=0):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


class Channel:
    """It does not count flow control credit, so a call may send 1 MiB, and all calls together 16 MiB."""

    def __init__(self, port):
        self.socket, self.stream, self.data, self.ended = connect(port, "h2"), -1, {}, set()
        self.file = self.socket.makefile("rb")
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0))
        while self.read() != WINDOW:
            pass
        self.socket.sendall(frame(SETTINGS, 0, flags=1))

    def close(self):
        self.file.close()
        self.socket.close()

    def read(self):
        head = self.file.read(9)
        if len(head) < 9:
            raise ConnectionResetError
        length, kind, flags, stream = struct.unpack(">IBBI", b"\0" + head)
        payload = self.file.read(length)
        if kind == DATA:
            self.data[stream] = self.data.get(stream, b"") + payload
        if kind == RESET or (kind == HEADERS and flags & 1):
            self.ended.add(stream)
        return kind

    def frames(self, method, data=b"", end=True, token=None, timeout=None):
        self.stream += 2
        texts = [(":method", "POST"), (":path", method), ("content-type", "application/grpc")]
        if token:
            texts.append(("authorization", authorization(token)))
        if timeout:
            texts.append(("grpc-timeout", timeout))
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in texts)
        pieces = [frame(DATA, self.stream, data[at:at + 16384], end and at + 16384 >= len(data))
                  for at in range(0, len(data), 16384)]
        return b"".join([frame(HEADERS, self.stream, block.encode(), flags=4), *pieces])

    def begin(self, *arguments, count=1, **options):
        self.socket.sendall(b"".join(self.frames(*arguments, **options) for _ in range(count)))
        return self.stream

    def call(self, method, body, **options):
        """Returns the first response, or None if the call fails."""
        stream = self.begin(method, message(body), **options)
        while stream not in self.ended and stream not in self.data:
            self.read()
        return self.data.get(stream)

    def open_calls(self):
        """Waits until the node has read all that was sent. Answers can follow the first PING, which has priority."""
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            for _ in range(2):
                self.socket.sendall(frame(PING, 0, bytes(8)))
                while self.read() != PING:
                    pass
            return (self.stream + 1) // 2 - len(self.ended)
        return 0
