"""Forwards local ports with a delay in each direction, like a long link.

Usage: delay.py MILLISECONDS PORT:TARGET...; prints a line once it listens.
"""
import asyncio
import functools
import sys

DELAY = int(sys.argv[1]) / 1000


async def deliver(queue, writer):
    while True:
        due, data = await queue.get()
        await asyncio.sleep(due - asyncio.get_running_loop().time())
        if not data:
            break
        writer.write(data)
    writer.close()


async def carry(reader, writer):
    queue = asyncio.Queue()
    delivering = asyncio.create_task(deliver(queue, writer))
    data = True
    while data:
        try:
            data = await reader.read(1 << 20)
        except OSError:
            data = b""
        queue.put_nowait((asyncio.get_running_loop().time() + DELAY, data))
    await delivering


async def connect(target, reader, writer):
    try:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", target)
    except OSError:
        writer.close()
        return
    await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer))


async def main():
    for pair in sys.argv[2:]:
        port, target = map(int, pair.split(":"))
        await asyncio.start_server(functools.partial(connect, target), "127.0.0.1", port)
    print("listening", flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
