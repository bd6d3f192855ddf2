"""Prints a history for `raftkv-check history`, from threads that share one client, until it gets SIGTERM.

One more thread moves a unit between two keys under a lock, and a follower must never show a part of such a move.
"""

import contextlib
import itertools
import json
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import raftkv

THREADS, KEYS, PAUSE = 4, 3, 0.005
numbers = itertools.count(1)
output = threading.Lock()
over = threading.Event()


def record(**event: object) -> None:
    with output:
        print(json.dumps({**event, "time": time.monotonic_ns()}), flush=True)


def perform(kv: raftkv.Client, op: str, key: str, value: str, expect: str | None) -> dict[str, object]:
    match op:
        case "get":
            item = kv.get(key)
            return {"value": item and item.text}
        case "put":
            kv.put(key, value)
        case "delete":
            return {"deleted": kv.delete(key)}
        case "cas":
            txn = kv.txn().if_absent(key) if expect is None else kv.txn().if_value(key, expect)
            txn.put(key, value).commit()
    return {}


def operate(kv: raftkv.Client) -> None:
    process = next(numbers)
    seen: dict[str, str | None] = {}
    while not over.wait(PAUSE):
        op = random.choice(["get", "get", "put", "cas", "delete"])
        key, value = f"k{random.randrange(KEYS)}", str(next(numbers))
        fields = {"put": {"value": value}, "cas": {"value": value, "expect": seen.get(key)}}.get(op, {})
        record(process=process, type="invoke", op=op, key=key, **fields)
        try:
            result = perform(kv, op, key, value, seen.get(key))
        except raftkv.UnknownOutcomeError:
            record(process=process, type="info", op=op)
            process = next(numbers)
        except (raftkv.UnavailableError, raftkv.ConditionFailedError):
            record(process=process, type="fail", op=op)
        else:
            record(process=process, type="ok", op=op, **result)
            seen[key] = result.get("value", fields.get("value"))


def move(kv: raftkv.Client) -> None:
    passing = raftkv.UnknownOutcomeError, raftkv.UnavailableError, raftkv.LockLostError, raftkv.TimedOutError
    while not over.wait(10 * PAUSE):
        with contextlib.suppress(*passing), kv.lock("mover", ttl=2, wait=1) as lock:
            lock.txn().add("sum/a", 1).add("sum/b", -1).commit()


def main() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with raftkv.connect() as patient, raftkv.connect(timeout=0.4) as kv, ThreadPoolExecutor(THREADS + 1) as pool:
        states: list[raftkv.State] = []
        follower = patient.follow("sum/", on_change=states.append)
        work = [pool.submit(move, kv), *(pool.submit(operate, kv) for _ in range(THREADS))]
        signal.sigwait([signal.SIGTERM])
        signal.alarm(60)  # ends the process if the rest hangs
        over.set()
        for thread in work:
            thread.result()
        last = patient.txn().add("sum/a", 1).add("sum/b", -1).commit().version
        next(state for state in follower if state.version >= last)
    assert len(states) > 2, "the follower has seen no move"
    assert all(sum(int(item.text) for item in state.values()) == 0 for state in states), "a part of a move was seen"
    assert all(a.version < b.version for a, b in itertools.pairwise(states)), "the follower went back"


if __name__ == "__main__":
    main()
