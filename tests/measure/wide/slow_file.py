"""Serves a file through FUSE, and answers each read after 1 ms: slow_file.py DESCRIPTOR IMAGE

DESCRIPTOR is that of /dev/fuse for a mount whose root is the file. The program ends with that mount. It speaks the
protocol of fuse(4) itself, so that hundreds of reads can wait at once without a thread for each.
"""

import collections
import errno
import os
import select
import stat
import struct
import sys
import time

DELAY_SECONDS, READS_MAX, WRITE_BYTES = 0.001, 256, 1 << 17
FORGET, GETATTR, OPEN, READ, WRITE, INIT, INTERRUPT, BATCH_FORGET = 2, 3, 14, 15, 16, 26, 36, 42
ASYNC_READ, BIG_WRITES, ASYNC_DIO = 1, 1 << 5, 1 << 15
HEADER_BYTES, WRITE_DATA_AT = 40, 80


def result(request: bytes, operation: int, image: int) -> bytes | None:
    """Returns None if the operation is not supported, which for a sync means success."""
    if operation in (READ, WRITE):
        offset, size = struct.unpack_from("8xQI", request, HEADER_BYTES)
        if operation == READ:
            return os.pread(image, size, offset)
        return struct.pack("I4x", os.pwrite(image, request[WRITE_DATA_AT:], offset))
    if operation == INIT:
        flags = ASYNC_READ | BIG_WRITES | ASYNC_DIO
        return struct.pack("II4xIHHI40x", 7, 31, flags, READS_MAX, READS_MAX, WRITE_BYTES)
    if operation == GETATTR:
        return struct.pack("Q8xQQ44xII20x", 1 << 20, 1, os.fstat(image).st_size, stat.S_IFREG | 0o600, 1)
    return bytes(16) if operation == OPEN else None


def serve(device: int, image: int) -> None:
    reads: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        while reads and reads[0][0] <= time.monotonic():
            os.write(device, reads.popleft()[1])
        if not select.select([device], [], [], max(0, reads[0][0] - time.monotonic()) if reads else None)[0]:
            continue
        request = os.read(device, WRITE_BYTES + 4096)
        operation, unique = struct.unpack_from("4xIQ", request)
        body = result(request, operation, image)
        reply = struct.pack("IiQ", 16 + len(body or b""), -errno.ENOSYS if body is None else 0, unique) + (body or b"")
        if operation == READ:
            reads.append((time.monotonic() + DELAY_SECONDS, reply))
        elif operation not in (FORGET, BATCH_FORGET, INTERRUPT):
            os.write(device, reply)


if __name__ == "__main__":
    try:
        serve(int(sys.argv[1]), os.open(sys.argv[2], os.O_RDWR))
    except OSError as error:
        if error.errno not in (errno.ENODEV, errno.ECONNABORTED):
            raise
