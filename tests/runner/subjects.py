#!/usr/bin/python3 -B
"""Prints what subjects.tsv selects for a change: subjects.py [COMMIT]

Each line has the path of a file of tests, a pattern of parts, or a line of touched.py for a single end-to-end test. The
change is all that differs from the commit, whose default is that of tree.default_commit.
"""
import sys
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import NamedTuple

import touched
import tree

TABLE = "tests/runner/subjects.tsv"


class Subject(NamedTuple):
    paths: list[str]
    tests: list[str]
    parts: list[str]


@cache
def table() -> list[Subject]:
    rows = (line + "\t\t" for line in tree.text_of(TABLE).splitlines() if line and not line.startswith("#"))
    return [Subject(*(column.split() for column in row.split("\t")[:3])) for row in rows]


@cache
def subject_of(name: str) -> Subject | None:
    return next((row for row in table() if any(tree.matches(name, pattern) for pattern in row.paths)), None)


def is_named(name: str, patterns: list[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def tests_named(patterns: list[str], files: list[str]) -> set[str]:
    return {name for name in files
            if is_named(name, ["tests/unit/*.c", "tests/e2e/*.bats"]) and is_named(Path(name).stem, patterns)}


def selection(changed: set[str], files: list[str]) -> set[str]:
    """Returns the files of tests and the patterns of parts."""
    rows = [row for name in changed if (row := subject_of(name))]
    headers = {name[:-2] + ".h" for name in changed if fnmatchcase(name, "tests/*.[ch]")}
    own = {name for name in files
           if fnmatchcase(name, "tests/unit/*.c") and (name in changed or headers & tree.included_by(name))}
    tests = tests_named([pattern for row in rows for pattern in row.tests], files)
    return own | tests | {pattern for row in rows for pattern in row.parts}


def main() -> int:
    commit = sys.argv[1] if len(sys.argv) > 1 else tree.default_commit()
    try:
        changed = tree.changed_since(commit)
    except LookupError as error:
        print(f"cannot tell which files have changed: {error}", file=sys.stderr)
        return 2
    files = tree.files()
    if unknown := [name for name in files if name in changed and not subject_of(name)]:
        print(f"{TABLE} has no row for {', '.join(unknown)}", file=sys.stderr)
        return 2
    selected = selection(changed, files)
    single = [f"{name}\t{title}" for name, title in touched.tests(changed, commit) if name not in selected]
    for line in sorted(selected) + single:
        print(line)
    return 0


if __name__ == "__main__":
    sys.exit(main())
