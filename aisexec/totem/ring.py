"""The state table of the single-ring protocol, and its entry points.

`TABLE` lists every valid (state, input) pair; any other input is dropped and counted. Frames and time enter
through `receive`, `handle_timer` and `start`, and `take_effects` returns the resulting effects.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from dataclasses import replace
from enum import Enum, auto

from aisexec.totem import _reception as reception
from aisexec.totem import early_consensus, wire
from aisexec.totem._visit import reclaim_token, send_early, token_arrived
from aisexec.totem.commit import acceptable, complete, enter_commit, has_abandoned, has_circled_twice
from aisexec.totem.consensus import consensus_timeout, ignored_in_operational, process_join, stop_awaiting
from aisexec.totem.core import Core, GatherReason, RingUser, State
from aisexec.totem.gather import add_proc, enter_gather, repeat_interval, schedule_join, send_join, send_leave
from aisexec.totem.limits import (
    FRAME_SIZE_MAX,
    OVERSIZED_FRAMES_MAX,
    PROCESSOR_COUNT_MAX,
    RESEND_OVERDUE,
    RETRANSMIT_REPORT_INTERVAL,
    RING_SEQ_JUMP_MAX,
    SAFE_FRAME_SIZE,
)
from aisexec.totem.membership_report import Trigger
from aisexec.totem.probe_round import may_accept
from aisexec.totem.recovery import enter_recovery, first_token
from aisexec.totem.sequence import lt
from aisexec.totem.settings import Settings
from aisexec.totem.timers import Timer
from aisexec.totem.token_visit import start_ring
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, LOG_WARNING, Effect, InterfaceCheck, PathCheck
from aisexec.totem.wire import FrameError, FrameType

CONTINUOUS_GATHER_WARNING = 3
"""A firewall problem is suspected after this many consecutive consensus failures."""

SCHEDMISS = 0.8
"""A process pause longer than this fraction of the token timeout endangers the ring and is logged."""

OURSELVES = "ourselves"
"""The sender name of the frames that a node queues for itself, which never cross the network."""


class Input(Enum):
    """The inputs of the state machine: received frames and expired timers."""

    ORF_TOKEN = auto()
    OUR_MCAST = auto()
    FOREIGN_MCAST = auto()
    FOREIGN_MERGE_DETECT = auto()
    JOIN = auto()
    COMMIT_TOKEN = auto()
    HOLD_CANCEL = auto()
    ALIVE = auto()
    TOKEN_TIMEOUT = auto()
    TOKEN_RETRANSMIT_TIMEOUT = auto()
    HOLD_TIMEOUT = auto()
    JOIN_TIMEOUT = auto()
    SEND_JOIN_TIMEOUT = auto()
    CONSENSUS_TIMEOUT = auto()
    MERGE_TIMEOUT = auto()

    __hash__ = object.__hash__  # members are singletons, and Enum.__hash__ is slow Python code


class Ring:
    """One node's protocol state machine."""

    def __init__(self, settings: Settings, nodeid: int, ring_seq: int, user: RingUser) -> None:
        self.core = core = Core(settings, nodeid, ring_seq, user)
        core.visit, core.on_frame = token_arrived, self._on_frame
        core.take_own_frames = self._handle_own_frames
        self.next_timer: Callable[[], float | None] = self.core.timers.next
        """Return when handle_timer() must next be called, on the same clock as `now`."""

    # Entry points.

    def start(self, now: float) -> None:
        """Start looking for other nodes, because the network interface is up."""
        core = self.core
        core.now = now
        core.restart_pause_check()
        enter_gather(core, GatherReason.INTERFACE_CHANGE)
        self._handle_own_frames()

    def reconfigure(self, settings: Settings, now: float) -> None:
        """Apply new settings, and restart the running timers that would otherwise expire too early or late.

        The frame size does not change, because buffers and other nodes depend on it.
        """
        core = self.core
        core.now = now
        old = core.configured
        new = replace(settings, net_mtu=old.net_mtu, own_mtu=old.own_mtu)
        core.configured = core.connectivity.settings = new
        if new.offered_token != old.offered_token or not new.early_consensus:
            early_consensus.stop(core)
        core.choose_timing()

    def wake(self) -> None:
        """Request a held token, because a message is being queued."""
        if reclaim_token(self.core):
            return
        self.core.cancel_hold()
        if not self.core.busy:
            self._handle_own_frames()

    def receive(self, frames: Sequence[tuple[bytes, str]], now: float) -> None:
        """Handle (frame, sender name) pairs in order, and deliver the messages that become deliverable."""
        waiting = self.without_stale(frames, now)
        place = 0
        while place < len(waiting):
            place = self.receive_next(waiting, place, now)
            self.deliver()

    def receive_next(self, frames: list[tuple[bytes, str]], start: int, now: float) -> int:
        """Handle frames from `start` on until a token must be sent or deliveries are due. Return the next
        index.

        Between calls, the caller carries out the effects, the token first, and then calls deliver().
        """
        return reception.receive(self.core, frames, start, now)

    def deliver(self) -> None:
        """Deliver the messages that are due."""
        if self.core.delivery_due:
            reception.deliver(self.core)

    def send_early(self, token: bytes, reserve: int, now: float) -> bool:
        """See `_visit.send_early`."""
        self.core.now = now
        return send_early(self.core, token, reserve)

    def without_stale(
        self, frames: Sequence[tuple[bytes, str]], now: float
    ) -> list[tuple[bytes, str]]:
        """Return the frames without those that a process pause has made stale. Call it once per batch."""
        core = self.core
        core.now = now
        paused = now - core.last_pause_check
        return list(frames) if paused <= core.settings.token / 2 else self._after_pause(frames, paused)

    def handle_timer(self, now: float) -> None:
        """Run the handlers of all expired timers."""
        self.deliver()
        core = self.core
        core.now = now
        self.core.busy = True
        try:
            while (timer := core.timers.pop_due(now)) is not None:
                _TIMERS[timer](core)
                self._handle_own_frames()
        finally:
            self.core.busy = False

    def force_gather(self, now: float) -> None:
        """Act as if the token had been lost, at an operator's request."""
        self.core.now = now
        self.core.change_report.on_forced(Trigger.FORCED)
        self.core.busy = True
        try:
            _on_token_timeout(self.core)
            self._handle_own_frames()
        finally:
            self.core.busy = False

    def form_new_ring(self, now: float) -> None:
        """Leave an operational ring, although nothing has failed."""
        core = self.core
        if core.state is not State.OPERATIONAL:
            return
        core.now, core.busy = now, True
        core.change_report.on_forced(Trigger.LOADED)
        try:
            enter_gather(core, GatherReason.TOKEN_LOST_OPERATIONAL)
            self._handle_own_frames()
        finally:
            core.busy = False

    def stop_awaiting(self, off: Set[int], now: float) -> None:
        """See `consensus.stop_awaiting`."""
        self.core.now = now
        self.core.busy = True
        try:
            stop_awaiting(self.core, off)
            self._handle_own_frames()
        finally:
            self.core.busy = False

    def leave(self, now: float) -> None:
        """Multicast a leave message. The ring must get no input afterwards."""
        self.core.now = now
        send_leave(self.core)

    def take_effects(self) -> list[Effect]:
        """Return and clear the pending effects, which the caller must carry out in order."""
        core = self.core
        if core.own_token is not None:
            core.unicast(core.me, core.own_token)
            core.own_token = None
        effects, core.effects = core.effects, []
        return effects

    # Input.

    def _on_frame(self, frame: bytes, sender: str) -> None:
        core = self.core
        try:
            frame_type = wire.check_header(frame)
            _FRAMES[frame_type](core, frame, sender)
        except FrameError as error:
            core.anomaly(error.kind, sender, str(error))

    def _handle_own_frames(self) -> None:
        own = self.core.own_frames
        while own:
            self._on_frame(own.popleft(), OURSELVES)

    def _after_pause(self, frames: Sequence[tuple[bytes, str]], paused: float) -> list[tuple[bytes, str]]:
        """Drop stale frames after a pause of more than half a token timeout: if one is a JOIN, keep only
        tokens.

        corosync flushes its sockets when it finds a JOIN after a pause (docs/protocol/totem.md 4.3). Here the
        waiting frames have already been read.
        """
        core = self.core
        if not any(len(f) > 3 and f[3] == FrameType.JOIN for f, _ in frames):
            return list(frames)
        core.log(
            LOG_NOTICE,
            f"Process pause detected for {paused * 1000:.0f} ms, flushing membership messages.",
        )
        _note_pause(core)
        core.last_pause_check = core.now
        tokens = (FrameType.ORF_TOKEN, FrameType.COMMIT_TOKEN)
        kept = [(f, s) for f, s in frames if len(f) > 3 and f[3] in tokens]
        core.stats.dropped["stale after pause"] += len(frames) - len(kept)
        return kept


