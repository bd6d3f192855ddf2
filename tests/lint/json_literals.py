#!/usr/bin/python3 -B
"""Refuses JSON that the C of lib and cmd writes by hand; lib/base/json_writer.h writes it.

A string literal, with the literals and macros that adjoin it, counts as such JSON if it has the quoted name of a
field, or a quoted %s next to a bracket or comma. Three kinds of literal are allowed: a whole document or field into
which nothing is inserted, the `footer` of a command's help, and the initialiser of a variable whose name ends in
`pattern`, which a reader searches for.
"""
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

EXEMPT = {
    "lib/base/json_writer.c": "the writer itself",
    # The hot path.
    "lib/api_etcd/transcode_write.c": "the rows of etcd's gateway, which nest deeper than a writer does",
    "lib/api_http/watch.c": "the frames around a watch's events, which are sent in pieces",
    "lib/base/log.c": "log lines, which are cut to fit a fixed array",
    "lib/json/peer.c": "the fast reader of Raft messages, which matches their exact text",
    # The simulators' stored values, which are unusual or malformed on purpose.
    "lib/check/nodes/calls/arguments.c": "values with padding",
    "lib/check/nodes/offline/state_file_writes.c": "values that are partly JSON",
    "lib/check/sim/index/documents.c": "documents with odd spellings",
}

STRING = r'"(?:[^"\\\n]|\\.)*"'
TOKEN = re.compile(rf"/\*.*?\*/|//[^\n]*|'(?:[^'\\\n]|\\.)*'|(?P<run>{STRING}(?:(?:\s|\b[A-Z]\w*)*{STRING})*)", re.S)
BY_HAND = re.compile(r'":(?! )|(?:^|[{,])\s*"[^"]*": |(?:\[|^,|%s)"%[.*]*s"|"%[.*]*s"(?:\]|,$)')
ALLOWED_BEFORE = re.compile(r"(?:\.footer|pattern(?:\[\])?) =\s*(?:text\()?$")


def is_constant(text: str) -> bool:
    try:
        return "%" not in text and bool(json.loads(f"{{{text}}}" if text[0] == '"' else text))
    except ValueError:
        return False


def findings(source: str) -> Iterator[int]:
    """Yields the line of each literal that is refused."""
    for token in TOKEN.finditer(source if '\\"' in source else ""):
        if '\\"' not in (token["run"] or ""):
            continue
        # A macro between two literals inserts text, as %s does.
        parts = re.findall(rf"{STRING}|\w+", token["run"])
        text = "".join(part[1:-1] if part[0] == '"' else "%s" for part in parts)
        text = re.sub(r"\\(.)", lambda escape: "\n" if escape[1] == "n" else escape[1], text)
        before = source[max(0, token.start() - 80):token.start()]
        if BY_HAND.search(text) and not is_constant(text) and not ALLOWED_BEFORE.search(before):
            yield source.count("\n", 0, token.start()) + 1


def check_rules() -> None:
    refused = [r'"{\"a\":%d}"', r'",\"a\":"', r'"{\"a\": %d}"', r'"{\"a\":\"" NAME "\"}"', r'"{\"a\":\"%s\"}"',
               r'"{\"a\":["', r'"%s\"%s\""', r'"[\"%s\"]"', r'"\":"']
    allowed = [r'"{\"a\":[1]}\n"', r'"key \"%s\": %s"', r'/* "{\"a\":" */', r'pattern[] = "{\"a\":"', "'\"', ':', '\"'"]
    for example in refused + allowed:
        if any(findings(example)) != (example in refused):
            sys.exit(f"json: the rules misjudge {example}")


def main() -> int:
    check_rules()
    top = Path(__file__).resolve().parents[2]
    lines = {str(path.relative_to(top)): list(findings(path.read_text()))
             for folder in ("lib", "cmd") for path in sorted((top / folder).rglob("*.[ch]"))}
    complaints = [f"{name}:{line}: write this JSON with lib/base/json_writer.h"
                  for name, found in lines.items() if name not in EXEMPT for line in found]
    complaints += [f"{name} has no JSON of its own; remove it from EXEMPT" for name in EXEMPT if not lines.get(name)]
    for complaint in complaints:
        print(f"json: {complaint}", file=sys.stderr)
    return bool(complaints)


if __name__ == "__main__":
    sys.exit(main())
