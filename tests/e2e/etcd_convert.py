"""Kills a real etcd under random calls, and compares raftkv-etcd on its directory with etcd on a copy.

etcd_convert.py ETCD RAFTKV_ETCD DIRECTORY CLIENT_PORT PEER_PORT FIRST_SEED COUNT

A seed fixes the calls, but not the moment of the kill. The files of a seed that fails stay in DIRECTORY.
"""
import base64
import contextlib
import hashlib
import http.client
import itertools
import json
import os
import pathlib
import random
import shutil
import subprocess
import sys
import threading
import time

WAIT_SECONDS = 60
LAZY = ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"]
KEYS = [b"%c/%d" % (letter, number) for letter in b"abc" for number in range(8)] + [b"\x00", b"\xff\xfe"]
LEASES = [1, 2, 3, 2**63 - 1]
USERS = ["root", "ann", "bob"]
ROLES = ["root", "admin", "monitor", "writer"]
PASSWORDS = ["first", "second"]


def text(data):
    return base64.b64encode(data).decode()


EVERYTHING = {"key": text(b"\0"), "range_end": text(b"\0")}


class Client:
    def __init__(self, port):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_SECONDS)
        self.headers = {}

    def send(self, path, body):
        self.connection.request("POST", "/v3/" + path, json.dumps(body), self.headers)
        return self.connection.getresponse()

    def call(self, path, body=None):
        """Returns the reply, which has the field "error" if the call was refused."""
        reply = self.send(path, body or {})
        data = reply.read().decode()
        return json.loads(data) if reply.status == 200 else {"error": data}

    def must(self, path, body=None):
        reply = self.call(path, body)
        assert "error" not in reply, (path, body, reply)
        return reply

    def log_in(self, user):
        """Returns the password that has worked, or None."""
        self.headers = {}
        for password in PASSWORDS:
            token = self.call("auth/authenticate", {"name": user, "password": password}).get("token")
            if token:
                self.headers = {"Authorization": token}
                return password
        return None


class Server:
    def __init__(self, room, client_port, peer_port):
        self.room, self.port, self.peer_port = room, client_port, peer_port

    @contextlib.contextmanager
    def running(self, program, directory, flags):
        client, peer = (f"http://127.0.0.1:{port}" for port in (self.port, self.peer_port))
        with open(self.room / "log", "ab") as log:
            process = subprocess.Popen(
                [program, "--name=one", "--data-dir=data", "--listen-client-urls=" + client,
                 "--advertise-client-urls=" + client, "--listen-peer-urls=" + peer,
                 "--initial-advertise-peer-urls=" + peer, "--initial-cluster=one=" + peer, "--bcrypt-cost=4",
                 "--heartbeat-interval=50", "--election-timeout=250", *flags],
                cwd=directory, stdout=log, stderr=log,
                env={name: value for name, value in os.environ.items() if not name.startswith("ETCD_")})
        try:
            self.await_service(process)
            yield process
        finally:
            process.kill()
            process.wait()

    def await_service(self, process):
        deadline = time.monotonic() + WAIT_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError, http.client.HTTPException):
                client = Client(self.port)
                client.log_in("root")
                if "error" not in client.call("kv/range", {"key": text(b"none")}):
                    return
            time.sleep(0.02)
        raise AssertionError(f"{process.args[0]} does not serve; see {self.room / 'log'}")


