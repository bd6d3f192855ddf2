"""The requests of auth_model.py in each protocol. `send` returns the decision, and what an allowed read has shown."""
import base64
import collections
import http.client
import json
import ssl
import urllib.parse

import grpc
from etcd3.etcdrpc import rpc_pb2 as etcd_pb
from google.protobuf import json_format

import raftkv_pb2 as own_pb

ALLOWED, FORBIDDEN, UNAUTHENTICATED = "allowed", "forbidden", "unauthenticated"
TIMEOUT, TTL = 60, 3600
Code = grpc.StatusCode
COMMON_KINDS = ("get", "scan", "count", "watch", "put", "delete", "clear", "txn", "grant", "renew", "revoke", "show")


class Span(collections.namedtuple("Span", "form key end", defaults=[None])):
    """A key, a prefix, or a range, which is unbounded if `end` is None."""

    def interval(self):
        if self.form == "prefix":
            return self.key, self.key[:-1] + chr(ord(self.key[-1]) + 1) if self.key else None
        return self.key, self.key + "\0" if self.form == "key" else self.end


class Request(collections.namedtuple("Request", "kind span value lease former if_absent fences conditions then "
                                     "otherwise cursor", defaults=[None, 0, 0, False, False, (), (), (), (), None])):
    """A fence holds if its key is absent. A condition is a span, and whether it must have a key."""

    def __repr__(self):
        return "(" + " ".join(f"{name}={value!r}" for name, value in self._asdict().items() if value) + ")"


def given(**fields):
    return {name: value for name, value in fields.items() if value is not None}


def bounds_of(span, kind=None):
    if kind == "clear" and not span.key:
        return {"start": "\0"}
    return given(start=span.key, end=span.end) if span.form == "range" else {span.form: span.key}


class Https:
    def __init__(self, address, authority):
        self.address = address
        self.connection = http.client.HTTPSConnection(address, timeout=TIMEOUT,
                                                      context=ssl.create_default_context(cafile=authority))

    def call(self, token, method, path, body=None, headers=(), stream=False):
        headers = given(Authorization=token and "Bearer " + token, **dict(headers))
        if isinstance(body, dict):
            body, headers["Content-Type"] = json.dumps(body), "application/json"
        self.connection.request(method, path, body and body.encode(), headers)
        reply = self.connection.getresponse()
        text = reply.readline() if stream else reply.read()
        if stream:
            self.connection.close()
        return reply.status, json.loads(text)


class Channel:
    def __init__(self, address, authority):
        self.address = address
        with open(authority, "rb") as file:
            self.channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(file.read()),
                                               [("grpc.enable_http_proxy", 0)])

    def first(self, path, metadata, request, reply_type):
        """Returns the status, and the first reply or the text of the error."""
        wire = request.SerializeToString()
        try:
            if not path.endswith(("Watch", "KeepAlive")):
                return Code.OK, reply_type.FromString(self.channel.unary_unary(path)(wire, TIMEOUT, metadata))
            call = self.channel.unary_stream(path)(wire, TIMEOUT, metadata)
            wire = next(call, b"")
            call.cancel()
            return Code.OK, reply_type.FromString(wire)
        except grpc.RpcError as error:
            return error.code(), error.details()


# ---- RaftKV's own API

