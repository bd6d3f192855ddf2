"""The power switch: shared memory that tells all nodes at which operation the power fails, and for whom."""
import ctypes
import mmap
from pathlib import Path

from aims import Aim


class Fields(ctypes.Structure):
    """journal.c has the same layout, and explains it."""
    _fields_ = [*((name, ctypes.c_int64) for name in "off watched victims kinds counts_bytes countdown".split()),
                ("pattern", ctypes.c_char * 64)]


class Switch:
    def __init__(self, path: Path):
        self.path = path
        path.write_bytes(bytes(ctypes.sizeof(Fields)))
        with open(path, "r+b") as file:
            self.fields = Fields.from_buffer(mmap.mmap(file.fileno(), 0))

    def arm(self, aim: Aim, countdown: int, victims: list[int]) -> None:
        """The operations of the first victim count."""
        fields = self.fields
        fields.victims = sum(1 << number for number in victims)
        fields.kinds = sum(1 << kind for kind in aim.kinds)
        fields.counts_bytes, fields.countdown, fields.pattern = aim.counts_bytes(), countdown, aim.pattern.encode()
        fields.watched = 1 << victims[0]  # This comes last, because it makes the node read the other fields.

    def has_tripped(self) -> bool:
        return self.fields.off != 0

    def reset(self) -> None:
        """The victims must have ended."""
        self.fields.watched = self.fields.off = 0
