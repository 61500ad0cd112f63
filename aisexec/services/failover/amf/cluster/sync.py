"""The state exchange after a membership change, which decides whose table and whose amf.conf apply.

All nodes that run services must have the same table. Each new ring establishes that in four steps:

1. `start` prepares this node's announcement: the digest of its amf.conf, the newest quorate ring that it
   knows, and the origin of its table. Nodes with the same origin have the same *version* of the table.
2. `send_state` and `on_state` exchange the announcements, and the snapshots of the versions.
3. `agree` chooses the winning version, alike on every node. The members that have the winner's amf.conf
   participate. The others are mismatched, and run no services.
4. `finish` resets the records of the old ring, after the caller has adopted the winner.

Between exchanges, the tables stay equal as long as all nodes apply the same messages. A reload of amf.conf
can break that, because a node drops the messages that were sent under another file:

1. `on_delivered` counts the messages, which gives each reload a position among them.
2. `on_reload` adds the position and the new digest to a checksum, which the node multicasts.
3. `on_reload_position` compares a member's checksum with this node's. `is_consistent` is false until all
   participating members have sent the same one.
4. If the nodes differ, `request_comparison` forces a new ring, and with it a new exchange.

Without a quorum provider, a stopping node's services do not move one by one, and the operator's commands are
not merged one by one after a partition.
"""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Iterator, Mapping, Sequence, Set
from typing import Final

from aisexec import icmap
from aisexec.config.types.cluster import NOTHING
from aisexec.services.base.exchange import Exchange, Origin, State, Version
from aisexec.services.base.messages import exec_id
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.cmap.runtime_keys import FORCE_GATHER
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.codec import pack_entry, unpack_entries
from aisexec.services.failover.amf.header import Function
from aisexec.services.failover.amf.messages import LOW_32_BITS, SERVICE, ReloadPosition, SnapshotEntry
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.snapshot import snapshot
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_ipc.structure import NamedTuple

MISMATCH_GRACE_TIME: Final = 1.0
"""Seconds that nodes get to load the same amf.conf before a new ring is formed to compare their files."""

RECENT_RELOADS_MAX: Final = 16
"""A `ReloadPosition` that stays in flight during this many further reloads causes a new ring."""


class Agreement(NamedTuple):
    """The outcome of a state exchange."""

    winner: Version[SnapshotEntry] | None
    """The version of the table that all nodes adopt."""
    merged: bool
    """True if the members arrived with different versions of the table."""
    present: frozenset[int]
    """The members that have the winner's amf.conf."""
    mismatched: frozenset[int]
    """The members that have another amf.conf."""
    participates: bool
    """True if this node has the winner's amf.conf."""


