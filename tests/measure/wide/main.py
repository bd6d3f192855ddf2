"""Times each feature through each interface beside etcd and Redis, and prints the ratios, worst first.

SEED chooses the keys, the values and the sizes, and is drawn if it is not given. KEYS is about the size of the large
store, ROUNDS the number of turns that each store takes, and ROWS a regular expression that selects rows by their names.
tests/measure/README.md describes the method.
"""

import os
import random
import re
import statistics
import sys
import tempfile
from pathlib import Path

import cold
import indexes
import latency
import tools
from rows import Inputs, Row, groups
from stores import Stores
from temporary import TEMPORARY_GROUPS
from sync_rows import sync_groups


def measure(row: Row, stores: Stores, rounds: int) -> dict[str, float]:
    """Returns the median cost of one operation in each store, in seconds."""
    costs: dict[str, list[float]] = {name: [] for name in row.works}
    for _ in range(rounds if row.repeats else 1):
        for name, work in row.works.items():
            costs[name].append(stores[name].cost(work, row.counts))
    return {name: statistics.median(values) for name, values in costs.items()}


def ratio(costs: dict[str, float]) -> float:
    return min(cost for name, cost in costs.items() if name != "raftkv") / costs["raftkv"]


def shown(seconds: float | None) -> str:
    if seconds is None:
        return ""
    return f"{seconds * 1e6:.0f} us" if seconds < 1e-3 else f"{seconds * 1e3:.1f} ms"


def line(row: Row, costs: dict[str, float]) -> str:
    cells = "".join(f"{shown(costs.get(name)):>12}" for name in ("raftkv", "etcd", "redis"))
    to_etcd = f"{costs['etcd'] / costs['raftkv']:.2f}" if "etcd" in costs else ""
    return f"{ratio(costs):6.2f}{to_etcd:>8}{cells}  {row.counts:8}{row.name}"


def main() -> None:
    seed = int(os.environ.get("SEED") or random.randrange(1_000_000))
    wanted = re.compile(os.environ.get("ROWS", ""))
    results = []
    with tempfile.TemporaryDirectory(prefix="raftkv-wide.") as folder:
        inputs = Inputs(random.Random(seed), Path(folder))
        keys = int(os.environ.get("KEYS") or 200_000)
        further = [group for module in (latency, indexes, tools, cold) for group in module.groups(inputs, keys)]
        for group in TEMPORARY_GROUPS + groups(inputs, keys) + sync_groups(inputs) + further:
            with Stores(Path(folder), group.members, group.tls) as stores:
                for row in group.rows(stores):
                    if wanted.search(row.name):
                        row.prepare()
                        results.append((row, measure(row, stores, int(os.environ.get("ROUNDS") or 3))))
                        print(line(*results[-1]), file=sys.stderr)
    if not results:
        sys.exit("bench-wide: ROWS selects no row")
    print(f"\nseed {seed}; a ratio is the peer's cost divided by RaftKV's")
    print(f"{'best':>6}{'etcd':>8}{'RaftKV':>12}{'etcd':>12}{'Redis':>12}  {'counts':8}work")
    for row, costs in sorted(results, key=lambda result: ratio(result[1])):
        print(line(row, costs))


if __name__ == "__main__":
    main()
