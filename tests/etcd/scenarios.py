"""The cases of the differential test in which a step depends on earlier replies, on a stream or on time."""
from __future__ import annotations

import contextlib
import json
import time
import urllib.parse

from edges import put
from messages import A, ALL, B, C, Z, b64, require
from pair import Pair
from revisions import Rev
from side import Side
from stream import Stream


def at_compaction(pair: Pair) -> None:
    for value in A, B, C:
        pair.call("kv/put", {"key": A, "value": value})
    pair.compact(pair.revs.now - 1, "exactly")
    for back in 2, 1, 0:
        pair.call("kv/range", {"key": A, "revision": Rev(pair.revs.now - back)})
        pair.watch({"key": A, "start_revision": Rev(pair.revs.now - back), "prev_kv": back == 0})


def watch_ids(pair: Pair) -> None:
    for watch_id in 2, 2, 0, 0:  # The second is refused; the store's own choice must step round the first.
        pair.watch({"key": A}, watch_id)
    pair.watch({})
    pair.call("kv/txn", {"success": [put(A), put(b64(b"\0"))]})


def half_closed(pair: Pair) -> None:
    for stream in pair.streams:
        stream.requests.put(None)
    time.sleep(0.3)
    pair.call("kv/put", {"key": A})
    pair.settle(pair.watches[0])
    pair.watches.clear()


def expiry(pair: Pair) -> None:
    began = time.monotonic()
    pair.call("lease/grant", {"ID": 7, "TTL": 4})
    pair.call("kv/txn", {"success": [put(B, lease=7), put(A, lease=7), put(C, lease=7)]})
    pair.call("kv/put", {"key": C})
    for stream, watch in zip(pair.streams[::-1], pair.watches[0].ids[::-1]):
        while len(stream.events[watch]) < 6:
            stream.read("the deletes of an expired lease")
        require(time.monotonic() - began >= 4, "the lease ended early")
    pair.revs.learn(*(stream.reached(watch) for stream, watch in zip(pair.streams, pair.watches[0].ids)))
    pair.call("lease/timetolive", {"ID": 7})


def chosen_lease(pair: Pair) -> None:
    ids = {int(pair.store.call("lease/grant", {"TTL": 600}).get("ID", 0)) for _ in range(5)}
    require(len(ids) == 5 and min(ids) > 0, f"five grants without an ID gave {ids}")


def progress(pair: Pair) -> None:
    """What Kubernetes' watch cache needs: progress gets as far as any header, with no write to help it along."""
    stream = pair.streams[1]
    writes = ("kv/put", {"key": A}), ("lease/grant", {"ID": 7, "TTL": 600}), ("kv/deleterange", {"key": Z})
    for path, request in writes:
        pair.call(path, request)
        pair.call("kv/range", {"key": A})
        until = time.monotonic() + 3
        while (reached := stream.progress()) < pair.revs.top:
            require(time.monotonic() < until, f"progress stays at {reached}, a header has shown {pair.revs.top}")
        pair.revs.learn(0, reached)
    version = tuple(int(n) for n in pair.store.call("maintenance/status", {})["version"].split("-")[0].split(".")[:3])
    if version < (3, 4, 31) or (3, 5) <= version < (3, 5, 13):
        return  # Kubernetes does not trust these to keep progress behind the events.
    for _ in range(5):
        start = pair.revs.top + 1
        for _ in range(20):
            pair.call("kv/put", {"key": B, "value": b64(b"v" * 20000)})
        with contextlib.closing(Stream(pair.store)) as fresh:
            watch = fresh.create({"key": B, "start_revision": start}).get("watch_id", "0")
            reached = fresh.progress()
            owed = [change for change in pair.revs.changes if start <= change <= reached]
            require(len(fresh.events[watch]) >= len(owed), f"progress {reached} overtook events")


def gateway_watch(pair: Pair) -> None:
    """Patroni reads nothing but chunks, and starts at a Range's header itself."""
    pair.post("kv/put", {"key": A, "value": A})
    request = {"create_request": {"key": A, "range_end": Z, "start_revision": Rev(pair.revs.now),
                                  "filters": [], "prev_kv": True}}
    pair.store.catch_up(pair.store.member)
    bodies = [side.open("/v3/watch", json.dumps(r))
              for side, r in zip((pair.etcd, pair.store), pair.both("watch", request))]
    require(bodies[1].chunked, "the reply is not chunked")
    for path, write in ("", {}), ("", {}), ("kv/txn", {"success": [put(A), put(B)]}), ("kv/deleterange", ALL):
        if path:
            pair.post(path, write)
        pair.same(*(json.loads(body.readline()) for body in bodies))
    pair.compact(pair.revs.now, post=True)
    pair.post("kv/range", {"key": A, "revision": Rev(pair.revs.now - 1)})
    with pair.store.open("/v3/watch", json.dumps(pair.both("watch", request)[1])) as body:
        created, end = (json.loads(body.readline())["result"] for _ in range(2))
    require(created.get("created") and end.get("canceled")
            and end.get("compact_revision") == str(pair.revs.compacted_store),
            f"a watch from before the compaction gave {created} {end}")


def gateway_bad_bodies(pair: Pair) -> None:
    for body in "", "{", "[]", '{"key":"*"}', '{"key":5}', '{"key":"YQ==","limit":"x"}':
        pair.last = f"kv/range {body}"
        replies = [side.open("/v3/kv/range", body) for side in (pair.etcd, pair.store)]
        pair.same(*([reply.status, json.load(reply).get("code")] for reply in replies))  # The texts are Go's.


def gateway_discovery(pair: Pair) -> None:
    """Patroni parses /version, and then speaks JSON to the members' clientURLs and to nothing else."""
    version = json.load(pair.store.open("/version", None))
    oldest = min(tuple(map(int, version[name].split("."))) for name in ("etcdserver", "etcdcluster"))
    require(oldest >= (3, 4), str(version))
    members = pair.store.post("cluster/member/list", {})["body"]["members"]
    status = pair.store.post("maintenance/status", {})["body"]
    require({status["leader"], status["header"]["member_id"]} <= {m["ID"] for m in members},
            f"{status} against {members}")
    require(int(status["dbSize"]) > 0 and int(status["raftTerm"]) > 0 and int(status["raftIndex"]) > 0, str(status))
    for url in (url for member in members for url in member["clientURLs"]):
        require(urllib.parse.urlsplit(url).hostname in ("localhost", pair.store.url.hostname),
                f"{url} is on another host")
        pair.last = f"kv/range at the clientURL {url}"
        require(Side("", url).post("kv/range", {"key": A})["status"] == 200, f"no gateway at {url}")


OVER_GRPC = at_compaction, watch_ids, half_closed, expiry, chosen_lease, progress
OVER_JSON = gateway_watch, gateway_bad_bodies, gateway_discovery