class Caller:
    """Makes random calls, many of which etcd logs and then refuses.

    Only a daring caller makes calls that releases of etcd apply differently."""

    def __init__(self, dice, port, daring):
        self.dice, self.client, self.revision, self.daring = dice, Client(port), 1, daring
        self.is_root, self.in_alarm = True, False
        self.client.log_in("root")

    def span(self):
        key, kind = self.dice.choice(KEYS), self.dice.random()
        end = b"" if kind < 0.6 else key[:1] + b"0" if kind < 0.85 else b"\0" if kind < 0.9 else self.dice.choice(KEYS)
        return {"key": text(key), "range_end": text(end)}

    def value(self):
        kind = self.dice.random()
        return text(self.dice.randbytes(20000) if kind < 0.03 else b"x" * self.dice.randrange(3))

    def some_revision(self):
        return max(1, self.revision + 2 - int(self.dice.expovariate(1 / 25)))

    def put(self):
        chance = self.dice.random
        put = {"key": text(self.dice.choice(KEYS)), "prev_kv": chance() < 0.2}
        put |= {"ignore_value": True} if chance() < 0.1 else {"value": self.value()}
        if chance() < 0.35:
            put |= {"ignore_lease": True} if chance() < 0.2 else {"lease": str(self.dice.choice(LEASES))}
        return put

    def delete(self):
        return self.span() | {"prev_kv": self.dice.random() < 0.2}

    def compare(self):
        target, operand = self.dice.choice([
            ("VERSION", {"version": self.dice.randrange(3)}), ("MOD", {"mod_revision": self.some_revision()}),
            ("CREATE", {"create_revision": self.dice.choice([0, self.some_revision()])}),
            ("VALUE", {"value": self.value()}), ("LEASE", {"lease": self.dice.randrange(3)})])
        result = self.dice.choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        return self.span() | operand | {"target": target, "result": result}

    def operation(self, depth):
        kind = self.dice.random()
        free = self.is_root or self.daring
        if kind < 0.15 and depth < 2 and free and (self.daring or not self.in_alarm):
            return {"request_txn": self.txn(depth + 1)}
        if kind < 0.3 and free:
            revision = self.dice.choice([0, self.some_revision()]) if depth > 0 or self.daring else 0
            return {"request_range": self.span() | {"revision": revision}}
        if kind < 0.45:
            return {"request_delete_range": self.delete()}
        # etcd fails if a transaction needs the old row of a key that it has just deleted.
        return {"request_put": {name: value for name, value in self.put().items()
                                if (not name.startswith("ignore") or depth == 0) and
                                (free or name not in ("prev_kv", "lease"))}}

    def txn(self, depth=0):
        def branch():
            operations = [self.operation(depth) for _ in range(self.dice.randrange(5))]
            return sorted(operations, key=lambda operation: "ignore" not in str(operation))
        return {"compare": [self.compare() for _ in range(self.dice.randrange(3))],
                "success": branch(), "failure": branch()}

    def change_users(self):
        user, role = self.dice.choice(USERS[1:]), self.dice.choice(ROLES[1:])
        password, span = self.dice.choice(PASSWORDS), self.span()
        while not (self.daring or has_keys(span)):
            span = self.span()
        permission = span | {"permType": self.dice.choice(["READ", "WRITE", "READWRITE", "READWRITE"])}
        return self.dice.choice(
            [("auth/user/add", {"name": user, "password": password}), ("auth/role/add", {"name": role}),
             ("auth/user/grant", {"user": user, "role": role})] * 3 +
            [("auth/role/grant", {"name": role, "perm": permission})] * 8 +
            [("auth/user/changepw", {"name": user, "password": password}), ("auth/user/delete", {"name": user}),
             ("auth/user/revoke", {"name": user, "role": role}), ("auth/role/delete", {"role": role}),
             ("auth/role/revoke", span | {"role": role})])

    def write(self):
        kind, lease = self.dice.random(), str(self.dice.choice(LEASES))
        path, body = (
            ("kv/put", self.put()) if kind < 0.4 else ("kv/txn", self.txn()) if kind < 0.75 else
            ("kv/deleterange", self.delete()) if kind < 0.85 else
            ("lease/grant", {"ID": lease, "TTL": self.dice.randrange(5000, 9000)}) if kind < 0.94 else
            ("kv/lease/revoke", {"ID": lease}) if kind < 0.99 else
            ("kv/compaction", {"revision": self.some_revision()}))
        self.revision = int(self.client.call(path, body).get("header", {}).get("revision", self.revision))

    def become(self, user):
        self.client.log_in(user)
        self.is_root = user == "root"

    def alarm(self):
        self.become("root")
        for action in "ACTIVATE", "DEACTIVATE":
            self.client.must("maintenance/alarm", {"action": action, "alarm": "NOSPACE", "memberID": 1})
            self.in_alarm = action == "ACTIVATE"
            for _ in range(5):
                self.write()

    def step(self, with_users):
        kind = self.dice.random()
        if kind < 0.005:
            self.alarm()
        elif kind < 0.015 and with_users:
            self.become("root")
            self.client.call("auth/enable" if kind < 0.013 else "auth/disable")
            self.become("root")
        elif kind < 0.07 and with_users:
            self.become(self.dice.choice(USERS + ["root"]))
        elif kind < 0.3 and with_users:
            self.client.call(*self.change_users())
        else:
            self.write()


