"""The notice service: warns of a full store, queue or disk and of dead links, and says which nodes catch up.

It decides nothing: only the log, the status and the alerts use it. It takes no part in synchronisation, which
a failover waits for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain
from typing import ClassVar, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.data.kv.engine import KeyValueSocket
from aisexec.services.data.msg.engine import Msg
from aisexec.services.disk.faults import CHECK_INTERVAL, printable
from aisexec.services.durable.engine import Durable
from aisexec.services.history.engine import History
from aisexec.services.notices import messages
from aisexec.services.notices.certificates import certificate_readings
from aisexec.services.notices.gauges import NO_RESERVE, DiskGauge, QueueGauge, store_readings
from aisexec.services.notices.latches import Finding, Latches, Reading
from aisexec.services.notices.links import LinkGauge
from aisexec.services.notices.stalled_sync import stalled_sync_line
from aisexec.services.notices.wording import CLEARED, describe
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING, Configuration
from aisexec_ipc.state_keys import CATCHING_UP_KEY
from aisexec_ipc.status.health import Notice, NoticeKind


class Notices(Service):
    """Sends nothing while this node has no notice.

    Members also report the store and the queues, although each has a replica. A node that has just started
    would otherwise disagree with the others, because its replica is incomplete or between the thresholds.
    """

    id: ClassVar[int] = messages.SERVICE
    name: ClassVar[str] = "aisexec notices"
    subsystem: ClassVar[str] = "MAIN"

    def __init__(
        self, context: Context, durable: Durable | None, store: Service, queues: Msg, history: History
    ) -> None:
        super().__init__(context)
        self._durable, self._store, self._queues, self._history = durable, store, queues, history
        self.latches = Latches()
        self._queue_gauge, self._disk_gauge, self._link_gauge = QueueGauge(), DiskGauge(), LinkGauge()
        self._reports: dict[int, tuple[Finding, ...]] = {}
        """The last report of each other member."""
        self._sent: tuple[Finding, ...] | None = ()
        """What all members know of this node, or None if they may know different things."""
        self._is_synchronised = False
        self._has_logged_stall = False
        """True if a stall has been logged since the last complete synchronisation."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        queues, history = cast("Msg", others[Msg.id]), cast("History", others[History.id])
        durable = cast("Durable | None", others.get(Durable.id))
        return cls(context, durable, others[KeyValueSocket.id], queues, history)

    def notices(self, names: Mapping[int, str]) -> list[Notice]:
        """Return the notices of the named members, the most urgent first."""
        found: dict[tuple[NoticeKind, str], Notice] = {}
        failing = () if self._durable is None else self._durable.failing
        bad_disks = [names[nodeid] for nodeid in sorted(failing) if nodeid in names]
        for nodeid, findings in sorted({**self._reports, self.context.nodeid: self._own}.items()):
            for finding in findings if nodeid in names else ():
                notice = describe(finding, names[nodeid], bad_disks)
                found.setdefault((notice.kind, notice.node), notice)
        if (NoticeKind.STORE_FULL, "") in found:
            found.pop((NoticeKind.STORE_NEARLY_FULL, ""), None)
        return sorted(found.values(), key=lambda entry: list(NoticeKind).index(entry.kind))

    @property
    def is_leader_key_blocked(self) -> bool:
        """True if `kv.leader_key` is set, and a member has found that the store may refuse a new leader."""
        findings = chain(self.latches.raised.values(), *self._reports.values())
        is_used_up = any(one.kind is NoticeKind.STORE_FULL and NO_RESERVE in one.detail for one in findings)
        return is_used_up and bool(self.context.map.text("kv.leader_key"))

    @property
    def _own(self) -> tuple[Finding, ...]:
        phase = self.context.map.text(CATCHING_UP_KEY)
        catching_up = (Finding(NoticeKind.CATCHING_UP, printable(phase)),) if phase else ()
        paths = ", ".join(self.context.machine.edited_files(self.context.options))
        edited = (Finding(NoticeKind.FILES_EDITED, printable(paths)),) if paths else ()
        return *catching_up, *edited, *self.latches.raised.values()

    # Measuring.

    def start(self) -> None:
        # An operator who waits for a node must not see a healthy cluster until the next check.
        self.context.map.track(CATCHING_UP_KEY, lambda change: self._send_soon())
        self.context.call_later(CHECK_INTERVAL, self._on_timer)

    def _on_timer(self) -> None:
        self._check_stall()
        self.check()
        self.context.call_later(CHECK_INTERVAL, self._on_timer)

    def _check_stall(self) -> None:
        """Log a stalled synchronisation. With these samples, the first status already shows a stall."""
        stall = self.context.check_stall()
        if stall and stall.blocks_sync and not self._has_logged_stall:
            self._has_logged_stall = True
            self.context.log(LOG_ERR, stalled_sync_line(self.context, stall))

    @property
    def has_replicas(self) -> bool:
        """True if this node's store and queues are those of its ring, so that they can be measured."""
        return self._is_synchronised and not self.context.map.text(CATCHING_UP_KEY)

    def check(self) -> None:
        """Take the readings, log the notices that begin or end, and report any change to the members."""
        raised, before = self.latches.raised, set(self.latches.raised)
        links_before = raised.get(NoticeKind.LINK_DOWN)
        self.latches.update(self._readings())
        if (links := raised.get(NoticeKind.LINK_DOWN)) != links_before:
            self._history.node_events.on_links_changed(links.subject if links else "")
        for kind in sorted(before - raised.keys()):
            self.context.log(LOG_NOTICE, CLEARED[kind])
        for kind in sorted(raised.keys() - before):
            notice, priority = describe(raised[kind]), LOG_ERR if kind.degrades else LOG_WARNING
            self.context.log(priority, f"{notice.reason} {notice.next_step}")
        self._send()

    def _readings(self) -> Iterator[Reading]:
        machine = self.context.machine
        live_bytes = 0 if self._durable is None else self._durable.counters()["bytes"]
        yield from self._disk_gauge.readings(machine.state_dir, machine.disk_probe(), live_bytes)
        yield from self._link_gauge.readings(self.context)
        yield from certificate_readings(self.context)
        if self.has_replicas:
            yield from self._queue_gauge.readings(self._queues.table, self._queues.calls.limits)
            if self._durable is not None:
                yield from store_readings(self._store.counters())

    # Reporting.

    def _send_soon(self) -> None:
        self.context.call_later(0.0, self._send)

    def _send(self) -> None:
        """Multicast this node's findings if the members lack them. Without room, a later check does."""
        context, own = self.context, self._own
        is_due = own != self._sent and self._is_synchronised
        if is_due and context.multicast([messages.encode(own)]):
            self._sent = own

    def messages(self) -> Mapping[int, Message]:
        return {messages.REPORT: Message(self._on_report, EXEC_HEADER.size)}

    def _on_report(self, sender: int, data: bytes) -> None:
        context = self.context
        if sender != context.nodeid and sender in context.members:
            self._reports[sender] = messages.decode(data)

    def on_configuration(self, change: Configuration) -> None:
        self._is_synchronised = False
        for nodeid in (*change.left, *change.joined):
            self._reports.pop(nodeid, None)
        if self._sent:
            self._sent = None

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        if self._sent:  # a reload ends the notice of edited files
            self._send_soon()

    def on_synchronised(self) -> None:
        self._is_synchronised = True
        self._has_logged_stall = False
        self._send()