def dispatch(core: Core, what: Input) -> bool:
    """Return whether the input is valid in the current state. An invalid input is counted as dropped."""
    if (core.state, what) in TABLE:
        return True
    core.stats.dropped[f"{what.name} in {core.state.name}"] += 1
    return False


# Frames.


def _on_orf_token(core: Core, frame: bytes, sender: str) -> None:
    wire.read_orf_token(frame)  # raises FrameError for a malformed token
    if dispatch(core, Input.ORF_TOKEN):
        core.visit(core, frame, sender)


def _on_mcast(core: Core, frame: bytes, sender: str) -> None:
    key = wire.read_mcast_key(frame)
    core.stats.mcast_rx += 1
    if len(frame) > FRAME_SIZE_MAX:
        raise FrameError("oversized", f"mcast of {len(frame)} bytes, limit {FRAME_SIZE_MAX}")
    ring_id = (key.rep, key.ring_seq)
    if ring_id == core.ring_id:
        if dispatch(core, Input.OUR_MCAST):
            _store_mcast(core, key, frame)
    elif ring_id == core.previous_ring_id:
        # A late frame of the previous ring. That ring cannot exist without this node, so the frame is no sign
        # of a foreign node. corosync treats it as one and gathers again.
        core.stats.dropped["mcast of the previous ring"] += 1
    elif dispatch(core, Input.FOREIGN_MCAST):
        _on_foreign_node(
            core,
            key.system_from,
            GatherReason.FOREIGN_MESSAGE_OPERATIONAL,
            GatherReason.FOREIGN_MESSAGE_GATHER,
        )


