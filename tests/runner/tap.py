#!/usr/bin/python3 -IS
"""Runs a test program for prove: tap.py COMMAND… FILE

Its skipped tests are appended to the file $SKIPPED, and its CPU time to the file $COSTS: that of each test of a bats
file, and that of the whole program otherwise. A unit test that passes leaves its output in FILE.tap for
`make lint-conformance`. Standard error is shown only after a failure, because many tests provoke errors on purpose.

If $TITLES names a file with lines of touched.py for FILE, only the tests in those lines run.

If $REPEATS names a file, each test that has failed runs five more times, and the count of those failures is appended
to it. That tells a race from a lasting fault, and does not change the result. All programs that share the file have
$REPEAT_SECONDS for this, and start no repetition whose last duration exceeds the rest.
"""
import os
import re
import subprocess
import sys
import time

RESULT = re.compile(rb"(?:not )?ok \d+ (?:- )?(.*?)(?: # (skip) ?(.*))?$", re.I)
REPETITIONS = 5
REPEAT_SECONDS = 180


def append(variable: str, line: str) -> None:
    if os.environ.get(variable):
        with open(os.environ[variable], "a", encoding="utf-8") as file:
            print(line, file=file)


def descendants_cpu_seconds() -> float:
    """Counts the processes that still run, such as nodes that all tests of a file share, and those that have ended."""
    children: dict[int, list[int]] = {}
    ticks = {}
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        try:
            with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
                fields = file.read().rpartition(b")")[2].split()
        except OSError:
            continue
        if fields:
            children.setdefault(int(fields[1]), []).append(pid)
            ticks[pid] = sum(map(int, fields[11:15]))  # utime, stime, cutime and cstime of proc(5)
    family = [os.getpid()]
    for pid in family:
        family += children.get(pid, [])
    return sum(ticks.get(pid, 0) for pid in family) / os.sysconf("SC_CLK_TCK")


def with_filter(command: list[str], titles: list[str]) -> list[str]:
    """bats compares the filter with a title as it is quoted in the file, so any punctuation matches any other."""
    patterns = (re.sub(r"[^A-Za-z0-9]+", "[^A-Za-z0-9]+", title) for title in titles)
    return [*command[:-1], "--filter", f"^({'|'.join(patterns)})$", command[-1]]


def chosen(command: list[str]) -> list[str]:
    if not os.environ.get("TITLES"):
        return command
    with open(os.environ["TITLES"], encoding="utf-8") as file:
        rows = [line.rstrip("\n").partition("\t") for line in file]
    titles = [title for path, _, title in rows if path == command[-1] and title]
    return with_filter(command, titles) if titles else command


def seconds_for_repeats() -> float:
    """Each line of the file begins with the seconds that it accounts for."""
    with open(os.environ["REPEATS"], encoding="utf-8") as file:
        spent = sum(float(line.partition("\t")[0]) for line in file)
    return float(os.environ.get("REPEAT_SECONDS") or REPEAT_SECONDS) - spent


def repeat(test: str, command: list[str], seconds: float) -> None:
    failed = []
    while len(failed) < REPETITIONS and seconds < seconds_for_repeats():
        began = time.monotonic()
        result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        seconds = time.monotonic() - began
        append("REPEATS", f"{seconds:.2f}\t")
        if result.returncode == 0 and not re.search(rb"^(not )?ok ", result.stdout, re.M):
            return  # no test has this title, as after a failure of setup_file
        failed.append(result.returncode != 0 or bool(re.search(rb"^not ok ", result.stdout, re.M)))
    verdict = f"failed {sum(failed)} of {len(failed)} repetitions" if failed else "no time for a repetition"
    print(f"# {verdict}: {test}", flush=True)
    append("REPEATS", f"0\t{verdict}: {test}")


def main() -> int:
    command, path = sys.argv[1:], sys.argv[-1]
    name, is_bats = os.path.basename(path), path.endswith(".bats")
    output, counted = [], 0.0
    failures: dict[str, float] = {}  # the seconds that each has taken
    began = last_result = time.monotonic()
    with open(os.memfd_create("errors"), "rb") as errors:
        with subprocess.Popen(chosen(command), stdout=subprocess.PIPE, stderr=errors) as program:
            assert program.stdout
            for line in program.stdout:
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
                output.append(line)
                result = RESULT.match(line)
                if not result:
                    continue
                title, skipped, reason = (part.decode(errors="replace") for part in result.groups(b""))
                if line.startswith(b"not"):
                    failures[title.partition(" # timeout")[0]] = time.monotonic() - last_result
                last_result = time.monotonic()
                if skipped:
                    append("SKIPPED", f"{name}: {title} ({reason})")
                if is_bats:
                    total = max(counted, descendants_cpu_seconds())
                    append("COSTS", f"{total - counted:.2f}\t{name}: {title}")
                    counted = total
        if program.returncode != 0:
            errors.seek(0)
            sys.stderr.buffer.write(errors.read())
    if not is_bats:
        append("COSTS", f"{descendants_cpu_seconds():.2f}\t{name}")
    if os.environ.get("REPEATS") and is_bats:
        for title, seconds in failures.items():
            repeat(f"{name}: {title}", with_filter(command, [title]), seconds)
    elif os.environ.get("REPEATS") and (failures or program.returncode != 0):
        repeat(name, command, time.monotonic() - began)
    if program.returncode == 0 and "/tests/unit/" in path:
        with open(f"{path}.tap", "wb") as file:
            file.writelines(output)
    return program.returncode if program.returncode >= 0 else 128 - program.returncode


if __name__ == "__main__":
    sys.exit(main())
