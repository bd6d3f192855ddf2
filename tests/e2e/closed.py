"""Helpers of closed.bats.

listen ADDRESS COMMAND...  prints what the command's first connection to port 1 of the address carries
get LIBRARY ENDPOINTS      reads a key through libraftkv, with the token in RAFTKV_TOKEN
"""
import ctypes
import os
import select
import socket
import subprocess
import sys


def listen(address: str, *command: str) -> None:
    with socket.create_server((address, 1)) as server, subprocess.Popen(command, stdout=sys.stderr) as client:
        try:
            select.select([server, os.pidfd_open(client.pid)], [], [], 30)
            if not select.select([server], [], [], 0)[0]:
                print("nothing")
                return
            with server.accept()[0] as connection:
                data = connection.recv(65536)
        finally:
            client.kill()
    print("tls" if data.startswith(b"\x16\x03") else "token" if b"Bearer rkv_" in data else "clear")


def get(path: str, endpoints: str) -> None:
    library = ctypes.CDLL(path)
    library.raftkv_new.restype = ctypes.c_void_p
    handle, item = ctypes.c_void_p(library.raftkv_new()), ctypes.c_void_p()
    library.raftkv_set_endpoints(handle, endpoints.encode())
    library.raftkv_set_token(handle, os.environb[b"RAFTKV_TOKEN"])
    library.raftkv_get(handle, b"k", ctypes.c_size_t(1), None, ctypes.byref(item))


if __name__ == "__main__":
    (listen if sys.argv[1] == "listen" else get)(*sys.argv[2:])
