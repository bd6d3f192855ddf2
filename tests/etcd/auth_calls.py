"""Sends the same calls of the Auth service to a real etcd and to the store, over gRPC and as JSON, and compares them.

    auth_calls.py HOST:PORT CA_FILE

The store must have TLS without demanding client certificates, and no users or roles. It has none afterwards either.
"""
from __future__ import annotations

import base64
import http.client
import json
import os
import pathlib
import ssl
import sys
from typing import Any, Iterator

import grpc
from etcd3.etcdrpc import rpc_pb2 as pb
from google.protobuf import json_format

from messages import A, ALL, B, C, PATIENCE, Z, Json, as_json, b64, difference
from pair import as_in_3_4, with_status_of_3_4
from side import real_etcd

METHODS = {
    "auth/enable": "AuthEnable", "auth/disable": "AuthDisable", "auth/authenticate": "Authenticate",
    "auth/user/changepw": "UserChangePassword", "auth/user/grant": "UserGrantRole",
    "auth/user/revoke": "UserRevokeRole", "auth/role/grant": "RoleGrantPermission",
    "auth/role/revoke": "RoleRevokePermission", "kv/range": "Range", "kv/put": "Put", "kv/txn": "Txn",
    "kv/deleterange": "DeleteRange", "watch": "Watch",
    **{f"auth/{kind}/{verb}": kind.title() + verb.title() for kind in ("user", "role")
       for verb in ("add", "get", "list", "delete")}}
Step = tuple[str, str, Json]  # who, the gateway's path, and the request


def grant(role: str, access: str, key: str, end: str = "") -> Json:
    return {"name": role, "perm": {"permType": access, "key": key, "range_end": end}}


def management(who: str) -> Iterator[Step]:
    """These calls leave nothing behind."""
    user, role = {"name": "tom"}, {"role": "admin"}
    for name in ("tom", "tom", ""):
        yield who, "auth/user/add", {"name": name, "password": "p"}
    for name in ("admin", "admin", "", "z"):
        yield who, "auth/role/add", {"name": name}
    for name in ("", "none"):
        for verb in ("get", "delete"):
            yield who, "auth/user/" + verb, {"name": name}
            yield who, "auth/role/" + verb, {"role": name}
        yield who, "auth/user/changepw", {"name": name, "password": "p"}
        yield who, "auth/user/grant", {"user": name, **role}
        yield who, "auth/user/grant", {"user": "tom", "role": name}
        yield who, "auth/user/revoke", {"name": name, **role}
        yield who, "auth/user/revoke", {**user, "role": name}
        yield who, "auth/role/grant", grant(name, "READ", A)
        yield who, "auth/role/revoke", {"role": name, "key": A}
    for name in ("z", "admin", "admin"):
        yield who, "auth/user/grant", {"user": "tom", "role": name}
    for right in (("WRITE", C), ("READ", b64(b"aa"), B), ("READWRITE", C), ("READWRITE", Z, b64(b"\0")), ("READ", C)):
        yield who, "auth/role/grant", grant("admin", *right)
        yield who, "auth/role/get", role
    for bounds in ({"key": C}, {"key": C}, {"key": Z}, {"key": Z, "range_end": b64(b"\0")}, {}):
        yield who, "auth/role/revoke", {**role, **bounds}
    for path, request in (("role/get", role), ("user/get", user), ("user/list", {}), ("role/list", {}),
                          ("role/delete", role), ("user/get", user), ("user/revoke", {**user, "role": "z"}),
                          ("user/get", user), ("role/delete", {"role": "z"}), ("user/delete", user)):
        yield who, "auth/" + path, request


def access(who: str) -> Iterator[Step]:
    for keys in ({"key": A}, {"key": B}, {"key": C}, {"key": A, "range_end": B}, {"key": A, "range_end": C}, ALL):
        for path in ("kv/range", "kv/deleterange"):
            yield who, path, keys
        yield who, "watch", {"create_request": keys}
        yield who, "kv/txn", {"failure": [{"request_range": keys}]}
    for key in (A, B, C):
        yield who, "kv/put", {"key": key}
        yield who, "kv/put", {"key": key, "prev_kv": True}
    for path, request in (("user/get", {"name": "ann"}), ("user/get", {"name": "root"}), ("role/get", {"role": "app"}),
                          ("role/get", {"role": "none"}), ("user/list", {}), ("role/list", {}), ("disable", {}),
                          ("enable", {}), ("role/add", {"name": "root"}), ("user/delete", {"name": "root"}),
                          ("user/changepw", {"name": "ann", "password": "q"}), ("user/add", {"password": "q"})):
        yield who, "auth/" + path, request


