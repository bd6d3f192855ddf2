"""Sends each call to both stores, and compares their replies and the events of their watches."""
from __future__ import annotations

import base64
import json
import random
from typing import Any, Callable, NamedTuple

from messages import A, ALL, Json, difference, require, revision_of
from revisions import Rev, Revisions, SameRevisions
from side import Side
from stream import Stream


def with_status_of_3_4(reply: Json) -> Json:
    """FailedPrecondition has the HTTP status 400 in later releases of etcd, and in raftkv-etcd."""
    if reply.get("body", {}).get("code") == 9 and reply["status"] == 400:
        reply["status"] = 412
    return reply


def as_in_3_4(reply: Json) -> Json:
    """Undoes what later releases of etcd have changed in a reply, so that any of them can be the reference."""
    body = reply.get("body", reply)
    if "body" in reply and "code" in body:
        body.setdefault("error", body["message"])  # Patroni reads it
    return with_status_of_3_4(reply)


def may_be_local(path: str, request: Json) -> bool:
    """Whether etcd allows a member to answer from its own state, which may be behind."""
    if path == "kv/txn":
        ops = request.get("success", []) + request.get("failure", [])
        return all(op.get("request_range", {}).get("serializable") or "request_txn" in op for op in ops)
    if path == "kv/range":
        return bool(request.get("serializable"))
    return path not in ("kv/put", "kv/deleterange", "kv/compaction", "lease/grant", "lease/revoke")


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

    def __init__(self, etcd: Side, store: Side, seed: int, verbose: bool, exact: bool) -> None:
        self.etcd, self.store, self.verbose = etcd, store, verbose
        self.last = "the start"
        self.route = random.Random(f"route {seed}")
        store.move(self.route)
        starts = []
        for side in etcd, store:
            side.wipe()
            side.call("kv/put", {"key": A})
            reply = side.call("kv/deleterange", {"key": A})
            require(revision_of(reply), f"a first DeleteRange gave {reply}")
            starts.append(revision_of(reply))
        self.revs = (SameRevisions if exact else Revisions)(random.Random(seed), *starts)
        self.streams = Stream(etcd), Stream(store)
        self.watches: list[Watch] = []
        self.watch(ALL)

    def both(self, what: str, request: Json) -> tuple[Json, Json]:
        requests = self.revs.inward(request, False), self.revs.inward(request, True)
        member = self.streams[1].member if what == "watch" else self.store.member
        self.last = f"member {member + 1}: {what} {json.dumps(requests[1]):.1500}"
        if self.verbose:
            print(self.last)
        return requests

    def same(self, etcd: Any, store: Any) -> None:
        where = difference(self.revs.plain(etcd, False), self.revs.plain(store, True))
        require(not where, f"they differ (in etcd's revisions) at {where}")

    def call(self, path: str, request: Json, send: Callable[[Side, str, Json], Json] = Side.call) -> Json:
        self.store.move(self.route)
        requests = self.both(path, request)
        if may_be_local(path, request):
            comparable = self.store.shown[self.store.member] >= max(self.revs.changes[0], self.revs.compacted_store)
            if path == "kv/range" and "revision" not in request and comparable:
                return self.read_locally(requests, send)
            self.store.catch_up(self.store.member)
        etcd, store = send(self.etcd, path, requests[0]), send(self.store, path, requests[1])
        if revision_of(etcd) and revision_of(store):
            require("kv/" not in path or revision_of(store) >= self.revs.top,
                    f"the header's revision fell from {self.revs.top} to {revision_of(store)}")
            self.revs.learn(revision_of(etcd), revision_of(store))
        if path == "maintenance/alarm" and not revision_of(etcd):  # etcd 3.4 sends no header here
            require(bool(store.get("body", store).pop("header", None)), "the reply to Alarm has no header")
        self.same(as_in_3_4(etcd), with_status_of_3_4(store))
        if path == "kv/compaction" and revision_of(etcd):
            self.revs.compacted, self.revs.compacted_store = (int(r["revision"]) for r in requests)
        return etcd

    def read_locally(self, requests: tuple[Json, Json], send: Callable[[Side, str, Json], Json]) -> Json:
        """A serializable read shows the state at its header's revision, and no older one than its member has shown."""
        shown = self.store.shown[self.store.member]
        store = send(self.store, "kv/range", requests[1])
        at = {}
        if revision := revision_of(store):
            require(revision >= shown, f"the member went back from revision {shown} to {revision}")
            self.revs.learn(0, revision)
            at = {"revision": self.revs.outward(str(revision), exact=False)}
        etcd = send(self.etcd, "kv/range", requests[0] | at)
        etcd.get("body", etcd).get("header", {}).update(at)
        self.same(as_in_3_4(etcd), with_status_of_3_4(store))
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

    def reconnect(self) -> None:
        """Breaks the store's stream, which loses its unread events, and resumes the watches at a random member.

        etcd's stream stays open, so the events must equal those of watches that were never interrupted.
        """
        former = self.streams[1]
        former.close()
        self.store.move(self.route)
        self.streams = self.streams[0], Stream(self.store)
        self.both("reconnect", {})
        for i, watch in enumerate(self.watches):  # A compaction settles all watches first.
            name = self.streams[1].resume(former, watch.ids[1], self.revs.compacted_store)
            self.watches[i] = watch._replace(ids=(watch.ids[0], name))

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
