#!/usr/bin/env python3
"""Checks that the Markdown documents lead somewhere.

- The target of each relative link exists, and so does the heading that its anchor names.
- Each source file or folder that a document for developers names in backticks exists. A path is relative to the
  document, to lib/ or to the top of the tree. A name without a folder may be that of a file anywhere.
- Each layer, and each subject of lib/kv, has a README.md.
"""
import fnmatch
import os
import re
import subprocess
import sys
from pathlib import Path

LINK = re.compile(r"\]\(([^)\s]+)\)")
SOURCE = re.compile(r"[\w*][\w*./-]*(\.(c|h|js|py|sh|bash|bats|mk|md|proto|tsv|txt|yml)|/)"
                    r"|(lib|cmd|tests|examples|debian|man)/[\w*./-]+")
NEEDS_README = re.compile(r"lib/((check|kv)/)?[^/]+")


def prose(document: str) -> str:
    """Returns the text of a document without its blocks of code."""
    return re.sub(r"^ *```.*?^ *```", "", Path(document).read_text(encoding="utf-8"), flags=re.M | re.S)


def anchors(document: str) -> set[str]:
    """Returns the anchors that GitHub gives to the headings."""
    headings = re.findall(r"^#+ +(.*)", prose(document), flags=re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_links(document: str, paths: set[str]) -> list[str]:
    broken = []
    for link in LINK.findall(re.sub(r"`[^`]*`", "", prose(document))):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = link.partition("#")
        target = os.path.normpath(os.path.join(os.path.dirname(document), path)) if path else document
        if target not in paths or (anchor and target.endswith(".md") and anchor not in anchors(target)):
            broken.append(link)
    return broken


def missing_sources(document: str, paths: set[str]) -> list[str]:
    def exists(name: str) -> bool:
        if "/" not in name:
            return bool(fnmatch.filter(paths, "*/" + name)) or name in paths
        places = (os.path.dirname(document), "lib", "")
        return any(fnmatch.filter(paths, os.path.normpath(os.path.join(place, name))) for place in places)

    names = set(re.findall(r"`([^`]*)`", prose(document)))
    return sorted(name for name in names if SOURCE.fullmatch(name) and not is_example(name) and not exists(name))


def is_example(name: str) -> bool:
    """A recipe writes the variable part of a path in capitals, as in tests/e2e/NAME.bats."""
    return "NAME" in name


def is_for_developers(document: str) -> bool:
    """The other documents also name the files of a user."""
    return document == "DESIGN.md" or document.startswith(("lib/", "cmd/", "tests/"))


def main() -> int:
    os.chdir(Path(__file__).resolve().parents[2])
    listed = subprocess.run(["tests/files.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    files = {file for file in listed if os.path.exists(file)}
    folders = {str(folder) for file in files for folder in Path(file).parents}
    paths = files | folders

    problems = [f"{folder} has no README.md" for folder in sorted(folders)
                if NEEDS_README.fullmatch(folder) and f"{folder}/README.md" not in files]
    for document in sorted(file for file in files if file.endswith(".md")):
        problems += [f"{document}: the link to {link} leads nowhere" for link in broken_links(document, paths)]
        if is_for_developers(document):
            problems += [f"{document}: {name} does not exist" for name in missing_sources(document, paths)]
    for problem in problems:
        print(f"links: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
