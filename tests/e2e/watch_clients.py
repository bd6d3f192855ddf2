"""Clients of GET /watch that a shell cannot play. Usage: watch_clients.py SCENE ARGUMENT..."""
import concurrent.futures
import http.client
import itertools
import json
import random
import socket
import sys
import threading
import time
import urllib.parse

LINES, EVENTS, POLL = "application/x-ndjson", "text/event-stream", "application/json"
BROKEN = (OSError, http.client.HTTPException)


def send(url, method, path, body=None, accept=POLL, window=None):
    """Returns the response, of which only the head has been read."""
    target = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(target.hostname, target.port)
    connection.sock = socket.socket()
    connection.sock.settimeout(60)
    if window:
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
    connection.sock.connect((target.hostname, target.port))
    connection.request(method, path, body, {"Accept": accept, "Content-Type": POLL, "Connection": "close"})
    return connection.getresponse()


def call(url, method, path, body=None):
    response = send(url, method, path, body)
    text = response.read()
    assert response.status == 200, (method, path, response.status, text)
    return json.loads(text)


def batch(url, keys, value):
    ops = [{"op": "put", "key": key, "value": value} for key in keys]
    return call(url, "POST", "/batch?timeout=30s", json.dumps({"ops": ops}))["version"]


def stalled_stream(url, query, accept=LINES):
    response = send(url, "GET", "/watch?" + query, accept=accept, window=16384)
    assert response.status == 200, response.read()
    return response


def lines_until(response, version):
    """Returns the lines with events, up to the one that completes the version."""
    found = []
    for text in response:
        line = json.loads(text)
        assert "error" not in line, line
        found += [line] if "events" in line else []
        if line["next"] > version:
            return found
    raise AssertionError("the stream was cut")


def read_late(response, goal):
    """Reads just enough to keep the connection until the future `goal` has a version, and then up to that."""
    head = b""
    while not concurrent.futures.wait([goal], 10).done and threading.main_thread().is_alive():
        head += response.read(256 << 10)
    return lines_until(itertools.chain((head + response.readline()).splitlines(), response), goal.result(0))


def stalled(url, mib):
    """Readers that stall delay nobody, and later get what a fast one got."""
    size = int(mib) << 20
    pool, goal = concurrent.futures.ThreadPoolExecutor(3), concurrent.futures.Future()
    slow = [pool.submit(read_late, stalled_stream(url, "prefix=slow/" + q), goal) for q in ("", "", "&before=1")]
    fast = send(url, "GET", "/watch?prefix=slow/", accept=LINES)
    first = json.loads(fast.readline())["next"]
    expected = []
    for letter in "abc":
        version = call(url, "PUT", "/kv/slow/large?timeout=30s", letter * size)["version"]
        expected += lines_until(fast, version)
        assert expected[-1]["events"][0]["value"] == letter * size
    keys = ["slow/k/%05d" % i for i in range(10000)]
    for i in range(0, len(keys), 1000):
        version = batch(url, keys[i:i + 1000], "x")
    state = call(url, "GET", "/watch?prefix=slow/k/&from=0")
    assert state["initial"] and state["next"] > version and [e["key"] for e in state["events"]] == keys
    version = call(url, "DELETE", "/kv?prefix=slow/k/&timeout=30s")["version"]
    expected += lines_until(fast, version)
    assert [e["key"] for e in expected[-1]["events"]] == keys and len(expected) == 14

    goal.set_result(version)
    assert slow[0].result() == expected and slow[1].result() == expected
    with_former = slow[2].result()
    assert with_former[2]["events"][0]["before"]["value"] == "b" * size
    for line in with_former:
        for event in line["events"]:
            event.pop("before", None)
    assert with_former == expected

    events = []
    while first <= version:  # A long poll never divides a version.
        reply = call(url, "GET", "/watch?prefix=slow/&from=%d" % first)
        assert all(first <= e["version"] < reply["next"] for e in reply["events"])
        events += reply["events"]
        first = reply["next"]
    assert events == [e for line in expected for e in line["events"]]


def cut(url):
    """The node is isolated while it is within a line."""
    version = call(url, "PUT", "/kv/cut?timeout=30s", "\1" * (2 << 20))["version"]  # 12 MiB in JSON
    query = "key=cut&timeout=30s&from=%d" % version
    lines, events, poll = (stalled_stream(url, query, accept) for accept in (LINES, EVENTS, POLL))
    heads = [response.read(1000) for response in (lines, events)]
    idle = send(url, "GET", "/watch?key=idle", accept=LINES)
    send(url, "POST", "/faults", '{"kind":"isolate"}').read()
    assert json.loads(idle.readlines()[-1])["error"]["code"] == "no_leader"

    _, part, last, rest = (heads[0] + lines.read()).split(b"\n")
    assert part.startswith(b'{"version":%d,' % version) and not part.endswith(b"}") and rest == b""
    assert json.loads(last)["error"]["code"] == "no_leader" and json.loads(last)["next"] == version
    _, part, message, rest = (heads[1] + events.read()).split(b"\n\n")
    assert part.endswith(b"\nevent: cut") and message == b"data: %s\nid: %d" % (last, version)
    try:
        poll.read()
    except http.client.IncompleteRead:
        return
    raise AssertionError("an incomplete long poll ended like a complete one")


