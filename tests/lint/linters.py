"""The linters that judge single files: which files each reads, how it runs, and what its verdict depends on."""
import os
import re
import shlex
import subprocess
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
    *.toml */py.typed .git* */.gitignore debian/* tests/compat/last-release tests/lint/passed *.config.cjs""".split()
SOURCED = re.compile(r"^\s*(?:source|\.|# shellcheck source=).*?([\w.-]+\.(?:sh|bash))", re.M)

files = cache(tree.files)


def matching(*patterns: str) -> list[str]:
    return [name for name in files() if any(fnmatchcase(name, pattern) for pattern in patterns)]


@cache
def old_files() -> frozenset[str]:
    baseline = os.environ["LINT_BASELINE"]
    try:
        return frozenset(tree.output_of("git", "ls-tree", "-rz", "--name-only", baseline).split("\0"))
    except subprocess.CalledProcessError:
        sys.exit(f"lint: this is no clone with the commit {baseline}, which tells old files from new ones")


@cache
def read_by(name: str) -> frozenset[str]:
    """Returns the files that a C file includes, or that a script sources, directly."""
    if name.endswith((".c", ".h")):
        return frozenset(path for path in tree.included_by(name) if path.endswith(".h") and (tree.TOP / path).is_file())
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
    only_new: bool = False  # It skips the files that the commit LINT_BASELINE has.
    recorded: bool = True  # Otherwise every clone must earn the verdicts itself.


def tidy_command(options: str) -> str:
    # Huge pages save it a fifth of its time. Its analyzer knows only the va_start of C17.
    flags = shlex.join([*shlex.split(os.environ["LINT_CFLAGS"]), "-D__builtin_c23_va_start=__builtin_va_start"])
    return f"GLIBC_TUNABLES=glibc.malloc.hugetlb=1 clang-tidy-22 --quiet {options} {{}} -- {flags}"


# The checks and warnings that clang-tidy has gained after version 14. They apply only to new files.
NEW_CHECKS = [f"{group}-{name}" for group, names in {
    "bugprone": """bitwise-pointer-cast casting-through-void chained-comparison inc-dec-in-conditions
        invalid-enum-default-initialization non-zero-enum-to-bool-conversion suspicious-realloc-usage
        switch-missing-default-case tagged-union-member-count unsafe-functions""",
    "cert": "int09-c msc24-c msc33-c",
    "clang-analyzer": """core.FixedAddressDereference core.NullPointerArithm optin.core.EnumCastOutOfRange optin.taint.*
        security.ArrayBound security.MmapWriteExec security.PointerSub security.PutenvStackArray
        security.SetgidSetuidOrder security.cert.env.InvalidPtr unix.BlockInCriticalSection unix.Chroot unix.Errno
        unix.StdCLibraryFunctions unix.Stream unix.cstring.NotNullTerminated""",
}.items() for name in names.split()]
NEW_WARNINGS = ["enum-enum-conversion", "enum-float-conversion"]


def old_checks(*without: str) -> str:
    return shlex.join(["--checks=" + ",".join(f"-{check}" for check in (*NEW_CHECKS, *without)),
                       *(f"--extra-arg=-Wno-{warning}" for warning in NEW_WARNINGS)])


# clang-tidy also reports clang's own warnings. Its path analysis takes an hour of CPU time for all files, so it has
# three verdicts. TIDY is that of the other checks. ANALYSIS depends only on a file's own code, without its place and
# its include lines, and a header earns it through files that include it. THOROUGH is that of all checks with the
# present headers.
THOROUGH = Linter("thorough", "*.c", tidy_command(old_checks()), "clang-tidy-22 --version", ".clang-tidy",
                  with_includes, recorded=False)
TIDY = replace(THOROUGH, name="tidy", command=tidy_command(old_checks("clang-analyzer-*")), recorded=True)
ANALYSIS = replace(THOROUGH, name="analysis", patterns="*.c *.h", inputs=alone, recorded=True)

# Only the Python package and its tests have these two. The ruff of `make deps lint` precedes any other.
PACKAGE, PACKAGE_SETTINGS = "lib/public/python/raftkv/*.py", "lib/public/python/pyproject.toml"
RUFF = f'PATH="build/ruff/bin:$PATH" ruff --config {PACKAGE_SETTINGS}'

LINTERS = [
    Linter("format", "*.c *.h", "clang-format-22 --dry-run -Werror --ferror-limit=1 {}", "clang-format-22 --version",
           ".clang-format", batch=50, recorded=False),
    Linter("spelling", "*.c *.h", "tests/lint/spelling.sh {}", settings="tests/lint/spelling.sh", batch=200,
           recorded=False),
    Linter("shell", "*.sh *.bash *.bats .ci/run debian/*rm debian/*inst", "SHELLCHECK_OPTS= shellcheck --norc -x {}",
           "shellcheck --version", inputs=with_includes),
    Linter("assertions", "tests/e2e/*.bats", "tests/lint/assertions.py {}", "shfmt --version",
           "tests/lint/assertions.py", with_shared_functions, batch=sys.maxsize),
    Linter("zsh", "*.zsh", "zsh -n {}", recorded=False),
    Linter("fish", "*.fish", "fish --no-config -n {}", recorded=False),
    Linter("awk", "*.awk", "mawk -W dump -f {} >/dev/null", recorded=False),
    Linter("python", "*.py", "tests/lint/python.sh {}", "flake8 --version", "tests/lint/python.sh", batch=50),
    Linter("ruff", f"{PACKAGE} tests/python/*.py",
           f"{RUFF} check --no-cache {{}} && {RUFF} format --no-cache --diff {{}}",
           f"{RUFF} --version", PACKAGE_SETTINGS, batch=sys.maxsize),
    Linter("mypy", PACKAGE, f"/usr/bin/python3 -m mypy --config-file {PACKAGE_SETTINGS} --cache-dir /dev/null {{}}",
           "/usr/bin/python3 -m mypy --version", PACKAGE_SETTINGS, with_siblings, os.path.dirname, sys.maxsize),
    Linter("scripts", "*.js", "tests/lint/scripts.sh {}",
           settings="tests/lint/scripts.sh tests/lint/eslint.config.cjs tests/lint/package-lock.json",
           inputs=with_siblings, argument=os.path.dirname, batch=sys.maxsize),
    Linter("modules", "*.mjs",
           "NODE_PATH=build/npm/node_modules build/npm/node_modules/.bin/eslint -c tests/lint/eslint.config.cjs {}",
           settings="tests/lint/eslint.config.cjs tests/lint/package-lock.json", batch=50),
    Linter("go", "*.go", "! gofmt -d {} 2>&1 | grep .", "go version", batch=50),
    Linter("vet", "tests/measure/kubeload/*.go", "tests/measure/kubeload/go.sh vet", "go version",
           "tests/measure/kubeload/go.sh", with_siblings, batch=sys.maxsize),
    # It reports nothing in included files, which may be old. A new header is therefore read by itself.
    replace(TIDY, name="tidy-new", patterns="*.c *.h", only_new=True, command=tidy_command(
        f"'--checks=-*,{','.join(NEW_CHECKS)}' --header-filter= --extra-arg=-Wno-unused")),
    TIDY,
]


def without_linter() -> list[str]:
    """Returns the files that no linter reads, and that are not known to need none."""
    linted = matching(*(pattern for linter in LINTERS for pattern in linter.patterns.split()))
    exempt = (name for name in matching(*NO_LINTER) if not re.match(r"#!(?!.*\bmake\b)", tree.text_of(name)))
    return sorted(set(files()).difference(linted, exempt))
