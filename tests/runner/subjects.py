#!/usr/bin/python3 -B
"""Prints the words for SUBJECT that a change concerns, or ALL: subjects.py [COMMIT]

The change is all that differs from the commit. By default that is the last one that the branch shares with its
upstream, or with main if it has none.
"""
import subprocess
import sys
from pathlib import Path

import tree

TABLE = "tests/runner/subjects.tsv"


def is_test(name: str) -> bool:
    return tree.matches(name, "tests/unit/*.c") or tree.matches(name, "tests/e2e/*.bats")


def users_of(name: str, files: list[str]) -> set[str]:
    """Returns the end-to-end tests that use a file beside them, directly or through others."""
    code = {other: tree.code_of(other) for other in files if other.startswith("tests/e2e/")}
    users, added = set(), {name}
    while added:
        users |= added
        added = {other for other in code.keys() - users if tree.named_by(code[other], added)}
    return {Path(user).name for user in users if is_test(user)}


def words_for(name: str, files: list[str]) -> set[str]:
    if is_test(name):
        return {Path(name).name} if name in files else set()
    if name.startswith("tests/e2e/"):
        return users_of(name, files)
    for patterns, words in tree.table(TABLE):
        if any(tree.matches(name, pattern) for pattern in patterns):
            return set(words)
    return {"ALL"}


def default_commit() -> str:
    for branch in "@{upstream}", "main":
        try:
            return tree.output_of("git", "merge-base", "HEAD", branch).strip()
        except (subprocess.CalledProcessError, FileNotFoundError):
            continue
    return "HEAD"


def main() -> int:
    commit = sys.argv[1] if len(sys.argv) > 1 else default_commit()
    try:
        changed = tree.changed_since(commit)
    except LookupError as error:
        print(f"cannot tell which files have changed: {error}", file=sys.stderr)
        return 2
    files = tree.files()
    words = set().union(*(words_for(name, files) for name in changed))
    print("ALL" if "ALL" in words else " ".join(sorted(words)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
