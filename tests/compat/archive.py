"""Checks that the programs in BIN get the recorded results from the archives of earlier releases.

usage: archive.py BIN [--make FOLDER [--log formats|effects|switch]]

Each folder archive-N beside this script has an archive in objects.tar.gz, its keys in test.keys, and in results.jsonl
each command with a line of its output. Later releases may add fields. With --make, BIN writes a new folder instead.
The logs "formats" and "effects" need the programs of 0.5.0, because later releases write no entries below format 6.
"""

import argparse
import base64
import itertools
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True  # no __pycache__ is left here
from make_data import (BORDER, ETCD_PORTS, LOGIN, fill, fill_format_3, fill_format_6, format_of,  # noqa: E402
                       pass_lock_on, put, revoke_login)
from make_killed import index_of, offer, write_across  # noqa: E402
from nodes import DATA, PATIENCE_S, Node, ask, ending, environment, prepare, wait_for  # noqa: E402

Results = dict[str, list[Any]]


class Ctl:
    """Runs raftkv-ctl in a directory whose folder "objects" is the archive."""

    def __init__(self, programs: Path, scratch: Path, keys: Path, *options: str) -> None:
        self.words = [str(programs / "raftkv-ctl"), "-o", "json", *options]
        self.how: dict[str, Any] = {"cwd": scratch, "env": environment(
            RAFTKV_ARCHIVE="objects", RAFTKV_ARCHIVE_KEY=str(keys), RAFTKV_CONTEXT="none", TMPDIR=str(scratch))}

    def __call__(self, command: str, check: bool = True) -> list[Any]:
        done = subprocess.run(self.words + command.split(), capture_output=True, check=False, **self.how)
        assert done.returncode == 0 or not check, (command, done.returncode, done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def bases(self) -> int:
        return sum(window["bases"] for status in self("archive status", check=False)
                   for line in status["lines"] for window in line["windows"])

    @contextmanager
    def archiving(self, base_interval: str) -> Iterator[None]:
        options = ["archive", "run", "--interval", "200ms", "--base-interval", base_interval]
        with subprocess.Popen(self.words + options, **self.how) as archiver:
            try:
                yield
            finally:
                archiver.terminate()
            assert archiver.wait(PATIENCE_S) == 0

    def take_base(self) -> None:
        before = self.bases()
        with self.archiving("3s"):
            wait_for("a base", lambda: self.bases() > before)


def moment(ctl: Ctl, node: Node) -> Results:
    """What get must yield for the present version and time. That comes from a backup, not from the archive."""
    version = node.ask("PUT", "/kv/moment", "now").json()["version"]
    [backup] = ctl("backup backup.db")
    assert backup["index"] == version, "the leader has added an entry of its own; try again"
    now = datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    time.sleep(0.002)  # the next write must fall into a later millisecond
    put(node, "moment", "past")
    state = {"version": version, "keys": backup["keys"], "digest": backup["digest"]}
    return {f"archive get --at {when} state.db": [state] for when in (version, now)}


def write_formats(programs: Path, scratch: Path, keys: Path) -> Results:
    """The bases have the formats 3 to 6, the log has each switch, and the key changes after the second base."""
    node = Node(programs, "n1", 21000, scratch / "n1")
    ctl = Ctl(programs, scratch, keys, "--endpoints", node.url)
    first, second = (ctl("archive key")[0]["key"] for _ in range(2))
    with ending([node]):
        node.start("--data-format", "3", "--etcd-port", str(node.port + ETCD_PORTS))
        assert node.ask("PUT", "/kv/early?ttl=720h", "a lease in every base").status == 200
        keys.write_text(f"{first}\n")
        ctl.take_base()
        with ctl.archiving("366d"):
            fill(node)
            results = moment(ctl, node)
            ctl("upgrade --yes --data-format 4")
        ctl.take_base()
        keys.write_text(f"# These keys protect nothing but the archive beside them.\n{second}\n{first}\n")
        with ctl.archiving("366d"):
            ctl("upgrade --yes --data-format 5")
            put(node, "compressed", "The leader compresses this value. " * 3000)
            fill_format_3(node)
            results |= moment(ctl, node)
        ctl.take_base()
        with ctl.archiving("366d"):
            ctl("upgrade --yes --data-format 6")
            fill_format_6(node)
            results |= moment(ctl, node)
        ctl.take_base()
        with ctl.archiving("366d"):
            ctl("delete --prefix batch/ --yes")
            results |= moment(ctl, node)
            end_ms = time.time() * 1000 + 1000
            wait_for("an object without entries",
                     lambda: ctl("archive status")[0]["lines"][0]["windows"][0]["until_ms"] > end_ms)
    [line] = ctl("archive status")[0]["lines"]
    assert len(line["keys"]) == 2 and ctl("archive verify")[0]["compared"] >= 2, line
    return results


def exceed_reads(node: Node) -> None:
    """WIDE_READS: a transaction fails because it reads more than 4 MiB."""
    for n in range(5):
        put(node, f"large/{n}", "x" * 1_000_000)
    key, start, end = (base64.b64encode(text).decode() for text in (b"after the read", b"large/", b"large0"))
    steps = [{"request_range": {"key": start, "range_end": end}}, {"request_put": {"key": key}}]
    reply = ask(node.port + ETCD_PORTS, "POST", "/v3/kv/txn", json.dumps({"success": steps}))
    assert reply.status == 400, reply
    assert node.ask("DELETE", "/kv?prefix=large/").status == 200


def move_late(source: Node, target: Node) -> None:
    """MOVED_LEASES: a range with a lease moves. GUARDED_SHARD_STEPS: the source seals it just after a write across the
    border, which a slow disk has hidden from it."""
    assert source.ask("PUT", "/kv/moved?ttl=720h", "with its lease").status == 200
    _, expect = offer(source, target)
    assert source.ask("POST", "/faults", '{"kind": "fsync-delay", "delay_ms": 1000}').status in (200, 201)
    last = index_of(source, "last")
    assert target.ask("POST", "/moves", json.dumps(expect)).status == 200
    wait_for("the source learns the target's map", lambda: index_of(source, "last") > last)
    time.sleep(0.3)  # The write must miss the sync of that step, and precede the seal that follows it.
    write_across(source)
    source.ask("DELETE", "/faults")
    wait_for("the end of the move, which is not forced",
             lambda: source.ask("GET", "/shards").json()["move"]["state"] == "idle")


def take_back(node: Node, lost: Node) -> None:
    """GAPS: the range is adopted by force."""
    lost.end()
    shards = node.ask("GET", "/shards").json()
    given = shards["ranges"][1]
    shards["ranges"] = [{"start": "", "end": BORDER, "owner": given["owner"], "epoch": 1},
                        {"start": BORDER, "owner": shards["cluster"], "epoch": given["epoch"] + 1000}]
    reply = node.ask("POST", "/shards/adopt?force", json.dumps(shards))
    assert reply.status == 200, reply


def write_effects(programs: Path, scratch: Path, keys: Path) -> Results:
    """Between two bases of format 3, the log has entries that would have other effects in format 4."""
    node, other = nodes = [Node(programs, f"n{n}", 21000 + n, scratch / f"n{n}") for n in (1, 2)]
    ctl = Ctl(programs, scratch, keys, "--endpoints", node.url)
    keys.write_text(f"# This key protects nothing but the archive beside it.\n{ctl('archive key')[0]['key']}\n")
    with ending(nodes):
        for each in nodes:
            each.start("--data-format", "3", "--enable-faults", "--etcd-port", str(each.port + ETCD_PORTS))
            assert format_of(each) == 3
        ctl.take_base()
        exceed_reads(node)
        results = moment(ctl, node)
        move_late(node, other)
        take_back(node, other)
        last = node.ask("PUT", "/kv/last", "1").json()["version"]
        with ctl.archiving("366d"):
            wait_for("the log", lambda: ctl("archive status")[0]["lines"][0]["windows"][0]["last_version"] >= last)
        ctl.take_base()
    assert ctl("archive verify")[0]["compared"] >= 1
    return results


def write_switch(programs: Path, scratch: Path, keys: Path) -> Results:
    """The log has the same kinds of entry in the formats 6 and 7, the switch, and a base in each format behind them."""
    node = Node(programs, "n1", 21000, scratch / "n1")
    ctl = Ctl(programs, scratch, keys, "--endpoints", node.url)
    keys.write_text(f"# This key protects nothing but the archive beside it.\n{ctl('archive key')[0]['key']}\n")
    with ending([node]):
        node.start("--data-format", "6", "--etcd-port", str(node.port + ETCD_PORTS))
        assert format_of(node) == 6
        ctl.take_base()
        with ctl.archiving("366d"):
            assert node.ask("POST", "/users", LOGIN.replace('"user"', '"name"')).status == 201
            revoke_login(node)
            assert node.ask("DELETE", "/users/app").status == 200
            pass_lock_on(node)
            results = moment(ctl, node)
        ctl.take_base()
        with ctl.archiving("366d"):
            ctl("upgrade --yes --data-format 7")
            fill_format_3(node)
            fill(node)
            results |= moment(ctl, node)
        ctl.take_base()
    assert ctl("archive verify")[0]["compared"] >= 2
    return results


LOGS = {"formats": write_formats, "effects": write_effects, "switch": write_switch}


def make(programs: Path, scratch: Path, folder: Path, log: str) -> None:
    results = LOGS[log](programs, scratch, folder / "test.keys")
    ctl = Ctl(programs, scratch, folder / "test.keys")
    results |= {command: ctl(command) for command in ("archive status", "archive verify", "archive log")}
    del results["archive status"][0]["age_ms"]
    subprocess.run(["tar", "-czf", folder / "objects.tar.gz", "--owner=0", "--group=0", "--mtime=@0", "--sort=name",
                    "-C", scratch, "objects"], check=True)
    (folder / "results.jsonl").write_text("".join(
        json.dumps([command, item]) + "\n" for command, items in results.items() for item in items))


def includes(found: Any, recorded: Any) -> bool:
    if isinstance(found, dict) and isinstance(recorded, dict):
        return all(name in found and includes(found[name], value) for name, value in recorded.items())
    if isinstance(found, list) and isinstance(recorded, list):
        return len(found) == len(recorded) and all(map(includes, found, recorded))
    return bool(found == recorded)


def check(programs: Path, folder: Path) -> None:
    results: Results = {}
    for command, item in map(json.loads, (folder / "results.jsonl").read_text().splitlines()):
        results.setdefault(command, []).append(item)
    with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
        subprocess.run(["tar", "-xzf", folder / "objects.tar.gz", "-C", scratch], check=True)
        ctl = Ctl(programs, Path(scratch), folder / "test.keys")
        for command, items in results.items():
            for found, recorded in itertools.zip_longest(ctl(command), items):
                assert includes(found, recorded), f"{folder.name}: {command}: expected {recorded}, got {found}"
            print(f"ok {folder.name}: {command}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", metavar="BIN", type=Path, help="folder of the programs")
    parser.add_argument("--make", metavar="FOLDER", help="name of the new folder")
    parser.add_argument("--log", choices=LOGS, default="formats", help="what the new archive's log contains")
    options = parser.parse_args()
    programs = options.programs.resolve()
    if not options.make:
        for folder in sorted(DATA.glob("archive-*")):
            check(programs, folder)
        return
    if (DATA / options.make).exists():
        sys.exit(f"{options.make} exists; name another folder, because a released archive must stay")
    prepare()
    with tempfile.TemporaryDirectory(prefix="compat-") as scratch:
        made = Path(scratch) / "made"
        made.mkdir()
        make(programs, Path(scratch), made, options.log)
        check(programs, made)
        shutil.copytree(made, DATA / options.make)


if __name__ == "__main__":
    main()
