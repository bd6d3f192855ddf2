"""The servers of the wide benchmark, and what a piece of work costs them and their clients."""

import os
import resource
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Literal

BIN = Path(os.environ.get("RAFTKV_BIN", "build/bin")).resolve()
TOOLS = Path(os.environ.get("RAFTKV_TEST_TOOLS", "build/tests/tools")).resolve()
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("RAFTKV_", "ETCD"))}

Counts = Literal["all", "servers", "client", "wall", "delay", "elapsed", "P99"]
# It returns the number of operations that it has done, or for "elapsed" and "P99" its own figure in nanoseconds.
Work = Callable[[], int]


def run(*command: object, given: Path | None = None, keep: bool = False) -> bytes:
    """Runs a client, whose failure ends the benchmark. Its output is returned only with `keep`."""
    with (given or Path(os.devnull)).open("rb") as source:
        done = subprocess.run(
            [str(word) for word in command],
            stdin=source,
            stderr=subprocess.PIPE,
            env=ENVIRONMENT,
            stdout=subprocess.PIPE if keep else subprocess.DEVNULL,
            check=False,
        )
    if done.returncode != 0:
        sys.exit(f"bench-wide: {command} failed: {done.stderr.decode(errors='replace')}")
    return done.stdout or b""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def clients_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Store:
    """A cluster that is started at the first use of its command-line client or of a port."""

    def __init__(self, folder: Path, members: int, tls: Path | None) -> None:
        self.folder, self.members, self.tls = folder, members, tls
        self.ports = [[free_port() for _ in range(3)] for _ in range(members)]
        self.environment = ENVIRONMENT
        self.scheme = "https" if tls else "http"
        self.processes: list[subprocess.Popen[bytes]] = []
        self.delays = 0.0  # the sum of those that works have measured

    def server(self, member: int) -> list[object]:
        raise NotImplementedError

    def client(self) -> list[object]:
        raise NotImplementedError

    def writes(self) -> bool:
        """Tries a write in the way that costs least."""
        raise NotImplementedError

    def url(self, member: int = 0, kind: int = 0) -> str:
        return f"{self.scheme}://127.0.0.1:{self.ports[member][kind]}"

    def founders(self, kind: int) -> str:
        return ",".join(f"n{member}={self.url(member, kind)}" for member in range(self.members))

    def ctl(self, *words: object, given: Path | None = None, keep: bool = False) -> bytes:
        return run(*self.client(), *words, given=given, keep=keep)

    def start(self) -> int:
        if self.processes:
            return 1
        self.folder.mkdir(exist_ok=True)
        with (self.folder / "log").open("wb") as log:
            self.processes = [
                subprocess.Popen(
                    [str(word) for word in self.server(member)], stdout=log, stderr=log, env=self.environment
                )
                for member in range(self.members)
            ]
        deadline = time.monotonic() + 60
        while not self.writes():
            if time.monotonic() > deadline or any(process.poll() is not None for process in self.processes):
                sys.exit(f"bench-wide: a server does not start:\n{(self.folder / 'log').read_text()}")
            time.sleep(0.005)
        return 1

    def halt(self) -> None:
        """Shuts the servers down, and keeps their files. They start again only once `processes` is cleared."""
        for process in self.processes:
            process.terminate()
            process.wait()

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes = []
        shutil.rmtree(self.folder, ignore_errors=True)

    def answers(self, request: str, expected: bytes) -> bool:
        if self.tls:
            return (
                subprocess.run(
                    [str(word) for word in (*self.client(), "set" if isinstance(self, Redis) else "put", "up", 1)],
                    capture_output=True,
                    env=ENVIRONMENT,
                    check=False,
                ).returncode
                == 0
            )
        try:
            with socket.create_connection(("127.0.0.1", self.ports[0][0]), timeout=10) as connection:
                connection.sendall(request.encode())
                return expected in connection.recv(20)
        except OSError:
            return False

    def servers_cpu(self) -> float:
        """Reads the CPU clock of each process, whose id is that of clock_getcpuclockid(3) on Linux."""
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes)

    def cost(self, work: Work, counts: Counts) -> float:
        clocks: dict[Counts, Callable[[], float]] = {
            "all": lambda: self.servers_cpu() + clients_cpu(),
            "servers": self.servers_cpu,
            "client": clients_cpu,
            "wall": time.monotonic,
            "delay": lambda: self.delays,
        }
        if counts == "wall":
            self.stop()
        else:
            self.start()
        if counts not in clocks:
            return work() / 1e9
        before = clocks[counts]()
        operations = work()
        return (clocks[counts]() - before) / operations


