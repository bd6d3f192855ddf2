"""Chooses the files of the tests of a mutant's subject, the likeliest to fail first."""
import re
import sys
from pathlib import Path

from builds import TOP
from sites import Mutant

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "runner"))
import subjects  # noqa: E402
import tree  # noqa: E402

WORD = re.compile(r"[a-z]{4,}")


def words_of(text: str) -> set[str]:
    return {word.rstrip("s") for word in WORD.findall(text)}


def tests_of(mutant: Mutant) -> list[Path]:
    """These are the tests of `make test-changed`, and those that are named after the file or one of its folders."""
    subject, path = subjects.subject_of(mutant.file), Path(mutant.file)
    patterns = (subject.tests if subject else []) + [f"*{word}*" for word in words_of(mutant.file)]
    tests = [TOP / name for name in subjects.tests_named(patterns, tree.files())]
    clues = words_of(f"{path.stem} {mutant.function}")

    def rank(test: Path) -> tuple[int, bool, float]:
        text = test.read_text(encoding="utf-8").lower()
        return (-sum(clue in test.name for clue in clues), test.suffix != ".c",
                -sum(text.count(clue) for clue in clues) / len(text))

    return sorted(sorted(tests), key=rank)
