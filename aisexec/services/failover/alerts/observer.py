"""Finds events by comparing the health model's verdicts with what has been reported.

States are compared, and not changes, so a node that becomes the sender reports what its predecessor missed.

Brief problems, such as a restart or a planned move, send no alert:

* A state is reported once it has lasted 2 s, or somewhat longer with hundreds of services. Fencing is
  reported at once.
* A start, restart or takeover gets 30 s before the service is reported as failed. A planned move gets 5
  minutes unless one of its actions fails, and so do the services that start `after` the moved one.
* If `totem.lease` is set, a short outage is reported only if it outlasts the lease.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec.config.types.cluster import EventKind, Instance
from aisexec.services.base.lease import separate_lease
from aisexec.services.base.service import Context
from aisexec.services.failover.alerts.commands import printable
from aisexec.services.failover.alerts.held import Held, held_here
from aisexec.services.failover.alerts.history import AlertHistory
from aisexec.services.failover.alerts.limits import (
    DISK_RECOVERY_TIME,
    EVENT_TEXT_MAX,
    MOVE_TIME,
    SERVICES_PER_STEP,
    SETTLE_TIME,
    TRANSITION_TIME,
)
from aisexec.services.failover.alerts.messages import Event, Reported
from aisexec.services.failover.alerts.notices import CERTIFICATES, DISK, QUEUES, STORE, WELL, verdicts
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.health.nodes import node_health
from aisexec.services.failover.amf.health.progress import is_moving_as_planned
from aisexec.services.failover.amf.health.service import service_health
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.state import has_single_active
from aisexec.services.history.engine import History
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.status.advice import look
from aisexec_ipc.status.health import Health, ServiceHealth
from aisexec_ipc.structure import NamedTuple

QUORUM: Final = "quorum"
NODE, FENCING, HEALTH, PLACE = "node ", "fencing ", "health ", "place "
"""The prefixes of the other subjects, before a node's id or a service's name."""

PRESENT, LOST, LEFT, FENCED = "present", "lost", "left", "fenced"
"""The states of quorum and of nodes."""

WORKING, BROKEN = "working", "broken"
"""The states of a node's fencing."""

_PROBLEMS: Final = {
    Health.FAILED: (EventKind.SERVICE_FAILED, "has failed"),
    Health.UNKNOWN: (EventKind.SERVICE_UNKNOWN, "is in an unknown state"),
    Health.DEGRADED: (EventKind.SERVICE_DEGRADED, "is degraded"),
    Health.STOPPED: (EventKind.SERVICE_STOPPED, "is stopped"),
}


class Change(NamedTuple):
    """A new entry for the history, and the event that goes with it unless it is silent."""

    event: Event | None
    reported: Reported
    is_news: bool = True
    """False if the event only says that a subject is well when it is first seen."""


