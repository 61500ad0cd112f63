"""The sender of this node's reports, which knows what has been sent and what has been delivered.

A reload makes all nodes drop the messages in flight, because those carry the digest of the old amf.conf. A
new ring can bring members, or a table, that have missed earlier reports. `Reports` repairs both losses.

Some messages do not go through `Reports`. The sender derives `Go`, the releases and checksums again from the
new table, a timer repeats messages such as `EnterPhase` and `FailbackDue`, and a client is told to repeat its
`AdminCommand` or `SetAttribute`.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field

from aisexec.services.failover.amf.messages import AmfMessage
from aisexec_ipc.structure import NamedTuple

Current = Callable[[], AmfMessage | None]
"""Builds a report with the numbers of the present amf.conf and ring, or returns None if none is needed."""


@dataclass(slots=True, eq=False)
class _Report:
    subject: Hashable
    message: AmfMessage
    digests: set[int] = field(default_factory=set)
    """The digest of each copy that is in flight. Only an event can have several copies."""


class _Copy(NamedTuple):
    data: bytes
    digest: int
    report: _Report


class Reports:
    """Sends reports about subjects. A subject is any hashable value that its sender chooses.

    `multicast` returns the bytes that it has sent, by which their delivery is recognised. The size of
    amf.conf limits the number of subjects, and each copy in flight is also in the outbox or in Totem.
    """

    def __init__(self, multicast: Callable[[AmfMessage], bytes], digest: int) -> None:
        self._multicast = multicast
        self._digest = digest
        self._is_synchronised = False
        self._latest: dict[Hashable, _Report] = {}
        self._stated: dict[Hashable, Current] = {}
        self._due: dict[Hashable, None] = {}
        """The stated subjects that `send_due` has to evaluate, in order."""
        self._events: dict[_Report, Current] = {}
        """The events that have not been delivered, in order."""
        self._copies: deque[_Copy] = deque()
        self._copy_counts = Counter[bytes]()

    def state(self, subject: Hashable, current: Current, *, at_once: bool = False) -> None:
        """Keep the members informed of a value. The caller repeats this whenever the value may have changed.

        `current` is evaluated again after the report's delivery, after a reload and in a new ring. A changed
        value waits for the delivery of the previous one, unless `at_once` is set.
        """
        self._stated[subject] = current
        if not self._is_synchronised:
            self._due[subject] = None
        elif at_once or self.in_flight(subject) is None:
            if (message := current()) is not None:
                self.send(subject, message)
            elif self.in_flight(subject) is None:
                self._latest.pop(subject, None)

    def send(self, subject: Hashable, message: AmfMessage, *, again: bool = False) -> None:
        """Send a report, unless it equals the subject's latest one in this ring and for this amf.conf.

        This suits a caller that runs after each reload and new ring anyway. `again` skips the comparison.
        """
        latest = self.sent(subject)
        if again or type(message) is not type(latest) or message != latest:
            self._transmit(_Report(subject, message))

    def post(self, subject: Hashable, current: Current) -> None:
        """Send an event, which is to be delivered once. Only a reload that drops it causes a repetition."""
        if (message := current()) is not None:
            report = _Report(subject, message)
            self._events[report] = current
            self._transmit(report)

    def forget(self, subject: Hashable) -> None:
        """Stop repeating a stated subject, and treat its next value as new."""
        for subjects in (self._latest, self._stated, self._due):
            subjects.pop(subject, None)

    def sent(self, subject: Hashable) -> AmfMessage | None:
        """Return the subject's latest report in this ring and for this amf.conf."""
        report = self._latest.get(subject)
        return None if report is None else report.message

    def in_flight(self, subject: Hashable) -> AmfMessage | None:
        """Return the subject's latest report if that is still to be delivered."""
        report = self._latest.get(subject)
        return report.message if report is not None and report.digests else None

    def _transmit(self, report: _Report) -> None:
        self._latest[report.subject] = report
        report.digests.add(self._digest)
        data = self._multicast(report.message)
        self._copies.append(_Copy(data, self._digest, report))
        self._copy_counts[data] += 1

    # Inputs from the engine.

    def send_due(self) -> None:
        """Evaluate the subjects that a delivery, a reload or a new ring has made due."""
        if self._due and self._is_synchronised:
            due = self._due
            self._due = {}
            for subject in due:
                self.state(subject, self._stated[subject])

    def on_delivered(self, data: bytes) -> None:
        """Note the delivery of one of this node's messages, whether the table applies it or drops it."""
        # Totem delivers a node's messages in order, so no earlier copy can still be in flight.
        while data in self._copy_counts:
            sent, digest, report = self._copies.popleft()
            self._copy_counts[sent] -= 1
            if not self._copy_counts[sent]:
                del self._copy_counts[sent]
            report.digests.discard(digest)
            if report.subject in self._stated:
                self._due[report.subject] = None
            if digest == self._digest and report in self._events:
                self._end_event(report)
            if sent == data:
                return

    def _end_event(self, report: _Report) -> None:
        del self._events[report]
        if self._latest.get(report.subject) is report:
            del self._latest[report.subject]

    def on_reload(self, digest: int) -> None:
        """Repeat the events that the reload drops, and make all values due. The units must be renumbered."""
        self._digest = digest
        for report, current in list(self._events.items()):
            if (message := current()) is None:
                self._end_event(report)
            elif digest not in report.digests:
                report.message = message
                self._transmit(report)
        self._make_all_due()

    def on_ring_ended(self) -> None:
        """Hold back the stated values until the next ring is synchronised."""
        self._is_synchronised = False

    def on_new_ring(self) -> None:
        """Send all values that are still needed. Totem itself carries the events into the new ring."""
        self._is_synchronised = True
        self._make_all_due()
        self.send_due()

    def _make_all_due(self) -> None:
        self._latest = {report.subject: report for report in self._events}
        self._due = dict.fromkeys(self._stated)
