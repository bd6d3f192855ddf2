"""Writes one key again and again, and prints the longest time between two acknowledgements in milliseconds.

Usage: write_gap.py SECONDS PORT...; after a refusal it tries the next local port. KEY names the key (gap).
"""
import http.client
import itertools
import os
import sys
import time

nodes = itertools.cycle([http.client.HTTPConnection("127.0.0.1", int(port), timeout=30) for port in sys.argv[2:]])
node = next(nodes)
last = time.monotonic()
end, longest = last + float(sys.argv[1]), 0
while last < end:
    node.request("PUT", "/kv/" + os.environ.get("KEY", "gap"), b"x")
    reply = node.getresponse()
    body = reply.read()
    now = time.monotonic()
    if reply.status < 300:
        last, longest = now, max(longest, now - last)
    elif now > end + 30:
        sys.exit(f"no node takes writes: {body.decode()}")
    else:
        node = next(nodes)
    time.sleep(0.002)
print(round(longest * 1000))
