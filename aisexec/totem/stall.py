"""Finds out from the token that delivery is stalled, which members lack the message, and whose line is bad.

The token's aru names one member that lacks the oldest unacknowledged message. The next member in the ring
that has the message retransmits it. Neither of the two can tell at which end it gets lost, so a line is
blamed only on the evidence of a third member. This module sends nothing, and excludes no member.

The node that lacks the messages leaves the ring only after `fail_recv_const` rotations. It is not excluded
sooner, because the fault may be the sender's, and the wrong node could be fenced.
"""

from __future__ import annotations

from aisexec.totem import wire
from aisexec.totem.core import Core, State
from aisexec.totem.limits import STALL_REQUESTS, STALL_TIME
from aisexec.totem.sequence import following
from aisexec.totem.types import RingId, Stall


class StallDetector:
    """Samples the ring about once a second, so that a token visit costs nothing more."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._begin(None)

    def _begin(self, message: tuple[RingId, State, int] | None) -> None:
        self._message = message
        """The oldest message that some member lacked at the last sample."""
        self._since = self._core.now
        self._has_received_copy = False
        self._is_always_requested = True
        """True if the predecessor lacks the message. Under flow control, a holder can leave a request."""

    @property
    def is_suspected(self) -> bool:
        """True if the retransmissions of a message have failed so often that delivery counts as stalled."""
        return self._core.aru_count >= self._core.settings.miss_count_const + STALL_REQUESTS

    def check(self) -> Stall | None:
        """Take a sample, and return the stall if there is one."""
        stall = self.suspect()
        return stall if self._core.last_token_at - self._since >= STALL_TIME else None

    def suspect(self) -> Stall | None:
        """Take a sample, and return what will count as a stall once it has lasted for STALL_TIME."""
        core = self._core
        frame = core.last_token_frame
        is_waiting = core.aru_count and core.state in (State.OPERATIONAL, State.RECOVERY)
        if not (is_waiting and frame and wire.check_header(frame) == wire.FrameType.ORF_TOKEN):
            return None
        token = wire.read_orf_token(frame)
        seq = following(token.aru)
        if (core.ring_id, core.state, seq) != self._message:
            self._begin((core.ring_id, core.state, seq))
        self._has_received_copy |= (core.ring_id.seq, seq) in core.retransmitted
        if not self.is_suspected:
            return None
        self._is_always_requested &= core.retransmits.arrived_with_request(core.my_token_seq, seq)
        return self._diagnose(token.aru_addr, core.sort_queue().get(seq))

    def _diagnose(self, behind: int, frame: bytes | None) -> Stall:
        """Describe the stall. `frame` is the missing message, if this node has it."""
        core = self._core
        members = core.new_memb if core.state is State.RECOVERY else core.memb
        lacking = {behind}
        if frame is None:
            lacking.add(core.me)
        if self._is_always_requested:
            lacking.add(members[members.index(core.me) - 1])
        place = members.index(behind)
        others = [nodeid for nodeid in members[place:] + members[:place] if nodeid not in lacking]
        sender = others[0] if others else 0
        faulty = 0
        if len(others) == 1 and len(lacking) > 1:
            faulty = sender
        elif frame is not None and sender != core.me:
            is_from_sender = self._has_received_copy or wire.read_mcast_key(frame).nodeid == sender
            faulty = behind if is_from_sender else 0
        return Stall(members, tuple(sorted(lacking)), sender, faulty, core.state is State.RECOVERY)
