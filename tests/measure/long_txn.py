#!/usr/bin/python3
"""Measures the time of one transaction of many puts, for raftkv-etcd and for the etcd on the PATH.

    long_txn.py [PUTS [VALUE_BYTES [MEMBERS]]]

MEMBERS members (3) get five transactions of PUTS new keys (100000) in random order, with values of 100 bytes, through
gRPC and each member in turn. The target for the median is at most etcd's time. The script also shows the highest peak
memory of a member, and the number of elections. RAFTKV_BIN says where the programs are, and TMPDIR where their
data goes."""
import contextlib
import os
import random
import re
import subprocess
import sys
import tempfile
import time

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb

sys.dont_write_bytecode = True
from past_read import call, free_url  # noqa: E402

ROUNDS, REST_SECONDS = 5, 3


def start(stack, program, count):
    """Returns the process and the client URL of each member."""
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    peers = [free_url() for _ in range(count)]
    cluster = ",".join(f"m{i}={peer}" for i, peer in enumerate(peers))
    members = []
    for i, peer in enumerate(peers):
        url = free_url()
        process = subprocess.Popen(
            [program, f"--name=m{i}", f"--data-dir={directory}/{i}", "--max-txn-ops=131072",
             "--max-request-bytes=104857600", "--quota-backend-bytes=8000000000", "--initial-cluster", cluster,
             "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer,
             "--initial-advertise-peer-urls", peer], stderr=subprocess.DEVNULL)
        stack.callback(process.wait)
        stack.callback(process.kill)
        members.append((process, url))
    return members


def term(members):
    return max(int(call(url, "kv/range", key="YQ==")["header"]["raft_term"]) for _, url in members)


def peak_mib(process):
    with open(f"/proc/{process.pid}/status") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) // 1024


def seconds_of(url, turn, puts, value_bytes):
    """A call that fails counts as infinitely slow."""
    chance = random.Random(turn)
    keys = [b"/%d/%07d" % (turn, key) for key in chance.sample(range(puts), puts)]
    operations = [{"request_put": {"key": key, "value": chance.randbytes(value_bytes)}} for key in keys]
    wire = pb.TxnRequest(success=operations).SerializeToString()
    options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
    with grpc.insecure_channel(url.removeprefix("http://"), options) as channel:
        began = time.monotonic()
        try:
            channel.unary_unary("/etcdserverpb.KV/Txn")(wire, timeout=60)
        except grpc.RpcError as error:
            print(error.details(), file=sys.stderr)
            return float("inf")
        return time.monotonic() - began


def run(program, puts, value_bytes, count):
    with contextlib.ExitStack() as stack:
        members = start(stack, program, count)
        first_term, times = term(members), []
        for turn in range(ROUNDS):
            times.append(seconds_of(members[turn % count][1], turn, puts, value_bytes))
            time.sleep(REST_SECONDS)
        print(f"{os.path.basename(program)}: {' '.join(f'{t:.2f}' for t in times)} s, "
              f"{max(peak_mib(process) for process, _ in members)} MiB, {term(members) - first_term} elections")
        return sorted(times)[ROUNDS // 2]


def main(puts=100000, value_bytes=100, members=3):
    workload = int(puts), int(value_bytes), int(members)
    ours = run(os.environ.get("RAFTKV_BIN", "build/bin") + "/raftkv-etcd", *workload)
    print(f"{ours / run('etcd', *workload):.2f} times etcd's time (target: at most 1)")


if __name__ == "__main__":
    main(*sys.argv[1:])