class Observer:
    """The sender's comparison. The caller applies each change before it asks for the next."""

    def __init__(self, context: Context, amf: Amf, ledger: Ledger, history: AlertHistory) -> None:
        self._context = context
        self._amf = amf
        self._ledger = ledger
        self._history = history
        self._next_service = 0
        self._differs_since: dict[str, float] = {}
        """When each subject began to differ from its reported state."""
        self._settled_since: dict[str, float] = {}
        """The same, but not counting the time in which the cluster was about to change the state again."""

    def restart(self) -> None:
        """Forget the comparison in progress."""
        self._next_service = 0
        self._differs_since.clear()
        self._settled_since.clear()

    @property
    def is_scanning(self) -> bool:
        """True if the last call of `changes` has left services for the next one."""
        return self._next_service > 0

    @property
    def has_quorum(self) -> bool:
        """True if this partition may act, and so speaks for the cluster."""
        return self._ledger.decision.term is not None or not self._ledger.has_provider

    @property
    def has_baseline(self) -> bool:
        """True once the history knows of every service, so that each further change is an event."""
        reported, instances = self._history.reported, self._amf.table.cluster.instances
        return all(
            PLACE + instance.label in reported or HEALTH + instance.label in reported
            for instance in instances
        )

    def subjects(self) -> set[str]:
        """Return everything that the configuration has to report about."""
        table = self._amf.table
        nodeids = {*self._context.options.addresses, *table.nodes}
        nodes = {f"{kind}{nodeid}" for nodeid in nodeids for kind in (NODE, FENCING, DISK, CERTIFICATES)}
        services = {kind + instance.label for instance in table.cluster.instances for kind in (HEALTH, PLACE)}
        return {QUORUM, STORE, QUEUES, *nodes, *services}

    def changes(self) -> Iterator[Change]:
        """Yield the changes of quorum, of the nodes and of the next services."""
        view, first = self._amf.health.view(), self._next_service
        self._next_service = 0
        if not view.is_synchronised:
            return
        yield from self._of_quorum(view)
        if not self.has_quorum:
            compared = {QUORUM}
            for instance in view.table.cluster.instances:
                if (held := held_here(self._amf.local, instance)) is not None:
                    compared.add(HEALTH + instance.label)
                    yield from self._of_held(view, instance, held)
            for since in (self._differs_since, self._settled_since):
                for subject in since.keys() - compared:
                    del since[subject]
            return
        for nodeid in sorted({*self._context.options.addresses, *view.table.nodes}) if not first else ():
            yield from self._of_node(view, nodeid)
            yield from self._of_fencing(view, nodeid)
        if not first:
            yield from self._of_notices(view)
        instances, end = view.table.cluster.instances, first + SERVICES_PER_STEP
        for instance in instances[first:end]:
            health = service_health(view, instance)
            yield from self._of_place(view, instance, health)
            held = None if view.table.may_assign else held_here(self._amf.local, instance)
            if held is not None and held.failure:
                yield from self._of_held(view, instance, held)
            else:
                yield from self._of_health(view, instance, health)
        self._next_service = end if end < len(instances) else 0

    # Comparing.

    def _state(self, subject: str) -> str | None:
        return self._history.reported[subject].state if subject in self._history.reported else None

    def _is_due(
        self,
        subject: str,
        state: str,
        *,
        in_transition: bool = False,
        is_cut: bool = False,
        timeout: float = TRANSITION_TIME,
    ) -> bool:
        """Return True if a subject has differed from its reported state for long enough.

        `is_cut` says that a lost node may be the cause, which is harmless if it is back within its lease.
        """
        now, before = self._context.now, self._state(subject)
        settle_time = max(SETTLE_TIME, separate_lease(self._context) * is_cut)
        if state == before:
            self._differs_since.pop(subject, None)
        if state == before or before is None or in_transition:
            self._settled_since.pop(subject, None)
        elif now >= self._settled_since.setdefault(subject, now) + settle_time:
            return True
        return state != before and now >= self._differs_since.setdefault(subject, now) + timeout

    def _silent(self, subject: str, state: str) -> Change:
        self._differs_since.pop(subject, None)
        self._settled_since.pop(subject, None)
        now, before = max(1, self._context.wall_time), self._history.reported.get(subject)
        version = -now if before is None else max(now, before.version + 1)
        return Change(None, Reported(subject, version, state))

    def _event(
        self, subject: str, state: str, kind: EventKind, text: str, service: str = "", nodeid: int = 0
    ) -> Change:
        from hashlib import blake2b  # imported late, because most nodes have no alerts

        now, before = max(1, self._context.wall_time), self._history.reported.get(subject)
        version = before.version if before is not None else now
        # Each partition that loses quorum is an event of its own.
        ident = blake2b(repr((subject, version, state, nodeid)).encode(), digest_size=8).hexdigest()
        node = printable(self._ledger.fences.name_of(nodeid)) if nodeid else ""
        text = printable(text.strip())[:EVENT_TEXT_MAX]
        reported = self._silent(subject, state).reported
        event = Event(ident, kind, now, text, printable(service), node, nodeid)
        return Change(event, reported._replace(version=abs(reported.version)))

    def _baseline(
        self, subject: str, state: str, kind: EventKind, text: str, service: str = "", nodeid: int = 0
    ) -> Change:
        """Record a first state that is no problem. Alertmanager may hold one from before a restart."""
        event = self._event(subject, state, kind, text, service, nodeid).event
        return Change(event, self._silent(subject, state).reported, is_news=False)

    # The subjects.

    def _of_quorum(self, view: View) -> Iterator[Change]:
        state, members = PRESENT if self.has_quorum else LOST, view.named(self._context.members)
        if self._state(QUORUM) is None:  # a node that has just booted has lost nothing
            if state == PRESENT:
                yield self._baseline(QUORUM, state, EventKind.QUORUM_REGAINED, "The cluster has quorum.")
            elif self._context.machine.has_earlier_guard:  # only the daemon is new, and services may run
                reason = self._ledger.explain.describe_wait_for_all()
                if reason and self._is_due(QUORUM, state):
                    advice = self._ledger.explain.obstacle_to_term().advice
                    text = f"The daemon on {view.names[view.nodeid]} has restarted. {reason} {advice.text}"
                    yield self._event(QUORUM, state, EventKind.QUORUM_LOST, text, nodeid=view.nodeid)
        elif self._is_due(QUORUM, state, is_cut=state == LOST):
            kind, text = EventKind.QUORUM_REGAINED, f"Quorum is regained, with {members}."
            if state == LOST:
                others = view.named(view.absences) or "the other voters"
                kind = EventKind.QUORUM_LOST
                text = (
                    f"Quorum is lost on {members}, which cannot reach {others}. The services may be running"
                    " there, so do not start them by hand."
                )
            yield self._event(QUORUM, state, kind, text, nodeid=view.nodeid)

    def _of_node(self, view: View, nodeid: int) -> Iterator[Change]:
        subject, name = f"{NODE}{nodeid}", view.names[nodeid]
        before = self._state(subject)
        if nodeid not in view.absences:
            if before is None:
                text = f"{name} is a member."
                yield self._baseline(subject, PRESENT, EventKind.NODE_RETURNED, text, "", nodeid)
            elif self._is_due(subject, PRESENT):
                text = f"{name} has returned."
                yield self._event(subject, PRESENT, EventKind.NODE_RETURNED, text, "", nodeid)
        elif self._ledger.fences.absent.get(nodeid).is_confirmed_off and before != FENCED:
            if before in (None, PRESENT):
                yield self._event(subject, LOST, EventKind.NODE_LOST, f"{name} is lost.", "", nodeid)
            text = f"{name} has been fenced, or an operator has confirmed that it is off."
            yield self._event(subject, FENCED, EventKind.NODE_FENCED, text, "", nodeid)
        elif before not in (None, PRESENT):
            self._is_due(subject, before)  # its return has not lasted
        elif self._is_due(
            subject,
            LOST,
            in_transition=self._ledger.fences.is_restarting(nodeid),
            is_cut=not view.absences[nodeid].is_off,
        ):
            health = node_health(view, nodeid)
            if view.absences[nodeid].is_off and before is not None:
                yield self._event(subject, LEFT, EventKind.NODE_LEFT, f"{name} has shut down.", "", nodeid)
            else:
                text = f"{name} is lost. {health.reason} {health.next_step}"
                yield self._event(subject, LOST, EventKind.NODE_LOST, text, "", nodeid)

    def _of_fencing(self, view: View, nodeid: int) -> Iterator[Change]:
        subject, name = f"{FENCING}{nodeid}", view.names[nodeid]
        before = self._state(subject)
        is_tested = self._ledger.fences.tests.is_tested(nodeid)
        if nodeid in view.absences or not is_tested:
            self._is_due(subject, before or WORKING)
            return
        health = node_health(view, nodeid)
        state = BROKEN if health.lacks_fence else WORKING
        if before is None:
            if state == BROKEN:
                yield self._silent(subject, WORKING)
            else:
                text = f"The fencing of {name} has not failed a test."
                yield self._baseline(subject, WORKING, EventKind.FENCING_RECOVERED, text, "", nodeid)
        elif self._is_due(subject, state):
            kind, text = EventKind.FENCING_RECOVERED, f"The fencing of {name} no longer fails its test."
            if state == BROKEN:
                kind = EventKind.FENCING_BROKEN
                text = f"The fencing of {name} is broken. {health.reason} {health.next_step}"
            yield self._event(subject, state, kind, text, "", nodeid)

    def _of_notices(self, view: View) -> Iterator[Change]:
        members = {
            other_id: name for other_id, name in sorted(view.names.items()) if other_id not in view.absences
        }
        unjudged = {
            STORE,
            QUEUES,
            *(f"{kind}{other_id}" for other_id in view.names for kind in (DISK, CERTIFICATES)),
        }
        notices = self._amf.health.notices.notices(members)
        for subject, state, kind, text, nodeid in verdicts(notices, members):
            unjudged.discard(subject)
            may_be_unmeasured = kind in (EventKind.DISK_RECOVERED, EventKind.CERTIFICATE_RENEWED)
            if self._state(subject) is None and state == WELL:
                yield self._baseline(subject, state, kind, text, "", nodeid)
            elif self._state(subject) is None:
                yield self._silent(subject, WELL)
            elif self._is_due(subject, state, in_transition=may_be_unmeasured, timeout=DISK_RECOVERY_TIME):
                yield self._event(subject, state, kind, text, "", nodeid)
        for subject in unjudged:
            self._differs_since.pop(subject, None)
            self._settled_since.pop(subject, None)

    def _of_place(self, view: View, instance: Instance, health: ServiceHealth) -> Iterator[Change]:
        subject, state = PLACE + health.name, ", ".join(sorted(health.active))
        before = self._state(subject)
        if not state or health.state is Health.UNKNOWN:
            self._is_due(subject, before or "")
        elif before is None:
            yield self._silent(subject, state)
        elif self._is_due(subject, state):
            old, new = set(before.split(", ")), set(health.active)
            if old <= new or new <= old or not old - new <= set(view.names.values()):
                yield self._silent(subject, state)  # a copy has started or stopped, or a node was renamed
                return
            source, target = ", ".join(sorted(old - new)), ", ".join(sorted(new - old))
            text = f"{health.name} has moved from {source} to {target}. "
            text += _last_start(self._amf.history, instance)
            nodeid = _nodeid(view, min(new - old))
            yield self._event(subject, state, EventKind.SERVICE_MOVED, text, health.name, nodeid)

    def _of_held(self, view: View, instance: Instance, held: Held) -> Iterator[Change]:
        """Report that a service has failed on this node, or works again, although the ring may not act."""
        name, here = instance.label, view.names[view.nodeid]
        subject, failed, healthy = HEALTH + name, Health.FAILED.name, Health.HEALTHY.name
        before = self._state(subject)
        if held.failure and before is None:
            yield self._silent(subject, healthy)  # this node has held it, so it is not a new service
        elif held.failure:
            if self._is_due(subject, failed, in_transition=held.is_restarting):
                outlook = "It is being restarted." if held.is_restarting else "Its recovery needs quorum."
                text = (
                    f"{name} has failed on {here}: {held.failure}. {outlook} {look('status', on=[here]).text}"
                )
                yield self._event(subject, failed, EventKind.SERVICE_FAILED, text, name, view.nodeid)
        elif before != failed:
            self._is_due(subject, before or "")
        elif self._is_due(subject, healthy):
            text = f"{name} runs again on {here}."
            yield self._event(subject, healthy, EventKind.SERVICE_RECOVERED, text, name, view.nodeid)

    def _of_health(self, view: View, instance: Instance, health: ServiceHealth) -> Iterator[Change]:
        subject, state = HEALTH + health.name, health.state.name
        before = self._state(subject)
        is_cut = health.state is Health.DEGRADED and any(
            absence.awaited for absence in view.absences.values()
        )
        timeout = MOVE_TIME if is_moving_as_planned(view, instance, health) else TRANSITION_TIME
        if before is None and health.state in (Health.HEALTHY, Health.STOPPED):
            kind = EventKind.SERVICE_STARTED if health.state is Health.HEALTHY else EventKind.SERVICE_STOPPED
            yield self._baseline(subject, state, kind, f"{health.name} is {state.lower()}.", health.name)
        elif health.state in (Health.FAILED, Health.UNKNOWN) and _is_left_to_operator(view, instance):
            self._is_due(subject, before or "")  # the time to recover begins when maintenance ends
        elif self._is_due(subject, state, in_transition=health.in_transition, is_cut=is_cut, timeout=timeout):
            if health.state in _PROBLEMS:
                kind, words = _PROBLEMS[health.state]
                text = f"{health.name} {words}. {health.reason} {health.next_step}"
            else:
                was_stopped = before == Health.STOPPED.name
                kind = EventKind.SERVICE_STARTED if was_stopped else EventKind.SERVICE_RECOVERED
                text = f"{health.name} is healthy on {', '.join(health.active)}."
            last_place = (self._state(PLACE + health.name) or "").partition(", ")[0]
            nodeid = _nodeid(view, health.active[0] if health.active else last_place)
            yield self._event(subject, state, kind, text, health.name, nodeid)


def _is_left_to_operator(view: View, instance: Instance) -> bool:
    """Return True if a service is in maintenance, where an operator may stop it or its daemon on purpose."""
    table, group = view.table, view.table.cluster.groups[instance.group]
    holders = [
        number
        for number, assignment in table.assignments[instance.number].items()
        if assignment.may_be_active
    ]
    if len(holders) > 1 and has_single_active(group):  # running twice is never intended
        return False
    nodes = {table.cluster.units[number].nodeid for number in holders}
    nodes |= table.awaited_leftovers.get(instance.number, set())
    if group.number in table.maintained and table.actives(instance.number) and nodes <= table.present:
        return True
    return all(map(table.is_in_maintenance, nodes or table.nodes_of(group) or {0}))


def _nodeid(view: View, name: str) -> int:
    return next((nodeid for nodeid, node_name in view.names.items() if node_name == name), 0)


def _last_start(history: History, instance: Instance) -> str:
    """Return the history's line about a service's last start, which names the cause of a move."""
    for entry in reversed(history.store.entries):
        if (entry.subject, entry.role) == (instance.name, ACTIVE):
            return f"It is {entry.text}."
    return ""
