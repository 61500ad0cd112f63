"""The history of fence actions. Each member has a copy, and copies merge in any order."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.services.fencing.messages import FENCE_HISTORY_MAX, Action


class FenceHistory:
    """The newest actions that this node knows of."""

    def __init__(self) -> None:
        self.actions: list[Action] = []
        """Oldest first."""
        self.unshared: set[Action] = set()
        """Those of the actions that another member may lack."""

    def add(self, actions: Iterable[Action], *, is_shared: bool) -> None:
        """Merge actions. With `is_shared`, all members have got them."""
        new = set(actions)
        self.actions = sorted(new.union(self.actions))[-FENCE_HISTORY_MAX:]
        self.unshared = (self.unshared - new if is_shared else self.unshared | new).intersection(self.actions)
