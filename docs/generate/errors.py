"""Generates the tables of docs/reference/errors.md: python -m docs.generate.errors

Each program tests/c/NAME_errors.c provokes the errors of one header. The tables group the lines of its
expected output, NAME_errors.txt, so the page lists only errors that a test checks.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from aisexec_tools.monitoring.exporter.document import page_with

ROOT: Final = Path(__file__).parents[2]
PAGE: Final = ROOT / "docs" / "reference" / "errors.md"
SOURCES: Final = ROOT / "tests" / "c"

HEADERS: Final = {
    path.stem: f"sa{path.stem.removesuffix('_errors').capitalize()}.h" for path in SOURCES.glob("*_errors.c")
} | {"evs_errors": "evs.h"}
"""The header that each program tests."""

WITH_SEVERAL_NODES: Final = {"ckpt_errors": ["ckpt_lost"]}
"""Further programs for a program's header, whose errors need a node to fail."""

SHARED_MIN: Final = 4
"""An error gets a row of its own if this many functions return it under the same condition."""


class Case(NamedTuple):
    """One line of a program's output."""

    function: str
    condition: str
    result: str


def expected_output(program: str) -> list[str]:
    """Return the lines that a program must print."""
    return (SOURCES / f"{program}.txt").read_text("utf-8").splitlines()


def cases_of(program: str) -> list[Case]:
    """Return the distinct cases of a program's header, in the order of the output."""
    lines = [line for one in (program, *WITH_SEVERAL_NODES.get(program, [])) for line in expected_output(one)]
    return [Case(*line.split(" | ")) for line in dict.fromkeys(lines)]


def short(result: str) -> str:
    """Return a result as the tables show it."""
    return f"`{result.removeprefix('SA_AIS_ERR_')}`"


def by_function(cases: Sequence[Case]) -> Iterator[str]:
    """Yield a row for each function, with its conditions grouped by result."""
    functions: dict[str, dict[str, list[str]]] = {}
    for function, condition, result in cases:
        results = functions.setdefault(function, {})
        results.setdefault(result, []).append(condition)
    for function, results in functions.items():
        sentences = [f"{short(result)}: {'; '.join(conditions)}." for result, conditions in results.items()]
        yield f"| {function} | {' '.join(sentences)} |"


def tables(cases: Sequence[Case]) -> Iterator[str]:
    """Yield the table of the errors that many functions share, and the table of all others."""
    functions: dict[tuple[str, str], list[str]] = {}
    for function, condition, result in cases:
        functions.setdefault((result, condition), []).append(function)
    shared = {error: names for error, names in functions.items() if len(names) >= SHARED_MIN}

    yield from ("| Error | Functions |", "|---|---|")
    for (result, condition), names in sorted(shared.items()):
        yield f"| {short(result)}: {condition} | {', '.join(names)} |"
    yield from ("", "| Function | Further errors |", "|---|---|")
    yield from by_function([case for case in cases if (case.result, case.condition) not in shared])


def updated(text: str) -> str:
    """Return the page with current tables."""
    for program, header in HEADERS.items():
        text = page_with(text, header, tables(cases_of(program)))
    return text


if __name__ == "__main__":
    PAGE.write_text(updated(PAGE.read_text("utf-8")), "utf-8")
