"""One raftkv-node process, with its port, its disk and its log."""
import http.client
import json
import os
import re
import socket
import subprocess
import threading
from pathlib import Path

from disk import Disk

PATIENCE_SECONDS = 60
# The write buffer is the smallest, so that flushes are frequent. The short log cannot supply what kv.db has lost, and
# the short history makes flushes reuse pages.
OPTIONS = "--heal off --write-buffer 8MiB --trailing-entries 500 --history-size 16MiB --log-format json".split()
# Even with --heal off, a node repairs some damage at its start. No power loss may make that necessary.
DAMAGE = re.compile(r"fatal|damaged|diverged|repaired|corrected|rotten|older copy|flush failed")


class Violation(Exception):
    """The product has broken a promise. The controls accept no other failure as a detection."""


def program(name: str) -> Path:
    return Path(os.environ.get("RAFTKV_BIN", Path(__file__).resolve().parents[2] / "build/bin")).resolve() / name


def reserve_port() -> socket.socket:
    """The socket never listens. It keeps other programs from getting the port while the node is down."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


class Node:
    def __init__(self, number: int, place: Path, preload: dict[str, str]):
        self.number, self.name = number, f"n{number + 1}"
        self.disk, self.log = Disk(place / self.name), place / self.name / "log"
        self.reservation = reserve_port()
        self.port = self.reservation.getsockname()[1]
        # A node would take variables that begin with RAFTKV_ for options.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("RAFTKV_")}
        self.environment = inherited | preload | self.disk.environment() | {"POWER_NODE": str(number)}
        self.process = None
        self.damage: list[str] = []
        self.last_line = ""

    def start(self, members: str) -> None:
        command = [program("raftkv-node"), "--node-id", self.name, "--port", str(self.port), "--cluster", members,
                   "--data-dir", self.disk.directory, *OPTIONS]
        self.process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, errors="replace")
        self.start_ended = threading.Event()
        self.reader = threading.Thread(target=self.read_log, daemon=True)
        self.reader.start()

    def read_log(self) -> None:
        with self.process.stdout as lines, open(self.log, "a", buffering=1) as log:
            for line in lines:
                log.write(line)
                self.last_line = line.strip()
                event = found[1] if (found := re.search(r'"event":"([^"]*)"', line)) else ""
                if event == "started":
                    self.start_ended.set()
                elif DAMAGE.search(event):
                    self.damage.append(self.last_line)
        self.process.wait()
        self.start_ended.set()

    def await_start(self) -> None:
        if not self.start_ended.wait(PATIENCE_SECONDS):
            raise TimeoutError(f"{self.name} has not started: {self.last_line}")
        self.require_health()

    def require_no_damage(self) -> None:
        if self.damage:
            raise Violation(f"{self.name} reports damage: {self.damage[0]}")

    def require_health(self) -> None:
        if self.process.poll() is not None:
            self.reader.join()
            raise Violation(f"{self.name} has ended with status {self.process.returncode}: {self.last_line}")
        self.require_no_damage()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.reader.join()

    def stop(self) -> None:
        self.process.terminate()
        if self.process.wait(PATIENCE_SECONDS) != 0:
            self.require_health()
        self.reader.join()
        self.require_no_damage()

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_SECONDS)


def request(connection: http.client.HTTPConnection, method: str, path: str, body: str = "") -> tuple[int, dict]:
    """Returns the status and the body. The status is 0 if no response has arrived."""
    try:
        connection.request(method, path, body.encode() or None,
                           {"Content-Type": "application/json"} if method == "POST" else {})
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    except (OSError, http.client.HTTPException):
        connection.close()
        return 0, {}
