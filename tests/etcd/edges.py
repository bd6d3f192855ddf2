"""Fixed lists of calls for the differential test: limits, errors, and the ways to spell a request in JSON."""
from __future__ import annotations

from typing import Any

from messages import A, ALL, B, C, Z, Json, b64


def put(key: str, **more: Any) -> Json:
    return {"request_put": {"key": key, **more}}


def delete(key: str, **more: Any) -> Json:
    return {"request_delete_range": {"key": key, **more}}


Calls = list[tuple[str, Json]]

EDGES: dict[str, Calls] = {  # each over gRPC and through the gateway
    "zeros are left out": [
        ("kv/range", {"key": A}), ("kv/deleterange", {"key": A}), ("kv/put", {"key": A}),
        ("kv/range", {"key": A}), ("kv/txn", {}), ("lease/leases", {}), ("maintenance/alarm", {})],
    "no key": [("kv/range", {}), ("kv/put", {}), ("kv/deleterange", {}), ("kv/txn", {"compare": [{}]})],
    "an empty op": [("kv/txn", {"success": [{}]})],
    "ignored and yet given": [
        ("kv/put", {"key": A, "value": B, "ignore_value": True}),
        ("kv/put", {"key": A, "lease": 1, "ignore_lease": True})],
    "extreme numbers": [
        ("kv/put", {"key": A}), ("kv/range", ALL | {"revision": -1}),
        ("kv/range", ALL | {"limit": str(2**63 - 1)}), ("kv/range", ALL | {"revision": str(2**63 - 1)})],
    "128 ops and no more": [
        *(("kv/txn", {"success": [put(b64(b"%d" % i)) for i in range(n)]}) for n in (129, 128)),
        ("kv/range", ALL | {"limit": 100}), ("kv/deleterange", ALL | {"prev_kv": True})],
    "a key twice": [
        ("kv/txn", {"success": [put(A), put(A)]}), ("kv/txn", {"failure": [delete(A, range_end=C), put(B)]}),
        ("kv/txn", {"success": [{"request_txn": {"success": [put(A)], "failure": [put(A)]}}]}),
        ("kv/txn", {"success": [delete(A), delete(A, range_end="AA==")]})],
    "a failed txn leaves nothing": [
        ("kv/txn", {"success": [put(A), put(B, lease=9)]}),
        ("kv/txn", {"success": [put(A), put(B, ignore_value=True)]})],
    "a txn that fails in its range": [
        ("kv/txn", {"success": [put(A), {"request_range": {"key": A, "revision": str(2**62)}}]}),
        *[("kv/range", ALL)] * 3],
    "large values": [("kv/put", {"key": A, "value": b64(b"v" * size)}) for size in (1_500_000, 1_600_000)],
    "a long key": [("kv/put", {"key": b64(b"k" * 3000)})],
    "a lease's life": [
        ("lease/grant", {"ID": "7", "TTL": 600}), ("lease/grant", {"ID": 7, "TTL": "600"}),
        ("kv/put", {"key": B, "lease": "7"}), ("kv/put", {"key": A, "lease": 7}), ("lease/keepalive", {"ID": "7"}),
        ("lease/timetolive", {"ID": "7", "keys": True}), ("lease/revoke", {"ID": "7"})],
    "a negative lease": [
        ("lease/grant", {"ID": "-7", "TTL": 600}), ("kv/put", {"key": A, "lease": "-7"}), ("kv/range", {"key": A}),
        ("lease/timetolive", {"ID": "-7", "keys": True}), ("lease/keepalive", {"ID": "-7"}), ("lease/leases", {}),
        ("kv/txn", {"compare": [{"key": A, "target": "LEASE", "result": "LESS", "lease": "0"}]}),
        ("lease/revoke", {"ID": "-7"})],
    "a dead lease": [
        *((f"lease/{verb}", {"ID": "7"}) for verb in ("keepalive", "timetolive", "revoke")),
        ("kv/put", {"key": A, "lease": "7"})],
    "the longest lease": [("lease/grant", {"ID": 7, "TTL": ttl}) for ttl in (9_000_000_001, 9_000_000_000)],
}
SPELLINGS: dict[str, Calls] = {  # the gateway alone
    "Patroni's unknown fields": [
        *[("kv/txn", {"compare": [{"target": "CREATE", "create_revision": 0, "key": A}],
                      "success": [put(A, value=B)], "retry": None})] * 2,
        ("kv/range", {"key": A, "retry": None, "other": {"x": [1]}})],
    "camelCase and numbered enums": [
        ("kv/txn", {"success": [{"requestPut": {"key": A}}, {"requestPut": {"key": B}}]}),
        ("kv/range", {"key": A, "rangeEnd": Z, "keysOnly": True, "sortOrder": 2, "sortTarget": 0}),
        ("kv/txn", {"compare": [{"key": A, "target": 0, "result": 1, "version": "0"}]})],
    "null for absent": [
        ("kv/put", {"key": A, "value": None, "lease": None}), ("kv/range", {"key": A, "range_end": None})],
    "older paths": [
        ("lease/grant", {"ID": 7, "TTL": 600}), ("kv/lease/timetolive", {"ID": 7}), ("kv/lease/leases", {}),
        ("kv/lease/revoke", {"ID": 7}), ("/v3beta/kv/put", {"key": A})],
}
