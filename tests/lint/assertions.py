#!/usr/bin/python3 -B
"""Refuses the forms in which a check of an end-to-end test cannot fail: assertions.py [FILE...]

A test fails through `set -e`, which ignores these commands, unless their status becomes that of their function:

- all but the last of `A && B`, and any command after `!`;
- every command of a function that runs as a condition, such as below `wait_until` or `run`.

It also refuses to read a field with jq alone, which prints null for one that is missing. It reads the shared
files of tests/e2e and the given tests, or all of them by default. shfmt parses them.
"""
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Node = dict[str, Any]  # of shfmt's syntax tree
Finding = tuple[Node, str]

AND, OR = 10, 11  # shfmt's numbers of && and ||
KINDS = {"CallExpr", "BinaryCmd", "IfClause", "WhileClause", "FuncDecl", "TestDecl"}
JUMPS = {"return", "continue", "break", "exit"}
# These run the command that follows their options with `set -e` turned off.
CONDITIONS = {"wait_until", "await", "eventually", "run"}
CHECKS = re.compile(r"\[|test|cmp|holds|replied|refused|(assert|refute)(_\w+)?")
PLAIN_FIELD = re.compile(r"(\.\w+|\.?\[\d+\])+")


def words_of(command: Node) -> list[str]:
    """Returns the words of a simple command, with a question mark for each part that the shell expands."""
    words = command.get("Args", []) if command.get("Type") == "CallExpr" else []
    return ["".join(part.get("Value", "?") for part in word["Parts"]) for word in words]


def name_of(statement: Node) -> str:
    return "".join(words_of(statement.get("Cmd", {}))[:1])


def is_check(statement: Node) -> bool:
    return statement["Cmd"]["Type"] in ("TestClause", "ArithmCmd") or bool(CHECKS.fullmatch(name_of(statement)))


def does_nothing(statement: Node) -> bool:
    return name_of(statement) in ("true", ":") and not statement.get("Redirs")


def in_list(statements: list[Node], counts: bool, errexit: bool) -> Iterator[Finding]:
    """`counts` says whether the status of the last statement is used."""
    for statement, following in zip(statements, [*statements[1:], None]):
        is_returned = following is not None and words_of(following.get("Cmd", {})) == ["return"]
        yield from in_statement(statement, is_returned or (counts and following is None), errexit)


def in_statement(statement: Node, counts: bool, errexit: bool) -> Iterator[Finding]:
    command = statement.get("Cmd")
    if not command or statement.get("Background"):
        return
    kind = command["Type"]
    if statement.get("Negated") and not counts:
        yield statement, "`! A` never fails here; write `run ! A`"
    elif kind == "BinaryCmd" and command["Op"] in (AND, OR):
        if command["Op"] == AND and not counts and name_of(command["Y"]) not in JUMPS:
            yield statement, "`A && B` never fails for A here; write two commands, or `if`"
        elif command["Op"] == OR and does_nothing(command["Y"]) and is_check(command["X"]):
            yield statement, "`|| true` discards this check"
        yield from in_statement(command["X"], True, False)
        yield from in_statement(command["Y"], counts, errexit)
    elif kind == "BinaryCmd":  # a pipeline
        yield from in_statement(command["Y"], counts, errexit)
    elif kind in ("Block", "Subshell"):
        yield from in_list(command.get("Stmts", []), counts or (errexit and kind == "Subshell"), errexit)
    elif kind in ("ForClause", "WhileClause"):  # only the last round gives a loop its status
        yield from in_list(command["Do"], False, errexit)
    elif kind == "IfClause":
        while command:
            yield from in_list(command["Then"], counts, errexit)
            command = command.get("Else")
    elif kind == "CaseClause":
        for item in command["Items"]:
            yield from in_list(item.get("Stmts", []), counts, errexit)
    elif not counts and not errexit and is_check(statement):
        yield statement, "this check is ignored, because it runs within a condition; add `|| return`"


def conditions_in(commands: list[Node]) -> set[str]:
    """Returns the names of the commands that run with `set -e` turned off."""
    names = set()
    for node in commands:
        words = words_of(node)
        if words and words[0] in CONDITIONS:
            names.update([word for word in words[1:] if word.isidentifier() and word not in CONDITIONS][:1])
        names.update(map(name_of, node["Cond"] if node.get("Type") in ("IfClause", "WhileClause") else []))
        if node.get("Type") == "BinaryCmd" and node["Op"] in (AND, OR):
            names.add(name_of(node["X"]))
        if node.get("Negated"):
            names.add(name_of(node))
    return names


def findings_in(commands: list[Node], conditions: set[str]) -> Iterator[Finding]:
    for node in commands:
        if node.get("Type") == "TestDecl":
            yield from in_statement(node["Body"], True, True)
        elif node.get("Type") == "FuncDecl":
            yield from in_statement(node["Body"], True, node["Name"]["Value"] not in conditions)
        words = [word for word in words_of(node) if word not in ("-r", "-c")]
        if len(words) > 1 and words[0] == "jq" and PLAIN_FIELD.fullmatch(words[1]):
            yield node, f"jq prints null for a missing field; write `field {words[1]}`"


def commands_of(path: Path) -> list[Node]:
    """Returns all commands and statements of a file, at any depth."""
    commands = []

    def collect(node: Node) -> Node:
        if "Negated" in node or node.get("Type") in KINDS:
            commands.append(node)
        return node

    result = subprocess.run(["shfmt", "-ln", "bats", "--to-json"], input=path.read_bytes(), capture_output=True)
    if result.returncode != 0:
        sys.exit(f"{path}:{result.stderr.decode().strip()}")
    json.loads(result.stdout, object_hook=collect)
    return commands


def main() -> int:
    folder = Path(__file__).resolve().parents[1] / "e2e"
    paths = {Path(name).resolve() for name in sys.argv[1:]} or set(folder.glob("*.bats"))
    files = {path: commands_of(path) for path in sorted(paths.union(folder.glob("*.bash")))}
    conditions = {path: conditions_in(commands) for path, commands in files.items()}
    anywhere = set().union(*conditions.values())  # any file may call the functions of a shared one
    problems = [f"{os.path.relpath(path)}:{node['Pos']['Line']}: {text}" for path, commands in files.items()
                for node, text in findings_in(commands, anywhere if path.suffix == ".bash" else conditions[path])]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
