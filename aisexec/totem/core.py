"""State of one node in the single-ring protocol, and the few things it can do to the outside.

The procedures live in one file for each part of the paper: gather, consensus, commit, recovery,
operational, token_visit.  They change this state and leave effects behind; nothing here reads a
clock, a socket or a file.
"""

from __future__ import annotations

from collections import deque
from enum import Enum
from typing import Protocol

from aisexec.totem import wire
from aisexec.totem._flow_control import FlowControl
from aisexec.totem._state import CoreState
from aisexec.totem.anomalies import Anomalies
from aisexec.totem.change_story import ChangeStory
from aisexec.totem.connectivity import Connectivity
from aisexec.totem.interrupted import InterruptedMessage
from aisexec.totem.limits import OWN_FRAMES_MAX, RESEND_MIN
from aisexec.totem.retransmit_report import RetransmitReport
from aisexec.totem.sequence import BEFORE_FIRST
from aisexec.totem.settings import Settings
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.stats import Stats
from aisexec.totem.timers import Timer, Timers
from aisexec.totem.types import (
    LOG_DEBUG,
    LOG_WARNING,
    Broadcast,
    Configuration,
    Log,
    RingId,
    Unicast,
)


class State(Enum):
    """The four states of the membership protocol."""

    OPERATIONAL = "OPERATIONAL"
    GATHER = "GATHER"
    COMMIT = "COMMIT"
    RECOVERY = "RECOVERY"

    __hash__ = object.__hash__  # members are single objects; Enum's own takes a call of Python code


class Gathering(Enum):
    """Why a node entered GATHER: corosync's number and wording, for logs."""

    CONSENSUS_TIMEOUT = (0, "consensus timeout")
    TOKEN_LOST_OPERATIONAL = (2, "The token was lost in the OPERATIONAL state.")
    CONSENSUS_EXPIRED = (3, "The consensus timeout expired.")
    TOKEN_LOST_COMMIT = (4, "The token was lost in the COMMIT state.")
    TOKEN_LOST_RECOVERY = (5, "The token was lost in the RECOVERY state.")
    FAILED_TO_RECEIVE = (6, "failed to receive")
    FOREIGN_MESSAGE_OPERATIONAL = (7, "foreign message in operational state")
    FOREIGN_MESSAGE_GATHER = (8, "foreign message in gather state")
    MERGE_OPERATIONAL = (9, "merge during operational state")
    MERGE_GATHER = (10, "merge during gather state")
    MERGE_JOIN = (11, "merge during join")
    JOIN_OPERATIONAL = (12, "join during operational state")
    JOIN_COMMIT = (13, "join during commit state")
    JOIN_RECOVERY = (14, "join during recovery")
    INTERFACE_CHANGE = (15, "interface change")


class RingUser(Protocol):
    """Who sits above the ring: the packer of messages into frames."""

    def configuration(self, change: Configuration) -> None:
        """Transitional or regular configuration, in its place in the total order."""

    def recovered(self) -> None:
        """All old-ring messages were delivered: from here on the new ring's are put together."""

    def token_received(self) -> None:
        """The token is here: hand down what is staged."""

    def token_passed(self) -> None:
        """The token has gone."""


