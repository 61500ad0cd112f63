"""Reports this node's leftovers, strays and waits to the members, and collects their reports.

In each ring and after each reload, a member sends `ReloadApplied` if it has no leftovers, and otherwise a
`LeftoverReport`. Its `StrayReport` comes first, if it has anything to say. A new step waits until every node
has reported or is released, and then only for what matches it (runner/leftovers.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from aisexec.config.types.cluster import Component
from aisexec.config.types.resources import ResourceKey, ResourceKind
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.resource_note import ResourceNote
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.limits import REPORT_ENTRIES_MAX, TROUBLE_DELAY
from aisexec.services.failover.amf.messages import (
    Leftover,
    LeftoverReport,
    LeftoversStopped,
    ReloadApplied,
    StrayReport,
    Wait,
    WaitReason,
    WaitReport,
)
from aisexec.services.failover.amf.names import service_of, short_name
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.leftovers import LeftoverIndex, Use
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.ledger import charter


class _Step(NamedTuple):
    """What is derived from a step's definition. A reload keeps it for each unchanged step."""

    component: Component
    use: Use
    checksum: int
    short_name: str


class LeftoverExchange:
    """Keeps the runner's `Outlook` up to date, and the reports in `NodeStatus`."""

    def __init__(self, status: NodeStatus, local: LocalUnits, takeover: Takeover) -> None:
        self._status = status
        self._local, self._context, self._reports = local, local.host.context, local.reports
        self._inventory, self._outlook = local.inventory, local.neighbours.outlook
        self._takeover = takeover
        self._steps: dict[str, _Step] = {}
        self._load()
        self._outlook.new = set(self._groups)
        self._note = ResourceNote(local)
        self._note.replacements.on_definitions(self._groups)
        self._old = self._note.old_among(self._groups)
        """The uses that have had their wait, and have been in all of this node's definitions since.

        None of them can have taken the place of a local leftover, whatever reloads this node has missed.
        It is None while this daemon has learnt nothing from its predecessor or from the members.
        """
        self._old_on: dict[int, set[Use] | None] = {}
        """The same for each member that has sent a `LeftoverReport` in this ring, and for this amf.conf."""
        self._reported: set[int] = set()
        """The members that have reported in this ring, and for this amf.conf."""
        self._version = 0
        """This number grows with every input to the outlook."""
        self._outlook_inputs: object = None
        self._report_inputs: object = None
        self._own = LeftoverIndex({}, frozenset())
        self._withheld: dict[int, Wait] = {}
        """The groups for which this node's leftovers hold up `LeftoversStopped`."""
        self._wait_delay: Alarm | None = None

    def _load(self) -> None:
        cluster = self._status.table.cluster
        self._digest = cluster.digest
        self._groups: dict[Use, int] = {}
        self._of_group: dict[int, dict[Use, None]] = {}
        self._of_node: dict[int, dict[Use, str]] = {}
        """The uses of each node's units, with the names of their steps."""
        self._by_checksum: dict[int, Use] = {}
        before, self._steps = self._steps, {}
        for unit in cluster.units:
            for step in unit.components:
                known = before.get(step.name)
                if known is None or known.component != step:
                    known = _Step(step, use := Use.of(step), use.checksum, short_name(step.name))
                self._steps[step.name] = known
                self._groups[known.use] = unit.group
                self._of_group.setdefault(unit.group, {})[known.use] = None
                self._of_node.setdefault(unit.nodeid, {})[known.use] = known.short_name
                self._by_checksum[known.checksum] = known.use

    # Events.

    def on_reload(self) -> None:
        """Note the new steps. Until a node reports, it may run every step that its units have lost."""
        status, outlook = self._status, self._outlook
        digest, before, of_node = self._digest, self._groups, self._of_node
        self._load()
        self._note.replacements.on_definitions(self._groups)
        added = (self._groups.keys() - before.keys()).union(self._left_by_others(of_node))
        outlook.new = (outlook.new & self._groups.keys()) | added
        if self._old is not None:
            self._old = (self._old & self._groups.keys()) - added
        for nodeid, known in status.leftovers.items():
            kept = self._of_node.get(nodeid, {})
            lost = ((use, name) for use, name in of_node.get(nodeid, {}).items() if use not in kept)
            presumed = (Leftover(use.key, use.service, name) for use, name in lost)
            status.leftovers[nodeid] = tuple(dict.fromkeys((*known, *presumed)))
        self._version += 1
        if digest != self._digest:
            self.on_new_ring()
        self._refresh()

    def _left_by_others(self, before: dict[int, dict[Use, str]]) -> Iterator[Use]:
        """Yield the uses of each disk that another service has lost on some node.

        They count as new, because that node forgets the key of its leftover if a restart loses the note.
        """
        services: dict[ResourceKey, set[str]] = {}
        for nodeid, uses in before.items():
            for use in uses.keys() - self._of_node.get(nodeid, {}).keys():
                if use.key.kind is ResourceKind.DISK:
                    services.setdefault(use.key, set()).add(use.service)
        return (use for use in self._groups if services.get(use.key, set()) - {use.service})

    def on_new_ring(self) -> None:
        """Await new reports. The known leftovers count until then."""
        self._reported.clear()
        self._old_on.clear()
        self._status.strays.clear()
        self._status.waits.clear()
        self._version += 1

    def on_table_adopted(self) -> None:
        """Forget the nodes' leftovers and which steps are old, because this node may have missed reloads."""
        self._status.leftovers.clear()
        self._outlook.new = set(self._groups)
        self.trust_running()

    def trust_running(self) -> None:
        """Note that the steps that run here as configured have had their wait."""
        running = (record for unit in self._inventory.occupied for record in unit.running.values())
        self._outlook.new -= {Use.of(record.component) for record in running if not record.is_leftover}
        self._version += 1

    def on_report(
        self, sender: int, report: ReloadApplied | LeftoverReport | StrayReport | WaitReport
    ) -> None:
        """Record a member's report, unless it was sent for an earlier ring."""
        status = self._status
        if not isinstance(report, ReloadApplied) and report.ring != status.ring_seq:
            return
        if isinstance(report, WaitReport):
            status.waits[sender] = dict(report.waits)
            return
        self._version += 1
        if isinstance(report, StrayReport):
            status.strays[sender] = report
            return
        self._reported.add(sender)
        if isinstance(report, ReloadApplied):
            status.leftovers[sender] = ()
            return
        status.leftovers[sender] = report.leftovers
        new = set(filter(None, map(self._by_checksum.get, report.new or ())))
        self._old_on[sender] = None if report.new is None else self._groups.keys() - new
        if report.leftovers:
            self._outlook.new |= new
            self._old = self._old and self._old - new

    # The outlook.

    def update(self) -> bool:
        """Bring the outlook up to date. Return True if a wait may have ended."""
        inputs = self._version, self._suspects, self._is_settled, self._local.is_known
        if inputs == self._outlook_inputs:
            return False
        self._outlook_inputs = inputs
        self._refresh()
        return True

    @property
    def _suspects(self) -> set[int]:
        """The nodes that take no part in AMF, and have not been released."""
        return self._takeover.lost.union(self._takeover.ledger.decision.awaited(charter.Use.SERVICES))

    @property
    def _is_settled(self) -> bool:
        """True if the ring has a term, without which the ledger names no absent nodes."""
        status, ledger = self._status, self._takeover.ledger
        has_term = ledger.decision.term is not None or not ledger.has_provider
        return status.synchronised and status.participates and status.table.may_assign and has_term

    def _refresh(self) -> None:
        status, outlook, known = self._status, self._outlook, self._status.leftovers
        table, suspects = status.table, self._suspects
        released = known.keys() - table.present - suspects if self._is_settled else set()
        for nodeid in table.mismatched | released:
            known.pop(nodeid, None)
        outlook.leftovers = LeftoverIndex(known, self._groups.keys())
        outlook.unreported = sorted((table.present - self._reported) | (suspects - known.keys()))
        outlook.unchecked = {
            group: nodeid for nodeid, report in status.strays.items() for group in report.unchecked
        }
        self._own = LeftoverIndex({status.nodeid: known.get(status.nodeid, ())}, self._groups.keys())
        self._withheld = {}
        outlook.is_complete = self._is_settled and table.present <= self._old_on.keys()
        if outlook.is_complete:
            self._learn_old_uses()
        if self._is_settled and not outlook.unreported:
            outlook.new = {
                use for use in outlook.new if outlook.wait_for(use, self._groups[use], is_exclusive=False)
            }
        if self._old is not None or (self._groups and not outlook.new):
            self._old = (self._groups.keys() - outlook.new).union(self._old or ())
        if self._local.is_known and self._note.replacements.edits:
            services = {service_of(record.component.name) for record in self._inventory.leftovers}
            self._note.replacements.keep_only(services)
        self._note.update(self._old)

    def _learn_old_uses(self) -> None:
        """Count a use as old if each node that may have leftovers does.

        For a node that is absent or cannot tell, all members that can tell have to agree.
        """
        outlook = self._outlook
        listed = {nodeid: uses for nodeid, uses in self._old_on.items() if uses is not None}
        if not (listed and outlook.new):
            return
        agreed = set.intersection(*listed.values())
        nodes = [nodeid for nodeid, known in self._status.leftovers.items() if known] + outlook.unreported
        old = outlook.new.intersection(*(listed.get(nodeid, agreed) for nodeid in nodes))
        outlook.new -= {use for use in old if use in agreed or self._groups[use] not in outlook.unchecked}
        self._old = (self._old or set()) - (outlook.new - old)

    # This node's reports.

    @property
    def can_report(self) -> bool:
        """True if a `LeftoverReport` can tell all members about this node's leftovers."""
        fits = len(self._inventory.leftovers) <= REPORT_ENTRIES_MAX
        return fits and self._status.participates

    @property
    def is_all_named(self) -> bool:
        """True if all that may run here belongs to a unit of amf.conf, or is in this node's report."""
        return self._local.is_known and (not self._inventory.orphans or self.can_report)

    def report(self, *, at_once: bool = False) -> None:
        """Send the reports that are out of date. Unless `at_once`, each awaits the delivery of the last."""
        status, reports = self._status, self._reports
        if not (status.synchronised and status.participates):
            return
        is_first = status.nodeid not in self._reported and reports.sent(LeftoverReport) is None
        if at_once or is_first or reports.in_flight(StrayReport) is None:
            self._report_strays()
        is_due = at_once or reports.in_flight(LeftoverReport) is None
        if is_due and self._local.is_known and self.can_report:
            self._report_leftovers()

    def _report_strays(self) -> None:
        unchecked, found = self._local.sweeper.groups()
        if unchecked or found or self._reports.sent(StrayReport) is not None:
            self._reports.send(StrayReport, StrayReport(self._status.ring_seq, unchecked, found))

    def _report_leftovers(self) -> None:
        """Report local leftovers. While any node may have some, tell restarted daemons what is new."""
        status = self._status
        has_guard_failed = self._local.host.guard_stop_failure is not None
        inputs = self._outlook_inputs, self._version, self._inventory.leftovers_version, has_guard_failed
        if inputs == self._report_inputs:
            return
        self._report_inputs = inputs
        has_any = self._inventory.leftovers or any(status.leftovers.get(nodeid) for nodeid in self._reported)
        if has_any or (self._suspects and self._groups):
            uses = self._groups.keys() - (self._old or ())
            is_known = self._old is not None and len(uses) <= REPORT_ENTRIES_MAX
            new = tuple(sorted(use.checksum for use in uses)) if is_known else None
            leftovers = tuple(sorted(self._leftovers()))
            leftovers += tuple(self._note.replacements.entries(leftovers, self._groups.keys()))
            self._reports.send(LeftoverReport, LeftoverReport(status.ring_seq, leftovers, new))

    def _leftovers(self) -> Iterator[Leftover]:
        is_active = cache(lambda unit: unit.is_active)  # the answer takes a pass over all of the unit's steps
        for record in self._inventory.leftovers:
            step, unit = record.component, self._local.neighbours.owners.get(record.unit)
            service = service_of(step.name)
            if record.is_orphan or record.remembered or Use(service, record.key) not in self._groups:
                may_be_active = unit is None or not record.policy.is_owned or is_active(unit)
                is_stuck = record.state is State.STUCK or self._local.host.guard_stop_failure is not None
                blocks_service = record.is_orphan and may_be_active
                yield Leftover(record.key, service, record.label, blocks_service, is_stuck)

    @property
    def owes_reload_applied(self) -> bool:
        """True if this node has no leftovers, and has yet to say so in this ring and for this amf.conf."""
        table = self._status.table
        is_awaited = bool(table.cluster.units or table.leftover_nodes)
        return is_awaited and self._reports.sent(ReloadApplied) is None and self._local.runs_as_configured

    def release_instances(self) -> None:
        """Send `LeftoversStopped` for the instances that wait for this node in the table, and need not."""
        status, local, table = self._status, self._local, self._status.table
        if not (table.awaited_leftovers and local.is_known):
            return
        can_match = cache(self._can_match)
        for instance, nodes in table.awaited_leftovers.items():
            group, subject = table.cluster.instances[instance].group, (LeftoversStopped, instance)
            if status.nodeid not in nodes or self._reports.sent(subject) is not None:
                continue
            if self._inventory.leftovers:
                wait = self._withheld.get(group) or self._own_wait(group, can_match=can_match())
                if wait is not None:
                    self._withheld[group] = wait
                    continue
            if not local.may_serve_unassigned(group):
                self._reports.send(subject, LeftoversStopped(instance))

    def _can_match(self) -> bool:
        """Return False if only the end of all leftovers frees an instance. Keys say nothing about CSIs."""
        units = (self._local.neighbours.owners.get(record.unit) for record in self._inventory.leftovers)
        is_reported = self.can_report and self._status.nodeid in self._reported
        return is_reported and all(unit is None or unit.has_only_steps for unit in units)

    def _own_wait(self, group: int, *, can_match: bool) -> Wait | None:
        if not can_match:
            return Wait(WaitReason.UNREPORTED, self._status.nodeid)
        uses = self._of_group.get(group, ())
        waits = (self._own.wait_for(use, is_new=self._outlook.is_new(use), is_exclusive=True) for use in uses)
        return next(filter(None, waits), None)

    def report_waits(self) -> None:
        """Tell the members' status what this node waits for. Most waits end before TROUBLE_DELAY."""
        status = self._status
        has_any = self._local.neighbours.waits or self._withheld or status.waits.get(status.nodeid)
        if has_any and (self._wait_delay is None or not self._wait_delay.pending):
            self._wait_delay = self._context.call_later(TROUBLE_DELAY, self._send_waits)

    def _send_waits(self) -> None:
        status, of_units = self._status, self._local.neighbours.waits
        waits = self._withheld | {unit.config.group: wait for unit, wait in of_units.items()}
        is_needed = waits or self._reports.sent(WaitReport) is not None
        if is_needed and status.synchronised and status.participates:
            listed = tuple(sorted(waits.items())[:REPORT_ENTRIES_MAX])
            self._reports.send(WaitReport, WaitReport(status.ring_seq, listed))
