#!/usr/bin/env -S python3 -B
"""Usage: bench_peers_page.py RESULTS PAGE

Prints a summary of the JSON lines that bench_peers.sh wrote, and writes them as one self-contained HTML page.
The status is 1 if the results cannot be read, and 3 if no round counts.
"""

import math
import sys
from collections.abc import Callable
from html import escape
from pathlib import Path

from bench_peers_results import IO_THREADS, OURS, STEAL_RULE, Figures, Results, Table, name, read, title

SHARED_STYLES = Path(__file__).resolve().parents[2] / "lib/base"
STYLE = """
.charts { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(19rem, 100%), 1fr)); gap: 1rem 2.5rem; }
figure { margin: 0; font-size: .85rem; }
figcaption { font-weight: 600; }
figure p { display: flex; justify-content: space-between; gap: 1rem; margin: .3rem 0 .1rem; }
figure svg { display: block; width: 100%; height: 14px; background: var(--bg); }
rect { fill: var(--c, var(--dim)); }
rect.second { fill-opacity: .4; }
line { stroke: var(--fg); stroke-width: 2; }
td.good::before { content: "✓ "; }
td.bad::before { content: "✗ "; }
td, th { white-space: normal; }
li { margin: .3rem 0; }
section > p, ul { max-width: 52rem; }
@media (max-width: 40rem) { table { font-size: .8rem; } td, th { padding-right: .5rem; } }
"""
COLOURS = {OURS: "c0", "redis": "c1", "etcd": "c2", "raftkv HTTP": "c5"}  # Each bar also has its name beside it.
MARKS = {"met": "good", "counts": "good", "missed": "bad", "does not count": "bad"}

TARGETS = "The targets are set for two cores and 64 connections. The median of the rounds decides."
RATIOS = ("RaftKV's throughput as a multiple of the other system's in the same round. etcd has no read lease, so its "
          "linearizable reads stand in for those.")
KUBERNETES = ("Three members of each store take the same calls of etcd's API in each round. Each figure is a median, "
              "and each ratio is that of two medians. CPU time and bytes are sums over "
              "the members for one operation, and sizes are those of the largest member. Lower is better, except for "
              "per_s. Rates and times need an idle machine, which is not checked here. tests/measure/kubeload "
              "defines the phases.")
CALCULATED = ("These requests a second are calculated upper bounds, and were not measured. They follow from the CPU "
              "time of each thread for one request, measured here with --io-threads 1. No thread can use more than "
              f"one core, the {IO_THREADS} I/O threads that a node starts on such a machine share their work evenly, "
              "and all members and the load generator share the cores. The calculation assumes that a request costs "
              "the same there, and that enough connections and load threads hide the time of syncs and round trips.")
METHOD = [
    "The systems run in turn on one machine, over loopback and without TLS, and share the cores with the load "
    "generator. Each round starts them on empty directories. Each connection sends its next request when it has the "
    "last answer, and there are 64 connections unless a workload says otherwise. The load goes to the leader.",
    "Every system syncs a write before it acknowledges it. Redis runs with appendfsync always.",
    "Figures are medians of the rounds that count. A failed request ends the run without a page.",
    "CPU time is user and system time, divided by the number of answers. Memory is the sum of the peak resident sizes "
    "of all members during a measurement, which includes what they keep from the workloads before it.",
]
METHOD_OF_MODE = {
    "all": "One load generator (tests/tools/bench-load.c) gives all stores the same 100,000 keys of 16 bytes in the "
           "same shuffled order, with values of 100 bytes. It fills and reads a store before it measures, and measures "
           "reads before writes. The large store has 2,000,000 random keys, which are written at random with "
           "varying values. A latency counts once, however long it is. At a fixed rate, it begins when the request "
           "is due. The limit (tests/tools/limit.c) is a "
           "server that parses nothing and has one reply. For a PUT, it first syncs a batch on a majority of its "
           "members. It varies like any measurement, so a store can exceed it.",
    "grpc": "All load comes from h2load, with one key of 16 bytes and a value of 100 bytes. RaftKV and etcd are "
            "called over gRPC, and RaftKV also over HTTP/1.1. Latencies are not recorded.",
}
UNEQUAL = [
    "The protocols differ, and the CPU time of the load generator is lost to the servers. etcd's gRPC costs it the "
    "most. The chart of CPU time shows it apart.",
    "RaftKV and etcd keep a history, and Redis does not. Nothing compacts etcd's.",
    "Redis holds all data in memory and is not replicated here. The memory of a child that rewrites its log is not "
    "counted. etcd's memory includes its mapped database file, while RaftKV's leaves out the kernel's page cache.",
    "A short measurement can miss work that a store defers: RaftKV flushes its state after 65,536 writes or more, "
    "and Redis rewrites its log when that has doubled.",
    "All members share one disk, and there is no network delay between them.",
]

