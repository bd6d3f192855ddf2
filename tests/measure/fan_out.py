#!/usr/bin/env python3
"""Measures the CPU time that raftkv-etcd spends on writes which 1,000 watches of etcd's API receive.

    fan_out.py PROGRAM...

The programs run in turn, ROUNDS (3) times for each load, and the medians are printed in milliseconds. Puts of 100 bytes
arrive in bursts, each from a connection of its own, and a burst begins when all watches have the one before. The
watchers only count what they read, so they always keep up.
"""
import base64
import glob
import json
import os
import select
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time

WATCHES = 1000
MARK = b"vvvvvvv~v"
LOADS = [  # the protocol, the watches' connections, the puts of a burst, the bursts
    ("gRPC", 1000, 1, 60), ("gRPC", 1000, 16, 30), ("gRPC", 10, 1, 300), ("gRPC", 10, 16, 100),
    ("JSON", 1000, 1, 60), ("JSON", 1000, 16, 20)]


def post(path, body):
    text = json.dumps(body)
    return f"POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()


def frame(kind, flags, stream, payload):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def grpc_watches(count):
    """Opens a stream with the largest windows, so that the client need not send anything more."""
    fields = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.Watch/Watch"),
              (b":authority", b"localhost"), (b"content-type", b"application/grpc"), (b"te", b"trailers")]
    head = b"".join(b"\0%c%s%c%s" % (len(name), name, len(value), value) for name, value in fields)
    return (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, struct.pack(">HI", 4, 2**31 - 1))
            + frame(8, 0, 0, struct.pack(">I", 2**31 - 2**16)) + frame(1, 4, 1, head)
            + frame(0, 0, 1, b"\0\0\0\0\5\x0a\3\x0a\1k" * count))


def connect(port, first=b""):
    connection = socket.create_connection(("127.0.0.1", port))
    connection.sendall(first)
    return connection


def get(port, path):
    with connect(port, b"GET %s HTTP/1.0\r\n\r\n" % path) as connection, connection.makefile() as reply:
        return reply.read().splitlines()


def until(holds):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the member does not get ready")


def cpu_ms(pid):
    total = 0
    for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
        with open(path, encoding="ascii") as file:
            total += int(file.read().split()[0])
    return total / 1e6


class Watcher:
    """Counts the values that arrive on a connection. Their mark is '+' in base64."""

    def __init__(self, connection, framed):
        self.connection, self.framed, self.rest, self.last = connection, framed, b"", b""

    def read(self):
        data = self.connection.recv(1 << 20)
        assert data, "a stream has ended"
        if not self.framed:
            return data.count(b"+")
        data, payload = self.rest + data, self.last
        while len(data) >= 9 and len(data) >= (end := 9 + int.from_bytes(data[:3], "big")):
            payload, data = payload + data[9:end], data[end:]
        self.rest, self.last = data, payload[1 - len(MARK):]
        return payload.count(MARK)


def measure(pid, port, protocol, connections, burst, bursts):
    create = {"create_request": {"key": "aw=="}}
    first = grpc_watches(WATCHES // connections) if protocol == "gRPC" else post("watch", create)
    watchers = {c.fileno(): Watcher(c, protocol == "gRPC") for c in (connect(port, first) for _ in range(connections))}
    writers = [connect(port) for _ in range(burst)]
    put = post("kv/put", {"key": "aw==", "value": base64.b64encode(MARK.rjust(100, b"v")).decode()})
    poll = select.epoll()
    for fd in watchers:
        poll.register(fd, select.EPOLLIN)
    until(lambda: {f"raftkv_watches {WATCHES}", "raftkv_watches_behind 0"} <= set(get(port, b"/metrics")))
    began = cpu_ms(pid)
    for _ in range(bursts):
        for writer in writers:
            writer.sendall(put)
        expected = burst * WATCHES
        while expected > 0:
            expected -= sum(watchers[fd].read() for fd, _ in poll.poll())
        for writer in writers:
            assert writer.recv(4096).startswith(b"HTTP/1.1 200")
    return cpu_ms(pid) - began


def run(program, load):
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        port, peer_port = one.getsockname()[1], other.getsockname()[1]
    client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer_port}"
    with tempfile.TemporaryDirectory() as directory, subprocess.Popen(
            [program, "--data-dir", directory, "--listen-client-urls", client, "--advertise-client-urls", client,
             "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer],
            stderr=subprocess.DEVNULL) as member:
        try:
            until(lambda: "HTTP/1.1 200 OK" in get(port, b"/health"))
            return measure(member.pid, port, *load)
        finally:
            member.kill()


def main():
    for load in LOADS:
        rounds = [[run(program, load) for program in sys.argv[1:]] for _ in range(int(os.environ.get("ROUNDS", "3")))]
        medians = [statistics.median(times) for times in zip(*rounds)]
        figures = [f"{ms:.0f} ({ms / medians[0]:.2f})" for ms in medians]
        print("%s, %d connections, bursts of %d:" % load[:3], *figures, flush=True)


main()
