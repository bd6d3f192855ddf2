#!/usr/bin/python3 -B
"""Kills real nodes, or cuts their power, while they switch the stored directories of tests/compat to format 6. Each
directory must then pass the checks of check_data.py. It prints TAP.

The arguments are patterns as for check_data.py, and select directories. RAFTKV_BIN is the folder of the programs, and
SWITCHES the number of rounds for each directory. RAFTKV_SEED chooses the operations, the victims and the losses.
"""
import os
import signal
import sys
import tempfile
from collections import Counter
from pathlib import Path
from random import Random

from aims import ANYWHERE
from disk import Disk
from journal import Defect
from node import DAMAGE, program
from power import SEED, TOP, Report, build_library
from switch import Switch

sys.path.append(str(TOP / "tests/compat"))
from check_data import FAILURES, Fixture, Wrong, stored, unpack  # noqa: E402
from nodes import ask, ending, prepare, wait_for  # noqa: E402

ROUNDS = int(os.environ.get("SWITCHES") or "2")
CUTS = 3  # in a round, each after a restart from what the one before has left
NEVER = 1 << 40


class Trial:
    """One unpacked directory, whose nodes run under the journal."""

    def __init__(self, name: str, place: Path, library: Path):
        self.fixture: Fixture = unpack(name, program(""), place)
        self.nodes, self.switch = list(self.fixture.members), Switch(place / "switch")
        self.disks = [Disk(place / f"{node.name}.disk", node.files) for node in self.nodes]
        for number, (node, disk) in enumerate(zip(self.nodes, self.disks)):
            node.variables = disk.environment() | {"LD_PRELOAD": str(library), "POWER_SWITCH": str(self.switch.path),
                                                   "POWER_NODE": str(number)}

    def has_switched(self) -> bool:
        for node in self.nodes:
            if node.process.poll() is not None and not self.switch.has_tripped():
                raise Wrong(f"{node.name} has ended: {node.log.read_text().splitlines()[-1]}")
        return all(b"\nraftkv_data_format 6\n" in ask(node.port, "GET", "/metrics").body for node in self.nodes)

    def run(self, countdown: int, victims: list[int]) -> int:
        """Runs the nodes until the first victim has made so many operations on files, and returns how many it has made.
        Nodes that have switched are stopped, because that flushes their states."""
        self.switch.arm(ANYWHERE, countdown, victims)
        with ending(self.nodes):
            for node in self.nodes:
                node.start()
            wait_for("the switch", lambda: self.switch.has_tripped() or self.has_switched())
            for node in self.nodes:
                node.end(signal.SIGKILL if self.switch.has_tripped() else signal.SIGTERM)
        self.switch.reset()
        return countdown - self.switch.fields.countdown

    def check(self) -> None:
        for node in self.nodes:
            node.variables = {}
        self.fixture.was_started = True
        self.fixture.check()
        for node in self.nodes:
            for line in node.log.read_text().splitlines():
                if DAMAGE.search(line):
                    raise Wrong(f"{node.name} reports damage: {line}")


def test_round(trial: Trial, operations: int, loses_power: bool, rng: Random) -> Counter[str]:
    """The other nodes are killed at the same time, but keep what they have written."""
    lost: Counter[str] = Counter()
    for _ in range(CUTS):
        victims = rng.sample(range(len(trial.nodes)), rng.randint(1, len(trial.nodes)))
        countdown = rng.randint(1, operations)
        lost["cuts"] += trial.run(countdown, victims) >= countdown
        for number, disk in enumerate(trial.disks):
            if loses_power and number in victims:
                lost["losses"] += disk.lose_power(rng, Defect()).total()
            disk.settle()
    trial.check()
    return lost


def test_directory(name: str, library: Path, report: Report) -> Counter[str]:
    total: Counter[str] = Counter()
    with tempfile.TemporaryDirectory(dir=library.parent) as place:
        operations = Trial(name, Path(place), library).run(NEVER, [0])
    for number in range(ROUNDS):
        loses_power = number % 2 == 0
        what = f"{name} is whole after {'power losses' if loses_power else 'kills'} in round {number + 1}"
        with tempfile.TemporaryDirectory(dir=library.parent) as place:
            try:
                total += test_round(Trial(name, Path(place), library), operations, loses_power,
                                    Random(f"{SEED} {name} {number}"))
            except FAILURES as error:
                report.result(False, what)
                report.note(f"{type(error).__name__}: {error}")
            else:
                report.result(True, what)
    return total


def main() -> int:
    prepare()
    report, total = Report(), Counter()
    report.note(f"RAFTKV_SEED={SEED} SWITCHES={ROUNDS}")
    with tempfile.TemporaryDirectory(prefix="raftkv-power.") as place:
        library = build_library(Path(place).resolve())
        for name in stored(*sys.argv[1:] or ["format-[2-5]*/*"]):
            total += test_directory(name, library, report)
    report.result(total["cuts"] > 0, f"{total['cuts']} cuts have lost {total['losses']} sectors and names")
    print(f"1..{report.count}")
    return 1 if report.failures else 0


if __name__ == "__main__":
    sys.exit(main())