class Http(Https):
    ETCD, KINDS = False, COMMON_KINDS + ("add", "batch", "cursor", "leases")

    @staticmethod
    def operation(q):
        return given(op=q.kind, key=q.span.key, value=str(q.value) if q.kind == "put" else None,
                     by=q.value if q.kind == "add" else None, lease=str(q.lease) if q.lease else None)

    def encode(self, q):
        """Returns the method, the path, the parameters and the body."""
        item, lease, attach = f"/kv/{q.span and q.span.key}", f"/leases/{q.lease}", given(lease=q.lease or None)
        bounds = q.span and bounds_of(q.span, q.kind)
        then, otherwise = [list(map(self.operation, branch)) for branch in (q.then, q.otherwise)]
        tests = [{"key": span.key, "present" if present else "absent": True} for span, present in q.conditions]
        return {
            "get": ("GET", item, {}, None),
            "scan": ("GET", "/kv", bounds, None),
            "count": ("GET", "/kv", {**(bounds or {}), "count": "true"}, None),
            "cursor": ("GET", "/kv", {"cursor": q.cursor}, None),
            "watch": ("GET", "/watch", {**(bounds or {}), "wait": "0s"}, None),
            "put": ("PUT", item, attach, str(q.value)),
            "add": ("POST", item, {"add": q.value}, None),
            "delete": ("DELETE", item, {}, None),
            "clear": ("DELETE", "/kv", bounds, None),
            "batch": ("POST", "/batch", {}, {"ops": then}),
            "txn": ("POST", "/txn", {}, {"if": tests, "then": then, "else": otherwise}),
            "grant": ("POST", "/leases", {}, {"ttl": f"{TTL}s"}),
            "renew": ("POST", lease + "/renew", {}, None),
            "revoke": ("DELETE", lease, {}, None),
            "show": ("GET", lease, {}, None),
            "leases": ("GET", "/leases", {}, None),
        }[q.kind]

    def cursor(self, token, span):
        return self.call(token, "GET", "/kv?limit=1&" + urllib.parse.urlencode(bounds_of(span)))[1]["next"]

    def send(self, token, q):
        method, path, parameters, body = self.encode(q)
        headers = [("RaftKV-If", key + "=0") for key in q.fences] + [("If-None-Match", "*")] * q.if_absent
        query = "?" + urllib.parse.urlencode(parameters) if parameters else ""
        status, reply = self.call(token, method, path + query, body, headers)
        if status not in (200, 201, 404, 412):
            return {401: UNAUTHENTICATED, 403: FORBIDDEN}.get(status, status), reply
        if q.kind in ("grant", "count"):
            return ALLOWED, int(reply["lease" if q.kind == "grant" else "count"])
        if q.kind == "leases":
            return ALLOWED, [int(lease["lease"]) for lease in reply["leases"]]
        items = [reply] * (status == 200) if q.kind == "get" else reply.get("items", reply.get("keys", []))
        return ALLOWED, [item["key"] for item in items]


class Grpc(Channel):
    ETCD, KINDS = False, COMMON_KINDS + ("add", "cursor", "leases")
    METHODS = {"get": "Get", "scan": "Scan", "count": "Scan", "cursor": "Scan", "watch": "Watch", "put": "Put",
               "add": "Add", "delete": "Delete", "clear": "DeleteRange", "txn": "Txn", "grant": "LeaseGrant",
               "renew": "LeaseRenew", "revoke": "LeaseRevoke", "show": "LeaseShow", "leases": "LeaseList"}

    def call(self, token, name, fields):
        method = own_pb.DESCRIPTOR.services_by_name["RaftKVService"].methods_by_name[name]
        return self.first("/raftkv.v1.RaftKVService/" + name, [("authorization", f"Bearer {token}")] * bool(token),
                          getattr(own_pb, method.input_type.name)(**fields), getattr(own_pb, method.output_type.name))

    def fields(self, q):
        def branch(operations):
            return [{"op": inner.kind.upper(), **self.fields(inner)} for inner in operations]

        if q.kind == "cursor":
            return {"cursor": q.cursor}
        fields = {name: bound.encode() for name, bound in (bounds_of(q.span, q.kind) if q.span else {}).items()}
        fields.update({
            "count": {"count": True},
            "watch": {"wait_ms": 0},
            "put": {"value": b"%d" % q.value},
            "add": {"by": q.value},
            "grant": {"ttl_ms": 1000 * TTL},
            "txn": {"if_all": [{"key": span.key.encode(), "present" if present else "absent": True}
                               for span, present in q.conditions],
                    "then_ops": branch(q.then), "else_ops": branch(q.otherwise), "else_nothing": not q.otherwise},
        }.get(q.kind, {}))
        return given(**fields, lease=q.lease or None, if_absent=q.if_absent or None,
                     fences=[{"key": key.encode()} for key in q.fences] or None)

    def cursor(self, token, span):
        return self.call(token, "Scan", {"limit": 1, **self.fields(Request("scan", span))})[1].next

    def send(self, token, q):
        code, reply = self.call(token, self.METHODS[q.kind], self.fields(q))
        if code in (Code.NOT_FOUND, Code.ABORTED):
            return ALLOWED, []
        if code != Code.OK:
            return {Code.UNAUTHENTICATED: UNAUTHENTICATED, Code.PERMISSION_DENIED: FORBIDDEN}.get(code, code), reply
        if q.kind in ("grant", "count"):
            return ALLOWED, reply.lease if q.kind == "grant" else reply.count
        if q.kind == "leases":
            return ALLOWED, [lease.lease for lease in reply.leases]
        if q.kind == "get":
            return ALLOWED, [q.span.key] * reply.found
        return ALLOWED, [item.key.decode() for item in getattr(reply, "items", getattr(reply, "keys", []))]


