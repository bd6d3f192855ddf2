"""The file operations at which the power fails."""
from collections import Counter
from dataclasses import dataclass
from fnmatch import fnmatchcase
from random import Random

from disk import NAMES
from journal import Kind

MIB = 1 << 20
STATE, STATE_WAL, STATE_SUMS, LOG_WAL = "kv.*.db", "kv.*.db-wal", "kv.*.db-sums", "raft.db-wal"


@dataclass(frozen=True)
class Aim:
    name: str
    kinds: tuple[Kind, ...]
    pattern: str  # The names of the files whose operations count.
    countdown_max: int
    must_lose: str = ""  # The pattern of what at least one cut of this aim must damage.
    at_start: bool = False  # The countdown begins with the restart that follows another power loss.

    def counts_bytes(self) -> bool:
        """Writes are counted in bytes, so that the cuts are spread alike however many pages one call writes."""
        return self.kinds == (Kind.WRITE,)

    def is_met_by(self, lost: Counter[str]) -> bool:
        return not self.must_lose or any(fnmatchcase(name, self.must_lose) for name in lost)


ANYWHERE = Aim("any operation", tuple(Kind), "*", 1500)
CHECKPOINT_SYNC = Aim("the sync of a checkpoint", (Kind.SYNC,), STATE, 2, STATE)
# A write that a checkpoint has left unsynced does harm only once the next flush has overwritten the WAL.
FLUSH_SYNC = Aim("the sync of a flush", (Kind.SYNC,), STATE_WAL, 5, STATE_WAL)
AIMS = [
    Aim("a write of a flush", (Kind.WRITE,), STATE_WAL, 6 * MIB, STATE_WAL),
    FLUSH_SYNC,
    Aim("a write of a checkpoint", (Kind.WRITE,), STATE, 6 * MIB, STATE),
    CHECKPOINT_SYNC,
    Aim("the sum list of a checkpoint", (Kind.WRITE, Kind.SYNC), STATE_SUMS, 4),
    Aim("an append to the log", (Kind.WRITE, Kind.SYNC), LOG_WAL, 1500, LOG_WAL),
    Aim("a new file of a roll", (Kind.CREATE, Kind.WRITE, Kind.SYNC), "raft.db-segment-*", 8),
    Aim("a rename of a roll", (Kind.RENAME,), "raft.db*", 4, NAMES),
    Aim("a sync of the directory", (Kind.SYNC_NAMES,), ".", 4, NAMES),
    Aim("a restart", tuple(Kind), "*", 40, at_start=True),
    ANYWHERE,
]


def schedule(rounds: int, rng: Random) -> list[Aim]:
    """Every aim has its turn before any has the next one."""
    aims = []
    while len(aims) < rounds:
        aims += rng.sample(AIMS, len(AIMS))
    return aims[:rounds]