class TableSync:
    """Exchanges table snapshots during synchronisation, and notices when configurations diverge later."""

    def __init__(self, context: Context, status: NodeStatus) -> None:
        self._context = context
        self._status = status
        self.quorate_ring = 0
        """The sequence number of the newest quorate ring that this node knows of."""
        self._compare_timer: Alarm | None = None
        self._origin = Origin(0, context.nodeid)
        """The ring in which this node's table was last synchronised. Ring 0 means that it is not shared."""
        self._has_diverged = False
        """True if the members' tables may differ until the next exchange."""
        self._unconfirmed: set[int] = set()
        """The members that have not yet shown that they have made this node's latest reload."""
        self.position = 0
        """The number of messages delivered since synchronisation, whatever their digest."""
        self._reloads = 0
        """A checksum of the reloads since synchronisation and of their positions among the messages."""
        self._recent_reloads: deque[int] = deque(maxlen=RECENT_RELOADS_MAX)
        """The latest values of `_reloads` in this ring."""
        self._ring = 0
        """The sequence number of the ring whose exchange started last, or 0 before the first."""
        self._trans: Sequence[int] | None = None
        """The members that come from this node's old ring, or None if no exchange is in progress."""
        self._exchange = self._new_exchange(0, self._origin)

    @property
    def _digest(self) -> int:
        return self._status.table.cluster.digest

    def _new_exchange(self, ring_seq: int, origin: Origin) -> Exchange[SnapshotEntry]:
        def entries() -> Iterator[bytes]:
            return map(pack_entry, snapshot(self._status.table))

        self._sent_digest = self._digest  # lets `finish` notice a reload during the exchange
        announcement = State(ring_seq, self.quorate_ring, self._digest, origin)
        message_id = exec_id(SERVICE, Function.STATE)
        return Exchange(self._context.nodeid, message_id, announcement, entries, unpack_entries)

    # During synchronisation.

    def start(self, ring_seq: int, trans: Sequence[int]) -> None:
        """Begin the exchange of a new ring. `trans` lists the members that come from this node's old ring."""
        self._ring = ring_seq
        self._trans = trans
        self.restart_if_running()

    def restart_if_running(self) -> None:
        """Restart a running exchange with the current table.

        The definitions service synchronises before AMF, and may replace the table after the exchange was set
        up.
        """
        if self._trans is not None:
            self._exchange = self._new_exchange(self._ring, self._announced_origin(self._trans))

    def _announced_origin(self, trans: Sequence[int]) -> Origin:
        """Return an origin that this node shares only with the members that have the same table."""
        here = self._context.nodeid
        if not self._origin.ring_seq:
            return Origin(0, here)
        # Nodes from one ring have different tables if they have reloaded differently, so the digest and the
        # reloads are mixed into the ring's number.
        history = self._origin.ring_seq ^ self._digest ^ self._reloads
        return Origin(history, min({*trans, here}))

    def send_state(self) -> bool:
        """Send the next part of this node's state. Return True when everything has been sent."""
        return self._exchange.send_next(self._context.members_with(SERVICE), self._context.multicast)

    def on_state(self, nodeid: int, message: bytes) -> None:
        """Receive a part of a member's state."""
        self._exchange.on_state(nodeid, message)

    def agree(self) -> Agreement:
        """Choose the winning table and amf.conf, and log which members have another file."""
        digests = {nodeid: state.latest for nodeid, state in self._exchange.announcements.items()}
        versions = self._exchange.versions()
        candidates = self._candidates(versions, digests)
        winner = min(candidates, key=lambda version: _precedence(version, digests), default=None)
        agreed_digest = self._digest if winner is None else _digest_of(winner, digests)

        members = self._context.members_with(SERVICE)
        present = frozenset(nodeid for nodeid in members if digests.get(nodeid) == agreed_digest)
        mismatched = frozenset(nodeid for nodeid, digest in digests.items() if digest != agreed_digest)
        self._log_mismatches(digests, mismatched)
        return Agreement(
            winner=winner,
            merged=len(versions) > 1,
            present=present,
            mismatched=mismatched,
            participates=self._digest == agreed_digest,
        )

    def _candidates(
        self, versions: Sequence[Version[SnapshotEntry]], digests: Mapping[int, int]
    ) -> Sequence[Version[SnapshotEntry]]:
        """Return the versions of the table that are eligible to win.

        A table without services never beats one with services. This rule cannot bring back services that an
        operator has removed on purpose: the definitions service synchronises first, so by now such a removal
        has emptied the table on every member.
        """
        with_services = [version for version in versions if _digest_of(version, digests) != NOTHING.digest]
        return with_services or versions

    def finish(self) -> None:
        """End the exchange. A participating node now has the same table as the rest of the ring."""
        status = self._status
        events.on_protocol_level(status.table, self._context.protocol_level)
        self._trans = None
        if status.participates:
            self.quorate_ring = self._exchange.quorate_ring
            self._origin = Origin(status.ring_seq, 0)
        else:
            # This node's table will not follow the ring, so it must not pass for the ring's table later.
            self.quorate_ring = 0
            self._origin = Origin(0, status.nodeid)
        self._reset_reload_tracking()
        if self._sent_digest != self._digest:  # a reload happened during the exchange
            self.request_comparison()

    def _reset_reload_tracking(self) -> None:
        """Count messages and reloads from zero, since the exchange has made the tables equal."""
        self.position = 0
        self._reloads = 0
        self._recent_reloads.clear()
        self._has_diverged = False
        self._unconfirmed = set()

    def _log_mismatches(self, digests: Mapping[int, int], others: frozenset[int]) -> None:
        def list_names(nodes: Set[int]) -> str:
            names = self._context.options.names
            return " ".join(names.get(nodeid, str(nodeid)) for nodeid in sorted(nodes))

        if others and others != self._status.table.mismatched:
            differing = list_names(others)
            agreeing = list_names(digests.keys() - others)
            text = f"amf.conf on {differing} differs from that on {agreeing}"
            text += f"; no services run on {differing} until the files match"
            advice = "Copy the cluster's amf.conf there, and run `corosync-cfgtool -R`"
            self._context.log(LOG_WARNING, f"{text}. {advice}")

    # Between synchronisations.

    @property
    def is_consistent(self) -> bool:
        """True if all participating members are known to apply the same messages, under one amf.conf.

        Otherwise their tables could differ, and two nodes could run the same service.
        """
        return not (self._has_diverged or self._unconfirmed)

    @property
    def epoch(self) -> int | None:
        """A number for this ring and its reloads, or None while this node's table may rightly differ.

        Members with the same epoch have applied the same inputs at each `position`.
        """
        status = self._status
        if self._has_diverged or not (status.synchronised and status.participates):
            return None
        return (status.ring_seq ^ self._reloads) & LOW_32_BITS

    def on_reload(self) -> ReloadPosition | None:
        """Record a reload and its position in the message order. Return the message to send, if any.

        A node drops each message whose digest differs from that of its own amf.conf. Nodes that load the same
        file at different positions therefore drop different messages, and their tables differ.
        """
        self._reloads = zlib.crc32(f"{self.position} {self._digest}".encode(), self._reloads)
        self._unconfirmed = set(self._status.table.present) - {self._context.nodeid}
        self._recent_reloads.append(self._reloads)
        is_between_exchanges = self._ring and self._trans is None
        if is_between_exchanges:
            return ReloadPosition(self._ring, self._reloads)
        return None

    def on_delivered(self, digest: int) -> bool:
        """Count a delivered message, and return True if its sender has this node's amf.conf."""
        self.position += 1
        return digest == self._digest

    def on_reload_position(self, nodeid: int, message: ReloadPosition) -> None:
        """Check that this node has made the same reloads as a member, and so dropped the same messages."""
        if message.ring != self._ring or nodeid not in self._status.table.present:
            return
        # A recent checksum that is not the latest proves nothing: the member's next one may be in flight.
        if message.checksum not in self._recent_reloads:
            self.request_comparison()
        elif message.checksum == self._reloads:
            self._unconfirmed.discard(nodeid)

    def request_comparison(self) -> None:
        """Force a new ring soon, because the members' amf.conf files differ or did so during this ring."""
        self._has_diverged = True
        if self._compare_timer is None:
            self._compare_timer = self._context.call_later(MISMATCH_GRACE_TIME, self._on_grace_time_over)

    @property
    def is_comparison_pending(self) -> bool:
        """True if this node may be about to force a new ring."""
        return self._compare_timer is not None

    def _on_grace_time_over(self) -> None:
        # If another node has just forced a new ring, wait. Forcing one during Totem's GATHER state would drop
        # all other members from the membership.
        if self._context.is_up_to_date:
            self._force_new_ring()
        else:
            self._compare_timer = self._context.call_later(MISMATCH_GRACE_TIME, self._force_new_ring)

    def _force_new_ring(self) -> None:
        self._compare_timer = None
        if self._has_diverged:
            self._context.log(LOG_NOTICE, "amf.conf has changed on some nodes; forming a new ring to compare")
            self._context.map.set(FORCE_GATHER, icmap.text("yes"))


def _digest_of(version: Version[SnapshotEntry], digests: Mapping[int, int]) -> int:
    """Return the digest of the amf.conf that belongs to a version of the table."""
    return digests[min(version.members)]


def _precedence(version: Version[SnapshotEntry], digests: Mapping[int, int]) -> tuple[int, int, int, int]:
    """Return a sort key for versions of the table, by which the winner sorts first.

    The newest quorate ring wins. Ties go to the most common amf.conf, and then to the version with more
    members.
    """
    own_digest = _digest_of(version, digests)
    nodes_with_same_file = sum(digest == own_digest for digest in digests.values())
    return -version.quorate_ring, -nodes_with_same_file, -len(version.members), min(version.members)
