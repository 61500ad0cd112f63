"""Determines how fit this node is for each of its services, and reports the result to the table."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from aisexec.config.types.cluster import LINK_CHECK, Group, Kind, NodeCheck, Unit
from aisexec.config.types.wrappers import DRAIN
from aisexec.services.failover.amf.drivers.systemd import MISSING_STATES
from aisexec.services.failover.amf.limits import TEXT_MAX
from aisexec.services.failover.amf.messages import FIT, NO_TROUBLE, Fitness, FitnessReport, Shortfall
from aisexec.services.failover.amf.names import cut_text, service_of
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.node_probes import MissingUnits, Probe
from aisexec.services.failover.amf.table.role_checks import no_result

WEIGHT_MAX: Final = 0xFFFFFFFF
"""The highest sum of weights that a report can carry."""

FOREIGN_MOUNT: Final = "its disk is mounted outside cluster control"


class NodeFitness:
    """Owns this node's probes, and sends `FitnessReport`.

    A report is sent when the probes' results differ from the table, or when the table asks for a new check.
    `may_report` returns True while the ring is synchronised and this node participates.
    """

    def __init__(self, local: LocalUnits, may_report: Callable[[], bool]) -> None:
        self._local = local
        self._host = host = local.host
        self._reports = host.reports
        self._neighbours = local.neighbours
        self._may_report = may_report
        self._probes: dict[NodeCheck, Probe] = {}
        self._checks: dict[int, list[NodeCheck]] = {}
        """The node checks of each local unit, including a link check for each of its virtual IP addresses."""
        self._users: dict[NodeCheck, list[int]] = {}
        """The local units that depend on each check."""
        self._missing = MissingUnits(host, self.report_all)
        self._asked: dict[int, int] = {}
        """The units whose probes are being repeated because `Table.rechecking` asks for that.

        The value is the number of the group's units that had reported when the repetition began.
        """
        self._former_leaders = FormerLeaders()
        self._mounted: set[str] = set()
        """The services of which some node has mounted a disk outside cluster control."""
        self._is_guard_ready = False
        self.wants_token = False
        """True while a probe may be waiting for `on_token_passed`."""
        self.load()

    def load(self) -> None:
        """Switch to the host's current table. Checks that have not changed keep their verdicts."""
        cluster = self._host.table.cluster
        before = self._probes
        units = (unit for unit in cluster.units if unit.nodeid == self._host.context.nodeid)
        self._checks = {
            unit.number: [*_link_checks(unit), *cluster.groups[unit.group].node_checks] for unit in units
        }
        self._probes = {}
        self._users = {}
        for number, checks in self._checks.items():
            for check in (*checks, *cluster.groups[cluster.units[number].group].role_checks):
                self._users.setdefault(check, []).append(number)
        for check in self._users:
            probe = self._probes[check] = before.get(check) or self._new_probe(check)
            if before.pop(check, None) is None and self._is_guard_ready:
                probe.start()
        for probe in before.values():
            probe.stop()
        for name in self._missing.states.keys() - self._systemd_units():
            del self._missing.states[name]
        if self._is_guard_ready:
            self._missing.query(self._systemd_units())
        self._former_leaders.load(cluster.groups)
        self.forget_rechecks()

    def _new_probe(self, check: NodeCheck) -> Probe:
        def is_serving() -> bool:
            return any(self._neighbours.units[unit].running for unit in self._users[check])

        def on_result() -> None:
            if probe.wants_token:
                self.wants_token = True
                self._host.context.want_token()
            if check.address and not probe.is_settled:
                return  # nothing has changed, so avoid a report's pass over all addresses of the unit
            cluster = self._host.table.cluster
            for number in self._users[check]:
                group = cluster.groups[cluster.units[number].group]
                self._former_leaders.on_result(group, check, self._probes)
            self._report_some(self._users[check])
            for number in self._users[check]:
                if not check.address:
                    self._update_warning(number)
                elif not probe.problem:
                    self._local.runners[number].on_link_up()

        probe = Probe(self._host, check, on_result, is_serving)
        return probe

    def _update_warning(self, number: int) -> None:
        runner = self._local.runners[number]
        warnings = (self._probes[check].warning for check in self._checks[number])
        if (warning := next(filter(None, warnings), NO_TROUBLE)) != runner.unit.check_warning:
            runner.unit.check_warning = warning
            runner.report_trouble()

    def _systemd_units(self) -> set[str]:
        units = (self._host.table.cluster.units[number] for number in self._checks)
        return {component.systemd_unit for unit in units for component in unit.components} - {""}

    def on_guard_ready(self) -> None:
        """Start or restart all probes.

        A guard that has just become ready has none of the commands and link watches that were requested
        before.
        """
        self._is_guard_ready = True
        for probe in self._probes.values():
            probe.start()
        self._missing.query(self._systemd_units())

    def on_token_passed(self) -> None:
        """Report the new failures that the other nodes can now act on."""
        if not self.wants_token:
            return
        for probe in self._probes.values():
            probe.on_token_passed()
        self.wants_token = any(probe.wants_token for probe in self._probes.values())
        self._report_some(self._checks)

    def on_unit_failed(self, unit: int) -> None:
        """Find out whether a unit has failed because one of its systemd units has been removed."""
        components = self._host.table.cluster.units[unit].components
        self._missing.query(component.systemd_unit for component in components if component.systemd_unit)

    def forget_rechecks(self) -> None:
        """Forget which checks the table has asked for, because a merge or a reload has replaced it."""
        self._asked.clear()

    def on_delivered(self, report: FitnessReport) -> None:
        """React to any node's report, after the table has applied it."""
        cluster = self._host.table.cluster
        self._report_some(cluster.groups[cluster.units[report.unit].group].units)

    def report_foreign_mounts(self) -> None:
        """Keep planned moves from stopping a service whose next start would wait for an unmount."""
        mounted = {copy.service for copy in self._local.sweeper.copies() if copy.is_disk}
        mounted.update(*self._neighbours.outlook.mounted.values(), self._neighbours.immovable)
        if mounted != self._mounted:
            self._mounted = mounted
            self._report_some(self._checks)

    def report_all(self) -> None:
        """Send the reports that are due."""
        self._report_some(self._checks)
        for number in self._checks:
            self._update_warning(number)

    def _report_some(self, units: Iterable[int]) -> None:
        if self._may_report():
            for number in units:
                if number in self._checks and self._reports.in_flight((self, number)) is None:
                    self._report(self._host.table.cluster.units[number])

    def _report(self, unit: Unit) -> None:
        table = self._host.table
        if not table.heeds_checks(unit.group):
            self._asked.pop(unit.number, None)
            return
        number = unit.number
        group = table.cluster.groups[unit.group]
        # A failover may wait for this report, so the report never waits for the takeover check.
        probes = [self._probes[check] for check in (*self._checks[number], group.leader_check) if check]
        if number in table.rechecking:
            self._recheck(unit, probes)
        assumed = None if group.node_checks or group.role_checks else FIT
        is_mounted = any(service_of(step.name) in self._mounted for step in unit.components[:1])
        # A node that is assumed to be fit would get a failback while it waits for its link checks.
        if any(probe.problem is None for probe in probes) and not (is_mounted and assumed is FIT):
            return
        checks = self._checks[number]
        fitness = self._fitness(unit, checks)
        if fitness.rank > table.fitness.get(number, FIT).rank:
            # A failure that the table already has stays there until its check has recovered.
            fitness = self._fitness(unit, [one for one in checks if not self._probes[one].may_have_ended])
        fitness = fitness._replace(
            reason=cut_text(fitness.reason, TEXT_MAX),
            not_leading=cut_text(self._role_problem(group.leader_check), TEXT_MAX),
            not_ready=FOREIGN_MOUNT if is_mounted else cut_text(self._takeover_problem(group), TEXT_MAX),
        )
        known = table.fitness.get(number, assumed)
        if known is not None and number in self._asked:
            # Any report counts as the result of the repeated checks, so a takeover verdict waits for them.
            known = known._replace(not_ready=fitness.not_ready)
        if fitness != known or (number in self._asked and all(probe.is_settled for probe in probes)):
            self._asked.pop(number, None)
            self._reports.send((self, number), FitnessReport(number, fitness), again=True)

    def _recheck(self, unit: Unit, probes: Iterable[Probe]) -> None:
        """Repeat a unit's checks. A failure must be newer than the other nodes' first results."""
        table = self._host.table
        reported = sum(number in table.fitness for number in table.cluster.groups[unit.group].units)
        before = self._asked.get(unit.number)
        self._asked[unit.number] = reported
        for probe in probes:
            if before is None or (reported > before and probe.problem):
                probe.check_again()

    def _takeover_problem(self, group: Group) -> str:
        problem = self._role_problem(group.takeover_check)
        if not problem and group.takeover_check and group in self._former_leaders:
            return no_result(group.takeover_check.name)
        return problem

    def _role_problem(self, check: NodeCheck | None) -> str:
        if check is None:
            return ""
        probe = self._probes[check]
        if probe.problem is None:
            return no_result(check.name)
        return probe.problem and f"node check {check.name} fails: {probe.last_failure}"

    def _fitness(self, unit: Unit, heeded: Iterable[NodeCheck]) -> Fitness:
        local = self._neighbours.units[unit.number]
        for component in unit.components:
            if not (state := self._missing.states.get(component.systemd_unit)):
                continue
            # A systemd unit keeps running after its file has been removed, so a missing file matters only if
            # the systemd unit is not running. `is_complete` alone does not show that it runs: `is_complete`
            # treats the component that is being started or stopped (`subject`) as running, although that
            # component might never have run.
            runs = local.is_complete and (local.subject is None or local.subject.name != component.name)
            if not runs:
                return Fitness(
                    Shortfall.NOT_INSTALLED, 0, f"{component.systemd_unit} {MISSING_STATES[state]}"
                )
        failed = [(check, self._probes[check].problem or "") for check in heeded]
        failed = [(check, problem) for check, problem in failed if problem]
        if not failed:
            return FIT
        reasons = (
            f"node check {checked.name} fails: {why}" if checked.name else why for checked, why in failed
        )
        checks = [check for check, _ in failed]
        faults = [check for check in checks if check.argv[: len(DRAIN)] != DRAIN]
        is_drained = faults != checks
        without_drain = _severity(faults) if is_drained else None
        return Fitness(*_severity(checks), "; ".join(reasons), without_drain=without_drain)


