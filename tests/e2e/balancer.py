"""A load balancer that chooses a node for each request.

    balancer.py HOW PORT NODE_PORT...

HOW: in-turn      the nodes take turns
     after:TEXT   the first node gets all requests until one contains TEXT, and the second gets the rest
     slow:RATE    the first node gets all requests, and its answers travel at RATE bytes a second

It answers 502 in place of a node that is down.
"""
import asyncio
import re
import sys

how, port, nodes = sys.argv[1].split(':'), int(sys.argv[2]), [int(port) for port in sys.argv[3:]]
turn = 0


async def message(reader):
    head = await reader.readuntil(b'\r\n\r\n')
    length = re.search(rb'\r\ncontent-length: *(\d+)', head, re.I)
    return head + (await reader.readexactly(int(length[1])) if length else b'')


async def answer(request):
    global turn
    if how[0] == 'in-turn':
        turn = (turn + 1) % len(nodes)
    elif how[0] == 'after' and how[1].encode() in request:
        turn = 1
    try:
        reader, writer = await asyncio.open_connection('127.0.0.1', nodes[turn])
    except ConnectionError:
        return b'HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n'
    try:
        writer.write(request)
        reply = await message(reader)
        if how[0] == 'slow':
            await asyncio.sleep(len(reply) / int(how[1]))
        return reply
    finally:
        writer.close()


async def serve(reader, writer):
    try:
        while True:
            writer.write(await answer(await message(reader)))
            await writer.drain()
    except (asyncio.IncompleteReadError, ConnectionError):
        writer.close()


async def main():
    await asyncio.start_server(serve, '127.0.0.1', port)
    print('ready', flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
