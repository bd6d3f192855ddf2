"""Bursts of transactions over the keys of large_delete.bats: turns.py HTTP_PORT ETCD_PORT."""
import json
import sys

from raw_calls import Channel, ask, field, message

HTTP, ETCD = map(int, sys.argv[1:3])
KV = "/etcdserverpb.KV/"


def version(key):
    return json.loads(ask(HTTP, "GET", "/kv/" + key)[1])["version"]


def burst(count, end):
    """A put follows the transactions in the same packet. Returns the numbers of entries before and after it."""
    ask(HTTP, "PUT", "/kv/first")
    all_exist = field(1, 1) + field(3, b"dir/") + field(4, 0) + field(64, end)
    txn = message(field(1, all_exist) + field(2, field(2, field(1, b"last"))))
    channel = Channel(ETCD)
    calls = [channel.frames(KV + "Txn", txn, timeout="60S") for _ in range(count)]
    channel.socket.sendall(b"".join([*calls, channel.frames(KV + "Put", message(field(1, b"put")), timeout="60S")]))
    while len(channel.ended) <= count:
        channel.read()
    assert len(channel.data) == count + 1, len(channel.data)
    return version("put") - version("first"), version("last") - version("put")


before, after = burst(60, b"dir/12")
assert before < after, (before, after)
assert sum(burst(10, b"dir0")) < 3 * 10, "a large one needs only one trial"
