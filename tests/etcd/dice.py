"""The random walks of the differential test."""
from __future__ import annotations

import random
from typing import Callable

from messages import ALL, FAR, Json, b64
from pair import Pair
from revisions import Rev

# Twelve keys at most: up to there etcd's sort leaves ties in the order of keys.
KEYS = [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"a0", b"ab", b"b", b"b/\xff", b"\xc3\xa9", b"\xff", b"\xff\xff"]
VALUES = [b"", b"\0", b"1", b"10", b"2", b"x\0y", b"\xff\xfe", b"long" * 80]
LEASES = [1, 2, 2**32 + 3, 2**63 - 1]


class Dice:
    """Random requests. Each has at most one kind of fault, because etcd's versions disagree on which error wins."""

    def __init__(self, pair: Pair, seed: int) -> None:
        self.pair, self.revs, self.rng = pair, pair.revs, random.Random(f"dice {seed}")
        self.leases: set[int] = set()
        self.fault = ""

    def chance(self, p: float) -> bool:
        return self.rng.random() < p

    def flags(self, **chances: float) -> Json:
        return {name: True for name, p in chances.items() if self.chance(p)}

    def key(self) -> str:
        return "" if self.fault == "no key" and self.chance(0.5) else b64(self.rng.choice(KEYS))

    def span(self, wide: float, bounded: bool = False) -> Json:
        if not self.chance(wide):
            return {"key": self.key()}
        first, end = sorted(self.rng.sample(KEYS, 2))
        spans = [(first, end), (first, end), (b"a/", b"a0"), (b"a", b"b")]
        spans += [] if bounded else [(first, b"\0"), (b"\0", b"\0"), (b"\0", b"\0"), (end, first), (end, end)]
        return dict(zip(("key", "range_end"), map(b64, self.rng.choice(spans))))

    def recent(self, oldest: int = 0) -> int:
        return max(self.revs.base + 1 if self.revs.now > self.revs.base else self.revs.base, oldest,
                   self.revs.now - int(self.rng.expovariate(0.1)))

    def range(self) -> Json:
        request = self.span(0.75) | self.flags(keys_only=0.15, count_only=0.1, serializable=0.2)
        if self.chance(0.4):
            request["limit"] = self.rng.choice([1, 1, 2, 3, 5, 100, -1])
        if self.chance(0.4):
            request["sort_target"] = self.rng.choice(["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
            if "limit" in request or self.chance(0.8):  # Given no order, etcd cuts before it sorts.
                request["sort_order"] = self.rng.choice(["ASCEND", "DESCEND"])
        for bound in "min_mod", "max_mod", "min_create", "max_create":
            if self.chance(0.08):
                request[bound + "_revision"] = Rev(self.recent(), "from" if "min" in bound else "as of")
        if self.fault == "future":
            request["revision"] = Rev(self.revs.now + FAR)
        elif self.fault == "compacted" and self.revs.compacted > self.revs.base:
            request["revision"] = Rev(self.revs.compacted - 1, "as of")
        elif self.chance(0.4):
            request["revision"] = Rev(self.recent(self.revs.compacted), "as of")
        return request

    def put(self) -> Json:
        request = {"key": self.key(), "value": b64(self.rng.choice(VALUES))} | self.flags(prev_kv=0.4)
        if self.fault == "lease":
            request["lease"] = self.rng.choice(LEASES)
        elif self.leases and self.chance(0.35):
            request["lease"] = self.rng.choice(sorted(self.leases))
        if self.fault == "ignore":
            for name in self.rng.choice([["value"], ["lease"], ["value", "lease"]]):
                request.pop(name, None)
                request["ignore_" + name] = True
        return request

    def delete(self, bounded: bool = False) -> Json:
        return self.span(0.25, bounded) | self.flags(prev_kv=0.5)

    def compare(self) -> Json:
        rev = self.rng.choice([0, Rev(self.recent()), Rev(self.recent()), Rev(self.revs.now + FAR)])
        target, name, value = self.rng.choice([
            ("VERSION", "version", self.rng.randrange(4)), ("CREATE", "create_revision", rev),
            ("MOD", "mod_revision", rev), ("VALUE", "value", b64(self.rng.choice(VALUES))),
            ("LEASE", "lease", self.rng.choice([0, *LEASES]))])
        result = self.rng.choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        return self.span(0.25) | {"target": target, "result": result} | ({name: value} if self.chance(0.95) else {})

    def txn(self, depth: int = 0) -> Json:
        """Deletes are bounded and a branch has one nested Txn at most: else etcd overlooks keys written twice."""
        def branch() -> list[Json]:
            makers = [("request_range", self.range), ("request_put", self.put), ("request_put", self.put),
                      ("request_delete_range", lambda: self.delete(bounded=True))]
            chosen = self.rng.choices(makers, k=self.rng.choice([0, 1, 1, 2, 2, 3, 4]))
            ops = [{name: make()} for name, make in chosen]
            if depth < 2 and self.chance(0.2):
                ops.insert(self.rng.randint(0, len(ops)), {"request_txn": self.txn(depth + 1)})
            return ops
        return {"compare": [self.compare() for _ in range(self.rng.choice([0, 1, 1, 1, 2, 3]))],
                "success": branch(), "failure": branch()}

    def watch(self) -> None:
        request = self.span(0.7) | self.flags(prev_kv=0.5)
        if self.chance(0.3):
            request["filters"] = self.rng.choice([["NOPUT"], ["NODELETE"], ["NOPUT", "NODELETE"]])
        # From the very revision of a compaction old versions of etcd lose deletes: `at_compaction` has that case.
        start = self.rng.choice([0, self.recent(), self.recent(), self.revs.now + 1, self.revs.now + FAR])
        if start > self.revs.base and start != self.revs.compacted:
            request["start_revision"] = Rev(start, "from")
        self.pair.watch(request)

    def step(self, send: Callable[[str, Json], Json]) -> None:
        self.fault = self.rng.choice(["no key", "future", "compacted", "lease", "ignore", "ignore"] + [""] * 24)
        lease = {"ID": self.rng.choice(LEASES)}
        weights = {"kv/range": 26, "kv/put": 20, "kv/deleterange": 5, "kv/txn": 26, "compact": 2, "watch": 5,
                   "cancel": 3, "lease/grant": 4, "lease/revoke": 2, "lease/timetolive": 3, "lease/keepalive": 1,
                   "lease/leases": 1, "reconnect": 3}
        (what,) = self.rng.choices(list(weights), list(weights.values()))
        if what == "compact":
            number = self.revs.now + FAR if self.fault == "future" else self.recent()
            self.pair.compact(number, physical=self.chance(0.3))
        elif what == "watch":
            self.watch()
        elif what == "reconnect":
            self.pair.reconnect()
        elif what == "cancel":
            for watch in self.pair.watches[1:2]:
                self.pair.cancel(watch)
        else:
            send(what, {"kv/range": self.range, "kv/put": self.put, "kv/deleterange": self.delete, "kv/txn": self.txn,
                        "lease/grant": lambda: lease | {"TTL": self.rng.choice([600, 3600])}, "lease/leases": dict,
                        "lease/timetolive": lambda: lease | self.flags(keys=0.7)}.get(what, lambda: lease)())
            if what in ("lease/grant", "lease/revoke"):
                (self.leases.add if what == "lease/grant" else self.leases.discard)(lease["ID"])
            if what in ("kv/put", "kv/deleterange", "kv/txn") and self.chance(0.3):  # Now a member may be behind.
                send("kv/range", ALL | {"serializable": True})
