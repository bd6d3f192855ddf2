"""Loads libraftkv, and declares the functions and constants of raftkv.h that the package uses."""

import ctypes
import enum
import os
from typing import Any

SONAME = "libraftkv.so.0"
FOREVER = 2**64 - 1
OK, END, NOT_FOUND, UNKNOWN_OUTCOME, COMPACTED, TIMED_OUT = 0, 1, 2, 5, 15, 20


class Option(enum.IntEnum):
    IF_VERSION = 1
    TTL_MS = 2
    LEASE = 3
    AT = 4
    LIMIT = 5
    PAGE_SIZE = 6
    FROM = 7
    REVERSE = 8
    KEYS_ONLY = 9
    SNAPSHOT = 10
    PREFIX = 11
    PREVIOUS = 12
    START = 13
    END = 14
    EQ = 15
    GT = 16
    GTE = 17
    LT = 18
    LTE = 19
    ORIGIN = 20


# A signature has the letter of the result, a colon, and the letters of the arguments.
TYPES: dict[str, Any] = {
    "v": None,
    "i": ctypes.c_int,
    "w": ctypes.c_uint32,
    "l": ctypes.c_int64,
    "u": ctypes.c_uint64,
    "z": ctypes.c_size_t,
    "s": ctypes.c_char_p,
    "p": ctypes.c_void_p,
}

# The functions that can wait. They release the interpreter's lock, so other threads run meanwhile.
WAITING = {
    "add": "i:pszlpp",
    "configure": "i:pss",
    "delete": "i:pszpp",
    "follow_free": "v:p",
    "follow_next": "i:pu",
    "follow_open": "i:pszpp",
    "free": "v:p",
    "get": "i:pszpp",
    "iter_next": "i:pp",
    "lease_grant": "i:pup",
    "lease_grant_for": "i:pszup",
    "lease_renew": "i:pu",
    "lease_revoke": "i:pu",
    "lock_acquire": "i:pszszuup",
    "lock_free": "v:p",
    "lock_release": "i:p",
    "lookup": "i:pspp",
    "put": "i:pszszpp",
    "register": "i:pszszup",
    "registration_free": "v:p",
    "registration_release": "i:p",
    "scan": "i:pszpp",
    "set_consistency": "i:ps",
    "set_password": "i:pss",
    "set_password_file": "i:pss",
    "set_timeout": "i:pw",
    "set_tls": "i:psss",
    "set_token": "i:ps",
    "set_token_file": "i:ps",
    "txn_commit": "i:pppp",
    "watch_free": "v:p",
    "watch_next": "i:pup",
    "watch_open": "i:pszpp",
}

# The functions that keep the interpreter's lock. Beside a busy thread, each call would otherwise wait 5 ms to get it
# back.
QUICK = {
    "copy": "p:p",
    "event_item": "p:p",
    "event_previous": "p:p",
    "event_type": "i:p",
    "follow_change": "i:pzpp",
    "follow_interrupt": "v:p",
    "follow_message": "s:p",
    "follow_version": "u:p",
    "interrupt": "v:p",
    "item_created": "u:p",
    "item_free": "v:p",
    "item_key": "p:pp",
    "item_lease": "u:p",
    "item_timestamp_ms": "u:p",
    "item_value": "p:pp",
    "item_version": "u:p",
    "iter_free": "v:p",
    "library_version": "s:",
    "lock_check": "i:pp",
    "lock_fd": "i:p",
    "lock_message": "s:p",
    "lock_token": "u:p",
    "message": "s:p",
    "new": "p:",
    "options_fence": "i:pszu",
    "options_free": "v:p",
    "options_new": "p:",
    "options_set": "i:piu",
    "options_set_bytes": "i:pisz",
    "registration_check": "i:p",
    "registration_message": "s:p",
    "result_free": "v:p",
    "result_item": "i:pzp",
    "result_succeeded": "i:p",
    "result_version": "u:p",
    "set_stop_check": "p:p",
    "txn_add": "i:pszl",
    "txn_delete": "i:psz",
    "txn_else": "i:p",
    "txn_free": "v:p",
    "txn_get": "i:psz",
    "txn_if_present": "i:psz",
    "txn_if_value": "i:pszsz",
    "txn_if_version": "i:pszu",
    "txn_new": "p:",
    "txn_put": "i:pszszp",
    "watch_interrupt": "v:p",
    "watch_message": "s:p",
    "watch_origin": "s:p",
    "watch_position": "u:p",
}


class Library:
    """The functions of libraftkv, without the prefix of their names."""

    def __init__(self) -> None:
        # `make install` puts a link here, because the loader may not search its folder for libraries.
        beside = os.path.join(os.path.dirname(__file__), SONAME)
        path = beside if os.path.exists(beside) else SONAME
        for library, signatures in (ctypes.CDLL(path), WAITING), (ctypes.PyDLL(path), QUICK):
            for name, letters in signatures.items():
                function = getattr(library, "raftkv_" + name)
                function.restype = TYPES[letters[0]]
                function.argtypes = [TYPES[letter] for letter in letters[2:]]
                setattr(self, name, function)

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"raftkv_{name} is not declared")


try:
    lib = Library()
except (OSError, AttributeError) as cause:
    raise ImportError(f"raftkv needs the {SONAME} of its own release or a later one: {cause}") from cause

VERSION: str = lib.library_version().decode()
