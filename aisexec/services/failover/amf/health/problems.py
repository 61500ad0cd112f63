"""The problems of the cluster as a whole: what it waits for, its notices and its state directories.

Each node makes its own notice of a stalled ring, because no report would be delivered.

Once a member has lacked one message for 3 s and ten requests, every member's status is degraded, and names a
node that lacks the message. Retransmissions that arrive sooner do not count as a stall.
<!-- promise: stall-is-shown --> If one node's link is bad, the status blames no other node: it blames a
receiver only if a third member gets the message, and a sender only if all other members, at least two, lack
it. <!-- promise: stall-spares-good-node -->
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from aisexec.services.disk.faults import Fault
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.messages import TroubleCause
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.stalled_sync import REPAIR
from aisexec.totem.types import Stall
from aisexec_ipc.status.advice import (
    NAMED_MAX,
    NO_ADVICE,
    WAIT,
    Act,
    Advice,
    Obstacle,
    act,
    confirm_off,
    look,
)
from aisexec_ipc.status.health import LOCKS_WAIT, Notice, NoticeKind, Problem, Release


def problems(view: View, ledger: Ledger) -> Iterator[Problem]:
    """Yield the cluster's problems, the most urgent first."""
    explain = ledger.explain
    fences = ledger.fences
    decision = ledger.decision
    if view.sync_wait and not view.stall:
        yield _waits("synchronising", "Locks, writes and commands are", Obstacle(view.sync_wait, WAIT))
    if not ledger.has_provider or decision.is_deciding:
        return
    if decision.term is None:
        what, advice = explain.obstacle_to_term()
        reason = (
            explain.describe_wait_for_all() or f"This node starts and grants nothing: waiting for {what}."
        )
        yield Problem("no quorum", reason, advice=advice)
        return
    effect = "The cluster is" if view.table.may_assign else "No service starts on any node:"
    for nodeid, obstacle in list(view.stuck.items())[:NAMED_MAX]:
        yield _waits(f"{view.names[nodeid]}: cannot stop a service", effect, obstacle)
    if fences.unfencing.problem:
        yield _waits("unfencing fails", "No service starts on this node:", explain.describe_unfencing())
    locks = "Locks that an absent node may hold are" if decision.is_sole else "No free lock is granted:"
    for nodeid in decision.awaited(Use.LOCKS)[:NAMED_MAX]:
        yield _waits(LOCKS_WAIT, locks, explain.describe_wait(nodeid, Use.LOCKS))
    for nodeid in list(view.unadmitted)[:NAMED_MAX]:
        name = view.names[nodeid]
        obstacle = explain.describe_admission(nodeid)
        yield _waits(f"{name}: not yet added", f"{name} gets no locks and no services:", obstacle)


def stuck_members(status: NodeStatus, ledger: Ledger) -> dict[int, Obstacle]:
    """Return the members that cannot stop a service, with the cause if their unit's state does not show it.

    A node that rejoins with such a service holds up all starts until it has reported which one that is.
    """
    table = status.table
    fences = ledger.fences
    found = {nodeid: fences.failed_stops.describe(nodeid) for nodeid in sorted(fences.failed_stops.members)}
    causes = (
        number
        for number, trouble in table.troubles.items()
        if trouble.cause is not TroubleCause.HELD_BY_FAILED_STOP
    )
    troubled = (table.cluster.units[number] for number in sorted(causes))
    for nodeid, unit in {unit.nodeid: unit for unit in troubled if unit.nodeid in status.awaited}.items():
        name = fences.name_of(nodeid)
        unreported = Obstacle(f"{name} to stop its services", Advice.of(act(Act.REMOVE_CAUSE, name)))
        what, advice = found.get(nodeid, unreported)
        cause = f"{table.cluster.groups[unit.group].label} on {name}: {table.troubles[unit.number].reason}"
        found[nodeid] = Obstacle(f"{what} ({cause})", advice)
    return found


def _waits(summary: str, effect: str, obstacle: Obstacle) -> Problem:
    return Problem(summary, f"{effect} waiting for {obstacle.what}.", advice=obstacle.advice)


def notice_problems(notices: Iterable[Notice]) -> Iterator[Problem]:
    """Yield a problem for each notice that degrades the cluster."""
    for notice in notices:
        if notice.kind.degrades:
            words = notice.kind.replace("_", " ")
            yield Problem(
                f"{notice.node}: {words}" if notice.node else words, notice.reason, advice=notice.advice
            )


def notice_warnings(notices: Iterable[Notice]) -> Iterator[str]:
    """Yield a warning for each other notice."""
    for notice in notices:
        if not notice.kind.degrades:
            label = "Next step (can lose data)" if notice.may_lose_data else "Next step"
            yield f"{notice.reason} {label}: {notice.next_step}"


def disk_problems(faults: Mapping[int, Fault], names: Mapping[int, str]) -> Iterator[Problem]:
    """Yield a problem for each member that cannot write to its state directory.

    Each node makes a test write every 10 s, so even an idle node reports a full disk within about 11 s, and a
    hanging one within about 21 s.

    A bad disk can block a promotion for two reasons. A node must store its promotion before its replica
    accepts writes, and a primary's node must store that a returned replica is current again.
    """
    for nodeid in sorted(faults.keys() & names.keys()):
        fault = faults[nodeid]
        name = names[nodeid]
        reason = f"{name} cannot write to {fault.text}."
        yield Problem(f"{name}: disk {fault.kind.name.lower()}", reason, advice=fault.advice(name))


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
