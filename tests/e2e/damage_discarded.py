"""Damages a page that holds no live data: damage_discarded.py FILE KIND. KIND is one of the functions below."""
import pathlib
import sqlite3
import sys

PAGE = 4096
path = pathlib.Path(sys.argv[1])
data = bytearray(path.read_bytes())


def number(page, at, size=4):
    return int.from_bytes(data[(page - 1) * PAGE + at:][:size], "big")


def root(table):
    with sqlite3.connect(f"file:{path}?immutable=1", uri=True) as db:
        return db.execute("SELECT rootpage FROM sqlite_master WHERE name=?", (table,)).fetchone()[0]


def value():
    return data.index(b"OBSOLETE" * 20) // PAGE + 1


def events():
    return root("history")


def starts():
    return root("history_starts")


def landmarks():
    return root("landmarks")


def trunk():
    return number(1, 32)


def leaf():
    assert number(trunk(), 4) > 0
    return number(trunk(), 8)


damaged = globals()[sys.argv[2]]()
assert damaged > 0
data[(damaged - 1) * PAGE + 2000] ^= 1
path.write_bytes(data)
