"""Private copies of the source, in which a mutant is built, simulated and tested."""
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from sites import Mutant

TOP = Path(__file__).resolve().parents[2]
NODES, CHECKER = "build/bin/raftkv-sim", "build/bin/raftkv-check"
EXIT_VIOLATED = 9
MEMORY_BYTES_MAX = 4 << 30  # A mutant may allocate in an endless loop.
SKIPPED = ("does not compile", "gives the same object code")
# `raftkv-check sim` runs these layers too. It gets a sixth of the time, and its seeds are 15 times as fast.
SIM_LAYERS, SIM_SHARE, SIM_SPEED = ("lib/kv/", "lib/replica/"), 6, 15
SLOWDOWN_MAX = 4  # by other work on the machine, or by the mutant
TEST_SECONDS = 120
# Some tests need the test VFS.
MAKE = ("make", "-s", "VARIANT=release", "BUILD=build", "EXTRA_CFLAGS=-DRAFTKV_TEST_VFS")
LENIENT_MAKE = (*MAKE, "WERROR=")  # A mutant may cause warnings.

Process = subprocess.CompletedProcess[str]


@dataclass(frozen=True)
class Result:
    outcome: str  # "found", "failed a test", "survived", or one of SKIPPED
    finder: str = ""  # the seed and the promise, or the file of tests
    seconds: float = 0  # of CPU time, until the simulation found it
    tests: int = 0  # the files of tests that it has met


def require(done: Process, complaint: str) -> None:
    if done.returncode != 0:
        sys.exit("\n".join([*done.stdout.splitlines()[-10:], f"mutants: {complaint}"]))


def cpu_seconds(done: Process) -> float:
    """`sim` reports only the time that has passed."""
    match = re.search(r"virtual \w+ in ([\d.]+) ", done.stdout)
    return float(match[1]) if match else 0


class Tree:
    """A private copy of the source, with its build."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def run(self, *command: str) -> Process:
        environment = {name: value for name, value in os.environ.items()
                       if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS")}
        done = subprocess.run(command, cwd=self.path, env=environment, stdin=subprocess.DEVNULL, text=True,
                              errors="replace", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        if done.returncode < 0:
            sys.exit(f"mutants: {' '.join(command)} was ended by signal {-done.returncode}")
        return done

    def make(self, *targets: str) -> None:
        require(self.run(*LENIENT_MAKE, *targets), f"cannot make {' '.join(targets)} in {self.path}")

    def object_code(self, target: str) -> bytes:
        require(self.run("objcopy", "--strip-debug", target, "stripped.o"), f"cannot read {target}")
        return (self.path / "stripped.o").read_bytes()

    @contextmanager
    def mutated(self, mutant: Mutant) -> Iterator[str]:
        """Compiles the mutant, and yields one of SKIPPED or an empty string."""
        source, target = self.path / mutant.file, f"build/obj/{mutant.file[:-2]}.o"
        text, built = source.read_text(encoding="utf-8"), (self.path / target).read_bytes()
        code = self.object_code(target)
        try:
            source.write_text(mutant.apply(text), encoding="utf-8")
            if self.run(*LENIENT_MAKE, f"--assume-new={mutant.file}", target).returncode != 0:
                yield SKIPPED[0]
            else:
                yield SKIPPED[1] if self.object_code(target) == code else ""
        finally:
            source.write_text(text, encoding="utf-8")
            (self.path / target).write_bytes(built)

    def simulate(self, command: tuple[str, ...], first: int, last: int, *options: str) -> Process:
        self.make(command[0])
        return self.run("prlimit", f"--data={MEMORY_BYTES_MAX}", *command, "--jobs", "1",
                        "--seeds", f"{first}..{last}", *options)

    def count_seeds(self, seconds: int) -> int:
        """Returns the number of seeds that fit into the CPU time, and requires that they pass."""
        complaint = "a seed that fails without a mutant proves nothing"
        seeds, used = 0, 0.0
        while used <= seconds or seeds < 2:
            seeds += 1
            done = self.simulate((NODES, "--reduce", "0s"), seeds, seeds)
            require(done, complaint)
            used += cpu_seconds(done)
        require(self.simulate((CHECKER, "sim"), 1, max(1, seeds * SIM_SPEED // SIM_SHARE)), complaint)
        return seeds - 1

    def simulate_mutant(self, mutant: Mutant, seconds: int, seeds: int) -> Result:
        runs: list[tuple[str, tuple[str, ...], int]] = [("nodes", (NODES, "--reduce", "0s"), seeds)]
        if mutant.file.startswith(SIM_LAYERS):
            runs = [("sim", (CHECKER, "sim"), max(1, seeds * SIM_SPEED // SIM_SHARE)),
                    ("nodes", runs[0][1], seeds - seeds // SIM_SHARE)]
        with self.mutated(mutant) as skipped:
            if skipped:
                return Result(skipped)
            used = 0.0
            for name, command, last in runs:
                done = self.simulate(command, 1, last, "--time", f"{seconds * SLOWDOWN_MAX}s")
                used += cpu_seconds(done)
                violation = re.search(r"^VIOLATED, (seed \d+: .{0,100})", done.stdout, re.MULTILINE)
                if done.returncode == EXIT_VIOLATED:
                    return Result("found", f"{name}, {violation[1]}" if violation else name, round(used, 1))
                require(done, "the simulator has failed")
            return Result("survived")

    def passes(self, test: Path) -> bool:
        """The end-to-end tests run in the original tree, which has the programs that they need from elsewhere."""
        if test.suffix == ".c":
            program = f"build/tests/unit/{test.stem}"
            self.make(program)
            command = ["prlimit", f"--data={MEMORY_BYTES_MAX}", "timeout", str(TEST_SECONDS), program]
        else:
            self.make("all", "tools")
            build = self.path / "build"
            command = [f"RAFTKV_BIN={build}/bin", f"RAFTKV_TEST_BIN={build}/bin",
                       f"RAFTKV_TEST_TOOLS={build}/tests/tools", f"BATS_TEST_TIMEOUT={TEST_SECONDS}",
                       "bats", "--filter-tags", "!full,!long", str(test)]
        # The shell turns the end by a signal into a status.
        return self.run("sh", "-c", 'env TMPDIR="$(tests/scratch.sh)" "$@"; exit $?', "sh", *command).returncode == 0

    def test_mutant(self, mutant: Mutant, tests: list[Path], control: "Tree") -> Result:
        """A failure counts only if the same test passes in the control."""
        with self.mutated(mutant):
            for count, test in enumerate(tests, 1):
                if not self.passes(test) and control.passes(test):
                    return Result("failed a test", test.name, tests=count)
        return Result("survived", tests=len(tests))


def build_base(path: Path, jobs: int, for_tests: bool) -> Tree:
    """Copies the source with its times, so that only what has changed since the last run is compiled."""
    for part in ("lib", "cmd", "man", "tests"):
        shutil.rmtree(path / part, ignore_errors=True)
        shutil.copytree(TOP / part, path / part)
    shutil.copy2(TOP / "Makefile", path)
    base = Tree(path)
    targets = (NODES, CHECKER, *(("all", "tools", "units") if for_tests else ()))
    require(base.run(*MAKE, f"-j{jobs}", *targets), "the source does not compile")
    return base
