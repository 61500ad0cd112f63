"""Reads a node's log: waits for lines and extracts memberships."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from tests.harness.wait import wait_until

NEW_RING = re.compile(r"A new membership \((\d+\.[0-9a-f]+)\) was formed")
SYNCHRONISED = "Completed service synchronization"
MEMBERS = re.compile(r"\[QUORUM\] Members\[\d+\]:((?: \d+)*)")


class Membership(NamedTuple):
    """A ring as one node logged it."""

    ring_id: str
    members: tuple[int, ...]


class LogFile:
    """A growing log file. Positions are byte offsets."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def mark(self) -> int:
        """Return the position at which the next line will start."""
        return self.path.stat().st_size if self.path.exists() else 0

    def text(self, since: int = 0) -> str:
        """Return the text from `since` on, or an empty string if the file does not exist yet."""
        if not self.path.exists():
            return ""
        with self.path.open("rb") as file:
            file.seek(since)
            return file.read().decode(errors="replace")

    def wait_for(self, pattern: str, timeout: float, since: int = 0) -> re.Match[str]:
        """Return the first match of the pattern. After `timeout`, fail with the end of the log."""
        expression = re.compile(pattern, re.MULTILINE)

        def explain() -> str:
            return f"{pattern!r} in {self.path}, which ends\n{self.text(since)[-4000:]}"

        match = wait_until(lambda: expression.search(self.text(since)), timeout, explain)
        assert match is not None
        return match

    def memberships(self, since: int = 0) -> list[Membership]:
        """Return all logged rings, each with the members that the quorum service first reported for it."""
        return _memberships(self.text(since))

    def current_membership(self, since: int = 0) -> Membership | None:
        """Return the latest ring, or None if there is none or its services are not synchronised yet."""
        rings = list(NEW_RING.finditer(text := self.text(since)))
        memberships = _memberships(text)
        if not rings or not memberships or memberships[-1].ring_id != rings[-1][1]:
            return None
        return memberships[-1] if SYNCHRONISED in text[rings[-1].end() :] else None


def _memberships(text: str) -> list[Membership]:
    result: list[Membership] = []
    ring_id: str | None = None
    for line in text.splitlines():
        if ring := NEW_RING.search(line):
            ring_id = ring[1]
        elif (members := MEMBERS.search(line)) and ring_id is not None:
            result.append(Membership(ring_id, tuple(map(int, members[1].split()))))
            ring_id = None
    return result
