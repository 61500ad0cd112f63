"""The executive without I/O: Totem, synchronisation and the services.

It is fed frames, client requests and the time, and returns effects in the order in which they must be carried
out. The daemon drives it with real sockets, and the simulator with virtual ones.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import cast

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ConfigResult, FileTask, Reconfiguration
from aisexec.config.types.options import ExecutiveOptions as ExecutiveOptions
from aisexec.exit_codes import ExitCode
from aisexec.icmap import Icmap
from aisexec.journal.steps import Step
from aisexec.limits import ADMISSION_VISITS, LOG_INTERVAL, QUEUE_CRITICAL_PERCENT, QUEUE_RELAXED_PERCENT
from aisexec.node import learning, outdated
from aisexec.node._dispatch import Dispatch
from aisexec.node._state import NodeState
from aisexec.node.arrival import Arrival
from aisexec.node.connections import Connections
from aisexec.node.context import Buffers, ServiceContext
from aisexec.node.early_consensus import GROUP_OFFERS, Offers
from aisexec.node.effects import (
    EventEffect,
    ExecutiveEffect,
    NodesLearned,
    ReadConfiguration,
    Reconfigured,
    Shutdown,
)
from aisexec.node.handover import Handover
from aisexec.node.held_events import HeldEvents
from aisexec.node.intake import Intake
from aisexec.node.key_changes import KeyChanges
from aisexec.node.outgoing import Outgoing
from aisexec.node.standstill import Standstill
from aisexec.node.sync import Sync
from aisexec.services._admission import MulticastAdmission
from aisexec.services.base.exit import ExitStatus, ExitWait, Stage
from aisexec.services.base.links import Links
from aisexec.services.base.machine import Machine, NoMachine
from aisexec.services.base.messages import EXEC_HEADER, GROUP_SERVICES, GROUP_SYNC, exec_id
from aisexec.services.base.newest_quorum import NewestQuorum
from aisexec.services.base.programs import ProgramEvent
from aisexec.services.base.service import Message, Service
from aisexec.services.base.slices import Slices
from aisexec.services.base.timers import Alarm, Alarms
from aisexec.services.corosync.cmap import runtime_keys
from aisexec.services.corosync.cmap.configuration_keys import apply_keys
from aisexec.services.corosync.cmap.engine import Cmap
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.corosync.cpg.joinlist import MCAST
from aisexec.services.data.evs.engine import Evs
from aisexec.services.ledger.engine import Ledger
from aisexec.services.registry import make_services
from aisexec.totem.limits import LOOPBACK_ROUNDS_MAX
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING, Configuration, Log
from aisexec_ipc.layouts import quorum, votequorum
from aisexec_ipc.ratelimit import RateLimit


class Executive(NodeState):
    """The state machine of one node."""

    def __init__(
        self,
        settings: Settings,
        nodeid: int,
        ring_seq: int,
        options: ExecutiveOptions,
        buffers: Buffers,
        machine: Machine | None = None,
        links: Links | None = None,
    ) -> None:
        """`machine` is None for a node that can start no processes. `links` is given by knet only."""
        self.nodeid = nodeid
        self.machine = machine or NoMachine()
        self.links = links
        self.now = 0.0
        self.buffers = buffers
        self.map = Icmap()
        runtime_keys.begin(self.map, options)
        self.options = options
        self.link_up = True
        """True while the network interface is up."""
        self.quorate = False
        """Implements `Context.quorate`."""
        self.newest_quorum = NewestQuorum(lambda: self.now, lambda: self.options.quorum.device is not None)
        self._pending_reads: dict[int, Callable[[ConfigResult], None]] = {}
        self._read_serial = 0
        self._journal_written: Callable[[str | None], None] | None = None
        self.admission = MulticastAdmission(
            GROUP_SERVICES, ADMISSION_VISITS * settings.max_messages, EXECUTIVE_OVERHEAD
        )
        self.held = None
        self._held_events = HeldEvents(self)
        self.effects = []
        self._log_limit = RateLimit(LOG_INTERVAL)
        self._alarms = Alarms()
        self.slices = Slices(lambda: self.now, self.call_later)
        self.totem = Totem(settings, nodeid, ring_seq, self)
        self.core = self.totem.core
        self.services = {}  # a service may call `use_definitions` while it is being created
        self.exit_status = ExitStatus()
        self.services = make_services(lambda subsystem: ServiceContext(self, subsystem))
        self.statistics = cast("Cmap", self.services[Cmap.id]).stats
        """The statistics map that clients read. The driver supplies its values."""
        self.multicasts = cast("Cpg", self.services[Cpg.id]).multicasts
        self.multicasts.evs_receivers = cast("Evs", self.services[Evs.id]).receivers
        services = self.services.values()
        self._senders = [s for s in services if type(s).on_token_passed is not Service.on_token_passed]
        """The services that override `token_passed`."""
        self.connections = Connections(self.services, self.map, lambda: self.options.rights, self.emit)
        self.clients = self.connections.clients
        self._messages: dict[int, Mapping[int, Message]] = {n: s.messages() for n, s in self.services.items()}
        self.sync = Sync(self, list(self.services.values()))
        self.standstill = Standstill(self.totem, self.sync, self.services)
        ledger = cast("Ledger | None", self.services.get(Ledger.id))
        self._offers = Offers(self.totem, ledger, links, self.call_later)
        self._key_changes = KeyChanges(self.map, self.emit)
        self._traffic = runtime_keys.Traffic()
        received = self._traffic.received
        self.dispatch = Dispatch(self, self.multicasts, self.connections.requests, received, self.admission)
        self.intake = Intake(
            self.connections, self.totem, self.sync, self.admission, self.dispatch, self.emit
        )
        self.outgoing = Outgoing(self.totem, self.sync, self._traffic.sent)
        self._absent: set[int] | None = None
        self._route_messages()
        self.totem.set_sink(self.dispatch)
        self.core.take_loopback = self.dispatch.take_loopback
        self.totem.core.on_ring_lost = self._on_ring_lost
        if options.learns_nodes:
            self.core.on_join_from = self._on_join_from
        self._traffic.publish(
            self.map,
            self.services.values(),
            sent={CPG_MCAST_ID: lambda: self.admission.cpg_taken},
            received={CPG_MCAST_ID: lambda: self.multicasts.taken},
        )
        self._member_keys = runtime_keys.Members(self.map, lambda: self.options)
        runtime_keys.triggers(self.map, self._force_gather)
        self.ready = False
        """True once the node serves clients."""
        self._arrival = Arrival(nodeid, options, settings.token)
        self._is_loaded = self._has_quorum = False
        self._critical = False
        self._handover = Handover(self.machine, self.totem, self.services, ring_seq)
        self.joined_in: dict[int, int] = {}
        """The sequence number of the ring in which each member last joined this node."""

    # ------------------------------------------------------------- inputs from the driver

    def load(self, now: float) -> None:
        """Read the stored state, once. The driver does this first, so that no timeout counts it."""
        if not self._is_loaded:
            self._is_loaded = True
            self.now = now
            for service in self.services.values():
                service.restore()
            self._route_messages()
            if warning := self._handover.take_over():
                self.emit(warning)

    def _route_messages(self) -> None:
        """Deliver messages to all services that are not absent."""
        absent = {number for number, service in self.services.items() if service.is_absent}
        if absent != self._absent:
            self._absent = absent
            self.dispatch.route({n: table for n, table in self._messages.items() if n not in absent})

    def start(self, now: float) -> None:
        """Start the services and Totem, once the network is up."""
        self.load(now)
        self.now = self.core.now = now
        runtime_keys.note_rights_read(self.map, now)
        for service in self.services.values():
            service.start()
        self._arrival.begin(now)
        self.call_later(self._arrival.next_check(now), self._check_arrival)
        self.totem.start(now)

    def receive(self, frames: Sequence[tuple[bytes, str]], now: float) -> None:
        """Process received frames in order. Each comes with the name of its sender."""
        self.now = self.core.now = now
        self.totem.receive(frames, now)

    def without_stale(
        self, frames: Sequence[tuple[bytes, str]], now: float
    ) -> Sequence[tuple[bytes, str]]:
        """Filter obsolete frames out of a backlog, before the backlog is processed in batches."""
        self.now = self.core.now = now
        return self.totem.without_stale(frames, now)

    def handle_timer(self, now: float) -> None:
        """Run the timers that are due."""
        self.now = self.core.now = now
        self.totem.handle_timer(now)
        if self.alarm_at <= now:
            self._alarms.run(now)
            self.alarm_at = self._alarms.next()
            self._ask_for_token()

    def call_later(self, delay: float, callback: Callable[[], None]) -> Alarm:
        """Implements `Context.call_later`."""
        alarm = self._alarms.start(self.now + delay, callback)
        self.alarm_at = self._alarms.next()
        return alarm

    def program_event(self, event: ProgramEvent, now: float) -> None:
        """Pass on the result of a request to `machine.programs`."""
        self.now = self.core.now = now
        for service in self.services.values():
            service.on_guard_event(event)
        self._ask_for_token()

    def interface_up(self, now: float) -> None:
        """Note that the network interface is up again, and look for the other nodes at once."""
        self.now = self.core.now = now
        self.link_up = True
        self.totem.interface_up(now)

    def interface_down(self) -> None:
        """Note that the network interface is down."""
        self.link_up = False

    def advance_exit(self, stage: Stage, now: float) -> None:
        """Let the services do the work of a stage of the exit."""
        may_send = stage is Stage.PREPARING and self.machine.is_restarting  # only moves cause messages
        if may_send:
            self.now = self.core.now = now
        for service in self.services.values():
            service.advance_exit(stage)
        if may_send:
            self._ask_for_token()

    def exit_waits(self, stage: Stage) -> list[ExitWait]:
        """Return what the services wait for in a stage of the exit."""
        return [wait for service in self.services.values() for wait in service.exit_waits(stage)]

    def prepare_leave(self, now: float) -> bool:
        """Let the services send their final messages before `leave`. Return True if there are any."""
        self.now = self.core.now = now
        self._handover.on_leaving()
        sent = [service.on_leaving() for service in self.services.values()]
        self._ask_for_token()
        return any(sent)

    @property
    def stop_scale(self) -> float:
        """The factor for the times that an exit gives local processes to stop. The simulator lowers it."""
        return 1.0

    def leave(self, now: float) -> None:
        """Send the leave message to the ring. The driver gives this executive no more frames or timers."""
        self.now = self.core.now = now
        self._handover.hand_over(self.nodeid)
        self.totem.leave(now)

    def take_effects(self) -> list[ExecutiveEffect]:
        """Return all pending effects, in order."""
        if self.core.loopback_queue:
            self._deliver_loopback()
        if (writing := self.take_journal_step()) is not None:
            self.emit(writing)
        self.multicasts.batch = None
        if self.totem.packer.tentative:
            self.totem.packer.tentative = False
            self.totem.wake()
        made = self.totem.take_effects()
        if not self.effects:
            return cast("list[ExecutiveEffect]", made)
        effects, self.effects = self.effects, []
        effects += made
        return effects

    def _deliver_loopback(self) -> None:
        """Deliver a single-node ring's own messages, with a bound in case a service answers itself for ever.
        """
        core = self.core
        for _ in range(LOOPBACK_ROUNDS_MAX):
            self.dispatch.take_loopback()
            if not core.loopback_queue:
                return
        fast_path, core.take_loopback = core.take_loopback, None
        try:
            self.dispatch.take_loopback()
        finally:
            core.take_loopback = fast_path

    def emit(self, effect: ExecutiveEffect) -> None:
        """Append an effect after those that Totem has made so far."""
        self.collect()
        self.multicasts.batch = None  # Later events must not join a batch that precedes this effect.
        self.effects.append(effect)

    def emit_event(self, event: EventEffect) -> None:
        """Emit a client event, or hold it back until synchronisation completes."""
        if self.held is None or not self._held_events.hold(event):
            self.emit(event)

    def _exempt(self, sockets: frozenset[str]) -> None:
        for event in self._held_events.exempt(sockets):
            self.emit_event(event)

    # ------------------------------------------------------------- configuration at run time

    def read_configuration(self, done: Callable[[ConfigResult], None], task: FileTask | None = None) -> None:
        """Implements `Context.read_configuration`."""
        self._read_serial += 1
        self._pending_reads[self._read_serial] = done
        self.emit(ReadConfiguration(self._read_serial, task))

    def configuration_read(self, serial: int, result: ConfigResult, now: float) -> None:
        """Pass on the result of a `ReadConfiguration` effect."""
        self.now = self.core.now = now
        self._pending_reads.pop(serial)(result)
        self._ask_for_token()

    def write_journal(self, next_step: Callable[[], Step | None], done: Callable[[str | None], None]) -> None:
        """Implements `Context.write_journal`."""
        self.next_journal_step, self._journal_written = next_step, done

    def journal_written(self, error: str | None, now: float) -> None:
        """Pass on the result of a `WriteJournal` effect."""
        self.now = self.core.now = now
        done, self._journal_written = self._journal_written, None
        if done is not None:
            done(error)

    def reconfigure(self, new: Reconfiguration) -> None:
        """Implements `Context.reconfigure`."""
        old = self.options
        quorum = old.quorum.reloaded(new.options.quorum)
        self.options = replace(new.options, votequorum=old.votequorum, quorum=quorum, learned=old.learned)
        with self._key_changes.reloading():
            apply_keys(self.map, new.keys)
            self._take_settings(new.settings)
            for service in self.services.values():
                service.on_reconfigured(old, self.options)
        self.connections.review()
        runtime_keys.note_rights_read(self.map, self.now)
        self.emit(Reconfigured(new.world))

    def use_addresses(self, options: ExecutiveOptions) -> None:
        """Take over the addresses in `options`, after the name of another node has been resolved."""
        self.options = replace(self.options, addresses=options.addresses, links=options.links)

    def use_definitions(self, cluster: Cluster) -> None:
        """Implements `Context.use_definitions`."""
        self.options = replace(self.options, amf=cluster)
        for service in self.services.values():
            service.on_definitions_changed()

    def change_settings(self, settings: Settings, now: float) -> None:
        """Apply the `totem.*` keys that a client has changed in cmap."""
        self.now = self.core.now = now
        self._take_settings(settings)

    def _take_settings(self, settings: Settings) -> None:
        self.totem.reconfigure(settings, self.now)
        self._offers.update()
        self.admission.waiting_max = ADMISSION_VISITS * settings.max_messages

    def _force_gather(self) -> None:
        self.emit(Log("MAIN", LOG_ERR, "Forcing into GATHER state"))
        self.totem.force_gather(self.now)

    # ------------------------------------------------------------- clients

    def client_admit(self, service: str, pid: int, uid: int, gid: int) -> int:
        """Return 0 to accept a client, or the errno with which to refuse it."""
        return self.connections.admit(service, pid, uid, gid, self.now) if self.ready else errno.EAGAIN

    def client_closed(self, client_id: int, now: float) -> None:
        """Unregister a client that has disconnected, and let its service announce that."""
        self.now = self.core.now = now
        self.connections.close(client_id)
        self._ask_for_token()

    def flow_level(self) -> int:
        """Return the flow control level for all clients: 0 is go, 2 is stop (docs/protocol/ipc.md 3.6)."""
        fill = self.totem.queue_fill()
        if fill >= QUEUE_CRITICAL_PERCENT:
            self._critical = True
        elif fill < QUEUE_RELAXED_PERCENT:
            self._critical = False
        return 2 if self._critical or self.sync.running else 0

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield the statistics of the links and the services as keys and values."""
        if self.links is not None:
            yield from self.links.counters()
        for service in self.services.values():
            for name, number in service.counters().items():
                yield f"stats.{service.subsystem.lower()}.{name}", number

    # ------------------------------------------------------------- called by Totem

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        """Dispatch a message that Totem delivers in total order."""
        if group == GROUP_SERVICES:
            if not self.dispatch.message(nodeid, message):
                self.complain(nodeid, message)
        elif group == GROUP_SYNC:
            self.sync.deliver(nodeid, message)
            if self.sync.runs_corosync(nodeid):
                self.core.set_fast_resend_in_sync(False)
        elif group == GROUP_OFFERS:
            self._offers.deliver(nodeid, message)

    def configuration(self, change: Configuration) -> None:
        """Pass on a configuration change that Totem delivers in total order."""
        self.outgoing.is_between_rings = change.transitional
        self.joined_in = {
            nodeid: change.ring_id.seq if nodeid in change.joined else self.joined_in.get(nodeid, 0)
            for nodeid in change.members
        }
        self._handover.on_members(change.members)
        self.outgoing.submit_held()
        self._held_events.begin()
        self._member_keys.changed(change.left, change.joined)
        for line in learning.membership_lines(change, self.options.learned):
            self.emit(line)
        self._offers.on_configuration(change.ring_id.seq)
        for service in self.services.values():
            service.on_configuration(change)
        self._route_messages()
        self.core.set_fast_resend_in_sync(not change.transitional)  # until a member proves to run corosync
        self.sync.configuration(change)

    def _on_join_from(self, nodeid: int, address: str) -> None:
        if self.options.learned.get(nodeid) != address:
            learned = learning.with_sender(self.options.learned, self.nodeid, nodeid, address)
            self.options = replace(self.options, learned=learned)
            self.emit(NodesLearned(learned))

    def _on_ring_lost(self) -> None:
        for service in self.services.values():
            service.on_ring_lost()

    def token_passed(self) -> None:
        """Let synchronisation and the services send, because the token has just visited this node."""
        self.sync.token_passed()
        for service in self._senders:
            service.on_token_passed()
        self._ask_for_token()

    def _ask_for_token(self) -> None:
        for service in self._senders:
            if service.wants_token:
                self.totem.call_when_token_passed()
                return

    def complain(self, nodeid: int, message: bytes) -> None:
        """Log a message that has no handler, unless it belongs to a service that this node does not run."""
        if len(message) < EXEC_HEADER.size:
            self.anomaly(nodeid, f"executive message of {len(message)} bytes")
            return
        ident = EXEC_HEADER.unpack(message).id
        service, function = ident >> 16, ident & 0xFFFF
        if service in self.services and not self.services[service].is_absent:
            self.anomaly(nodeid, f"message {function} of service {service} with {len(message)} bytes")

    @property
    def ring_has_quorum(self) -> bool:
        """Implements `Context.ring_has_quorum`."""
        return self._has_quorum and (self.ready or (self.sync.running and self._has_arrived()))

    def decide_quorum(self, quorate: bool) -> None:
        """Implements `Context.decide_quorum`. A node that is still looking for its peers is never quorate.

        A loss of quorum must not wait for a synchronisation that new rings can interrupt indefinitely. The
        clients of the quorum services therefore get their events at once, until quorum returns or
        synchronisation completes.
        """
        if quorate != self._has_quorum and self.held is not None:
            self._exempt(frozenset() if quorate else QUORUM_SOCKETS)
        is_news = quorate != self._has_quorum
        self._has_quorum = quorate
        if is_news and not self.ready and (ledger := self.services.get(Ledger.id)) is not None:
            ledger.on_quorum_changed()  # an early term follows `ring_has_quorum`
        quorate = quorate and self.ready
        if quorate != self.quorate:
            self.quorate = quorate
            for service in self.services.values():
                service.on_quorum_changed()

    # ------------------------------------------------------------- called by Sync

    def multicast_sync(self, message: bytes) -> bool:
        """Multicast a message to the Totem group "sync"."""
        return self.totem.submit(GROUP_SYNC, [message])

    def call_when_token_passed(self) -> None:
        """Ask Totem to call `token_passed` after the next token visit."""
        self.totem.call_when_token_passed()

    def on_synchronised(self) -> None:
        """Resume serving clients, because all services are synchronised."""
        self.standstill.synchronised_at = self.now
        self.outgoing.submit_held()
        self.totem.synchronised()
        self.core.widen(self.sync.all_run_aisexec)
        if self.links is not None:
            self.links.set_corosync_members(self.core.memb_set - self.sync.aisexec_members)
        if not self.ready and self._has_arrived():
            self._arrive()
        for service in self.services.values():
            if not service.is_absent:
                service.on_synchronised()
        self._held_events.release()
        self._exempt(frozenset())
        self._ask_for_token()
        if self.ready:
            self.emit(READY)
        explained = self.totem.explain_change()
        self._member_keys.publish_change(explained)
        self.emit(Log("TOTEM", LOG_NOTICE, explained.text))

    def _has_arrived(self) -> bool:
        heard_since = self.core.connectivity.heard_since
        return self._arrival.is_over(self.totem.members, self.sync.serving, heard_since, self.now)

    def _arrive(self) -> None:
        self.ready = True
        self.decide_quorum(self._has_quorum)

    def _check_arrival(self) -> None:
        """Poll until the startup wait is over."""
        if self.ready:
            return
        if not self.sync.running and self._has_arrived():
            self._arrive()
            self.emit(READY)
        else:
            self.call_later(self._arrival.next_check(self.now), self._check_arrival)

    def refuse_outdated(self, nodeid: int) -> None:
        """Implements `SyncHost.refuse_outdated`."""
        sync = self.sync
        expelled = outdated.stays(
            peer_serves=nodeid in sync.serving,
            we_serve=self.ready,
            came_along=len(sync.came_along),
            members=len(self.totem.members),
        )
        if self._log_limit.allow(f"outdated {nodeid}", self.now) is not None:
            self.emit(Log("MAIN", LOG_ERR, outdated.explanation(nodeid, expelled=expelled)))
        if expelled:
            self.totem.submit(GROUP_SERVICES, [outdated.kill_message(nodeid)])
        else:
            self.emit(Shutdown(f"node {nodeid} runs an outdated release", ExitCode.INIT_SERVICES, True))

    def anomaly(self, nodeid: int, text: str) -> None:
        """Log an invalid message, at most once for each node and interval."""
        if self._log_limit.allow(f"node {nodeid}", self.now) is not None:
            advice = "If this recurs, check that node's version"
            self.emit(Log("MAIN", LOG_WARNING, f"Dropped from node {nodeid}: {text}. {advice}"))


QUORUM_SOCKETS = frozenset({quorum.SERVICE_NAME, votequorum.SERVICE_NAME})

READY = Log("MAIN", LOG_NOTICE, "Completed service synchronization, ready to provide service.")

CPG_MCAST_ID = exec_id(Cpg.id, MCAST)

EXECUTIVE_OVERHEAD = 2048
"""The number of bytes by which an executive message may exceed the request that it comes from."""
