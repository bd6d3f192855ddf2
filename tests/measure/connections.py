#!/usr/bin/env python3
"""Measures the connection layer: connections.py [cpu] [memory] [flood] [failover]; all of them by default.

cpu       CPU time for each request of wrk (64 kept connections, 1,000 keys of 100 bytes), with and without TLS. The
          figures are medians of ROUNDS (3) alternating runs of TIME (2) seconds.
memory    the growth of a node for each idle connection that has carried one request
flood     5,000 stalled handshakes, and then new ones for TIME seconds, at a leader that takes writes of 1 MB
failover  the time until a write succeeds after kill -9 of the leader, and until the restarted member is ready, while
          each other member has thousands of handshakes queued

The status is 1 if the flood causes an election, or the failover waits for the queue. RAFTKV_BIN is where the programs
are. The nodes use their default number of I/O threads, unless a measurement or RAFTKV_IO_THREADS sets it.
"""

import contextlib
import http.client
import json
import os
import pathlib
import re
import resource
import select
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
import time

BIN = pathlib.Path(os.environ.get("RAFTKV_BIN", "build/bin")).resolve()
TIME, ROUNDS = int(os.environ.get("TIME", 2)), int(os.environ.get("ROUNDS", 3))
LOAD = """
local requests, n = {}, 0
function init(args)
    for i = 1, 1000 do
        requests[i] = wrk.format(args[1], "/kv/key" .. i, nil, args[1] == "PUT" and string.rep("x", 100) or nil)
    end
end
function request() n = n % #requests + 1; return requests[n] end
"""


def client_context():
    context = ssl.create_default_context(cafile="tls/ca.crt")
    context.load_cert_chain("tls/client.crt", "tls/client.key")
    return context


def ask(connection, method, path, body=None):
    connection.request(method, path, body)
    reply = connection.getresponse()
    return reply.status, reply.read()


def free_ports(count):
    with contextlib.ExitStack() as held:
        return [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class Node:
    def __init__(self, stack, name, port, tls, options):
        self.stack, self.name, self.port, self.context = stack, name, port, tls and client_context()
        self.command = [BIN / "raftkv-node", "--node-id", name, "--port", str(port), *options,
                        "--data-dir", stack.enter_context(tempfile.TemporaryDirectory(dir=".")) + "/data"]
        if tls:
            self.command += ["--tls-cert", f"tls/{name}.crt", "--tls-key", f"tls/{name}.key", "--tls-ca", "tls/ca.crt"]
        self.start()

    def start(self):
        self.process = self.stack.enter_context(subprocess.Popen(self.command, stderr=subprocess.DEVNULL))
        self.stack.callback(self.process.kill)

    def connect(self):
        connection = (http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=self.context)
                      if self.context else http.client.HTTPConnection("127.0.0.1", self.port, timeout=60))
        self.stack.callback(connection.close)
        connection.connect()
        return connection

    def await_ready(self):
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline and self.process.poll() is None:
            with contextlib.suppress(ConnectionRefusedError):
                self.kept = self.connect()
                if ask(self.kept, "GET", "/readyz")[0] == 200:
                    return self
            time.sleep(0.05)
        sys.exit(f"{self.name} did not become ready")

    def status(self):
        return json.loads(ask(self.kept, "GET", "/status")[1])

    def cpu_us(self):
        """Returns the time of the event loop, and that of all threads."""
        tasks = {int(task.name): int((task / "schedstat").read_text().split()[0]) / 1000
                 for task in pathlib.Path(f"/proc/{self.process.pid}/task").iterdir()}
        return tasks[self.process.pid], sum(tasks.values())

    def memory_kib(self):
        return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{self.process.pid}/status").read_text())[1])


def alone(stack, tls, *options):
    return Node(stack, "n1", free_ports(1)[0], tls, options).await_ready()


def cluster(stack):
    """Returns the leader and the followers."""
    ports = dict(zip(["n1", "n2", "n3"], free_ports(3)))
    members = ",".join(f"{name}=https://127.0.0.1:{port}" for name, port in ports.items())
    nodes = [Node(stack, name, port, True, ["--cluster", members]) for name, port in ports.items()]
    leader = [node.await_ready() for node in nodes][0].status()["leader"]
    return sorted(nodes, key=lambda node: node.name != leader)


def client_hello():
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        client_context().wrap_bio(ssl.MemoryBIO(), output, server_hostname="127.0.0.1").do_handshake()
    return output.read()


def stall(stack, node, hello):
    connection = stack.enter_context(socket.create_connection(("127.0.0.1", node.port), timeout=60))
    connection.sendall(hello)
    return connection