def script() -> Iterator[Step]:
    root, ann = {"name": "root", "password": "r"}, {"name": "ann", "password": "a"}
    yield from management("nobody")
    for path, request in (("authenticate", root), ("disable", {}), ("enable", {}), ("user/add", root), ("enable", {}),
                          ("role/add", {"name": "root"}), ("user/grant", {"user": "root", "role": "root"}),
                          ("user/add", ann), ("role/add", {"name": "app"}), ("user/get", {"name": "root"}),
                          ("user/grant", {"user": "ann", "role": "app"}), ("role/grant", grant("app", "READ", B)),
                          ("role/grant", grant("app", "READWRITE", A, B)), ("role/grant", grant("app", "WRITE", C)),
                          ("authenticate", root), ("enable", {}), ("authenticate", {**root, "password": "x"}),
                          ("authenticate", {**root, "name": "none"}), ("authenticate", {}), ("authenticate", root),
                          ("authenticate", ann)):
        yield "nobody", "auth/" + path, request
    yield from management("root")
    for who in ("nobody", "stranger", "ann"):
        yield from access(who)
    for path, request in (("enable", {}), ("user/delete", {"name": "root"}), ("role/delete", {"role": "root"}),
                          ("user/revoke", {"name": "root", "role": "root"}), ("user/changepw", ann)):
        yield "root", "auth/" + path, request
    yield "ann", "kv/range", {"key": A}
    yield "nobody", "auth/authenticate", ann
    yield "ann", "kv/range", {"key": A}
    yield "root", "auth/user/delete", {"name": "ann"}
    yield "ann", "kv/range", {"key": A}
    yield "root", "kv/deleterange", ALL
    yield "root", "auth/disable", {}
    yield "nobody", "auth/user/delete", {"name": "root"}
    yield "nobody", "auth/role/delete", {"role": "app"}


def comparable(reply: Any) -> Any:
    """Leaves out what differs by design: revisions, and the built-in roles."""
    if isinstance(reply, list):
        return [comparable(item) for item in reply if item != "monitor"]
    if not isinstance(reply, dict):
        return reply
    return {name: comparable(value) for name, value in reply.items()
            if name not in ("header", "create_revision", "mod_revision")}


class Client:
    def __init__(self, address: str, authority: str | None) -> None:
        options = [("grpc.enable_http_proxy", 0)]
        self.tokens = {"stranger": "abc.7"}
        if authority:
            self.channel = grpc.secure_channel(
                address, grpc.ssl_channel_credentials(pathlib.Path(authority).read_bytes()), options)
            self.connection: http.client.HTTPConnection = http.client.HTTPSConnection(
                address, timeout=PATIENCE, context=ssl.create_default_context(cafile=authority))
        else:
            self.channel = grpc.insecure_channel(address, options)
            self.connection = http.client.HTTPConnection(address, timeout=PATIENCE)

    def by_grpc(self, token: str | None, path: str, request: Json) -> Json:
        method = METHODS[path]
        service = {"auth": "Auth", "kv": "KV", "watch": "Watch"}[path.split("/")[0]]
        stem = "Auth" + method if method.startswith(("User", "Role")) else method
        if method == "RoleRevokePermission":  # python-etcd3 declares the bounds as strings
            request = {name: text if name == "role" else base64.b64decode(text).decode()
                       for name, text in request.items()}
        wire = json_format.ParseDict(request, getattr(pb, stem + "Request")()).SerializeToString()
        name = f"/etcdserverpb.{service}/{method}"
        how = {"metadata": [("token", token)] if token else [], "timeout": PATIENCE}
        try:
            if method == "Watch":
                stream = self.channel.stream_stream(name)(iter([wire]), **how)
                reply = next(stream)
                stream.cancel()
            else:
                reply = self.channel.unary_unary(name)(wire, **how)
        except grpc.RpcError as error:
            return {"code": error.code().name, "message": error.details()}
        return as_json(getattr(pb, stem + "Response").FromString(reply))

    def by_json(self, token: str | None, path: str, request: Json) -> Json:
        self.connection.request("POST", "/v3/" + path, json.dumps(request), {"Authorization": token} if token else {})
        with self.connection.getresponse() as reply:
            answer = {"status": reply.status, **json.loads(reply.readline() if path == "watch" else reply.read())}
        if path == "watch":
            self.connection.close()
        return answer

    def call(self, way: str, who: str, path: str, request: Json) -> Json:
        reply = getattr(self, way)(self.tokens.get(who), path, request)
        if "token" in reply:
            self.tokens[request["name"]], reply["token"] = reply["token"], "(a token)"
        if path == "auth/role/list" and "roles" in reply:
            reply["roles"] = [role for role in reply["roles"] if role != "root"]
        return comparable(reply)


def main(address: str, authority: str) -> int:
    os.environ["ETCD_BCRYPT_COST"] = "4"
    count = same = 0
    for way in ("by_grpc", "by_json"):
        with real_etcd() as reference:
            etcd, store = Client(reference.url.netloc, None), Client(address, authority)
            for step in script():
                expected, actual = etcd.call(way, *step), store.call(way, *step)
                if way == "by_json":
                    reply = as_in_3_4({"status": expected["status"], "body": expected})
                    expected = {**reply["body"], "status": reply["status"]}
                    actual["status"] = with_status_of_3_4({"status": actual["status"], "body": actual})["status"]
                found = difference(expected, actual)
                count, same = count + 1, same + (not found)
                if found:
                    print("FAILED", way, *step, found)
    print(same, "of", count)
    return same != count


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
