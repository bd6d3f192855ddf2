"""Relays TCP in pieces, so that TLS records arrive in parts as on a network: split_relay.py PORT TARGET_PORT."""
import asyncio
import contextlib
import sys


async def copy(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(16000):
            for piece in data[:3], data[3:-1], data[3:][-1:]:  # it cuts a header, and holds back the last byte
                writer.write(piece)
                await writer.drain()
                await asyncio.sleep(0.001)


async def serve(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", int(sys.argv[2]))
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))


async def main():
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()

asyncio.run(main())
