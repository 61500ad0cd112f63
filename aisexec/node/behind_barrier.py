"""What services say when this node's last barrier is on its way: it waits for the end of the synchronisation.

Receivers put together apart what comes before and behind the last barrier of all, as corosync does.  A
message with fragments on both sides would get nowhere.
"""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.totem.stack import Totem


class BehindBarrier:
    """Messages of one group."""

    def __init__(self, totem: Totem, group: bytes) -> None:
        self._totem = totem
        self._group = group
        self._messages: list[tuple[Sequence[bytes], bool]] = []
        self._room = 0
        """Bytes that they take in the send queue at most: each may begin a frame."""

    @property
    def waiting(self) -> bool:
        """There are some."""
        return bool(self._messages)

    def add(self, parts: Sequence[bytes], *, safe: bool) -> bool:
        """False when the send queue would have no room for it."""
        room = self._room + sum(map(len, parts)) + 2 * self._totem.mtu
        if not self._totem.core.has_room(room):
            return False
        self._room = room
        self._messages.append((tuple(parts), safe))
        return True

    def submit(self) -> None:
        """The synchronisation is over, or cut short."""
        messages, self._messages, self._room = self._messages, [], 0
        for parts, safe in messages:
            self._totem.submit(self._group, parts, safe=safe)
