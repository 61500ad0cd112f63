"""The records of what the simulated disks hold."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final, NamedTuple

NO_VIEW: Final = (0, 0)


class Contents(NamedTuple):
    """The clients' data in one state. A field is None if the observer cannot see that service."""

    keys: Mapping[bytes, int] | None = None
    """The revision of the last change of each key."""
    revision: int = 0
    sections: Mapping[tuple[str, bytes], bytes | None] | None = None
    """The data by checkpoint name and section id."""
    messages: Set[int] | None = None
    """The workload's numbers of the messages and jobs in all queues."""


class State(NamedTuple):
    """A state that a journal presents as complete."""

    view: tuple[int, int]
    position: int
    contents: Contents

    @property
    def version(self) -> tuple[tuple[int, int], int]:
        """A value that is higher for a newer state."""
        return self.view, self.position


class DiskImage(NamedTuple):
    """What a node would recover from the synced part of one disk."""

    nodeid: int
    view: tuple[int, int] = NO_VIEW
    """The number of the newest recorded view, which may be ahead of the state's."""
    state: State | None = None
    is_corrupted: bool = False
    """True if an injected fault has ever changed synced data. Such a disk is not read."""


class DiskSample(NamedTuple):
    """All disks at one moment. A disk keeps its index, and a lost one keeps its last image."""

    at: float
    disks: tuple[DiskImage, ...]
    forced_with: tuple[DiskImage, ...] = ()
    """If a node accepted `go-on` at this moment, the disks of the members of its ring."""
