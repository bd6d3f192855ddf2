"""The record of `make test-all`: how each part ended the last time, at which commit, and with which inputs."""
import hashlib
import json
import os
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path

import subjects
import tree


@dataclass
class Result:
    passed: bool
    commit: str
    digest: str
    seconds: float
    ended_at: float
    skipped: list[str]


def load(directory: Path, part: str) -> Result | None:
    try:
        last = Result(**json.loads((directory / f"{part}.json").read_text(encoding="utf-8")))
        return Result(last.passed is True, str(last.commit), last.digest, float(last.seconds), float(last.ended_at),
                      list(map(str, last.skipped)))
    except (FileNotFoundError, ValueError, TypeError):
        return None


def store(directory: Path, part: str, result: Result) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / f"{part}.json").write_text(json.dumps(asdict(result)), encoding="utf-8")


@cache
def file_digests() -> dict[str, str]:
    build = Path(os.environ.get("BUILD") or "build").resolve()
    paths = {name: tree.TOP / name for name in tree.files()}
    return {name: f"{hashlib.sha256(path.read_bytes()).hexdigest()} {os.access(path, os.X_OK)}"
            for name, path in paths.items() if not path.is_relative_to(build)}


def forget_files() -> None:
    """Lets later digests see the files as they are then."""
    file_digests.cache_clear()


def inputs_of(part: str) -> list[str]:
    """Returns the files whose subject has the part, and those without a subject."""
    return [name for name in file_digests()
            if not (subject := subjects.subject_of(name)) or subjects.is_named(part, subject.parts)]


def digest_of(part: str) -> str:
    """The command itself does not count, because it names the number of jobs and the place of the tree."""
    lines = [os.environ.get("RECORD_SETTINGS", ""), *(f"{file_digests()[name]} {name}" for name in inputs_of(part))]
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()
