"""Reads the JSON lines of bench_peers.sh, and derives the tables that the terminal and the page show."""

import json
import math
import statistics
from collections.abc import Callable
from dataclasses import dataclass, fields
from pathlib import Path

ROUND_STEAL_MAX, MEASUREMENT_STEAL_MAX = 0.05, 0.10
MEASUREMENT_OTHER_MAX = 0.15  # The kernel's threads work for the servers too, so this is more lenient.
STEAL_RULE = (f"A round does not count if the hypervisor stole more than {ROUND_STEAL_MAX:.0%} of the CPU time during "
              f"its measurements, or more than {MEASUREMENT_STEAL_MAX:.0%} during one of them, or if other programs "
              f"and kernel threads used more than {MEASUREMENT_OTHER_MAX:.0%} during one of them.")
OURS, THREADED, LIMIT = "raftkv", "raftkv I/O thread", "limit"
NAMES = {OURS: "RaftKV", "raftkv HTTP": "RaftKV, HTTP", THREADED: "RaftKV, one I/O thread", "redis": "Redis",
         LIMIT: "the limit"}
WORKS = {
    "get 1x64": "GET, one node",
    "put 1x64": "PUT, one node",
    "get 3x64": "linearizable GET, three nodes",
    "put 3x64": "PUT, three nodes",
    "large put 3x64": "PUT, three nodes, 2,000,000 keys",
    "paced put 3x64": "PUT, three nodes, 2,000 a second",
    "lease get 3x64": "GET with a read lease, three nodes",
    "put 1x1": "PUT, one node, 1 connection",
    "put 3x1": "PUT, three nodes, 1 connection",
    "put 3x256": "PUT, three nodes, 256 connections",
    "batches of 100 1x64": "batches of 100 PUTs, one node",
}
RATIO_TARGETS = [("put 1x64", "redis", 1), ("get 1x64", "redis", 1.35), ("put 3x64", LIMIT, 0.45),
                 ("put 3x64", "etcd", 5), ("get 3x64", "etcd", 4.5)]
PUT_P99_TARGET = 3  # times the median
KUBERNETES_TARGETS = {  # the largest ratios to etcd
    "pod_update.cpu_us": 0.4, "node_lease.cpu_us": 0.22, "paced.cpu_us": 0.6,
    "pod_update.file_bytes": 0.9, "node_lease.file_bytes": 0.9, "paced.file_bytes": 0.9,
    "pod_update.peer_bytes": 0.8, "node_lease.peer_bytes": 1, "paced.peer_bytes": 1,
    "list.cpu_us": 0.15, "count.cpu_us": 0.1, "resume_quiet.cpu_us": 0.8, "keep_alive.cpu_us": 0.6,
    "files.mb": 0.4, "memory.peak_mb": 0.25,
}
IO_THREADS = 4  # the default of a node on eight cores or more


@dataclass
class Run:
    date: str
    mode: str
    seconds: int
    rounds: int
    streams: int
    cpu: str
    cores: int
    kernel: str
    file_system: str
    sync_ms: float
    versions: list[str]


@dataclass
class Measurement:
    round: int
    work: str
    system: str
    requests: int
    seconds: float
    load_cpu_s: float
    servers_cpu_s: float
    threads_cpu_s: dict[str, float]
    peak_kib: int
    ticks: int
    stolen_ticks: int
    other_ticks: int
    p50_ms: float = math.nan
    p99_ms: float = math.nan

    def __post_init__(self) -> None:
        for field in fields(self):
            if field.type in (int, float) and not isinstance(getattr(self, field.name), (int, float)):
                raise ValueError(f"{field.name} is not a number")
        if min(self.requests, self.seconds, self.ticks, self.load_cpu_s) <= 0:
            raise ValueError("requests, seconds, ticks and load_cpu_s must be positive")

    def us_each(self, cpu_s: float) -> float:
        return cpu_s * 1e6 / self.requests

    def rate(self) -> float:
        return self.requests / self.seconds


@dataclass
class KubernetesFigure:
    name: str
    pods: int
    raftkv: float
    etcd: float

    def row(self) -> list[str]:
        ratio = self.raftkv / self.etcd if self.etcd > 0 else math.nan
        target = KUBERNETES_TARGETS.get(self.name)
        verdict = ["", ""] if target is None else [f"at most {target}", "met" if ratio <= target else "missed"]
        return [self.name, *(f"{value:,.{0 if value >= 100 else 3}f}" for value in (self.raftkv, self.etcd)),
                number(ratio, ".2f"), *verdict]


