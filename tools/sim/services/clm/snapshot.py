"""Snapshots of a node's membership view, for checkers to compare."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from aisexec.services.data.clm.engine import Clm
from aisexec_ipc.layouts.clm import ClmNode


class ViewSnapshot(NamedTuple):
    """Snapshot of the current view of the cluster membership service."""

    number: int
    nodes: Mapping[int, ClmNode]


def hold(engine: Clm, pids: Mapping[int, int]) -> ViewSnapshot:
    """Return a snapshot of the engine's current view."""
    return ViewSnapshot(engine._view_number, dict(engine._nodes))
