"""The disk monitor: watches the writes to the state directory, repeats failed ones, and reports faults.

The log, the status and replicas use its reports, and it tells durable state that the journal hangs. It has no
part in synchronisation, which a failover waits for.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import ClassVar, Final, cast

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.disk import messages
from aisexec.services.disk.faults import CHECK_INTERVAL, Fault, FaultDetector, Kind, printable
from aisexec.services.durable.engine import Durable
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, Configuration

PROBE_CHECKS: Final = 10
"""A test write follows every so many checks. An idle node would otherwise notice a fault only in a failover.
"""


class DiskMonitor(Service):
    """Sends nothing while this node's disk works."""

    id: ClassVar[int] = messages.SERVICE
    name: ClassVar[str] = "aisexec disk monitor"
    subsystem: ClassVar[str] = "MAIN"

    def __init__(self, context: Context, durable: Durable | None) -> None:
        super().__init__(context)
        self._durable = durable
        self._detector = FaultDetector()
        self.faults: dict[int, Fault] = {}
        """The fault of each member that has one, this node included."""
        self.on_own_change: Callable[[], None] = lambda: None
        """Called when this node's fault has begun, changed or ended."""
        self._checks = 0
        self._is_testing = False
        self._first_test: bool | None = None
        self._has_news = self._is_synchronised = False

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context, cast("Durable | None", others.get(Durable.id)))

    @property
    def is_state_dir_writable(self) -> bool:
        """False while this node cannot write its small files. The journal may be on another disk."""
        fault = self.faults.get(self.context.nodeid)
        return fault is None or fault.directory != printable(self.context.machine.state_dir)

    def first_test(self) -> bool | None:
        """Return whether the test write that the first call begins has succeeded, or None while it runs."""
        if self._first_test is None:
            machine = self.context.machine
            if not self._is_testing:
                self._is_testing = True
                machine.probe_disk()
            writers = machine.writes()
            if not self.is_state_dir_writable or any(writes.error for writes in writers):
                self._first_test = False
            elif not any(writes.is_busy for writes in writers):
                self._first_test = True
        return self._first_test

    def start(self) -> None:
        self.context.call_later(CHECK_INTERVAL, self._check)

    def _check(self) -> None:
        machine = self.context.machine
        writers = [(machine.state_dir, writes) for writes in machine.writes()]
        if self._durable is not None:  # the journal may be on another disk, and repeats its own writes
            writers.append((f"{machine.state_dir}/journal", self._durable.disk_writes))
        fault = self._detector.check(writers)
        self._set_own(fault)
        if self._durable is not None:
            self._check_journal(self._durable, len(writers) - 1, fault)
        machine.retry_writes()
        self._checks += 1
        if self._checks % PROBE_CHECKS == 0:
            machine.probe_disk()
        self._send()
        self.context.call_later(CHECK_INTERVAL, self._check)

    def _check_journal(self, durable: Durable, index: int, fault: Fault | None) -> None:
        """Report whether the journal, which is the writer with this index, shares a hang."""
        suspects = self._detector.suspects
        if suspects:
            durable.probe_disk()
        if fault is not None and fault.kind is Kind.HANGING and index in suspects:
            durable.set_hang(fault.text)
        else:
            durable.set_hang("")

    def _set_own(self, fault: Fault | None) -> None:
        context, before = self.context, self.faults.get(self.context.nodeid)
        self._set(context.nodeid, fault)
        self._has_news |= fault != before
        if fault is None and before is not None:
            context.log(LOG_NOTICE, "The state directory is writable again")
        elif fault is not None and (before is None or before.kind is not fault.kind):
            context.log(LOG_ERR, f"Cannot write to {fault.text}. {fault.advice().text}")
        if fault != before:
            self.on_own_change()

    def _set(self, nodeid: int, fault: Fault | None) -> None:
        if fault is None:
            self.faults.pop(nodeid, None)
        else:
            self.faults[nodeid] = fault

    def _send(self) -> None:
        """Multicast this node's fault if the members need it. If there is no room, the next check does."""
        context = self.context
        if self._has_news and self._is_synchronised:
            self._has_news = not context.multicast([messages.encode(self.faults.get(context.nodeid))])

    def messages(self) -> Mapping[int, Message]:
        return {messages.REPORT: Message(self._on_report, EXEC_HEADER.size)}

    def _on_report(self, sender: int, data: bytes) -> None:
        if sender != self.context.nodeid and sender in self.context.members:
            self._set(sender, messages.decode(data))

    def on_configuration(self, change: Configuration) -> None:
        self._is_synchronised = False
        for nodeid in {*change.left, *change.joined} - {self.context.nodeid}:
            self._set(nodeid, None)

    def on_synchronised(self) -> None:
        context = self.context
        self._is_synchronised = True
        self._has_news |= context.nodeid in self.faults
        self._send()
