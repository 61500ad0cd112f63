"""The rare steps of a token visit. The visit itself is compiled in `_visit`."""

from __future__ import annotations

from aisexec.totem import wire
from aisexec.totem.core import Core, GatherReason
from aisexec.totem.gather import add_failed, enter_gather
from aisexec.totem.limits import RETRANSMIT_LOG_INTERVAL
from aisexec.totem.sequence import following
from aisexec.totem.timers import Timer
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, PathCheck


def start_ring(core: Core, token: wire.OrfToken) -> None:
    """Send a new ring's first token. Only the representative does this."""
    core.originated_orf = True
    core.stats.orf_token_tx += 1
    core.last_token_frame = token.pack()
    core.unicast(core.next_hop, core.last_token_frame)
    core.arm_token_timers()


def log_retransmit_list(core: Core, requested: list[int]) -> None:
    """Log the incoming token's retransmit list in corosync's format, subject to a rate limit."""
    if core.now - core.retransmit_logged_at >= RETRANSMIT_LOG_INTERVAL:
        core.retransmit_logged_at = core.now
        core.log(LOG_NOTICE, "Retransmit List: " + "".join(f"{seq:x} " for seq in requested))


def note_retransmits(core: Core, frame: bytes, requested: list[int], resent: int) -> None:
    """Record a visit for the retransmit report: `frame` is the incoming token, `requested` the new list."""
    new = core.retransmits.note(wire.read_orf_token(frame), requested, resent, core.now)
    if new and not core.timers.running(Timer.RETRANSMITS):
        core.arm(Timer.RETRANSMITS, RETRANSMIT_LOG_INTERVAL)


def send_old(core: Core, seq: int, allowed: int) -> int:
    """Send old-ring messages encapsulated in new-ring frames numbered from `seq` + 1. Return their count."""
    sent = 0
    while sent < allowed and core.q_retrans:
        old = core.q_retrans.pop(next(iter(core.q_retrans)))
        seq = following(seq)
        head = wire.pack_mcast_header(
            wire.Encapsulated.RECOVERY, core.me, seq, core.global_seqno, core.ring_id, 0
        )
        core.recovery_q.add(seq, head + old)
        core.broadcast(head + old)
        core.global_seqno += 1
        core.last_sent_seq = core.my_high_seq = seq
        sent += 1
    core.stats.mcast_tx += sent
    return sent


def failed_to_receive(core: Core, members: tuple[int, ...]) -> None:
    """Exclude this node, which is stalling the ring, so that it rejoins later.

    This follows corosync. In the paper the other members exclude the node.
    """
    core.log(LOG_ERR, "FAILED TO RECEIVE")
    core.failed_to_recv = True
    core.effects.extend(PathCheck(node, suspected=True) for node in members if node != core.me)
    add_failed(core, core.me)
    enter_gather(core, GatherReason.FAILED_TO_RECEIVE)


def restart_heartbeat(core: Core, holding: bool) -> None:
    """Restart the heartbeat timer, which detects a lost token before the token timeout does."""
    settings = core.settings
    timeout = settings.heartbeat_failures_allowed * settings.token_retransmit + settings.max_network_delay
    if holding or timeout >= settings.token:
        core.timers.stop(Timer.HEARTBEAT)
    else:
        core.arm(Timer.HEARTBEAT, timeout)
