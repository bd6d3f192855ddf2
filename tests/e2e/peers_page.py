"""Checks bench_peers_page.py with fixed results. It writes its files into the current directory."""

import contextlib
import io
import json
import re
from pathlib import Path

from bench_peers_page import main

RUN = {"kind": "run", "date": "<date>", "mode": "all", "seconds": 2, "rounds": 3, "streams": 1, "cores": 2,
       "cpu": "<script>cpu</script>", "kernel": "a&b", "file_system": "ext4", "sync_ms": 0.25, "versions": ["<v>"]}
END = {"kind": "end"}


def measured(round_number: int, work: str, system: str, rate: int, stolen_of_1000: int = 0) -> dict:
    return {"kind": "measurement", "round": round_number, "work": work, "system": system, "requests": 2 * rate,
            "seconds": 2, "ticks": 1000, "stolen_ticks": stolen_of_1000, "p50_ms": 1.5, "p99_ms": 6.4,
            "other_ticks": 20, "peak_kib": 51200, "load_cpu_s": 1, "servers_cpu_s": 2,
            "threads_cpu_s": {"loop": 0.25, "raftkv-io": 0.8, "raftkv-disk": 0.1}}


def make(status: int, *records: dict) -> tuple[str, str]:
    """Returns the terminal's text and the page, which is empty if none was written."""
    page, terminal = Path("page.html"), io.StringIO()
    page.unlink(missing_ok=True)
    Path("results").write_text("".join(json.dumps(record) + "\n" for record in (RUN, *records)))
    with contextlib.redirect_stdout(terminal), contextlib.redirect_stderr(terminal):
        actual = main(["results", str(page)])
    assert actual == status, (actual, terminal.getvalue())
    return terminal.getvalue(), page.read_text(encoding="utf-8") if page.exists() else ""


def require_rows(page: str, *expected: str) -> None:
    rows = ["|".join(re.findall("<td[^>]*>(.*?)</td>", line)) for line in page.splitlines() if "<td" in line]
    for row in expected:
        assert row in rows, (row, rows)


def figures_follow_from_the_rounds_that_count() -> None:
    terminal, page = make(
        0, measured(1, "put 1x64", "raftkv", 40000, 50), measured(1, "put 1x64", "redis", 40000, 50),
        measured(2, "put 1x64", "raftkv", 60000, 100), measured(2, "put 1x64", "redis", 40000),
        measured(2, "put 1x64", "raftkv I/O thread", 50000), measured(2, "put 3x64", "limit", 64000) | {"p99_ms": 4},
        measured(2, "put 3x64", "raftkv", 32000), measured(2, "put 3x64", "etcd", 8000),
        measured(3, "put 1x64", "raftkv", 1000, 51), measured(3, "put 1x64", "redis", 40000, 51), END)
    verdict = ("2 of 3. The hypervisor stole 3.0% of the CPU time in all, and other programs and kernel threads used "
               "2.0%. Round 3 does not count and is left out.")
    assert verdict in terminal and verdict in page, terminal
    require_rows(page,
                 "3|does not count|5.1%|5.1%|2.0%|2.0%",
                 "2|PUT, one node|RaftKV|60,000|10.0%|2.0%",
                 "PUT, one node|RaftKV|50,000||1.50|6.40|20.8|10.4|50",
                 "PUT, one node, times Redis|met|1.25 (1.00 to 1.50)|at least 1",
                 "PUT, three nodes, times etcd|missed|4.00 (4.00 to 4.00)|at least 5",
                 "PUT, three nodes, times the limit|met|0.50 (0.50 to 0.50)|at least 0.45",
                 "PUT, three nodes, P99, times the median|missed|4.27 (4.27 to 4.27)|at most 3",
                 "PUT, three nodes|etcd|8,000|0.12|1.50|6.40|125.0|62.5|50",
                 "PUT, one node|267,000 (cores)|400,000 (event loop)|2.5|8.0|1.0|30.0")
    assert '<rect width="83.3%" height="14"/><line x1="66.7%" x2="100.0%"' in page


def one_disturbed_measurement_spoils_its_round() -> None:
    terminal, page = make(3, measured(1, "put 1x64", "raftkv", 80000), measured(1, "put 1x64", "redis", 40000, 101),
                          measured(1, "put 1x64", "etcd", 10000), END)
    assert "This run does not count" in terminal and "This run does not count" in page
    require_rows(page, "PUT, one node, times Redis|not judged|2.00 (2.00 to 2.00)|at least 1")


def other_programs_spoil_a_round_too() -> None:
    _, page = make(0, measured(1, "put 1x64", "raftkv", 30000),
                   measured(1, "put 1x64", "redis", 40000) | {"other_ticks": 150},
                   measured(2, "put 1x64", "raftkv", 30000),
                   measured(2, "put 1x64", "redis", 10000) | {"other_ticks": 151}, END)
    require_rows(page, "2|does not count|0.0%|0.0%|8.6%|15.1%",
                 "PUT, one node, times Redis|missed|0.75 (0.75 to 0.75)|at least 1")


def the_load_of_kubernetes_is_judged_by_its_ratios() -> None:
    figures = [("pod_update.cpu_us", 400, 1000), ("paced.file_bytes", 30000, 10000), ("restart.seconds", 0.25, 0)]
    records = [{"kind": "kubernetes", "pods": 1500, "name": n, "raftkv": r, "etcd": e} for n, r, e in figures]
    terminal, page = make(0, measured(1, "put 1x64", "raftkv", 1000), *records, END)
    assert "1,500 pods" in terminal
    require_rows(page, "pod_update.cpu_us|400|1,000|0.40|at most 0.4|met",
                 "paced.file_bytes|30,000|10,000|3.00|at most 0.9|missed", "restart.seconds|0.250|0.000|||")


def text_stays_text_and_the_page_needs_no_other_file() -> None:
    _, page = make(0, measured(1, "<work>", "<system>", 1000), END)
    require_rows(page, "CPU|&lt;script&gt;cpu&lt;/script&gt;", "kernel|a&amp;b")
    assert "<figcaption>&lt;work&gt;" in page
    assert not re.search(r"<(script|date|v|work|system)>|src=|href=|url\(|@import", page)


def bad_results_give_an_error_and_no_page() -> None:
    assert make(1, measured(1, "put 1x64", "raftkv", 1)) == ("bench-peers: results does not hold a complete run\n", "")
    terminal, page = make(1, measured(1, "put 1x64", "raftkv", 0), END)
    assert "results, line 2: requests" in terminal and not page, terminal


figures_follow_from_the_rounds_that_count()
one_disturbed_measurement_spoils_its_round()
other_programs_spoil_a_round_too()
the_load_of_kubernetes_is_judged_by_its_ratios()
text_stays_text_and_the_page_needs_no_other_file()
bad_results_give_an_error_and_no_page()