def _severity(failed: list[NodeCheck]) -> tuple[Shortfall, int]:
    weight = min(WEIGHT_MAX, sum(check.weight for check in failed))
    return max(map(_shortfall, failed), default=Shortfall.NONE), weight


def _shortfall(check: NodeCheck) -> Shortfall:
    if check.stops:
        return Shortfall.REQUIRED_CHECK
    return Shortfall.LINK if check.address else Shortfall.CHECK


def _link_checks(unit: Unit) -> list[NodeCheck]:
    addresses = (component for component in unit.components if component.kind is Kind.ADDRESS)
    return [LINK_CHECK._replace(address=address.address, link=address.device) for address in addresses]


class FormerLeaders:
    """Keeps a leader's passed `takeover_check` from counting once the node has stopped leading.

    Such a node counts as a target only once its check has passed again. <!-- promise: amf-former-leader -->

    It keeps the services that this node has led, and whose takeover check has not passed since.

    The probe's verdict stays, because the same check may rank the node for another service, whose reports
    must not wait. Services are identified by their names, which outlast a reload.
    """

    def __init__(self) -> None:
        self._leading: set[str] = set()
        self._unproven: set[str] = set()

    def __contains__(self, group: Group) -> bool:
        return group.name in self._unproven

    def load(self, groups: Iterable[Group]) -> None:
        """Forget the services to which the rule no longer applies after a reload."""
        names = {group.name for group in groups if _has_both_checks(group)}
        self._leading &= names
        self._unproven &= names

    def on_result(self, group: Group, check: NodeCheck, probes: Mapping[NodeCheck, Probe]) -> None:
        """Note a result of one of a service's checks."""
        if not _has_both_checks(group):
            return
        assert group.takeover_check is not None
        probe = probes[check]
        if check == group.takeover_check and probe.has_just_passed:
            self._unproven.discard(group.name)
        if check != group.leader_check or probe.problem is None:
            return
        if not probe.problem:
            self._leading.add(group.name)
        elif group.name in self._leading:
            self._leading.remove(group.name)
            self._unproven.add(group.name)
            probes[group.takeover_check].start_afresh()


def _has_both_checks(group: Group) -> bool:
    """A takeover check without a command watches a link, whose state does not depend on the role."""
    return bool(group.leader_check and group.takeover_check and group.takeover_check.argv)