class Follower(threading.Thread):
    """Follows a prefix until its key "end" is written, and moves on to the next node after any failure."""

    def __init__(self, urls, prefix, accept, start):
        super().__init__(daemon=True)
        self.urls, self.prefix, self.accept, self.next = urls, prefix, accept, start
        self.state, self.began, self.events, self.finished = [], start, [], False
        self.start()

    def take(self, line):
        assert line["next"] >= self.next, line
        if line.get("initial"):
            self.state += line["events"]
            self.began = line["next"]
        else:
            assert all(self.next <= e["version"] < line["next"] for e in line.get("events", [])), line
            self.events += line.get("events", [])
        self.next = line["next"]
        self.finished = any(e["key"] == self.prefix + "end" for e in line.get("events", []))

    def follow(self, url):
        self.state = self.state if self.next else []
        response = send(url, "GET", "/watch?prefix=%s&from=%d" % (self.prefix, self.next), accept=self.accept)
        assert response.status in (200, 503, 504), response.read()
        if response.status != 200:
            raise ConnectionError
        for text in response:
            if not text.endswith(b"\n") or text.count(b"{") != text.count(b"}"):
                raise ConnectionError  # The line is cut.
            self.take(json.loads(text))
            if self.finished:
                return

    def run(self):
        while not self.finished:
            try:
                self.follow(self.urls[0])
            except BROKEN:
                self.urls = self.urls[1:] + self.urls[:1]
                time.sleep(0.05)


def write(urls, acknowledged, stop):
    while not stop.is_set():
        keys = random.sample(["c/%d/%d" % (a, b) for a in range(3) for b in range(8)], random.choice([1, 1, 5]))
        ops = [{"op": "put", "key": k, "value": str(random.random())} for k in keys[:3]]
        ops += [{"op": "delete", "key": k} for k in keys[3:]]
        try:
            response = send(random.choice(urls), "POST", "/batch?timeout=1s", json.dumps({"ops": ops}))
            if response.status == 200:
                version = json.loads(response.read())["version"]
                acknowledged += [(version, op["key"], op["value"]) for op in ops[:3]]
        except BROKEN:
            pass
        time.sleep(0.01)


def state_before(events, version):
    state = {e["key"]: e for e in events if e["version"] < version}
    return [e for _, e in sorted(state.items()) if e["op"] == "put"]


def churn(*urls):
    """Writes and watches until standard input ends. Each line of it adds watchers that begin with the state."""
    urls, acknowledged, stop = list(urls), [], threading.Event()
    start = call(urls[0], "GET", "/watch?wait=0s")["next"]
    turns = [urls[i:] + urls[:i] for i in range(len(urls))]
    followers = [Follower(turn, "c/", LINES, start) for turn in turns]
    followers += [Follower(turn, "c/%d/" % i, POLL, start) for i, turn in enumerate(turns)]
    writer = threading.Thread(target=write, args=(urls, acknowledged, stop), daemon=True)
    writer.start()
    for _ in sys.stdin:
        followers += [Follower(random.choice(turns), p, a, 0) for p, a in (("c/", LINES), ("c/1/", POLL))]
    stop.set()
    writer.join()
    last = batch(urls[0], ["c/0/end", "c/1/end", "c/2/end", "c/end"], "")
    for follower in followers:
        follower.join(60)
        assert follower.finished

    events = followers[0].events
    order = [(e["version"], e["key"]) for e in events]
    assert order == sorted(set(order))
    assert len(acknowledged) > 20 and set(acknowledged) <= {(e["version"], e["key"], e.get("value")) for e in events}
    for follower in followers:
        own = [e for e in events if e["key"].startswith(follower.prefix)]
        assert follower.state == state_before(own, follower.began), follower.prefix
        assert follower.events == [e for e in own if e["version"] >= follower.began], follower.prefix
    for url in urls:
        history = lines_until(send(url, "GET", "/watch?prefix=c/&from=%d" % start, accept=LINES), last)
        assert [e for line in history for e in line["events"]] == events, url


if __name__ == "__main__":
    {"stalled": stalled, "cut": cut, "churn": churn}[sys.argv[1]](*sys.argv[2:])
