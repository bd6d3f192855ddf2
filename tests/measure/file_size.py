#!/usr/bin/env python3
"""Measures the size of the database after a defragmentation, for raftkv-etcd and for the etcd on the PATH.

    file_size.py [SHARE]

Each key is written once, in random order. Keys are either random letters, or a common prefix and 12 random letters. The
sizes are taken with the history and after a compaction. SHARE (1) scales the number of keys. The target is at most 1.1
times etcd's size. RAFTKV_BIN says where the programs are, and TMPDIR where their data goes."""
import glob
import os
import random
import string
import sys

sys.dont_write_bytecode = True
from past_read import b64, call, started  # noqa: E402

SHAPES = [(40, 20, 60000), (60, 100, 60000), (60, 380, 40000), (60, 1000, 20000), (60, 2100, 10000), (60, 4200, 6000),
          (700, 350, 8000), (1100, 20, 8000)]
BATCH, OWN_BYTES = 128, 12


def size(url, directory):
    call(url, "maintenance/defragment")
    files = glob.glob(directory + "/raftkv/kv.*.db")  # under a quota, RaftKV's dbSize counts data instead
    if files:
        return os.path.getsize(max(files, key=os.path.getmtime))
    return int(call(url, "maintenance/status")["dbSize"])


def measure(program, keys, value):
    with started(program) as (_, url, directory):
        for at in range(0, len(keys), BATCH):
            puts = [{"request_put": {"key": key, "value": value}} for key in keys[at:at + BATCH]]
            call(url, "kv/txn", success=puts)
        whole = size(url, directory)
        revision = call(url, "kv/put", key=b64("last"))["header"]["revision"]
        call(url, "kv/compaction", revision=revision, physical=True)
        return whole, size(url, directory)


def main(share=1):
    chance = random.Random(1)

    def letters(count):
        return "".join(chance.choices(string.ascii_lowercase, k=count))

    print("key, value\tkeys\tetcd, MiB\ttimes etcd\tcompacted")
    for key_bytes, value_bytes, count in SHAPES:
        for kind, own in ("random", key_bytes), ("prefixed", OWN_BYTES):
            keys = [b64("p" * (key_bytes - own) + letters(own)) for _ in range(int(count * float(share)))]
            value = b64(letters(value_bytes))
            ours = measure(os.environ.get("RAFTKV_BIN", "build/bin") + "/raftkv-etcd", keys, value)
            theirs = measure("etcd", keys, value)
            print(f"{key_bytes}, {value_bytes}\t{kind}\t{theirs[0] / 2**20:.1f}\t{ours[0] / theirs[0]:.2f}\t"
                  f"{ours[1] / theirs[1]:.2f}", flush=True)


main(*sys.argv[1:])
