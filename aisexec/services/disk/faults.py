"""Tells from the progress of a node's writes whether its state directory is full, failing or hanging."""

from __future__ import annotations

import errno
from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from aisexec.services.base.machine import Writes
from aisexec_ipc.status.advice import Act, Advice, Step
from aisexec_ipc.structure import NamedTuple

CHECK_INTERVAL: Final = 1.0
"""The seconds between two checks of the writers, and so between two attempts at a write that has failed."""

HANG_CHECKS: Final = 10
"""A disk hangs if one write has outlasted this many check intervals.

Checks are counted instead of seconds, so that a pause of the whole machine is not blamed on the disk.
"""

SUSPECT_CHECKS: Final = 4
"""A write that has outlasted this many intervals is suspect. If another write hangs, it does, too."""

TEXT_MAX: Final = 256
"""The most characters of a directory or an error that a fault carries."""

_FULL_ERRORS: Final = (f"({errno.ENOSPC})", f"({errno.EDQUOT})")


class Kind(IntEnum):
    """Why a node cannot write. The values are sent to other nodes."""

    FULL = 1
    FAILING = 2
    HANGING = 3


class Fault(NamedTuple):
    """A directory that a node cannot write to."""

    kind: Kind
    directory: str
    error: str

    @property
    def text(self) -> str:
        """The directory and the error, as a phrase that follows "cannot write to"."""
        return f"{self.directory}: {self.error}"

    def advice(self, *node: str) -> Advice:
        """Return what an operator should do on the node, which may go unnamed in its own log."""
        return Advice.of(Step(Act.REPAIR_DISK, node, subject=self.directory))


def printable(text: str) -> str:
    """Return a text in the form that a fault may carry."""
    return "".join(character if character.isprintable() else "?" for character in text[:TEXT_MAX])


class FaultDetector:
    """Follows all writers of one node's state directory."""

    def __init__(self) -> None:
        self._in_flight: dict[tuple[int, int], int] = {}
        """The check intervals that each running write has outlasted, by writer and number of the write."""

    @property
    def suspects(self) -> set[int]:
        """The indexes of the writers that had a suspect write at the last check."""
        return {index for (index, _), checks in self._in_flight.items() if checks >= SUSPECT_CHECKS}

    def check(self, writers: Sequence[tuple[str, Writes]]) -> Fault | None:
        """Return the present fault, given each writer's directory and progress. Call it once an interval."""
        running = ((index, writes.ended) for index, (_, writes) in enumerate(writers) if writes.is_busy)
        self._in_flight = {write: self._in_flight.get(write, -1) + 1 for write in running}
        for (index, _), checks in self._in_flight.items():
            if checks >= HANG_CHECKS:
                error = f"the disk has not completed a write for over {HANG_CHECKS * CHECK_INTERVAL:g} s"
                return Fault(Kind.HANGING, printable(writers[index][0]), error)
        for directory, writes in writers:
            if writes.error:
                kind = Kind.FULL if writes.error.endswith(_FULL_ERRORS) else Kind.FAILING
                return Fault(kind, printable(directory), printable(writes.error))
        return None
