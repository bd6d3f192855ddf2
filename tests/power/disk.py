"""The data directory of a node, and what a power loss does to it.

Unsynced writes are dropped, kept or torn sector by sector, and unsynced changes of names are dropped or kept.
"""
import os
import shutil
from collections import Counter
from pathlib import Path
from random import Random

from journal import Defect, Kind, Record, changes_of

NAMES = "names"  # The key under which lost changes of names are counted.


def inodes_in(directory: Path) -> dict[str, int]:
    return {path.name: path.lstat().st_ino for path in directory.iterdir()}


def undo(fd: int, changes: list[Record]) -> None:
    for change in reversed(changes):
        os.pwrite(fd, change.data, change.offset)
        os.ftruncate(fd, change.former_size)


def tear(fd: int, changes: list[Record], rng: Random) -> int:
    """Gives each sector one of the contents that it has had since its sync, and counts those that have gone back."""
    sector_bytes, chance = rng.choice([512, 4096]), rng.choice([0, 0.02, 0.5, 0.5, 0.98, 1])
    size = os.fstat(fd).st_size
    if changes:
        size = rng.choice([size, size, changes[0].former_size, rng.choice(changes).former_size])
    written, lost = set(), set()
    for change in reversed(changes):
        end = change.offset + change.length
        for start in range(change.offset - change.offset % sector_bytes, end, sector_bytes):
            if start in written or rng.random() >= chance:
                written.add(start)
                continue
            first, last = max(start, change.offset), min(start + sector_bytes, end)
            former = bytes(change.data[first - change.offset:last - change.offset])
            os.pwrite(fd, former.ljust(last - first, b"\0"), first)
            lost.add(start)
    os.ftruncate(fd, size)
    return len(lost)


def lose_contents(path: Path, changes: list[Record], rng: Random, loses_all: bool) -> int:
    """A truncation is atomic, and reaches the disk after the earlier writes and before the later ones."""
    truncations = [i for i, change in enumerate(changes) if change.truncates()]
    with open(path, "r+b", buffering=0) as file:
        if loses_all:
            undo(file.fileno(), changes)
            return len(changes)
        start, end = rng.choice(list(zip([-1, *truncations], [*truncations, len(changes)])))
        undo(file.fileno(), changes[end:])
        return tear(file.fileno(), changes[start + 1:end], rng)


def surviving_names(unsynced: list[Record], rng: Random) -> list[Record]:
    """The changes survive up to a random one, or each by itself unless it needs a name whose change is lost."""
    if rng.random() < 0.5:
        return unsynced[:rng.randint(0, len(unsynced))]
    survivors, lost = [], set()
    for change in unsynced:
        if lost.isdisjoint(change.names()) and rng.random() < 0.5:
            survivors.append(change)
        else:
            lost.update(change.names())
    return survivors


class Disk:
    def __init__(self, place: Path, directory: Path | None = None):
        self.directory, self.kept, self.journal = directory or place / "data", place / "kept", place / "journal"
        place.mkdir(parents=True)
        self.directory.mkdir(exist_ok=True)
        self.settle()

    def environment(self) -> dict[str, str]:
        return {"POWER_DIRECTORY": str(self.directory), "POWER_KEPT": str(self.kept),
                "POWER_JOURNAL": str(self.journal)}

    def settle(self) -> None:
        """Makes the present files durable."""
        shutil.rmtree(self.kept, ignore_errors=True)
        self.kept.mkdir()
        self.journal.write_bytes(b"")
        self.durable_names = inodes_in(self.directory)

    def lose_power(self, rng: Random, defect: Defect) -> Counter[str]:
        """Returns the number of lost sectors for each file, and that of lost names. The node must have ended."""
        changes = changes_of(self.journal.read_bytes(), defect)
        names = {inode: name for name, inode in inodes_in(self.directory).items()}
        for inode, name in names.items():
            (self.directory / name).replace(self.kept / str(inode))
            (self.directory / name).unlink(missing_ok=True)  # A rename onto a link to the same file does nothing.
        lost = Counter()
        for inode, records in changes.contents.items():
            sectors = lose_contents(self.kept / str(inode), records, rng, defect.loses_all)
            lost[names.get(inode, "deleted")] += sectors
        survivors = [] if defect.loses_all else surviving_names(changes.unsynced_names, rng)
        lost[NAMES] = len(changes.unsynced_names) - len(survivors)
        self.restore_names(changes.synced_names + survivors)
        self.settle()
        return +lost

    def restore_names(self, changes: list[Record]) -> None:
        inodes = dict(self.durable_names)
        for change in changes:
            name = change.names()[0]
            if change.kind == Kind.CREATE:
                inodes[name] = change.inode
            elif change.kind == Kind.RENAME:
                inodes[change.names()[1]] = inodes.pop(name)
            else:
                del inodes[name]
        for name, inode in inodes.items():
            os.link(self.kept / str(inode), self.directory / name)
