"""The health of one service. The rules are tried in order, and the first that has a verdict decides."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.config.types.cluster import Group, Instance, Redundancy, Unit
from aisexec.config.types.disks import DISK_REMEDY
from aisexec.services.failover.amf.cluster.disks import MOUNT_ONCE
from aisexec.services.failover.amf.health.nodes import SAME_DEFINITIONS, end_maintenance
from aisexec.services.failover.amf.health.progress import are_dependencies_coming, with_progress
from aisexec.services.failover.amf.health.replicas import (
    NO_DISK,
    UNSCORED,
    has_trouble,
    repair_replica,
    switchover_by_hand,
)
from aisexec.services.failover.amf.health.role_checks import (
    blocked_election,
    doubted_successor,
    without_leader,
    wrong_leader,
)
from aisexec.services.failover.amf.health.targets import (
    NO_VOTE,
    clear_unit,
    end_service_maintenance,
    reachable,
    remedy,
    repair_shortfall,
    takeover_problem,
)
from aisexec.services.failover.amf.health.view import Verdict, View
from aisexec.services.failover.amf.health.waits import advice_for, is_for_resource, waits_of
from aisexec.services.failover.amf.messages import FIT, Shortfall, TroubleCause
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.table.failures import is_exhausted
from aisexec.services.failover.amf.table.records import (
    ACTIVE,
    MAKE_IT_A_STEP,
    STANDBY,
    Phase,
)
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec_ipc.layouts.amf import Entity, Presence
from aisexec_ipc.status.advice import (
    NO_ADVICE,
    WAIT,
    Act,
    Advice,
    Condition,
    Fact,
    Step,
    act,
    aisctl,
    configure,
    look,
    repair_fence,
)
from aisexec_ipc.status.health import NAMED_MAX, Health, Release, ServiceHealth, abbreviate

NOT_BY_HAND: Final = Advice(caution="Do not start it by hand.")
NAME_THE_PARTS: Final = configure("replace that 'unit' line in amf.conf by one for each of those units")
UNDECIDED: Final = (
    "No replica is promoted, because after a restore or an edit it is unknown which has the newest data."
)

ADVISED_MAX: Final = 8
"""The most nodes in one service's advice. A page has many services, and must fit into one response."""


def service_health(view: View, instance: Instance) -> ServiceHealth:
    """Return the health of a service."""
    return with_progress(view, instance, _Service(view, instance).health())


def see_why(service: str) -> Advice:
    """Return the advice to ask for the details about a service."""
    return look("service", "why", service)


def _choose_replica(group: Group, units: Iterable[Unit]) -> Advice:
    """Return the advice to promote whichever of these units has the newest data."""
    advice, promote = NO_ADVICE, ("service", "promote", group.label)
    for node in (unit.node for unit in units):
        given = Condition(Fact.NEWEST, (node,))
        advice |= Advice.of(aisctl(*promote, node, "--accept-data-loss", given=given, risky=True))
    return advice


def _disagreement(view: View) -> Verdict:
    """Return the verdict on every service while the members' tables differ."""
    # A restarted daemon adopts the others' table. Both sides must advise restarting the same one.
    sides = view.disagreeing, view.table.present - view.disagreeing
    smaller = min(sides, key=lambda side: (len(side), view.table.coordinator in side))
    names = tuple(view.names[nodeid] for nodeid in sorted(smaller)[:ADVISED_MAX])
    reason = (
        f"This node and {view.named(view.disagreeing)} disagree about where services run, which is a bug."
        " It may be running twice, or not at all."
    )
    restart = Step(Act.RUN, names, argv=("systemctl", "restart", "corosync"))
    return Verdict(Health.FAILED, reason, NOT_BY_HAND | Advice.of(restart))


def _seconds(nanoseconds: Iterable[int]) -> float | None:
    return max(nanoseconds, default=0) / 1e9 or None


def _is_switched_off(table: Table, group: Group, instances: Iterable[int]) -> bool:
    """Return True if amf.conf or an operator has stopped these instances of a group."""
    admin = table.admin
    return (
        not group.enabled
        or (Entity.CLUSTER, 0) in admin
        or (Entity.GROUP, group.number) in admin
        or all((Entity.INSTANCE, instance) in admin for instance in instances)
        or all((Entity.UNIT, unit) in admin for unit in group.units)
    )


