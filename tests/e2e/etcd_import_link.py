"""A faulty link to a local port: etcd_import_link.py PORT TARGET_PORT DELAY_MS [hold TEXT | cut BYTES].

Requests are delayed. With "hold", a connection on which the client sends TEXT creates the file "held", and delivers
nothing more until that file is removed. With "cut", each connection breaks after it has delivered that many bytes.
The file "listening" is created when the link is ready.
"""
import asyncio
import contextlib
import pathlib
import sys
import time

port, target, delay_ms = map(int, sys.argv[1:4])
fault = dict(zip(sys.argv[4::2], sys.argv[5::2]))


async def collect(reader, requests):
    with contextlib.suppress(OSError):
        while data := await reader.read(4096):
            requests.put_nowait((time.monotonic() + delay_ms / 1000, data))
    requests.put_nowait(None)


async def deliver(requests, writer):
    held, recent, total = pathlib.Path("held"), b"", 0
    while total < float(fault.get("cut", "inf")) and (request := await requests.get()):
        due, data = request
        recent, total = recent[-100:] + data, total + len(data)
        if "hold" in fault and fault["hold"].encode() in recent:
            del fault["hold"]
            held.touch()
            while held.exists():
                await asyncio.sleep(0.02)
        await asyncio.sleep(due - time.monotonic())
        writer.write(data)
    writer.close()


async def answer(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(1 << 16):
            writer.write(data)


async def connect(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", target)
        requests = asyncio.Queue()
        await asyncio.gather(collect(reader, requests), deliver(requests, far_writer), answer(far_reader, writer))


async def main():
    server = await asyncio.start_server(connect, "127.0.0.1", port)
    pathlib.Path("listening").touch()
    await server.serve_forever()


asyncio.run(main())
