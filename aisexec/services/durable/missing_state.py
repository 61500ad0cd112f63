"""Remembers that the cluster has durable state of which this node has no record.

Without this, a reinstalled node could not be told from a new cluster once the other nodes have been removed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.services.base.machine import Machine
from aisexec.services.durable.view_change import View

STATE_FILE: Final = "durable_missing"
"""Any content means that the state is missing."""


class MissingState:
    """Is set when a node without a view sees another node's, and cleared when its journal has one."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.is_set = False

    def load(self) -> None:
        self.is_set = bool(self._machine.load(STATE_FILE))

    def on_views_seen(self, views: Iterable[View | None]) -> None:
        """Note the members' views. A first view commits nothing, and so is no sign of any state."""
        if not self.is_set and any(view is not None and not view.is_first for view in views):
            self.is_set = True
            self._machine.store(STATE_FILE, b"1\n")

    def on_view_recorded(self) -> None:
        if self.is_set:
            self.is_set = False
            self._machine.store(STATE_FILE, b"")
