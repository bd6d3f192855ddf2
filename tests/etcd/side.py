"""Calls to one store, over gRPC or through the JSON gateway, and the real etcd that serves as the reference."""
from __future__ import annotations

import contextlib
import http.client
import json
import random
import socket
import subprocess
import tempfile
import urllib.parse
from typing import Iterator

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from google.protobuf import json_format

from messages import A, ALL, PATIENCE, Json, as_json, revision_of

CALLS = {  # the gateway's path: gRPC's service, method and the stem of its messages' names
    "kv/range": ("KV", "Range", "Range"), "kv/put": ("KV", "Put", "Put"), "kv/txn": ("KV", "Txn", "Txn"),
    "kv/deleterange": ("KV", "DeleteRange", "DeleteRange"), "kv/compaction": ("KV", "Compact", "Compaction"),
    "maintenance/status": ("Maintenance", "Status", "Status"), "maintenance/alarm": ("Maintenance", "Alarm", "Alarm"),
    **{"lease/" + name.lower(): ("Lease", "Lease" + name, "Lease" + name)
       for name in ("Grant", "Revoke", "KeepAlive", "TimeToLive", "Leases")}}


class Side:
    """One of the two stores. Calls go to its current member."""

    def __init__(self, endpoints: str, url: str) -> None:
        options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
        addresses = [e for e in endpoints.split(",") if e]
        self.channels = [grpc.insecure_channel(e, options) for e in addresses]
        self.url = urllib.parse.urlsplit(url)
        self.gateways = addresses if len(addresses) > 1 else [self.url.netloc]
        self.member = 0
        self.shown = [0] * len(self.gateways)  # the highest revision in a response of each member

    def move(self, rng: random.Random) -> None:
        self.member = rng.randrange(len(self.gateways))

    def note(self, member: int, reply: Json) -> Json:
        self.shown[member] = max(self.shown[member], revision_of(reply))
        return reply

    def call(self, path: str, request: Json, member: int | None = None) -> Json:
        member = self.member if member is None else member
        channel = self.channels[member]
        service, method, stem = CALLS[path]
        name = f"/etcdserverpb.{service}/{method}"
        wire = json_format.ParseDict(request, getattr(pb, stem + "Request")()).SerializeToString()
        try:
            if method == "LeaseKeepAlive":
                (reply,) = channel.stream_stream(name)(iter([wire]), timeout=PATIENCE)
            else:
                reply = channel.unary_unary(name)(wire, timeout=PATIENCE)
        except grpc.RpcError as error:
            return {"code": error.code().name, "message": error.details()}
        return self.note(member, as_json(getattr(pb, stem + "Response").FromString(reply)))

    def catch_up(self, member: int) -> None:
        """A follower may answer some calls from its own state: a linearizable read brings that up to date."""
        if len(self.channels) > 1:
            self.call("kv/range", {"key": A}, member)

    def open(self, path: str, body: str | None, headers: Json | None = None) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(self.gateways[self.member], timeout=PATIENCE)
        connection.request("GET" if body is None else "POST", path, body,
                           {"Content-Type": "application/json"} if headers is None else headers)
        return connection.getresponse()

    def post(self, path: str, request: Json, headers: Json | None = None) -> Json:
        with self.open(path if path[0] == "/" else "/v3/" + path, json.dumps(request), headers) as reply:
            body = self.note(self.member, json.load(reply))
            return {"status": reply.status, "type": reply.headers.get_content_type(), "body": body}

    def wipe(self) -> None:
        self.call("kv/deleterange", ALL)
        for lease in self.call("lease/leases", {}).get("leases", []):
            self.call("lease/revoke", lease)


@contextlib.contextmanager
def real_etcd(program: str = "etcd") -> Iterator[Side]:
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        client, peer = (f"127.0.0.1:{s.getsockname()[1]}" for s in (one, two))
    with tempfile.TemporaryDirectory() as room:
        process = subprocess.Popen(
            [program, f"--data-dir={room}",
             f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}",
             f"--listen-peer-urls=http://{peer}", f"--initial-advertise-peer-urls=http://{peer}",
             f"--initial-cluster=default=http://{peer}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            side = Side(client, f"http://{client}")
            grpc.channel_ready_future(side.channels[0]).result(60)
            yield side
        finally:
            process.kill()
            process.wait()
