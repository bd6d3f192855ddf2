"""The client's end of a gRPC Watch stream."""
from __future__ import annotations

import contextlib
import queue
import threading
import time

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from google.protobuf import json_format

from messages import PATIENCE, Differs, Json, as_json, require, revision_of
from side import Side


class Stream:
    """A Watch stream; keeps the events of each of its watches and checks their order."""

    def __init__(self, side: Side) -> None:
        self.side, self.member = side, side.member
        self.requests: queue.Queue[bytes | None] = queue.Queue()
        self.replies: queue.Queue[Json] = queue.Queue()
        self.events: dict[str, list[Json]] = {}
        self.asked: dict[str, Json] = {}  # the request of each watch, with the revision at which it began
        self.ends: dict[str, Json] = {}
        self.rpc = side.channels[self.member].stream_stream("/etcdserverpb.Watch/Watch")(
            iter(self.requests.get, None), metadata=[("hasleader", "true")])
        threading.Thread(target=self.pump, daemon=True).start()

    def pump(self) -> None:
        with contextlib.suppress(grpc.RpcError):
            for wire in self.rpc:
                self.replies.put(as_json(pb.WatchResponse.FromString(wire)))
        self.replies.put({"ended": self.rpc.details()})

    def read(self, awaited: str) -> Json:
        try:
            reply = self.replies.get(timeout=PATIENCE)
        except queue.Empty:
            raise Differs(f"waited {PATIENCE} s for {awaited}") from None
        require("ended" not in reply, f"the stream ended before {awaited}: {reply}")
        self.side.note(self.member, reply)
        watch = reply.get("watch_id", "0")
        if reply.get("created") and not reply.get("canceled"):
            require(watch not in self.events, f"the watch id {watch} was given twice")
            self.events[watch] = []
        if "events" in reply:
            require(watch in self.events and watch not in self.ends, f"events for no live watch: {reply}")
            order = [int(event["kv"]["mod_revision"]) for event in reply["events"]]
            require(self.reached(watch) < order[0], f"revision {order[0]} came twice, in parts or late")
            require(order[-1] <= revision_of(reply), f"events are ahead of their header: {reply}")
            self.events[watch] += reply["events"]
        if reply.get("canceled") and not reply.get("created"):
            self.ends[watch] = reply
        return reply

    def reached(self, watch: str) -> int:
        return int(self.events[watch][-1]["kv"]["mod_revision"]) if self.events[watch] else 0

    def create(self, request: Json, watch_id: int = 0) -> Json:
        self.side.catch_up(self.member)
        return self.request(request, watch_id)

    def request(self, request: Json, watch_id: int = 0) -> Json:
        create = json_format.ParseDict(request, pb.WatchCreateRequest())
        create.MergeFromString(bytes([7 << 3, watch_id]) if watch_id else b"")  # a field that python-etcd3 lacks
        self.requests.put(pb.WatchRequest(create_request=create).SerializeToString())
        while not (reply := self.read("the reply to a create_request")).get("created"):
            pass
        self.asked[reply.get("watch_id", "0")] = {"start_revision": revision_of(reply) + 1} | request
        return reply

    def resume(self, former: Stream, watch: str, complete: int) -> str:
        """Continues a watch of a broken stream, which had all its events up to `complete`. Returns its new id."""
        start = max(int(former.asked[watch]["start_revision"]), former.reached(watch) + 1, complete + 1)
        reply = self.request(former.asked[watch] | {"start_revision": start})
        require(not reply.get("canceled"), f"a watch cannot resume at {start}: {reply}")
        name = reply.get("watch_id", "0")
        self.events[name] = former.events[watch]
        return name

    def end(self, watch: str, cancel: bool = True) -> Json:
        if cancel:
            self.side.catch_up(self.member)
            self.requests.put(pb.WatchRequest(cancel_request={"watch_id": int(watch)}).SerializeToString())
        while watch not in self.ends:
            self.read(f"the end of watch {watch}")
        return self.ends[watch]

    def progress(self) -> int:
        """Asks as Kubernetes does, again and again: a store may keep silent while a watch is catching up."""
        for _ in range(PATIENCE * 10):
            self.requests.put(bytes([3 << 3 | 2, 0]))  # progress_request, which python-etcd3 lacks
            until = time.monotonic() + 0.1
            while time.monotonic() < until:
                if self.replies.empty():
                    time.sleep(0.005)
                elif (reply := self.read("progress")).get("watch_id") == "-1":
                    return revision_of(reply)
        raise Differs("no answer to progress_request")

    def close(self) -> None:
        self.requests.put(None)
        self.rpc.cancel()
