"""The RECOVERY state, in which members of the same old ring exchange the messages that some have missed.

See the paper's Recovery state and docs/protocol/totem.md 6.2 to 6.4.
"""

from __future__ import annotations

from aisexec.totem import wire
from aisexec.totem.commit import send_commit_token
from aisexec.totem.core import Core, State
from aisexec.totem.limits import RECOVERY_QUEUE_SIZE
from aisexec.totem.operational import enter_operational
from aisexec.totem.sequence import BEFORE_FIRST, distance, earlier, later, lte
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.types import LOG_DEBUG, LOG_WARNING


def enter_recovery(core: Core, token: wire.CommitToken) -> None:
    """Enter RECOVERY: the commit token has returned with the old-ring state of all members."""
    core.discard_token = False
    core.recovery_q = SortQueue()
    core.q_retrans.clear()
    send_commit_token(core, token)
    core.my_token_seq = BEFORE_FIRST
    entries = dict(zip(token.addr, token.memb, strict=True))
    core.trans_memb = tuple(
        n for n in core.memb if n in entries and entries[n].ring_id == core.old_ring_id
    )
    _queue_old_messages(core, entries)
    core.recovered_safe_aru = core.safe_aru
    for nodeid in core.trans_memb:
        # A message that one transitional member delivered in the old configuration must be delivered there by
        # all. It must not wait for the transitional configuration on some nodes.
        core.recovered_safe_aru = later(core.recovered_safe_aru, entries[nodeid].high_delivered)
    core.my_aru = core.my_high_seq = 0
    core.aru_count = core.my_seq_unchanged = 0
    core.install_seq = core.last_released = 0
    core.retrans_flg_count = core.rotation_counter = 0
    core.arm_token_timers()
    core.enter(State.RECOVERY)
    core.stats.recovery_entered += 1
    core.stats.continuous_gather = 0


def _queue_old_messages(core: Core, entries: dict[int, wire.CommitEntry]) -> None:
    """Queue all old-ring messages above the lowest aru for resending. Receivers drop duplicates."""
    if all(entries[n].received_flg for n in core.trans_memb):
        return
    core.deliver_memb = _senders_after_gap(core)
    low = core.old_high
    for nodeid in core.trans_memb:
        low = earlier(low, entries[nodeid].aru)
    missing = distance(low, core.old_high)
    if missing >= RECOVERY_QUEUE_SIZE:
        core.log(
            LOG_WARNING,
            f"Recovery would need {missing} old messages, limit {RECOVERY_QUEUE_SIZE - 1};"
            " sending the newest. A peer sent a commit token with an impossible aru; check the peers' logs.",
        )
        low = (core.old_high - RECOVERY_QUEUE_SIZE + 1) & 0xFFFFFFFF
        missing = RECOVERY_QUEUE_SIZE - 1
    for i in range(1, missing + 1):
        seq = (low + i) & 0xFFFFFFFF
        frame = core.regular_q.get(seq)
        if frame is not None:
            core.q_retrans[seq] = frame
    core.log(LOG_DEBUG, f"Originated {len(core.q_retrans)} messages in RECOVERY.")


def _senders_after_gap(core: Core) -> frozenset[int]:
    """Return the senders whose messages are delivered after a gap, the same set on all transitional members.

    The commit token does not carry obligation sets, so a node can honour its own only if it is the sole
    transitional member.
    """
    members = frozenset(core.trans_memb)
    return members | core.obligation_set if members == {core.me} else members


def first_token(core: Core) -> wire.OrfToken:
    """Return the token with which the representative starts the new ring."""
    retrans = bool(core.q_retrans)
    core.set_retrans_flg = retrans
    head = wire.header(wire.FrameType.ORF_TOKEN, core.me)
    return wire.OrfToken(head, 0, 0, BEFORE_FIRST, core.me, core.ring_id, 0, 0, int(retrans), ())


def visit_in_recovery(core: Core, *, seq: int, aru: int, retrans_flg: int) -> int:
    """Install the ring at this visit if recovery is complete. Return the token's new retrans_flg.

    Only the member that set the flag clears it, or the representative if no member does. The second visit
    with the flag clear fixes the sequence number that all must reach. Two more visits with the token's aru at
    or above that number install the ring.
    """
    if core.q_retrans:
        if retrans_flg == 0:
            retrans_flg = 1
            core.set_retrans_flg = True
    elif retrans_flg != 0 and (core.set_retrans_flg or _is_flag_orphaned(core)):
        retrans_flg = 0
        core.set_retrans_flg = False

    core.retrans_flg_count = core.retrans_flg_count + 1 if retrans_flg == 0 else 0
    if core.retrans_flg_count == 2:
        core.install_seq = seq
    # seq never decreases, so a larger install_seq came from a forged token and would never be reached.
    core.install_seq = earlier(core.install_seq, seq)
    if core.retrans_flg_count >= 2 and not core.received_flg and lte(core.install_seq, core.my_aru):
        core.received_flg = True
        core.deliver_memb = _senders_after_gap(core)
    if core.retrans_flg_count >= 3 and lte(core.install_seq, aru):
        core.rotation_counter += 1
    else:
        core.rotation_counter = 0
    if core.rotation_counter == 2:
        core.resend_after = core.settings.token_retransmit
        enter_operational(core)
        core.rotation_counter = core.retrans_flg_count = 0
    return retrans_flg


def _is_flag_orphaned(core: Core) -> bool:
    """Return whether the representative should clear retrans_flg because the ring is idle although it is set.

    A forged or corrupt token has set the flag. No member would clear it and no timer expires while the token
    circulates, so corosync stays in RECOVERY for ever. A member that does have old messages sets it again.
    """
    return core.i_am_rep and core.my_seq_unchanged > core.settings.seqno_unchanged_const
