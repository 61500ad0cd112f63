"""Records which changes to checkpoints were made under quorum.

A ring counts as quorate while any node with this service reports quorum, since that node's clients rely on
it. A node reports its quorum state in its sync digest, and in a QUORUM message whenever the state changes.
Both are totally ordered, so all nodes mark the same changes.

Changes delivered in a transitional configuration are not marked, because the members may deliver different
changes then. If the next ring has quorum, they are marked as changes of that ring.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt.codec import pack_quorum, unpack_quorum
from aisexec.services.data.ckpt.messages import QuorumReport, epoch_of
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.state import newest_change


class Quorum:
    """Tracks the quorum reports of the members of a synchronised ring."""

    def __init__(self, context: Context, registry: Registry) -> None:
        self._context = context
        self._registry = registry
        self._ring_seq = 0
        self._quorate: frozenset[int] = frozenset()
        """The nodes that currently report quorum."""
        self._announced: bool | None = None
        """The quorum state that this node last reported, or None during a ring change."""

    def decide(self, quorate: frozenset[int]) -> None:
        """Stop deleting unused checkpoints while no node has quorum. Absent nodes may be using them."""
        self._registry.keeps_idle = self._context.options.votequorum and not quorate

    def begin(self, ring_seq: int, quorate: frozenset[int]) -> None:
        """Start tracking a newly synchronised ring, in which the nodes in `quorate` have reported quorum."""
        self._ring_seq, self._quorate = ring_seq, quorate
        self._announced = self._context.nodeid in quorate
        self.announce()

    @property
    def wants_token(self) -> bool:
        """True if this node's quorum state has changed since it was last reported."""
        return self._announced is not None and self._announced != self._context.quorate

    def announce(self) -> None:
        """Multicast a QUORUM message if this node has gained or lost quorum."""
        if not self.wants_token:
            return
        quorate = self._context.quorate
        if self._context.multicast([pack_quorum(QuorumReport(epoch_of(self._ring_seq), quorate))]):
            self._announced = quorate
        else:
            self._context.want_token()

    def on_message(self, nodeid: int, message: bytes) -> None:
        report = unpack_quorum(message)
        if self._announced is None or report.epoch != epoch_of(self._ring_seq):
            return
        quorate = self._quorate | {nodeid} if report.quorate else self._quorate - {nodeid}
        if not quorate:
            self._note_changes()
        self._quorate = quorate
        self.decide(quorate)

    def end(self) -> None:
        """Stop tracking at a ring change."""
        self._note_changes()
        self._quorate, self._announced = frozenset(), None

    def _note_changes(self) -> None:
        """If the ring has quorum, mark the current version of each checkpoint and tombstone as quorate."""
        if not self._quorate:
            return
        ring, tombstones = self._context.newest_quorum.of(self._ring_seq), self._registry.tombstones
        for one in self._registry.table:
            if one.last_update:
                one.quorate_change = newest_change(one.quorate_change, one.version, ring)
        for ident, tombstone in tombstones.items():
            if tombstone.time:
                change = newest_change(tombstone.quorate_change, tombstone.version, ring)
                tombstones[ident] = tombstone._replace(quorate_change=change)
