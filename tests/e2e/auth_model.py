"""auth_model.py FIRST_SEED SEEDS REQUESTS CA_FILE NODE…, each HTTP_ADDRESS,GRPC_ADDRESS,ETCD_ADDRESS.

Changes roles at random, and sends random requests by random users to random members. Each decision, the keys that
each read returns, and the contents of the store must be those of the model. ADMIN_TOKEN is in the environment.
"""
import collections
import functools
import itertools
import os
import random
import sys

from auth_model_clients import (ALLOWED, FORBIDDEN, UNAUTHENTICATED, EtcdGrpc, EtcdJson, Grpc, Http, Request, Span,
                                bounds_of)

KEYS = ["a", "aa", "ab", "b", "ba", "bb", "c", "ca", "cb"]
EVERYTHING = Span("prefix", "")
# Wherever the bounds of two spans differ, one of these keys lies between them.
WITNESSES = ["\0"] + [bound + tail for key in KEYS for bound in Span("prefix", key).interval() for tail in ("", "\0")]
USERS, ROLES = ["ann", "bob", "eve"], ["r1", "r2", "r3", "r4"]
CHECK_EVERY = 50


def within(span, keys):
    low, high = span.interval()
    return sorted(key for key in keys if low <= key and (high is None or key < high))


@functools.cache
def witnesses(span):
    return frozenset(within(span, WITNESSES))


def single(key):
    return Span("key", key)


# ---- the model

def needs(q):
    """Yields the access and the span of all that the request could touch, whichever branches run."""
    for key in q.fences:
        yield "read", single(key)
    for span, _ in q.conditions:
        yield "read", span
    for inner in q.then + q.otherwise:
        yield from needs(inner)
    if q.kind in ("get", "scan", "count", "cursor", "watch", "add") or q.former or q.if_absent:
        yield "read", q.span
    if q.kind in ("put", "add", "delete", "clear"):
        yield "write", q.span


def leases_of(q):
    return [q.lease] * bool(q.lease) + [lease for inner in q.then + q.otherwise for lease in leases_of(inner)]


class Model:
    def __init__(self):
        self.rights = {role: set() for role in ROLES}  # of (access, span)
        self.roles = {user: set() for user in USERS}
        self.items = {}  # key: (value, lease)
        self.owners = {}  # lease: the user, or None

    def usable(self, user, access):
        return set().union(*(witnesses(span) for role in self.roles[user] for has, span in self.rights[role]
                             if has == access))

    def keys_of(self, lease):
        return sorted(key for key, item in self.items.items() if item[1] == lease)

    def may_use(self, user, access, lease):
        keys = self.keys_of(lease)
        if user == "admin" or not keys:
            return user == "admin" or self.owners.get(lease) in (None, user)
        return set(keys) <= self.usable(user, access)

    def decide(self, user, q):
        if user not in USERS:
            return ALLOWED if user == "admin" else UNAUTHENTICATED
        access = "read" if q.kind in ("show", "leases") else "write"
        allowed = (all(witnesses(span) <= self.usable(user, need) for need, span in needs(q))
                   and all(self.may_use(user, access, lease) for lease in leases_of(q))
                   and (q.kind not in ("grant", "renew", "revoke", "show", "leases") or self.usable(user, access)))
        return ALLOWED if allowed else FORBIDDEN

    def shown(self, user, q):
        """What an allowed read returns, or None if the request is not compared."""
        if q.kind == "leases":
            return sorted(lease for lease in self.owners if self.may_use(user, "read", lease))
        if q.kind == "show":
            return self.keys_of(q.lease)
        if q.kind not in ("get", "scan", "count", "cursor"):
            return None
        keys = within(q.span, self.items)
        return len(keys) if q.kind == "count" else keys[1:] if q.kind == "cursor" else keys

    def run(self, q, items):
        """Changes `items`, and returns false if the request is refused. Conditions see the state before it."""
        if any(key in self.items for key in q.fences) or (q.if_absent and q.span.key in self.items):
            return False
        if q.kind in ("put", "add"):
            before, kept = items[q.span.key] if q.kind == "add" and q.span.key in items else (0, q.lease)
            items[q.span.key] = (before + q.value, q.lease or kept)
            return not q.lease or q.lease in self.owners
        if q.kind in ("delete", "clear", "revoke"):
            for key in self.keys_of(q.lease) if q.kind == "revoke" else within(q.span, items):
                del items[key]
        held = all(bool(within(span, self.items)) == present for span, present in q.conditions)
        return all(self.run(inner, items) for inner in (q.then if held else q.otherwise))

    def apply(self, user, q, answer):
        items = dict(self.items)
        if not self.run(q, items):
            return
        self.items = items
        if q.kind == "grant":
            self.owners[answer] = user if user in USERS else None
        elif q.kind == "revoke":
            self.owners.pop(q.lease, None)


