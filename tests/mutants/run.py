#!/usr/bin/env python3
"""Measures the simulators with bugs that nobody chose; see `make mutants` in tests/README.md.

Each mutant changes one condition or assignment in a private copy of the source. Its result is appended to a file at
once, and a later run with the same sources, seed and time continues from that file.
"""
import argparse
import hashlib
import json
import shutil
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path
from queue import SimpleQueue

from builds import SKIPPED, TOP, Result, Tree, build_base
from sites import Mutant, draw
from subject import tests_of


class Journal:
    """The results so far, as lines of JSON."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lock = threading.Lock()
        lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
        self.last_seed = 0  # The unmutated build has passed the seeds from 1 to this one.
        self.results: dict[Mutant, Result] = {}
        for record in map(json.loads, lines):
            if "last_seed" in record:
                self.last_seed = record["last_seed"]
            else:
                self.results[Mutant(**record["mutant"])] = Result(**record["result"])

    def append(self, **record: object) -> None:
        with self.lock, self.path.open("a", encoding="utf-8") as file:
            print(json.dumps(record), file=file)


class Trial:
    """Tests the first mutants of a list that are not skipped."""

    def __init__(self, mutants: list[Mutant], journal: Journal, seconds: int, trees: list[Tree],
                 control: Tree | None) -> None:
        """With an unmutated tree as the control, the survivors also meet the tests of their subject."""
        self.control = control
        self.mutants: Iterator[Mutant] = iter(mutants)
        self.journal, self.seconds = journal, seconds
        self.tested: list[tuple[Mutant, Result]] = []
        self.lock = threading.Lock()
        self.idle: SimpleQueue[Tree] = SimpleQueue()
        for tree in trees:
            self.idle.put(tree)
        lines = (TOP / "tests/mutants/harmless.tsv").read_text(encoding="utf-8").splitlines()
        rows = [line.split("\t") for line in lines if line and not line.startswith("#")]
        self.reasons = {(file, function, change): reason for file, function, change, reason in rows}

    def excuse(self, mutant: Mutant, result: Result) -> str:
        survived = result.outcome == "survived"
        return self.reasons.get((mutant.file, mutant.function, mutant.change), "") if survived else ""

    def result_of(self, mutant: Mutant) -> Result:
        result = self.journal.results.get(mutant) or self.record(
            mutant, lambda tree: tree.simulate_mutant(mutant, self.seconds, self.journal.last_seed))
        if self.control and result.outcome == "survived" and not result.tests and not self.excuse(mutant, result):
            control = self.control
            return self.record(mutant, lambda tree: tree.test_mutant(mutant, tests_of(mutant), control))
        return result

    def record(self, mutant: Mutant, examine: Callable[[Tree], Result]) -> Result:
        tree = self.idle.get()
        try:
            result = examine(tree)
        finally:
            self.idle.put(tree)
        self.journal.append(mutant=asdict(mutant), result=asdict(result))
        return result

    def test_next(self, _: int) -> None:
        while True:
            with self.lock:
                mutant = next(self.mutants, None)
            if mutant is None:
                return
            result = self.result_of(mutant)
            if result.outcome not in SKIPPED:
                with self.lock:
                    self.tested.append((mutant, result))
                    print(f"{mutant.place} {mutant.function}: {mutant.change}\n    {self.verdict(mutant, result)}",
                          flush=True)
                return

    def verdict(self, mutant: Mutant, result: Result) -> str:
        if result.outcome == "found":
            return f"found after {result.seconds} s by {result.finder}"
        if result.outcome == "failed a test":
            return f"survived the simulation, but fails {result.finder}"
        reason = self.excuse(mutant, result)
        if reason:
            return f"survived, harmless: {reason}"
        return f"SURVIVED, also {result.tests} files of tests" if result.tests else "SURVIVED"

    def summary(self) -> str:
        outcomes = [result.outcome for _, result in self.tested]
        found, failed = outcomes.count("found"), outcomes.count("failed a test")
        harmless = sum(bool(self.excuse(*pair)) for pair in self.tested)
        others = len(outcomes) - harmless
        return (f"{len(outcomes)} mutants, of which {harmless} survivors are listed as harmless\n"
                f"simulation finds {found} of the other {others} ({share(found, others)})"
                + (f", and with the tests {found + failed} ({share(found + failed, others)})" if self.control else ""))


def share(part: int, whole: int) -> str:
    return f"{100 * part / whole:.0f} %" if whole else "none"


def digest_of(tree: Tree) -> str:
    digest = hashlib.sha256()
    for path in sorted(path for part in ("lib", "cmd") for path in (tree.path / part).rglob("*.[ch]")):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


def first_at(mutants: list[Mutant], place: str) -> Mutant:
    return next((mutant for mutant in mutants if mutant.place == place), None) or sys.exit(
        f"mutants: {place} has no condition or assignment that can be changed")


def parse_options() -> argparse.Namespace:
    def positive(text: str) -> int:
        if int(text) < 1:
            raise ValueError(text)
        return int(text)

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=TOP / "build", help="its folder mutants gets copies and results")
    parser.add_argument("--seed", type=int, default=1, help="chooses the sample")
    parser.add_argument("--count", type=positive, default=60, help="the size of the sample")
    parser.add_argument("--seconds", type=positive, default=60, help="the CPU time of the simulation of a mutant")
    parser.add_argument("--tests", action="store_true", help="run the tests of its subject on each survivor")
    parser.add_argument("--jobs", type=positive, default=1, help="mutants at a time")
    parser.add_argument("places", nargs="*", metavar="FILE:LINE", help="test only the seed's first mutant of each")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    room = options.build.resolve() / "mutants"
    base = build_base(room / "base", options.jobs, options.tests)
    mutants = draw(base.path, options.seed)
    journal = Journal(room / f"{digest_of(base)}-seed-{options.seed}-{options.seconds}s.jsonl")
    print(f"{len(mutants)} conditions and assignments; the results are kept in {journal.path}", flush=True)
    mutants = [first_at(mutants, place) for place in options.places] or mutants
    if not journal.last_seed:
        journal.last_seed = base.count_seeds(options.seconds)
        journal.append(last_seed=journal.last_seed)
    print(f"the unmutated build passes the seeds 1..{journal.last_seed}", flush=True)

    shutil.rmtree(room / "jobs", ignore_errors=True)
    trees = [Tree(shutil.copytree(base.path, room / "jobs" / str(job), symlinks=True))
             for job in range(options.jobs)]
    trial = Trial(mutants, journal, options.seconds, trees, base if options.tests else None)
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(trial.test_next, range(options.count)))
    shutil.rmtree(room / "jobs")
    print(trial.summary())


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("mutants: interrupted; the same command continues the run")
