#!/usr/bin/python3 -B
"""Cuts the power of real nodes under a write load, and checks that no acknowledged write is lost. It prints TAP.

RAFTKV_BIN is the folder of the programs, and ROUNDS the number of power losses. RAFTKV_SEED chooses the operations, the
victims, the writes and the losses, but the timing of the nodes differs from run to run. With KEEP=1, the directories
and the logs remain.
"""
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import closing
from pathlib import Path
from random import Random

from aims import ANYWHERE, CHECKPOINT_SYNC, FLUSH_SYNC, STATE, STATE_WAL, Aim, schedule
from cluster import NODES, Cluster
from journal import Defect
from node import Violation

TOP = Path(__file__).resolve().parents[2]
SEED = int(os.environ.get("RAFTKV_SEED") or "20260101", 0)
ROUNDS = int(os.environ.get("ROUNDS") or "44")
# A cut may lose nothing by luck, so an aim or a control gets this many further rounds before it fails.
ATTEMPTS = 16
# Each control has the text that its violation must contain. A disk that loses everything returns to a consistent
# earlier state, which only the record of acknowledged writes can expose.
CONTROLS = [
    ("all syncs are lies", Defect(lies="*", loses_all=True), ANYWHERE, "has lost a write"),
    ("the syncs of the WAL of kv.db are lies", Defect(lies=STATE_WAL), CHECKPOINT_SYNC, ""),
    ("the sync of a checkpoint misses its last write", Defect(misses_last=STATE), FLUSH_SYNC, ""),
]


class Report:
    def __init__(self):
        self.count = self.failures = 0

    def note(self, text: str) -> None:
        for line in text.splitlines():
            print(f"# {line}", flush=True)

    def result(self, passed: bool, name: str) -> None:
        self.count += 1
        self.failures += not passed
        print(f"{'ok' if passed else 'not ok'} {self.count} - {name}", flush=True)


def build_library(place: Path) -> Path:
    """The library gets none of the build's flags, because a fortified libc defines some of its functions inline."""
    library = place / "journal.so"
    subprocess.run([*shlex.split(os.environ.get("CC") or "cc"), "-std=c23", "-D_GNU_SOURCE", "-U_FORTIFY_SOURCE", "-I.",
                    "-O2", "-shared", "-fPIC", "-pthread", "-o", library, "tests/power/journal.c",
                    "tests/power/intercept.c"], cwd=TOP, check=True)
    return library


def test_rounds(cluster: Cluster, report: Report) -> None:
    aims = schedule(ROUNDS, Random(SEED))
    cuts, hits, total = Counter(), Counter(), Counter()

    def run(aim: Aim) -> None:
        number = cuts.total() + 1
        rng = Random(f"{SEED} round {number}")
        count = rng.randint(1, NODES)
        report.note(f"round {number}: {count} of {NODES} nodes lose power at {aim.name}")
        lost = cluster.run_round(aim, count, rng)
        report.note("    lost: " + (", ".join(f"{name} {n}" for name, n in sorted(lost.items())) or "nothing"))
        cuts[aim] += 1
        hits[aim] += aim.is_met_by(lost)
        total.update(lost)

    cluster.form()
    for aim in aims:
        run(aim)
    for aim in list(cuts):
        for _ in range(ATTEMPTS):
            if not hits[aim]:
                run(aim)
    acknowledged = cluster.load.acknowledged()
    report.result(acknowledged > 0, f"all nodes keep {acknowledged} acknowledged writes through {cuts.total()} rounds")
    cluster.stop_and_check()
    report.result(True, "the nodes stop, and their directories pass raftkv-check data")
    report.result(total.total() > 0, f"the disks have lost {total.total()} sectors and names")
    for aim in cuts:
        if aim.must_lose:
            report.result(hits[aim] > 0, f"{hits[aim]} of {cuts[aim]} cuts at {aim.name} have damaged {aim.must_lose}")


def first_violation(cluster: Cluster, defect: Defect, aim: Aim) -> str:
    rng = Random(f"{SEED} {defect}")
    cluster.form()
    cluster.run_round(ANYWHERE, NODES, rng)  # An honest round leaves durable files to fall back to.
    try:
        for _ in range(ATTEMPTS):
            cluster.run_round(aim, NODES, rng, defect)
    except Violation as violation:
        return str(violation)
    return ""


def run_tests(place: Path, report: Report) -> None:
    library = build_library(place)
    with closing(Cluster(place / "rounds", library)) as cluster:
        test_rounds(cluster, report)
    for number, (name, defect, aim, expected) in enumerate(CONTROLS, 1):
        with closing(Cluster(place / f"control-{number}", library)) as cluster:
            violation = first_violation(cluster, defect, aim)
        report.note("as intended: " + violation.splitlines()[0] if violation else "nothing was detected")
        report.result(violation != "" and expected in violation, f"the checks fail if {name}")


def main() -> int:
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    report = Report()
    report.note(f"RAFTKV_SEED={SEED} ROUNDS={ROUNDS}")
    scratch = subprocess.check_output([TOP / "tests/scratch.sh"], text=True).strip()
    place = Path(tempfile.mkdtemp(prefix="raftkv-power.", dir=scratch)).resolve()
    try:
        run_tests(place, report)
    except (Violation, TimeoutError) as failure:
        report.result(False, f"the nodes survive the power losses of RAFTKV_SEED={SEED}")
        report.note(str(failure))
    finally:
        if os.environ.get("KEEP"):
            report.note(f"the files remain in {place}")
        else:
            shutil.rmtree(place)
    print(f"1..{report.count}")
    return 1 if report.failures else 0


if __name__ == "__main__":
    sys.exit(main())
