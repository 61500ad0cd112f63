"""Chooses which version of replicated state wins when partitions merge.

Of two quorate partitions, the later one contains a member of the earlier one, which carries its changes over.
All changes made with quorum therefore form one history, and the version with the newest such change has lost
none of them. Viewstamped Replication chooses a log in the same way (B. Oki and B. Liskov, 1988). Each service
breaks remaining ties by its own rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeVar

from aisexec_ipc.structure import NamedTuple


class QuorateChange(NamedTuple):
    """Identifies the newest change to a version that was made with quorum. Greater values are newer.

    Nodes that were in the same ring identify a change by the same value.
    """

    ring_seq: int
    """The sequence number of the ring in which the change was made."""
    progress: int
    """The version's change counter after that change."""


NEVER: Final = QuorateChange(0, 0)
"""The value for a version that has never been changed with quorum."""

T = TypeVar("T")


def with_newest(versions: Iterable[T], change_of: Callable[[T], tuple[int, ...]]) -> list[T]:
    """Return the versions that contain the newest quorate change. The winner must be one of them."""
    listed = list(versions)
    newest = max(map(change_of, listed))
    return [version for version in listed if change_of(version) == newest]
