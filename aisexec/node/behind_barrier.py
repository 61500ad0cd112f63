"""Holds back the services' messages from this node's last barrier until synchronisation completes.

Like corosync, receivers reassemble messages before and after the final barrier in separate buffers. A message
with fragments on both sides would be lost.
"""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.totem.stack import Totem
from aisexec_ipc.layout import Buffer


class BehindBarrier:
    """The held-back messages of one Totem group."""

    def __init__(self, totem: Totem, group: bytes) -> None:
        self._totem = totem
        self._group = group
        self._messages: list[tuple[Sequence[Buffer], bool]] = []
        self._room = 0
        """An upper bound of the send queue space that they need, assuming that each one starts a frame."""

    @property
    def waiting(self) -> bool:
        """True while any message is held back."""
        return bool(self._messages)

    def add(self, parts: Sequence[Buffer], *, safe: bool) -> bool:
        """Hold back a message. Return False if the send queue would have no room for it."""
        room = self._room + sum(map(len, parts)) + 2 * self._totem.mtu
        if not self._totem.core.has_room(room):
            return False
        self._room = room
        self._messages.append((tuple(parts), safe))
        return True

    def submit(self) -> None:
        """Send the held-back messages, because synchronisation has completed or was aborted."""
        messages, self._messages, self._room = self._messages, [], 0
        for parts, safe in messages:
            self._totem.submit(self._group, parts, safe=safe)
