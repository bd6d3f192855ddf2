"""An unreliable proxy between two loopback ports:  bucket_proxy.py PORT SERVER_PORT MODE_FILE

It disturbs every fourth request of each method: in turn it answers 503, loses the server's reply, or sends half of it.
While MODE_FILE says "stall", it answers no request, and while it says "locked", it refuses deletions. It prints what it
does.
"""
import itertools
import os
import sys
from collections import Counter
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ACTIONS = [action for fault in ("throttle", "lose", "cut") for action in ("pass", "pass", "pass", fault)]
turns = {method: itertools.cycle(ACTIONS) for method in ("GET", "PUT", "DELETE")}
faults_in_a_row = Counter()


def choose(method, path):
    mode = Path(sys.argv[3]).read_text().strip()
    if mode == "stall" or (mode, method) == ("locked", "DELETE"):
        return mode
    # Clients share the turns, so without this bound one request could meet a fault in each of its attempts.
    action = next(turns[method]) if faults_in_a_row[path] < 2 else "pass"
    faults_in_a_row[path] = 0 if action == "pass" else faults_in_a_row[path] + 1
    return action


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def reply(self, status, headers, body, cut=False):
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body[:len(body) // 2] if cut else body)

    def forward(self, body):
        with closing(HTTPConnection("127.0.0.1", int(sys.argv[2]))) as server:
            server.request(self.command, self.path, body or None, dict(self.headers))
            reply = server.getresponse()
            return reply.status, reply.getheaders(), reply.read()

    def do_GET(self):
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            return
        action = choose(self.command, self.path)
        os.write(1, f"{action} {self.command} {self.path}\n".encode())
        self.close_connection = action in ("stall", "lose", "cut")
        if action == "stall":
            self.rfile.read()
        elif action == "locked":
            self.reply(403, [], b"<Error><Code>AccessDenied</Code></Error>")
        elif action == "throttle":
            self.reply(503, [], b"<Error><Code>SlowDown</Code></Error>")
        elif action == "lose":
            self.forward(body)
        else:
            self.reply(*self.forward(body), cut=action == "cut")

    do_PUT = do_DELETE = do_GET


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
