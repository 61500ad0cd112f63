"""The alert service: decides which node reports an event, and keeps the members' histories equal.

The member with the lowest node id sends each event once to each destination, and then confirms that to the
other nodes. If it is lost before that, the partition with quorum repeats the event. A confirmed event is
never repeated. <!-- promise: alert-once --> An alert is also repeated if the sender's guard process restarts
during it, or if it fails after the sender was paused for more than 2 s.

A partition without quorum finishes what it was sending. It then reports only its loss of quorum, and lasting
failures of the services that are still assigned to its sender. The partition with quorum reports all other
events of nodes and services, and reports each returning node once. <!-- promise: alert-partitions -->
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import ClassVar, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.exit_limits import ALERTS_TIMEOUT
from aisexec.services.base.exit import ExitWait, Reason, Stage, has_time_left
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.programs import ProgramEvent
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.base.typed_json import plain, typed
from aisexec.services.failover.alerts import codec
from aisexec.services.failover.alerts.commands import Origin, destinations_of
from aisexec.services.failover.alerts.deliveries import Deliveries
from aisexec.services.failover.alerts.history import AlertHistory
from aisexec.services.failover.alerts.hooks import Hooks
from aisexec.services.failover.alerts.limits import (
    ENTRIES_PER_MESSAGE,
    SEND_INTERVAL,
    STEP_INTERVAL,
    TICK,
)
from aisexec.services.failover.alerts.messages import SERVICE, Complete, Entry, Event, Pending, Reported
from aisexec.services.failover.alerts.observer import NODE, Observer
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE, Configuration


class Alerts(Service):
    """Sends alerts and runs hooks. Without either in amf.conf, it sends no message and sets no timer.

    It takes no part in synchronisation, which a failover waits for. The members exchange their histories
    afterwards, and none reports anything before it has those of all the others.
    """

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec alerts"
    subsystem: ClassVar[str] = "AMF"

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context, cast("Amf", others[Amf.id]), cast("Ledger", others[Ledger.id]))

    def __init__(self, context: Context, amf: Amf, ledger: Ledger) -> None:
        super().__init__(context)
        self._amf = amf
        self._status = amf.status
        self._ledger = ledger
        self.history = AlertHistory()
        self._observer = Observer(context, amf, ledger, self.history)
        self._deliveries = Deliveries(context, self.history, self._origin, self._publish)
        self._hooks = Hooks(context, amf.status, self._origin)
        amf.on_units_changed, amf.on_unit_failed = self._on_units_changed, self._hooks.on_unit_failed
        self._unsent: deque[Entry] = deque()
        """Bounded by the history: nothing is reported while entries wait, and a new ring drops them."""
        self._has_shared = False
        """True once this node has queued its history in this ring."""
        self._complete: dict[int, int] = {}
        """The ring in which each node has last sent its whole history."""
        self._claimed: set[tuple[str, str]] = set()
        """The events and destinations that members have claimed in this ring, until the takeover."""
        self._has_taken_over = False
        self._logged: tuple[str, ...] = ()
        self._leave_by: float | None = None
        self._tick: Alarm | None = None
        self._pause: Alarm | None = None

    def _origin(self) -> Origin:
        context = self.context
        cluster = context.map.text("totem.cluster_name") or ""
        return Origin(cluster, self._ledger.fences.name_of(context.nodeid), context.machine.agent_environment)

    # The configuration.

    def start(self) -> None:
        self.on_definitions_changed()

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        self.on_definitions_changed()

    def on_definitions_changed(self) -> None:
        self._deliveries.configure(destinations_of(self._status.table.cluster.alerts))
        self._hooks.configure(runner.unit for runner in self._amf.local.runners.values())
        self._observer.restart()
        self._forget_unconfigured()
        self._arm(TICK)

    def _forget_unconfigured(self) -> None:
        destinations = self._deliveries.destinations
        self.history.keep_only(self._observer.subjects() if destinations else (), destinations)

    # Noticing events.

    def _arm(self, delay: float) -> None:
        is_needed = self._deliveries.destinations or self._hooks.is_in_use
        if is_needed and not (self._tick is not None and self._tick.pending):
            self._tick = self.context.call_later(delay, self._on_tick)

    def _on_tick(self) -> None:
        status, has_more = self._status, False
        self._deliveries.note_awake()
        if status.is_guard_ready:
            self._hooks.update()
        if self._deliveries.destinations and status.synchronised and status.participates:
            self._share_history()
            self._log_once_active()
            if not self._is_sender:
                self._observer.restart()
            elif self._has_all_histories and not self._unsent:
                self._take_over()
                has_more = self._report()
        self._start_deliveries()
        self._arm(STEP_INTERVAL if has_more else TICK)

    @property
    def _is_sender(self) -> bool:
        return self._status.is_coordinator and self._status.is_guard_ready and self._leave_by is None

    @property
    def _has_all_histories(self) -> bool:
        return all(
            self._complete.get(nodeid) == self._status.ring_seq for nodeid in self._status.table.present
        )

    def _log_once_active(self) -> None:
        names = tuple(self._deliveries.destinations)
        if names != self._logged and self._observer.has_baseline:
            self._logged = names
            self.context.log(LOG_NOTICE, f"Alerts are active: {', '.join(names)}")

    def _share_history(self) -> None:
        if not self._has_shared:
            self._has_shared = True
            self._send(*self.history.entries(), *self._deliveries.claims(), Complete(self._status.ring_seq))

    def _take_over(self) -> None:
        """Deliver what no member has claimed. Without quorum, that is left to the partition that has it."""
        if self._has_taken_over or not self._observer.has_quorum:
            return
        self._has_taken_over = True
        self._forget_unconfigured()
        for event, names in sorted(self.history.pending.values(), key=lambda pending: pending[0].time):
            for name in sorted(name for name in names if (event.id, name) not in self._claimed):
                self._deliveries.add(event, name)
        self._claimed.clear()

    def _report(self) -> bool:
        """Report the changes among the next subjects. Return True if more subjects are due."""
        for event, reported, is_news in self._observer.changes():
            if event is not None and (names := self._subscribers(event, is_news=is_news)):
                # If the ring breaks between the two entries, a repeat is better than a loss.
                self._publish(Pending(event, tuple(names), is_claimed=True))
                for name in names:
                    self._deliveries.add(event, name)
            self._publish(reported)
        return self._observer.is_scanning

    def _subscribers(self, event: Event, *, is_news: bool) -> Sequence[str]:
        destinations = self._deliveries.destinations.items()
        return [name for name, destination in destinations if destination.wants(event, is_news=is_news)]

    def _start_deliveries(self) -> None:
        if self._leave_by is None:
            self._deliveries.start_next()

    def _on_units_changed(self, units: Iterable[int] | None) -> None:
        if self._hooks.is_in_use and self._status.is_guard_ready:
            self._hooks.update(units)

    def on_guard_event(self, event: ProgramEvent) -> None:
        self._hooks.runner.on_guard_event(event)
        self._deliveries.runner.on_guard_event(event)
        self._start_deliveries()
        if self._amf.local.host.mode is Mode.STOP and not self._amf.local.is_busy:
            self._on_units_changed(None)  # before the node reports that it is idle, and gets work again

    # Messages.

    def messages(self) -> Mapping[int, Message]:
        return {codec.ENTRIES: Message(self._on_entries, EXEC_HEADER.size)}

    def _on_entries(self, sender: int, data: bytes) -> None:
        for entry in codec.decode(data):
            self.history.apply(entry)
            if isinstance(entry, Complete):
                self._complete[sender] = entry.ring_seq
            elif isinstance(entry, Pending) and entry.is_claimed and self._status.is_coordinator:
                self._note_claim(entry)

    def _note_claim(self, entry: Pending) -> None:
        if not self._has_taken_over:
            self._claimed.update((entry.event.id, name) for name in entry.destinations)

    def _publish(self, entry: Entry) -> None:
        self.history.apply(entry)
        if self._has_shared:  # otherwise the entry goes out with the history
            self._send(entry)

    def _send(self, *entries: Entry) -> None:
        self._unsent += entries
        if self._pause is None:
            self._pause = self.context.call_later(0.0, self._flush)

    def _flush(self) -> None:
        entries = [self._unsent.popleft() for _ in range(min(len(self._unsent), ENTRIES_PER_MESSAGE))]
        if entries and not self.context.multicast([codec.encode(entries)]):
            self._unsent.extendleft(reversed(entries))
        self._pause = self.context.call_later(SEND_INTERVAL, self._flush) if entries else None

    def on_configuration(self, change: Configuration) -> None:
        self._unsent.clear()
        self._claimed.clear()
        self._complete.clear()
        self._has_shared = self._has_taken_over = False

    # Shutdown.

    def on_leaving(self) -> bool:
        # A daemon that restarts must be back within a lease, so it waits for nothing.
        self._leave_by = self.context.now + (0.0 if self.context.machine.is_restarting else ALERTS_TIMEOUT)
        self._on_units_changed(None)
        return has_time_left(self.exit_waits(Stage.STOPPING), self.context.now)

    def hand_over(self, *, has_left_others: bool) -> object:
        """Pass on what a lone node has reported of the others, so that it does not report their loss again.
        """
        if has_left_others or self.history.pending:
            return None
        return [
            plain(reported)
            for reported in self.history.reported.values()
            if reported.subject.startswith(NODE)
        ] or None

    def take_over(self, part: object) -> None:
        for entry in typed(tuple[Reported, ...], part):
            self.history.apply(entry)

    def exit_waits(self, stage: Stage) -> Iterator[ExitWait]:
        if stage is not Stage.STOPPING or self._leave_by is None:
            return
        if self._hooks.is_busy and self._status.is_leaving:
            yield ExitWait(Reason.HOOKS)
        if self._deliveries.runner.running or self._unsent:
            yield ExitWait(Reason.ALERTS, until=self._leave_by)
