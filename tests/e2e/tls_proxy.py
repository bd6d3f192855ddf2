"""Plays a proxy that ends TLS in front of a node, and demands a client certificate in the handshake.

usage: tls_proxy.py PORT DIR

DIR has ca.crt, node.crt and node.key. The server prints "listening", answers one write, closes that
connection with TLS's own alert, prints "closed", and exits.
"""
import socket
import ssl
import sys

port, directory = int(sys.argv[1]), sys.argv[2]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{directory}/node.crt", f"{directory}/node.key")
context.load_verify_locations(f"{directory}/ca.crt")
context.verify_mode = ssl.CERT_REQUIRED
BODY = b'{"key":"k","version":3,"timestamp":1}'
HEAD = b'HTTP/1.1 200 OK\r\nRaftKV-Node: n\r\nETag: "3"\r\nContent-Length: %d\r\n\r\n' % len(BODY)


def accept(listener):
    refused = []  # These stay open, because a reset could overtake the alert.
    while True:
        connection = context.wrap_socket(listener.accept()[0], server_side=True, do_handshake_on_connect=False)
        try:
            connection.do_handshake()
            return connection
        except OSError:
            refused.append(connection)


with socket.create_server(("127.0.0.1", port)) as listener:
    print("listening", flush=True)
    client = accept(listener)
request = b""
while not request.partition(b"\r\n\r\n")[2]:
    request += client.recv(4096) or sys.exit("the request is incomplete")
    if request.startswith(b"GET /livez ") and request.endswith(b"\r\n\r\n"):  # it precedes a client's first write
        client.sendall(HEAD + BODY)
        request = b""
client.sendall(HEAD + BODY)
client.setblocking(False)
try:
    client.unwrap()
except ssl.SSLWantReadError:
    pass
client.close()
print("closed", flush=True)
