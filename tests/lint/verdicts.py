#!/usr/bin/python3 -B
"""Runs the linters of linters.py on the files that lack their verdict: verdicts.py [--all] [LINTER...] | --record

A verdict says that a file has passed a linter. It is a digest of the linter's version, command and settings, and of the
contents of the files that the linter reads. It therefore holds in any commit with those contents, and in no other. A
word of the record that is not such a digest matches no file, so an edit can only make the linters read more.

Each pass is added to LINT_OUT/passed at once. --record copies the verdicts of the present files to the record, for
other clones. --all ignores the record, and analyses every file thoroughly. lint.mk sets the environment.
"""
import hashlib
import os
import re
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from linters import (ANALYSIS, LINTERS, THOROUGH, TIDY, Linter, matching, old_files, read_by, tree, with_includes,
                     without_linter)

RECORD = "tests/lint/passed"
RECORD_HEAD = "# Only `make lint` writes this file. tests/lint/verdicts.py explains it.\n"
OUT = tree.TOP / os.environ["LINT_OUT"]


@dataclass
class Job:
    linter: Linter
    names: list[str]
    earns: list[str]

    def run(self) -> subprocess.CompletedProcess[str]:
        arguments = shlex.join(sorted(set(map(self.linter.argument, self.names))))
        command = self.linter.command.replace("{}", arguments)
        return subprocess.run(command, shell=True, cwd=tree.TOP, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace")

    def edited_since(self, moment: float) -> bool:
        read = {path for name in self.names for path in (*self.linter.inputs(name), *settings_of(self.linter, name))}
        return any(not (tree.TOP / path).exists() or (tree.TOP / path).stat().st_ctime > moment for path in read)


def digest(*parts: str) -> str:
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]


@cache
def content_of(name: str) -> str:
    return hashlib.sha256((tree.TOP / name).read_bytes()).hexdigest()


@cache
def versions_from(command: str) -> list[str]:
    try:
        # The rest of the output can describe the machine.
        return re.findall(r"\d+(?:\.\d+)+", tree.output_of("sh", "-c", command))
    except subprocess.CalledProcessError:
        sys.exit(f"lint: `{command}` fails; `make deps lint` installs the linters")


@cache
def settings_in(linter: Linter, folder: Path) -> list[str]:
    paths = (above / setting for setting in linter.settings.split() for above in (folder, *folder.parents))
    return [str(path) for path in paths if (tree.TOP / path).is_file()]


def settings_of(linter: Linter, name: str) -> list[str]:
    return settings_in(linter, Path(name).parent)


@cache
def verdict(linter: Linter, name: str) -> str:
    judge = [linter.name, *linter.command.split(), *versions_from(linter.version),
             *map(content_of, settings_of(linter, name))]
    if linter is ANALYSIS:
        return digest(*judge, Path(name).suffix, re.sub(r"^#include .*\n+", "", tree.text_of(name), flags=re.M))
    return digest(*judge, name, *(path + content_of(path) for path in sorted(linter.inputs(name))))


@cache
def files_of(linter: Linter) -> list[str]:
    names = [name for name in matching(*linter.patterns.split()) if not (linter.only_new and name in old_files())]
    if linter is ANALYSIS:
        return sorted(frozenset().union(*map(with_includes, files_of(TIDY))).intersection(names))
    return names


@cache
def words_in(path: Path) -> set[str]:
    return set(path.read_text(errors="replace").split()) if path.exists() else set()


def lacking(linter: Linter, trusts_record: bool) -> list[str]:
    passed = words_in(OUT / "passed") | (words_in(tree.TOP / RECORD) if trusts_record and linter.recorded else set())
    return [name for name in files_of(linter) if verdict(linter, name) not in passed]


def sample() -> set[str]:
    """Returns the files that are analysed whatever the record says.

    The contents of the C files choose them, so that CI meets the same ones as the author's last run.
    """
    seed = digest(*map(content_of, files_of(ANALYSIS)))
    return set(sorted(files_of(THOROUGH), key=lambda name: digest(seed, name))[:int(os.environ["LINT_SAMPLE"])])