def _store_mcast(core: Core, key: wire.McastKey, frame: bytes) -> None:
    recovery = key.encapsulated == wire.Encapsulated.RECOVERY
    if recovery and len(frame) < 2 * wire.MCAST_SIZE:
        raise FrameError("truncated", "recovery frame without a whole old frame inside")
    if recovery != (core.state is State.RECOVERY) or (not recovery and core.old_saved):
        # The regular queue belongs to the last installed ring. It must not take a plain frame of a ring that
        # only other nodes have installed. If this node installs that ring later, it requests the frame again.
        core.stats.dropped[f"mcast in {core.state.name}"] += 1
        return
    members = core.new_memb if recovery else core.memb
    if key.system_from not in members or key.nodeid != key.system_from:
        detail = f"mcast on this ring from node {key.nodeid} for {key.system_from}, not a valid member"
        raise FrameError("nodeid", detail)
    queue = core.recovery_q if recovery else core.regular_q
    if len(frame) > core.usual_size and len(queue) >= OVERSIZED_FRAMES_MAX:
        detail = f"mcast of {len(frame)} bytes exceeds {core.usual_size} while {len(queue)} frames are queued"
        raise FrameError("limit", detail)
    if core.aru_count and not lt(core.my_high_seq, key.seq):
        core.retransmitted.append((key.ring_seq, key.seq))
    if not queue.add(key.seq, frame):
        return
    if recovery:
        _drop_resent_by_peer(core, frame)
    if lt(core.my_high_seq, key.seq):
        core.my_high_seq = key.seq
    core.my_aru = core.sort_queue().contiguous_from(core.my_aru)
    core.delivery_due = True


