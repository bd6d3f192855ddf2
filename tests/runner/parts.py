#!/usr/bin/python3 -B
"""Runs the parts of a test run one after the other: parts.py NAME COMMAND [NAME COMMAND]...

It ends with the skipped and failed tests, the time of each part, and the ten costliest tests. A part that fails does
not stop the others, unless it is "build", which runs before any other part. These variables apply:

    PARTS="unit e2e-*"   runs only the parts that match, whether or not they have passed before
    RECORD=DIRECTORY     runs the parts that failed first, then those whose subject has changed since they passed
    RECORD_SETTINGS=TEXT settings that count as an input of every part
    BUDGET=60m           starts no part whose last duration exceeds the rest of this time, except for the first
    REPORT=FILE          writes the summary there too, with the commit

The exit status is 0 if every part has passed, 1 if one has failed, 2 for a wrong setting, and 3 if parts remain to be
run. Tests report to the files $SKIPPED, $COSTS and $REPEATS; see tap.py.
"""
import os
import re
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NoReturn

import record
import tree

UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600}


@dataclass
class Part:
    name: str
    command: str
    digest: str = ""
    last: record.Result | None = None
    state: str = "to run"
    seconds: float = 0
    remark: str = ""
    skipped: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    costs: list[str] = field(default_factory=list)
    repeats: list[str] = field(default_factory=list)

    def urgency(self) -> tuple[bool, float]:
        """Parts that failed come first, then those that have never run, then the oldest passes."""
        return (self.last.passed, self.last.ended_at) if self.last else (True, 0)


def refuse(message: str) -> NoReturn:
    print(message, file=sys.stderr)
    sys.exit(2)


def budget_seconds(text: str) -> float:
    if not text:
        return float("inf")
    if not re.fullmatch(r"(\d+(\.\d+)?[smh])+", text.lower()):
        refuse(f"BUDGET={text} is no duration; write it like 90s, 60m or 1h30m")
    return sum(float(count) * UNIT_SECONDS[unit] for count, unit in re.findall(r"([\d.]+)(.)", text.lower()))