def write_until_killed(caller, counter, enough):
    with contextlib.suppress(OSError, http.client.HTTPException):
        while True:
            caller.write()
            if next(counter) == 0:
                enough.set()
    enough.set()


def live(server, etcd, directory, flags, dice, with_users, daring):
    """Runs etcd once. It ends with a kill during concurrent writes, or sometimes with a clean stop.

    Even a lazy etcd flushes after many kinds of calls. To have all of them replayed, the database from before this
    run is sometimes put back."""
    database, snapshots = directory / "data/member/snap/db", dice.random() < 0.3
    earlier = database.read_bytes() if dice.random() < 0.7 and database.exists() and not snapshots else None
    flags = flags + dice.choice([LAZY, LAZY, []]) + ["--snapshot-count=40"] * snapshots
    with server.running(etcd, directory, flags) as process:
        caller = Caller(dice, server.port, daring)
        if with_users:
            caller.client.call("auth/user/add", {"name": "root", "password": PASSWORDS[0]})
            caller.client.call("auth/role/add", {"name": "root"})
            caller.client.call("auth/user/grant", {"user": "root", "role": "root"})
            caller.client.call("auth/enable")
            caller.become("root")
        for _ in range(dice.randrange(300)):
            caller.step(with_users)
        counter, enough = itertools.count(-dice.randrange(30)), threading.Event()
        callers = [Caller(random.Random(dice.random()), server.port, daring) for _ in range(3)]
        writers = [threading.Thread(target=write_until_killed, args=(each, counter, enough)) for each in callers]
        for writer in writers:
            writer.start()
        enough.wait()
        assert process.poll() is None, f"etcd has ended by itself; see {server.room / 'log'}"
        (process.terminate if dice.random() < 0.15 else process.kill)()
        process.wait(WAIT_SECONDS)
        for writer in writers:
            writer.join()
    if earlier:
        database.write_bytes(earlier)


def events_from(port, headers, first, last):
    """Returns the events of these revisions, or None if the watch is refused."""
    client, events = Client(port), []
    client.headers = headers
    with client.send("watch", {"create_request": EVERYTHING | {"start_revision": first, "prev_kv": True}}) as stream:
        while first <= last and not (events and int(events[-1]["kv"]["mod_revision"]) >= last):
            result = json.loads(stream.readline())["result"]
            if result.get("canceled"):
                return None
            events += result.get("events", [])
    return events


def has_keys(permission):
    key, end = (base64.b64decode(permission.get(name, "")) for name in ("key", "range_end"))
    return end in (b"", b"\0") or key < end


def accounts(client, port):
    """RaftKV always lists its built-in roles. It drops the empty and repeated ranges that etcd may store."""
    users = {user: (client.must("auth/user/get", {"name": user}).get("roles"), Client(port).log_in(user))
             for user in client.must("auth/user/list").get("users", [])}
    roles = {role: {(permission["key"], permission.get("range_end"), access)
                    for permission in client.must("auth/role/get", {"role": role}).get("perm", [])
                    if has_keys(permission)
                    for access in ("READ", "WRITE") if access in permission.get("permType", "READ")}
             for role in client.must("auth/role/list").get("roles", []) if role != "root"}
    return users, {role: sorted(rights, key=str) for role, rights in roles.items() if rights or role != "monitor"}


def observe(port, floor, last):
    client = Client(port)
    seen = {"password": client.log_in("root")}
    present = client.must("kv/range", EVERYTHING)
    assert int(present["header"]["revision"]) >= last
    seen |= {"keys": present.get("kvs"), "ids": (present["header"]["cluster_id"], present["header"]["member_id"])}
    for revision in range(floor, last + 1):
        if revision - floor < 10 or last - revision < 10 or revision % 7 == 0:
            seen[f"revision {revision}"] = client.must("kv/range", EVERYTHING | {"revision": revision}).get("kvs")
    for number, event in enumerate(events_from(port, client.headers, floor + 1, last)):
        seen[f"event {number}"] = event
    for lease in client.must("lease/leases").get("leases", []):
        reply = client.must("kv/lease/timetolive", {"ID": lease["ID"], "keys": True})
        assert int(reply["TTL"]) > int(reply["grantedTTL"]) - WAIT_SECONDS, reply
        seen[f"lease {lease['ID']}"] = reply["grantedTTL"], sorted(reply.get("keys", []))
    seen["users"], seen["roles"] = accounts(client, port)
    return seen