def _drop_resent_by_peer(core: Core, frame: bytes) -> None:
    """Remove an old message from this node's recovery queue, because another member has resent it.

    Otherwise every survivor would resend every message, and a long recovery would overflow the queues.
    """
    if core.q_retrans:
        inner = wire.read_mcast_key(frame[wire.MCAST_SIZE : 2 * wire.MCAST_SIZE])
        if (inner.rep, inner.ring_seq) == core.old_ring_id:
            core.q_retrans.pop(inner.seq, None)


def _on_merge_detect(core: Core, frame: bytes, sender: str) -> None:
    detect = wire.read_merge_detect(frame)
    core.stats.memb_merge_detect_rx += 1
    if detect.ring_id != core.ring_id and dispatch(core, Input.FOREIGN_MERGE_DETECT):
        _on_foreign_node(core, detect.system_from, GatherReason.MERGE_OPERATIONAL, GatherReason.MERGE_GATHER)


def _on_foreign_node(core: Core, nodeid: int, operational: GatherReason, gathering: GatherReason) -> None:
    """Handle a frame from a node outside the current ring."""
    if nodeid == 0:
        raise FrameError("nodeid", "frame from nodeid 0")
    if nodeid not in core.proc and len({*core.proc, *core.failed, nodeid}) > PROCESSOR_COUNT_MAX:
        raise FrameError("limit", f"more than {PROCESSOR_COUNT_MAX} processors")
    connectivity = core.connectivity
    connectivity.heard(nodeid, core.now)
    if core.state is State.OPERATIONAL:
        if connectivity.is_merge_too_early(core.now) or connectivity.ignores_frame(nodeid, core.now):
            return
        core.change_report.on_disturbance(nodeid)
        connectivity.on_disturbance(nodeid, core.now)
        add_proc(core, nodeid)
        enter_gather(core, operational)
    elif connectivity.probe is not None:
        pass  # it must answer our JOINs to be considered
    elif nodeid not in core.proc:
        add_proc(core, nodeid)
        enter_gather(core, gathering)


def _on_join(core: Core, frame: bytes, sender: str) -> None:
    join = wire.read_join(frame)
    if join.system_from == core.me and sender != OURSELVES:
        raise FrameError("duplicate nodeid", f"join with our own nodeid {core.me}; nodeids must be unique")
    _check_ring_seq(core, join.ring_seq)
    if join.system_from != core.me:
        core.on_join_from(join.system_from, sender)
    if not dispatch(core, Input.JOIN):
        return
    core.stats.memb_join_rx += 1
    if join.ring_seq > core.token_ring_seq:
        core.token_ring_seq = join.ring_seq
    connectivity = core.connectivity
    if join.system_from != core.me:
        connectivity.heard(join.system_from, core.now)
        if core.detector is not None:
            core.detector.on_join(join.system_from, core.now)
        if join.failed and not join.leave:
            connectivity.on_join_with_failures(core.now)
    if core.state is State.OPERATIONAL:
        if not ignored_in_operational(core, join) and not connectivity.ignores_join(join, core.now):
            connectivity.on_disturbance(join.system_from, core.now)
            core.change_report.on_disturbance(join.system_from, leaves=join.leave)
            process_join(core, join)
    elif core.state is State.GATHER:
        process_join(core, join)
    elif has_abandoned(core, join):
        _join_while_forming(core, join)


