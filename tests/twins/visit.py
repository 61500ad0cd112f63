"""The plain-Python twin of aisexec/totem/_visit.pyx: a token visit, step by step."""

from __future__ import annotations

from dataclasses import dataclass, field

from aisexec.totem import wire
from aisexec.totem._numbering import number_queued
from aisexec.totem.core import Core, State
from aisexec.totem.limits import RETRANSMIT_ENTRIES_MAX, SORT_QUEUE_SIZE
from aisexec.totem.recovery import visit_in_recovery
from aisexec.totem.sequence import BEFORE_FIRST, MASK, distance, earlier, following, lt, lte
from aisexec.totem.timers import Timer
from aisexec.totem.token_visit import (
    failed_to_receive,
    log_retransmit_list,
    note_retransmits,
    restart_heartbeat,
    send_old,
)
from aisexec.totem.types import Broadcasts


@dataclass(slots=True)
class Visit:
    """The token's fields during a visit, and how many messages may still be sent."""

    token: wire.OrfToken
    seq: int
    aru: int
    aru_addr: int
    rtr: list[int]
    allowed: int = 0
    sent: int = 0
    behind: list[bytes] = field(default_factory=list)
    """The new messages that are sent after the token (see Settings.accelerated_window)."""


def token_arrived(core: Core, frame: bytes, sender: str) -> bool:
    """Process one token visit. Return False if the token is dropped."""
    token = wire.read_orf_token(frame)
    core.stats.orf_token_rx += 1
    if core.discard_token:
        return False
    if token.ring_id != core.ring_id:
        core.stats.dropped["token of another ring"] += 1
        return False
    if lte(token.token_seq, core.my_token_seq):
        return False  # a retransmitted copy
    passes = distance(core.my_token_seq, token.token_seq)
    if core.my_token_seq != BEFORE_FIRST and passes < len(_members(core)):
        # Each member increments token_seq. Two tokens on one ring would undo each other's work for ever.
        core.anomaly("second token", sender, f"token {token.token_seq:x}, after {core.my_token_seq:x}")
        return False
    if token.aru_addr != 0 and token.aru_addr not in _members(core):
        # Only the node that lowered the aru raises it again, so a non-member's aru would stay for ever.
        core.anomaly("nodeid", sender, f"token whose aru was lowered by non-member {token.aru_addr}")
        return False
    early = sent_early(core, token)
    seq = (token.seq + early) & MASK
    if lt(seq, core.my_aru) or distance(core.my_aru, seq) >= SORT_QUEUE_SIZE:
        detail = f"token with seq {token.seq:x}, outside the window after {core.my_aru:x}"
        core.anomaly("seq_range", sender, detail)
        return False
    if core.state is State.OPERATIONAL and not core.token_reclaimed:
        _note_rotation(core, token)
    was_reclaimed, core.token_reclaimed = core.token_reclaimed, False
    core.note_running()
    _notice_idleness(core, token.seq)
    parks = core.wide and core.state is State.OPERATIONAL and core.settings.parks_token
    parks = parks and 1 < len(core.memb) <= 255
    holding = _decide_hold(core, token.seq) and not (parks and token.header.encapsulated)
    if core.state is State.OPERATIONAL:
        _release(core, token.aru)
    core.user.token_received()
    last_aru, core.my_last_aru = core.my_last_aru, token.aru
    core.adapt(token.aru)
    if not was_reclaimed:
        core.budget.on_rotation(core.now - core.last_token_at, core.settings.token)

    rtr = [item.seq for item in token.rtr_list if item.ring_id == core.ring_id]
    visit = Visit(token, seq, token.aru, token.aru_addr, rtr, sent=early)
    queued = core.queued() + early
    allowed = allowance(
        core,
        fcc=token.fcc,
        backlog=token.backlog,
        queued=queued,
        window_size=core.window(),
        max_messages=core.visit_max(),
    )
    visit.allowed = max(0, allowed - early)
    resent = _retransmit(core, visit)
    if rtr or visit.rtr:
        note_retransmits(core, frame, visit.rtr, resent)
    if core.settings.cancel_token_hold_on_retransmit and core.token_held and (visit.rtr or resent):
        core.token_held = False
        holding = False
    _respect_queue_window(core, visit)
    _send_new(core, visit)
    core.budget.end_visit()
    if holding and visit.seq != token.seq:
        # The ring is not idle after all. corosync would still hold the token for the whole hold time.
        core.token_held = holding = False
    fcc = core.flow.account_sent(token.fcc, visit.sent)
    backlog = core.flow.account_queued(token.backlog, queued)
    _update_aru(core, visit, last_aru)
    if core.aru_count > core.settings.fail_recv_const and visit.aru_addr == core.me:
        failed_to_receive(core, _members(core))
        return True
    core.parking = parking = _count_parking(core, visit) if parks and not holding else 0
    if parking:
        core.token_held = parking > 1
        core.schedule_merge_detect()
        if parking > len(core.memb):
            holding, parking = True, 1
    elif was_reclaimed and not visit.sent:
        core.token_held = True
    core.my_token_seq = token.token_seq
    core.passed_on = visit.seq
    core.sent_by_all = fcc
    core.sent_early = 0
    retrans_flg = token.retrans_flg
    if core.state is State.RECOVERY:
        retrans_flg = visit_in_recovery(core, seq=visit.seq, aru=visit.aru, retrans_flg=retrans_flg)
    onward = wire.OrfToken(
        wire.header(wire.FrameType.ORF_TOKEN, core.me, parking),
        visit.seq,
        (token.token_seq + 1) & MASK,
        visit.aru,
        visit.aru_addr,
        core.ring_id,
        backlog,
        fcc,
        retrans_flg,
        tuple(wire.RtrItem(core.ring_id, seq) for seq in visit.rtr),
    )
    _pass_on(core, onward, holding, visit.behind)
    return True


