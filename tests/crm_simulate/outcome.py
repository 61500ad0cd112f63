"""The terms in which both schedulers' results are compared."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

START, PROMOTE = "start", "promote"

PROMOTION_SCORE = 100
"""The score that each replica's agent sets. All are equal, so that the configuration decides."""


class Situation(NamedTuple):
    """The state of the nodes after an event."""

    online: frozenset[str]
    unfit: frozenset[str] = frozenset()
    """The nodes on which all node checks fail."""


class Action(NamedTuple):
    """The start or the promotion of a resource, on any number of nodes."""

    resource: str
    verb: str

    def __str__(self) -> str:
        return f"{self.verb} {self.resource}"


Placement = Mapping[Action, frozenset[str]]
"""The nodes on which each resource is started or promoted. It has no empty sets."""


class Outcome(NamedTuple):
    """What a scheduler does about one event."""

    placement: Placement
    done: Placement
    """The actions that lead to the placement, with their nodes."""
    waits: frozenset[tuple[Action, Action]]
    """The pairs in which the second action begins on no node until the first has ended on one."""
