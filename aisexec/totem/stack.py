"""Totem as the executive sees it: named groups of messages in total order, and configurations.

Puts packing, reassembly and group names on top of the ring.  Like the ring it is fed with bytes and
time and leaves effects behind.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

from aisexec.totem._mailbox import Mailbox
from aisexec.totem.assembly import Assembly, Sink
from aisexec.totem.core import State
from aisexec.totem.limits import EXECUTIVE_MESSAGE_MAX as EXECUTIVE_MESSAGE_MAX
from aisexec.totem.limits import GROUP_ROOM as GROUP_ROOM
from aisexec.totem.limits import GROUPS_MAX
from aisexec.totem.packing import LENGTH_SIZE, Packer
from aisexec.totem.ring import Ring
from aisexec.totem.settings import Settings
from aisexec.totem.stats import Stats
from aisexec.totem.types import Configuration, Effect, RingId, Upper

_U16 = struct.Struct("<H")


class Totem:
    """One node's protocol stack."""

    def __init__(self, settings: Settings, nodeid: int, ring_seq: int, upper: Upper) -> None:
        self._upper = upper
        self.ring = Ring(settings, nodeid, ring_seq, self)
        self.core = self.ring.core
        # Doors that are used for every frame, and nothing but the way to the ring's.
        self.receive = self.ring.receive
        self.receive_next = self.ring.receive_next
        self.deliver = self.ring.deliver
        self.send_early = self.ring.send_early
        self.next_timer = self.ring.next_timer
        self.take_effects = self.ring.take_effects
        self._packer = self.core.staging = Packer(settings.packet_size, self.core)
        self.mailbox = Mailbox(self.core, self._packer, self.ring.wake)
        # Packets delivered while the services are being synchronised are put together apart: a
        # message interrupted by the change goes on after it (docs/protocol/totem.md 7.6).
        self._regular = Assembly(self._message, self._malformed)
        self._transitional = Assembly(self._message, self._malformed)
        self.core.assembly = self._transitional
        self._calls_back = self._waits_for_others = False
        """Who wants to be called back after the next token was just called, and had not got what it needs."""
        self._joined = False
        self._left: tuple[int, ...] = ()

    # Doors, see Ring.

    def set_sink(self, sink: Sink) -> None:
        """Whole messages are offered to a compiled receiver first."""
        self._regular.sink = self._transitional.sink = sink

    def start(self, now: float) -> None:
        """The network is up."""
        self.ring.start(now)

    def without_stale(
        self, frames: Sequence[tuple[bytes, str]], now: float
    ) -> list[tuple[bytes, str]]:
        """See Ring."""
        return self.ring.without_stale(frames, now)

    def handle_timer(self, now: float) -> None:
        """Run the timers that are due."""
        self.ring.handle_timer(now)

    def interface_up(self, now: float) -> None:
        """The network came back."""
        self.ring.start(now)

    def force_gather(self, now: float) -> None:
        """Form a new membership, as if the token had been lost."""
        self.ring.force_gather(now)

    def leave(self, now: float) -> None:
        """Say goodbye to the ring."""
        self.ring.leave(now)

    def reconfigure(self, settings: Settings, now: float) -> None:
        """Go on with other settings, all but net_mtu; on every node at the same place in the order."""
        self.ring.reconfigure(settings, now)

    # For the layer above.

    @property
    def effects(self) -> Sequence[Effect]:
        """What take_effects() would give."""
        return self.core.effects

    @property
    def members(self) -> tuple[int, ...]:
        """Members of the installed ring."""
        return self.core.memb

    @property
    def ring_id(self) -> RingId:
        """The current ring."""
        return self.core.ring_id

    def expect_exit(self, nodeid: int, by: str) -> None:
        """This node has been ordered to end at once; said when it is missed."""
        self.core.story.killed(nodeid, by)

    def explain_change(self) -> str:
        """The membership change that is over now that services are in step, in one line."""
        return self.core.story.in_service(self.core.ring_id, self.core.now)

    def hears(self, nodeid: int) -> bool:
        """Is this node a member, or has it been heard while a new ring is being formed?"""
        return nodeid in self.core.proc

    @property
    def token_received_at(self) -> float:
        """When the token came last, on the clock of `now`; 0 before the first one."""
        return self.core.last_token_at

    @property
    def ring_ended_at(self) -> float:
        """When the token of the ring before this one was here for the last time; 0 before the second one."""
        return self.core.ring_ended_at

    @property
    def last_rotation_at(self) -> float:
        """What `rotation_began_at` was then."""
        return self.core.last_rotation_at

    @property
    def rotation_began_at(self) -> float:
        """When we had the token that all other members have had since; 0 before the first rotation."""
        return self.core.rotation_began_at

    @property
    def is_up_to_date(self) -> bool:
        """No message that all members have got was delivered elsewhere and not here."""
        core = self.core
        # Without us there is no other ring before one of these has passed, also if we have stood still.
        patience = min(core.settings.token, core.settings.consensus)
        return (
            core.state is State.OPERATIONAL
            and core.my_high_delivered == core.my_high_seq
            and core.now - core.rotation_began_at < patience
        )

    @property
    def mtu(self) -> int:
        """Bytes of a frame behind its header."""
        return self.core.settings.net_mtu

    @property
    def stats(self) -> Stats:
        """Counters."""
        return self.core.stats

    def submit(
        self, group: bytes, parts: Sequence[bytes], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        """See Mailbox."""
        return self.mailbox.submit(group, parts, safe=safe, tentative=tentative)

    def take_back(self, group: bytes, parts: Sequence[bytes]) -> bool:
        """See Mailbox."""
        return self.mailbox.take_back(group, parts)

    def slots_free(self) -> int:
        """Frames for which there is room in the send queue."""
        return self.core.slots_free()

    @property
    def backlog(self) -> int:
        """Frames that waited in the send queue when the token came last."""
        return self.core.flow.queued_last_visit

    @property
    def packer(self) -> Packer:
        """For who looks for room and wakes us himself (aisexec.services._admission)."""
        return self._packer

    def wake(self) -> None:
        """Something is about to be handed to the packer."""
        self.ring.wake()

    @property
    def circulating(self) -> bool:
        """The token goes round without a rest, and will be here again soon."""
        core = self.core
        return core.state is State.OPERATIONAL and not core.token_held and len(core.memb) > 1

    @property
    def in_hurry_alone(self) -> bool:
        """The next token comes from ourselves, and would have something to do if it came now."""
        core = self.core
        if core.taken_up:
            return True
        if len(core.memb) != 1 or core.next_hop != core.me:
            return False
        return (
            core.state is not State.OPERATIONAL
            or bool(core.send_queue)
            or self._packer.staged
            or core.my_high_delivered != core.my_high_seq
            or (core.token_callback_wanted and not self._waits_for_others)
        )

    def frames_waiting(self) -> int:
        """Frames in the send queue."""
        return len(self.core.send_queue)

    def queue_fill(self) -> int:
        """Percent of the send queue in use."""
        core = self.core
        return 100 - max(0, core.slots_free()) * 100 // core.queue_slots

    def call_when_token_passed(self) -> None:
        """Upper.token_passed() will be called once, after the token has been passed on."""
        self.core.token_callback_wanted = True
        self._waits_for_others = self._calls_back
        self.ring.wake()

    def synchronised(self) -> None:
        """The services are in step: normal traffic goes on."""
        self._packer.flush()
        core = self.core
        core.waiting_trans_ack = False
        if self._joined:
            core.q_new.extendleft(reversed(core.interrupted.restart()))
            self._joined = False
        # Receivers put together apart what comes from here on, so the rest of a message that is partly
        # sent would be of no use to them.
        core.q_new.extend(core.interrupted_trans.restart())
        core.q_new.extend(core.q_trans)
        core.q_trans.clear()
        core.assembly.stop = True  # the frame that is being looked at is the last one for it
        core.assembly = self._regular

    # RingUser.

    def configuration(self, change: Configuration) -> None:
        """A configuration change in its place in the total order."""
        if change.transitional:
            # The rest of what those who left had begun may still be among the last old messages.
            self._left = change.left
            self._packer.flush()
        if change.joined:
            self._joined = True
            # Who joins has not seen its beginning (see aisexec.totem.interrupted).
            self.core.q_trans.extendleft(reversed(self.core.interrupted_trans.restart()))
        self._upper.configuration(change)

    def recovered(self) -> None:
        """From here on the new ring's messages are put together."""
        for nodeid in self._left:
            self._regular.forget(nodeid)
            self._transitional.forget(nodeid)
        self.core.assembly = self._transitional

    def token_received(self) -> None:
        """Hand down what is staged."""
        if self._packer.staged and self.core.wants_staged():
            self._packer.flush()

    def token_passed(self) -> None:
        """The token has gone."""
        self._calls_back = True
        self._upper.token_passed()
        self._calls_back = False

    # Inside.

    def _malformed(self, nodeid: int, problem: str) -> None:
        self.core.anomaly("packet", f"node {nodeid}", problem)

    def _message(self, nodeid: int, message: bytes) -> None:
        """Find the group in front of the message and hand it up."""
        size = len(message)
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