class RaftKV(Store):
    """Its ports are those of HTTP, of gRPC and of etcd's API."""

    def server(self, member: int) -> list[object]:
        http, grpc, etcd = self.ports[member]
        tls = ["--tls-cert", self.tls / "node.crt", "--tls-key", self.tls / "node.key"] if self.tls else []
        return [
            BIN / "raftkv-node",
            "--node-id",
            f"n{member}",
            "--data-dir",
            self.folder / f"n{member}",
            "--port",
            http,
            "--grpc-port",
            grpc,
            "--etcd-port",
            etcd,
            *tls,
            *(["--cluster", self.founders(0)] if self.members > 1 else []),
        ]

    def client(self) -> list[object]:
        return [BIN / "raftkv-ctl", "--endpoints", self.url(), *(["--tls-ca", self.tls / "ca.crt"] if self.tls else [])]

    def writes(self) -> bool:
        return self.answers("PUT /kv/up HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1\r\n\r\n1", b" 200 ")


class Etcd(Store):
    """Its ports are those of clients and of peers."""

    def server(self, member: int) -> list[object]:
        peer = f"http://127.0.0.1:{self.ports[member][1]}"
        tls = ["--cert-file", self.tls / "node.crt", "--key-file", self.tls / "node.key"] if self.tls else []
        return [
            "etcd",
            "--name",
            f"n{member}",
            "--data-dir",
            self.folder / f"n{member}",
            "--listen-client-urls",
            self.url(member),
            "--advertise-client-urls",
            self.url(member),
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            self.founders(1).replace("https", "http"),
            "--quota-backend-bytes",
            8 << 30,
            *tls,
        ]

    def client(self) -> list[object]:
        return [
            "etcdctl",
            "--command-timeout",
            "5m",
            "--endpoints",
            self.url(),
            *(["--cacert", self.tls / "ca.crt"] if self.tls else []),
        ]

    def writes(self) -> bool:
        body = '{"key":"dXA=","value":"MQ=="}'
        return self.answers(
            f"POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}", b" 200 "
        )


class Redis(Store):
    """It always has one server, which syncs every write."""

    def server(self, member: int) -> list[object]:
        port = self.ports[member][0]
        listen = (
            [
                "--port",
                0,
                "--tls-port",
                port,
                "--tls-cert-file",
                self.tls / "node.crt",
                "--tls-key-file",
                self.tls / "node.key",
                "--tls-auth-clients",
                "no",
            ]
            if self.tls
            else ["--port", port]
        )
        return [
            "redis-server",
            "--bind",
            "127.0.0.1",
            *listen,
            "--dir",
            self.folder,
            "--save",
            "",
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
        ]

    def client(self) -> list[object]:
        return [
            "redis-cli",
            "-e",
            "-p",
            self.ports[0][0],
            *(["--tls", "--cacert", self.tls / "ca.crt"] if self.tls else []),
        ]

    def writes(self) -> bool:
        return self.answers("SET up 1\r\n", b"+OK")


class Stores:
    def __init__(self, folder: Path, members: int, tls: bool) -> None:
        certificates = folder / "tls" if tls else None
        if certificates:
            run(BIN / "raftkv-ctl", "certs", "--dir", certificates, "--node", "node")
        self.raftkv = RaftKV(folder / "raftkv", members, certificates)
        self.etcd = Etcd(folder / "etcd", members, certificates)
        self.redis = Redis(folder / "redis", 1, certificates)

    def __getitem__(self, name: str) -> Store:
        return {"raftkv": self.raftkv, "etcd": self.etcd, "redis": self.redis}[name]

    def __enter__(self) -> "Stores":
        return self

    def __exit__(self, *_: object) -> None:
        for store in (self.raftkv, self.etcd, self.redis):
            store.stop()
