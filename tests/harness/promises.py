"""Reads the promise markers of pages and docstrings, and the table that says how each promise is checked."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.harness.pages import PAGES, ROOT

TABLE = ROOT / "tests" / "sim" / "promises.md"

PRODUCT = ("aisexec", "guard", "ipc", "libais", "tools")

SECTION = "What is guaranteed"
"""A section with this heading needs a marker on any page."""

PROMISE = re.compile(r"<!-- promise: ([\w-]+) -->")

TOO_SLOW = frozenset({
    "alert-never-blocks", "alert-partitions", "amf-commands-survive", "amf-edit-in-maintenance",
    "amf-failure-timeout", "amf-fittest-node", "amf-follower-no-bounce", "amf-last-node",
    "amf-lost-as-maintenance-ends", "amf-node-rename", "amf-node-rename-replicas", "amf-rename",
    "amf-retry-backoff", "amf-rolling", "amf-service-maintenance", "amf-shutdown-waits",
    "amf-starting-replica", "apply-least-restart", "ckpt-wait-is-excused", "degraded-serves",
    "degraded-spares-healthy", "degraded-status", "dlm-clean-return", "dlm-clean-stop", "dlm-one-fence",
    "early-minority-first", "failover-time", "guard-alone", "guard-identity", "guard-observe", "guard-tables",
    "lease-no-alert", "lease-outlasts", "notice-never-blocks", "pair-rides-out", "planned-work",
    "status-healthy-fails-over", "status-is-current", "status-is-true",
})  # fmt: skip
"""The promises for whose simulations `make test` has no time."""


class Row(NamedTuple):
    """One promise in the table."""

    page: Path | None
    """The page with the marker, or None if the marker is in a docstring."""
    identifier: str
    checks: tuple[str, ...]
    """The checker properties and the tests that verify the promise."""
    mutations: tuple[str, ...]
    """The planted faults that those checkers must detect."""

    @property
    def quickest_test(self) -> str | None:
        """The simulated test that `make test` runs for this promise. The row names it first."""
        tests = (check for check in self.checks if check.startswith("tests/sim/"))
        return None if self.identifier in TOO_SLOW else next(tests, None)

    @property
    def quickest_fault(self) -> str | None:
        """The planted fault whose plan `make test` plays instead, if the row names no simulated test."""
        return None if self.identifier in TOO_SLOW or self.quickest_test else next(iter(self.mutations), None)


def rows() -> Iterator[Row]:
    """Yield the table's rows. Each belongs to the page that the preceding heading links to."""
    page = None
    for line in TABLE.read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            link = re.search(r"\((\S+\.md)\)", line)
            page = (TABLE.parent / link[1]).resolve() if link else None
        elif line.startswith("| ") and not line.startswith("| promise "):
            identifier, checks, mutations = line.strip("| ").split(" | ")
            yield Row(page, identifier.strip("`"), _names(checks), _names(mutations))


def _names(cell: str) -> tuple[str, ...]:
    return tuple(name.strip("` ") for name in cell.split(", ") if name.strip("` -"))


def marked_files() -> list[Path]:
    """Return the pages, and the sources whose docstrings have markers."""
    sources = (path for folder in PRODUCT for path in sorted((ROOT / folder).rglob("*.py")))
    return [*PAGES, *(path for path in sources if "<!-- promise" in path.read_text(encoding="utf-8"))]


def unmarked_sections(text: str) -> list[str]:
    """Return the headings of the main sections that need a marker and have none."""
    sections = (section.partition("\n") for section in text.split("\n## ")[1:])
    unmarked = (heading for heading, _, body in sections if not PROMISE.search(body))
    return [heading for heading in unmarked if heading == SECTION]


def malformed_markers(text: str) -> list[str]:
    """Return the comments that mention a promise but are no markers, and so would need no row."""
    comments = re.findall(r"<!--.*?-->", text, re.S)
    return [comment for comment in comments if "promise" in comment and not PROMISE.fullmatch(comment)]
