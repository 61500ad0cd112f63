"""The ids of the sections that have changed since a local client last asked. No other node knows of them."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable

from aisexec.services.data.ckpt.limits import CKPT_FOLLOWED_IDS_MAX
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec_ipc.layouts.ckpt import DATA_MAX, STRING_OVERHEAD


class Follower:
    """Collects the changes of one open checkpoint."""

    def __init__(self, ticket: int, on_news: Callable[[Follower], None]) -> None:
        self.ticket = ticket
        self._on_news = on_news
        self._checkpoint: Checkpoint | None = None
        self._changed: dict[bytes, None] | None = None
        """The ids in the order of their first change, or None if the client must read everything."""
        self._size = 0
        """The encoded size of the ids. Invariant: they fit into one response."""
        self.sequence = 0
        """The number of the last report. A client that quotes another number has missed a report."""
        self.reported_at = -math.inf

    @property
    def has_news(self) -> bool:
        """True if a report would not be empty."""
        return self._changed is None or bool(self._changed)

    def attach(self, checkpoint: Checkpoint | None) -> None:
        """Follow this copy of the checkpoint. Another copy may differ in any section."""
        if checkpoint is self._checkpoint:
            return
        if self._checkpoint is not None:
            self._checkpoint.followers.remove(self)
        if checkpoint is not None:
            checkpoint.followers.append(self)
        self._checkpoint = checkpoint
        self._changed = None

    def note(self, key: bytes) -> None:
        """Record that a section has changed."""
        changed = self._changed
        if changed is None or key in changed:
            return
        changed[key] = None
        self._size += STRING_OVERHEAD + len(key)
        if len(changed) == 1:
            self._on_news(self)
        elif len(changed) > CKPT_FOLLOWED_IDS_MAX or self._size > DATA_MAX:
            self._changed = None

    def report(self, sequence: int, now: float) -> list[bytes] | None:
        """Return and forget the ids that have changed since report `sequence`, or None if unknown."""
        changed = self._changed if sequence == self.sequence else None
        self._changed = {}
        self._size = 0
        self.sequence += 1
        self.reported_at = now
        return None if changed is None else list(changed)

    def take_back(self, sequence: int, keys: Iterable[bytes] | None) -> None:
        """Undo the report `sequence`, which has not been sent."""
        if keys is None or sequence != self.sequence:
            self._changed = None
            return
        self.sequence -= 1
        for key in keys:
            self.note(key)
