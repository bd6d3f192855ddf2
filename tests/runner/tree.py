"""The files of the source tree, which of them have changed, and the tables that name them."""
import os
import re
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
INCLUDE = re.compile(r'^#include "([^"]+)"|^EMBED\([^"\n]*"([^"\n]+)"', re.M)


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=TOP, check=True, capture_output=True, text=True).stdout


def files() -> list[str]:
    return sorted(name for name in output_of("tests/files.sh").splitlines() if (TOP / name).is_file())


def text_of(name: str) -> str:
    return (TOP / name).read_text(encoding="utf-8", errors="replace")


def included_by(name: str) -> set[str]:
    """Returns the files that a C file includes or embeds directly."""
    if not name.endswith((".c", ".h")):
        return set()
    paths = {header or embedded for header, embedded in INCLUDE.findall(text_of(name))}
    if re.search(r"^#include <raftkv\.h>", text_of(name), re.M):
        paths.add("lib/public/raftkv.h")
    return {path if (TOP / path).exists() else os.path.normpath(os.path.join(name, "..", path)) for path in paths}


def changed_since(commit: str) -> set[str]:
    """Returns the files that differ from the commit, whether or not the change is committed.

    Raises LookupError if this is no clone with that commit.
    """
    if not (TOP / ".git").exists():
        raise LookupError("this tree is no clone of git")
    try:
        output_of("git", "rev-parse", "--verify", f"{commit}^{{commit}}")
    except subprocess.CalledProcessError:
        raise LookupError(f"this clone has no commit {commit}") from None
    changed = output_of("git", "diff", "-z", "--name-only", "--no-renames", commit, "--")
    return set((changed + output_of("git", "ls-files", "-z", "--others", "--exclude-standard")).split("\0")[:-1])


def matches(name: str, pattern: str) -> bool:
    """A pattern is that of the shell, and also matches everything below a folder."""
    return fnmatchcase(name, pattern) or fnmatchcase(name, pattern + "/*")


def table(name: str) -> list[tuple[list[str], list[str]]]:
    """Returns the rows of a file with two columns of words, which tabs separate."""
    rows = (line.partition("\t") for line in text_of(name).splitlines() if line and not line.startswith("#"))
    return [(left.split(), right.split()) for left, _, right in rows]


def named_by(text: str, candidates: set[str]) -> set[str]:
    """Returns the candidates that a script or a command names, loads or imports."""
    words = set(re.findall(r"[\w.-]*\w", text))
    modules = set(re.findall(r"^\s*(?:load|import|from) +(\w+)", text, re.M))
    return {name for name in candidates
            if Path(name).name in words or (name.endswith((".bash", ".py")) and Path(name).stem in modules)}


def code_of(name: str) -> str:
    """Returns the text of a script without its lines of comments."""
    return re.sub(r"^\s*#.*", "", text_of(name), flags=re.M)
