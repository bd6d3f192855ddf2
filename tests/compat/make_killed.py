"""Adds the directories of killed nodes to the folder format-FORMAT, with the released programs in BIN.

usage: make_killed.py BIN FORMAT NAME...

tails            three members, each with a log of another length
mirror           a primary, and a standby that is behind
moving           two shards in the middle of a move
etcd-founded     three members of raftkv-etcd with users
etcd-converted   one member of raftkv-etcd that has converted a directory of etcd with users

raftkv-etcd has no option for the format, so BIN must then be the release that brought FORMAT. The files are like those
of make_data.py, and check_data.py reads them.
"""

import argparse
import base64
import json
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from shutil import unpack_archive
from typing import Any

sys.dont_write_bytecode = True  # no __pycache__ is left here
from make_data import (BORDER, ETCD_PORTS, Row, comparable, fill, fill_format_3, format_of, leases_of,  # noqa: E402
                       put, save)
from nodes import DATA, HERE, Member, Node, ask, ending, environment, prepare, wait_for  # noqa: E402

EVERYTHING = {"key": "AA==", "range_end": "AA=="}
Made = tuple[list[Row], dict[str, Any]]  # for NAME.jsonl and NAME.json


def ctl(node: Node, *words: str) -> None:
    subprocess.run([node.program.with_name("raftkv-ctl"), "--endpoints", node.url, "--yes", *words], check=True,
                   stdout=subprocess.DEVNULL, env=environment())


def index_of(node: Node, which: str) -> int:
    return int(node.ask("GET", "/node").json()["index"][which])


# ---- raftkv-node ----

def fail_condition(node: Node) -> None:
    """SESSION_BASES: the last write of a session fails its condition."""
    put(node, "taken", "1")
    headers = {"RaftKV-Client": "failing", "RaftKV-Seq": "1", "If-None-Match": "*"}
    assert node.ask("PUT", "/kv/taken", "2", headers).status == 412


def start_filled(nodes: list[Node], data_format: int, *options: str) -> dict[str, Any]:
    for node in nodes:
        node.start("--data-format", str(data_format), "--etcd-port", str(node.port + ETCD_PORTS), *options)
    for node in nodes:
        format_of(node)
    nodes[0].lead()
    fail_condition(nodes[0])
    about = fill_format_3(nodes[0])
    about["retries"] += fill(nodes[0])
    return about


def tails(nodes: list[Node], data_format: int) -> Made:
    """n3 lacks a committed write, and only n1 has the last entry."""
    n1, n2, n3 = nodes
    about = start_filled(nodes, data_format, "--cluster", ",".join(f"{node.name}={node.url}" for node in nodes))
    list(n3.rows())
    n3.end(signal.SIGKILL)
    put(n1, "without n3", "1")
    rows, last = list(n1.rows()), index_of(n1, "last")
    n2.end(signal.SIGKILL)
    assert ask(n1.port, "PUT", "/kv/uncommitted?timeout=200ms", "1").status != 200
    assert index_of(n1, "last") > last
    return rows, about | {"unanswered": ["uncommitted"]}


def mirror(nodes: list[Node], data_format: int) -> Made:
    primary, standby = nodes
    about = start_filled(nodes, data_format)
    ctl(primary, "mirror", "start", "--to", standby.url)
    standby.end(signal.SIGKILL)
    put(primary, "without the standby", "1")
    return list(primary.rows()), about


def offer(source: Node, target: Node) -> tuple[dict[str, Any], dict[str, Any]]:
    """Offers the keys from BORDER on. Returns that request, and the one with which the target expects them."""
    ids = [node.ask("GET", "/status").json()["cluster"] for node in (source, target)]
    request = {"role": "source", "partner": ids[1], "urls": [target.url], "start": BORDER}
    offered = source.ask("POST", "/moves", json.dumps(request)).json()
    return request, {"role": "target", "partner": ids[0], "urls": [source.url], "start": BORDER,
                     "store": offered["store"], "id": offered["move"]["id"]}


def write_across(source: Node) -> None:
    across = [{"op": "put", "key": key, "value": "across the border"} for key in ("a", "z")]
    assert source.ask("POST", "/batch", json.dumps({"ops": across})).status == 200


def moving(nodes: list[Node], data_format: int) -> Made:
    """A write across the border holds the move up until the target has its copy and is dead. It is then forced."""
    source, target = nodes
    about = start_filled(nodes, data_format)
    request, expect = offer(source, target)
    write_across(source)
    assert target.ask("POST", "/moves", json.dumps(expect)).status == 200
    wait_for("the copy", lambda: target.ask("GET", "/shards").json()["move"]["whole"])
    target.end(signal.SIGKILL)
    put(source, "without the target", "1")
    assert source.ask("POST", "/moves", json.dumps(request | {"force": True})).json()["move"]["state"] == "offered"
    del about["past"], about["retries"][0]  # Neither the history nor a transaction's results span a move.
    return list(source.rows()), about | {"leases": leases_of(source)}


# ---- raftkv-etcd ----

def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def etcd_contents(member: Member, revisions: list[int]) -> dict[str, Any]:
    """Returns what clients can read besides the present keys."""
    leases = sorted(lease["ID"] for lease in member.call("lease/leases")["leases"])
    new = {"key": encoded("new/"), "range_end": encoded("new0")}
    return {"cluster": member.call("kv/range", key="AA==")["header"]["cluster_id"],
            "members": sorted([each["ID"], each["peerURLs"]] for each in member.call("cluster/member/list")["members"]),
            "leases": {id: member.call("lease/timetolive", ID=id)["grantedTTL"] for id in leases},
            "users": {name: member.call("auth/user/get", name=name).get("roles")
                      for name in member.call("auth/user/list")["users"]},
            "role": member.call("auth/role/get", role="app").get("perm"),
            "past": [member.call("kv/range", **new, revision=revision).get("kvs") for revision in revisions]}


