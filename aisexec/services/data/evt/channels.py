"""The replicated table of event channels, and the rules that merge it after a membership change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from aisexec.services.base.precedence import with_newest
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.evt.limits import EVT_CHANNEL_TOMBSTONES_MAX, EVT_CHANNELS_MAX
from aisexec.services.data.evt.messages import ChannelKey, KnownChannel
from aisexec_ipc.structure import NamedTuple


class Channel:
    """An event channel. It can be opened by name while `linked`; `users` are the nodes that have it open."""

    __slots__ = ("linked", "users")

    def __init__(self, users: Iterable[int] = (), *, linked: bool = True) -> None:
        self.linked = linked
        self.users = set(users)

    @property
    def is_deletable(self) -> bool:
        """True if the channel is unlinked and closed everywhere, so that it can be deleted."""
        return not self.linked and not self.users


class Channels(Mapping[ChannelKey, Channel]):
    """All channels of the cluster. After unlinking a channel or removing a user, call `drop`."""

    def __init__(self) -> None:
        self.table: dict[ChannelKey, Channel] = {}
        self._linked: dict[bytes, ChannelKey] = {}
        self.ended: dict[ChannelKey, None] = {}
        """Tombstones of the most recently deleted channels, oldest first."""
        self.quorate_ring = 0
        """The sequence number of the newest quorate ring that this table was part of."""

    def __getitem__(self, key: ChannelKey) -> Channel:
        return self.table[key]

    def __iter__(self) -> Iterator[ChannelKey]:
        return iter(self.table)

    def __len__(self) -> int:
        return len(self.table)

    def linked(self, name: bytes) -> ChannelKey | None:
        """Return the key of the linked channel with this name, if there is one."""
        return self._linked.get(name)

    def create(self, name: bytes) -> ChannelKey:
        """Create a linked channel with the next generation of its name."""
        assert name not in self._linked, "a name has at most one linked channel"
        used = (key.generation for key in (*self.table, *self.ended) if key.name == name)
        key = ChannelKey(name, 1 + max(used, default=-1))
        self.table[key] = Channel()
        self._linked[name] = key
        return key

    def unlink(self, name: bytes) -> ChannelKey:
        """Free a channel's name; clients that have it open keep it. Raises KeyError for an unknown name."""
        key = self._linked.pop(name)
        self.table[key].linked = False
        return key

    def drop(self, key: ChannelKey) -> bool:
        """Delete a channel if it is unlinked and unused, and return whether it was deleted."""
        if not self.table[key].is_deletable:
            return False
        del self.table[key]
        self.ended[key] = None
        if len(self.ended) > EVT_CHANNEL_TOMBSTONES_MAX:
            del self.ended[next(iter(self.ended))]
        return True

    def replace(self, merged: ChannelMerge) -> list[ChannelKey]:
        """Replace the table with the result of a merge, and return the channels that no longer exist."""
        before = self.table
        self.table = merged.decide()
        self._linked = {key.name: key for key, channel in self.table.items() if channel.linked}
        self.quorate_ring = merged.quorate_ring
        self.ended = dict.fromkeys(merged.ended())
        for key in list(self.table):
            self.drop(key)
        return [key for key in before if key not in self.table]


class Report(NamedTuple):
    """One member's report on an existing channel."""

    quorate_ring: int
    """The newest quorate ring that the member's table was part of."""
    linked: bool


class ChannelMerge:
    """Merges the members' reports on channels.

    The reports with the newest quorate ring decide whether a channel is linked or deleted (see
    aisexec.services.base.precedence). Among equally new reports, unlinked wins over linked, and an existing
    channel wins over a tombstone.
    """

    def __init__(self) -> None:
        self._reports: dict[ChannelKey, list[Report]] = {}
        self._users: dict[ChannelKey, set[int]] = {}
        self._ended: dict[ChannelKey, int] = {}
        """For each tombstone, the newest quorate ring among the members that report it."""
        self.quorate_ring = 0
        """The newest quorate ring that any member has reported."""

    def add(self, nodeid: int, known: KnownChannel, quorate_ring: int) -> None:
        """Add a member's report on a channel. Raises AnomalyError if there are too many channels."""
        key = known.key
        place = self._ended if known.ended else self._reports
        if key not in place and len(place) >= EVT_CHANNELS_MAX:
            raise AnomalyError(f"channel {key.name!r} ignored: more than {EVT_CHANNELS_MAX} channels")
        if known.ended:
            self._ended[key] = max(quorate_ring, self._ended.get(key, 0))
            return
        self._reports.setdefault(key, []).append(Report(quorate_ring, known.linked))
        if known.used:
            self._users.setdefault(key, set()).add(nodeid)

    def decide(self) -> dict[ChannelKey, Channel]:
        """Return the merged channels, at most one linked for each name. Some may be ready to delete."""
        channels: dict[ChannelKey, Channel] = {}
        ranks: dict[bytes, tuple[int, int]] = {}
        for key, reports in self._reports.items():
            reports = with_newest(reports, lambda report: (report.quorate_ring,))
            quorate_ring = reports[0].quorate_ring
            linked = all(report.linked for report in reports) and self._ended.get(key, 0) <= quorate_ring
            channels[key] = Channel(self._users.get(key, ()), linked=linked)
            if linked:
                # The name goes to the channel with the newest quorate ring, then the highest generation.
                ranks[key.name] = max(ranks.get(key.name, (0, 0)), (quorate_ring, key.generation))
        for key, channel in channels.items():
            channel.linked = channel.linked and ranks[key.name][1] == key.generation
        return channels

    def ended(self) -> Iterator[ChannelKey]:
        """Return the tombstones of channels that no member has, in the order in which they were reported."""
        return (key for key in self._ended if key not in self._reports)
