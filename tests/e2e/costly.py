"""gRPC requests that are costly to decode or to keep: costly.py CHECK ETCD_ADDRESS [PID] (see costly.bats)."""
import pathlib
import struct
import sys

from grpc_calls import DATA, RESET, Frames

# Both begin with a valid request for the key "k", and go on with an unknown field that is repeated.
RANGE = "Range", "/etcdserverpb.KV/", b"\x0a\x01k\x38\x01"
WATCH = "Watch", "/etcdserverpb.Watch/", b"\x0a\x03\x0a\x01k"
line = Frames(sys.argv[2])
line.accept_settings()


def begin(method, service, request):
    """Sends all but the last byte, which is 0."""
    message = request + b"\x78\x00" * 400000
    data, stream = struct.pack(">BI", 0, len(message)) + message[:-1], line.begin(method, service)
    for at in range(0, len(data), 16384):
        line.send(DATA, stream, data[at:at + 16384])
    line.settle()
    return stream


def turns():
    """Messages that end together wait for their turns, unlike a small unary call. Some are cancelled meanwhile."""
    for call in RANGE, WATCH:
        streams, answered = [begin(*call) for _ in range(60)], []
        for stream in streams:
            line.send(DATA, stream, b"\0", flags=call == RANGE)
        for _ in range(5):
            line.send(RESET, streams.pop(), bytes(4))
        small = line.begin(*RANGE[:2])
        line.send(DATA, small, struct.pack(">BI", 0, len(RANGE[2])) + RANGE[2], flags=1)
        line.file.flush()
        while {small, *streams} - set(answered):
            length, kind, _, stream = struct.unpack(">IBBI", b"\0" + line.file.read(9))
            line.file.read(length)
            answered += [stream] * (kind == DATA)
        assert answered[-1] != small, answered


def resident_mib():
    return int(pathlib.Path(f"/proc/{sys.argv[3]}/status").read_text().split("VmRSS:")[1].split()[0]) >> 10


def rest():
    """The first byte of the next message does not keep the buffer of the last one."""
    before = resident_mib()
    for _ in range(150):
        line.send(DATA, begin(*WATCH), b"\0\0")
        line.until(DATA)
    assert resident_mib() < before + 50, (before, resident_mib())


globals()[sys.argv[1]]()
