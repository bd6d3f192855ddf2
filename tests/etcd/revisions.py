"""Relates the revisions of etcd, which count changes, to those of a store that leaves gaps, or of one that does not."""
from __future__ import annotations

import bisect
import random
from typing import Any, NamedTuple

from messages import require


class Rev(NamedTuple):
    """One of etcd's revisions in a request, and which of the store's may stand for it."""
    number: int
    sense: str = "exactly"  # or "as of": up to the next change; or "from": back to the change before


class Revisions:
    """Pairs etcd's revisions with the store's. The store's numbers between two changes all mean the earlier one."""

    def __init__(self, rng: random.Random, etcd: int, store: int) -> None:
        self.rng, self.base, self.changes = rng, etcd, [store]
        self.top = store  # the highest that the store has shown
        self.compacted, self.compacted_store = 0, 0

    @property
    def now(self) -> int:
        return self.base + len(self.changes) - 1

    def learn(self, etcd: int, store: int) -> None:
        if etcd > self.now:
            require(store > self.top, f"a change got revision {store} after a reply had shown {self.top}")
            self.changes.append(store)
        self.top = max(self.top, store)

    def inward(self, node: Any, store: bool) -> Any:
        """A request with numbers in the place of every Rev."""
        if isinstance(node, Rev):
            return str(self.translate(node) if store else node.number)
        if isinstance(node, dict):
            return {name: self.inward(value, store) for name, value in node.items()}
        return [self.inward(item, store) for item in node] if isinstance(node, list) else node

    def translate(self, rev: Rev) -> int:
        at = rev.number - self.base
        if rev.number > self.now:
            return self.top + rev.number - self.now
        low = high = self.changes[at]
        if rev.sense == "as of":
            high = self.changes[at + 1] - 1 if rev.number < self.now else self.top
        elif rev.sense == "from" and at > 0:
            low = self.changes[at - 1] + 1
        if rev.sense == "from" and rev.number == self.compacted + 1:
            low = max(low, self.compacted_store + 1)
        if rev.sense == "as of" and rev.number == self.compacted:
            low = self.compacted_store
        if rev.sense == "from" and rev.number == self.compacted:
            low = high
        return self.rng.choice([low, high, self.rng.randint(low, high)])

    def outward(self, text: Any, exact: bool) -> str:
        require(isinstance(text, str), f"the revision {text} is not a string in JSON")
        at = bisect.bisect_right(self.changes, int(text)) - 1
        if at < 0 or exact and self.changes[at] != int(text):
            return f"{text}, which no change has had"
        return str(self.base + at)

    def plain(self, node: Any, store: bool, within: str = "") -> Any:
        """A reply in etcd's revisions, less what may differ between two correct stores."""
        if isinstance(node, list):
            items = [self.plain(item, store, within) for item in node]
            return sorted(items, key=str) if within in ("keys", "leases") else items
        if not isinstance(node, dict):
            return node
        out = {name: self.plain(value, store, name) for name, value in node.items()}
        for name in ("revision", "create_revision", "mod_revision"):
            if store and name in node:
                out[name] = self.outward(node[name], exact=name != "revision")
        if within == "header":
            out.update({n: isinstance(node[n], str) and int(node[n]) > 0 for n in node if n != "revision"})
        elif within == "response_txn":
            out["header"] = {}
        elif within.startswith("response_") and "header" in out:
            out["header"] = {"revision": out["header"].get("revision")}
        elif "grantedTTL" in node:
            out["TTL"] = 0 <= int(node["grantedTTL"]) - int(node.get("TTL", 0)) < 300
        return out


class SameRevisions(Revisions):
    """For a store whose revisions must be etcd's own. Nothing is translated."""

    def __init__(self, rng: random.Random, etcd: int, store: int) -> None:
        require(etcd == store, f"etcd is at revision {etcd}, and the store at {store}")
        super().__init__(rng, etcd, store)

    def translate(self, rev: Rev) -> int:
        return rev.number

    def outward(self, text: Any, exact: bool) -> str:
        require(isinstance(text, str), f"the revision {text} is not a string in JSON")
        return str(text)
