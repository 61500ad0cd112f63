"""The state exchange of the event service after a membership change.

Nodes from the same old ring have the same channels. The lowest of them lists all channels, and the others
list only those that they use. The table is rebuilt from these reports alone, so departed nodes drop out as
users.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from aisexec.services.data.evt.channels import ChannelMerge, Channels
from aisexec.services.data.evt.codec import pack_state
from aisexec.services.data.evt.limits import EVT_PART_BYTES
from aisexec.services.data.evt.messages import ChannelKey, KnownChannel, State


class StateExchange:
    """The state exchange of one synchronisation."""

    def __init__(self, came_along: Sequence[int]) -> None:
        """`came_along` are the members from this node's old ring, which have the same channels."""
        self.merged = ChannelMerge()
        self.digests: dict[int, int] = {}
        """Each member's digest of its retained events."""
        self._reported: dict[int, list[ChannelKey]] = {}
        """The channels that each member has listed."""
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
        """Send the next part of this node's state, and return True when all parts are sent."""
        if self._unsent is None:
            lists_all = nodeid == min({*self._came_along} & aisexec_members | {nodeid})
            known = [
                KnownChannel(key, channel.linked, nodeid in channel.users)
                for key, channel in channels.items()
                if lists_all or nodeid in channel.users
            ]
            if lists_all:
                known += [KnownChannel(key, linked=False, used=False, ended=True) for key in channels.ended]
            states = [State(digest, part, channels.quorate_ring) for part in _parts(known)]
            self._unsent = [pack_state(state) for state in states]
        if multicast(self._unsent[:1]):
            del self._unsent[0]
        return not self._unsent

    def receive(self, nodeid: int, state: State) -> None:
        """Add one part of a member's state to the merge."""
        self.digests[nodeid] = state.digest
        self.merged.quorate_ring = max(self.merged.quorate_ring, state.quorate_ring)
        for known in state.channels:
            self.merged.add(nodeid, known, state.quorate_ring)
            self._reported.setdefault(nodeid, []).append(known.key)

    def channels_of_other_partitions(self, nodeid: int) -> list[ChannelKey]:
        """Return the channels on which events may have been published out of this node's reach.

        A daemon that has just started has no channels, so a planned restart alarms no subscriber.
        """
        together = {nodeid, *self._came_along}
        elsewhere = (keys for member, keys in self._reported.items() if member not in together)
        return list(dict.fromkeys(key for keys in elsewhere for key in keys))

    def donors(self) -> list[int]:
        """Return the nodes that must send retained events: the lowest for each digest, if they differ."""
        lowest = {digest: nodeid for nodeid, digest in sorted(self.digests.items(), reverse=True)}
        return sorted(lowest.values()) if len(lowest) > 1 else []


def _parts(known: Sequence[KnownChannel]) -> list[list[KnownChannel]]:
    """Split the reports into at least one part of bounded size."""
    parts: list[list[KnownChannel]] = [[]]
    size = 0
    for channel in known:
        size += len(channel.key.name) + 8
        if size > EVT_PART_BYTES:
            parts.append([])
            size = 0
        parts[-1].append(channel)
    return parts