# ---- etcd's API

def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Etcd:
    """Both transports get the same message, in the form of JSON."""
    ETCD = True
    CALLS = {"get": "range", "scan": "range", "count": "range", "delete": "delete_range", "clear": "delete_range"}
    ERRORS = {"permission denied": FORBIDDEN, "user name is empty": UNAUTHENTICATED,
              "invalid auth token": UNAUTHENTICATED, "requested lease not found": ALLOWED}

    @staticmethod
    def bounds(span):
        low, high = span.interval()
        return given(key=encoded(low or "\0"), range_end=None if span.form == "key" else encoded(high or "\0"))

    def message(self, q):
        def branch(operations):
            return [{"request_" + self.CALLS.get(inner.kind, inner.kind): self.message(inner)} for inner in operations]

        if q.kind == "txn":
            return {"compare": [{**self.bounds(span), "target": "VERSION", "version": 0,
                                 "result": "GREATER" if present else "EQUAL"} for span, present in q.conditions],
                    "success": branch(q.then), "failure": branch(q.otherwise)}
        if q.kind == "watch":
            return {"create_request": self.bounds(q.span)}
        if not q.span:
            return given(ID=q.lease or None, TTL=TTL if q.kind == "grant" else None, keys=q.kind == "show" or None)
        return given(**self.bounds(q.span), value=encoded(str(q.value)) if q.kind == "put" else None,
                     lease=q.lease or None, prev_kv=q.former or None, count_only=q.kind == "count" or None)

    def send(self, token, q):
        error, reply = self.exchange(token, self.CALLS.get(q.kind, q.kind), self.message(q))
        error = error or reply.get("cancel_reason")
        if error:
            return self.ERRORS.get(error.rpartition("etcdserver: ")[2], error), []
        if q.kind in ("grant", "count"):
            return ALLOWED, int(reply["ID"] if q.kind == "grant" else reply.get("count", 0))
        if q.kind == "leases":
            return ALLOWED, sorted(int(lease["ID"]) for lease in reply.get("leases", []))
        keys = reply.get("keys", [item["key"] for item in reply.get("kvs", [])])
        return ALLOWED, [base64.b64decode(key).decode() for key in keys]


class EtcdGrpc(Etcd, Channel):
    KINDS = COMMON_KINDS
    METHODS = {"range": "KV/Range", "put": "KV/Put", "delete_range": "KV/DeleteRange", "txn": "KV/Txn",
               "watch": "Watch/Watch", "grant": "Lease/LeaseGrant", "renew": "Lease/LeaseKeepAlive",
               "revoke": "Lease/LeaseRevoke", "show": "Lease/LeaseTimeToLive"}

    def exchange(self, token, call, message):
        stem = self.METHODS[call].split("/")[1]
        code, reply = self.first("/etcdserverpb." + self.METHODS[call], [("token", token)] * bool(token),
                                 json_format.ParseDict(message, getattr(etcd_pb, stem + "Request")()),
                                 getattr(etcd_pb, stem + "Response"))
        if code != Code.OK:
            return reply or str(code), None
        return None, json_format.MessageToDict(reply, preserving_proto_field_name=True)


class EtcdJson(Etcd, Https):
    KINDS = COMMON_KINDS + ("leases",)
    PATHS = {"range": "kv/range", "put": "kv/put", "delete_range": "kv/deleterange", "txn": "kv/txn",
             "watch": "watch", "grant": "lease/grant", "renew": "lease/keepalive", "revoke": "lease/revoke",
             "show": "lease/timetolive", "leases": "lease/leases"}

    def exchange(self, token, call, message):
        status, reply = self.call(token, "POST", "/v3/" + self.PATHS[call], message, stream=call in ("watch", "renew"))
        error = reply.get("error", None if status == 200 else str(status))
        return error["message"] if isinstance(error, dict) else error, reply.get("result", reply)
