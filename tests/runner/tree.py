"""The files of the source tree, and which of them have changed."""
import os
import re
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
INCLUDE = re.compile(r'^#(?:include|embed) "([^"]+)"', re.M)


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
    paths = set(INCLUDE.findall(text_of(name)))
    if re.search(r"^#include <raftkv\.h>", text_of(name), re.M):
        paths.add("lib/public/raftkv.h")
    return {path if (TOP / path).exists() else os.path.normpath(os.path.join(name, "..", path)) for path in paths}


def default_commit() -> str:
    """Returns the last commit that the branch shares with its upstream, or with main if it has none."""
    for branch in "@{upstream}", "main":
        try:
            return output_of("git", "merge-base", "HEAD", branch).strip()
        except (subprocess.CalledProcessError, FileNotFoundError):
            continue
    return "HEAD"


def present_commit() -> str:
    """Returns the commit of the tree in words, which also say whether any file differs from it."""
    try:
        changes = " with local changes" if changed_since("HEAD") else ""
    except LookupError:
        return "an unknown commit"
    return f"commit {output_of('git', 'rev-parse', '--short=12', 'HEAD').strip()}{changes}"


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


def named_by(text: str, candidates: set[str]) -> set[str]:
    """Returns the candidates that a script or a command names, loads or imports."""
    words = set(re.findall(r"[\w.-]*\w", text))
    modules = set(re.findall(r"^\s*(?:load|import|from) +(\w+)", text, re.M))
    return {name for name in candidates
            if Path(name).name in words or (name.endswith((".bash", ".py")) and Path(name).stem in modules)}


def code_of(name: str) -> str:
    """Returns the text of a script without its lines of comments."""
    return re.sub(r"^\s*#.*", "", text_of(name), flags=re.M)
