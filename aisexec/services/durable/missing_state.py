"""Remembers that the cluster has durable state of which this node has no record.

Without this, a reinstalled node could not be told from a new cluster once the other nodes have been removed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from aisexec.services.base.machine import Machine
from aisexec.services.durable.view_change import View

STATE_FILE: Final = "durable_missing"
"""Any content means that the state is missing."""


class MissingState:
    """Is set when a node without a view sees another node's or loses an awaited node, until it has a view."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._voters = frozenset[int]()
        self.is_set = False
        self.needs_new_ring = False
        """True if a removal has set it in this ring. The members note missing state only as a ring forms."""

    def load(self) -> None:
        self.is_set = bool(self._machine.load(STATE_FILE))

    def on_views_seen(self, views: Iterable[View | None]) -> None:
        """Note the members' views. A first view commits nothing, and so is no sign of any state."""
        if any(view is not None and not view.is_first for view in views):
            self._set()

    def on_voters(self, voters: frozenset[int], members: Collection[int], *, awaits_view: bool) -> None:
        """Note the nodelist. An absent node that leaves it may have the state that this node waits for.

        A cluster that uses no durable state has no view either, but awaits none, and needs no `go-on`.
        """
        if awaits_view and not self.is_set and self._voters.difference(voters, members):
            self.needs_new_ring = True
            self._set()
        self._voters = voters

    def _set(self) -> None:
        if not self.is_set:
            self.is_set = True
            self._machine.store(STATE_FILE, b"1\n")

    def on_view_recorded(self) -> None:
        if self.is_set:
            self.is_set = False
            self._machine.store(STATE_FILE, b"")
