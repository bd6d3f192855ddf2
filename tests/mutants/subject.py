"""Chooses the files of the tests of a mutant's subject, the likeliest to fail first."""
import re
from fnmatch import fnmatchcase
from pathlib import Path

from builds import TOP
from sites import Mutant

# The table of `make test-changed` has no row for a file that concerns every test. It has the words of its layer, and
# those of its own name.
LAYER_WORDS = {"kv": "kv_ store_", "store": "store_ verify_", "replica": "replica_", "member": "node_ member",
               "server": "server_ api_"}
WORD = re.compile(r"[a-z]{4,}")


def subject_of(file: str) -> list[str]:
    for line in (TOP / "tests/runner/subjects.tsv").read_text(encoding="utf-8").splitlines():
        patterns, _, words = line.partition("\t")
        if not line.startswith("#") and any(fnmatchcase(file, f"{pattern}/*") for pattern in patterns.split()):
            return [word for word in words.split() if word not in ("sim", "nodes")]
    return LAYER_WORDS[Path(file).parts[1]].split() + [word.rstrip("s") for word in WORD.findall(Path(file).stem)]


def tests_of(mutant: Mutant) -> list[Path]:
    subject = subject_of(mutant.file)
    clues = {word.rstrip("s") for word in WORD.findall(f"{Path(mutant.file).stem} {mutant.function}")}
    tests = [test for test in (*TOP.glob("tests/unit/*.c"), *TOP.glob("tests/e2e/*.bats"))
             if any(word in test.name for word in subject)]

    def rank(test: Path) -> tuple[int, bool, float]:
        text = test.read_text(encoding="utf-8").lower()
        return (-sum(clue in test.name for clue in clues), test.suffix != ".c",
                -sum(text.count(clue) for clue in clues) / len(text))

    return sorted(sorted(tests), key=rank)
