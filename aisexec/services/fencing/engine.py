"""The fence monitor: shares the results of device tests and the history of fence actions among the members.

The reports serve status, history, alerts and `boot_wait`, and do not change what the ledger decides.
It is a service of its own because corosync silently drops the messages of a service that it does not have.
It takes no part in synchronisation, which a failover waits for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from math import inf
from typing import ClassVar, Final

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import Change
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.programs import Clean, ProgramEvent, Resumed
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.base.typed_json import plain, typed
from aisexec.services.fencing import messages
from aisexec.services.fencing.agent_metadata import AgentMetadata
from aisexec.services.fencing.boot_wait import BootWait
from aisexec.services.fencing.device_tests import DeviceTests
from aisexec.services.fencing.fence_topology import TEST_REQUEST_KEY, Device, Level, Topology
from aisexec.services.fencing.history import FenceHistory
from aisexec.services.fencing.messages import FENCE_FAILURES_MAX, Action, Departure, Failure, Report, one_line
from aisexec.services.fencing.tasks import POLL_INTERVAL, Tasks
from aisexec.totem.types import Configuration

SHARING_STEP: Final = 0.05
"""Seconds between the members' reports in a new ring, so that each can leave out what another has sent."""

PRECEDENCE: Final = Departure.LEFT, Departure.FENCED, Departure.CONFIRMED_OFF
"""Of a node's departures, the one that comes last here is kept. An operator's confirmation keeps it off."""


