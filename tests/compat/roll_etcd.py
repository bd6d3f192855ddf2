"""Upgrades the stored members of raftkv-etcd, which have users, one at a time while a client writes.

usage: roll_etcd.py OLD_BIN BIN FORMAT

The members start with the programs of the last release in OLD_BIN. The leader is replaced last. Each new member must
serve without a command, and no acknowledged write may be lost. One member then returns to the last release and back,
before the cluster is switched to the latest format.
"""

import argparse
import http.client
import itertools
import json
import sys
import tempfile
import threading
from pathlib import Path

sys.dont_write_bytecode = True  # no __pycache__ is left here
from check_data import FAILURES, SERVED, Etcd, expect, unpack  # noqa: E402
from make_data import format_of  # noqa: E402
from make_killed import encoded, etcd_leader  # noqa: E402
from nodes import Member, ask, ending, prepare, wait_for  # noqa: E402


class Writer(threading.Thread):
    """Puts new keys through each member in turn, and keeps the revisions that were acknowledged."""

    def __init__(self, members: list[Member]) -> None:
        super().__init__(daemon=True)
        self.members, self.ended = members, threading.Event()
        self.revisions: dict[str, str] = {}

    def run(self) -> None:
        for number, member in enumerate(itertools.cycle(self.members)):
            if self.ended.wait(0.01):
                return
            key = encoded(f"load/{number}")
            try:
                reply = ask(member.port, "POST", "/v3/kv/put", json.dumps({"key": key}), member.token)
            except (OSError, http.client.HTTPException):
                continue
            if reply.status == 200:
                self.revisions[key] = reply.json()["header"]["revision"]

    def await_writes(self) -> None:
        before = len(self.revisions)
        wait_for("acknowledged writes", lambda: len(self.revisions) > before + 10)


def replace(member: Member, programs: Path, writer: Writer) -> None:
    """The member keeps its token, because a login outlasts the upgrade."""
    expect(f"{member.name}: exit status", member.end(), 0)
    member.program = programs / "raftkv-etcd"
    member.start()
    expect(f"{member.name}: format", format_of(member), SERVED)
    member.call("kv/range", key=encoded("new/b"))
    writer.await_writes()


def roll(cluster: Etcd, old: Path, new: Path) -> None:
    members, writer = cluster.members, Writer(cluster.members)
    for member in members:
        member.program = old / "raftkv-etcd"
        member.start()
    for member in members:
        member.token = member.login("root")
        expect(f"{member.name}: format", format_of(member), cluster.format)
    writer.start()
    writer.await_writes()
    leader = etcd_leader(members)
    for member in sorted(members, key=lambda each: each is leader):
        replace(member, new, writer)
    for programs in (old, new):
        replace(members[0], programs, writer)
    cluster.upgrade()
    writer.await_writes()
    writer.ended.set()
    writer.join()
    load = {"key": encoded("load/"), "range_end": encoded("load0")}
    for member in members:
        found = {row["key"]: row["mod_revision"] for row in member.call("kv/range", **load)["kvs"]}
        expect(f"{member.name}: lost writes", writer.revisions.items() - found.items(), set())
    members[0].call("kv/deleterange", **load)
    cluster.compare()
    cluster.stop()
    cluster.verify_data(f"; format {cluster.format}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", metavar="OLD_BIN", type=Path)
    parser.add_argument("new", metavar="BIN", type=Path)
    parser.add_argument("format", metavar="FORMAT", type=int)
    options = parser.parse_args()
    prepare()
    with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
        cluster = unpack(f"format-{options.format}/etcd-founded", options.new.resolve(), Path(scratch))
        assert isinstance(cluster, Etcd)
        try:
            with ending(cluster.members):
                roll(cluster, options.old.resolve(), options.new.resolve())
        except FAILURES:
            for member in cluster.members:
                print(f"{member.name}:", *member.log.read_text().splitlines()[-10:], sep="\n")
            raise


if __name__ == "__main__":
    main()
