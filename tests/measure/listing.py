#!/usr/bin/python3 -B
"""Fills one member of raftkv-etcd, restarts it, and lists its keys by RangeStream and by pages.

    listing.py BIN KEYS VALUE_SIZE [ROUNDS]

VALUE_SIZE is as for raftkv-bench. The member gets 512 MiB, and keeps its data in TMPDIR, which must be on a disk.
"""
import os
import socket
import subprocess
import sys
import tempfile
import time
from typing import Callable

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

PAGE_KEYS = 500  # as kubectl asks for


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as s:
        return f"127.0.0.1:{s.getsockname()[1]}"


def by_pages(channel: grpc.Channel) -> int:
    call = channel.unary_unary("/etcdserverpb.KV/Range", pb.RangeRequest.SerializeToString, pb.RangeResponse.FromString)
    request, keys = pb.RangeRequest(key=b"\0", range_end=b"\0", limit=PAGE_KEYS), 0
    while True:
        page = call(request)
        keys += len(page.kvs)
        if not page.more:
            return keys
        request.key, request.revision = page.kvs[-1].key + b"\0", request.revision or page.header.revision


def by_stream(channel: grpc.Channel) -> int:
    """A chunk has one field, which is a RangeResponse. Its tag and length end with the second byte below 128."""
    def part(chunk: bytes) -> pb.RangeResponse:
        return pb.RangeResponse.FromString(chunk[next(i for i in range(1, 6) if chunk[i] < 128) + 1:])

    call = channel.unary_stream("/etcdserverpb.KV/RangeStream", pb.RangeRequest.SerializeToString, part)
    return sum(len(chunk.kvs) for chunk in call(pb.RangeRequest(key=b"\0", range_end=b"\0")))


class Member:
    def __init__(self, programs: str, directory: str, client: str, peer: str) -> None:
        self.process = subprocess.Popen(
            [programs + "/raftkv-etcd", f"--data-dir={directory}", f"--listen-client-urls=http://{client}",
             f"--advertise-client-urls=http://{client}", f"--listen-peer-urls=http://{peer}",
             f"--initial-advertise-peer-urls=http://{peer}"],
            env=os.environ | {"RAFTKV_MEMORY_LIMIT": "512MiB"}, stderr=subprocess.DEVNULL)
        self.channel = grpc.insecure_channel(client, [
            ("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1),
            ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100)])

    def await_service(self) -> None:
        self.channel.unary_unary("/etcdserverpb.KV/Range")(b"\n\1a", timeout=600, wait_for_ready=True)

    def cpu_seconds(self) -> float:
        with open(f"/proc/{self.process.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def measure(self, name: str, work: Callable[[], object]) -> None:
        began, cpu = time.monotonic(), self.cpu_seconds()
        result = work()
        with open(f"/proc/{self.process.pid}/status") as status:
            peak = next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) >> 10
        print(f"{name}: {time.monotonic() - began:.2f} s, {self.cpu_seconds() - cpu:.2f} s of the member's CPU, "
              f"peak {peak} MiB" + (f", {result} keys" if isinstance(result, int) else ""), flush=True)

    def __enter__(self) -> "Member":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait()


def main(programs: str, keys: str, value_size: str, rounds: str = "3") -> None:
    client, peer = free_address(), free_address()
    with tempfile.TemporaryDirectory() as directory:
        with Member(programs, directory, client, peer) as member:
            member.await_service()
            member.measure("fill", lambda: subprocess.run(
                [programs + "/raftkv-bench", "--protocol", "etcd", "--endpoints", client, "--preload", keys,
                 "--value-size", value_size, "-w", "get", "-n", "10000", "--timeout", "60s"],
                check=True, stdout=subprocess.DEVNULL))
        with Member(programs, directory, client, peer) as member:
            member.measure("restart", member.await_service)
            for _ in range(int(rounds)):
                member.measure("stream", lambda: by_stream(member.channel))
                member.measure("pages", lambda: by_pages(member.channel))


if __name__ == "__main__":
    main(*sys.argv[1:])
