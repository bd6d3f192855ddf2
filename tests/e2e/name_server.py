"""A name server for tests: name_server.py ADDRESS FILE.

It reads FILE for each query. An IPv4 address there is that of every name, and a number is a response code.
A second word restricts that to the names in one domain; no other name then exists.
"""

import socket
import struct
import sys
from pathlib import Path

TYPE_A = 1
NXDOMAIN = "3"


def respond(query, setting, domain=""):
    end = query.index(0, 12) + 5
    if not query[:end - 5].endswith(domain.encode()):
        setting = NXDOMAIN
    code = int(setting) if setting.isdigit() else 0
    record = b""
    if "." in setting and query[end - 3] == TYPE_A:
        record = struct.pack(">HHHIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(setting)
    return query[:2] + struct.pack(">5H", 0x8580 | code, 1, bool(record), 0, 0) + query[12:end] + record


def main():
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((sys.argv[1], 53))
    print("listening", flush=True)
    while True:
        query, client = server.recvfrom(1500)
        server.sendto(respond(query, *Path(sys.argv[2]).read_text().split()), client)


main()