def run(part: Part) -> None:
    print(f"=== {part.name}", flush=True)
    began, totals, tests, files = time.monotonic(), [], [], []
    with (tempfile.NamedTemporaryFile("r") as skipped, tempfile.NamedTemporaryFile("r") as costs,
          tempfile.NamedTemporaryFile("r") as repeats):
        # The descriptors of make's job server must stay open.
        with subprocess.Popen(["bash", "-c", part.command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env=os.environ | {"SKIPPED": skipped.name, "COSTS": costs.name, "REPEATS": repeats.name},
                              close_fds=False) as process:
            assert process.stdout
            for data in process.stdout:
                sys.stdout.buffer.write(data)
                sys.stdout.buffer.flush()
                line = data.decode(errors="replace").rstrip()
                if line.startswith(("Files=", "Result:")):
                    totals.append(re.sub(r", *\d+ wallclock.*", "", line))
                elif line.startswith("not ok "):
                    tests.append(line)
                elif "(Wstat: " in line:
                    files.append(" ".join(line.split()))
        part.skipped, part.costs = skipped.read().splitlines(), costs.read().splitlines()
        part.repeats = [verdict for line in repeats.read().splitlines() if (verdict := line.partition("\t")[2])]
    part.seconds, part.remark = time.monotonic() - began, " ".join(totals)
    part.state = "ok" if process.returncode == 0 else "FAILED"
    part.failures = tests[:20] + files if process.returncode else []


def choose(parts: list[Part], wanted: list[str], records: str) -> list[Part]:
    """Returns the parts that the summary shows, in their order. Those whose pass is still valid are marked so."""
    for pattern in wanted:
        if not any(fnmatchcase(part.name, pattern) for part in parts):
            refuse(f"there is no part {pattern}; the parts are: {' '.join(part.name for part in parts)}")
    build = [part for part in parts if part.name == "build"]
    others = [part for part in parts
              if part.name != "build" and any(fnmatchcase(part.name, pattern) for pattern in wanted or ["*"])]
    for part in others if records else []:
        part.digest, part.last = record.digest_of(part.name), record.load(Path(records), part.name)
        if not wanted and part.last and part.last.passed and part.last.digest == part.digest:
            part.state, part.remark, part.skipped = "ok", f"passed at {part.last.commit}", part.last.skipped
    if others and all(part.state == "ok" for part in others):
        return others
    return build + sorted(others, key=Part.urgency)


def run_all(parts: list[Part], deadline: float, records: str) -> None:
    first = True
    for part in (part for part in parts if part.state != "ok"):
        if not first and time.monotonic() + (part.last.seconds if part.last else 0) > deadline:
            part.remark = "it does not fit into the budget"
            continue
        commit = tree.present_commit() if records else ""
        run(part)
        if part.name == "build":
            if part.state != "ok":
                return
            continue
        first = False
        if records:
            # A part that fails may stop early, and a pass would take at least as long as the last run.
            seconds = part.seconds if part.state == "ok" or not part.last else max(part.seconds, part.last.seconds)
            result = record.Result(part.state == "ok", commit, part.digest, seconds, time.time(), part.skipped)
            record.store(Path(records), part.name, result)


def mark_outdated(parts: list[Part]) -> None:
    record.forget_files()
    for part in parts:
        if part.state == "ok" and part.digest and part.digest != record.digest_of(part.name):
            part.state, part.remark = "to run", "its inputs have changed during this run"


def summary(parts: list[Part], total: Part) -> list[str]:
    lines = [f"=== skipped tests: {len(total.skipped)}", *total.skipped]
    failures = [line for part in parts for line in part.failures]
    if failures:
        lines += ["=== failed tests (at most 20 of each part) and their files", *failures]
    repeats = [line for part in parts for line in part.repeats[:20]]
    if repeats:
        lines += ["=== repetitions of the failed tests", *repeats]
    width = max(10, *(len(part.name) for part in parts))
    lines += ["=== parts", *(f"{part.name:{width}} {part.state:7} {part.seconds:4.0f} s  {part.remark}".rstrip()
                             for part in [*parts, total])]
    costs = sorted(((float(seconds), test, part.name) for part in parts
                    for seconds, _, test in (line.partition("\t") for line in part.costs)), reverse=True)
    if costs:
        lines += [f"=== the costliest tests, of {sum(cost[0] for cost in costs):.0f} s of CPU time in all",
                  *(f"{seconds:6.1f} s  {test} ({part})" for seconds, test, part in costs[:10])]
    return lines


def write_report(path: Path, lines: list[str]) -> None:
    head = [tree.present_commit(), time.strftime("date   %FT%TZ", time.gmtime())]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(head + lines) + "\n", encoding="utf-8")


def main() -> int:
    began = time.monotonic()
    # A part may have parts of its own, to which these settings do not apply.
    wanted, records, budget, report = (os.environ.pop(name, "") for name in ("PARTS", "RECORD", "BUDGET", "REPORT"))
    if re.match(r"[a-zA-Z]*[inqt]", os.environ.get("MAKEFLAGS", "")):
        refuse("the tests do not run under make's options -i, -n, -q and -t, which would make a part seem to pass")
    deadline = began + budget_seconds(budget)
    parts = choose([Part(*pair) for pair in zip(sys.argv[1::2], sys.argv[2::2])], wanted.split(), records)
    run_all(parts, deadline, records)
    mark_outdated(parts)

    states = [part.state for part in parts]
    status = 1 if "FAILED" in states else 3 if "to run" in states else 0
    total = Part("total", "", state={0: "ok", 1: "FAILED", 3: "partial"}[status], seconds=time.monotonic() - began,
                 skipped=sorted({line for part in parts for line in part.skipped}))
    if status == 3:
        total.remark = f"the same command continues with the remaining parts ({states.count('to run')})"
    for variable, lines in (("SKIPPED", total.skipped), ("COSTS", [line for part in parts for line in part.costs]),
                            ("REPEATS", [f"0\t{line}" for part in parts for line in part.repeats])):
        with open(os.environ.get(variable) or os.devnull, "a", encoding="utf-8") as outer:
            outer.writelines(line + "\n" for line in lines)
    print(*summary(parts, total), sep="\n")
    if report:
        write_report(Path(report), summary(parts, total))
    return status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
