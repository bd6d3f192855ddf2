"""Damages each page of a store in turn, and salvages it: salvage.py BIN PORT FORMAT SEED COUNT.

What is saved and what is listed must together be the original. COUNT cases are sampled, or all if it is 0. Works in
the current directory. $KV_SQL is the tool kv-sql, and $MAKER the raftkv-node that writes the original.
"""
import contextlib
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time

programs, port, data_format = sys.argv[1], sys.argv[2], int(sys.argv[3])
chance, count = random.Random(sys.argv[4]), int(sys.argv[5])
PAGE = 4096
SIZES = [10, 300, 300, 900, 300, 9000]
COMPLETE, INCOMPLETE = 0, 3


def ask(method, path, body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=60)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        assert response.status < 300, (path, response.read())
        return response.read()


def run(program, *arguments):
    return subprocess.run([f"{programs}/{program}", *arguments], capture_output=True, text=True, check=False)


def ctl(*arguments):
    result = run("raftkv-ctl", "--endpoints", f"127.0.0.1:{port}", *arguments)
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


@contextlib.contextmanager
def node(directory, *flags, end=signal.SIGKILL, program=programs + "/raftkv-node"):
    command = [program, "--node-id", "n", "--port", port, "--data-dir", directory, *flags]
    with open("log", "w") as log, subprocess.Popen(command, stderr=log) as process:
        try:
            while True:
                assert process.poll() is None, pathlib.Path("log").read_text()
                with contextlib.suppress(ConnectionError, AssertionError):
                    ask("GET", "/readyz")
                    break
                time.sleep(0.005)
            yield
        finally:
            process.send_signal(end)


def items():
    page = json.loads(ask("GET", "/kv?limit=10000"))
    assert page["next"] is None
    return {item["key"]: (item["value"], item["version"], item.get("lease")) for item in page["items"]}