# ---- random requests

class Maker:
    """Makes one request. It mostly stays within the user's rights, so that a single part of it decides."""

    def __init__(self, run, user, etcd):
        self.random, self.etcd, self.leases = run.random, etcd, run.leases
        self.usable = {access: run.model.usable(user, access) if user in USERS else set(WITNESSES)
                       for access in ("read", "write")}
        self.unwritten = set(KEYS)

    def chance(self, share):
        return self.random.random() < share

    def span(self, access, forms=("key",), writes=False):
        spans = [any_span(self.random, forms) for _ in range(12)]
        spans = [span for span in spans if not writes or set(within(span, KEYS)) <= self.unwritten]
        good = [span for span in spans if witnesses(span) <= self.usable[access]]
        span = next(iter(good if good and self.chance(0.85) else spans), None)
        if span and writes:
            self.unwritten -= set(within(span, KEYS))
        return span

    def lease(self):
        return self.random.choice(self.leases[-4:])

    def operation(self, kind, depth):
        if kind == "txn":
            return self.txn(depth + 1)
        writes = kind in ("put", "add", "delete", "clear")
        forms = ("key",) if kind in ("get", "put", "add", "delete") else ("prefix", "range")
        span = self.span("write" if writes else "read", forms + ("key",) * (kind == "watch"), writes)
        if not span:
            return self.operation("get", depth)
        return Request(kind, span, value=self.random.randrange(1000), former=self.etcd and writes and self.chance(0.3),
                       lease=self.lease() if kind == "put" and self.chance(0.4) else 0)

    def branch(self, kinds, least, depth=0):
        return tuple(self.operation(self.random.choice(kinds), depth) for _ in range(self.random.randint(least, 2)))

    # A comparison of etcd holds if it does for all keys of its span, so a wide one can only ask for absence.
    def txn(self, depth):
        kinds = ["get", "put", "delete"] + (["scan", "clear"] + ["txn"] * 2 * (depth < 3) if self.etcd else ["add"])
        spans = [self.span("read", ("key", "prefix", "range") if self.etcd else ("key",))
                 for _ in range(self.random.randint(0 if self.etcd else 1, 2))]
        return Request("txn", conditions=tuple((span, span.form == "key" and self.chance(0.5)) for span in spans),
                       then=self.branch(kinds, 1, depth), otherwise=self.branch(kinds, 0, depth))

    def request(self, kind):
        if kind in ("grant", "renew", "revoke", "show", "leases"):
            q = Request(kind, lease=0 if kind in ("grant", "leases") else self.lease())
        elif kind == "batch":
            writes = self.branch(["put", "delete"], 1)
            q = Request(kind, then=tuple(w._replace(lease=0) for w in writes if w.kind != "get"))
        else:
            q = self.operation(kind, 0)
        if not self.etcd and kind in ("put", "add", "delete", "clear", "txn", "batch", "revoke") and self.chance(0.25):
            q = q._replace(fences=(self.span("read").key,))
        return q._replace(if_absent=not self.etcd and kind in ("put", "add") and self.chance(0.2))


def any_span(rng, forms):
    form = rng.choice(forms)
    if form != "range":
        return EVERYTHING if form == "prefix" and rng.random() < 0.08 else Span(form, rng.choice(KEYS))
    low = rng.randrange(len(KEYS))
    return Span(form, KEYS[low], (KEYS + [None] * 5)[low + rng.randint(1, 5)])


# ---- a run

