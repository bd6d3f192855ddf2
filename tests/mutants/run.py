#!/usr/bin/env python3
"""Measures the simulation of whole nodes with bugs that nobody chose; see `make mutants` in tests/README.md.

Each mutant changes one condition or assignment in a private copy of the source. Its result is appended to a file at
once, and a later run with the same sources, seed and time continues from that file.
"""
import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path
from queue import SimpleQueue

from sites import Mutant, draw

TOP = Path(__file__).resolve().parents[2]
SIMULATOR = "build/bin/raftkv-sim"
EXIT_VIOLATED = 9
MEMORY_BYTES_MAX = 4 << 30  # A mutant may allocate in an endless loop.
SKIPPED = ("does not compile", "gives the same object code")


@dataclass(frozen=True)
class Result:
    outcome: str  # "found", "survived", or one of SKIPPED
    seconds: float = 0
    promise: str = ""
    seed: int = 0


class Tree:
    """A private copy of the source, with its build."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        environment = {name: value for name, value in os.environ.items()
                       if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS")}
        done = subprocess.run(command, cwd=self.path, env=environment, stdin=subprocess.DEVNULL, text=True,
                              errors="replace", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if done.returncode < 0:
            sys.exit(f"mutants: {' '.join(command)} was ended by signal {-done.returncode}")
        return done

    def make(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.run("make", "-s", "VARIANT=release", "BUILD=build", *arguments)

    def simulate(self, seconds: int, *options: str) -> subprocess.CompletedProcess[str]:
        return self.run("prlimit", f"--data={MEMORY_BYTES_MAX}", SIMULATOR, "--jobs", "1", "--reduce", "0s",
                        "--time", f"{seconds}s", *options)

    def object_code(self, target: str) -> bytes:
        require(self.run("objcopy", "--strip-debug", target, "stripped.o"), f"cannot read {target}")
        return (self.path / "stripped.o").read_bytes()

    def test(self, mutant: Mutant, seconds: int, last_seed: int) -> Result:
        source, target = self.path / mutant.file, f"build/obj/{mutant.file[:-2]}.o"
        text, built, code = source.read_text(encoding="utf-8"), (self.path / target).read_bytes(), \
            self.object_code(target)
        # A mutant may cause warnings. The other objects are kept, although the flags differ.
        quietly = ("--assume-old=build/flags", "EXTRA_CFLAGS=-w")
        try:
            source.write_text(mutant.apply(text), encoding="utf-8")
            if self.make(*quietly, f"--assume-new={mutant.file}", target).returncode != 0:
                return Result(SKIPPED[0])
            if self.object_code(target) == code:
                return Result(SKIPPED[1])
            require(self.make(*quietly, SIMULATOR), f"cannot link the mutant of {mutant.place}")
            return self.hunt(seconds, last_seed)
        finally:
            source.write_text(text, encoding="utf-8")
            (self.path / target).write_bytes(built)

    def hunt(self, seconds: int, last_seed: int) -> Result:
        began = time.monotonic()
        done = self.simulate(seconds, "--seeds", f"1..{last_seed}")
        took = round(time.monotonic() - began, 1)
        violation = re.search(r"^VIOLATED, seed (\d+): ([^:]+):", done.stdout, re.MULTILINE)
        if done.returncode == EXIT_VIOLATED and violation:
            return Result("found", took, violation[2], int(violation[1]))
        require(done, "the simulator has failed")
        return Result("survived", took)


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

    def __init__(self, mutants: list[Mutant], journal: Journal, seconds: int, trees: list[Tree]) -> None:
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
        if mutant in self.journal.results:
            return self.journal.results[mutant]
        tree = self.idle.get()
        try:
            result = tree.test(mutant, self.seconds, self.journal.last_seed)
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
            return f"found after {result.seconds} s by seed {result.seed}: {result.promise}"
        reason = self.excuse(mutant, result)
        return f"survived, harmless: {reason}" if reason else "SURVIVED"

    def summary(self) -> str:
        found = [result for _, result in self.tested if result.outcome == "found"]
        late = sum(result.seconds > self.seconds for result in found)
        harmless = sum(bool(self.excuse(*pair)) for pair in self.tested)
        count = len(self.tested)
        return (f"{len(found)} of {count} mutants found ({share(len(found), count)}), {late} of them by a run that "
                f"ended after the {self.seconds} s\n{harmless} survivors are listed as harmless; "
                f"of the other mutants, {share(len(found), count - harmless)} were found")


def share(part: int, whole: int) -> str:
    return f"{100 * part / whole:.0f} %" if whole else "none"


def require(done: subprocess.CompletedProcess[str], complaint: str) -> None:
    if done.returncode != 0:
        sys.exit("\n".join([*done.stdout.splitlines()[-10:], f"mutants: {complaint}"]))


def build_base(path: Path, jobs: int) -> Tree:
    """Copies the source with its times, so that only what has changed since the last run is compiled."""
    for part in ("lib", "cmd", "tests"):
        shutil.rmtree(path / part, ignore_errors=True)
        shutil.copytree(TOP / part, path / part)
    shutil.copy2(TOP / "Makefile", path)
    base = Tree(path)
    require(base.make(f"-j{jobs}", SIMULATOR), "the source does not compile")
    return base


def digest_of(tree: Tree) -> str:
    digest = hashlib.sha256()
    for path in sorted(path for part in ("lib", "cmd") for path in (tree.path / part).rglob("*.[ch]")):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


def run_control(base: Tree, seconds: int) -> int:
    """Returns the number of seeds that the unmutated build passes in the time. No mutant gets more."""
    done = base.simulate(seconds)
    require(done, "a seed that fails without a mutant proves nothing")
    return int(re.findall(r"^(\d+) seeds, ", done.stdout, re.MULTILINE)[0])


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
    parser.add_argument("--seconds", type=positive, default=60, help="no seed of a mutant starts after this time")
    parser.add_argument("--jobs", type=positive, default=1, help="mutants at a time")
    parser.add_argument("places", nargs="*", metavar="FILE:LINE", help="test only the seed's first mutant of each")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    room = options.build.resolve() / "mutants"
    base = build_base(room / "base", options.jobs)
    mutants = draw(base.path, options.seed)
    journal = Journal(room / f"{digest_of(base)}-seed-{options.seed}-{options.seconds}s.jsonl")
    print(f"{len(mutants)} conditions and assignments; the results are kept in {journal.path}", flush=True)
    mutants = [first_at(mutants, place) for place in options.places] or mutants
    if not journal.last_seed:
        journal.last_seed = run_control(base, options.seconds)
        journal.append(last_seed=journal.last_seed)
    print(f"the unmutated build passes the seeds 1..{journal.last_seed}", flush=True)

    shutil.rmtree(room / "jobs", ignore_errors=True)
    trees = [Tree(shutil.copytree(base.path, room / "jobs" / str(job))) for job in range(options.jobs)]
    trial = Trial(mutants, journal, options.seconds, trees)
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(trial.test_next, range(options.count)))
    shutil.rmtree(room / "jobs")
    print(trial.summary())


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("mutants: interrupted; the same command continues the run")
