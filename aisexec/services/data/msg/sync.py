"""Synchronisation of the message service in a new ring: flush removals, exchange snapshots, and merge."""

from __future__ import annotations

import weakref
from collections.abc import Iterator
from enum import Enum, auto
from typing import Final

from aisexec.services.base.exchange import STATE_HEAD, Exchange, Origin
from aisexec.services.base.messages import exec_id
from aisexec.services.base.service import AnomalyError, Context
from aisexec.services.data.msg import codec
from aisexec.services.data.msg.blocks import Blocks
from aisexec.services.data.msg.merge import Merger
from aisexec.services.data.msg.messages import SERVICE
from aisexec.services.data.msg.partitions import Partition
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.reading import Reading
from aisexec.services.data.msg.snapshot import is_complete, snapshot
from aisexec.services.data.msg.table import Table
from aisexec_ipc.layouts.sa import TIME_END

STEPS_PER_VISIT: Final = 4
"""The number of merge steps per token visit. A step handles up to one snapshot entry."""


class Phase(Enum):
    """The progress of a synchronisation. The phases follow each other in this order."""

    FLUSHING = auto()
    """This node is resending the pending removals of messages that its clients have read."""
    ANNOUNCING = auto()
    """The members compare where their tables come from. If all have the same origin, no phase follows."""
    COMPARING = auto()
    """The members find the blocks of messages that all of them have."""
    EXCHANGING = auto()
    """One member of each origin sends a snapshot."""
    MERGING = auto()


class Sync:
    """One synchronisation of the message service. It is abandoned if the membership changes again."""

    def __init__(
        self,
        context: Context,
        table: Table,
        reading: Reading,
        persistence: Persistence | None,
        ring_seq: int,
        origin: Origin,
        with_times: frozenset[int],
    ) -> None:
        """Begin the exchange. Two members have the same `origin` if and only if they have the same table.

        `with_times` are the nodes that are known to have the times of its delayed jobs. One of them sends the
        snapshot, because the times in a snapshot replace those of all members.
        """
        self._context = context
        self._table = table
        self._reading = reading
        self._persistence = persistence
        self.ring_seq = ring_seq
        self._phase = Phase.FLUSHING
        # A cycle would keep the received snapshots in memory until the next full garbage collection.
        this: Sync = weakref.proxy(self)
        self._exchange = Exchange(
            context.nodeid,
            exec_id(SERVICE, codec.Function.STATE),
            codec.state_head(ring_seq, context.wall_time, origin, offers_blocks=table.messages > 0),
            lambda: this._packed_snapshot(),
            codec.unpack_entries,
            preferred=with_times,
        )
        self._malformed: set[int] = set()
        """The nodes that sent a malformed STATE message. The merge uses what has arrived from them."""
        self._blocks = Blocks()
        self._merger: Merger | None = None
        self._steps: Iterator[None] = iter(())

    def _packed_snapshot(self) -> Iterator[bytes]:
        entries = snapshot(self._table, self._context.now, self._blocks, defers_delays=self._defers_delays)
        return map(codec.pack_entry, entries)

    @property
    def _sources(self) -> frozenset[int]:
        return frozenset[int]() if self._persistence is None else self._persistence.sources

    @property
    def _defers_delays(self) -> bool:
        """True if the snapshots lack the remaining delays of durable jobs. All members agree on that."""
        # Without a source, the durable queues of all partitions count, and may disagree about a job's delay.
        return bool(self._sources)

    @property
    def wall_time(self) -> int:
        """A wall-clock time that all members agree on: the latest that any of them has announced."""
        return min(codec.newest_wall_time(self._exchange), TIME_END)

    def on_state(self, nodeid: int, message: bytes) -> None:
        """Add a member's STATE message to the exchange."""
        if not self._is_current(nodeid, STATE_HEAD.unpack(message).ring_seq, "queue snapshot"):
            return
        try:
            self._exchange.on_state(nodeid, message)
        except AnomalyError:
            self._malformed.add(nodeid)
            raise

    def on_block_list(self, nodeid: int, message: bytes) -> None:
        listed = codec.unpack_block_list(message)
        if self._is_current(nodeid, listed.ring_seq, "list of blocks"):
            self._blocks.on_list(nodeid, listed)

    def _is_current(self, nodeid: int, ring_seq: int, what: str) -> bool:
        """Return True for a message of this synchronisation. Raise AnomalyError if no member has sent it.

        A message that was queued in an earlier ring arrives before the members' service lists.
        """
        if ring_seq != self.ring_seq:
            return False
        if nodeid not in self._context.members_with(SERVICE):
            raise AnomalyError(f"{what} from a node that is not a member with the message service")
        return True

    def process(self) -> bool:
        """Do the work for one visit of the token, and return True when this node has finished."""
        context, members = self._context, self._context.members_with(SERVICE)
        if self._phase is Phase.FLUSHING:
            if not self._reading.flush_removals():
                return False
            self._phase = Phase.ANNOUNCING
        if self._phase is Phase.ANNOUNCING:
            if not members <= self._exchange.announcements.keys():
                self._exchange.send_next(members, context.multicast)
                return False
            if len(self._exchange.versions()) == 1:
                return True
            if codec.all_offer_blocks(self._exchange):
                self._steps = self._blocks.exchange(self._table, self.ring_seq, members, context.multicast)
            self._phase = Phase.COMPARING
        if self._phase is Phase.COMPARING:
            if not self._run_steps(1):
                return False
            self._phase = Phase.EXCHANGING
        if self._phase is Phase.EXCHANGING:
            if not self._exchange.send_next(members, context.multicast):
                return False
            versions = self._exchange.versions()
            if not all(
                is_complete(version.entries) or version.members & self._malformed for version in versions
            ):
                return False
            partitions = [Partition(version.members, version.entries, self._sources) for version in versions]
            for partition in partitions:
                origin = self._exchange.announcements[min(partition.members)].origin
                partition.is_from_journal = not origin.ring_seq
            self._merger = Merger(
                partitions, self._table, context.nodeid, context.now, self._blocks, self._defers_delays
            )
            self._steps, self._phase = self._merger.steps(), Phase.MERGING
        return self._run_steps(STEPS_PER_VISIT)

    def _run_steps(self, most: int) -> bool:
        """Continue the work of this phase, and return True if it has ended."""
        return any(next(self._steps, self) is self for _ in range(most))

    def take_merger(self) -> Merger | None:
        """Hand over the finished merge, or return None if all members had the same table."""
        merger, self._merger = self._merger, None
        self._blocks = Blocks()  # the blocks would keep the messages of the old table in memory
        return merger