def etcd_fill(member: Member) -> list[int]:
    """DENSE_VERSIONS: entries that change no key lie between those that do. Returns the revisions of the latter."""
    a, b, c = (encoded(f"new/{name}") for name in "abc")
    replies = [member.call("kv/put", key=a, value=a)]
    member.call("lease/grant", ID=7, TTL=9_000_000)
    replies.append(member.call("kv/put", key=b, value=b, lease=7))
    member.call("kv/deleterange", key=c)
    replies.append(member.call("kv/txn", compare=[{"key": c, "target": "VERSION"}],
                               success=[{"request_put": {"key": c, "value": encoded("compressible " * 500)}},
                                        {"request_delete_range": {"key": a}}]))
    return [int(reply["header"]["revision"]) for reply in replies]


def etcd_made(member: Member, revisions: list[int]) -> Made:
    assert revisions[0] < revisions[1] < revisions[2]
    return member.call("kv/range", **EVERYTHING)["kvs"], {
        "revisions": revisions, "contents": etcd_contents(member, revisions)}


def etcd_leader(members: list[Member]) -> Member:
    return next(m for m in members if (s := m.call("maintenance/status"))["leader"] == s["header"]["member_id"])


def grant_as_reader(members: list[Member], data_format: int) -> None:
    """LEASES_FOR_READERS: ann's grant is admitted, but the entry before it takes her right to write. Both entries
    wait in the leader's log until the followers go on."""
    leader = etcd_leader(members)
    ann, last = leader.login("ann"), index_of(leader, "last")
    followers = [member.process for member in members if member is not leader and member.process]
    with ThreadPoolExecutor() as pool:
        for follower in followers:
            follower.send_signal(signal.SIGSTOP)
        try:
            pool.submit(leader.call, "auth/role/revoke", role="app", key=encoded("written"))
            wait_for("the revocation", lambda: index_of(leader, "last") > last)
            grant = pool.submit(ask, leader.port, "POST", "/v3/lease/grant", '{"ID": 8, "TTL": 9000000}', ann)
            wait_for("the grant", lambda: index_of(leader, "last") > last + 1, 5)
        finally:
            for follower in followers:
                follower.send_signal(signal.SIGCONT)
    assert grant.result().status == (200 if data_format >= 6 else 403), grant.result()


def lock_out(member: Member) -> None:
    """LOCKOUT_REFUSED: the log has an entry that would take the password of the only administrator."""
    last = index_of(member, "last")
    reply = member.ask("POST", "/users/root/password", '{"password": null}')
    assert reply.status == 409, reply
    wait_for("the refused entry", lambda: index_of(member, "last") > last, 5)


def etcd_founded(members: list[Member], data_format: int) -> Made:
    first = members[0]
    for member in members:
        member.start("--initial-cluster", ",".join(f"{each.name}={each.peer_url}" for each in members))
    for user, role in (("root", "root"), ("ann", "app")):
        first.call("auth/role/add", name=role)
        first.call("auth/user/add", name=user, password=f"{user}pw")
        first.call("auth/user/grant", user=user, role=role)
    for access, key in (("READ", "new/b"), ("WRITE", "written")):
        first.call("auth/role/grant", name="app", perm={"permType": access, "key": encoded(key)})
    first.call("auth/enable")
    for member in members:
        member.token = member.login("root")
    revisions = etcd_fill(first)
    grant_as_reader(members, data_format)
    if data_format >= 7:
        lock_out(first)
    return etcd_made(first, revisions)


def etcd_converted(members: list[Member], _: int) -> Made:
    [member] = members
    unpack_archive(HERE / "etcd/3.6.14-one-stopped.tar.xz", member.folder.parent)
    member.start()
    member.token = member.login("root")
    return etcd_made(member, etcd_fill(member))


MAKERS: dict[str, tuple[Any, int]] = {"tails": (tails, 3), "mirror": (mirror, 2), "moving": (moving, 2),
                                      "etcd-founded": (etcd_founded, 3), "etcd-converted": (etcd_converted, 1)}


def make(programs: Path, data_format: int, name: str, scratch: Path) -> None:
    folder, (maker, count) = DATA / f"format-{data_format}", MAKERS[name]
    if (folder / f"{name}.json").exists():
        sys.exit(f"{folder.name}/{name} exists, and released data must stay")
    nodes = [Member(programs, f"m{n}", 23791 + n, scratch / f"m{n}") if name.startswith("etcd") else
             Node(programs, f"n{n + 1}", 21001 + n, scratch / f"n{n + 1}") for n in range(count)]
    with ending(nodes):
        rows, about = maker(nodes, data_format)
        assert nodes[0].ask("GET", "/metrics").body.count(f"\nraftkv_data_format {data_format}\n".encode())
    save(folder, name, nodes, [comparable(row) for row in rows], about | {
        "format": data_format, "nodes": [{"name": node.name, "port": node.port, "role": "voter"} for node in nodes]})
    print(f"made {folder.name}/{name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", metavar="BIN", type=Path, help="folder of the programs")
    parser.add_argument("format", metavar="FORMAT", type=int)
    parser.add_argument("names", metavar="NAME", nargs="+", choices=MAKERS)
    options = parser.parse_args()
    prepare()
    for name in options.names:
        with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
            make(options.programs.resolve(), options.format, name, Path(scratch))


if __name__ == "__main__":
    main()
