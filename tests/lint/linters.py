"""The linters that judge single files: which files each reads, how it runs, and what its verdict depends on."""
import os
import re
import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "runner"))
import tree  # noqa: E402

# Documents, data and settings, and the languages that only the program that reads them can judge.
NO_LINTER = """*.md *.txt *.tsv *.json *.jsonl *.gz *.xz *.png *.patch *.yaml *.yml *.tpl *.in *.css *.html *.proto
    *.mk *.ld *.map *.supp *.sysusers *.keys Makefile LICENSE */Containerfile .clang-* */.clang-tidy .editorconfig
    .git* */.gitignore debian/* tests/compat/last-release tests/lint/passed""".split()
SOURCED = re.compile(r"^\s*(?:source|\.|# shellcheck source=).*?([\w.-]+\.(?:sh|bash))", re.M)

files = cache(tree.files)


def matching(*patterns: str) -> list[str]:
    return [name for name in files() if any(fnmatchcase(name, pattern) for pattern in patterns)]


@cache
def read_by(name: str) -> frozenset[str]:
    """Returns the files that a C file includes, or that a script sources, directly."""
    if name.endswith((".c", ".h")):
        embedded = re.findall(r'^EMBED\([^"\n]*"([^"\n]+)"', tree.text_of(name), re.M)
        return frozenset(path for path in tree.included_by(name) - set(embedded) if (tree.TOP / path).is_file())
    sourced = tuple("/" + found for found in SOURCED.findall(tree.text_of(name)))
    return frozenset(other for other in files() if other.endswith(sourced))


@cache
def with_includes(name: str) -> frozenset[str]:
    found, added = frozenset(), frozenset([name])
    while added:
        found |= added
        added = frozenset().union(*map(read_by, added)) - found
    return found


def alone(name: str) -> frozenset[str]:
    return frozenset([name])


def with_siblings(name: str) -> frozenset[str]:
    return frozenset(matching(f"{Path(name).parent}/*{Path(name).suffix}"))


def with_shared_functions(name: str) -> frozenset[str]:
    return frozenset([name, *matching("tests/e2e/*.bash")])


@dataclass(frozen=True)
class Linter:
    name: str
    patterns: str
    command: str  # The arguments for a batch of files take the place of {}.
    version: str = "true"  # A command that prints the versions of the programs.
    settings: str = ""  # The paths of files. A name without a folder is looked for in every folder above the file.
    inputs: Callable[[str], frozenset[str]] = alone
    argument: Callable[[str], str] = str
    batch: int = 1
    speed_options: str = ""  # They change no verdict.
    recorded: bool = True  # Otherwise every clone must earn the verdicts itself.


def tidy_command(options: str) -> str:
    # Huge pages save it a fifth of its time.
    flags = shlex.join(shlex.split(os.environ["LINT_CFLAGS"]))
    return f"GLIBC_TUNABLES=glibc.malloc.hugetlb=1 clang-tidy --quiet {options} {{}} -- {flags}"


# cppcheck reads no system headers, but must know the macros that write declarations.
CPPCHECK = """cppcheck -q --std=c11 --enable=warning,performance,portability --inline-suppr --error-exitcode=1 \
    '-Djson_object_foreach(object,key,value)=while(json_next(object,&key,&value))' \
    '-Djson_object_foreach_safe(object,next,key,value)=while(json_next(object,&key,&value,&next))' \
    -D_GNU_SOURCE -DRAFTKV_TEST_VFS -I. --include=/usr/include/bsd/sys/queue.h --include=/usr/include/bsd/sys/tree.h \
    --suppressions-list=tests/lint/cppcheck.txt {}"""

# clang-tidy also reports clang's own warnings. Its path analysis takes an hour of CPU time for all files, so it has
# three verdicts. TIDY is that of the other checks. ANALYSIS depends only on a file's own code, without its place and
# its include lines, and a header earns it through files that include it. THOROUGH is that of all checks with the
# present headers.
THOROUGH = Linter("thorough", "*.c", tidy_command(""), "clang-tidy --version", ".clang-tidy", with_includes,
                  recorded=False)
TIDY = replace(THOROUGH, name="tidy", command=tidy_command("'--checks=-clang-analyzer-*'"), recorded=True)
ANALYSIS = replace(THOROUGH, name="analysis", patterns="*.c *.h", inputs=alone, recorded=True)

LINTERS = [
    Linter("format", "*.c *.h", "clang-format --dry-run -Werror --ferror-limit=1 {}", "clang-format --version",
           ".clang-format", batch=50, recorded=False),
    Linter("shell", "*.sh *.bash *.bats .ci/run debian/*rm debian/*inst", "SHELLCHECK_OPTS= shellcheck --norc -x {}",
           "shellcheck --version", inputs=with_includes),
    Linter("assertions", "tests/e2e/*.bats", "tests/lint/assertions.py {}", "shfmt --version",
           "tests/lint/assertions.py", with_shared_functions, batch=sys.maxsize),
    Linter("zsh", "*.zsh", "zsh -n {}", recorded=False),
    Linter("fish", "*.fish", "fish --no-config -n {}", recorded=False),
    Linter("awk", "*.awk", "mawk -W dump -f {} >/dev/null", recorded=False),
    Linter("python", "*.py", "tests/lint/python.sh {}", "flake8 --version", "tests/lint/python.sh", batch=50),
    Linter("scripts", "*.js", "tests/lint/scripts.sh {}", "export NODE_PATH=/usr/share/nodejs; tsc -v && eslint -v",
           "tests/lint/scripts.sh tests/lint/eslint.json", with_siblings, os.path.dirname, batch=sys.maxsize),
    Linter("go", "*.go", "! gofmt -d {} 2>&1 | grep .", "go version", batch=50),
    Linter("vet", "tests/measure/kubeload/*.go", "tests/measure/kubeload/go.sh vet", "go version",
           "tests/measure/kubeload/go.sh", with_siblings, batch=sys.maxsize),
    # One batch, because it follows calls from file to file.
    Linter("cppcheck", "*.c", CPPCHECK, "cppcheck --version", "tests/lint/cppcheck.txt", with_includes,
           batch=sys.maxsize, speed_options='-j"$JOBS" --cppcheck-build-dir="$LINT_OUT/cppcheck"'),
    TIDY,
]


def without_linter() -> list[str]:
    """Returns the files that no linter reads, and that are not known to need none."""
    linted = matching(*(pattern for linter in LINTERS for pattern in linter.patterns.split()))
    exempt = (name for name in matching(*NO_LINTER) if not re.match(r"#!(?!.*\bmake\b)", tree.text_of(name)))
    return sorted(set(files()).difference(linted, exempt))
