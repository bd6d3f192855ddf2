#!/usr/bin/python3 -B
"""Prints the file and title of each end-to-end test that a change has touched, with a tab between: touched.py [COMMIT]

A test is touched if its code has changed, or that of a function or script in tests/e2e that it uses, directly or
through others. The default of the commit is that of tree.default_commit.
"""
import re
import subprocess
import sys
from functools import cache
from pathlib import Path

import tree

# A test or a function, of one line or up to the next brace that begins a line.
DEFINITION = re.compile(r'^(?:(@test ".*?") \{(?= |$)|(\w+)\(\) \{)(.*\}(?: +#.*)?$|(?s:.*?)^\}$)', re.M)
# What every test of a file runs. The empty name stands for the code outside the definitions.
COMMON = {"", "setup", "setup_file", "teardown", "teardown_file"}


@cache
def definitions(text: str) -> dict[str, str]:
    code = re.sub(r"^\s*#.*\n", "", text, flags=re.M)
    found = {test or function: body for test, function, body in DEFINITION.findall(code)}
    return found | {"": " ".join(DEFINITION.sub("", code).split())}


def changed_definitions(name: str, commit: str) -> set[str]:
    try:
        before = definitions(tree.output_of("git", "show", f"{commit}:{name}"))
    except subprocess.CalledProcessError:
        before = {"": ""}
    return {key for key, body in definitions(tree.text_of(name)).items() if body != before.get(key)}


@cache
def named_in(name: str, files: frozenset[str]) -> set[str]:
    return tree.named_by(tree.code_of(name), set(files))


def used_by(test_file: str, files: frozenset[str]) -> set[str]:
    """Returns the file, and those that it loads or runs."""
    used, added = set(), {test_file}
    while added:
        used |= added
        added = set().union(*(named_in(name, files) for name in added)) - used
    return used


def touched_in(test_file: str, files: frozenset[str], changes: dict[str, set[str]]) -> list[str]:
    used = used_by(test_file, files)
    if used.isdisjoint(changes):
        return []
    shell = {name for name in used if name.endswith((".bats", ".bash"))}
    added = {key for name in shell for key in changes.get(name, [])}
    added |= {Path(name).name for name in used - shell if not used_by(name, files).isdisjoint(changes)}
    words = [(key, set(re.findall(r"[\w.-]*\w", body)))
             for name in shell for key, body in definitions(tree.text_of(name)).items()]
    touched: set[str] = set()
    while added:
        touched |= added
        added = {key for key, named in words if named & added} - touched
    return [key[len('@test "'):-1] for key in definitions(tree.text_of(test_file))
            if key.startswith("@test") and (key in touched or touched & COMMON)]


def tests(changed: set[str], commit: str) -> list[tuple[str, str]]:
    files = frozenset(name for name in tree.files() if name.startswith("tests/e2e/"))
    changes = {name: changed_definitions(name, commit) for name in changed & files}
    test_files = {name for name in files if name.endswith(".bats")}
    return [(name, title) for name in sorted(test_files) for title in touched_in(name, files - test_files, changes)]


def main() -> int:
    commit = sys.argv[1] if len(sys.argv) > 1 else tree.default_commit()
    try:
        changed = tree.changed_since(commit)
    except LookupError as error:
        print(f"cannot tell which files have changed: {error}", file=sys.stderr)
        return 2
    for test_file, title in tests(changed, commit):
        print(test_file, title, sep="\t")
    return 0


if __name__ == "__main__":
    sys.exit(main())
