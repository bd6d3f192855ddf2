"""Stands between clients and nodes, and treats requests as it is told.

    between.py HOW FIRST_PORT NODE_PORT...      one port a node, from FIRST_PORT on

HOW: refuse-conditions      each conditional write is refused, and no node is asked
     refuse-writes:FROM:TO  from the FROMth second after the first write to the TOth, each write is refused
     silent:PREFIX          a GET of what begins so is never answered; says "asked" when one comes
     break:TEXT             the first answer to a request with TEXT breaks off in its middle; says each request
     hold:TEXT:FILE         a request with TEXT waits until FILE is there; says "asked" when one comes, and each request
     replace:OLD:NEW        in answers, the regular expression OLD becomes NEW, filled up with blanks
     format:N               the node seems to read the data formats only up to N
     unattended             the node seems to ask to join by itself
     no-terms               pages of the log lack the flag that announces their terms
"""
import asyncio
import json
import os
import re
import sys
import time

how, first, nodes = sys.argv[1].split(':'), int(sys.argv[2]), [int(port) for port in sys.argv[3:]]
first_write = None
broken = set()


async def message(reader):
    head = await reader.readuntil(b'\r\n\r\n')
    length = re.search(rb'\r\ncontent-length: *(\d+)', head, re.I)
    return head, await reader.readexactly(int(length[1])) if length else b''


def refusal(status, **error):
    body = json.dumps({'error': dict(error, message='no', outcome='not_applied', retryable=False)}).encode()
    return b'HTTP/1.1 %s\r\nRaftKV-Node: n1\r\nContent-Length: %d\r\n\r\n%s' % (status, len(body), body)


def answer(head):
    """What is said instead of the node's answer; None: that one."""
    global first_write
    method, path = head.split(b' ', 2)[:2]
    if not path.startswith(b'/kv/check-') or method not in (b'PUT', b'DELETE'):
        return None
    if how[0] == 'refuse-conditions' and re.search(rb'\r\nif-(none-)?match:', head, re.I):
        return refusal(b'412 Precondition Failed', code='precondition_failed', version=0)
    first_write = first_write or time.monotonic()
    if how[0] == 'refuse-writes' and float(how[1]) <= time.monotonic() - first_write < float(how[2]):
        return refusal(b'507 Insufficient Storage', code='disk_full')
    return None


def without_terms(said):
    """lib/api/log_page.c has the layout of a page."""
    flags_at, flag_terms = said.index(b'\r\n\r\n') + 4 + 52, 2
    return said[:flags_at] + bytes([said[flags_at] & ~flag_terms]) + said[flags_at + 1:]


async def serve(reader, writer, port):
    node = None
    try:
        node_reader, node = await asyncio.open_connection('127.0.0.1', port)
        while True:
            head, body = await message(reader)
            if how[0] == 'silent' and head.startswith(b'GET ' + how[1].encode()):
                print('asked', flush=True)
                await asyncio.Event().wait()
            if how[0] == 'hold' and how[1].encode() in head:
                print('asked', flush=True)
                while not os.path.exists(how[2]):
                    await asyncio.sleep(0.02)
            said = answer(head)
            if not said:
                node.write(head + body)
                said = b''.join(await message(node_reader))
            if how[0] in ('break', 'hold'):
                print(head.split(b' ')[1].decode(), flush=True)
            if how[0] == 'break' and how[1].encode() in head and port not in broken:
                broken.add(port)
                writer.write(said[:len(said) // 2])
                break
            if how[0] == 'replace':
                said = re.sub(how[1].encode(), lambda m: m.expand(how[2].encode()).ljust(len(m[0])), said)
            if how[0] == 'format':
                said = re.sub(rb'(?i)(?<=\r\nRaftKV-Format: )\d(?=\r\n)', how[1].encode(), said)
            if how[0] == 'unattended':
                said = said.replace(b'\r\n', b'\r\nRaftKV-Unattended: 1\r\n', 1)
            if how[0] == 'no-terms' and head.startswith(b'GET /log?') and said.startswith(b'HTTP/1.1 200'):
                said = without_terms(said)
            writer.write(said)
            await writer.drain()
    except (asyncio.IncompleteReadError, ConnectionError):
        pass
    finally:
        writer.close()
        if node:
            node.close()


async def main():
    for place, port in enumerate(nodes):
        await asyncio.start_server(lambda r, w, port=port: serve(r, w, port), '127.0.0.1', first + place)
    print('ready', flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
