"""Observes clean stops and announced restarts for the checkers "rolling restart" and "last vote"."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from typing import Final, NamedTuple

from aisexec.exit_limits import PROGRAMS_END_TIMEOUT
from aisexec.node.executive import Executive
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.msg.engine import Msg
from aisexec.services.failover.amf.cluster.status import Lifecycle
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.state_keys import CATCHING_UP_KEY, DISK_KEY
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.guard.machine import service_of
from aisexec_tools.sim.programs.device import QuorumDevice

SHUTDOWNS: Final = "shutdowns"
"""The `Snapshot.service` of these observations."""


class Exited(NamedTuple):
    """The node has left cleanly, `waited` seconds of its own clock after it was told to."""

    only_copies: tuple[str, ...]
    waited: float


class TookQuorum(NamedTuple):
    """The node has left cleanly, or systemd has stopped its quorum device, and no majority remains."""

    running: tuple[str, ...]
    """The components that still run on those members, although nothing kept them from stopping."""


class MayLeaveServices(NamedTuple):
    """The daemon exits in maintenance, after a failed stop, or under a limit that the simulator has cut."""


class Announced(NamedTuple):
    """The node has learned that another daemon restarts."""

    nodeid: int
    lease: float


class Targeted(NamedTuple):
    """The node has decided to fence a node that once announced a restart."""

    nodeid: int


def watch_fences(ledger: Ledger, record: Callable[[object], None]) -> None:
    """Record each announced restart, and the first decision to fence that node afterwards."""
    fences, announced = ledger.fences, set[int]()
    announce, set_targets = fences.on_restart_announced, fences.fencing.set_targets

    def on_announced(nodeid: int) -> None:
        announced.add(nodeid)
        record(Announced(nodeid, ledger.decision.lease))
        announce(nodeid)

    def on_targets(names: Mapping[int, str], delay: Callable[[int], float], expired: Set[int]) -> None:
        for nodeid in sorted(announced.intersection(names)):
            announced.remove(nodeid)
            record(Targeted(nodeid))
        set_targets(names, delay, expired)

    fences.on_restart_announced = on_announced  # type: ignore[method-assign]
    fences.fencing.set_targets = on_targets  # type: ignore[method-assign]


class Member(NamedTuple):
    """A member of the ring, at the time when a node has left it."""

    executive: Executive
    guard: SimulatedPrograms
    device: QuorumDevice | None
    is_serving: bool
    is_leaving: bool


def observe_exit(
    own: Executive, members: Sequence[Member], waited: float, known_at: float
) -> Iterator[Exited | TookQuorum]:
    """Yield what the other members lack, if all still work in this ring. A vote counts from `known_at` on."""
    if not all(one.is_serving and one.executive.totem.ring_id == own.totem.ring_id for one in members):
        return
    others = [one for one in members if one.executive is not own]
    if not all(one.is_leaving for one in members):
        yield Exited(tuple(_only_copies(own, [one.executive for one in others])), waited)
    has_vote = any(one.device is not None and one.device.unvoted_since > known_at for one in others)
    is_cut_short = own.stop_scale < 1 and waited >= PROGRAMS_END_TIMEOUT * own.stop_scale
    if takes_quorum(own, set(own.totem.members) - {own.nodeid}, with_device=has_vote) and not is_cut_short:
        running = (name for one in others for name in stoppable_components(one.executive, one.guard))
        yield TookQuorum(tuple(running))


def stoppable_components(own: Executive, guard: SimulatedPrograms) -> tuple[str, ...]:
    """Return the running components, unless maintenance, a mismatch or a failed stop keeps them."""
    amf = own.services.get(Amf.id)
    if not (isinstance(amf, Amf) and amf.status.participates) or amf.table.is_in_maintenance(own.nodeid):
        return ()
    stuck = {service_of(record.component.name) for record in amf.local.inventory.stuck}
    running = () if guard.has_failed_stop else guard.components.running
    return tuple(sorted(name for name in running if service_of(name) not in stuck))


def may_leave_services(own: Executive, guard: SimulatedPrograms) -> bool:
    """Return True if `MayLeaveServices` applies to this exit."""
    amf = own.services.get(Amf.id)
    if not isinstance(amf, Amf) or amf.status.lifecycle is Lifecycle.LEFT:
        return False
    has_failed = bool(amf.local.inventory.stuck) or guard.has_failed_stop
    return has_failed or amf.table.is_in_maintenance(own.nodeid) or own.stop_scale < 1


def takes_quorum(own: Executive, staying: Set[int], *, with_device: bool) -> bool:
    """Return True if a shutdown leaves the nodes that stay no majority, and the manual promises a wait."""
    ledger, amf = own.services.get(Ledger.id), own.services.get(Amf.id)
    if not (isinstance(ledger, Ledger) and isinstance(amf, Amf)) or ledger.decision.term is None:
        return False
    status = amf.status
    if own.machine.is_restarting or amf.table.is_in_maintenance(own.nodeid):
        return False
    if not (status.synchronised and status.participates and status.all_report):
        return False
    return bool(staying) and not ledger.facts.memory.charters.is_majority(staying, with_device=with_device)


def _only_copies(own: Executive, others: Sequence[Executive]) -> Iterator[str]:
    """Name the data that `own` has completely, and that all `others` have yet to receive."""
    for number, service in own.services.items():
        peers = [other.services.get(number) for other in others]
        if service.is_absent:
            continue
        if isinstance(service, Ckpt):
            for checkpoint in service.registry.table:
                ident = checkpoint.id
                if checkpoint.incoming is None and all(_lacks_checkpoint(peer, ident) for peer in peers):
                    yield f"checkpoint {checkpoint.name.decode()}"
        elif isinstance(service, Msg) and service.table.messages and not service.table.absent:
            if all(isinstance(peer, Msg) and (peer.is_absent or peer.table.absent) for peer in peers):
                yield "queues"
        elif isinstance(service, KeyValue) and service._is_serving:
            is_last = service.is_complete and all(map(_lacks_store, peers))
            if is_last:
                yield "the store"


def _lacks_checkpoint(service: object, ident: tuple[int, int]) -> bool:
    if not isinstance(service, Ckpt):
        return False
    copy = service.registry.table.get(ident)
    return service.is_absent or (copy is not None and copy.incoming is not None and not copy.incoming.is_done)


def _lacks_store(service: object) -> bool:
    if not isinstance(service, KeyValue) or service.is_complete:
        return False
    return bool(service.context.map.text(CATCHING_UP_KEY)) and not service.context.map.text(DISK_KEY)
