"""What a node holds of the membership, as checkers compare it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from aisexec.services.clm.engine import Clm
from aisexec_ipc.layouts.clm import ClmNode


class ViewHeld(NamedTuple):
    """The cluster's membership as its service sees it."""

    number: int
    nodes: Mapping[int, ClmNode]


def hold(engine: Clm, pids: Mapping[int, int]) -> ViewHeld:
    """See SimulatedService."""
    return ViewHeld(engine._view_number, dict(engine._nodes))
