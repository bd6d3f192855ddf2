#!/usr/bin/python3
"""Writes and watches ConfigMaps through kube-apiserver until SIGTERM, and then checks that nothing was lost.

Each object is created and updated, and every second one is then deleted. If the outcome of a write is unknown, its
object is left alone. A watcher keeps a copy of all objects, and requires each event to be its object's next step. In
the end, the copy must agree with the acknowledged writes and with the keys in the store itself.

Every line of output begins with acknowledged, unknown, event, resumed, wrong or verdict.
"""
from __future__ import annotations

import argparse
import base64
import http.client
import itertools
import json
import os
import signal
import ssl
import sys
import threading
import time
import urllib.parse
import urllib.request
from typing import Any

Json = dict[str, Any]
STEPS = {"ADDED": 1, "MODIFIED": 2, "DELETED": 3}
WRITERS = 12
BROKEN = OSError, http.client.HTTPException
faults: list[str] = []


def say(line: str) -> None:
    os.write(1, f"{line:.500}\n".encode())  # in one piece, whichever thread says it


def require(holds: object, complaint: str) -> None:
    if not holds:
        faults.append(complaint)
        say(f"wrong {complaint}")


def version_of(item: Json) -> int:
    return int(item["metadata"]["resourceVersion"])


class Client:
    """One connection to the ConfigMaps of the namespace. It never repeats a request."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.path = f"/api/v1/namespaces/{args.namespace}/configmaps"
        self.headers = {"Authorization": f"Bearer {args.token}", "Content-Type": "application/json"}
        self.connection = http.client.HTTPSConnection(urllib.parse.urlsplit(args.server).netloc, timeout=600,
                                                      context=ssl.create_default_context(cafile=args.ca))

    def open(self, method: str, suffix: str, body: Json | None = None) -> http.client.HTTPResponse:
        self.connection.request(method, self.path + suffix, body and json.dumps(body), self.headers)
        return self.connection.getresponse()

    def call(self, method: str, name: str = "", body: Json | None = None) -> Json | None:
        """The reply, or None if the outcome is unknown. No request of this program deserves a refusal."""
        try:
            reply = self.open(method, f"{name and '/' + name}?timeout=2s", body)
            status, text = reply.status, reply.read()
        except BROKEN as error:
            self.connection.close()
            status, text = 599, repr(error).encode()
        if status < 300:
            return json.loads(text)
        require(status >= 500 or status == 429, f"{method} {name} {body} was refused: {text!r}")
        say(f"unknown {method} {name} {status} {text!r}")
        time.sleep(0.1)
        return None


class Writer(threading.Thread):
    def __init__(self, client: Client, prefix: str, stopping: threading.Event) -> None:
        super().__init__(daemon=True)
        self.client, self.prefix, self.stopping = client, prefix, stopping
        self.sent: dict[str, int] = {}  # the last step that was sent
        self.acknowledged: dict[str, list[int]] = {}  # the version of each step; the reply to a delete has none

    def run(self) -> None:
        for number in itertools.takewhile(lambda _: not self.stopping.is_set(), itertools.count()):
            self.live(f"{self.prefix}-{number}", 2 + number % 2)

    def live(self, name: str, steps: int) -> None:
        versions = self.acknowledged[name] = []
        for step, method in enumerate(("POST", "PUT", "DELETE")[:steps], 1):
            metadata = {"name": name} | ({"resourceVersion": str(versions[-1])} if versions else {})
            body = None if method == "DELETE" else {"metadata": metadata, "data": {"step": str(step)}}
            self.sent[name] = step
            reply = self.client.call(method, "" if method == "POST" else name, body)
            if reply is None:
                return
            versions.append(0 if method == "DELETE" else version_of(reply))
            say(f"acknowledged {method} {name} {versions[-1]}")
            time.sleep(0.2)


class Watcher(threading.Thread):
    """Resumes a broken watch from its last event. Like an informer, it lists again only when told to."""

    def __init__(self, client: Client, may_expire: bool) -> None:
        super().__init__(daemon=True)
        self.client, self.may_expire = client, may_expire
        self.objects: dict[str, tuple[int, int]] = {}  # step and version
        self.events: set[tuple[str, int, int]] = set()  # name, step and version
        self.gaps: list[range] = []  # the versions that a list has skipped
        self.version = 0
        self.relist()

    def relist(self) -> None:
        while (reply := self.client.call("GET")) is None:
            pass
        listed = {item["metadata"]["name"]: (int(item["data"]["step"]), version_of(item)) for item in reply["items"]}
        require(version_of(reply) >= self.version, f"a list at {version_of(reply)} followed version {self.version}")
        for name, known in self.objects.items():
            now = listed.setdefault(name, (STEPS["DELETED"], 0))
            require(now[0] > known[0] or now == known, f"{name} went from {known} to {now} in a list")
        if self.version:
            self.gaps.append(range(self.version + 1, version_of(reply) + 1))
        self.objects, self.version = listed, version_of(reply)

    def note(self, kind: str, item: Json) -> None:
        name, step, version = item["metadata"]["name"], STEPS[kind], version_of(item)
        before = self.objects.get(name, (0, 0))[0]
        require(version > self.version, f"{kind} {name} at {version} came after version {self.version}")
        require(step == before + 1, f"{kind} {name} at {version} followed its step {before}")
        require(int(item["data"]["step"]) == min(step, 2), f"{kind} {name} at {version} has the data {item['data']}")
        self.objects[name], self.version = (step, 0 if kind == "DELETED" else version), version
        self.events.add((name, *self.objects[name]))
        say(f"event {kind} {name} {version}")

    def follow(self) -> Json:
        """Returns the status that has ended the watch, if any."""
        reply = self.client.open("GET", f"?watch=1&resourceVersion={self.version}")
        if reply.status != 200:
            return json.load(reply)
        for line in reply:
            event = json.loads(line)
            if event["type"] == "ERROR":
                return event["object"]
            self.note(event["type"], event["object"])
            if self.has_ended():
                break
        return {}

    def has_ended(self) -> bool:
        return any(name.startswith("last-") for name in self.objects)

    def run(self) -> None:
        while not self.has_ended():
            try:
                status = self.follow()
            except BROKEN as error:
                status = {"message": repr(error)}
            self.client.connection.close()
            say(f"resumed at {self.version} after {status}")
            if status.get("code") == 410:
                require(self.may_expire, f"the watch from {self.version} has expired: {status}")
                self.relist()
            time.sleep(0.1)


def stored(args: argparse.Namespace, revision: int) -> dict[str, int]:
    """The objects and their versions according to the store, which no cache of the API server can hide."""
    folder = f"/registry/configmaps/{args.namespace}"
    key, end = (base64.b64encode((folder + last).encode()).decode() for last in "/0")
    body = json.dumps({"key": key, "range_end": end, "revision": revision, "keys_only": True}).encode()
    request = urllib.request.Request(args.store + "/v3/kv/range", body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=30) as reply:
        return {base64.b64decode(kv["key"]).decode().rsplit("/", 1)[1]: int(kv["mod_revision"])
                for kv in json.load(reply).get("kvs", [])}


def check_object(watcher: Watcher, name: str, sent: int, versions: list[int]) -> None:
    def skipped(version: int) -> bool:
        return any(version in gap for gap in watcher.gaps)

    step, version = watcher.objects.get(name, (0, 0))
    if not step and sent == STEPS["DELETED"] and skipped(versions[0]):
        return  # Its whole life lay between two lists.
    require(len(versions) <= step <= sent, f"{name} is at step {step}, with {versions} acknowledged and {sent} sent")
    require(step != len(versions) or version == (versions or [0])[-1], f"{name} is at {version}, not at {versions}")
    for step, version in enumerate(versions[:2], 1):
        require((name, step, version) in watcher.events or skipped(version), f"no event told of {name} at {version}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for option in "server", "ca", "token", "namespace", "store":
        parser.add_argument("--" + option, required=True)
    parser.add_argument("--may-expire", action="store_true",
                        help="accept status 410 for a watch, as when the watch cache has started anew")
    args = parser.parse_args()
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    threading.excepthook = lambda hook: require(False, f"a thread has failed: {hook.exc_value!r}")
    stopping = threading.Event()
    watcher = Watcher(Client(args), args.may_expire)
    writers = [Writer(Client(args), f"w{number}", stopping) for number in range(WRITERS)]
    for thread in watcher, *writers:
        thread.start()

    signal.sigwait({signal.SIGTERM})
    stopping.set()
    for writer in writers:
        writer.join()
    for number in range(10):
        if Client(args).call("POST", body={"metadata": {"name": f"last-{number}"}, "data": {"step": "1"}}):
            break
    watcher.join(30)
    require(not watcher.is_alive(), f"the watch is stuck at {watcher.version}")

    watched = {name: version for name, (step, version) in watcher.objects.items() if step != STEPS["DELETED"]}
    differing = sorted(watched.items() ^ stored(args, watcher.version).items())
    require(not differing, f"the watcher and the store differ in {differing}")
    for writer in writers:
        for name, sent in writer.sent.items():
            check_object(watcher, name, sent, writer.acknowledged[name])
    sent = sum(sum(writer.sent.values()) for writer in writers)
    acknowledged = sum(len(versions) for writer in writers for versions in writer.acknowledged.values())
    say(f"verdict {'failed' if faults else 'ok'} {acknowledged} writes acknowledged, {sent - acknowledged} unknown, "
        f"{len(watcher.events)} events, {len(watcher.gaps)} new lists")
    return bool(faults)


if __name__ == "__main__":
    sys.exit(main())