def includers_of(header: str, analysed: set[str]) -> list[str]:
    """Returns the files to analyse for a header. The analysis enters an inline function only through a call."""
    uncalled = set(re.findall(r"^static inline [^(]*?(\w+)\(", tree.text_of(header), re.M))
    texts = {name: tree.text_of(name) for name in files_of(TIDY) if header in with_includes(name)}
    chosen: list[str] = []

    def called_in(name: str) -> set[str]:
        return {function for function in uncalled if f"{function}(" in texts[name]}

    def merit(name: str) -> tuple[int, bool, bool, int]:
        return len(called_in(name)), name in analysed, header in read_by(name), -len(texts[name])

    while called_in(best := max(texts, key=merit)) or not chosen:
        chosen.append(best)
        uncalled -= called_in(best)
    return chosen


def tidy_jobs(everything: bool) -> list[Job]:
    edited = lacking(ANALYSIS, not everything)
    chosen = set(files_of(THOROUGH)) if everything else sample()
    names = chosen.intersection(lacking(THOROUGH, False)) | {name for name in edited if name.endswith(".c")}
    headers: dict[str, list[str]] = {}
    groups = []  # A header that needs several files earns its verdict only if all of them pass.
    for header in (name for name in edited if name.endswith(".h")):
        includers = includers_of(header, names.union(headers))
        if len(includers) > 1:
            groups.append(Job(THOROUGH, includers, [verdict(ANALYSIS, header)]))
        else:
            headers.setdefault(includers[0], []).append(verdict(ANALYSIS, header))
    names.update(headers)
    return ([Job(THOROUGH, [name], [verdict(kind, name) for kind in (TIDY, ANALYSIS, THOROUGH)] + headers.get(name, []))
             for name in sorted(names)] + groups
            + [Job(TIDY, [name], [verdict(TIDY, name)]) for name in lacking(TIDY, not everything) if name not in names])


def jobs_of(linter: Linter, everything: bool) -> list[Job]:
    if linter is TIDY:
        return tidy_jobs(everything)
    names = lacking(linter, not everything)
    batches = (names[start:start + linter.batch] for start in range(0, len(names), linter.batch))
    return [Job(linter, batch, [verdict(linter, name) for name in batch]) for batch in batches]


def check(linters: list[Linter], everything: bool) -> int:
    began, failed = time.time(), set()
    jobs = [job for linter in linters for job in jobs_of(linter, everything)]
    for linter in dict.fromkeys(job.linter for job in jobs):
        count = sum(len(job.names) for job in jobs if job.linter is linter)
        print(f"lint: {linter.name} reads {count} of {len(files_of(linter))} files", flush=True)
    OUT.mkdir(parents=True, exist_ok=True)
    pool = ThreadPoolExecutor(int(os.environ["JOBS"]))
    try:
        running = {pool.submit(job.run): job for job in jobs}
        for future in as_completed(running):
            job, result = running[future], future.result()
            if result.returncode != 0:
                print(result.stdout, end="", file=sys.stderr, flush=True)
                failed.add(job.linter.name)
            elif not job.edited_since(began):
                with open(OUT / "passed", "a") as passed:
                    print(*job.earns, file=passed)
    finally:
        pool.shutdown(cancel_futures=True)
    if failed:
        print(f"lint: failed: {' '.join(sorted(failed))}", file=sys.stderr)
    return 1 if failed else 0


def record() -> int:
    lines: dict[str, list[str]] = {}
    for linter in *LINTERS, ANALYSIS:
        if missing := lacking(linter, True):
            sys.exit(f"lint: {RECORD} is not written, because {missing[0]} has not passed {linter.name}")
        for name in files_of(linter) if linter.recorded else ():
            lines.setdefault(name, []).append(verdict(linter, name))
    text = RECORD_HEAD + "".join(f"{name} {' '.join(lines[name])}\n" for name in sorted(lines))
    if not (tree.TOP / RECORD).exists() or tree.text_of(RECORD) != text:
        (tree.TOP / RECORD).write_text(text)
        print(f"lint: passed; commit {RECORD} with your change, so that CI need not read these files again")
    return 0


def main(arguments: list[str]) -> int:
    if arguments == ["--record"]:
        return record()
    named = {linter.name: linter for linter in LINTERS}
    chosen = [name for name in arguments if name != "--all"] or list(named)
    if not set(chosen) <= set(named):
        sys.exit(f"usage: verdicts.py [--all] [{'|'.join(named)}]... | --record")
    if unread := without_linter():
        sys.exit("\n".join(f"lint: no linter reads {name}; add its kind to tests/lint/linters.py" for name in unread))
    return check([named[name] for name in chosen], "--all" in arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
