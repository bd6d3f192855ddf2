#!/usr/bin/env python3
"""Measures the CPU time of a range read in the past, for raftkv-etcd and for the etcd on the PATH.

    past_read.py [KEYS [VALUE_BYTES [ORDER [READ_KEYS]]]]

KEYS keys (1500) with values of 100 bytes are written 61 times, in the order `rounds` (the default) or `random`. The
first READ_KEYS of them (all) are then read as of their first revision, through the JSON gateway. The target is at most
3 times etcd's time. RAFTKV_BIN says where the programs are, and TMPDIR where their data goes."""
import base64
import contextlib
import glob
import http.client
import json
import os
import random
import socket
import subprocess
import sys
import tempfile
import time

WRITES, BATCH, READS = 60, 750, 5


def b64(text):
    return base64.b64encode(text.encode()).decode()


def name(key):
    return b64(f"/k/{key:07}")


def free_url():
    with socket.create_server(("127.0.0.1", 0)) as s:
        return f"http://127.0.0.1:{s.getsockname()[1]}"


def cpu_ms(pid):
    return sum(int(open(path).read().split()[0]) for path in glob.glob(f"/proc/{pid}/task/*/schedstat")) / 1e6


def call(url, path, **body):
    for _ in range(100):
        connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=300)
        try:
            connection.request("POST", "/v3/" + path, json.dumps(body))
            response = json.loads(connection.getresponse().read())
            if "error" not in response:
                return response
        except ConnectionError as error:
            response = error
        time.sleep(0.2)
    sys.exit(f"{path}: {response}")


def write_round(url, keys, value):
    for at in range(0, len(keys), BATCH):
        puts = [{"request_put": {"key": name(key), "value": b64(value)}} for key in set(keys[at:at + BATCH])]
        response = call(url, "kv/txn", success=puts)
    return int(response["header"]["revision"])


def measure(pid, url, count, value_bytes, order, read):
    """Each read has a revision of its own, so that it gains nothing from the one before."""
    keys, chance = range(count), random.Random(1)
    write_round(url, keys, "0" * value_bytes)
    revisions = [int(call(url, "kv/put", key=b64("other"))["header"]["revision"]) for _ in range(READS)]
    for turn in range(1, WRITES + 1):
        write_round(url, keys if order == "rounds" else chance.choices(keys, k=count), f"{turn:0{value_bytes}}")
    call(url, "maintenance/defragment")  # so that all is in the database, and the member is idle
    times = []
    for revision in revisions:
        before = cpu_ms(pid)
        found = call(url, "kv/range", key=name(0), range_end=name(read), revision=revision)["kvs"]
        times.append(cpu_ms(pid) - before)
        assert [kv["value"] for kv in found] == [b64("0" * value_bytes)] * read
    return sorted(times)[READS // 2]


@contextlib.contextmanager
def started(program):
    """Yields the process id, the URL and the data directory of a new member."""
    url, peer = free_url(), free_url()
    with tempfile.TemporaryDirectory() as directory:
        member = subprocess.Popen(
            [program, "--data-dir", directory + "/data", "--max-txn-ops", str(BATCH),
             "--quota-backend-bytes=8000000000",
             "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer,
             "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer], stderr=subprocess.DEVNULL)
        try:
            yield member.pid, url, directory + "/data"
        finally:
            member.kill()
            member.wait()


def run(program, *workload):
    with started(program) as (pid, url, _):
        return measure(pid, url, *workload)


def main(count=1500, value_bytes=100, order="rounds", read=None):
    workload = int(count), int(value_bytes), order, int(read or count)
    ours = run(os.environ.get("RAFTKV_BIN", "build/bin") + "/raftkv-etcd", *workload)
    theirs = run("etcd", *workload)
    print(f"raftkv-etcd {ours:.1f} ms, etcd {theirs:.1f} ms: {ours / theirs:.2f} times (target: at most 3)")


if __name__ == "__main__":
    main(*sys.argv[1:])