@dataclass
class Spread:
    median: float
    least: float
    most: float

    @staticmethod
    def of(values: list[float]) -> "Spread":
        return Spread(statistics.median(values), min(values), max(values))

    def text(self, form: str) -> str:
        return f"{self.median:{form}} ({self.least:{form}} to {self.most:{form}})"


@dataclass
class Figures:
    """One system under one workload: the medians of the rounds."""
    system: str
    rate: Spread
    p50_ms: float
    p99_ms: float
    servers_us: float
    load_us: float
    peak_mib: float


@dataclass
class Table:
    heads: list[str]
    rows: list[list[str]]


def steal(measurements: list[Measurement]) -> float:
    return sum(m.stolen_ticks for m in measurements) / sum(m.ticks for m in measurements)


def other_work(measurements: list[Measurement]) -> float:
    return max(0, sum(m.other_ticks for m in measurements)) / sum(m.ticks for m in measurements)


def round_counts(measurements: list[Measurement]) -> bool:
    return steal(measurements) <= ROUND_STEAL_MAX and all(
        steal([m]) <= MEASUREMENT_STEAL_MAX and other_work([m]) <= MEASUREMENT_OTHER_MAX for m in measurements)


def title(work: str) -> str:
    return WORKS.get(work, work)


def name(system: str) -> str:
    return NAMES.get(system, system)


def number(value: float, form: str) -> str:
    return "" if math.isnan(value) else format(value, form)