class FenceMonitor(Service):
    """Sends nothing and sets no timer while it has no device to test and nothing to tell."""

    id: ClassVar[int] = messages.SERVICE
    name: ClassVar[str] = "aisexec fence monitor"
    subsystem: ClassVar[str] = "LEDGER"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.tasks = Tasks(context)
        self.metadata = AgentMetadata(self.tasks)
        self.history = FenceHistory(context)
        self.boot_wait = BootWait(context)
        self.departures: dict[int, Departure] = {}
        """What is known about the absent nodes since they were last in a term."""
        self._tests = DeviceTests(self.tasks, self._send_soon)
        self._reports: dict[int, Report] = {}
        """The state that each member has last reported."""
        self._names: Mapping[int, str] = {}
        self._assigned: Set[int] = frozenset()
        self._is_fencing = self._has_term = self._is_ring_lost = self._is_leaving = False
        self._has_newcomers = self._wants_tests = False
        self._is_sending = False
        """True while a report of this node is in flight."""
        self._timer: Alarm | None = None

    def failures(self, nodeid: int) -> Iterator[tuple[int, Failure]]:
        """Yield the failed tests of a node's devices, each with the member on which it has failed."""
        for tester, report in sorted(self._reports.items()):
            yield from ((tester, one) for one in report.failures if one.nodeid == nodeid)

    def has_tested(self, tester: int, nodeid: int) -> bool:
        """Return True if a member has reported a result for a node's devices."""
        report = self._reports.get(tester, Report())
        return nodeid in report.passed or any(one.nodeid == nodeid for one in report.failures)

    def misreports(self, nodeid: int, device: Device) -> bool:
        """Return True if a test on this node has shown that a device calls a running node off."""
        return self._tests.misreporting.get((nodeid, device.name)) == (device.argv, device.options)

    def can_tell_power(self, nodeid: int, level: Level) -> bool:
        """Return True if a level has only power switches, and their status "off" can be trusted."""
        is_doubtful = any(device.takes_missing_for_off or self.misreports(nodeid, device) for device in level)
        return all(device.reports_power for device in level) and not is_doubtful

    def answer_time(self, nodeid: int, device: Device) -> float:
        """Return the seconds that a device took for the last test that it has passed here, or 0."""
        return self._tests.answer_times.get(nodeid, {}).get(device.name, 0.0)

    def failed_before_loss(self, nodeid: int, device: Device) -> bool:
        """Return True if a device's tests on this node were failing when the last ring was still intact."""
        since = self._tests.failing_since.get(nodeid, {}).get(one_line(device.name), inf)
        return since < self.context.ring_ended_at

    @property
    def is_quiet(self) -> bool:
        """True if this node has a term, and no member has reported that it is fencing a node."""
        is_busy = self._is_fencing or any(report.is_fencing for report in self._reports.values())
        return self._has_term and not (is_busy or self._is_ring_lost)

    # Inputs from the ledger.

    def follow(self, names: Mapping[int, str], assigned: Set[int], *, has_term: bool) -> None:
        """Take the nodes whose devices may be tested now, and those that this node would fence."""
        had_term = self._has_term
        self._names = names
        self._assigned = assigned
        self._has_term = has_term
        self._update_tests()
        if has_term and not had_term:
            position = sum(member < self.context.nodeid for member in self.context.members)
            self._send_soon(SHARING_STEP * position)

    def set_fencing(self, is_fencing: bool) -> None:
        """Note whether this node is fencing another. No member tests a device meanwhile."""
        self._is_fencing = is_fencing
        self._update_tests()
        self._send_soon()

    def record(self, nodeid: int, name: str, text: str) -> None:
        """Add an action of this node to the history."""
        action = Action(self.context.wall_time, nodeid, one_line(name), one_line(text))
        self.history.add([action], is_shared=False)
        self._send_soon()

    def note_departure(self, nodeid: int, departure: Departure) -> None:
        """Record why an absent node runs nothing."""
        known = self.departures.get(nodeid, departure)
        self.departures[nodeid] = max(departure, known, key=PRECEDENCE.index)

    # Restarts of the daemon.

    def restore(self) -> None:
        self.history.load()

    def hand_over(self, *, has_left_others: bool) -> object:
        """Pass on the departures. The ledger drops them unless its next term continues the last."""
        departures = dict.fromkeys(self.boot_wait.shut_down, Departure.LEFT) | self.departures
        return plain(tuple(sorted(departures.items()))) or None

    def take_over(self, part: object) -> None:
        self.departures = dict(typed(tuple[tuple[int, Departure], ...], part))

    # Tests.

    def start(self) -> None:
        self.boot_wait.start()
        self.context.map.track(TEST_REQUEST_KEY, self._on_test_requested)

    def _on_test_requested(self, change: Change) -> None:
        if TEST_REQUEST_KEY in self.context.map and Topology(self.context.map).is_configured:
            self._wants_tests = True
            self._send_soon()

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self._tests.make_due()

    def on_definitions_changed(self) -> None:
        self._tests.make_due()

    def on_guard_event(self, event: ProgramEvent) -> None:
        self.tasks.on_guard_event(event)
        if isinstance(event, Clean | Resumed):
            self.metadata.on_guard_ready()

    def on_leaving(self) -> bool:
        self._is_leaving = True
        self._update_tests()
        return False

    def _update_tests(self) -> None:
        self._tests.follow(self._names if self.is_quiet and not self._is_leaving else {}, self._assigned)

    # Membership changes.

    def on_ring_lost(self) -> None:
        self._is_ring_lost = True
        self._update_tests()

    def on_configuration(self, change: Configuration) -> None:
        self._has_term = self._is_ring_lost = self._is_sending = False
        stayed = self._reports.keys() - {*change.left, *change.joined}
        self._reports = {one: self._reports[one] for one in stayed}
        self._update_tests()
        self._tests.forget({*change.left})
        for nodeid in change.joined:
            self.departures.pop(nodeid, None)
        if change.joined:
            self._has_newcomers = True
            self.history.add(self.history.actions, is_shared=False)

    # Messages.

    def _report(self) -> Report | None:
        """Return this node's report, or None if the members know all that it would say."""
        failures = tuple(failure for found in self._tests.failures.values() for failure in found)
        passed = tuple(sorted(nodeid for nodeid, found in self._tests.failures.items() if not found))
        state = Report(self._is_fencing, tuple(sorted(failures)[:FENCE_FAILURES_MAX]), passed)
        departures = tuple(sorted(self.departures.items()))
        actions = tuple(sorted(self.history.unshared))
        report = state._replace(departures=departures, actions=actions, wants_tests=self._wants_tests)
        is_news = actions or self._wants_tests or state != self._reports.get(self.context.nodeid, Report())
        return report if is_news or (self._has_newcomers and report != Report()) else None

    def _send_soon(self, delay: float = 0.0) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._report() is not None:
            self._timer = self.context.call_later(delay, self._send)
        elif self._has_term:
            self._has_newcomers = False

    def _send(self) -> None:
        # Only a term shows which departures still hold.
        if self._is_sending or not self._has_term or (report := self._report()) is None:
            return
        self._is_sending = self.context.multicast([messages.encode(report)])
        if not self._is_sending:
            self._send_soon(POLL_INTERVAL)

    def messages(self) -> Mapping[int, Message]:
        return {
            messages.REPORT: Message(self._on_report, EXEC_HEADER.size),
            messages.BOOT_REPORT: Message(self.boot_wait.on_report, EXEC_HEADER.size),
        }

    def _on_report(self, sender: int, data: bytes) -> None:
        context = self.context
        report = messages.decode(data)
        if sender not in context.members:
            return
        self._reports[sender] = Report(report.is_fencing, report.failures, report.passed)
        self._update_tests()
        if self._has_term:  # otherwise the report may be from an earlier ring, and not all members get it
            self.history.add(report.actions, is_shared=True)
            absent = {*context.options.addresses, *context.options.learned}.difference(context.members)
            for nodeid, departure in report.departures:
                if nodeid in absent:
                    self.note_departure(nodeid, departure)
        if report.wants_tests:
            self._tests.make_due({*context.members} - {sender} if sender == context.nodeid else frozenset())
        if sender == context.nodeid:
            self._has_newcomers &= not self._has_term
            self._wants_tests &= not report.wants_tests
            self._is_sending = False
            self._send_soon()