def history_bounds(port):
    """Returns the revision at which RaftKV's history must begin, and the last one."""
    client = Client(port)
    client.log_in("root")
    last = int(client.must("kv/range", {"key": text(b"none")})["header"]["revision"])
    floor, high = 1, last
    while floor < high:
        middle = (floor + high) // 2
        refused = "error" in client.call("kv/range", {"key": text(b"none"), "revision": middle})
        floor, high = (middle + 1, high) if refused else (floor, middle)
    changes = [(int(event["kv"]["mod_revision"]), event["kv"]["key"])
               for event in events_from(port, client.headers, floor + 1, last)]
    changes.sort()
    return max([floor] + [a[0] for a, b in zip(changes, changes[1:]) if a == b]), last


def check_floor(port, floor):
    """Nothing below the floor is served, and a watch from it must not silently lack its events."""
    client = Client(port)
    client.log_in("root")
    if floor > 1:
        assert "compacted" in client.call("kv/range", EVERYTHING | {"revision": floor - 1}).get("error", "")
        events = events_from(port, client.headers, floor, floor)
        assert events is None or int(events[0]["kv"]["mod_revision"]) == floor


def files_of(directory):
    """A converted file stands for its former name."""
    return {str(path).removesuffix(".converted"): hashlib.sha256(path.read_bytes()).digest()
            for top in ("data/member", "wal") for path in sorted((directory / top).rglob("*"))
            if path.is_file() and not path.name.startswith("raftkv-seal")}


def settle(server, etcd, program, directory, flags):
    """Follows the advice of `check` if that refuses an entry on which releases of etcd disagree."""
    report = subprocess.run([program, "check", "data", *flags], cwd=directory, capture_output=True, text=True)
    if "start etcd and stop it cleanly" not in report.stderr:
        return
    print(report.stderr, end="")
    with server.running(etcd, directory, flags) as process:
        if "with a write" in report.stderr:
            client = Client(server.port)
            client.log_in("root")
            client.must("kv/put", {"key": text(b"any")})
        process.terminate()
        process.wait(WAIT_SECONDS)


def prepare(server, etcd, program, seed):
    """Returns the directory, the flags for it, the bounds of its history, and what etcd serves from a copy."""
    dice, original, copy = random.Random(seed), server.room / "original", server.room / "copy"
    flags, with_users = dice.choice([[], [], ["--wal-dir=wal"]]), dice.random() < 0.5
    original.mkdir()
    daring = seed % 4 == 2
    for _ in range(dice.choice([1, 2, 2, 3])):
        live(server, etcd, original, flags, dice, with_users, daring)
    if daring:
        settle(server, etcd, program, original, flags)
    subprocess.run(["cp", "-a", "--sparse=always", original, copy], check=True)
    with server.running(etcd, copy, flags):
        bounds = history_bounds(server.port)
        return original, flags, bounds, observe(server.port, *bounds)


def compare(server, etcd, program, seed):
    original, flags, bounds, expected = prepare(server, etcd, program, seed)
    files = files_of(original)
    report = subprocess.run([program, "check", "data", *flags], cwd=original, check=True, stdout=subprocess.PIPE)
    assert f"\nrevision   {bounds[1]}\n" in report.stdout.decode(), (report.stdout, bounds)
    assert os.listdir(original / "data") == ["member"], "the check has written into the directory"
    with server.running(program, original, flags):
        found = observe(server.port, *bounds)
        check_floor(server.port, bounds[0])
    for name in expected | found:
        assert found.get(name) == expected.get(name), \
            f"{name}: etcd has {str(expected.get(name))[:2000]}, but RaftKV {str(found.get(name))[:2000]}"
    changed = {name for name, _ in files_of(original).items() ^ files.items()}
    assert not changed, f"etcd's files have changed: {sorted(changed)}"


def main(etcd, program, directory, client_port, peer_port, first_seed, count):
    for seed in range(int(first_seed), int(first_seed) + int(count)):
        print(f"RAFTKV_SEED={seed}", flush=True)
        room = pathlib.Path(directory).resolve() / str(seed)
        room.mkdir(parents=True)
        compare(Server(room, int(client_port), int(peer_port)), etcd, program, seed)
        shutil.rmtree(room)


if __name__ == "__main__":
    main(*sys.argv[1:])
