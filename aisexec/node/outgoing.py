"""Passes the services' messages to Totem, unless a membership change makes them wait or refuses them.

Between two rings, a message is refused. It would go to the new ring before its services are synchronised, and
would overtake earlier messages of this node that others have not received yet.

From this node's last barrier until synchronisation completes, messages are held back. Like corosync,
receivers reassemble messages before and after the final barrier in separate buffers. A message with fragments
on both sides would be lost.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from aisexec.node.sync import Sync
from aisexec.services.base.messages import GROUP_SERVICES, unpack_id
from aisexec.totem.stack import Totem
from aisexec_ipc.layout import Buffer


class Outgoing:
    """The messages of the services on their way to the send queue."""

    def __init__(self, totem: Totem, sync: Sync, sent: Counter[int]) -> None:
        """`sent` counts the messages by the id in their header."""
        self._totem = totem
        self._sync = sync
        self._sent = sent
        self.is_between_rings = False
        """True between a transitional configuration and the following regular one."""
        self._held: list[tuple[Sequence[Buffer], bool]] = []
        self._room = 0
        """An upper bound of the send queue space that they need, assuming that each one starts a frame."""

    @property
    def has_unsent(self) -> bool:
        """True while messages wait for the token."""
        return self._totem.packer.staged or self._totem.frames_waiting() > 0 or bool(self._held)

    def multicast(self, parts: Sequence[Buffer], *, safe: bool, tentative: bool = False) -> bool:
        """Implements `Context.multicast`."""
        if self.is_between_rings:
            return False
        if self._sync.last_barrier_sent:
            taken = self._hold(parts, safe=safe)
        else:
            taken = self._totem.submit(GROUP_SERVICES, parts, safe=safe, tentative=tentative)
        self._sent[unpack_id(parts[0])[0]] += taken
        return taken

    def cancel(self, parts: Sequence[bytes]) -> bool:
        """Implements `Context.cancel_multicast`."""
        if not self._totem.cancel(GROUP_SERVICES, parts):
            return False
        self._sent[unpack_id(parts[0])[0]] -= 1
        return True

    def _hold(self, parts: Sequence[Buffer], *, safe: bool) -> bool:
        room = self._room + sum(map(len, parts)) + 2 * self._totem.mtu
        if not self._totem.core.has_room(room):
            return False
        self._room = room
        self._held.append((tuple(parts), safe))
        return True

    def submit_held(self) -> None:
        """Send the held-back messages, because synchronisation has completed or was aborted."""
        messages, self._held, self._room = self._held, [], 0
        for parts, safe in messages:
            self._totem.submit(GROUP_SERVICES, parts, safe=safe)
