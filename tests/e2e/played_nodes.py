"""Plays nodes whose answers a test dictates.

usage: played_nodes.py DIRECTORY...

Each directory is a node of that name, which listens on the port in its file "port". GET /NAME is answered with
the file NAME, or with 503 no_leader if there is none. The file NAME.causes has its header RaftKV-Cause.
A DELETE fails its condition if the file "kv" is there.
Prints a line once all nodes listen.
"""

import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

NO_LEADER = b'{"error":{"code":"no_leader","message":"no leader is known","retryable":true}}'
MISMATCH = b'{"error":{"code":"precondition_failed","message":"no such key","retryable":false}}'


def serve(node: Path) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            file = node / Path(self.path.partition("?")[0]).name
            causes = file.with_suffix(".causes")
            self.answer(*((200, file.read_bytes()) if file.is_file() else (503, NO_LEADER)),
                        causes.read_text().strip() if causes.is_file() else "")

        def do_DELETE(self) -> None:
            self.answer(*((412, MISMATCH) if (node / "kv").is_file() else (503, NO_LEADER)))

        def answer(self, status: int, body: bytes, causes: str = "") -> None:
            self.send_response(status)
            self.send_header("RaftKV-Node", node.name)
            self.send_header("RaftKV-Cluster", f"{1:032x}")
            if causes:
                self.send_header("RaftKV-Cause", causes)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = HTTPServer(("127.0.0.1", int((node / "port").read_text())), Handler)
    threading.Thread(target=server.serve_forever).start()


for directory in sys.argv[1:]:
    serve(Path(directory))
print("listening", flush=True)
