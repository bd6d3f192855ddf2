"""Sends each call to both stores, and compares their replies and the events of their watches."""
from __future__ import annotations

import base64
import json
import random
from typing import Any, Callable, NamedTuple

from messages import A, ALL, Json, difference, require, revision_of
from revisions import Rev, Revisions
from side import Side
from stream import Stream


def as_in_3_4(path: str, reply: Json) -> Json:
    """Undoes what later releases of etcd have changed in a reply, so that any of them can be the reference."""
    body = reply.get("body", reply)
    if path == "maintenance/alarm":
        body.pop("header", None)
    if "body" in reply and "code" in body:
        body.setdefault("error", body["message"])  # Patroni reads it
        if body["code"] == 9:  # FailedPrecondition
            reply["status"] = 412
    return reply


class Watch(NamedTuple):
    request: Json
    start: int
    ids: tuple[str, str]  # etcd's, the store's

    def wants(self, event: Json) -> bool:
        key, first, end = (base64.b64decode(text) for text in
                           (event["kv"]["key"], self.request.get("key") or "AA==", self.request.get("range_end", "")))
        inside = key == first if not end else first <= key and (end == b"\0" or key < end)
        return (inside and int(event["kv"]["mod_revision"]) >= self.start
                and "NO" + event.get("type", "PUT") not in self.request.get("filters", []))


class Pair:
    """Both stores from an empty start. A first watch on everything tells which events the others are owed."""

    def __init__(self, etcd: Side, store: Side, seed: int, verbose: bool) -> None:
        self.etcd, self.store, self.verbose = etcd, store, verbose
        self.last = "the start"
        starts = []
        for side in etcd, store:
            side.wipe()
            side.call("kv/put", {"key": A})
            reply = side.call("kv/deleterange", {"key": A})
            require(revision_of(reply), f"a first DeleteRange gave {reply}")
            starts.append(revision_of(reply))
        self.revs = Revisions(random.Random(seed), *starts)
        self.streams = Stream(etcd), Stream(store)
        self.watches: list[Watch] = []
        self.watch(ALL)

    def both(self, what: str, request: Json) -> tuple[Json, Json]:
        requests = self.revs.inward(request, False), self.revs.inward(request, True)
        self.last = f"{what} {json.dumps(requests[1]):.1500}"
        if self.verbose:
            print(self.last)
        return requests

    def same(self, etcd: Any, store: Any) -> None:
        where = difference(self.revs.plain(etcd, False), self.revs.plain(store, True))
        require(not where, f"they differ (in etcd's revisions) at {where}")

    def call(self, path: str, request: Json, send: Callable[[Side, str, Json], Json] = Side.call) -> Json:
        requests = self.both(path, request)
        etcd, store = send(self.etcd, path, requests[0]), send(self.store, path, requests[1])
        if revision_of(etcd) and revision_of(store):
            require("kv/" not in path or revision_of(store) >= self.revs.top,
                    f"the header's revision fell from {self.revs.top} to {revision_of(store)}")
            self.revs.learn(revision_of(etcd), revision_of(store))
        self.same(as_in_3_4(path, etcd), store)
        if path == "kv/compaction" and revision_of(etcd):
            self.revs.compacted, self.revs.compacted_store = (int(r["revision"]) for r in requests)
        return etcd

    def post(self, path: str, request: Json, headers: Json | None = None) -> Json:
        return self.call(path, request, lambda side, path, request: side.post(path, request, headers))

    def compact(self, number: int, sense: str = "as of", physical: bool = False, post: bool = False) -> None:
        for watch in self.watches[:]:
            self.settle(watch)
            if "start_revision" in watch.request and not self.streams[0].events[watch.ids[0]]:
                self.cancel(watch)  # Nothing shows that it has caught up: compaction might end it or not.
        rev = Rev(number, "exactly" if number == self.revs.compacted else sense)
        (self.post if post else self.call)("kv/compaction", {"revision": rev, "physical": physical})

    def watch(self, request: Json, watch_id: int = 0) -> None:
        requests = self.both("watch", request)
        replies = [stream.create(r, watch_id) for stream, r in zip(self.streams, requests)]
        self.revs.learn(0, revision_of(replies[1]))
        etcd_id, store_id = (reply.get("watch_id", "0") for reply in replies)
        if not watch_id and etcd_id != "-1":
            for reply in replies:
                reply.pop("watch_id", None)
        self.same(*replies)
        start = int(requests[0].get("start_revision", self.revs.now + 1))
        if replies[0].get("canceled"):
            return
        if start < self.revs.compacted:
            self.streams[0].end(etcd_id, cancel=False)
            end = self.streams[1].end(store_id, cancel=False)
            events = self.streams[1].events[store_id]
            require(end.get("compact_revision") == str(self.revs.compacted_store) and not events,
                    f"expected no events and compact_revision {self.revs.compacted_store}: {end}")
        else:
            self.watches.append(Watch(requests[0], start, (etcd_id, store_id)))

    def settle(self, watch: Watch) -> None:
        """Waits for all that a watch is owed, and compares."""
        self.last = f"the events of the watch {json.dumps(watch.request)}"
        everything = self.watches[0].ids[0]
        while max(self.streams[0].reached(everything), self.revs.base) < self.revs.now:
            self.streams[0].read("etcd's own events")
        owed = sum(watch.wants(event) for event in self.streams[0].events[everything])
        for stream, name in zip(self.streams, watch.ids):
            while len(stream.events[name]) < owed:
                require(name not in stream.ends, f"it was ended: {stream.ends.get(name)}")
                stream.read(f"event {len(stream.events[name]) + 1} of {owed}")
        self.same(*(stream.events[name] for stream, name in zip(self.streams, watch.ids)))

    def cancel(self, watch: Watch) -> None:
        self.settle(watch)
        self.same(*({**stream.end(name), "watch_id": ""} for stream, name in zip(self.streams, watch.ids)))
        self.settle(watch)
        self.watches.remove(watch)

    def finish(self) -> None:
        self.call("kv/range", ALL)
        for watch in self.watches[::-1]:
            self.cancel(watch)