def sample(node, method):
    metrics = ask(node.kept, "GET", "/metrics")[1].decode()
    requests = int(re.search(f'request_seconds_count{{op="{method.lower()}"}} ([0-9]+)', metrics)[1])
    return requests, time.monotonic(), *node.cpu_us()


def load(node, method):
    """The first second of the load, which has the handshakes, is not counted."""
    url = f"{'https' if node.context else 'http'}://127.0.0.1:{node.port}"
    command = ["wrk", "-t1", "-c64", f"-d{TIME + 1}s", "-s", "load.lua", url, "--", method]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as wrk:
        time.sleep(1)
        before = sample(node, method)
        time.sleep(TIME)
        requests, seconds, loop, total = (now - then for then, now in zip(before, sample(node, method)))
        report = wrk.stdout.read()
    if wrk.returncode != 0 or "Non-2xx" in report:
        sys.exit(report)
    return loop / requests, total / requests, loop / total, requests / seconds


def cpu(stack):
    pathlib.Path("load.lua").write_text(LOAD)
    nodes = {(tls, threads): alone(stack, tls, "--io-threads", threads) for threads in "01" for tls in (False, True)}
    for method in ("PUT", "GET"):
        rounds = [[load(node, method) for node in nodes.values()] for _ in range(ROUNDS)]
        for (tls, threads), runs in zip(nodes, zip(*rounds)):
            loop, total, share, rate = map(statistics.median, zip(*runs))
            print(f"{method} tls={tls:d} threads={threads}: event loop {loop:.1f} of {total:.1f} us ({share:.2f}), "
                  f"{rate:.0f}/s")


def memory(stack):
    for what, tls, count in (("plain", False, 4000), ("TLS with a client certificate", True, 2000)):
        node = alone(stack, tls)
        before = node.memory_kib()
        for _ in range(count):
            ask(node.connect(), "GET", "/livez")
        print(f"idle connection, {what}: {(node.memory_kib() - before) / count:.1f} KiB")


def flood(stack):
    leader, follower, _ = cluster(stack)
    term, hello, writer = follower.status()["term"], client_hello(), leader.connect()
    statuses, done = [], threading.Event()

    def write():
        while not done.is_set():
            statuses.append(ask(writer, "PUT", "/kv/large", bytes(1000000))[0])

    thread = threading.Thread(target=write)
    thread.start()
    try:
        with contextlib.ExitStack() as stalled, contextlib.suppress(ConnectionResetError):
            [stall(stalled, leader, hello) for _ in range(5000)][-1].recv(1)
        deadline, count = time.monotonic() + TIME, 0
        while time.monotonic() < deadline:
            with contextlib.ExitStack() as wave:
                count += len([each.recv(1) for each in [stall(wave, leader, hello) for _ in range(300)]])
    finally:
        done.set()
        thread.join()
    elections = follower.status()["term"] - term
    print(f"5000 stalled and {count} further handshakes: {elections} elections, "
          f"{statuses.count(200)} of {len(statuses)} writes succeeded")
    return elections > 0


def failover(stack):
    leader, *followers = cluster(stack)
    hello, queue = client_hello(), select.poll()
    for last in [[stall(stack, node, hello) for node in followers] for _ in range(4000)][-1]:
        queue.register(last, select.POLLIN)
    leader.process.kill()
    began = time.monotonic()
    while ask(followers[0].kept, "PUT", "/kv/a", b"x")[0] != 200 and time.monotonic() < began + 60:
        time.sleep(0.01)
    written, waited = time.monotonic() - began, bool(queue.poll(0))
    leader.process.wait()
    leader.start()
    leader.await_ready()
    ready = time.monotonic() - began
    queue.poll(60000)
    print(f"behind 4000 handshakes at each follower: a write succeeds after {written:.1f} s, the old leader is ready "
          f"after {ready:.1f} s, and a queue is empty after {time.monotonic() - began:.1f} s")
    return waited


def main():
    known = {each.__name__: each for each in (cpu, memory, flood, failover)}
    if not set(sys.argv[1:]) <= set(known):
        sys.exit(__doc__)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    failed = False
    with tempfile.TemporaryDirectory(prefix="raftkv-connections.") as directory:
        os.chdir(directory)
        subprocess.run([BIN / "raftkv-ctl", "certs", "--dir", "tls", "--node", "n1", "--node", "n2", "--node", "n3",
                        "--client", "client"], check=True, stdout=subprocess.DEVNULL)
        for name in sys.argv[1:] or known:
            with contextlib.ExitStack() as stack:
                failed |= bool(known[name](stack))
    sys.exit(failed)


main()
