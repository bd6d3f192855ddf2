"""Reads the journal that journal.c writes, and finds the changes that no sync has made durable."""
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from fnmatch import fnmatchcase

HEAD = struct.Struct("6q")
# journal.h has the same list.
Kind = IntEnum("Kind", "WRITE RESIZE SYNC SYNC_NAMES CREATE RENAME UNLINK", start=0)


@dataclass
class Record:
    kind: int
    inode: int
    offset: int
    length: int
    former_size: int
    data: memoryview  # The former contents, as far as the file had any, or the names.

    def names(self) -> list[str]:
        return bytes(self.data).decode().splitlines()

    def truncates(self) -> bool:
        return self.kind == Kind.RESIZE and self.length > 0


@dataclass(frozen=True)
class Defect:
    """The ways in which the disk of a control is worse than a real one."""
    lies: str = ""  # The pattern of the files whose syncs have no effect.
    misses_last: str = ""  # The pattern of those whose syncs miss the last write, as if it were still in a buffer.
    loses_all: bool = False  # No unsynced change survives by luck.


@dataclass
class Changes:
    contents: dict[int, list[Record]] = field(default_factory=dict)  # The unsynced changes of each inode.
    synced_names: list[Record] = field(default_factory=list)
    unsynced_names: list[Record] = field(default_factory=list)


def records(journal: memoryview) -> Iterator[Record]:
    """The last record is incomplete if the node was killed while it was writing that one."""
    start = 0
    while start + HEAD.size <= len(journal):
        *head, length = HEAD.unpack_from(journal, start)
        start += HEAD.size + length
        if start <= len(journal):
            yield Record(*head, journal[start - length:start])


def changes_of(journal: bytes, defect: Defect) -> Changes:
    """The sync of a file does not cover its name, which needs a sync of the directory."""
    changes = Changes()
    for record in records(memoryview(journal)):
        if record.kind in (Kind.WRITE, Kind.RESIZE):
            changes.contents.setdefault(record.inode, []).append(record)
        elif record.kind not in (Kind.SYNC, Kind.SYNC_NAMES):
            changes.unsynced_names.append(record)
        elif fnmatchcase(record.names()[0], defect.lies):
            continue
        elif record.kind == Kind.SYNC:
            synced = changes.contents.pop(record.inode, [])
            if fnmatchcase(record.names()[0], defect.misses_last):
                changes.contents[record.inode] = [change for change in synced if change.kind == Kind.WRITE][-1:]
        else:
            changes.synced_names += changes.unsynced_names
            changes.unsynced_names = []
    return changes
