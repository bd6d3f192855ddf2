#!/usr/bin/python3 -B
"""Sends the same calls to a real etcd, which it starts, and to an empty store; replies and errors must be equal.

Without --exact, the store's revisions may have gaps, and may grow while no key changes; see revisions.py.
Each call goes to a random member of --grpc. If there are several, each must also serve JSON at its address.
To repeat one random walk, use --seed 7 --seeds 1 --only 'grpc: seed' --verbose.
"""
from __future__ import annotations

import argparse
import http.client
import shutil
import sys
from typing import Callable, Iterator

from dice import Dice
from edges import EDGES, SPELLINGS, Calls
from messages import A, ALL, Differs, Json
from pair import Pair
from scenarios import OVER_GRPC, OVER_JSON
from side import Side, real_etcd


def cases(seeds: range, steps: int) -> Iterator[tuple[str, int, Callable[[Pair], object]]]:
    def listed(calls: Calls, send: Callable[..., Json]) -> Callable[[Pair], object]:
        return lambda pair: [send(pair, path, request) for path, request in calls]

    def walk(seed: int, gateway: bool) -> Callable[[Pair], None]:
        def run(pair: Pair) -> None:
            dice = Dice(pair, seed)
            for _ in range(steps):
                dice.step(pair.post if gateway else pair.call)
        return run

    yield from ((f"grpc: {name}", 0, listed(calls, Pair.call)) for name, calls in EDGES.items())
    yield from ((f"grpc: {f.__name__}", 0, f) for f in OVER_GRPC)
    yield from ((f"grpc: seed {seed}", seed, walk(seed, False)) for seed in seeds)
    yield from ((f"json: {name}", 0, listed(calls, Pair.post)) for name, calls in (EDGES | SPELLINGS).items())
    yield "json: no Content-Type", 0, lambda pair: pair.post("kv/put", {"key": A}, {})
    yield from ((f"json: {f.__name__}", 0, f) for f in OVER_JSON)
    yield from ((f"json: seed {seed}", seed, walk(seed, True)) for seed in seeds[:2])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--grpc", required=True, metavar="HOST:PORT[,...]")
    parser.add_argument("--http", required=True, metavar="URL")
    parser.add_argument("--reference", default="etcd", metavar="PROGRAM", help="the etcd to compare with")
    parser.add_argument("--exact", action="store_true", help="demand etcd's revisions, of a store that is new")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--steps", type=int, default=300)
    parser.add_argument("--only", default="", help="run the cases with this in their name")
    parser.add_argument("--verbose", action="store_true", help="print every request as the store gets it")
    args = parser.parse_args()
    chosen = [case for case in cases(range(args.seed, args.seed + args.seeds), args.steps) if args.only in case[0]]
    if not shutil.which(args.reference):
        print(f"FAILED {args.reference} is not on PATH; see tests/etcd/README.md\n0 of {len(chosen)}")
        return 69
    store = Side(args.grpc, args.http)
    found = store.call("kv/range", ALL | {"count_only": True})
    if set(found) != {"header"}:
        print(f"FAILED the store must answer and be empty: {found}\n0 of {len(chosen)}")
        return 1
    passed = 0
    with real_etcd(args.reference) as etcd:
        for name, seed, run in chosen:
            pair = None
            try:
                pair = Pair(etcd, store, seed, args.verbose, args.exact)
                run(pair)
                pair.finish()
                passed += 1
            except (Differs, OSError, ValueError, LookupError, http.client.HTTPException) as error:
                why = error if isinstance(error, Differs) else f"{error!r:.300}"
                print(f"FAILED {name}\n  at {pair.last if pair else 'the start'}\n  {why}", flush=True)
            for stream in pair.streams if pair else ():
                stream.close()
    store.wipe()
    print(f"{passed} of {len(chosen)}")
    return 0 if chosen and passed == len(chosen) else 1


if __name__ == "__main__":
    sys.exit(main())