def _check_ring_seq(core: Core, seq: int) -> None:
    """Reject a ring sequence number far ahead, so that one forged frame cannot exhaust the range."""
    if seq > core.token_ring_seq + RING_SEQ_JUMP_MAX:
        detail = f"ring sequence number {seq:x}, the highest seen is {core.token_ring_seq:x}"
        raise FrameError("limit", detail)


def _join_while_forming(core: Core, join: wire.Join) -> None:
    """Handle a JOIN in COMMIT or RECOVERY, which means that a member has abandoned the new ring."""
    was = core.state
    if was is State.RECOVERY and _has_installed(core, join):
        core.proc = list(core.new_memb)
        core.failed = []
    process_join(core, join)
    if was is State.COMMIT:
        enter_gather(core, GatherReason.JOIN_COMMIT)
        return
    enter_gather(core, GatherReason.JOIN_RECOVERY)


def _has_installed(core: Core, join: wire.Join) -> bool:
    """Return whether the JOIN's sender has installed the ring that this node is still recovering.

    Installing a ring clears the failed list. If this node kept its old list, the next ring would again form
    without those nodes and then detect them again. Two rings could keep each other from merging for ever.
    """
    return join.ring_seq == core.ring_id.seq and not set(core.failed) <= set(join.failed)


def _on_commit_token(core: Core, frame: bytes, sender: str) -> None:
    token = wire.read_commit_token(frame)
    core.stats.memb_commit_token_rx += 1
    _check_ring_seq(core, token.ring_id.seq)
    if not dispatch(core, Input.COMMIT_TOKEN):
        return
    if core.state is State.GATHER:
        probe = core.connectivity.probe
        if probe is not None and not may_accept(core, probe, token):
            return
        if acceptable(core, token):
            if core.me != token.nodeid == token.addr[token.memb_index - 1]:
                core.on_join_from(token.nodeid, sender)  # only the representative needs every JOIN
            enter_commit(core, token)
    elif core.state is State.COMMIT:
        if complete(core, token):
            enter_recovery(core, token)
    elif core.i_am_rep and not core.originated_orf and has_circled_twice(core, token):
        start_ring(core, first_token(core))


def _on_hold_cancel(core: Core, frame: bytes, sender: str) -> None:
    cancel = wire.read_hold_cancel(frame)
    core.stats.token_hold_cancel_rx += 1
    if cancel.ring_id != core.ring_id or not dispatch(core, Input.HOLD_CANCEL):
        return
    core.my_seq_unchanged = 0
    core.hold_cancels += 1
    if core.hold_cancels > len(core.memb) + len(core.new_memb):
        # All members together have no reason to send this many between two visits. corosync answers every
        # frame of such a flood with a token.
        core.stats.dropped["HOLD_CANCEL too often"] += 1
        return
    if core.held_here or (core.i_am_rep and not core.wide and core.state in _RING_UP):
        core.timers.stop(Timer.HOLD)
        _on_token_retransmit_timeout(core)
    elif core.wide and core.hold_cancels > 1:
        core.resend_token()  # it may have been lost on its way to the representative


def _on_alive(core: Core, frame: bytes, sender: str) -> None:
    alive = wire.read_alive(frame)
    if dispatch(core, Input.ALIVE) and not (
        core.detector is not None and alive.nodeid != core.me and core.detector.on_alive(alive, core.now)
    ):
        core.stats.dropped["ALIVE of another ring"] += 1


# Timers.


