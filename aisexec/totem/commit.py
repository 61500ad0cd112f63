"""The COMMIT state, in which the commit token's first rotation collects each member's old-ring state.

See docs/protocol/totem.md 4.6, 4.7.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec.totem import wire
from aisexec.totem.core import Core, State
from aisexec.totem.limits import RING_SEQ_GAP, RING_SEQ_SKIP, RING_SEQ_STEP
from aisexec.totem.sequence import lt
from aisexec.totem.timers import Timer
from aisexec.totem.types import LOG_DEBUG, RingId, StoreRingId

_EMPTY_ENTRY = wire.CommitEntry(RingId(0, 0), 0, 0, 0)

TOLERATES_DUPLICATES: Final = 0x41495358
"""The representative's mark in the commit token's retrans_flg, which corosync sets to 0 and never reads.

As the representative, corosync starts the ring too early on a duplicate commit token, and counts duplicate
ORF tokens as idle rotations. The mark is in each token, so it cannot outlast a node's return to corosync.
"""


def create_commit_token(core: Core) -> wire.CommitToken:
    """Return the commit token, with a new ring id, that the future representative sends."""
    core.log(LOG_DEBUG, "Creating commit token because I am the rep.")
    members = tuple(sorted(core.believed_alive()))
    ring = RingId(core.me, _next_number(core))
    entries = (_EMPTY_ENTRY,) * len(members)
    return wire.CommitToken(core.me, 0, ring, TOLERATES_DUPLICATES, 0, members, entries)


def _next_number(core: Core) -> int:
    """Return a ring sequence number above all seen, and any this node may have used before a state loss."""
    highest, ours = core.token_ring_seq, core.numbered
    if highest - ours > RING_SEQ_GAP:
        highest += RING_SEQ_SKIP + ours % (8 * RING_SEQ_SKIP)
    core.numbered = highest + RING_SEQ_STEP
    return core.numbered


def acceptable(core: Core, token: wire.CommitToken) -> bool:
    """Return whether a commit token in GATHER is for a newer ring of exactly the nodes believed alive."""
    return (
        set(token.addr) == set(core.believed_alive())
        and token.ring_id.seq > core.ring_id.seq
        and token.memb_index < len(token.addr)
        and token.addr[token.memb_index] == core.me
    )


def has_abandoned(core: Core, join: wire.Join) -> bool:
    """Return whether a JOIN in COMMIT or RECOVERY shows that its sender has given up the new ring.

    A member that has not had the commit token still sends its old ring's number. If it leaves, or has
    learned of a new node since it agreed, it will drop the token, and corosync waits for the token timeout.
    Its failed list proves nothing, because a node in a probe round takes that back when the token arrives.
    """
    if join.system_from not in core.new_memb:
        return False
    if join.ring_seq >= core.ring_id.seq:
        return True
    if core.state is not State.COMMIT or core.connectivity.suspected:
        return False
    return join.leave or bool(set(join.proc).difference(join.failed, core.proc, core.failed))


def enter_commit(core: Core, token: wire.CommitToken) -> None:
    """Enter COMMIT: add this node's entry to the commit token and forward it."""
    core.save_old_ring()
    core.new_memb = token.addr
    index = token.memb_index + 1
    core.next_hop = token.addr[index % len(token.addr)]
    core.timers.stop(Timer.JOIN, Timer.SEND_JOIN, Timer.CONSENSUS)
    core.connectivity.agreed(core.failed)
    core.change_report.on_commit(core.now)
    core.ring_id = token.ring_id
    core.token_ring_seq = token.ring_id.seq
    core.effects.append(StoreRingId(core.ring_id.seq))
    core.enter(State.COMMIT)
    send_commit_token(core, token._replace(memb=_fill_entry(core, token), memb_index=index))
    core.flow.reset()
    core.budget.reset()
    core.widen(False)
    core.set_fast_resend_in_sync(False)
    # Consensus shows only that each member reaches the representative. The link to the next member may still
    # be coming up, so retransmit at least as often as a JOIN at first.
    core.steady_until = inf if token.retrans_flg == TOLERATES_DUPLICATES else -inf
    core.token_held = False
    core.resend_after = min(core.settings.join, core.settings.token_retransmit)
    core.arm_token_timers()
    core.stats.commit_entered += 1


def _fill_entry(core: Core, token: wire.CommitToken) -> tuple[wire.CommitEntry, ...]:
    """Return the token's entries with this node's filled in.

    received_flg is cleared for each node whose aru is below that of another member of the same old ring.
    """
    mine = token.memb_index
    core.received_flg = core.my_aru == core.my_high_seq
    entries = list(token.memb)
    entries[mine] = wire.CommitEntry(
        core.old_ring_id, core.old_aru, core.my_high_delivered, int(core.received_flg)
    )
    same_old_ring = [i for i in range(mine + 1) if entries[i].ring_id == core.old_ring_id]
    highest = entries[same_old_ring[0]].aru
    for i in same_old_ring:
        if lt(highest, entries[i].aru):
            highest = entries[i].aru
    for i in same_old_ring:
        if lt(entries[i].aru, highest):
            entries[i] = entries[i]._replace(received_flg=0)
            if i == mine:
                core.received_flg = False
    return tuple(entries)


def complete(core: Core, token: wire.CommitToken) -> bool:
    """Return whether the commit token has visited all members and has this node's entry unchanged."""
    if (token.ring_id, token.addr) != (core.ring_id, core.new_memb) or token.memb_index != len(token.addr):
        return False
    ours = token.memb[token.addr.index(core.me)]
    return ours[:3] == (core.old_ring_id, core.old_aru, core.my_high_delivered)


def has_circled_twice(core: Core, token: wire.CommitToken) -> bool:
    """Return whether all members have entered RECOVERY with this token.

    A duplicate from the first rotation must not start the ring. A member would then retransmit the ORF token
    in place of a commit token that its successor has missed.
    """
    return token.ring_id == core.ring_id and token.token_seq > len(token.addr)


def send_commit_token(core: Core, token: wire.CommitToken) -> None:
    """Forward the commit token to the next member and keep it for retransmission."""
    token_seq = (token.token_seq + 1) & 0xFFFFFFFF
    core.last_token_frame = token._replace(token_seq=token_seq, nodeid=core.me).pack()
    core.stats.memb_commit_token_tx += 1
    core.unicast(core.next_hop, core.last_token_frame)
