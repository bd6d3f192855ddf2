"""Damages each kind of file at random places: damage.py BIN PORT SEED ROUNDS. Works in the current directory.

Every read must then be right or refused.
"""
import collections
import contextlib
import http.client
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time

programs, port, chance, rounds = sys.argv[1], sys.argv[2], random.Random(sys.argv[3]), int(sys.argv[4])
SIZES = [10, 900, 3000] * 8 + [30000] * 6
VALUES = [chance.randbytes(size) for size in SIZES * 2]
REFUSED = object()


def ask(method, path, body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=60)) as connection:
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            return {200: response.read(), 404: None}.get(response.status, REFUSED)
        except (ConnectionError, http.client.HTTPException):
            return REFUSED


@contextlib.contextmanager
def node(directory, end=signal.SIGKILL):
    with open("log", "w") as log, subprocess.Popen(
            [programs + "/raftkv-node", "--node-id", "n", "--port", port, "--data-dir", directory], stderr=log) as run:
        try:
            deadline = time.monotonic() + 60
            while run.poll() is None and ask("GET", "/readyz") is REFUSED:
                assert time.monotonic() < deadline, pathlib.Path("log").read_text()
                time.sleep(0.01)
            yield
        finally:
            run.send_signal(end)
    assert run.returncode >= 0 or run.returncode == -end, pathlib.Path("log").read_text()


def status_of(program, *arguments):
    return subprocess.run([f"{programs}/{program}", *arguments], capture_output=True, check=False).returncode


def put(numbers):
    assert all(ask("PUT", f"/kv/{i}", VALUES[i]) is not REFUSED for i in numbers)


def make_originals():
    with node("killed", signal.SIGTERM):
        put(range(len(SIZES)))
    with node("killed"):
        put(range(len(SIZES), len(VALUES)))
        pathlib.Path("saved").mkdir()
        assert status_of("raftkv-ctl", "--endpoints", "127.0.0.1:" + port, "backup", "saved/backup.db") == 0
    shutil.copytree("killed", "stopped", ignore=shutil.ignore_patterns("*.ballast"))
    with node("stopped", signal.SIGTERM):
        assert ask("GET", "/kv/0?raw") == VALUES[0]


def damage(file, how):
    data = bytearray(file.read_bytes())
    length = chance.randint(1, min(chance.choice([100, 4096, len(data)]), len(data)))
    at = chance.randint(0, len(data) - length) if how == "overwrite" else len(data) - length * (how == "truncate")
    data[at:at + length] = b"" if how == "truncate" else chance.choice([bytes, chance.randbytes])(length)
    file.write_bytes(data)
    return f"{how} {length} bytes at {at}"


def outcome(original, name, how):
    for directory in "copy", "restored":
        shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(original, "copy", ignore=shutil.ignore_patterns("*.ballast"))
    what = damage(pathlib.Path("copy", name), how) if how else "nothing"
    if original == "saved" and status_of("raftkv-node", "restore", "copy/" + name, "--data-dir", "restored") > 0:
        return "refused"
    with node("restored" if original == "saved" else "copy"):
        read = [ask("GET", f"/kv/{i}?raw") for i in range(len(VALUES))]
    assert all(got in (value, REFUSED) for got, value in zip(read, VALUES)), (original, name, what)
    return "refused" if REFUSED in read else "right"


make_originals()
outcomes = collections.Counter()
for original in "stopped", "killed", "saved":
    names = sorted(file.name for file in pathlib.Path(original).glob("*.db*") if file.stat().st_size > 0)
    assert outcome(original, names[0], None) == "right"
    outcomes.update((original, name, outcome(original, name, how))
                    for name in names for how in ("truncate", "extend", "overwrite") * rounds)
print(outcomes)
assert len({name for _, name, _ in outcomes}) == 7 and any(result == "refused" for _, _, result in outcomes)
