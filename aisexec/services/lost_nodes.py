"""Decides what a partition may do with the locks and services of nodes that it cannot reach.

A partition keeps what it holds for as long as no other may take it over. Taking over requires proof that the
other side has stopped. There are three kinds of proof:

    the node's leave message                                  `left`
    we have quorum, it has not, and its lease has expired     `begin_leases`
    it was fenced, or an operator declared it down            `off`

A service computes its `claim` after synchronisation and whenever quorum or a proof changes. It multicasts the
claim, so that all members apply it at the same point in the total order.

If a two-node peer never takes over by itself, leases do not expire: see `may_be_replaced`.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from enum import IntEnum

from aisexec.icmap import Change, u8
from aisexec.services.base import Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.lease import lease
from aisexec.services.lease_length import STOPPING
from aisexec.services.options import ExecutiveOptions
from aisexec.services.votequorum.config import TWO_NODE_KEY
from aisexec.totem.types import Configuration
from aisexec_ipc.votes import votes_needed


class Claim(IntEnum):
    """What a partition may grant or start. The values go on the wire."""

    NOTHING = 0
    """Another partition may have quorum. What is held here stays usable until the lease expires."""
    EVERYTHING = 1
    """No other partition can grant anything. What lost nodes held is free once their leases expire."""
    OWN = 3
    """With `two_node` both halves are quorate, so each may use and pass on only what it held at the split."""


class LostNodes:
    """One service's record of the nodes that are absent and may still hold something."""

    def __init__(self, context: Context, over: Callable[[int], None], sure: Callable[[], None]) -> None:
        """`over` is called with a node whose lease has expired, and `sure` when the claim may have changed.
        """
        self._context = context
        self._on_expired = over
        self._on_claim_changed = sure
        self._grace_until = 0.0
        self._leases = Deadlines[int](context, self._on_lease_timer)
        self._departed: set[int] = set()
        """Nodes that have sent a leave message."""
        self._restart_deadlines: dict[int, float] = {}
        """For each node that announced a daemon restart, the time until which we wait for it."""
        self.gone: set[int] = set()
        """Nodes that are known to be down: fenced, or declared down by an operator."""
        self.since: dict[int, float] = {}
        """For each lost node that may still hold something, the time from which its lease is counted."""
        self._left_ring: dict[int, float] = {}
        """For each absent node, the time at which its last ring with us ended."""
        self._was_without_quorum = False
        self._missed_reload: set[int] = set()
        """Peers that were absent when `two_node` was turned off, and therefore still act on it."""
        self.removed: dict[str, int] = {}
        """The ids of lost nodes that a reload has removed from the nodelist, by name."""
        context.map.track(TWO_NODE_KEY, self._two_node_changed)

    @property
    def two_node(self) -> bool:
        """True if a peer may be quorate without this node, because of `two_node`."""
        return self._has_two_node(self._context.options) or bool(self._missed_reload)

    def _has_two_node(self, options: ExecutiveOptions) -> bool:
        """Return True if `two_node` is set in the options or in effect in votequorum; the two can differ."""
        return options.quorum.two_node or bool(self._context.map.number(TWO_NODE_KEY))

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Record which absent nodes have missed a reload, and which ones it has removed."""
        if self._has_two_node(old):
            self._missed_reload |= self._unproven(old.addresses.keys())
        self._missed_reload &= new.addresses.keys()
        names = {**self.removed, **{name: nodeid for nodeid, name in old.names.items()}}
        removed = self.since.keys() - new.addresses.keys()
        self.removed = {name: nodeid for name, nodeid in names.items() if nodeid in removed}

    def _two_node_changed(self, change: Change) -> None:
        if change.old == u8(1):
            self._missed_reload |= self._unproven(self._context.options.addresses.keys())
        self._on_claim_changed()

    def given_up(self, nodeid: int) -> float | None:
        """Forget a lost node whose holdings are now free. Return the time it was lost, if known."""
        if nodeid in self._missed_reload:
            self._missed_reload.remove(nodeid)
            self._on_claim_changed()
        return self.since.pop(nodeid, None)

    def _unproven(self, nodes: Set[int]) -> set[int]:
        """Return those of `nodes` that are absent without proof that they have stopped."""
        return set(nodes) - set(self._context.members) - self._departed - self.gone

    @property
    def provided(self) -> bool:
        """True if a quorum provider is configured. Without one, every partition acts alone and at once."""
        return self._context.options.votequorum

    def claim(self, *, takes_over: bool) -> Claim:
        """Return this partition's claim. `takes_over` is the service's `two_node_takeover` setting."""
        if self.may_give(takes_over=takes_over):
            return Claim.EVERYTHING
        return Claim.OWN if self.may_keep() else Claim.NOTHING

    def may_be_replaced(self, *, takes_over: bool) -> bool:
        """Return True if other nodes would take over this node's holdings once its lease expires."""
        partner_waits = self.provided and self._has_two_node(self._context.options) and not takes_over
        return not (partner_waits or self.is_only_node)

    @property
    def is_only_node(self) -> bool:
        """True if this node is the only one in the nodelist."""
        return self._context.options.addresses.keys() == {self._context.nodeid}

    def may_give(self, *, takes_over: bool) -> bool:
        """Return True if this partition may grant anything, because no other partition can.

        `takes_over` lets one half of a two-node cluster take over from the other without proof.
        """
        context = self._context
        if self.provided and not context.quorate:
            self._was_without_quorum = True
        elif self._was_without_quorum and self._has_device and self._has_absent_nodes:
            # Until now the device may have voted for other nodes, whose grants we do not know.
            self._was_without_quorum = False
            self._start_grace_period()
        if self.doubts:
            return False
        if not self.provided:
            return True
        if not context.quorate or not self.two_node:
            return context.quorate
        return takes_over or not self._unproven(context.options.addresses.keys())

    def may_keep(self) -> bool:
        """Return True if this half of a two-node cluster may go on using what it held at the split."""
        return self.provided and not self.doubts and self.two_node and self._context.quorate

    @property
    def _has_device(self) -> bool:
        return self._context.options.quorum.device is not None

    def left(self, nodeid: int) -> None:
        """Record a node's leave message."""
        self._departed.add(nodeid)

    def off(self, nodeid: int) -> None:
        """Record that a node is known to be down, and report that to all services on this node."""
        if nodeid not in self.gone:
            self.gone.add(nodeid)
            self._missed_reload.discard(nodeid)
            self._context.report_node_off(nodeid)

    def suspect(self, nodes: Set[int]) -> None:
        """Count `nodes` as lost from now on, unless they already are, because they may hold something."""
        for nodeid in nodes if self.provided else ():
            self.since.setdefault(nodeid, self._context.now)

    def returns(self, nodeid: int) -> None:
        """Record that a node's daemon is restarting, so that it is not fenced before its lease expires."""
        timeout = lease(self._context) + STOPPING
        self._restart_deadlines[nodeid] = self._context.now + timeout
        self._context.call_later(timeout, self._on_claim_changed)

    def is_awaited(self, nodeid: int) -> bool:
        """Return True if the node announced a daemon restart and may still rejoin in time."""
        return self._context.now < self._restart_deadlines.get(nodeid, 0.0)

    @property
    def missing(self) -> Set[int]:
        """The lost nodes that may still hold something and are neither known to be down nor restarting."""
        return {nodeid for nodeid in self.since.keys() - self.gone if not self.is_awaited(nodeid)}

    def configuration(self, change: Configuration) -> None:
        """Record when the leases of departed nodes were last renewed at the latest.

        That is our last token in their ring. With a quorum device it is now, because the device may have
        voted for them while we were forming the new ring.
        """
        now = self._context.now
        if self._has_device and now > self._context.last_rotation_at + lease(self._context):
            self._was_without_quorum = True  # a paused node is not told that it lost the vote
        ended = now if self._has_device else self._context.ring_ended_at
        self._left_ring.update(dict.fromkeys(change.left, ended))
        for nodeid in change.members:
            self._left_ring.pop(nodeid, None)

    def compare(self, known: Set[int], present: Set[int], *, merged: bool) -> list[int]:
        """Update the lost nodes for a new ring. Return the nodes whose holdings are free at once.

        `known` holds the nodes that may hold something. `merged` means that other partitions have joined;
        they may have seen a lost node more recently, so its lease is counted from now.
        """
        now = self._context.now
        self._departed -= present
        self._missed_reload.difference_update(self._context.members)
        self.gone -= present | set(self._context.members)
        before = {} if merged else self.since
        lost = sorted(known - self._departed - present)
        if not self.provided:
            self.since = {}
            return lost
        known_since = {} if merged else self._left_ring
        self.since = {**before, **{n: before.get(n, known_since.get(n, now)) for n in lost}}
        self.since = {nodeid: at for nodeid, at in self.since.items() if nodeid not in present}
        return []

    def doubt(self, remembering: int, *, learnt: bool) -> None:
        """Start a grace period of one lease if absent nodes may hold things that no member knows of.

        `remembering` counts the members that know the newest known quorate ring. If they are too few for
        quorum, there may have been a later ring whose members have since forgotten it.

        `learnt` means that this node was not among them. Otherwise a running grace period continues, because
        some of those members may know that ring only at second hand.
        """
        enough = remembering >= votes_needed(self._node_votes + self._device_votes, 0, two_node=self.two_node)
        if learnt or not self._has_absent_nodes:
            self._grace_until = 0.0
        if self.provided and not enough and self._has_absent_nodes:
            self._start_grace_period()

    @property
    def doubts(self) -> bool:
        """True during the grace period in which absent nodes may hold things that no member knows of."""
        return self._context.now < self._grace_until

    @property
    def _has_absent_nodes(self) -> bool:
        return len(self._context.members) < self._node_votes

    @property
    def _node_votes(self) -> int:
        """The expected votes of all nodes, without those of a quorum device."""
        options = self._context.options
        listed = len(options.addresses) if self._has_device else 0
        return max(options.quorum.expected_votes - self._device_votes, listed)

    @property
    def _device_votes(self) -> int:
        device = self._context.options.quorum.device
        return 0 if device is None else device.votes

    def _start_grace_period(self) -> None:
        timeout = lease(self._context) + STOPPING
        self._grace_until = self._context.now + timeout
        self._context.call_later(timeout, self._on_claim_changed)

    def begin_leases(self) -> dict[int, float]:
        """Start the expiry timers of all lost nodes, and return the seconds left for each.

        If a quorum device has just restored our quorum, they may have had it until now, so their leases
        restart.
        """
        if self._has_device and self._was_without_quorum:
            self.since = dict.fromkeys(self.since, self._context.now)
        self._was_without_quorum = False
        left = {nodeid: self._seconds_left(since) for nodeid, since in sorted(self.since.items())}
        for nodeid, seconds in left.items():
            self._leases.set(seconds, nodeid)
        return left

    def _seconds_left(self, since: float) -> float:
        return max(0.0, since + lease(self._context) + STOPPING - self._context.now)

    def _on_lease_timer(self, nodeid: int) -> None:
        """Report that a node's lease has expired, unless it has rejoined and been lost again meanwhile."""
        if self._seconds_left(self.since.get(nodeid, self._context.now)) <= STOPPING:
            self._on_expired(nodeid)