class Run:
    def __init__(self, seed, members, counts):
        self.seed, self.random, self.members, self.counts = seed, random.Random(seed), members, counts
        self.model, self.log = Model(), collections.deque(maxlen=12)
        self.tokens = {"admin": os.environ["ADMIN_TOKEN"], "nobody": None}
        self.leases = []

    def manage(self, method, path, body=None):
        self.log.append((method, path, body))
        status, reply = self.random.choice(self.members)[0].call(self.tokens["admin"], method, path, body)
        assert status in (200, 201), (method, path, status, reply)
        return reply

    def fail(self, text):
        sys.exit("\n".join([*map(str, self.log), f"roles: {self.model.roles}", f"rights: {self.model.rights}",
                            f"items: {self.model.items}", f"leases: {self.model.owners}", f"seed {self.seed}: {text}"]))

    def new_token(self, user):
        if user in self.tokens:
            self.tokens["revoked"] = self.tokens[user]
            self.manage("DELETE", "/tokens/" + self.tokens[user].split("_")[1])
        self.tokens[user] = self.manage("POST", "/tokens", {"user": user})["token"]

    def change_right(self, role):
        rights = self.model.rights[role]
        if len(rights) > self.random.randint(1, 6):
            access, span = self.random.choice(sorted(rights, key=str))
            self.manage("POST", f"/roles/{role}/revoke", {"access": access, **bounds_of(span)})
            rights.remove((access, span))
            return
        access = self.random.choice(["read", "write", "readwrite", "readwrite"])
        span = any_span(self.random, ("key", "prefix", "range", "range"))
        # Two forms of one interval would be the same right.
        span = next((known for _, known in rights if known.interval() == span.interval()), span)
        self.manage("POST", f"/roles/{role}/grant", {"access": access, **bounds_of(span)})
        rights.update((part, span) for part in ("read", "write") if part in access)

    def change(self):
        user, role, how = self.random.choice(USERS), self.random.choice(ROLES), self.random.randrange(12)
        if how == 0:
            self.new_token(user)
        elif how == 1:
            self.manage("DELETE", f"/roles/{role}")
            self.manage("POST", "/roles", {"name": role})
            self.model.rights[role].clear()
            for roles in self.model.roles.values():
                roles.discard(role)
        elif how < 6:
            self.manage("DELETE" if role in self.model.roles[user] else "PUT", f"/users/{user}/roles/{role}")
            self.model.roles[user] ^= {role}
        else:
            self.change_right(role)
        return user

    def send(self, client, user, q):
        if q.kind == "cursor":  # the administrator begins the scan, and the user continues it
            q = q._replace(cursor=client.cursor(self.tokens["admin"], q.span))
            q = q if q.cursor else q._replace(kind="scan")
        self.log.append((user, type(client).__name__, client.address, q))
        want = self.model.decide(user, q)
        got, answer = client.send(self.tokens[user], q)
        if got != want:
            self.fail(f"the last request is {got}, but should be {want}: {answer}")
        self.counts[type(client).__name__, q.kind, got] += 1
        if got != ALLOWED:
            return
        shown = self.model.shown(user, q)
        if shown is not None and answer != shown:
            self.fail(f"the last request returns {answer}, but should return {shown}")
        self.model.apply(user, q, answer)
        if q.kind == "grant":
            self.leases.append(answer)

    def check_contents(self, member):
        _, page = member[0].call(self.tokens["admin"], "GET", "/kv")
        items = {item["key"]: (int(item["value"]), int(item.get("lease", 0))) for item in page["items"]}
        if items != self.model.items:
            self.fail(f"{member[0].address} has {items}")

    def begin(self):
        for name in ROLES:
            self.manage("POST", "/roles", {"name": name})
        for name in USERS:
            self.manage("POST", "/users", {"name": name})
            self.new_token(name)
        self.new_token(USERS[0])
        self.send(self.members[0][0], "admin", Request("grant"))
        for _ in range(25):
            self.change()

    def end(self):
        for path in ["/kv?start=%00"] + [f"/leases/{lease}" for lease in self.model.owners]:
            self.manage("DELETE", path)
        for path in [f"/users/{name}" for name in USERS] + [f"/roles/{name}" for name in ROLES]:
            self.manage("DELETE", path)

    def play(self, requests):
        self.begin()
        for number in range(requests):
            user = self.random.choice(USERS * 6 + ["admin", "admin", "nobody", "revoked"])
            if self.random.random() < 0.12:
                user = self.change()
            client = self.random.choice(self.random.choice(self.members))
            kind = self.random.choice(client.KINDS + ("put", "put", "txn", "txn", "txn"))
            self.send(client, user, Maker(self, user, client.ETCD).request(kind))
            if number % CHECK_EVERY == 0:
                self.check_contents(self.random.choice(self.members))
        for member in self.members:
            self.check_contents(member)
        self.end()


def check_variety(clients, counts, thorough):
    """A kind of request that is never allowed, or never refused, is not tested. A short run may miss some."""
    for client, decision in itertools.product(clients, (ALLOWED, FORBIDDEN)):
        name = type(client).__name__
        missing = [kind for kind in client.KINDS if not counts[name, kind, decision]]
        assert len(missing) <= (0 if thorough else len(client.KINDS) - 4), f"{name}: never {decision}: {missing}"


def main(first, seeds, requests, authority, *nodes):
    members = [(Http(http, authority), Grpc(own, authority), EtcdGrpc(etcd, authority), EtcdJson(etcd, authority))
               for http, own, etcd in (node.split(",") for node in nodes)]
    counts = collections.Counter()
    for seed in range(int(first), int(first) + int(seeds)):
        Run(seed, members, counts).play(int(requests))
    check_variety(members[0], counts, int(seeds) > 1)
    for decision in (ALLOWED, FORBIDDEN, UNAUTHENTICATED):
        print(decision, sum(count for (_, _, got), count in counts.items() if got == decision))


if __name__ == "__main__":
    main(*sys.argv[1:])
