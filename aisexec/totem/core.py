"""One node's state in the single-ring protocol, and the effects that it can emit.

The procedures are in one module for each part of the paper: gather, consensus, commit, recovery, operational
and token_visit. They change this state and append effects. None reads a clock, a socket or a file.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from typing import Protocol

from aisexec.totem import wire
from aisexec.totem._flow_control import FlowControl
from aisexec.totem._state import CoreState
from aisexec.totem._visit_budget import VisitBudget
from aisexec.totem.anomalies import Anomalies
from aisexec.totem.connectivity import Connectivity
from aisexec.totem.failure_detector import FailureDetector
from aisexec.totem.interrupted import InterruptedMessage
from aisexec.totem.limits import OWN_FRAMES_MAX, RESEND_MIN, RETRANSMITTED_KEPT
from aisexec.totem.membership_report import MembershipReport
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

    __hash__ = object.__hash__  # members are singletons, and Enum.__hash__ is slow Python code


class GatherReason(Enum):
    """Why a node entered GATHER, with corosync's number and wording for the log."""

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
    """The layer above the ring, which packs messages into frames and reassembles them."""

    def configuration(self, change: Configuration) -> None:
        """Deliver a transitional or regular configuration at its place in the total order."""

    def recovered(self) -> None:
        """Switch to the new ring's messages: all messages of the old ring have been delivered."""

    def token_received(self) -> None:
        """Flush staged messages to the send queue, because the token has arrived."""

    def token_passed(self) -> None:
        """Handle the requested notification that the token has been forwarded."""


