#!/usr/bin/python3
"""Writes new keys to the ready pods of the chart until it is killed, as a client of their Service would.

Each acknowledged write prints "acknowledged KEY", and each key is its own value. A line that begins with "wrong"
reports a refusal that no client should get, or a time without progress that only a lost majority would explain.
"""
import argparse
import http.client
import itertools
import random
import socket
import ssl
import time
from pathlib import Path

PORT = 5001
WRITES_PER_CONNECTION = 20
PAUSE_SECONDS_MAX = 15


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for option in "ready", "ca", "token":
        parser.add_argument("--" + option, type=Path, required=True)
    args = parser.parse_args()
    context = ssl.create_default_context(cafile=args.ca)
    headers = {"Authorization": f"Bearer {args.token.read_text().strip()}"}
    keys = (f"load/{number:08}" for number in itertools.count())
    last = time.monotonic()
    while True:
        connection = http.client.HTTPConnection("raftkv", PORT)
        try:
            plain = socket.create_connection((random.choice(args.ready.read_text().split()), PORT), timeout=3)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.sock = context.wrap_socket(plain, server_hostname="raftkv")
            connection.auto_open = False
            for key in itertools.islice(keys, WRITES_PER_CONNECTION):
                connection.request("PUT", f"/kv/{key}", key, headers)
                reply = connection.getresponse()
                text = reply.read()
                if reply.status >= 300:
                    print("failed" if reply.status >= 500 else "wrong", key, reply.status, text, flush=True)
                    break
                print("acknowledged", key, flush=True)
                last = time.monotonic()
                time.sleep(0.005)
        except (OSError, http.client.HTTPException, IndexError) as error:
            print("failed", repr(error), flush=True)
        connection.close()
        if time.monotonic() - last > PAUSE_SECONDS_MAX:
            print(f"wrong no write was acknowledged for {PAUSE_SECONDS_MAX} s", flush=True)
            last = time.monotonic()
        time.sleep(0.05)


if __name__ == "__main__":
    main()
