"""Installs a ring: delivers the last old messages and both configurations, then enters OPERATIONAL.

See docs/protocol/totem.md 6.5.
"""

from __future__ import annotations

from aisexec.totem import wire
from aisexec.totem.core import Core, State
from aisexec.totem.sequence import following, later, lt
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.timers import Timer
from aisexec.totem.types import LOG_NOTICE, Configuration


def enter_operational(core: Core) -> None:
    """Install the new ring, once every member is known to have all recoverable messages of the old ring."""
    core.consensus = set()
    core.old_saved = False
    core.originated_orf = False
    core.safe_aru = core.recovered_safe_aru
    take_recovered_messages(core)
    new_aru, core.my_aru = core.my_aru, core.old_aru
    # A safe message that is not known to have reached all members must wait for the transitional
    # configuration, and so must all messages after it (see the paper on safe delivery).
    core.deliver(core.old_high, safe_only=True)

    old, new = set(core.memb), core.new_memb
    trans = core.trans_memb
    left = tuple(n for n in core.memb if n not in trans)
    joined = tuple(n for n in new if n not in trans)
    failed = tuple(n for n in left if n not in core.leavers)
    core.memb, core.memb_set = new, frozenset(new)
    core.set_retrans_flg = False
    core.user.configuration(Configuration(True, trans, left, (), core.ring_id, failed))
    core.waiting_trans_ack = True
    core.deliver(core.old_high, safe_only=False)
    _deliver_after_gaps(core)
    core.user.recovered()
    core.my_aru = new_aru
    core.user.configuration(Configuration(False, new, (), joined, core.ring_id))

    _start_regular_queue(core)
    core.shortest_token = core.settings.token
    core.proc = list(new)
    core.failed = []
    core.enter(State.OPERATIONAL)
    _log_membership(core, joined, left, failed if old else ())
    core.change_report.on_installed(new, left, core.now)
    core.connectivity.installed(new, core.now, core.leavers)
    connectivity_report = core.connectivity.apply_probe_result(new, core.now)
    if connectivity_report is not None:
        core.log(*connectivity_report)
        core.change_report.on_excluded(left, core.connectivity.silent)
    core.leavers.clear()
    core.received_flg = True
    core.obligation_set = frozenset()
    core.previous_ring_id, core.old_ring_id = core.old_ring_id, core.ring_id
    core.stats.operational_entered += 1
    core.stats.continuous_gather = 0
    core.restart_pause_check()
    if len(new) == 1:
        core.arm(Timer.DOWNCHECK, core.settings.downcheck)
    else:
        core.timers.stop(Timer.DOWNCHECK)


def take_recovered_messages(core: Core) -> None:
    """Move the old-ring messages received during recovery into the old ring's sort queue."""
    seq = 0
    while seq != core.my_aru:
        seq = following(seq)
        frame = core.recovery_q.get(seq)
        if frame is None or frame[wire.ENCAPSULATED_OFFSET] != wire.Encapsulated.RECOVERY:
            continue
        inner = frame[wire.MCAST_SIZE :]
        if len(inner) < wire.MCAST_SIZE:
            continue
        key = wire.read_mcast_key(inner)
        if (key.rep, key.ring_seq) != core.old_ring_id:
            continue
        if key.system_from not in core.memb or key.nodeid != key.system_from:
            core.stats.dropped["nodeid"] += 1  # a member forwarded a message from a non-member
        elif core.regular_q.add(key.seq, inner):
            core.old_high = later(core.old_high, key.seq)


def _deliver_after_gaps(core: Core) -> None:
    """Deliver messages after a gap, but only from transitional members: others may depend on lost ones."""
    seq = core.my_high_delivered
    while seq != core.old_high and lt(seq, core.old_high):
        seq = following(seq)
        core.my_high_delivered = seq
        frame = core.regular_q.get(seq)
        if frame is not None and wire.read_mcast_key(frame).system_from in core.deliver_memb:
            core.deliver_packet([frame])


def _start_regular_queue(core: Core) -> None:
    """Make the recovery queue the regular queue. Its frames open the new ring and are never delivered."""
    core.regular_q, core.recovery_q = core.recovery_q, SortQueue()
    core.my_last_aru = 0
    high = core.my_high_seq
    while high != 0 and high not in core.regular_q:
        high -= 1
    core.my_high_delivered = high
    core.last_released = 0
    if high:
        core.regular_q.release(1, high)
        core.last_released = high
    core.safe_aru = high


def _log_membership(
    core: Core, joined: tuple[int, ...], left: tuple[int, ...], failed: tuple[int, ...]
) -> None:
    text = f"A new membership ({core.ring_id}) was formed. Members"
    if joined:
        text += " joined: " + " ".join(map(str, joined))
    if left:
        text += " left: " + " ".join(map(str, left))
    core.log(LOG_NOTICE, text)
    if failed:
        core.log(LOG_NOTICE, "Failed to receive the leave message. failed: " + " ".join(map(str, failed)))
