"""Finds the conditions and assignments of the deciding code, and draws mutants of them from a seed.

It relies on the layout that clang-format gives the source. The compiler rejects what it gets wrong.
"""
import hashlib
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

LAYERS = ("lib/server", "lib/member", "lib/api_etcd", "lib/kv", "lib/store", "lib/replica")

# What is left out, because it decides nothing: metrics, audit texts, log lines, the wording of messages, assertions,
# and the injection of faults into files.
OMITTED_FILES = re.compile(r"/(metrics\w*|stages|audit_subject|store/fault/\w+)\.c$")
REPORTING_CALLS = r"log_(?:debug|info|warn|error|write)|hist_record|metrics_add\w*"
WORDING_CALLS = r"err_(?:set|errno|prefix)|v?snprintf|buf_printf|ASSERT|MARK|_Static_assert|static_assert"
COUNTERS = r"[\w.>-]*\bstats(?:\.|->)(?!waiting)[\w.>\[\]-]*(?:\+\+|--| [-+]?= [^;]*)"

REPLACEMENTS = {
    "==": ("!=",), "!=": ("==",), "<": ("<=", ">="), "<=": ("<", ">"), ">": (">=", "<="), ">=": (">", "<"),
    "&&": ("||",), "||": ("&&",), "+=": ("-=",), "-=": ("+=",), "|=": ("&=",), "&=": ("|=",),
    "++": ("--",), "--": ("++",),
}
NOT_CODE = re.compile(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|^#(?:\\\n|[^\n])*""", re.DOTALL | re.MULTILINE)
OPERATOR = re.compile(r"(?<=\s)(?:[=!<>]=|[<>]|&&|\|\|)(?=\s)")
ASSIGNMENT = re.compile(
    r"(?:[;{}):]|\belse)\s+(?=(?P<all>(?:\**\w|\(\*\w+\))(?:[\w.]|->|\[[^]\n]*\])*"
    r"(?:(?P<step>\+\+|--)|\s(?P<operator>[-+|&]?=)\s[^;]*));)")
FUNCTION = re.compile(r"^\w[^\n(;=]*?(\w+)\([^;{}]*\)\n\{.*?^\}", re.DOTALL | re.MULTILINE)

Site = tuple[int, int, tuple[str, ...]]  # its start, its end, and the texts that can replace it


@dataclass(frozen=True)
class Mutant:
    file: str
    line: int
    function: str
    change: str  # the affected lines, with the difference as «old => new», or «!» for a negation
    start: int
    end: int
    replacement: str

    @property
    def place(self) -> str:
        return f"{self.file}:{self.line}"

    def apply(self, source: str) -> str:
        """The number of lines stays the same, so that __LINE__ alone never changes the object code."""
        lost = source.count("\n", self.start, self.end) - self.replacement.count("\n")
        return source[:self.start] + self.replacement + "\n" * lost + source[self.end:]


def closing(code: str, start: int) -> int:
    """Returns the position of the parenthesis that closes the one before `start`."""
    depth = 1
    for position in range(start, len(code)):
        depth += {"(": 1, ")": -1}.get(code[position], 0)
        if depth == 0:
            return position
    raise ValueError("a parenthesis is not closed")


def blank(code: str, start: int, end: int) -> str:
    return code[:start] + " " * (end - start) + code[end:]


def deciding_code(source: str) -> str:
    """Returns the source with spaces in place of all that is left out."""
    code = NOT_CODE.sub(lambda match: " " * len(match[0]), source)
    for call in re.finditer(rf"\b(?:{REPORTING_CALLS}|{WORDING_CALLS})\(", code):
        if code[call.start()] != " ":
            code = blank(code, call.end(), closing(code, call.end()))
    report = re.compile(rf"\s*(?:(?:{REPORTING_CALLS})\( *\)|{COUNTERS});(?!\s*else\b)")
    for condition in re.finditer(r"\bif \(", code):
        end = closing(code, condition.end()) + 1
        if report.match(code, end):
            code = blank(code, condition.start(), end - 1)
    return re.sub(rf"(?<=\s){COUNTERS}(?=;)", lambda match: " " * len(match[0]), code)


def sites_between(source: str, code: str, start: int, end: int) -> Iterator[Site]:
    for match in re.compile(r"\b(?:if|while) \(").finditer(code, start, end):
        last = closing(code, match.end())
        yield match.end(), last, (f"!({source[match.end():last]})",)
    for match in OPERATOR.finditer(code, start, end):
        yield *match.span(), REPLACEMENTS[match[0]]
    for match in ASSIGNMENT.finditer(code, start, end):
        if closing(match["all"] + ")", 0) < len(match["all"]):  # It is the step of a for loop.
            continue
        yield *match.span("all"), ("(void)0",)
        group = "step" if match["step"] else "operator"
        if match[group] in REPLACEMENTS:
            yield *match.span(group), REPLACEMENTS[match[group]]


def describe(source: str, start: int, end: int, replacement: str) -> str:
    before, after = source[source.rfind("\n", 0, start) + 1:start], source[end:source.index("\n", end)]
    old = source[start:end]
    difference = f"«!»({old})" if replacement == f"!({old})" else f"«{old} => {replacement}»"
    return " ".join((before + difference + after).split())


def ranked_mutants(file: str, source: str, seed: int) -> Iterator[tuple[bytes, Mutant]]:
    """A site's rank depends on its text and not on its line, so a sample outlasts changes of other code."""
    code = deciding_code(source)
    seen: Counter[str] = Counter()
    for function in FUNCTION.finditer(code):
        for start, end, replacements in sites_between(source, code, *function.span()):
            name = f"{seed} {file} {function[1]} {describe(source, start, end, replacements[0])}"
            seen[name] += 1
            rank = hashlib.sha256(f"{name} {seen[name]}".encode()).digest()
            replacement = replacements[rank[-1] % len(replacements)]
            yield rank, Mutant(file, source.count("\n", 0, start) + 1, function[1],
                               describe(source, start, end, replacement), start, end, replacement)


def draw(tree: Path, seed: int) -> list[Mutant]:
    """Returns one mutant of each site, in the random order of the seed."""
    ranked: list[tuple[bytes, Mutant]] = []
    for layer in LAYERS:
        for path in (tree / layer).rglob("*.c"):
            file = str(path.relative_to(tree))
            if not OMITTED_FILES.search(file):
                ranked += ranked_mutants(file, path.read_text(encoding="utf-8"), seed)
    return [mutant for _, mutant in sorted(ranked, key=lambda pair: pair[0])]