def _on_token_timeout(core: Core) -> None:
    if not dispatch(core, Input.TOKEN_TIMEOUT):
        return
    settings = core.settings
    if core.state is State.OPERATIONAL:
        core.stats.operational_token_lost += 1
        core.log(
            LOG_NOTICE,
            "A processor failed, forming new configuration:"
            f" token timed out ({settings.token * 1000:.0f}ms),"
            f" waiting {settings.consensus * 1000:.0f}ms for consensus.",
        )
        core.effects.append(InterfaceCheck())
        enter_gather(core, GatherReason.TOKEN_LOST_OPERATIONAL)
    elif core.state is State.GATHER:
        core.stats.gather_token_lost += 1
        core.change_report.on_attempt_failed()
        core.log(LOG_DEBUG, f"The consensus timeout expired ({settings.consensus * 1000:.0f}ms).")
        core.connectivity.on_attempt_lost(core.now)
        consensus_timeout(core)
        enter_gather(core, GatherReason.CONSENSUS_EXPIRED)
        if core.stats.continuous_gather == CONTINUOUS_GATHER_WARNING + 1:
            core.log(
                LOG_WARNING,
                "Totem is unable to form a cluster because of an operating system or network fault"
                " (reason: continuous gather). The most common cause of this message is that the"
                " local firewall is configured improperly.",
            )
    elif core.state is State.COMMIT:
        core.stats.commit_token_lost += 1
        core.change_report.on_attempt_failed()
        core.connectivity.on_attempt_lost(core.now)
        core.log(LOG_DEBUG, "The token was lost in the COMMIT state.")
        enter_gather(core, GatherReason.TOKEN_LOST_COMMIT)
    else:
        core.stats.recovery_token_lost += 1
        core.change_report.on_attempt_failed()
        core.connectivity.on_attempt_lost(core.now)
        core.log(LOG_DEBUG, "The token was lost in the RECOVERY state.")
        enter_gather(core, GatherReason.TOKEN_LOST_RECOVERY)


def _on_token_warning(core: Core) -> None:
    if core.state is State.OPERATIONAL:
        late = (core.now - core.last_token_at) * 1000
        core.log(LOG_NOTICE, f"Token has not been received in {late:.0f} ms ")
        core.arm(Timer.TOKEN_WARNING, core.settings.token * core.settings.token_warning / 100)


def _on_token_retransmit_timeout(core: Core) -> None:
    if dispatch(core, Input.TOKEN_RETRANSMIT_TIMEOUT):
        core.repeat_hold_cancel()
        core.resend_token()
        core.resend_after = min(2 * core.resend_after, core.settings.token_retransmit)
        delay = core.resend_delay()
        core.arm(Timer.TOKEN_RETRANSMIT, min(delay, RESEND_OVERDUE) if core.wide else delay)


def _on_hold_timeout(core: Core) -> None:
    if dispatch(core, Input.HOLD_TIMEOUT):
        core.resend_token()


def _on_join_timeout(core: Core) -> None:
    if dispatch(core, Input.JOIN_TIMEOUT):
        schedule_join(core)
        core.arm(Timer.JOIN, repeat_interval(core))


def _on_send_join_timeout(core: Core) -> None:
    if dispatch(core, Input.SEND_JOIN_TIMEOUT):
        send_join(core)


def _on_consensus_timeout(core: Core) -> None:
    if dispatch(core, Input.CONSENSUS_TIMEOUT):
        consensus_timeout(core)


def _on_merge_timeout(core: Core) -> None:
    if dispatch(core, Input.MERGE_TIMEOUT) and core.connectivity.may_announce(core.i_am_rep, core.now):
        core.stats.memb_merge_detect_tx += 1
        head = wire.header(FrameType.MERGE_DETECT, core.me)
        core.broadcast(wire.MERGE_DETECT.pack(wire.MergeDetectFrame(head, core.me, core.ring_id)))


def _on_pause_check(core: Core) -> None:
    _note_pause(core)
    core.restart_pause_check()


def _note_pause(core: Core) -> None:
    """Record and log a process pause for stats.schedmiss, using corosync's threshold."""
    paused, threshold = core.now - core.last_pause_check, core.settings.token * SCHEDMISS
    if paused > threshold:
        core.stats.pauses.appendleft((core.now, paused))
        core.change_report.on_pause(paused)
        core.log(
            LOG_WARNING,
            f"This process was not scheduled for {paused * 1000:.0f} ms (threshold is"
            f" {threshold * 1000:.0f} ms). Consider token timeout increase.",
        )