Bar = tuple[float, float, str]  # where the solid part ends, where the pale part ends, and the label
CHARTS: list[tuple[str, str, Callable[[Figures], Bar]]] = [
    ("Throughput", "Requests a second; longer is better. The line spans the rounds.",
     lambda f: (f.rate.median, f.rate.median, f"{f.rate.median:,.0f}/s")),
    ("Latency", "The solid bar ends at P50 and the pale bar at P99; shorter is better.",
     lambda f: (f.p50_ms, f.p99_ms, f"P50 {f.p50_ms:.2f}, P99 {f.p99_ms:.2f} ms")),
    ("CPU time for one request", "The solid bar is all servers, and the pale bar is the load generator.",
     lambda f: (f.servers_us, f.servers_us + f.load_us, f"{f.servers_us:.1f} + {f.load_us:.1f} µs")),
    ("Memory", "Peak resident memory of all members together.",
     lambda f: (f.peak_mib, f.peak_mib, f"{f.peak_mib:,.0f} MiB")),
]


def chart(work: str, systems: list[Figures], bar_of: Callable[[Figures], Bar], with_range: bool) -> str:
    """Only the bars are SVG, with widths in percent, so that the text keeps its size on every screen."""
    longest = max(f.rate.most if with_range else bar_of(f)[1] for f in systems) or 1

    def x(value: float) -> str:
        return f"{100 * value / longest:.1f}%"

    html = f"<figure><figcaption>{escape(title(work))}</figcaption>\n"
    for f in systems:
        solid, pale, label = bar_of(f)
        html += (f'<p><span>{escape(name(f.system))}</span> <span>{label}</span></p>'
                 f'<svg class="{COLOURS.get(f.system, "")}" aria-hidden="true">'
                 f'<rect class="second" width="{x(pale)}" height="14"/><rect width="{x(solid)}" height="14"/>')
        if with_range:
            html += f'<line x1="{x(f.rate.least)}" x2="{x(f.rate.most)}" y1="7" y2="7"/>'
        html += "</svg>\n"
    return html + "</figure>\n"


def section(heading: str, text: str, html: str) -> str:
    lead = f'<p class="dim">{escape(text)}</p>\n' if text else ""
    return f"<section><h2>{escape(heading)}</h2>\n{lead}{html}</section>\n" if html else ""


def chart_sections(results: Results) -> str:
    html = ""
    works = {work: systems for work in results.works if (systems := results.figures(work))}
    for heading, text, bar_of in CHARTS:
        charts = "".join(chart(work, systems, bar_of, heading == "Throughput") for work, systems in works.items()
                         if not any(math.isnan(bar_of(f)[1]) for f in systems))
        html += section(heading, text + " Each workload has its own scale, which starts at zero.",
                        charts and f'<div class="charts">\n{charts}</div>')
    return html


