"""The GATHER state, in which nodes discover each other.

See the paper's membership protocol and docs/protocol/totem.md 4.2, 4.9.
"""

from __future__ import annotations

from aisexec.totem import wire
from aisexec.totem.core import Core, GatherReason, State
from aisexec.totem.membership_report import Trigger
from aisexec.totem.operational import take_recovered_messages
from aisexec.totem.sequence import lte
from aisexec.totem.timers import Timer
from aisexec.totem.types import LOG_DEBUG

JOIN_STRETCH_MAX = 4
"""The factor by which the JOIN interval may grow. A node in a probe round must still hear several JOINs."""

_TRIGGERS = {
    GatherReason.TOKEN_LOST_OPERATIONAL: Trigger.TOKEN_LOST,
    GatherReason.FAILED_TO_RECEIVE: Trigger.NOT_RECEIVING,
    GatherReason.FOREIGN_MESSAGE_OPERATIONAL: Trigger.FOREIGN,
    GatherReason.MERGE_OPERATIONAL: Trigger.FOREIGN,
    GatherReason.INTERFACE_CHANGE: Trigger.INTERFACE,
}


def enter_gather(core: Core, reason: GatherReason) -> None:
    """Enter GATHER: multicast a JOIN with the known nodes and start collecting consensus."""
    if core.state is State.RECOVERY:
        # Restore the old ring's state whatever ends the recovery, so that the next commit token does not
        # report the attempt's numbers as the old ring's. corosync omits this when an interface comes up or
        # the node fails to receive. Keep the recovered messages: other members may have installed the new
        # ring and delivered them as safe because this node acknowledged them (the paper's obligation set).
        take_recovered_messages(core)
        if core.retrans_flg_count >= 2 and lte(core.install_seq, core.my_aru):
            core.obligation_set |= frozenset(core.trans_memb)
        core.old_aru = core.regular_q.contiguous_from(core.old_aru)
        core.restore_old_ring()
    core.discard_token = True
    core.originated_orf = False
    connectivity = core.connectivity
    if core.state is State.OPERATIONAL:
        connectivity.on_ring_ended(core.now)
        core.ring_ended_at, core.last_rotation_at = core.last_token_at, core.rotation_began_at
        trigger = _TRIGGERS.get(reason, Trigger.JOIN)
        core.change_report.on_ring_lost(trigger, core.last_token_at, core.settings.token / 2, core.now)
        core.on_ring_lost()
    if core.detector is not None and core.detector.has_broken_link(core.now):
        connectivity.on_broken_link(core.detector.heard_only_by_others(core.now), core.now)
    if not core.failed_to_recv and connectivity.start_probe_round({*core.proc, *core.memb}, core.now):
        core.proc, core.failed = [], []
    probe = connectivity.probe
    add_proc(core, core.me)
    schedule_join(core)
    core.arm(Timer.JOIN, core.settings.join if probe is None else connectivity.pace)
    core.arm(Timer.CONSENSUS, core.settings.consensus if probe is None else probe.deadline - core.now)
    core.timers.stop(
        Timer.TOKEN,
        Timer.TOKEN_WARNING,
        Timer.TOKEN_RETRANSMIT,
        Timer.MERGE,
        Timer.HOLD,
        Timer.HEARTBEAT,
    )
    core.consensus = {core.me}
    core.stats.gather_entered += 1
    if reason is GatherReason.CONSENSUS_EXPIRED:
        core.stats.continuous_gather += 1
    number, text = reason.value
    core.log(LOG_DEBUG, f"entering GATHER state from {number}({text}).")
    core.change_state(State.GATHER)


def add_proc(core: Core, nodeid: int) -> None:
    """Add a node to the candidates for the next ring."""
    if nodeid not in core.proc:
        core.proc.append(nodeid)


def add_failed(core: Core, nodeid: int) -> None:
    if nodeid not in core.failed:
        core.failed.append(nodeid)


def schedule_join(core: Core) -> None:
    """Send a JOIN now, or after a delay of up to send_join, which avoids bursts in large clusters."""
    spread = core.settings.send_join
    if spread <= 0:
        send_join(core)
    elif not core.timers.running(Timer.SEND_JOIN):
        # The core has no random source, so derive the delay from the nodeid and the number of JOINs sent.
        mixed = (core.me * 2654435761 + core.stats.memb_join_tx * 40503) & 0xFFFF
        core.arm(Timer.SEND_JOIN, spread * mixed / 0x10000)


def repeat_interval(core: Core) -> float:
    """Return the seconds until a JOIN that has been repeated once is repeated again.

    Early consensus decides some ticks after the token timeout. JOINs at the usual rate would meanwhile keep
    the members of a large ring so busy that they form the new one late.
    """
    join = core.settings.join
    if core.connectivity.probe is not None:
        return core.connectivity.pace
    if core.detector is None or core.failed:
        return join
    return min(max(join, core.detector.tick), JOIN_STRETCH_MAX * join)


def send_join(core: Core) -> None:
    """Multicast a JOIN with this node's lists, and queue a copy for this node."""
    join = wire.Join(core.me, core.me, tuple(core.proc), tuple(core.failed), core.ring_id.seq)
    core.stats.memb_join_tx += 1
    core.broadcast_and_own(join.pack())


def send_leave(core: Core) -> None:
    """Multicast a leave message: a JOIN with header nodeid 0 and this node last in the failed list."""
    proc = tuple(n for n in core.proc if n != core.me)
    failed = tuple(n for n in core.failed if n != core.me)
    join = wire.Join(0, core.me, proc, (*failed, core.me), core.ring_id.seq)
    core.stats.memb_join_tx += 1
    core.log(LOG_DEBUG, "sending join/leave message")
    core.broadcast(join.pack())
