"""The one rule by which every notice is raised and cleared, so that none flaps at its threshold."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec_ipc.status.health import NoticeKind
from aisexec_ipc.structure import NamedTuple

RAISE_PERCENT: Final = 80
"""A notice is raised at this share of a limit."""

CLEAR_PERCENT: Final = 75
"""A notice can clear only below this share."""

CLEAR_CHECKS: Final = 10
"""A notice clears after this many good readings in a row."""


class Finding(NamedTuple):
    """A notice as one node has measured it. `wording.py` makes sentences of it."""

    kind: NoticeKind
    subject: str = ""
    """The limit of the store, the queue, the directory, the file, the links, or CATCHING_UP_KEY's value."""
    detail: str = ""
    """The figures, as a phrase."""


class Reading(NamedTuple):
    """One measurement. A reading that is neither bad nor good leaves its notice as it is."""

    finding: Finding
    is_bad: bool
    is_good: bool

    @classmethod
    def of_share(cls, finding: Finding, used: float, limit: float) -> Reading:
        """Judge how much of a limit is used."""
        return cls(finding, 100 * used >= RAISE_PERCENT * limit, 100 * used < CLEAR_PERCENT * limit)


class Latches:
    """The notices that one node has raised."""

    def __init__(self) -> None:
        self.raised: dict[NoticeKind, Finding] = {}
        """The last finding of each raised notice that was not good."""
        self._good_checks: dict[NoticeKind, int] = {}

    def update(self, readings: Iterable[Reading]) -> None:
        """Apply the readings of one check. A notice without a reading stays as it is."""
        for finding, is_bad, is_good in readings:
            assert not (is_bad and is_good)
            kind = finding.kind
            if is_bad or (kind in self.raised and not is_good):
                self.raised[kind], self._good_checks[kind] = finding, 0
            elif kind in self.raised:
                self._good_checks[kind] += 1
                if self._good_checks[kind] >= CLEAR_CHECKS:
                    del self.raised[kind], self._good_checks[kind]
