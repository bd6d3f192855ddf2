"""Folders, times, diff and revert on two shards, against a model. Arguments: the URL of each shard."""
import base64
import datetime
import json
import os
import random
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

URLS = sys.argv[1:]
SEED = int(os.environ.get("RAFTKV_SEED", "1"))
PIECES = [b"a", b"m", b"/", b"/", b"0", b".", b"\xff", b"\n"]
rng = random.Random(SEED)
print(f"RAFTKV_SEED={SEED}")


def call(method, path, body=None, **query):
    url = f"{rng.choice(URLS)}{path}?{urllib.parse.urlencode(query)}"
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, method=method)) as reply:
            return json.load(reply)
    except urllib.error.HTTPError as error:
        sys.exit(f"{method} {url}: {error.read()}")


def ctl(*arguments):
    return subprocess.run(["raftkv-ctl", "--endpoints", rng.choice(URLS), *arguments], capture_output=True, check=False)


def field(item, name):
    return item[name].encode() if name in item else base64.b64decode(item[name + "_base64"])


def random_key(most):
    return rng.choice([b"a", b"m", b"m/"]) + b"".join(rng.choices(PIECES, k=rng.randint(0, most)))


def scan(**query):
    items, page = [], call("GET", "/kv", **query)
    while page["next"]:
        items += page["items"]
        page = call("GET", "/kv", cursor=page["next"], **query)
    return items + page["items"]


def change(state):
    for _ in range(60):
        key = rng.choice(sorted(state)) if state and rng.random() < 0.5 else random_key(4)
        if rng.random() < 0.3:
            call("DELETE", "/debug/kv", key=key)
            state.pop(key, None)
        else:
            state[key] = rng.randbytes(rng.randint(0, 3))
            call("PUT", "/debug/kv", state[key], key=key)


def moment():
    """Returns a time that lies after all writes so far, and before the next."""
    first = time.time_ns() // 10**6
    time.sleep(0.02)  # the clock itself is awaited
    when = datetime.datetime.fromtimestamp((first + 10) / 1000, datetime.timezone(datetime.timedelta(hours=-3)))
    return when.isoformat(timespec="milliseconds")


def level(state, prefix, start, end):
    rows = {}
    for key in sorted(state):
        if key.startswith(prefix) and key >= start and (not end or key < end):
            name, slash, _ = key[len(prefix):].partition(b"/")
            rows[prefix + name + slash] = None if slash else state[key]
    return list(rows.items())


def check_levels(state, **at):
    for _ in range(25):
        prefix = rng.choice([b"", b"m", b"m/", random_key(1)])
        start, end = (random_key(2) if rng.random() < 0.25 else b"" for _ in range(2))
        query = dict(prefix=prefix, start=start, end=end, delimiter="/", limit=rng.choice([1, 2, 3, 1000]), **at)
        got = [(field(i, "key"), None if i.get("folder") else field(i, "value")) for i in scan(**query)]
        assert got == level(state, prefix, start, end), (query, got)


def check_diff(old, new, when, prefix):
    result = ctl("diff", "-o", "json", "--prefix", prefix, "--from", when)
    sides = [(line["from"], line["to"]) for line in map(json.loads, result.stdout.splitlines())]
    got = [(field(a or b, "key"), a and field(a, "value"), b and field(b, "value")) for a, b in sides]
    want = [(k, old.get(k), new.get(k)) for k in sorted(old | new) if k.startswith(prefix) and old.get(k) != new.get(k)]
    assert got == want and result.returncode == bool(want), result


def main():
    state, pasts = {}, []
    for _ in range(5):
        change(state)
        pasts.append((moment(), dict(state)))
        change(state)
        when, old = rng.choice(pasts)
        check_levels(state)
        check_levels(old, at=when)
        assert call("GET", "/kv", count="1", at=when)["count"] == len(old)
        prefix = rng.choice([b"", b"m", b"m/", b"a"])
        check_diff(old, state, when, prefix)
        result = ctl("revert", *(["--prefix", prefix] if prefix else ["--all"]), "--to", when)
        assert result.returncode == 0, result
        state = {k: v for k, v in state.items() if not k.startswith(prefix)}
        state |= {k: v for k, v in old.items() if k.startswith(prefix)}
        assert {field(i, "key"): field(i, "value") for i in scan()} == state
        check_diff(old, state, when, prefix)


main()