class Core(CoreState):
    """See docs/protocol/totem.md 3 for each name; lists of nodeids keep the order they were learnt in."""

    def __init__(self, settings: Settings, nodeid: int, ring_seq: int, user: RingUser) -> None:
        assert nodeid > 0
        self.settings = settings
        self.me = nodeid
        self.user = user
        self.now = 0.0
        self.effects = []
        self.own_frames = deque(maxlen=OWN_FRAMES_MAX)
        self.timers = Timers(Timer)
        self.stats = Stats()
        self.anomalies = Anomalies(self.stats)
        self.connectivity = Connectivity(nodeid, settings, self.stats)
        self.story = ChangeStory()
        self.retransmits = RetransmitReport(nodeid)

        self.change_state(State.OPERATIONAL)
        self._without_members(ring_seq)
        self._without_messages()
        self._without_token()
        self._without_old_ring()

    def _without_members(self, ring_seq: int) -> None:
        """Nobody is known, and `ring_seq` was the last ring's number."""
        self.ring_id = RingId(self.me, ring_seq + 1)
        self.previous_ring_id = RingId(0, 0)
        self.token_ring_seq = self.numbered = self.ring_id.seq
        """The highest number of a ring that was seen, and that this node has given to one."""
        self.proc: list[int] = []
        self.failed: list[int] = []
        self.consensus: set[int] = set()
        self.memb = ()
        self.memb_set = frozenset()
        self.new_memb: tuple[int, ...] = ()
        self.leavers: set[int] = set()
        self.failed_to_recv = False

    def _without_messages(self) -> None:
        """Nothing is to be sent, and nothing was received."""
        self.regular_q = SortQueue()
        self.my_aru = 0
        self.my_high_seq = 0
        self.my_high_delivered = 0
        self.last_released = 0
        self.safe_aru = 0
        self.q_new = deque()
        self.q_trans = deque()
        self.interrupted = InterruptedMessage()
        """Of q_new ..."""
        self.interrupted_trans = InterruptedMessage()
        """... and of q_trans, which a change may cut as well while services are being synchronised."""
        self.waiting_trans_ack = True
        self.loopback_queue = []
        self.take_loopback = None
        self.delivery_due = False
        self.usual_size = self.settings.net_mtu + 3 * wire.MCAST_SIZE
        """Bytes of the longest frame that a node with our netmtu sends, in recovery too."""
        self.global_seqno = 0

    def _without_token(self) -> None:
        """It has not been here yet."""
        self.my_last_aru = 0
        self.my_token_seq = BEFORE_FIRST
        self.my_last_seq = 0
        self.asked_after = BEFORE_FIRST
        """Number of the token after whose visit we have asked for the next one."""
        self.my_seq_unchanged = 0
        self.sent_early_with = 0
        """Number of the token with which `sent_early` messages were sent (`_visit.send_early`)."""
        self.token_held = False
        self.hold_cancels = 0
        """Received since the token was here."""
        self.aru_count = 0
        self.flow = FlowControl()
        self.last_token_frame = b""
        self.next_hop = self.me
        self.discard_token = False
        self.originated_orf = False
        self.token_callback_wanted = False
        self.token_has_passed = False
        self.last_pause_check = 0.0
        self.last_token_at = self.rotation_began_at = 0.0
        self.retransmit_logged_at = float("-inf")

    def _without_old_ring(self) -> None:
        """There is nothing to recover."""
        self.old_ring_id = RingId(0, 0)
        self.old_saved = False
        self.old_aru = 0
        self.old_high = 0
        self.ring_ended_at = self.last_rotation_at = 0.0
        """When the token of the last ring was here for the last time."""
        self.recovery_q = SortQueue()
        self.q_retrans: dict[int, bytes] = {}
        """Old-ring frames to send again, by their old sequence number, in order."""
        self.trans_memb: tuple[int, ...] = ()
        self.deliver_memb: frozenset[int] = frozenset()
        self.obliged: frozenset[int] = frozenset()
        """Members of recoveries of the old ring that were complete here when they ended: others may have
        installed the ring, and delivered whatever these have sent."""
        self.recovered_safe_aru = 0
        self.received_flg = True
        self.set_retrans_flg = False
        self.retrans_flg_count = 0
        self.rotation_counter = 0
        self.install_seq = 0

    # What the node can do.

    def unicast(self, nodeid: int, frame: bytes) -> None:
        """Send to one member, possibly ourselves."""
        self.effects.append(Unicast(nodeid, frame))

    def broadcast(self, frame: bytes) -> None:
        """Send to all others."""
        self.effects.append(Broadcast(frame))

    def broadcast_and_own(self, frame: bytes) -> None:
        """Send to all others, and handle it ourselves after what is going on now.

        Stock does this with a socket pair; our own JOIN takes part in consensus and the
        representative's HOLD CANCEL frees its own token (docs/protocol/totem.md 8.3).
        """
        self.effects.append(Broadcast(frame))
        self.own_frames.append(frame)

    def log(self, priority: int, text: str) -> None:
        """A line of subsystem TOTEM."""
        self.effects.append(Log("TOTEM", priority, text))

    def anomaly(self, kind: str, sender: str, detail: str) -> None:
        """A frame was dropped."""
        text = self.anomalies.note(kind, sender, detail, self.now)
        if text is not None:
            self.log(LOG_WARNING, text)

    def arm(self, timer: Timer, after: float) -> None:
        """(Re)start a timer; `after` in seconds."""
        self.timers.start(timer, self.now + after)

    def arm_token_timers(self) -> None:
        """(Re)start the token timer, its warning and the retransmit timer."""
        self.arm_token()
        self.arm(Timer.TOKEN_RETRANSMIT, self.resend_delay())

    def arm_token(self) -> None:
        """(Re)start the token timer and its warning."""
        settings = self.settings
        self.arm(Timer.TOKEN, settings.token)
        if settings.token_warning:
            self.arm(Timer.TOKEN_WARNING, settings.token * settings.token_warning / 100)

    def enter(self, state: State) -> None:
        """Another state, and a line about it."""
        self.change_state(state)
        self.log(LOG_DEBUG, f"entering {state.value} state.")

    def change_state(self, state: State) -> None:
        """The one place where the state changes."""
        self.state = state
        self.sent_early = 0
        self.rests_here = self.taken_up = False
        self.own_token = None

    # What follows from the state.

    @property
    def i_am_rep(self) -> bool:
        """We are the representative of the ring."""
        return self.ring_id.rep == self.me

    def queued(self) -> int:
        """Messages this member has waiting, as flow control counts them."""
        if self.state is State.RECOVERY:
            return len(self.q_retrans)
        if self.state is State.OPERATIONAL:
            return len(self.send_queue)
        return 0

    def sort_queue(self) -> SortQueue:
        """The queue that aru and retransmission are about."""
        return self.recovery_q if self.state is State.RECOVERY else self.regular_q

    def believed_alive(self) -> list[int]:
        """proc - failed, in the order learnt."""
        return [n for n in self.proc if n not in self.failed]

    def agreed(self) -> bool:
        """Everybody believed alive has sent a JOIN equal to our lists."""
        return all(n in self.consensus for n in self.believed_alive())

    # Old-ring state (docs/protocol/totem.md 6.1): that of the last installed ring survives failed attempts.

    def save_old_ring(self) -> None:
        """On entering COMMIT, unless an earlier attempt has saved it."""
        if self.old_saved:
            return
        self.old_ring_id = self.ring_id
        self.old_aru = self.my_aru
        self.old_high = self.my_high_seq
        self.old_saved = True
        self.log(LOG_DEBUG, f"Saving state aru {self.my_aru:x} high seq received {self.my_high_seq:x}")

    def restore_old_ring(self) -> None:
        """Recovery failed."""
        self.my_aru = self.old_aru
        self.my_high_seq = self.old_high
        self.log(LOG_DEBUG, f"Restoring my_aru {self.my_aru:x} my high seq received {self.my_high_seq:x}")

    # Sending on the current ring.

    def resend_token(self) -> None:
        """Send the last token once more, or for the first time, if it rests here."""
        self.rests_here = False
        if self.last_token_frame:
            if self.last_token_frame[3] == wire.FrameType.ORF_TOKEN:
                self.stats.orf_token_tx += 1
            else:
                self.stats.memb_commit_token_tx += 1
            self.unicast(self.next_hop, self.last_token_frame)

    def cancel_hold(self) -> None:
        """Something wants to be sent: free a held token (docs/protocol/totem.md 5.2)."""
        if self.token_held:
            self.token_held = False
            self.asked_after = self.my_token_seq
            if self.wide:
                self.resend_after = RESEND_MIN
                self.arm(Timer.TOKEN_RETRANSMIT, self.resend_after)
            self._ask_for_token()

    def ask_again(self) -> None:
        """Who was to free the token may not have heard of it."""
        if self.wide and self.asked_after == self.my_token_seq:
            self._ask_for_token()

    def _ask_for_token(self) -> None:
        self.stats.token_hold_cancel_tx += 1
        head = wire.header(wire.FrameType.HOLD_CANCEL, self.me)
        self.broadcast_and_own(wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(head, self.ring_id)))