def sent_early(core: Core, token: wire.OrfToken) -> int:
    """Return how many messages were sent early with this token; they count as part of its visit."""
    return core.sent_early if core.sent_early_with == token.token_seq else 0


def allowance(
    core: Core, *, fcc: int, backlog: int, queued: int, window_size: int, max_messages: int
) -> int:
    """Return how many messages this visit may send, retransmissions included."""
    allowed = min(max_messages, window_size - fcc) if fcc <= window_size else max_messages
    total = (backlog + queued - core.flow.queued_last_visit) & MASK
    if total:
        share = window_size * core.flow.queued_last_visit // total
        if share > 0:
            allowed = min(allowed, share)
    return allowed


def _members(core: Core) -> tuple[int, ...]:
    return core.new_memb if core.state is State.RECOVERY else core.memb


def _notice_idleness(core: Core, seq: int) -> None:
    if seq == core.my_last_seq:
        core.my_seq_unchanged += 1
        core.schedule_merge_detect()
    else:
        core.timers.stop(Timer.MERGE, Timer.HOLD)
        core.my_seq_unchanged = 0
    core.my_last_seq = seq


def _decide_hold(core: Core, seq: int) -> bool:
    """Detect an idle ring, and return whether this node is the one to hold the token."""
    limit = core.settings.seqno_unchanged_const
    core.token_held = core.my_seq_unchanged > limit if core.i_am_rep else core.my_seq_unchanged >= limit
    return core.token_held and core.keeps_token(seq)


def _count_parking(core: Core, visit: Visit) -> int:
    """Return 0 if this member needs the token again, 1 if it asks to park it, and more if it agrees."""
    count, is_last_sender = visit.token.header.encapsulated, core.last_sent_seq == visit.seq
    if visit.rtr or visit.aru != visit.seq or core.send_queue or core.token_callback_wanted:
        return 0
    if visit.sent:
        return int(is_last_sender and not visit.token.fcc)
    deliverable = core.regular_q.ordered(core.my_high_delivered, visit.seq, True, core.safe_aru)
    if not count or core.staging.staged or len(deliverable) != distance(core.my_high_delivered, visit.seq):
        asks = is_last_sender or core.expects_message or core.my_seq_unchanged > 1
        return int(asks and not core.token_held)
    return 1 if count >= len(core.memb) and core.hold_cancels else count + 1


def _note_rotation(core: Core, token: wire.OrfToken) -> None:
    """Count the messages as safe that the aru covered both when the token left this node and now."""
    core.rotation_began_at = core.last_token_at
    forwarded = core.last_token_frame
    if forwarded and forwarded[3] == wire.FrameType.ORF_TOKEN:
        everywhere = earlier(token.aru, wire.read_orf_token(forwarded).aru)
        if lt(core.safe_aru, everywhere):
            core.safe_aru = everywhere


def _release(core: Core, token_aru: int) -> None:
    """Drop the delivered frames that the arriving token's aru has covered at two consecutive visits."""
    release_to = earlier(earlier(token_aru, core.my_last_aru), core.my_high_delivered)
    if lt(core.last_released, release_to):
        core.regular_q.release(following(core.last_released), release_to)
        core.last_released = release_to


