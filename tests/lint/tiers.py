#!/usr/bin/python3 -B
"""Checks that every test belongs to a tier, and every file to a subject.

- Each part of tests/tiers.mk is in the list of a tier.
- Each script and program below tests/ is named by the command of a part, or by a file that is.
- The tags of each end-to-end test are known, and lead to one tier.
- tests/runner/subjects.tsv has a row for each file, names only what exists, and names each part that it can select.
"""
import os
import re
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "runner"))
import subjects  # noqa: E402
import tree  # noqa: E402

PROGRAMS = (".bats", ".bash", ".sh", ".py", ".c", ".go")
# These are no tests: they measure, run or check the tests, or make their data.
NOT_TESTS = """tests/measure tests/mutants tests/lint tests/runner tests/cov.sh tests/deps.sh tests/files.sh
    tests/loaded.sh tests/compat/make_data.py tests/compat/record.sh tests/etcd/compression.sh
    tests/etcd/cost.sh tests/museum/fresh.sh""".split()
# The Makefile finds these by wildcard, for `make tools`, `make fuzz` and `make museum`.
BY_WILDCARD = re.compile(r"tests/((support|tools|library)/[^/]+\.c|fuzz/((fuzz_|seeds)\w*\.c|run\.sh)|museum/run\.sh)")
TAGS = {"file": {"quick"}, "test": {"quick", "full", "long", "timed", "browser"}}
TAG_LINE = re.compile(r"^\s*#\s*bats\s+(file|test)_tags=(.*)\n(@test )?", re.M)


def unreached(commands: str, files: list[str]) -> set[str]:
    tests = {name for name in files if name.startswith("tests/") and name.endswith(PROGRAMS)
             and not any(tree.matches(name, pattern) for pattern in NOT_TESTS)}
    paths = set(re.findall(r"(?<![\w-])tests/[\w./-]+", commands))
    added = {name for name in tests if BY_WILDCARD.fullmatch(name) or paths & {name, name.removesuffix(".c")}}
    added |= tree.named_by(re.sub(r"\S*/\S*", "", commands), tests)  # the arguments of tests/etcd/run.sh
    while added:
        tests -= added
        added = tree.named_by("\n".join(map(tree.code_of, added)), tests)
    return tests


def tag_problems(name: str) -> list[str]:
    text, problems = tree.text_of(name), []
    lines = [(scope, set(tags.split(",")), follows) for scope, tags, follows in TAG_LINE.findall(text)]
    for scope, tags, follows in lines:
        problems += [f"{name}: no tier knows the {scope} tag '{tag}'" for tag in sorted(tags - TAGS[scope])]
        if len(tags & {"quick", "full", "long"}) > 1:
            problems.append(f"{name}: the tags {','.join(sorted(tags))} name more than one tier")
        if scope == "test" and not follows:
            problems.append(f"{name}: no test follows the line with the tags {','.join(sorted(tags))}")
    return problems


def table_problems(tiers: dict[str, str], files: list[str]) -> list[str]:
    rows = subjects.table()
    selectable = [part for part, tier in tiers.items() if tier == "all" or part.startswith("few-")]
    patterns = sorted({pattern for row in rows for pattern in row.parts} - {"*"})
    return ([f"no row matches {name}" for name in files if not subjects.subject_of(name)]
            + [f"no file has its row through {path}" for row in rows for path in row.paths
               if not any(subjects.subject_of(name) is row and tree.matches(name, path) for name in files)]
            + [f"no test matches {pattern}" for pattern in sorted({pattern for row in rows for pattern in row.tests})
               if not subjects.tests_named([pattern], files)]
            + [f"no part matches {pattern}" for pattern in patterns
               if pattern.count("*") > 1 or not any(subjects.is_named(part, [pattern]) for part in selectable)]
            + [f"no row names the part {part}" for part in selectable if not subjects.is_named(part, patterns)])


def main() -> int:
    for variable in "MAKEFLAGS", "MAKELEVEL", "SUBJECT":
        os.environ.pop(variable, None)
    parts = [line.split(" ", 2) for line in tree.output_of("make", "list-parts").splitlines()]
    files = tree.files()
    problems = [f"the part {name} belongs to no tier" for tier, name, _ in parts if tier == "none"]
    commands = "\n".join(command for tier, _, command in parts if tier != "none")
    problems += [f"{name} belongs to no tier" for name in sorted(unreached(commands, files))]
    problems += [problem for name in files if name.endswith(".bats") for problem in tag_problems(name)]
    tiers = {name: tier for tier, name, _ in parts}
    problems += [f"{subjects.TABLE}: {problem}" for problem in table_problems(tiers, files)]
    for problem in problems:
        print(f"tiers: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
