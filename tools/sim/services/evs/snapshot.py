"""Snapshots of a node's EVS groups, for checkers to inspect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.data.evs.engine import Evs


class GroupsSnapshot(NamedTuple):
    """The number of EVS groups with local members, and the total number of memberships."""

    groups: int
    joined: int


def hold(engine: Evs, pids: Mapping[int, int]) -> GroupsSnapshot:
    """Return a snapshot of the engine's group counters."""
    counters = engine.counters()
    return GroupsSnapshot(counters["groups"], counters["joined"])


def left_behind(content: GroupsSnapshot, clock: int) -> Iterator[str]:
    """Describe the group memberships that remain after all clients have exited."""
    if any(content):
        yield f"{content.joined} programs in {content.groups} groups"