def _on_retransmit_report(core: Core) -> None:
    active = core.retransmits.active
    report = core.retransmits.report(core.settings, core.aru_count, core.now)
    if report is not None:
        core.log(*report)
        _check_path_mtu(core, *core.retransmits.unserved)
    if active:
        core.arm(Timer.RETRANSMITS, RETRANSMIT_REPORT_INTERVAL)


def _check_path_mtu(core: Core, requester: int, missing: list[int]) -> None:
    """Request a path MTU check if only long frames stay missing."""
    lengths = [len(frame) for seq in missing if (frame := core.sort_queue().get(seq)) is not None]
    if requester and lengths and min(lengths) > SAFE_FRAME_SIZE:
        core.effects.append(PathCheck(requester))


def _on_downcheck(core: Core) -> None:
    if len(core.memb) <= 1:
        core.effects.append(InterfaceCheck())
        core.arm(Timer.DOWNCHECK, core.settings.downcheck)


_ALL = tuple(State)
_RING_UP = (State.OPERATIONAL, State.RECOVERY)

TABLE: frozenset[tuple[State, Input]] = frozenset(
    (state, what)
    for what, states in {
        Input.ORF_TOKEN: _RING_UP,
        Input.OUR_MCAST: _ALL,
        Input.FOREIGN_MCAST: (State.OPERATIONAL, State.GATHER),
        Input.FOREIGN_MERGE_DETECT: (State.OPERATIONAL, State.GATHER),
        Input.JOIN: _ALL,
        Input.COMMIT_TOKEN: (State.GATHER, State.COMMIT, State.RECOVERY),
        Input.HOLD_CANCEL: _ALL,
        Input.ALIVE: _ALL,
        Input.TOKEN_TIMEOUT: _ALL,
        Input.TOKEN_RETRANSMIT_TIMEOUT: (State.OPERATIONAL, State.COMMIT, State.RECOVERY),
        Input.HOLD_TIMEOUT: _RING_UP,
        Input.JOIN_TIMEOUT: (State.GATHER,),
        Input.SEND_JOIN_TIMEOUT: (State.GATHER,),
        Input.CONSENSUS_TIMEOUT: (State.GATHER,),
        Input.MERGE_TIMEOUT: (State.OPERATIONAL,),
    }.items()
    for state in states
)

_FRAMES: dict[FrameType, Callable[[Core, bytes, str], None]] = {
    FrameType.ORF_TOKEN: _on_orf_token,
    FrameType.MCAST: _on_mcast,
    FrameType.MERGE_DETECT: _on_merge_detect,
    FrameType.JOIN: _on_join,
    FrameType.COMMIT_TOKEN: _on_commit_token,
    FrameType.HOLD_CANCEL: _on_hold_cancel,
    FrameType.ALIVE: _on_alive,
}

_TIMERS: dict[Timer, Callable[[Core], None]] = {
    Timer.TOKEN: _on_token_timeout,
    Timer.TOKEN_WARNING: _on_token_warning,
    Timer.TOKEN_RETRANSMIT: _on_token_retransmit_timeout,
    Timer.HOLD: _on_hold_timeout,
    Timer.HEARTBEAT: _on_token_timeout,
    Timer.SEND_JOIN: _on_send_join_timeout,
    Timer.JOIN: _on_join_timeout,
    Timer.CONSENSUS: _on_consensus_timeout,
    Timer.MERGE: _on_merge_timeout,
    Timer.PAUSE: _on_pause_check,
    Timer.DOWNCHECK: _on_downcheck,
    Timer.RETRANSMITS: _on_retransmit_report,
    Timer.ALIVE: early_consensus.on_timer,
}

