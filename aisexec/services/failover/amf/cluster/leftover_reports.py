"""Reports this node's leftovers, strays and waits to the members. leftover_tracker.py receives the reports.

In each ring and after each reload, a member sends `ReloadApplied` if it has no leftovers, and otherwise a
`LeftoverReport`. Its `StrayReport` comes first, if it has anything to say.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final

from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.leftover_tracker import LeftoverTracker
from aisexec.services.failover.amf.cluster.status import NodeStatus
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
from aisexec.services.failover.amf.names import service_of
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.leftovers import Use
from aisexec.services.failover.amf.runner.local_units import LocalUnits

SHORT_REPORT_ENTRIES: Final = 16
PAUSE_PER_ENTRY: Final = 0.0004
"""Seconds for which a longer report delays the next. Otherwise each of many stops would list all others."""


class LeftoverReports:
    """Sends this node's `StrayReport`, `LeftoverReport`, `LeftoversStopped` and `WaitReport`."""

    def __init__(self, status: NodeStatus, local: LocalUnits, tracker: LeftoverTracker) -> None:
        self._status = status
        self._local = local
        self._context = local.host.context
        self._reports = local.reports
        self._inventory = local.inventory
        self._tracker = tracker
        self._report_inputs: object = None
        """What the latest `LeftoverReport` was computed from."""
        self._wait_delay: Alarm | None = None
        self._pause: Alarm | None = None

    @property
    def can_report(self) -> bool:
        """True if a `LeftoverReport` can tell all members about this node's leftovers."""
        fits = len(self._inventory.leftovers) <= REPORT_ENTRIES_MAX
        return fits and self._status.participates

    @property
    def is_all_named(self) -> bool:
        """True if every step that may run here belongs to a unit of amf.conf, or is in this node's report."""
        return self._local.is_known and (not self._inventory.orphans or self.can_report)

    @property
    def owes_reload_applied(self) -> bool:
        """True if this node has no leftovers, and has yet to say so in this ring and for this amf.conf."""
        table = self._status.table
        is_awaited = bool(table.cluster.units or table.leftover_nodes)
        return is_awaited and self._reports.sent(ReloadApplied) is None and self._local.runs_as_configured

    # Strays and leftovers.

    def report(self, *, at_once: bool = False) -> None:
        """Send the reports that have changed.

        A report normally waits until the previous one of its kind is delivered. `at_once` skips that wait.
        """
        status = self._status
        reports = self._reports
        if not (status.synchronised and status.participates):
            return
        # The members stop waiting for this node at its first report of leftovers, so they must know its
        # current strays by then.
        is_first = status.nodeid not in self._tracker.reporters and reports.sent(LeftoverReport) is None
        if at_once or is_first or reports.in_flight(StrayReport) is None:
            self._report_strays()
        is_paused = self._pause and self._pause.pending and reports.sent(LeftoverReport) is not None
        may_send = at_once or (reports.in_flight(LeftoverReport) is None and not is_paused)
        if may_send and self._local.is_known and self.can_report:
            self._report_leftovers()

    def _report_strays(self) -> None:
        unchecked, found = self._local.sweeper.groups()
        # An empty report is needed only to withdraw an earlier one.
        if unchecked or found or self._reports.sent(StrayReport) is not None:
            copies = self._local.sweeper.copies()
            listed = tuple(copies[:REPORT_ENTRIES_MAX])
            self._reports.send(StrayReport, StrayReport(self._status.ring_seq, unchecked, found, listed))

    def _report_leftovers(self) -> None:
        tracker = self._tracker
        # This runs after every input, and building the report takes a pass over all steps.
        inputs = tracker.fingerprint, self._inventory.leftovers_version, self._has_guard_failed
        if inputs == self._report_inputs:
            return
        self._report_inputs = inputs
        if not self._may_any_node_have_leftovers:
            return
        new = self._checksums_of_new_uses()
        leftovers = tuple(sorted(self._leftovers()))
        replaced = tuple(tracker.note.replacements.entries(leftovers, tracker.uses.all))
        self._reports.send(LeftoverReport, LeftoverReport(self._status.ring_seq, leftovers + replaced, new))
        if len(leftovers) > SHORT_REPORT_ENTRIES:
            self._pause = self._context.call_later(PAUSE_PER_ENTRY * len(leftovers), self.report)

    @property
    def _has_guard_failed(self) -> bool:
        return self._local.host.guard_stop_failure is not None

    @property
    def _may_any_node_have_leftovers(self) -> bool:
        """True if even a node without leftovers has to report, so that restarted daemons learn what is new.
        """
        tracker = self._tracker
        if self._inventory.leftovers:
            return True
        if any(self._status.leftovers.get(nodeid) for nodeid in tracker.reporters):
            return True
        return bool(tracker.suspects and tracker.uses.all)

    def _checksums_of_new_uses(self) -> tuple[int, ...] | None:
        """Return the uses that are not old on this node, or None if they are unknown or too many."""
        tracker = self._tracker
        if tracker.old is None:
            return None
        new = tracker.uses.all - tracker.old
        if len(new) > REPORT_ENTRIES_MAX:
            return None
        return tuple(sorted(use.checksum for use in new))

    def _leftovers(self) -> Iterator[Leftover]:
        """Yield the entries of this node's `LeftoverReport`."""
        is_active = cache(lambda unit: unit.is_active)  # the answer takes a pass over all of the unit's steps
        configured = self._tracker.uses.all
        for record in self._inventory.leftovers:
            service = service_of(record.component.name)
            # A changed step that keeps its resource needs no entry, because its unit's assignment covers it.
            if not (record.is_orphan or record.remembered) and Use(service, record.key) in configured:
                continue
            unit = self._local.neighbours.owners.get(record.unit)
            may_be_active = unit is None or not record.policy.is_owned or is_active(unit)
            # No assignment stands for an orphan, so only this report keeps its service from running twice.
            blocks_service = record.is_orphan and may_be_active
            is_stuck = record.state is State.STUCK or self._has_guard_failed
            yield Leftover(record.key, service, record.label, blocks_service, is_stuck)

    # The instances that the table holds back after a reload.

    def release_instances(self) -> None:
        """Send `LeftoversStopped` for each instance that waits for this node, if nothing here matches it."""
        table = self._status.table
        if not (table.awaited_leftovers and self._local.is_known):
            return
        held_groups = self._tracker.held_groups
        can_match = cache(self._can_match_by_key)
        for instance, nodes in table.awaited_leftovers.items():
            subject = (LeftoversStopped, instance)
            if self._status.nodeid not in nodes or self._reports.sent(subject) is not None:
                continue
            group = table.cluster.instances[instance].group
            if self._inventory.leftovers:
                wait = held_groups.get(group) or self._wait_of(group, can_match=can_match())
                if wait is not None:
                    held_groups[group] = wait
                    continue
            if not self._local.may_serve_unassigned(group):
                self._reports.send(subject, LeftoversStopped(instance))

    def _can_match_by_key(self) -> bool:
        """Return True if resource keys show which instances the local leftovers hold back."""
        if not (self.can_report and self._status.nodeid in self._tracker.reporters):
            return False
        for record in self._inventory.leftovers:
            unit = self._local.neighbours.owners.get(record.unit)
            # An SA-aware component gets its work by callback, so its key does not say what it serves.
            if unit is not None and not unit.has_only_steps:
                return False
        return True

    def _wait_of(self, group: int, *, can_match: bool) -> Wait | None:
        if can_match:
            return self._tracker.wait_for_own_leftovers(group)
        # Any leftover may match, so the group waits until all of them have stopped.
        return Wait(WaitReason.UNREPORTED, self._status.nodeid)

    # Waits.

    def report_waits(self) -> None:
        """Schedule a `WaitReport` for the members' status. It is delayed, because most waits are brief."""
        status = self._status
        is_waiting = self._local.neighbours.waits or self._tracker.held_groups
        has_reported_waits = status.waits.get(status.nodeid)
        is_scheduled = self._wait_delay is not None and self._wait_delay.pending
        if (is_waiting or has_reported_waits) and not is_scheduled:
            self._wait_delay = self._context.call_later(TROUBLE_DELAY, self._send_waits)

    def _send_waits(self) -> None:
        status = self._status
        waits = dict(self._tracker.held_groups)
        for unit, wait in self._local.neighbours.waits.items():
            waits[unit.config.group] = wait
        # An empty report is needed only to withdraw an earlier one.
        is_needed = waits or self._reports.sent(WaitReport) is not None
        if is_needed and status.synchronised and status.participates:
            listed = tuple(sorted(waits.items())[:REPORT_ENTRIES_MAX])
            self._reports.send(WaitReport, WaitReport(status.ring_seq, listed))