def table_html(table: Table) -> str:
    def cell(text: str) -> str:
        return f'<td class="{MARKS[text]}">{text}</td>' if text in MARKS else f"<td>{escape(text)}</td>"

    heads = "".join(f"<th>{escape(head)}</th>" for head in table.heads)
    rows = "".join(f"<tr>{''.join(map(cell, row))}</tr>\n" for row in table.rows)
    return rows and f'<div class="scroll"><table>\n<tr>{heads}</tr>\n{rows}</table></div>\n'


def folded(summary: str, table: Table) -> str:
    return f"<details><summary>{summary}</summary>\n{table_html(table)}</details>\n"


def bullets(items: list[str]) -> str:
    return "<ul>\n" + "".join(f"<li>{escape(item)}</li>\n" for item in items) + "</ul>\n"


def machine_table(results: Results) -> Table:
    run = results.run
    return Table(["property", "value"], [
        ["CPU", run.cpu], ["cores", str(run.cores)], ["kernel", run.kernel], ["file system", run.file_system],
        ["appending and syncing 4 KiB", f"{run.sync_ms:.2f} ms"], ["versions", ", ".join(run.versions)],
        ["length of a measurement of writes", f"{run.seconds} s"],
        ["concurrent requests on a connection", str(run.streams)]])


def page(results: Results) -> str:
    grpc = results.run.mode == "grpc"
    heading = "RaftKV's gRPC beside its HTTP and etcd" if grpc else "RaftKV beside etcd and Redis"
    styles = "".join((SHARED_STYLES / file).read_text(encoding="utf-8") for file in ("page.css", "html.css")) + STYLE
    mark = "bad" if not results.counted else "warn" if len(results.counted) < len(results.rounds) else "good"
    return "".join([
        '<!DOCTYPE html>\n<html lang="en"><head><meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        '<meta http-equiv="Content-Security-Policy" content="default-src \'none\'; style-src \'unsafe-inline\'">\n'
        f'<title>{heading}</title>\n<style>\n{styles}</style></head><body>\n'
        f'<header><h1>{heading}</h1><p class="dim">{escape(results.run.date)}</p></header>\n'
        f'<p class="lead {mark}">{escape(results.verdict())}</p>\n',
        section("Targets", TARGETS, table_html(results.targets_table())),
        chart_sections(results),
        section("Ratios", RATIOS, table_html(results.ratios_table()) + folded("All figures", results.figures_table())),
        section("The load of Kubernetes", KUBERNETES, table_html(results.kubernetes_table())),
        section("Calculated for 8 and 16 cores", CALCULATED, table_html(results.calculated_table())),
        section("Stolen CPU time", STEAL_RULE,
                table_html(results.rounds_table()) + folded("Each measurement", results.steal_table())),
        section("Machine", "", table_html(machine_table(results))),
        section("Method", "", bullets([METHOD_OF_MODE["grpc" if grpc else "all"], *METHOD])),
        section("Where the comparison is not equal", "", "" if grpc else bullets(UNEQUAL)),
        "</body></html>\n"])


def print_table(table: Table) -> None:
    if table.rows:
        widths = [max(map(len, column)) for column in zip(table.heads, *table.rows)]
        for row in [table.heads, *table.rows]:
            print("  ".join(text.ljust(width) for text, width in zip(row, widths)).rstrip())
        print()


def main(arguments: list[str]) -> int:
    if len(arguments) != 2:
        print(__doc__, end="", file=sys.stderr)
        return 2
    try:
        results = read(Path(arguments[0]))
        Path(arguments[1]).write_text(page(results), encoding="utf-8")
    except (OSError, ValueError) as error:
        print(f"bench-peers: {error}", file=sys.stderr)
        return 1
    print()
    for table in (results.figures_table(), results.ratios_table(), results.calculated_table(),
                  results.kubernetes_table(), results.targets_table(), results.rounds_table()):
        print_table(table)
    print(STEAL_RULE, results.verdict(), f"The page is {arguments[1]}.", sep="\n")
    return 0 if results.counted else 3


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