def _retransmit(core: Core, visit: Visit) -> int:
    """Serve the token's retransmission requests and add this node's. Return the number of frames resent."""
    if visit.rtr:
        log_retransmit_list(core, visit.rtr)
    queue = core.sort_queue()
    left: list[int] = []
    resent = 0
    for seq in visit.rtr:
        frame = queue.get(seq) if resent < visit.allowed else None
        if frame is None or (core.wide and not core.budget.admits(len(frame))):
            left.append(seq)
        else:
            core.broadcast(frame)
            resent += 1
            if core.wide:
                core.budget.spend(len(frame))
    core.stats.mcast_retx += resent
    visit.rtr = left
    visit.allowed -= resent
    visit.sent += resent
    _request_missing(core, visit)
    return resent


def _request_missing(core: Core, visit: Visit) -> None:
    """Request the frames that were missing at miss_count_const visits; before that they may just be late."""
    if core.my_aru == visit.seq:
        return
    queue = core.sort_queue()
    seq = core.my_aru
    while lt(seq, visit.seq) and len(visit.rtr) < RETRANSMIT_ENTRIES_MAX:
        seq = following(seq)
        if not queue.in_range(seq):
            break
        if seq in queue:
            continue
        if queue.miss(seq) >= core.settings.miss_count_const and seq not in visit.rtr:
            visit.rtr.append(seq)


def _respect_queue_window(core: Core, visit: Visit) -> None:
    """Allow no new messages if they could overflow a member's sort queue."""
    limit = (core.last_released + SORT_QUEUE_SIZE - visit.allowed - core.window()) & MASK
    if lt(limit, visit.seq):
        visit.allowed = 0


def _send_new(core: Core, visit: Visit) -> None:
    """Number and multicast queued packets as flow control allows."""
    if core.state is State.RECOVERY:
        sent = send_old(core, visit.seq, visit.allowed)
        visit.seq = (visit.seq + sent) & MASK
        visit.sent += sent
    else:
        _send_queued(core, visit)
    core.my_aru = core.sort_queue().contiguous_from(core.my_aru)


def _send_queued(core: Core, visit: Visit) -> None:
    if core.wide:
        visit.allowed = core.budget.fitting(core.send_queue, visit.allowed)
    if visit.allowed <= 0 or not core.send_queue:
        return
    frames = number_queued(
        core.send_queue,
        visit.allowed,
        core.cut_message,
        core.me,
        visit.seq,
        core.global_seqno,
        core.ring_id,
    )
    if core.wide:
        core.budget.spend(sum(map(len, frames)))
    core.regular_q.add_run(following(visit.seq), frames)
    _count_sent(core, visit, (visit.seq + len(frames)) & MASK, len(frames))
    if window := core.settings.accelerated_window:
        before = max(0, len(frames) - window)
        visit.behind = frames[before:]
        frames = frames[:before]
    if frames:
        core.effects.append(Broadcasts(frames))


def _count_sent(core: Core, visit: Visit, seq: int, count: int) -> None:
    core.global_seqno += count
    core.last_sent_seq = core.my_high_seq = visit.seq = seq
    core.stats.mcast_tx += count
    visit.sent += count


def _update_aru(core: Core, visit: Visit, last_aru: int) -> None:
    """Lower the token's aru to this node's. Only the node that lowered it may raise it again."""
    if lt(core.my_aru, visit.aru) or visit.aru_addr in (core.me, 0):
        visit.aru = core.my_aru
        visit.aru_addr = 0 if visit.aru == visit.seq else core.me
    if visit.aru == last_aru and visit.aru_addr != 0:
        core.aru_count += 1
    else:
        core.aru_count = 0


def _pass_on(core: Core, token: wire.OrfToken, holding: bool, behind: list[bytes]) -> None:
    core.hold_cancels = 0
    core.last_token_frame = token.pack()
    if not holding:
        core.stats.orf_token_tx += 1
        core.unicast(core.next_hop, core.last_token_frame)
    if behind:
        core.effects.append(Broadcasts(behind))
    core.delivery_due = True
    if core.now - core.last_token_at > core.settings.token_retransmit:
        core.token_resumed_at = core.now
    core.last_token_at = core.now
    core.arm_token_timers()
    if core.settings.heartbeat_failures_allowed:
        restart_heartbeat(core, holding)
    core.held_here = holding
    if holding:
        core.arm(Timer.HOLD, core.settings.hold)
    core.token_has_passed = core.token_callback_wanted
