"""Converts a directory of tests/compat/etcd, and compares every row with what its release of etcd serves.

etcd_releases.py RAFTKV_ETCD DIRECTORY PORTS [FLAG...]

DIRECTORY is the unpacked archive. PORTS has a client port and a peer port for each member, separated by commas.
"""
import contextlib
import json
import pathlib
import subprocess
import sys
import time

from etcd_convert import EVERYTHING, WAIT_SECONDS, Client, events_from

PASSWORDS = {"root": "rootpw", "ann": "annpw"}


@contextlib.contextmanager
def running(program, directory, client_port, peer_port, flags):
    client, peer = (f"http://127.0.0.1:{port}" for port in (client_port, peer_port))
    process = subprocess.Popen([program, "--name", directory.name, "--data-dir", directory,
                                "--listen-client-urls", client, "--advertise-client-urls", client,
                                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                                "--heartbeat-interval=50", "--election-timeout=500", *flags])
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def connect(process, port, auth):
    deadline = time.monotonic() + WAIT_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            client = Client(port)
            token = auth and client.call("auth/authenticate", {"name": "root", "password": "rootpw"}).get("token")
            client.headers = {"Authorization": token} if token else {}
            if "error" not in client.call("kv/range", EVERYTHING):
                return client
        time.sleep(0.05)
    raise AssertionError(f"the member at port {port} does not serve")


def key_row(kv):
    numbers = {name: int(kv.get(name, 0)) for name in ("create_revision", "mod_revision", "version")}
    return numbers | {"key": kv["key"], "value": kv.get("value", ""), "lease": kv.get("lease", "0")}


def store_row(client, expected):
    """RaftKV's revision goes on above etcd's, so the row has that of the last change of a key."""
    reply = client.must("kv/range", EVERYTHING | {"revision": expected["revision"]})
    assert reply.get("kvs") == client.must("kv/range", EVERYTHING).get("kvs")
    floor = expected["compacted"]
    if floor > 0:
        client.must("kv/range", EVERYTHING | {"revision": floor})
        assert "compacted" in client.call("kv/range", EVERYTHING | {"revision": floor - 1}).get("error", "")
    return expected | {"auth": client.must("auth/status").get("enabled", False),
                       "cluster_id": reply["header"]["cluster_id"]}


def served_rows(client, port, store):
    yield store_row(client, store)
    for member in client.must("cluster/member/list")["members"]:
        yield {"kind": "member", "id": member["ID"], "name": member.get("name"), "peer_urls": member["peerURLs"],
               "learner": member.get("isLearner", False)}
    for name in client.must("auth/user/list").get("users", []):
        if store["auth"] and name in PASSWORDS:
            Client(port).must("auth/authenticate", {"name": name, "password": PASSWORDS[name]})
        yield {"kind": "user", "name": name, "roles": client.must("auth/user/get", {"name": name}).get("roles", [])}
    for name in set(client.must("auth/role/list").get("roles", [])) - {"root", "monitor"}:
        yield {"kind": "role", "name": name, "permissions": client.must("auth/role/get", {"role": name})["perm"]}
    for lease in client.must("lease/leases").get("leases", []):
        yield {"kind": "lease", "id": lease["ID"], "ttl": int(client.must("kv/lease/timetolive", lease)["grantedTTL"])}
    for kv in client.must("kv/range", EVERYTHING).get("kvs", []):
        yield {"kind": "key"} | key_row(kv)
    for event in events_from(port, client.headers, max(store["compacted"], 1) + 1, store["revision"]):
        yield {"kind": "event", "type": event.get("type", "PUT")} | key_row(event["kv"])


def canonical(rows, kinds):
    """Keys and events keep their order. The order of the other rows, and of permissions, has no meaning."""
    def line(row):
        if row["kind"] == "role":
            row = row | {"permissions": sorted(json.dumps(each, sort_keys=True) for each in row["permissions"])}
        return json.dumps(row, sort_keys=True)
    ordered = [line(row) for row in rows if row["kind"] in ("key", "event")]
    return sorted(line(row) for row in rows if row["kind"] in kinds) + ordered


def differences(client, port, expected, kinds):
    found, wanted = canonical(list(served_rows(client, port, expected[0])), kinds), canonical(expected, kinds)
    return [f"etcd has {a}, but RaftKV {b}" for a, b in zip(wanted + ["no more"], found + ["no more"]) if a != b]


def main(program, directory, ports, *flags):
    top, numbers = pathlib.Path(directory), [int(port) for port in ports.split(",")]
    expected = [json.loads(line) for line in (top / "rows.jsonl").read_text().splitlines()]
    kinds = {"store", "user", "role", "lease"} | (set() if "--force-new-cluster" in flags else {"member"})
    database = (min(top.glob("m?")) / "member/snap/db").read_bytes()
    with contextlib.ExitStack() as stack:
        members = [(stack.enter_context(running(program, data, client, peer, flags)), client)
                   for data, client, peer in zip(sorted(top.glob("m?")), numbers[::2], numbers[1::2])]
        assert members
        for process, port in members:
            client, deadline = connect(process, port, expected[0]["auth"]), time.monotonic() + WAIT_SECONDS
            while (wrong := differences(client, port, expected, kinds)) and time.monotonic() < deadline:
                if not all('"member"' in line for line in wrong):  # the names of members arrive a little later
                    break
                time.sleep(0.1)
            assert not wrong, "\n".join(wrong[:5])
            if expected[0]["auth"]:
                is_open = "members" in Client(port).call("cluster/member/list")
                assert is_open == (b"storageVersion3.6" in database), "etcd 3.7 has closed the member list"


if __name__ == "__main__":
    main(*sys.argv[1:])