class Core(CoreState):
    """One node's protocol state (docs/protocol/totem.md 3). Lists of nodeids are in order of discovery."""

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
        self.detector: FailureDetector | None = None
        """The evidence for early consensus, from when all members have agreed to it until the next ring."""
        self.detector_due_at = 0.0
        self.configured = settings
        """The settings of the configuration. `settings` has shorter times while there is a detector."""
        self.shortest_token = settings.token
        """The shortest token timeout since the ring was installed. Other members may still use it."""
        self.resends_fast_in_sync = False
        """True if adapt() shortens the token's retransmission timeout while the services synchronise."""
        self.steady_until = float("-inf")
        """When a new ring stops retransmitting its token at least every RESEND_FORMING."""
        self.expected_rotation = 0.0
        """The seconds of the shorter of the last two rotations in which the token was not parked."""
        self.change_report = MembershipReport()
        self.retransmits = RetransmitReport(nodeid)
        self.retransmitted: deque[tuple[int, int]] = deque(maxlen=RETRANSMITTED_KEPT)
        """The ring's and the message's sequence number of the last retransmissions that have arrived."""

        self.change_state(State.OPERATIONAL)
        self._init_membership(ring_seq)
        self._init_queues()
        self._init_token()
        self._init_old_ring()

    def _init_membership(self, ring_seq: int) -> None:
        """Initialise the membership state. `ring_seq` is the sequence number of the last ring."""
        self.ring_id = RingId(self.me, ring_seq + 1)
        self.previous_ring_id = RingId(0, 0)
        self.token_ring_seq = self.numbered = self.ring_id.seq
        """The highest ring sequence number seen, and the highest that this node has assigned."""
        self.proc: list[int] = []
        self.failed: list[int] = []
        self.consensus: set[int] = set()
        self.memb = ()
        self.memb_set = frozenset()
        self.new_memb: tuple[int, ...] = ()
        self.leavers: set[int] = set()
        self.failed_to_recv = False
        self.on_ring_lost: Callable[[], None] = lambda: None
        """Called on the transition from OPERATIONAL to GATHER. It must not call back into the protocol."""
        self.on_join_from: Callable[[int, str], None] = lambda nodeid, sender: None
        """Called with another node's JOIN or commit token before it counts. A FrameError drops the frame."""

    def _init_queues(self) -> None:
        self.regular_q = SortQueue()
        self.my_aru = 0
        self.my_high_seq = 0
        self.my_high_delivered = 0
        self.last_released = 0
        self.safe_aru = 0
        self.q_new = deque()
        self.q_trans = deque()
        self.interrupted = InterruptedMessage()
        """The partly sent message of q_new."""
        self.interrupted_trans = InterruptedMessage()
        """The partly sent message of q_trans; a second change can interrupt the synchronisation."""
        self.waiting_trans_ack = True
        self.loopback_queue = []
        self.take_loopback = None
        self.delivery_due = False
        self.usual_size = self.settings.net_mtu + 3 * wire.MCAST_SIZE
        """The size of the longest frame that a node with this netmtu sends, recovery frames included."""
        self.global_seqno = 0

    def _init_token(self) -> None:
        self.my_last_aru = 0
        self.my_token_seq = BEFORE_FIRST
        self.my_last_seq = 0
        self.hold_cancelled_after = BEFORE_FIRST
        """The token_seq of the visit after which this node sent a HOLD CANCEL."""
        self.my_seq_unchanged = 0
        self.sent_early_with = 0
        """The token_seq of the token with which `sent_early` messages were sent (`_visit.send_early`)."""
        self.token_held = False
        self.parking = 0
        self.expects_message = False
        """True if this node is likely to send next, so that the token had best be parked here."""
        self.hold_cancels = 0
        """The number of HOLD CANCEL frames received since the last token visit."""
        self.aru_count = 0
        self.flow = FlowControl()
        self.budget = VisitBudget()
        """It applies only while `wide`, because corosync members would take the line for themselves."""
        self.last_token_frame = b""
        self.next_hop = self.me
        self.discard_token = False
        self.originated_orf = False
        self.token_callback_wanted = False
        self.token_has_passed = False
        self.last_pause_check = 0.0
        self.last_token_at = self.rotation_began_at = 0.0
        self.retransmit_logged_at = float("-inf")

    def _init_old_ring(self) -> None:
        self.old_ring_id = RingId(0, 0)
        self.old_saved = False
        self.old_aru = 0
        self.old_high = 0
        self.ring_ended_at = self.last_rotation_at = 0.0
        """The values of last_token_at and rotation_began_at when the previous ring ended."""
        self.recovery_q = SortQueue()
        self.q_retrans: dict[int, bytes] = {}
        """The old-ring frames that recovery still has to send, in order of their old sequence number."""
        self.trans_memb: tuple[int, ...] = ()
        self.deliver_memb: frozenset[int] = frozenset()
        self.obligation_set: frozenset[int] = frozenset()
        """The obligation set: the transitional members of recoveries that were complete here but were
        aborted. Other nodes may have installed such a ring and delivered all that these members sent.
        """
        self.recovered_safe_aru = 0
        self.received_flg = True
        self.set_retrans_flg = False
        self.retrans_flg_count = 0
        self.rotation_counter = 0
        self.install_seq = 0

    # Effects and timers.

    def unicast(self, nodeid: int, frame: bytes) -> None:
        """Send a frame to one member, which may be this node."""
        self.effects.append(Unicast(nodeid, frame))

    def broadcast(self, frame: bytes) -> None:
        """Send a frame to all other nodes."""
        self.effects.append(Broadcast(frame))

    def set_fast_resend_in_sync(self, is_enabled: bool) -> None:
        """Choose how soon a token is retransmitted during synchronisation, for which all clients wait."""
        if self.resends_fast_in_sync and not is_enabled:
            self.resend_after = self.settings.token_retransmit
        self.resends_fast_in_sync = is_enabled

    def broadcast_and_own(self, frame: bytes) -> None:
        """Send a frame to all other nodes, and queue it for this node to handle after the current input.

        corosync uses a socket pair for this. A node's own JOIN counts towards consensus, and the
        representative's own HOLD CANCEL releases the token that it holds (docs/protocol/totem.md 8.3).
        """
        self.effects.append(Broadcast(frame))
        self.own_frames.append(frame)

    def log(self, priority: int, text: str) -> None:
        """Log a line under the TOTEM subsystem."""
        self.effects.append(Log("TOTEM", priority, text))

    def anomaly(self, kind: str, sender: str, detail: str) -> None:
        """Count a dropped frame and log it, subject to the rate limit."""
        text = self.anomalies.note(kind, sender, detail, self.now)
        if text is not None:
            self.log(LOG_WARNING, text)

    def arm(self, timer: Timer, after: float) -> None:
        """Start or restart a timer that expires in `after` seconds."""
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

    def choose_timing(self) -> None:
        """Derive the settings in force from the configured ones, and restart the timers that use them.

        Only the installed ring has agreed to short times. The next one may be slower or have other members.
        """
        old, new, detector = self.settings, self.configured, self.detector
        if detector is not None and not self.old_saved:
            hold = min(new.hold, detector.tick)  # so that a held token is not overdue
            retransmit = new.token_retransmit * (detector.token / new.token)
            new = replace(new, token=detector.token, token_retransmit=retransmit, hold=hold)
        last_sent_seq = self.last_sent_seq  # new settings reset it, but it decides who holds the token
        self.settings = new
        self.last_sent_seq = last_sent_seq
        self.shortest_token = min(self.shortest_token, new.token)
        if new.token == old.token:
            return
        if self.timers.running(Timer.PAUSE) and self.now - self.last_pause_check <= old.token / 2:
            self.restart_pause_check()  # the old check interval must not count as a pause
        if self.state is State.OPERATIONAL and self.timers.running(Timer.TOKEN):
            self.timers.stop(Timer.TOKEN_WARNING)
            self.arm_token()

    def enter(self, state: State) -> None:
        """Change the state and log the change."""
        self.change_state(state)
        self.log(LOG_DEBUG, f"entering {state.value} state.")

    def change_state(self, state: State) -> None:
        """Change the state. All state changes go through this method."""
        self.state = state
        self.sent_early = 0
        self.held_here = self.token_reclaimed = False
        self.own_token = None

    # Derived values.

    @property
    def i_am_rep(self) -> bool:
        """True if this node is the representative of the ring."""
        return self.ring_id.rep == self.me

    def queued(self) -> int:
        """Return the number of messages waiting to be sent, as flow control counts them."""
        if self.state is State.RECOVERY:
            return len(self.q_retrans)
        if self.state is State.OPERATIONAL:
            return len(self.send_queue)
        return 0

    def sort_queue(self) -> SortQueue:
        """Return the sort queue to which the aru and retransmissions refer in the current state."""
        return self.recovery_q if self.state is State.RECOVERY else self.regular_q

    def believed_alive(self) -> list[int]:
        """Return the nodes in `proc` that are not in `failed`, in order of discovery."""
        return [n for n in self.proc if n not in self.failed]

    def agreed(self) -> bool:
        """Return whether every node believed alive has sent a JOIN with the same lists as this node's."""
        return all(n in self.consensus for n in self.believed_alive())

    # Old-ring state (docs/protocol/totem.md 6.1). The state of the last installed ring survives failed
    # attempts.

    def save_old_ring(self) -> None:
        """Save the old ring's state on entering COMMIT, unless an earlier attempt has saved it."""
        if self.old_saved:
            return
        self.old_ring_id = self.ring_id
        self.old_aru = self.my_aru
        self.old_high = self.my_high_seq
        self.old_saved = True
        if self.detector is not None:
            self.choose_timing()
        self.log(LOG_DEBUG, f"Saving state aru {self.my_aru:x} high seq received {self.my_high_seq:x}")

    def restore_old_ring(self) -> None:
        """Restore the old ring's sequence numbers after a failed recovery."""
        self.my_aru = self.old_aru
        self.my_high_seq = self.old_high
        self.log(LOG_DEBUG, f"Restoring my_aru {self.my_aru:x} my high seq received {self.my_high_seq:x}")

    # Sending on the current ring.

    def resend_token(self) -> None:
        """Retransmit the last token, or forward it for the first time if this node holds it."""
        self.held_here = False
        if self.last_token_frame:
            if self.last_token_frame[3] == wire.FrameType.ORF_TOKEN:
                self.stats.orf_token_tx += 1
            else:
                self.stats.memb_commit_token_tx += 1
            self.unicast(self.next_hop, self.last_token_frame)
            if self.wide and self.token_held and self.hold_cancels > 1:
                # A member waits for the token, and its further HOLD CANCELs may be dropped as a flood.
                self.arm(Timer.TOKEN_RETRANSMIT, self.resend_delay())

    def cancel_hold(self) -> None:
        """Request a held token because there is something to send (docs/protocol/totem.md 5.2)."""
        if self.token_held:
            self.token_held = False
            self.hold_cancelled_after = self.my_token_seq
            if self.wide:
                self.resend_after = RESEND_MIN
                self.arm(Timer.TOKEN_RETRANSMIT, self.resend_after)
            self._send_hold_cancel()

    def repeat_hold_cancel(self) -> None:
        """Repeat a HOLD CANCEL that has not brought the token, since the holder may have missed it.

        A member that has asked to park the token does the same, because the others no longer expect it soon.
        """
        if self.wide and (self.hold_cancelled_after == self.my_token_seq or self.parking == 1):
            self._send_hold_cancel()

    def _send_hold_cancel(self) -> None:
        self.stats.token_hold_cancel_tx += 1
        head = wire.header(wire.FrameType.HOLD_CANCEL, self.me)
        self.broadcast_and_own(wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(head, self.ring_id)))
