"""The notice of a stalled ring. Each node makes its own, because no report would be delivered.

Once a member has lacked one message for 3 s and ten requests, every member's status is degraded, and names a
node that lacks the message. Retransmissions that arrive sooner do not count as a stall.
<!-- promise: stall-is-shown --> If one node's link is bad, the status blames no other node: it blames a
receiver only if a third member gets the message, and a sender only if all other members, at least two, lack
it. <!-- promise: stall-spares-good-node -->
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.failover.amf.health.view import View
from aisexec.services.notices.stalled_sync import REPAIR
from aisexec.totem.types import Stall
from aisexec_ipc.status.advice import NO_ADVICE, Act, Advice, act, confirm_off, look
from aisexec_ipc.status.health import Notice, NoticeKind, Release


def stall_notices(view: View) -> Iterator[Notice]:
    """Yield the notice, if delivery is stalled."""
    stall = view.stall
    if stall is None:
        return
    reason = (
        f"Delivery is stalled: messages do not reach {view.named(stall.lacking)}, although the token does."
        " Until that ends, the store, locks and commands may wait, and no service can move."
    )
    if stall.blocks_sync:
        is_harmless = any(map(view.keeps_services, stall.members))
        effect = "but running services continue" if is_harmless else "so services stop when leases expire"
        reason += f" The members cannot finish synchronising, {effect}."
    if stall.faulty:
        name = view.named([stall.faulty])
        direction = "to" if stall.faulty in stall.lacking else "from"
        reason += f" The line {direction} {name} loses them."
        advice = Advice.of(act(Act.REMOVE_CAUSE, name, subject=REPAIR)) | view.smaller_packets
        advice |= _take_out(view, stall.faulty, "to restore service on the other nodes")
    else:
        reason += " This node cannot tell whether the sender's line or the receiver's loses them."
        advice = _locate_fault(view, stall)
    node = view.named([stall.faulty or stall.lacking[0]])
    yield Notice(NoticeKind.DELIVERY_STALLED, node, reason, advice=advice)


def _locate_fault(view: View, stall: Stall) -> Advice:
    """Return advice that takes no node out on a guess."""
    names = {nodeid: view.named([nodeid]) for nodeid in stall.members}
    ends = [nodeid for nodeid in (*stall.lacking, stall.sender) if nodeid]
    # A node that lacks the message does not know which of the others has it.
    suspects = stall.members if view.nodeid in stall.lacking else ends
    advice = Advice.of(act(Act.REMOVE_CAUSE, *(names[nodeid] for nodeid in suspects), subject=REPAIR))
    advice |= view.smaller_packets
    witnesses = [names[nodeid] for nodeid in stall.members if nodeid not in ends]
    if witnesses and view.nodeid in ends and len(stall.lacking) == 1:
        return look("status", on=witnesses[-1:]) | advice
    if len(stall.members) == 2:
        for nodeid in ends:
            advice |= _take_out(view, nodeid, f"if the fault is at {names[nodeid]}")
    return advice


def _take_out(view: View, nodeid: int, purpose: str) -> Advice:
    """Return the advice to power a node off, unless the others need its vote.

    A clean shutdown would first wait for its own messages, which a stalled ring does not deliver.
    """
    if not view.survives(nodeid):
        return NO_ADVICE
    name = view.named([nodeid])
    steps = [act(Act.POWER_OFF, name, purpose=purpose)]
    if view.release_of(nodeid) is Release.OPERATOR:
        survivor = min(view.names.keys() - view.absences.keys() - {nodeid})
        steps += confirm_off(name, on=[view.names[survivor]]).steps
    return Advice((tuple(steps),), "If you power a node off, leave it off until its line is repaired.")