def put(key, size, query=""):
    ask("PUT", f"/kv/{key}{query}", json.dumps({"f": key[-3:], "pad": chance.randbytes(size // 2).hex()}))


def make_originals():
    """A restore gives the store a log that cannot replace its state."""
    maker, flags = os.environ["MAKER"], ("--data-format", str(data_format))
    with node("first", *flags, end=signal.SIGTERM, program=maker):
        put("seed", 10)
    if data_format == 2:  # as releases up to 0.2.0 have made it, without a pointer map
        subprocess.run([os.environ["KV_SQL"], "first/kv.1.db", "PRAGMA auto_vacuum=NONE; VACUUM"], check=True)
    subprocess.run([maker, "restore", "--data-dir", "killed", "first/kv.1.db"], capture_output=True, check=True)
    with node("killed", *flags, end=signal.SIGTERM, program=maker):
        if data_format > 2:
            ctl("index", "create", "by_f", "--prefix", "k/0", "--path", "/f")
        for i in [*range(150), *range(0, 150, 7)]:
            put(f"k/{i:03}" + "-" * (1200 if i % 50 == 9 else 0), SIZES[i % 6 if i < 30 else i % 3],
                "?ttl=1h" if data_format > 2 and i % 10 == 0 else "")
        for i in range(60, 90):
            ask("DELETE", f"/kv/k/{i:03}")
        before = items()
    shutil.copytree("killed", "stopped")
    with node("killed", *flags, program=maker):
        for i in range(12):
            put(f"late/{i:02}", 3000)
        return before, items()


def covers(dropped, key):
    return any(d.get("key") == key or (d["kind"] == "keys" and d.get("after", "") < key < d.get("before", "\x7f"))
               for d in dropped)


def salvage(original, expected, name, damage):
    """Returns the exit status and the keys that were lost."""
    for old in ("damaged", "new"):
        shutil.rmtree(old, ignore_errors=True)
    pathlib.Path("list.json").unlink(missing_ok=True)
    shutil.copytree(original, "damaged")
    path = pathlib.Path("damaged", name)
    data = damage(bytearray(path.read_bytes()))
    if data is None:
        path.unlink()
    else:
        path.write_bytes(data)
    result = run("raftkv-check", "recover", "--salvage", "--without-auth", "--json", "list.json", "--write", "new",
                 "damaged")
    assert result.returncode in (COMPLETE, INCOMPLETE), result.stdout + result.stderr
    report = json.loads(pathlib.Path("list.json").read_text())
    dropped = report["dropped"]
    assert report["complete"] == (result.returncode == COMPLETE), result.stdout
    check = run("raftkv-check", "data", "new")
    assert check.returncode == 0, check.stdout
    with node("new"):
        saved = items()
        listed = json.loads(ask("GET", "/leases"))["leases"] if data_format > 2 else ()
    leases = {str(lease["lease"]) for lease in listed}
    assert all(expected.get(key) == item for key, item in saved.items()), result.stdout
    assert all(item[2] is None or str(item[2]) in leases for item in saved.values()), result.stdout
    lost = expected.keys() - saved.keys()
    log_is_lost = any(d["kind"] == "entries" or "only in the log" in d.get("what", "") for d in dropped)
    assert all(covers(dropped, key) or (log_is_lost and key.startswith("late/")) for key in lost), (lost, result.stdout)
    assert not any(covers(dropped, key) for key in saved if not key.startswith("late/")), result.stdout
    assert not lost or result.returncode == INCOMPLETE, result.stdout
    for total in (d["keys"] for d in dropped if d["kind"] == "count"):
        assert total + sum(d["kind"] == "key" for d in dropped) == len(lost), result.stdout
    return result.returncode, lost


def zero(*pages):
    def damage(data):
        for page in pages:
            data[page * PAGE:(page + 1) * PAGE] = bytes(len(data[page * PAGE:(page + 1) * PAGE]))
        return data
    return damage


def flip(at):
    def damage(data):
        data[at] ^= 1 << at % 8
        return data
    return damage


def cases(before, after):
    """Yields a description, the arguments of salvage, and the most keys that may be lost."""
    state = pathlib.Path("stopped/kv.2.db").read_bytes()
    for page in range(len(state) // PAGE):
        # Only the rows of an interior page are lost with it, and page 1 has none.
        most = 0 if page == 0 else state[page * PAGE + 4] if state[page * PAGE] in (2, 5) else 100
        yield f"page {page + 1} is zero", ("stopped", before, "kv.2.db", zero(page)), most
        if page % 4 == 0:
            yield f"a bit of page {page + 1}", ("stopped", before, "kv.2.db", flip(page * PAGE + page % 64)), None
        if page > 3 and page % 8 == 0:
            yield f"cut in page {page + 1}", ("stopped", before, "kv.2.db", lambda d, p=page: d[:p * PAGE + 99]), 999
            yield f"page {page + 1} of a killed node", ("killed", after, "kv.2.db", zero(page)), 100
    for name in ("raft.db", "raft.db-wal"):
        size = pathlib.Path("killed", name).stat().st_size
        yield f"{name} is lost", ("killed", after, name, lambda _: None), 12
        for page in range(0, size // PAGE, 1 + size // PAGE // 24):
            yield f"block {page} of {name} is zero", ("killed", after, name, zero(page)), 12
            at = page * PAGE + chance.randrange(PAGE)
            yield f"a bit in byte {at} of {name}", ("killed", after, name, flip(at)), 12
            yield f"{name} is cut in block {page}", ("killed", after, name, lambda d, p=page: d[:p * PAGE + 99]), 12


def main():
    everything = list(cases(*make_originals()))
    for what, arguments, most in chance.sample(everything, count) if count else everything:
        print(what, end=": ", flush=True)
        status, lost = salvage(*arguments)
        print(f"status {status}, {len(lost)} keys lost")
        assert status == COMPLETE if most is None else len(lost) <= most


main()
