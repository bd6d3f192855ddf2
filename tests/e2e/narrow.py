"""A narrow link in front of nodes: narrow.py RATE_FILE PORT:TARGET_PORT...

All connections to one port share the bytes a second that RATE_FILE holds, in each direction. Without that file the link
has no limit. Like any proxy, it takes what a sender writes long before it has passed that on.
"""
import asyncio
import contextlib
import sys
import time
from pathlib import Path

RATE_FILE = Path(sys.argv[1])
PACKETS_A_SECOND = 50
BURST_SECONDS = 0.1  # for which the link makes up if this process was late


def rate():
    with contextlib.suppress(OSError, ValueError):
        return int(RATE_FILE.read_text(encoding="ascii"))
    return 0


class Line:
    """One direction of a link."""

    def __init__(self):
        self.busy_until = 0.0

    async def copy(self, reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(rate() // PACKETS_A_SECOND or 1 << 16):
                if limit := rate():
                    self.busy_until = max(self.busy_until, time.monotonic() - BURST_SECONDS) + len(data) / limit
                    await asyncio.sleep(self.busy_until - time.monotonic())
                writer.write(data)
                await writer.drain()


async def listen(port, target):
    there, back = Line(), Line()

    async def serve(reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", target)
            await asyncio.gather(there.copy(reader, far_writer), back.copy(far_reader, writer))

    return await asyncio.start_server(serve, "127.0.0.1", port)


async def main():
    servers = [await listen(*map(int, pair.split(":"))) for pair in sys.argv[2:]]
    print("ready", flush=True)
    await servers[0].serve_forever()

asyncio.run(main())
