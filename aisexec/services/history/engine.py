"""The history service: every member keeps what has happened on all nodes, in memory and in a file.

It decides nothing, and takes no part in synchronisation, which a failover waits for. A node records with or
without quorum, and when partitions merge, the members get the entries of all of them.

The history has each start and promotion that a member's daemon has run. Soon after nodes have joined, all
members have the events that any of them had. <!-- promise: history-is-complete -->

Probes and notifications appear only if they fail or are slow. Of a retried fence, only the first failure
appears.

If a stop runs into a timeout and ends in SIGKILL, the history says that it `needed a kill`. A command that
waits for the stop prints a warning, but its exit status does not change. This covers a unit's own
`TimeoutStopSec`, an agent's `stop` action, and the killed users of a disk.
<!-- promise: history-names-kills --> It does not cover kills by the agent itself or after an expired lease,
the processes that a stopped unit leaves behind, or some steps that were changed or removed while their daemon
was down.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import chain, islice
from typing import ClassVar, Final

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import AnomalyError, Context, Message, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.history.entries import (
    Entry,
    Running,
    pack_file,
    pack_report,
    truncated,
    unpack_file,
    unpack_file_of_format_1,
    unpack_report,
)
from aisexec.services.history.limits import (
    BACKLOG_DELAY,
    MESSAGE_ENTRY_BYTES,
    RUNNING_ACTIONS_MAX,
    SEND_INTERVAL,
    STORE_BYTES_PER_SECOND,
    STORE_DELAY,
)
from aisexec.services.history.node_events import NodeEvents
from aisexec.services.history.store import Store
from aisexec.totem.types import LOG_WARNING, Configuration
from aisexec_ipc.history import EventKind

REPORT: Final = 0
"""The function number of the only message."""

HISTORY_FILE: Final = "history"

FILE_OF_FORMAT_1: Final = "amf_history"
"""The file of release 1.5.0. It is only read, so that a downgraded node still finds it."""


class History(Service):
    """Sends nothing while nothing happens."""

    id: ClassVar[int] = 28
    name: ClassVar[str] = "aisexec history"
    subsystem: ClassVar[str] = "AMF"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.store = Store()
        self.running: dict[int, tuple[Running, ...]] = {}
        """The slow actions that each member is running, this node included."""
        self.node_events = NodeEvents(context, self.add)
        self._unsent: dict[Entry, None] = {}
        """This node's new entries, in order. They are all in `store`."""
        self._backlog: dict[Entry, None] = {}
        """The older entries that a member may lack, in order. They are all in `store`."""
        self._backlog_due = 0.0
        self._sent_running: tuple[Running, ...] | None = ()
        """The running actions of this node as the members know them, or None if the members differ."""
        self._is_synchronised = self._is_leaving = self._has_newcomers = False
        self._members = frozenset[int]()
        """The members of the last ring that was synchronised."""
        self._send_timer: Alarm | None = None
        self._store_timer: Alarm | None = None
        self._stored_bytes = 0

    def restore(self) -> None:
        for name, unpack in ((FILE_OF_FORMAT_1, unpack_file_of_format_1), (HISTORY_FILE, unpack_file)):
            try:
                self._merge(unpack(content) if (content := self.context.machine.load(name)) else ())
            except ValueError as error:
                text = f"Ignoring the file {name} in the state directory: {error}"
                self.context.log(LOG_WARNING, f"{text}. The history lacks the events that only this file had")

    def start(self) -> None:
        self.node_events.on_start()

    def on_leaving(self) -> bool:
        self._is_leaving = True
        self.node_events.on_leaving()
        if self._store_timer is not None:
            self._write()
        return False

    # Recording.

    def add(self, entry: Entry, *, is_shared: bool = False, at_once: bool = False) -> None:
        """Record an event. With `is_shared`, every member records the same entry by itself.

        With `at_once`, the entry precedes this node's next report, for which a command may be waiting.
        """
        entry = truncated(entry)
        if self._merge([entry]):
            self._write_soon()
            if not is_shared:
                self._unsent[entry] = None
                if at_once:
                    self._send()
                self._send_soon()

    def add_command(self, uid: int, text: str, subject: str = "", unit: str = "") -> None:
        """Record that this node has accepted an operator's command."""
        time, nodeid = self.context.wall_time, self.context.nodeid
        self.add(Entry(time, EventKind.COMMAND, text, subject, unit, nodeid=nodeid, uid=uid))

    def set_running(self, actions: Iterable[Running]) -> None:
        """Replace the list of the actions that this node is running."""
        self.running[self.context.nodeid] = tuple(map(truncated, islice(actions, RUNNING_ACTIONS_MAX)))
        self._send_soon()

    def _merge(self, entries: Iterable[Entry]) -> bool:
        """Add entries to the store, and return True if that has changed it."""
        has_changed = False
        for entry in entries:
            if entry not in self.store.packed:
                dropped = self.store.add(entry)
                has_changed |= dropped != entry
                if dropped is not None:
                    self._forget(dropped)
        return has_changed

    def _forget(self, entry: Entry) -> None:
        self._unsent.pop(entry, None)
        self._backlog.pop(entry, None)

    # The file.

    def _write_soon(self) -> None:
        if self._is_leaving:
            self._write()
        elif self._store_timer is None:
            delay = max(STORE_DELAY, self._stored_bytes / STORE_BYTES_PER_SECOND)
            self._store_timer = self.context.call_later(delay, self._write)

    def _write(self) -> None:
        if self._store_timer is not None:
            self._store_timer.cancel()
        content = pack_file(map(self.store.packed.__getitem__, self.store.entries))
        self._store_timer, self._stored_bytes = None, len(content)
        self.context.machine.store(HISTORY_FILE, content)

    # The other members.

    @property
    def _own_running(self) -> tuple[Running, ...]:
        return self.running.get(self.context.nodeid, ())

    @property
    def _may_send(self) -> bool:
        context = self.context
        return self._is_synchronised and len(context.aisexec_members) > 1

    def _send_soon(self) -> None:
        if self._is_leaving:  # the last stops have to precede the message after which the daemon exits
            self._send()
        has_news = self._unsent or self._backlog or self._own_running != self._sent_running
        if has_news and self._may_send and self._send_timer is None:
            self._send_timer = self.context.call_later(SEND_INTERVAL, self._on_send_timer)

    def _on_send_timer(self) -> None:
        self._send_timer = None
        self._send()
        self._send_soon()

    def _send(self) -> None:
        if not self._may_send:
            return
        batch, size = {}, 0
        for entry in chain(self._unsent, self._due_backlog()):
            if size >= MESSAGE_ENTRY_BYTES:
                break
            batch[entry] = self.store.packed[entry]
            size += len(batch[entry])
        if not batch and self._own_running == self._sent_running:
            return
        body = pack_report(batch.values(), self._own_running)
        header = EXEC_HEADER.pack(self.header(REPORT, EXEC_HEADER.size + len(body)))
        if self.context.multicast([header + body]):
            self._sent_running = self._own_running
            for entry in batch:
                self._forget(entry)

    def _due_backlog(self) -> Iterable[Entry]:
        """Return the part of the backlog that this node sends next.

        The members' backlogs are mostly equal. Each member begins at another place, and skips what it has
        received, so that most entries are sent only once.
        """
        if self.context.now < self._backlog_due:
            return ()
        members = sorted(self.context.aisexec_members)
        first = len(self._backlog) * members.index(self.context.nodeid) // len(members)
        return islice(self._backlog, first, None)

    def messages(self) -> Mapping[int, Message]:
        return {REPORT: Message(self._on_report, EXEC_HEADER.size)}

    def _on_report(self, sender: int, data: bytes) -> None:
        if sender == self.context.nodeid:
            return
        try:
            entries, running = unpack_report(bytes(data[EXEC_HEADER.size :]))
        except ValueError as error:
            raise AnomalyError(f"malformed history report: {error}") from None
        if sender in self.context.members:
            self.running[sender] = running
        if self._merge(entries):
            self._write_soon()
        for entry in entries:
            self._forget(entry)

    def on_configuration(self, change: Configuration) -> None:
        self._is_synchronised = False
        self._has_newcomers |= bool(change.joined)
        for nodeid in set(change.left) - {self.context.nodeid}:
            self.running.pop(nodeid, None)
        self.node_events.on_configuration(change)

    def on_synchronised(self) -> None:
        self._is_synchronised = True
        members = frozenset(self.context.members)
        # Members record different entries until they notice that their amf.conf files differ. They then
        # form a ring of the same nodes.
        if self._has_newcomers or members == self._members:
            self._backlog = dict.fromkeys(self.store.entries)
        self._members = members
        if self._has_newcomers:
            self._sent_running = () if self._sent_running == () else None
        self._has_newcomers, self._backlog_due = False, self.context.now + BACKLOG_DELAY
        self.node_events.on_synchronised()
        self._send_soon()

    def on_quorum_changed(self) -> None:
        if self._is_synchronised:
            self.node_events.on_quorum_known()
