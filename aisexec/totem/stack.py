"""The executive's interface to Totem: totally ordered messages to named groups, and configuration changes.

This module adds packing, reassembly and group names to the ring. Like the ring, it takes frames and time as
input and returns effects.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence, Set

from aisexec.totem import early_consensus
from aisexec.totem._mailbox import Mailbox
from aisexec.totem.assembly import Assembly, Sink
from aisexec.totem.consensus import awaited_nodes
from aisexec.totem.core import State
from aisexec.totem.limits import EXECUTIVE_MESSAGE_MAX as EXECUTIVE_MESSAGE_MAX
from aisexec.totem.limits import GROUPS_MAX
from aisexec.totem.membership_report import CompletedChange
from aisexec.totem.packing import LENGTH_SIZE, Packer
from aisexec.totem.ring import Ring
from aisexec.totem.settings import Settings
from aisexec.totem.stall import StallDetector
from aisexec.totem.stats import Stats
from aisexec.totem.types import Configuration, Effect, RingId, Upper
from aisexec_ipc.layout import Buffer

_U16 = struct.Struct("<H")
_ONE_GROUP = b"\x01\x00"


class Totem:
    """One node's protocol stack."""

    def __init__(self, settings: Settings, nodeid: int, ring_seq: int, upper: Upper) -> None:
        self._upper = upper
        self.ring = Ring(settings, nodeid, ring_seq, self)
        self.core = self.ring.core
        self.stalls = StallDetector(self.core)
        # These run for every frame, so bind the ring's methods directly and save a call.
        self.receive = self.ring.receive
        self.deliver = self.ring.deliver
        self.send_early = self.ring.send_early
        self.next_timer = self.ring.next_timer
        self.take_effects = self.ring.take_effects
        self._packer = self.core.staging = Packer(settings.packet_size, self.core)
        self.mailbox = Mailbox(self.core, self._packer, self.ring.wake)
        # Packets delivered while services synchronise are reassembled separately, so that a message
        # interrupted by the change can continue afterwards (docs/protocol/totem.md 7.6).
        self._regular = Assembly(self._message, self._malformed)
        self._transitional = Assembly(self._message, self._malformed)
        self.core.assembly = self._transitional
        self._in_callback = self._callback_rearmed = False
        """Whether the token-passed callback is running, and whether it has requested itself again."""
        self._joined = False
        self._left: tuple[int, ...] = ()

    # Entry points; see Ring.

    def set_sink(self, sink: Sink) -> None:
        """Offer each complete message to a compiled receiver before delivering it to Python."""
        self._regular.sink = self._transitional.sink = sink

    def start(self, now: float) -> None:
        """Start looking for other nodes, because the network is up."""
        self.ring.start(now)

    def without_stale(
        self, frames: Sequence[tuple[bytes, str]], now: float
    ) -> list[tuple[bytes, str]]:
        return self.ring.without_stale(frames, now)

    def handle_timer(self, now: float) -> None:
        """Run the handlers of all expired timers."""
        self.ring.handle_timer(now)

    def interface_up(self, now: float) -> None:
        """Look for other nodes again, because the network interface has come back up."""
        self.ring.start(now)

    def force_gather(self, now: float) -> None:
        """Form a new membership, as if the token had been lost."""
        self.ring.force_gather(now)

    def form_new_ring(self, now: float) -> None:
        """Form a new ring with the same members, unless one is being formed already."""
        self.ring.form_new_ring(now)

    def stop_awaiting(self, off: Set[int], now: float) -> None:
        """Form the next ring without waiting for consensus, if only these powered-off nodes are missing."""
        self.ring.stop_awaiting(off, now)

    def use_early_consensus(self, is_agreed: bool) -> None:
        """Switch early consensus on or off for the installed ring. Every ring begins without it."""
        if is_agreed:
            early_consensus.start(self.core)
        else:
            early_consensus.stop(self.core)

    def leave(self, now: float) -> None:
        """Multicast a leave message."""
        self.ring.leave(now)

    def reconfigure(self, settings: Settings, now: float) -> None:
        """Apply new settings, except net_mtu. All nodes must do so at the same place in the total order."""
        self.ring.reconfigure(settings, now)

    # For the layer above.

    @property
    def effects(self) -> Sequence[Effect]:
        """The pending effects, without removing them."""
        return self.core.effects

    @property
    def members(self) -> tuple[int, ...]:
        """The members of the installed ring."""
        return self.core.memb

    @property
    def ring_id(self) -> RingId:
        return self.core.ring_id

    @property
    def awaited_nodes(self) -> frozenset[int]:
        """The nodes that have not yet agreed on the ring that is being formed."""
        return awaited_nodes(self.core)

    def expect_exit(self, nodeid: int, by: str) -> None:
        """Record, for the membership report, that `by` has told node `nodeid` to exit immediately."""
        self.core.change_report.on_kill_request(nodeid, by)

    def explain_change(self) -> CompletedChange:
        """Describe the membership change that has just completed with synchronisation."""
        return self.core.change_report.finish(self.core.ring_id, self.core.now)

    def is_member_or_candidate(self, nodeid: int) -> bool:
        """Return whether `nodeid` is a member or a candidate for the ring that is being formed."""
        return nodeid in self.core.proc

    @property
    def token_received_at(self) -> float:
        """When the token last arrived, on the clock of `now`; 0 before the first token."""
        return self.core.last_token_at

    @property
    def ring_ended_at(self) -> float:
        """When the previous ring's token last arrived; 0 if there was no previous ring."""
        return self.core.ring_ended_at

    @property
    def last_rotation_at(self) -> float:
        """The value of `rotation_began_at` when the previous ring ended."""
        return self.core.last_rotation_at

    @property
    def rotation_began_at(self) -> float:
        """When this node last had a token that has since visited all other members; 0 before any rotation."""
        return self.core.rotation_began_at

    @property
    def is_up_to_date(self) -> bool:
        """True if this node delivered every message that all members received and another one delivered."""
        core = self.core
        # No ring can form without this node before one of these timeouts expires, even if it was paused.
        wait_limit = min(core.shortest_token, core.settings.consensus)
        return (
            core.state is State.OPERATIONAL
            and core.my_high_delivered == core.my_high_seq
            and core.now - core.rotation_began_at < wait_limit
        )

    @property
    def early_token(self) -> float:
        """The configured `early_token` while all members have agreed to it, and otherwise 0."""
        detector = self.core.detector
        return detector.token if detector is not None and self.core.configured.early_token else 0.0

    @property
    def mtu(self) -> int:
        """The maximum payload of a frame in bytes."""
        return self.core.settings.net_mtu

    @property
    def stats(self) -> Stats:
        return self.core.stats

    def submit(
        self, group: bytes, parts: Sequence[Buffer], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        """Queue a message for totally ordered multicast (see Mailbox.submit)."""
        return self.mailbox.submit(group, parts, safe=safe, tentative=tentative)

    def cancel(self, group: bytes, parts: Sequence[bytes]) -> bool:
        """Cancel the last submitted message if it is still staged (see Mailbox.take_back)."""
        return self.mailbox.cancel(group, parts)

    def slots_free(self) -> int:
        """Return the number of free frame slots in the send queue."""
        return self.core.slots_free()

    @property
    def backlog(self) -> int:
        """The number of frames that were in the send queue at the last token visit."""
        return self.core.flow.queued_last_visit

    @property
    def packer(self) -> Packer:
        """The packer, for callers that check for space and call wake() themselves (services._admission)."""
        return self._packer

    def wake(self) -> None:
        """Request a held token, because a message is about to be passed to the packer."""
        self.ring.wake()

    @property
    def circulating(self) -> bool:
        """True if the token circulates among several members without being held, so that it returns soon."""
        core = self.core
        return core.state is State.OPERATIONAL and not core.token_held and len(core.memb) > 1

    @property
    def has_work_for_own_token(self) -> bool:
        """True if this node sends the next token to itself and has work for that token to do."""
        core = self.core
        if core.token_reclaimed:
            return True
        if len(core.memb) != 1 or core.next_hop != core.me:
            return False
        return (
            core.state is not State.OPERATIONAL
            or bool(core.send_queue)
            or self._packer.staged
            or core.my_high_delivered != core.my_high_seq
            or (core.token_callback_wanted and not self._callback_rearmed)
        )

    def frames_waiting(self) -> int:
        """Return the number of frames in the send queue."""
        return len(self.core.send_queue)

    def queue_fill(self) -> int:
        """Return the percentage of the send queue that is in use."""
        core = self.core
        return 100 - max(0, core.slots_free()) * 100 // core.queue_slots

    def call_when_token_passed(self) -> None:
        """Request one call of Upper.token_passed() after the token is next forwarded."""
        self.core.token_callback_wanted = True
        self._callback_rearmed = self._in_callback
        self.ring.wake()

    def synchronised(self) -> None:
        """Resume normal traffic, because the services have synchronised."""
        self._packer.flush()
        core = self.core
        core.waiting_trans_ack = False
        # The first renewal of the leases takes several more rotations.
        core.steady_until = min(core.steady_until, core.now + core.configured.token)
        if self._joined:
            core.q_new.extendleft(reversed(core.interrupted.restart()))
            self._joined = False
        # Receivers switch reassembly buffers here, so a partly sent message must start again.
        core.q_new.extend(core.interrupted_trans.restart())
        core.q_new.extend(core.q_trans)
        core.q_trans.clear()
        core.assembly.stop = True  # switch buffers after the current frame
        core.assembly = self._regular

    # RingUser.

    def configuration(self, change: Configuration) -> None:
        if change.transitional:
            early_consensus.stop(self.core)
            # Keep their fragments for now: the rest may be among the old ring's last messages.
            self._left = change.left
            self._packer.flush()
        if change.joined:
            self._joined = True
            # Joining nodes have not seen the start of a partly sent message (see aisexec.totem.interrupted).
            self.core.q_trans.extendleft(reversed(self.core.interrupted_trans.restart()))
        self._upper.configuration(change)

    def recovered(self) -> None:
        for nodeid in self._left:
            self._regular.forget(nodeid)
            self._transitional.forget(nodeid)
        self.core.assembly = self._transitional

    def token_received(self) -> None:
        if self._packer.staged and self.core.wants_staged():
            self._packer.flush()

    def token_passed(self) -> None:
        self._in_callback = True
        self._upper.token_passed()
        self._in_callback = False

    # Reassembly callbacks.

    def _malformed(self, nodeid: int, problem: str) -> None:
        self.core.anomaly("packet", f"node {nodeid}", problem)

    def _message(self, nodeid: int, message: bytes) -> None:
        """Parse the group names at the start of a message and deliver it to each group."""
        size = len(message)
        if message[:2] == _ONE_GROUP and size >= 4 and (end := 4 + (message[2] | message[3] << 8)) <= size:
            self._upper.deliver(message[4:end], nodeid, message[end:])
            return
        try:
            (count,) = _U16.unpack_from(message)
            offset = LENGTH_SIZE * (count + 1)
            lengths = struct.unpack_from(f"<{count}H", message, LENGTH_SIZE)
        except struct.error:
            self.core.anomaly("packet", f"node {nodeid}", f"message of {size} bytes without a group")
            return
        names = []
        for length in lengths:
            names.append(message[offset : offset + length])
            offset += length
        if offset > size or count > GROUPS_MAX:
            self.core.anomaly("packet", f"node {nodeid}", f"message for {count} groups in {size} bytes")
            return
        body = message[offset:]
        for name in names:
            self._upper.deliver(name, nodeid, body)
