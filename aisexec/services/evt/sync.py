"""What event services tell each other when the ring has changed: channels, who uses them, and a digest.

All who came along from the same ring know the same channels, so one of them lists all, and the others only
those that their own programs have open: with these alone they decide, and what dead nodes and programs had
open is gone by itself.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from aisexec.services.evt.channels import Channels, Merged
from aisexec.services.evt.limits import EVT_PART_BYTES
from aisexec.services.evt.messages import KnownChannel, State, pack_state, unpack_state


class StateExchange:
    """One synchronisation."""

    def __init__(self, came_along: Sequence[int]) -> None:
        """came_along: nodes that know what we know."""
        self.merged = Merged()
        self.digests: dict[int, int] = {}
        """What each member says of its retained events."""
        self._came_along = came_along
        self._unsent: list[bytes] | None = None

    def send(
        self,
        nodeid: int,
        aisexec_members: frozenset[int],
        channels: Channels,
        digest: int,
        multicast: Callable[[Sequence[bytes]], bool],
    ) -> bool:
        """Send the next part of what we, node `nodeid`, have to say; True when all is said."""
        if self._unsent is None:
            speaks_for_all = nodeid == min({*self._came_along} & aisexec_members | {nodeid})
            known = [
                KnownChannel(key, channel.linked, nodeid in channel.users)
                for key, channel in channels.items()
                if speaks_for_all or nodeid in channel.users
            ]
            if speaks_for_all:
                known += [KnownChannel(key, linked=False, used=False, ended=True) for key in channels.ended]
            states = [State(digest, part, channels.quorate_ring) for part in _parts(known)]
            self._unsent = [pack_state(state) for state in states]
        if multicast(self._unsent[:1]):
            del self._unsent[0]
        return not self._unsent

    def receive(self, nodeid: int, message: bytes) -> None:
        """What a member has said."""
        state = unpack_state(message)
        self.digests[nodeid] = state.digest
        self.merged.heard(state.quorate_ring)
        for known in state.channels:
            self.merged.add(nodeid, known, state.quorate_ring or 0)

    def donors(self) -> list[int]:
        """Who sends its retained events to all: the lowest node of those that have the same."""
        lowest = {digest: nodeid for nodeid, digest in sorted(self.digests.items(), reverse=True)}
        return sorted(lowest.values()) if len(lowest) > 1 else []


def _parts(known: Sequence[KnownChannel]) -> list[list[KnownChannel]]:
    """In messages of bounded size; one at least."""
    parts: list[list[KnownChannel]] = [[]]
    size = 0
    for channel in known:
        size += len(channel.key.name) + 8
        if size > EVT_PART_BYTES:
            parts.append([])
            size = 0
        parts[-1].append(channel)
    return parts