def is_stopped_on_purpose(table: Table, instance: Instance) -> bool:
    """Return True if amf.conf or an operator has stopped a service, or one that it needs."""
    group = table.cluster.groups[instance.group]
    needed = reachable(table, group, lambda dependent: dependent.beside + dependent.needs)
    is_off = _is_switched_off(table, group, [instance.number])
    return is_off or any(_is_switched_off(table, dependency, dependency.instances) for dependency in needed)


def switch_on(table: Table, group: Group, name: str, purpose: str) -> Advice:
    """Return the advice for a service of `group` that amf.conf or an operator has stopped."""
    admin = table.admin
    if not group.enabled:
        return configure("remove 'enabled = no' from amf.conf and reload", purpose)
    if (Entity.CLUSTER, 0) in admin:
        name = "--all"
    elif all((Entity.UNIT, unit) in admin for unit in group.units):
        name = f"{group.label}/{table.cluster.units[group.units[0]].label}"
    return Advice.of(aisctl("service", "start", name, purpose=purpose))


class _Service:
    """The rules that decide the health of one service, and the facts that several of those rules use."""

    def __init__(self, view: View, instance: Instance) -> None:
        self.view, self.instance = view, instance
        self.table = table = view.table
        self.group = table.cluster.groups[instance.group]
        self.assignments = table.assignments[instance.number]
        self.units = [table.cluster.units[number] for number in self.group.units]
        self.present = [unit for unit in self.units if not unit.nodeid or unit.nodeid in table.present]
        self.holders = [unit for unit in self.present if self._may_be_active(unit)]
        """The units that are on ring members and might be active for the service."""
        confirmed = table.actives(instance.number)
        self.active = [unit for unit in self.holders if unit.number in confirmed]
        self.why = see_why(instance.label)

    def _may_be_active(self, unit: Unit) -> bool:
        return unit.number in self.assignments and self.assignments[unit.number].may_be_active

    def health(self) -> ServiceHealth:
        view, name = self.view, self.instance.label
        if verdict := self._out_of_sight():
            here = (view.names[view.nodeid],) * view.runs_here(self.group.number)
            state, reason, advice, since, in_transition = verdict
            return ServiceHealth(
                name, state, reason, since=since, active=here, in_transition=in_transition, advice=advice
            )
        spares = [unit for unit in self.units if unit not in self.active]
        problems = {unit.number: takeover_problem(view, unit) for unit in spares}
        state, reason, advice, since, in_transition = (
            self._runs_twice()
            or self._is_mounted_twice()
            or self._has_stray()
            or self._cannot_stop()
            or self._on_stuck_node()
            or self._awaits_disk()
            or self._awaits_resource()
            or self._on_lost_node()
            or self._stopped_on_purpose()
            or self._not_running()
            or self._left_to_owner()
            or self._broken()
            or wrong_leader(view, self.group, self.active)
            or blocked_election(view, self.group)
            or self._under_old_guard()
            or self._unprotected(spares, problems)
            or self._unfenceable()
            or doubted_successor(view, self.group, spares)
            or self._impaired()
            or Verdict(Health.HEALTHY)
        )
        if since is None and state in (Health.HEALTHY, Health.DEGRADED):
            since = _seconds(self.assignments[unit.number].since for unit in self.active)
        ready = {
            number
            for number, assignment in self.assignments.items()
            if assignment.role is STANDBY and assignment.done
        }
        if self.group.leader_check and self.active:  # a node that does not lead has no assignment
            ready = set(self.group.units)
        standby = (unit for unit in spares if unit.number in ready and not problems[unit.number])
        places = self._nodes(filter(self._is_reported_running, self.active)), self._nodes(standby)
        counts = self.table.failures
        failures = {unit.label: counts[unit.number] for unit in self.present if unit.number in counts}
        return ServiceHealth(
            name, state, reason, "", False, since, *places, in_transition, advice=advice, failures=failures
        )

    def _is_reported_running(self, unit: Unit) -> bool:
        trouble = self.table.troubles.get(unit.number)
        return trouble is None or not (trouble.has_failed or trouble.is_unknown)

    def _nodes(self, units: Iterable[Unit]) -> tuple[str, ...]:
        hosts = (nodeid for unit in units for nodeid in sorted(self.table.hosts(unit)))
        return tuple(dict.fromkeys(self.view.names.get(nodeid) or str(nodeid) for nodeid in hosts))

    def _where(self, units: Iterable[Unit]) -> str:
        return abbreviate([unit.label for unit in units])

    def _lost_since(self, nodes: Iterable[int]) -> float | None:
        absences = (self.view.absences[nodeid] for nodeid in nodes if nodeid in self.view.absences)
        return max((absence.since for absence in absences if absence.since), default=None)

    # Cases in which this node cannot know the state of the service.

    def _out_of_sight(self) -> Verdict | None:
        view, table = self.view, self.table
        if not view.is_synchronised:
            reason = "The membership is changing."
            return Verdict(Health.UNKNOWN, reason, WAIT, in_transition=True)
        if not view.participates:
            reason = "This node's amf.conf differs from the cluster's, so it does not know what runs."
            elsewhere = look(
                "status", on=[view.names[nodeid] for nodeid in sorted(table.present)[:ADVISED_MAX]]
            )
            return Verdict(Health.UNKNOWN, reason, NOT_BY_HAND | SAME_DEFINITIONS | elsewhere)
        if not view.quorate:
            others = view.named(view.absences) or "the other nodes"
            here = view.here(self.group.number).words
            reason = f"This node has no quorum. The service {here}; its state on {others} is unknown."
            absent = [nodeid for nodeid, absence in view.absences.items() if not absence.is_removed][
                :ADVISED_MAX
            ]
            elsewhere = look("status", on=[view.names[nodeid] for nodeid in absent]) if absent else NO_ADVICE
            step = NOT_BY_HAND | view.bring_back(absent) | elsewhere
            if view.nodeid in view.votes.without_device:
                reason += " The quorum device does not vote for this node."
            return Verdict(Health.UNKNOWN, reason, step, since=self._lost_since(view.absences))
        if view.disagreeing:
            return _disagreement(view)
        if not table.may_assign and view.stuck:
            what, advice = next(iter(view.stuck.values()))
            reason = f"No service starts or moves: waiting for {what}."
            return Verdict(Health.UNKNOWN, reason, NOT_BY_HAND | advice)
        if not table.may_assign:
            reason = "The members are finding out what runs."
            verdict = self._awaits(view.absences)
            return verdict or Verdict(Health.UNKNOWN, reason, NOT_BY_HAND | WAIT, in_transition=True)
        return None

    def _awaits(self, nodes: Iterable[int]) -> Verdict | None:
        """Return the verdict for a service that waits for an absent node, or None if it does not.

        `nodes` are the nodes on which the service might be running. If this partition is allowed to run the
        service (`Table.permits`), the service waits only until the absent ones among `nodes` are released.
        Otherwise it waits until every absent node is released, wherever it ran last (the ledger's rule
        START).
        """
        absences = self.view.absences
        suspects = [nodeid for nodeid in nodes if nodeid in absences and absences[nodeid].awaited]
        is_permitted = self.table.permits(self.instance.number)
        awaited = suspects if is_permitted else [nodeid for nodeid in absences if absences[nodeid].awaited]
        if not awaited:
            return None
        slowest = max(awaited, key=lambda nodeid: (absences[nodeid].release, nodeid in suspects))
        what, release = absences[slowest].awaited, absences[slowest].release
        if suspects:
            state = Health.UNKNOWN
            reason = f"It may be running on {self.view.named(suspects)} (node lost). A takeover waits"
        else:
            state = Health.FAILED
            reason = f"It is not running: {self.view.named(awaited)} may still run services. Its start waits"
        advice, since = NOT_BY_HAND | absences[slowest].advice, self._lost_since(awaited)
        return Verdict(state, f"{reason} for {what}.", advice, since, release is not Release.OPERATOR)

    def _awaits_disk(self) -> Verdict | None:
        """Return the verdict for a service that an absent node's disk holds up for longer than its lease."""
        view, group = self.view, self.group
        if any(map(self._is_reported_running, self.active)):
            return None
        releases = {nodeid: view.disk_release_of(group, nodeid) for nodeid in view.disk_suspects(group)}
        absences = {nodeid: view.absences[nodeid] for nodeid in releases if nodeid in view.absences}
        nodes = [
            nodeid for nodeid, has in absences.items() if not has.awaited or has.release < releases[nodeid]
        ]
        if not nodes or _is_switched_off(self.table, group, [self.instance.number]):
            return None
        slowest = max(nodes, key=releases.__getitem__)
        name, is_manual = view.names[slowest], releases[slowest] is Release.OPERATOR
        what = "an operator" if is_manual else f"fencing of {name}"
        if any(absence.awaited for absence in absences.values()):
            state, reason = Health.UNKNOWN, f"It may be running on {view.named(absences)} (node lost)"
        else:
            state, reason = Health.FAILED, "It is not running"
        cause = f"{view.named(nodes)} may still have its disk mounted"
        reason = f"{reason}. Its start waits for {what}, because {cause}."
        return Verdict(
            state, reason, NOT_BY_HAND | view.way_out(slowest), self._lost_since(nodes), not is_manual
        )

    def _awaits_resource(self) -> Verdict | None:
        """Return the verdict for a service that is down because a member waits for a leftover or a probe."""
        view = self.view
        found = next((pair for pair in waits_of(view, self.group) if is_for_resource(pair[0])), None)
        if found is None or any(map(self._is_reported_running, self.active)):
            return None
        is_lost = any(self._may_be_active(unit) for unit in self.units if unit not in self.holders)
        if is_lost or is_stopped_on_purpose(self.table, self.instance):
            return None
        wait, reason = found
        advice = advice_for(view, wait)
        # A service that the table holds back may itself be what still runs, under an earlier definition.
        state = Health.UNKNOWN if self.instance.number in self.table.awaited_leftovers else Health.FAILED
        return Verdict(state, reason, NOT_BY_HAND | advice, in_transition=advice == WAIT)

    def _on_lost_node(self) -> Verdict | None:
        if self.active:
            return None
        table, number = self.table, self.instance.number
        nodes = {unit.nodeid for unit in self.units if unit not in self.holders and self._may_be_active(unit)}
        nodes |= table.awaited_leftovers.get(number, set())
        if table.phase is Phase.GATHERING or (table.retained is not None and number not in table.retained):
            nodes |= {
                nodeid for nodeid in table.nodes_of(self.group) if nodeid and not table.nodes[nodeid].ready
            }
        if not nodes or (self.holders and not has_single_active(self.group)):
            return None
        reason = f"It may be running on {self.view.named(nodes)}, which has not yet reported what it runs."
        verdict = self._awaits(nodes)
        if verdict is not None and verdict.state is Health.UNKNOWN:
            return verdict
        if verdict is not None and nodes.isdisjoint(table.present | table.mismatched):
            # All of `nodes` are absent and released, so the service is known not to run. It cannot start yet,
            # because some other absent node has not been released.
            return self._stopped_on_purpose() or verdict
        return Verdict(Health.UNKNOWN, reason, NOT_BY_HAND | WAIT, in_transition=True)

    # Services that do not work.

    def _runs_twice(self) -> Verdict | None:
        if len(self.holders) < 2 or not has_single_active(self.group):
            return None
        others = [unit for unit in self.holders if not self.table.is_stuck(unit.nodeid)]
        if len(self.holders) == 2 and len(others) == 1 and others[0] not in self.active:
            return None  # The successor of a stuck unit can be assigned, and still wait for its disk.
        reason = f"It may be running twice, on {self._where(self.holders)}, which can corrupt its data."
        planned = self.table.plan[self.instance.number]
        extra = [unit for unit in self.holders if planned.get(unit.number) is not ACTIVE] or self.holders[1:]
        step = act(Act.STOP_BY_HAND, *(unit.label for unit in extra), subject=self.instance.label)
        return Verdict(Health.FAILED, reason, Advice.of(step))

    def _is_mounted_twice(self) -> Verdict | None:
        what = self.view.mounted_twice(self.group) if self.holders else ""
        return Verdict(Health.FAILED, f"{what}, which can destroy its files.", MOUNT_ONCE) if what else None

    def _has_stray(self) -> Verdict | None:
        view, group = self.view, self.group
        nodes = sorted(nodeid for nodeid, report in view.strays.items() if group.number in report.found)
        if not nodes:
            return None
        names, where = [view.names[nodeid] for nodeid in nodes], view.named(nodes)
        advice = Advice.of(act(Act.STOP_BY_HAND, *names, subject=self.instance.label))
        members = "".join(
            f" On {unit.label}, {trouble.reason}."
            for unit in self.present
            if (trouble := self.table.troubles.get(unit.number))
            and trouble.cause is TroubleCause.ACTIVE_MEMBERS
        )
        if not self.holders and _is_switched_off(self.table, group, [self.instance.number]):
            reason = f"It should be stopped, but runs on {where} outside cluster control.{members}"
            return Verdict(Health.DEGRADED, reason, advice)
        reason = f"A second copy runs on {where} outside cluster control, which can corrupt its data."
        if unchecked := [nodeid for nodeid in nodes if group.number in view.strays[nodeid].unchecked]:
            reason = f"A copy may be running on {where} outside cluster control, and"
            is_paused = self.table.is_in_maintenance(unchecked[0])
            if is_paused or group.number in self.table.maintained:
                reason += " maintenance suspends its stop."
                advice |= end_maintenance(view, unchecked[0]) if is_paused else end_service_maintenance(group)
            else:
                reason += " it cannot be stopped."
                advice |= Advice.of(act(Act.READ_LOG, *names))
        return Verdict(Health.FAILED, reason + members, advice)

    def _cannot_stop(self) -> Verdict | None:
        for unit in self.present:
            state = self.table.units[unit.number]
            if state.presence is Presence.TERMINATION_FAILED:
                is_served = any(other is not unit for other in self.active)
                step = Advice.of(act(Act.REMOVE_CAUSE, unit.label))
                reason = f"On {unit.label}, {state.note or 'it cannot be stopped'}. The stop is retried."
                health = Health.DEGRADED if is_served else Health.FAILED
                return Verdict(health, reason, step, since=_seconds([state.since]))
            trouble = self.table.troubles.get(unit.number)
            if trouble and trouble.cause is TroubleCause.STOP_HELD_UP:
                health = (
                    Health.DEGRADED
                    if any(active_unit is not unit for active_unit in self.active)
                    else Health.FAILED
                )
                step = Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject="end that use"))
                reason = (
                    f"On {unit.label}, {trouble.reason}. After the stop timeout, a disk's users are killed."
                )
                return Verdict(health, reason, step, _seconds([trouble.since]), True)
        return None

    def _on_stuck_node(self) -> Verdict | None:
        if any(map(self._is_reported_running, self.active)):
            return None
        for unit in self.holders:
            trouble = self.table.troubles.get(unit.number)
            reports_held = has_trouble(self.table, unit, TroubleCause.HELD_BY_FAILED_STOP)
            is_held = reports_held or self.table.is_stuck(unit.nodeid)
            if unit.nodeid in self.view.stuck and trouble and is_held:
                what, advice = self.view.stuck[unit.nodeid]
                reason = f"On {unit.label}, {trouble.reason}. A takeover waits for {what}."
                since = _seconds([trouble.since])
                return Verdict(Health.FAILED, reason, NOT_BY_HAND | advice, since)
        return None

    def _stopped_on_purpose(self) -> Verdict | None:
        table, group = self.table, self.group
        if _is_switched_off(table, group, [self.instance.number]):
            reason = "An operator has stopped it." if group.enabled else "It is disabled in amf.conf."
            step = switch_on(table, group, self.instance.label, "to start it")
        else:
            needed = (
                ()
                if self.active
                else reachable(table, group, lambda dependent: dependent.beside + dependent.needs)
            )
            off = next(
                (
                    dependency
                    for dependency in needed
                    if _is_switched_off(table, dependency, dependency.instances)
                ),
                None,
            )
            if off is None:
                return None
            reason = f"It needs {off.label}, which is stopped on purpose."
            step = switch_on(table, off, off.label, f"to start {off.label}")
        if not self.holders:
            return Verdict(Health.STOPPED, reason, step)
        reason = f"{reason} It has not yet stopped on {self._where(self.holders)}."
        held = next((unit.nodeid for unit in self.holders if table.is_in_maintenance(unit.nodeid)), None)
        step = end_maintenance(self.view, held) if held else WAIT
        return Verdict(Health.DEGRADED, reason, step, in_transition=not held)

    def _not_running(self) -> Verdict | None:
        if self.active:
            return None
        table, group = self.table, self.group
        since = _seconds(table.units[unit.number].since for unit in self.present)
        if paused := [unit.nodeid for unit in self.holders if table.is_in_maintenance(unit.nodeid)]:
            reason = f"Maintenance has interrupted its start or stop on {self._where(self.holders)}."
            return Verdict(Health.FAILED, reason, end_maintenance(self.view, paused[0] or self.view.nodeid))
        if self.holders and self.holders[0].nodeid in self.view.votes.without_quorum:
            where, step = self.holders[0].label, self.view.repair_vote([self.holders[0].nodeid])
            return Verdict(Health.FAILED, f"It cannot run on {where}: {NO_VOTE}.", step)
        if self.holders:
            return Verdict(Health.FAILED, self._progress(self.holders[0]), self.why, in_transition=True)
        if table.phase is not Phase.WORKING:
            return self._starting()
        if verdict := without_leader(self.view, group):
            return verdict
        if missing := table.missing_dependencies(group):
            reason = f"It is not running: it starts after {abbreviate(missing)}."
            is_coming = are_dependencies_coming(table, group)
            return Verdict(Health.FAILED, reason, see_why(missing[0]), since, is_coming)
        if verdict := self._lacks_data():
            return verdict
        obstacles = {unit.number: next(table.obstacles(unit), "") for unit in self.units}
        for unit in self.present:
            if table.is_in_maintenance(unit.nodeid):
                obstacles[unit.number] = "the node is in maintenance"
            elif table.lacks_disk_for_promotion(unit):
                obstacles[unit.number] = obstacles[unit.number] or NO_DISK
        if not all(obstacles.values()):
            if not table.permits(self.instance.number) and (verdict := self._awaits(table.nodes_of(group))):
                return verdict
            what = "no replica has been promoted" if self.units[0].replica else "no node has been assigned"
            return Verdict(Health.FAILED, f"It is not running: {what} yet.", self.why, since, True)
        reason = f"It is not running, and no node can run it ({self._listed(self.units, obstacles)})."
        return Verdict(Health.FAILED, reason, remedy(self.view, self.units) or self.why, since=since)

    def _starting(self) -> Verdict:
        problems = {unit.number: self.table.registration_problem(unit) for unit in self.units}
        if unregistered := [unit for unit in self.units if problems[unit.number]]:
            reason = f"It is not running yet ({self._listed(unregistered, problems)})."
        else:
            reason = "It is not running: the cluster is starting."
        return Verdict(Health.FAILED, reason, WAIT, in_transition=True)

    def _progress(self, unit: Unit) -> str:
        verb = "starting" if self.assignments[unit.number].role is ACTIVE else "stopping"
        step = self.table.units[unit.number].step
        slow = unit.components[step.component : step.component + 1] if step else ()
        return f"It is {verb} on {unit.label}" + (f" (step {short_name(slow[0].name)})." if slow else ".")

    def _lacks_data(self) -> Verdict | None:
        table, group = self.table, self.group
        if not table.guards_replicas(group) or not table.record_statuses(group):
            return None
        record = table.replica_record(group)
        usable = [unit for unit in self.present if table.is_in_service(unit)]
        if not record.current and usable:
            return Verdict(Health.FAILED, UNDECIDED, _choose_replica(group, usable))
        if not table.is_record_certain(group):
            awaited = record.contenders - table.present or table.nodes_of(group) - table.present
        else:
            awaited = frozenset() if any(unit.nodeid in record.current for unit in usable) else record.current
        if not awaited or not usable:
            return None
        view = self.view
        given = Condition(Fact.DATA_LOST, tuple(view.named([nodeid]) for nodeid in sorted(awaited)))
        promote = aisctl(
            "service", "promote", group.label, usable[0].node, "--accept-data-loss", given=given, risky=True
        )
        advice = remedy(view, (unit for unit in self.units if unit.nodeid in awaited)) | Advice.of(promote)
        reason = f"No replica is promoted, because {view.named(awaited)} may have newer data."
        return Verdict(Health.FAILED, reason, advice, self._lost_since(awaited))

    def _left_to_owner(self) -> Verdict | None:
        if self.group.number not in self.table.maintained:
            return None
        if switchover := switchover_by_hand(self.table, self.group):
            return Verdict(Health.UNKNOWN, f"Its maintenance cannot end: the {switchover[0]}.", switchover[1])
        reason = f"It is in maintenance on {self._where(self.active)}: it is neither checked nor restarted."
        return Verdict(Health.UNKNOWN, reason, end_service_maintenance(self.group))

    def _broken(self) -> Verdict | None:
        """Return the verdict if an active unit does not work.

        If another active unit still works, the state is DEGRADED rather than FAILED or UNKNOWN.
        """
        broken = [verdict for unit in self.active if (verdict := self._outage(unit))]
        if not broken:
            return None
        return broken[0] if len(broken) == len(self.active) else broken[0]._replace(state=Health.DEGRADED)

    def _outage(self, unit: Unit) -> Verdict | None:
        table = self.table
        state, trouble = table.units[unit.number], table.troubles.get(unit.number)
        if trouble is not None and trouble.is_unknown:
            reason = f"It may be running on {unit.label}, where {trouble.reason}."
            step = NOT_BY_HAND | WAIT | Advice.of(act(Act.READ_LOG, unit.label))
            return Verdict(Health.UNKNOWN, reason, step, _seconds([trouble.since]), True)
        if trouble is not None and trouble.has_failed and table.is_in_maintenance(unit.nodeid):
            reason = f"On {unit.label}, {trouble.reason}. Maintenance suspends its restart and its check."
            step = end_maintenance(self.view, unit.nodeid or self.view.nodeid)
            return Verdict(Health.FAILED, reason, step, since=_seconds([trouble.since]))
        if state.presence is Presence.RESTARTING:
            reason = f"On {unit.label}: {state.note or 'restarting'}."
            return Verdict(Health.FAILED, reason, self.why, _seconds([state.since]), True)
        if trouble is not None and trouble.has_failed:
            reason = f"On {unit.label}, {trouble.reason}."
            return Verdict(Health.FAILED, reason, self.why, _seconds([trouble.since]), True)
        if (fitness := table.fitness.get(unit.number, FIT)).shortfall is Shortfall.LINK:
            reason = f"Its virtual IP on {unit.label} is unreachable: {fitness.reason}."
            return Verdict(Health.FAILED, reason, repair_shortfall(Shortfall.LINK, unit.label))
        return None

    # Services that work.

    def _under_old_guard(self) -> Verdict | None:
        for name in (self.view.named([nodeid]) for nodeid in self.view.old_guards(self.group.number)):
            reason = (
                f"On {name}, a guard from before release 1.6.0 holds its mount. When the lease expires, that"
                " guard can shut down the wrong file system."
            )
            step = Advice.of(
                aisctl("node", "standby", name, purpose="to replace that guard"),
                Step(Act.RUN, (name,), argv=("systemctl", "restart", "corosync")),
                aisctl("node", "unstandby", name),
            )
            return Verdict(Health.DEGRADED, reason, step)
        return None

    def _unprotected(self, spares: list[Unit], problems: dict[int, str]) -> Verdict | None:
        view, table = self.view, self.table
        for unit in self.active:
            if unit.nodeid in view.votes.without_quorum:
                return Verdict(
                    Health.DEGRADED, f"On {unit.label}, {NO_VOTE}.", view.repair_vote([unit.nodeid])
                )
            if trouble := table.troubles.get(unit.number):
                step = self._advice_for_trouble(trouble.cause)
                return Verdict(Health.DEGRADED, f"On {unit.label}, {trouble.reason}.", step)
            if reason := table.fitness.get(unit.number, FIT).reason:
                step = repair_shortfall(table.fitness[unit.number].shortfall, unit.label)
                return Verdict(Health.DEGRADED, f"It runs on {unit.label}, where {reason}.", step)
            if table.is_in_maintenance(unit.nodeid):
                reason = f"{unit.label} is in maintenance, so the service is neither restarted nor moved."
                return Verdict(Health.DEGRADED, reason, end_maintenance(view, unit.nodeid or view.nodeid))
        step = remedy(view, spares) or self.why
        if len(self.active) < (wanted := self._copies()):
            return Verdict(Health.DEGRADED, f"It runs on {len(self.active)} of {wanted} nodes.", step)
        if not spares and len(self.active) == 1:
            reason = "It has no failover target: amf.conf gives it only one node."
            return Verdict(Health.DEGRADED, reason, configure("add another node to its 'nodes' in amf.conf"))
        if len(self.active) == 1 and all(problems.values()):
            # Some agents score a replica only when the primary is gone.
            is_open = UNSCORED in problems.values()
            what = "It is unknown whether it can fail over" if is_open else "It has no failover target"
            reason = f"{what} ({self._listed(spares, problems)})."
            return Verdict(Health.DEGRADED, reason, step)
        if needed := [unit for unit in self.active if unit.nodeid and not view.survives(unit.nodeid)]:
            reason = f"It cannot fail over: without {needed[0].label}, the other nodes would have no quorum."
            if unvoted := view.votes.without_device - {needed[0].nodeid}:
                reason += f" The quorum device does not vote for {view.named(unvoted)}."
                return Verdict(Health.DEGRADED, reason, view.repair_vote(unvoted))
            step = view.bring_back(view.absences) or configure(
                "add a third vote ('Two servers' in the manual)"
            )
            return Verdict(Health.DEGRADED, reason, step)
        return None

    def _unfenceable(self) -> Verdict | None:
        view = self.view
        for nodeid in (unit.nodeid for unit in self.active if unit.nodeid):
            tests, name = view.fence_tests(nodeid), view.named([nodeid])
            disk_release = view.disk_release_of(self.group, nodeid)
            if disk_release is Release.OPERATOR:
                reason = (
                    f"It does not fail over if {name} is lost, because no fence device or watchdog would take"
                    f" its disk from {name}."
                )
                return Verdict(Health.DEGRADED, reason, configure(DISK_REMEDY[0].lower() + DISK_REMEDY[1:]))
            releases = view.release_of(nodeid), disk_release
            if tests is not None and tests.is_fatal and Release.FENCE in releases:
                reason = f"It cannot fail over safely, because {name} cannot be fenced: {tests.problems}."
                return Verdict(Health.DEGRADED, reason, repair_fence(name))
        return None

    def _impaired(self) -> Verdict | None:
        view, table = self.view, self.table
        if view.may_run_twice and (absent := table.nodes_of(self.group) & view.absences.keys()):
            cut_off = [nodeid for nodeid in absent if not view.absences[nodeid].is_off]
            if cut_off and has_single_active(self.group):
                reason = (
                    f"If {view.named(cut_off)} is only cut off, the service runs there too (split brain)."
                )
                return Verdict(Health.DEGRADED, reason, view.way_out(min(cut_off)))
        for unit in self.present:
            if fault := table.units[unit.number].fault:
                return Verdict(
                    Health.DEGRADED, f"It has failed on {unit.label}: {fault}.", clear_unit(table, unit)
                )
            if trouble := table.troubles.get(unit.number):
                step = repair_replica(table, unit) or self._advice_for_trouble(trouble.cause)
                return Verdict(Health.DEGRADED, f"On {unit.label}, {trouble.reason}.", step)
        for unit in (unit for unit in self.present if is_exhausted(table, unit.number)):
            reason = f"It has reached its migration_threshold on {unit.label}, which is now its last choice."
            return Verdict(Health.DEGRADED, reason, clear_unit(table, unit))
        if pending := [unit for unit in self.present if not self._is_settled(unit)]:
            reason = f"Its role on {self._where(pending)} is changing."
            return Verdict(Health.DEGRADED, reason, self.why, in_transition=True)
        return None

    def _advice_for_trouble(self, cause: TroubleCause) -> Advice:
        if cause is TroubleCause.CHECK_STARTS_PROCESSES:
            return configure(MAKE_IT_A_STEP)
        return NAME_THE_PARTS if cause is TroubleCause.ONLY_GROUPS_UNITS else self.why

    def _is_settled(self, unit: Unit) -> bool:
        return unit.number not in self.assignments or self.assignments[unit.number].done

    def _copies(self) -> int:
        """Return how many units should be active, leaving out those that an operator has barred."""
        if has_single_active(self.group):
            return 1
        is_n_way = self.group.redundancy is Redundancy.N_WAY_ACTIVE
        wanted, admin = self.instance.active if is_n_way else self.group.active, self.table.admin
        allowed = sum(
            (Entity.NODE, unit.nodeid) not in admin
            and (Entity.UNIT, unit.number) not in admin
            and all(self.table.occupies(self.table.cluster.groups[n], unit.nodeid) for n in self.group.beside)
            for unit in self.units
        )
        return min(wanted or allowed, allowed)

    def _listed(self, units: list[Unit], problems: dict[int, str]) -> str:
        parts = [_named(unit, problems[unit.number]) for unit in units[:NAMED_MAX]]
        return "; ".join(parts + [f"and {len(units) - NAMED_MAX} more"] * (len(units) > NAMED_MAX))


def _named(unit: Unit, problem: str) -> str:
    """Return a unit's problem with the node's name in front, unless the text already begins with that name.

    A locked node is described as "on standby", as in `aisctl node standby`.
    """
    if problem == f"node {unit.node} is locked":
        problem = f"node {unit.node} is on standby"
    if problem.startswith(f"node {unit.label} "):
        return problem.removeprefix("node ")
    return f"{unit.label}: {problem}"
