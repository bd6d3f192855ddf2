"""The form in which the differential test holds messages, and how it tells two of them apart."""
from __future__ import annotations

import base64
import itertools
import json
from typing import Any

from google.protobuf import json_format

Json = dict[str, Any]  # A message in the gateway's form, whichever way it travels.
PATIENCE = 20  # seconds
FAR = 10**9  # So many revisions ahead is the future in both stores.


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


A, B, C, Z = b64(b"a"), b64(b"b"), b64(b"c"), b64(b"z")
ALL = {"key": b64(b"\0"), "range_end": b64(b"\0")}


class Differs(Exception):
    """The store did what etcd does not do."""


def require(holds: object, complaint: str) -> None:
    if not holds:
        raise Differs(complaint)


def difference(etcd: Any, store: Any, where: str = "reply") -> str:
    """The first place where two replies part, or nothing."""
    if etcd == store:
        return ""
    if isinstance(etcd, dict) and isinstance(store, dict):
        name = next(n for n in sorted({*etcd, *store}) if etcd.get(n, ...) != store.get(n, ...))
        return difference(etcd.get(name, "(absent)"), store.get(name, "(absent)"), f"{where}.{name}")
    if isinstance(etcd, list) and isinstance(store, list):
        pairs = enumerate(itertools.zip_longest(etcd, store, fillvalue="(absent)"))
        return next(difference(a, b, f"{where}[{i}]") for i, (a, b) in pairs if a != b)
    return f"{where}\n    etcd:  {json.dumps(etcd):.700}\n    store: {json.dumps(store):.700}"


def as_json(message: Any) -> Json:
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


def revision_of(reply: Json) -> int:
    reply = reply.get("body", reply)
    return int(reply.get("result", reply).get("header", {}).get("revision", 0))