class Results:
    def __init__(self, run: Run, measurements: list[Measurement], kubernetes: list[KubernetesFigure]) -> None:
        self.run, self.all, self.kubernetes = run, measurements, kubernetes
        self.rounds = {n: [m for m in measurements if m.round == n] for n in sorted({m.round for m in measurements})}
        self.counted = [n for n, members in self.rounds.items() if round_counts(members)]
        # If no round counts, the figures of all are shown under a warning, and no target is judged.
        self.shown = [m for m in measurements if m.round in self.counted] or measurements
        self.works = list(dict.fromkeys([work for work in WORKS if self.series(work, OURS)]
                                        + [m.work for m in self.shown]))

    def series(self, work: str, system: str) -> list[Measurement]:
        return [m for m in self.shown if (m.work, m.system) == (work, system)]

    def median(self, work: str, system: str, value: Callable[[Measurement], float]) -> float:
        return statistics.median(map(value, self.series(work, system)))

    def figures_of(self, work: str, system: str) -> Figures:
        return Figures(system, Spread.of([m.rate() for m in self.series(work, system)]),
                       self.median(work, system, lambda m: m.p50_ms), self.median(work, system, lambda m: m.p99_ms),
                       self.median(work, system, lambda m: m.us_each(m.servers_cpu_s)),
                       self.median(work, system, lambda m: m.us_each(m.load_cpu_s)),
                       self.median(work, system, lambda m: m.peak_kib / 1024))

    def figures(self, work: str) -> list[Figures]:
        systems = dict.fromkeys(m.system for m in self.shown if m.work == work and m.system != THREADED)
        return [self.figures_of(work, system) for system in sorted(systems, key=lambda system: system == LIMIT)]

    def ratio(self, work: str, system: str, value: Callable[[Measurement], float] = Measurement.rate,
              of: str = OURS) -> Spread | None:
        """Divides within each round, so that a drift between the rounds cancels out."""
        theirs = {m.round: value(m) for m in self.series(work.removeprefix("lease "), system)}
        ratios = [value(m) / theirs[m.round] for m in self.series(work, of) if theirs.get(m.round, 0) > 0]
        return Spread.of(ratios) if ratios else None

    def verdict(self) -> str:
        stolen = (f"The hypervisor stole {steal(self.all):.1%} of the CPU time in all, and other programs and kernel "
                  f"threads used {other_work(self.all):.1%}.")
        if not self.counted:
            return f"This run does not count, because every round lost too much CPU time. {stolen}"
        dropped = "".join(f" Round {n} does not count and is left out." for n in self.rounds if n not in self.counted)
        return f"Rounds that count: {len(self.counted)} of {len(self.rounds)}. {stolen}{dropped}"

    def share_of_limit(self, work: str, system: str) -> str:
        share = self.ratio(work, LIMIT, of=system)
        return f"{share.median:.2f}" if share else ""

    def figures_table(self) -> Table:
        return Table(["workload", "system", "requests/s", "share of the limit", "P50, ms", "P99, ms", "servers, µs",
                      "load, µs", "peak, MiB"],
                     [[title(work), name(f.system), f"{f.rate.median:,.0f}", self.share_of_limit(work, f.system),
                       number(f.p50_ms, ".2f"), number(f.p99_ms, ".2f"), f"{f.servers_us:.1f}", f"{f.load_us:.1f}",
                       f"{f.peak_mib:.0f}"]
                      for work in self.works for f in self.figures(work)])

    def ratios_table(self) -> Table:
        others = [system for system in dict.fromkeys(m.system for m in self.shown) if system not in (OURS, THREADED)]
        return Table(["workload", "compared with", "ratio (range of the rounds)"],
                     [[title(work), name(system), ratio.text(".2f")]
                      for work in self.works for system in others if (ratio := self.ratio(work, system))])

    def targets_table(self) -> Table:
        table = Table(["figure", "result", "measured (range)", "target"], [])
        if self.run.mode == "grpc":
            return table

        def add(figure: str, met: bool, measured: str, target: str) -> None:
            table.rows.append([figure, "not judged" if not self.counted else "met" if met else "missed", measured,
                               target])

        for work, system, target in RATIO_TARGETS:
            if ratio := self.ratio(work, system):
                add(f"{title(work)}, times {name(system)}", ratio.median >= target, ratio.text(".2f"),
                    f"at least {target}")
        if puts := self.series("put 3x64", OURS):
            p99 = Spread.of([m.p99_ms / m.p50_ms for m in puts])
            add("PUT, three nodes, P99, times the median", p99.median <= PUT_P99_TARGET, p99.text(".2f"),
                f"at most {PUT_P99_TARGET}")
        table.rows.append(["GET at 10 million keys, against 100,000", "not measured", "see scale.sh keys",
                           "at least 0.6"])
        return table

    def kubernetes_table(self) -> Table:
        pods = self.kubernetes[0].pods if self.kubernetes else 0
        return Table([f"{pods:,} pods", "RaftKV", "etcd", "ratio", "target", "result"],
                     [figure.row() for figure in self.kubernetes])

    def calculated_row(self, work: str) -> list[str]:
        series = self.series(work, THREADED)
        threads = {thread: statistics.median(m.us_each(m.threads_cpu_s.get(thread, 0)) for m in series)
                   for thread in sorted({thread for m in series for thread in m.threads_cpu_s})}
        loop, io = threads.pop("loop", 0), threads.pop("raftkv-io", 0)
        total = self.median(work, THREADED, lambda m: m.us_each(m.servers_cpu_s + m.load_cpu_s))
        costs = {"event loop": loop, "I/O threads": io / IO_THREADS, **threads}
        bounds = [max({**costs, "cores": total / cores}.items(), key=lambda cost: cost[1]) for cores in (8, 16)]
        return [title(work), *(f"{round(1e6 / us, -3):,.0f} ({limit})" for limit, us in bounds),
                *(f"{us:.1f}" for us in (loop, io, max(threads.values(), default=0), total))]

    def calculated_table(self) -> Table:
        return Table(["workload", "8 cores, calculated (limit)", "16 cores, calculated (limit)", "event loop, µs",
                      "I/O, µs", "next thread, µs", "all with load, µs"],
                     [self.calculated_row(work) for work in self.works if self.series(work, THREADED)])

    def rounds_table(self) -> Table:
        return Table(["round", "result", "stolen", "most stolen in a measurement", "other programs",
                      "most of those in a measurement"],
                     [[str(n), "counts" if n in self.counted else "does not count", f"{steal(members):.1%}",
                       f"{max(steal([m]) for m in members):.1%}", f"{other_work(members):.1%}",
                       f"{max(other_work([m]) for m in members):.1%}"]
                      for n, members in self.rounds.items()])

    def steal_table(self) -> Table:
        return Table(["round", "workload", "system", "requests/s", "stolen", "other programs"],
                     [[str(m.round), title(m.work), name(m.system), f"{m.rate():,.0f}",
                       f"{steal([m]):.1%}", f"{other_work([m]):.1%}"] for m in self.all])


def read(path: Path) -> Results:
    """Raises ValueError unless the file holds one complete run."""
    run, measurements, kubernetes, ended = None, [], [], False
    for line_number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1):
        try:
            record = dict(json.loads(line))
            kind = record.pop("kind", None)
            if kind == "run" and run is None:
                run = Run(**record)
            elif kind == "measurement" and not ended:
                measurements.append(Measurement(**record))
            elif kind == "kubernetes" and not ended:
                kubernetes.append(KubernetesFigure(str(record["name"]), int(record["pods"]), float(record["raftkv"]),
                                                   float(record["etcd"])))
            elif kind == "end":
                ended = True
            else:
                raise ValueError(f"a record of the kind {kind!r} is not expected here")
        except (KeyError, TypeError, ValueError) as error:
            raise ValueError(f"{path}, line {line_number}: {error}") from None
    if run is None or not measurements or not ended:
        raise ValueError(f"{path} does not hold a complete run")
    return Results(run, measurements, kubernetes)
