"""The executive without its input and output: Totem, synchronisation and the services put together.

Fed with frames, requests of clients and time; leaves effects behind in the order in which they have
to be carried out.  The driver runs it on real sockets, the simulator on imagined ones.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import cast

from aisexec.exit_codes import ExitCode
from aisexec.icmap import Change, Icmap, TrackEvent, i32, u8
from aisexec.journal.steps import Step
from aisexec.limits import (
    ADMISSION_VISITS,
    HELD_EVENTS_MAX,
    LOG_INTERVAL,
    QUEUE_CRITICAL_PERCENT,
    QUEUE_RELAXED_PERCENT,
)
from aisexec.node import outdated
from aisexec.node._dispatch import Dispatch
from aisexec.node._state import NodeState
from aisexec.node.arrival import Arrival
from aisexec.node.behind_barrier import BehindBarrier
from aisexec.node.context import Buffers, ServiceContext
from aisexec.node.effects import (
    CloseClient,
    EventEffect,
    ExecutiveEffect,
    LoggingKeysChanged,
    ReadConfiguration,
    Reconfigured,
    Respond,
    Shutdown,
    TotemKeysChanged,
)
from aisexec.node.rights import Restricted, Rights, fewer, may_connect, rights_of
from aisexec.node.sync import Sync
from aisexec.services._admission import MulticastAdmission
from aisexec.services.base import Client, Message, Request, Service
from aisexec.services.cmap import runtime_keys
from aisexec.services.cmap.configuration_keys import take_over
from aisexec.services.cmap.engine import Cmap
from aisexec.services.cpg.engine import Cpg
from aisexec.services.cpg.joinlist import MCAST
from aisexec.services.evs.engine import Evs
from aisexec.services.links import Links
from aisexec.services.machine import Machine, NoMachine
from aisexec.services.messages import EXEC_HEADER, GROUP_SERVICES, GROUP_SYNC, exec_id
from aisexec.services.newest_quorum import NewestQuorum
from aisexec.services.options import ConfigResult, Reconfiguration
from aisexec.services.options import ExecutiveOptions as ExecutiveOptions
from aisexec.services.programs import ProgramEvent
from aisexec.services.registry import make_services
from aisexec.services.reload import forget_error
from aisexec.services.timers import Alarm, Alarms
from aisexec.totem.limits import OWN_ANSWERS_MAX
from aisexec.totem.settings import Settings
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX, Totem
from aisexec.totem.types import (
    LOG_ERR,
    LOG_NOTICE,
    LOG_WARNING,
    Configuration,
    Log,
)
from aisexec_ipc._event_batch import Batches
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.ratelimit import RateLimit


class Executive(NodeState):
    """One node, pure."""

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
        """machine: None runs nowhere, as in the simulator.  links: of a transport that tells of them."""
        self.nodeid = nodeid
        self.machine = machine or NoMachine()
        self.links = links
        self.now = 0.0
        self.buffers = buffers
        self.map = Icmap()
        runtime_keys.begin(self.map, options)
        self.options = options
        self.link_up = True
        """The network interface is there."""
        self.quorate = False
        """For services: see services.base.Context."""
        self.newest_quorum = NewestQuorum(lambda: self.now, lambda: self.options.quorum.device is not None)
        self._readings: dict[int, Callable[[ConfigResult], None]] = {}
        self._reading = 0
        self._journal_written: Callable[[str | None], None] | None = None
        self.admission = MulticastAdmission(
            GROUP_SERVICES, ADMISSION_VISITS * settings.max_messages, EXECUTIVE_OVERHEAD
        )
        self.held = None
        self.effects = []
        self.clients = {}
        self._fewer: dict[tuple[int, Rights], int] = {}
        """Tables of requests for those who may not ask everything, by engine and rights."""
        self._complaints = RateLimit(LOG_INTERVAL)
        self._alarms = Alarms()
        self.totem = Totem(settings, nodeid, ring_seq, self)
        self.core = self.totem.core
        self.services = make_services(lambda subsystem: ServiceContext(self, subsystem))
        self.statistics = cast("Cmap", self.services[Cmap.id]).stats
        """As programs see them; the driver becomes their source."""
        self.multicasts = cast("Cpg", self.services[Cpg.id]).multicasts
        self.multicasts.evs_receivers = cast("Evs", self.services[Evs.id]).receivers
        services = self.services.values()
        self._senders = [s for s in services if type(s).token_passed is not Service.token_passed]
        """Those to which it matters that the token has passed."""
        self._by_socket = {s.socket: s for s in self.services.values() if s.socket is not None}
        self._requests: dict[int, Mapping[int, Request]] = {n: s.requests() for n, s in self.services.items()}
        self._messages: dict[int, Mapping[int, Message]] = {n: s.messages() for n, s in self.services.items()}
        self.sync = Sync(self, list(self.services.values()))
        self.map.track("totem.", self._totem_key_changed, prefix=True)
        self.map.track("logging.", self._logging_key_changed, prefix=True)
        self._traffic = runtime_keys.Traffic()
        self.dispatch = Dispatch(
            self, self.multicasts, self._requests, self._messages, self._traffic.received, self.admission
        )
        self.totem.set_sink(self.dispatch)
        self.core.take_loopback = self.dispatch.take_loopback
        self._traffic.publish(
            self.map,
            self.services.values(),
            sent={CPG_MCAST_ID: lambda: self.admission.cpg_taken},
            received={CPG_MCAST_ID: lambda: self.multicasts.taken},
        )
        self._member_keys = runtime_keys.Members(self.map, lambda: self.options)
        runtime_keys.triggers(self.map, self._force_gather)
        self._behind_barrier = BehindBarrier(self.totem, GROUP_SERVICES)
        self._between_rings = False
        """The transitional configuration has come, the regular one has not."""
        self.ready = False
        """Clients are served."""
        self._arrival = Arrival(nodeid, options, settings.token)
        self._has_quorum = False
        self._critical = False

    @property
    def served(self) -> list[str]:
        """Names of the sockets that clients connect to."""
        return list(self._by_socket)

    @property
    def batches(self) -> Batches:
        """For services: see services.base.Context."""
        return self

    # ------------------------------------------------------------- doors

    def start(self, now: float) -> None:
        """The network is up."""
        self.now = self.core.now = now
        for service in self.services.values():
            service.start()
        self._arrival.begin(now)
        self.call_later(self._arrival.next_look(now), self._look_around)
        self.totem.start(now)

    def receive(self, frames: Sequence[tuple[bytes, str]], now: float) -> None:
        """Frames from the network and their senders' names, in order."""
        self.now = self.core.now = now
        self.totem.receive(frames, now)

    def without_stale(
        self, frames: Sequence[tuple[bytes, str]], now: float
    ) -> Sequence[tuple[bytes, str]]:
        """Of many frames those worth receiving, before they are received in parts."""
        self.now = self.core.now = now
        return self.totem.without_stale(frames, now)

    def handle_timer(self, now: float) -> None:
        """Run what is due."""
        self.now = self.core.now = now
        self.totem.handle_timer(now)
        if self.alarm_at <= now:
            self._alarms.run(now)
            self.alarm_at = self._alarms.next()
            self._ask_for_token()

    def call_later(self, delay: float, callback: Callable[[], None]) -> Alarm:
        """A service's timer."""
        alarm = self._alarms.start(self.now + delay, callback)
        self.alarm_at = self._alarms.next()
        return alarm

    def program_event(self, event: ProgramEvent, now: float) -> None:
        """What came of something that was asked of `machine.programs`."""
        self.now = self.core.now = now
        for service in self.services.values():
            service.program_event(event)
        self._ask_for_token()

    def interface_up(self, now: float) -> None:
        """The network interface came back: look for the others at once."""
        self.now = self.core.now = now
        self.link_up = True
        self.totem.interface_up(now)

    def interface_down(self) -> None:
        """The network interface has gone."""
        self.link_up = False

    def prepare_leave(self, now: float) -> bool:
        """Before leave(): have services send what the others need of them; is there anything?"""
        self.now = self.core.now = now
        sent = [service.leaving() for service in self.services.values()]
        self._ask_for_token()
        return any(sent)

    @property
    def is_stopping_processes(self) -> bool:
        """After prepare_leave(): others may start what runs here when it has ended."""
        return any(service.is_stopping_processes for service in self.services.values())

    @property
    def has_unsent(self) -> bool:
        """Messages wait for the token."""
        return self.totem.packer.staged or self.totem.frames_waiting() > 0 or self._behind_barrier.waiting

    def leave(self, now: float) -> None:
        """Say goodbye to the ring."""
        self.now = self.core.now = now
        self.totem.leave(now)

    def take_effects(self) -> list[ExecutiveEffect]:
        """Everything to be carried out, in order."""
        if self.core.loopback_queue:
            self._hear_itself()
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

    def _hear_itself(self) -> None:
        """In a ring of one.  A service that answers itself without end must not hold up all else."""
        core = self.core
        for _ in range(OWN_ANSWERS_MAX):
            self.dispatch.take_loopback()
            if not core.loopback_queue:
                return
        short_cut, core.take_loopback = core.take_loopback, None
        try:
            self.dispatch.take_loopback()
        finally:
            core.take_loopback = short_cut

    def emit(self, effect: ExecutiveEffect) -> None:
        """Append an effect behind those that the ring has made so far."""
        self.collect()
        self.multicasts.batch = None  # what comes next is behind this effect
        self.effects.append(effect)

    def emit_event(self, event: EventEffect) -> None:
        """For programs: they hear of a new membership when all services answer from the state after it.

        One place for all services, so that none of them has to know how far the others are.
        """
        if self.held is None:
            self.emit(event)
            return
        self.multicasts.batch = None
        self.held.append(event)
        if len(self.held) > HELD_EVENTS_MAX:
            self._release_events()
            self.held = []

    def _release_events(self) -> None:
        held, self.held = self.held, None
        self.collect()
        self.effects += held or ()
        self.multicasts.batch = None

    # ------------------------------------------------------------- configuration at run time

    def read_configuration(self, done: Callable[[ConfigResult], None]) -> None:
        """For services: see services.base.Context."""
        self._reading += 1
        self._readings[self._reading] = done
        self.emit(ReadConfiguration(self._reading))

    def configuration_read(self, serial: int, findings: ConfigResult, now: float) -> None:
        """What came of effect ReadConfiguration."""
        self.now = self.core.now = now
        self._readings.pop(serial)(findings)
        self._ask_for_token()

    def write_journal(self, next_step: Callable[[], Step | None], done: Callable[[str | None], None]) -> None:
        """For services: see services.base.Context."""
        self.next_journal_step, self._journal_written = next_step, done

    def journal_written(self, error: str | None, now: float) -> None:
        """What came of effect WriteJournal."""
        self.now = self.core.now = now
        done, self._journal_written = self._journal_written, None
        if done is not None:
            done(error)

    def reconfigure(self, new: Reconfiguration) -> None:
        """For services: see services.base.Context."""
        old, self.options = self.options, replace(new.options, votequorum=self.options.votequorum)
        try:
            self.map.set("config.totemconfig_reload_in_progress", u8(1))
            self.map.set("config.reload_in_progress", u8(1))
            forget_error(self.map)
            take_over(self.map, new.keys)
            self._take_settings(new.settings)
            for service in self.services.values():
                service.reconfigured(old, self.options)
            self.map.set("config.reload_status", i32(CsError.OK))
        except Exception:
            self.map.set("config.reload_status", i32(CsError.LIBRARY))
            raise
        finally:
            # As long as they are set, changes of keys are passed over, also those that programs make.
            try:
                self.map.set("config.totemconfig_reload_in_progress", u8(0))
            finally:
                self.map.set("config.reload_in_progress", u8(0))
        self.emit(Reconfigured(new.world))

    def change_settings(self, settings: Settings, now: float) -> None:
        """Keys of totem. in the map were changed by a program."""
        self.now = self.core.now = now
        self._take_settings(settings)

    def _take_settings(self, settings: Settings) -> None:
        self.totem.reconfigure(settings, self.now)
        self.admission.waiting_max = ADMISSION_VISITS * settings.max_messages

    def _force_gather(self) -> None:
        self.emit(Log("MAIN", LOG_ERR, "Forcing into GATHER state"))
        self.totem.force_gather(self.now)

    def _totem_key_changed(self, change: Change) -> None:
        if not self.map.number("config.reload_in_progress"):
            self.emit(TotemKeysChanged())

    def _logging_key_changed(self, change: Change) -> None:
        if not self.map.number("config.reload_in_progress"):
            self.emit(LoggingKeysChanged())

    # ------------------------------------------------------------- clients

    def client_admit(self, service: str, pid: int, uid: int, gid: int) -> int:
        """0, or the errno a client is refused with."""
        if not self.ready:
            return errno.EAGAIN
        if service not in self._by_socket:
            return errno.ENOSYS
        rights = self._rights(uid, gid)
        if may_connect(rights, service):
            return 0
        if uid == 0 or gid == 0 or (not rights and runtime_keys.is_admitted(self.map, uid, gid)):
            return 0
        key = f"denied {uid}:{gid}"
        if self._complaints.allow(key, self.now) is not None:
            advice = (
                f"To allow it, add `uidgid {{ uid: {uid} }}` to corosync.conf or a file in uidgid.d and"
                f" reload; until the next start `corosync-cmapctl -s uidgid.uid.{uid} u8 1` does."
            )
            if rights:
                advice = f"Section rights allows this user only to {', '.join(sorted(rights))}."
            text = f"Denied connection attempt from {uid}:{gid} (process {pid}, service {service})."
            self.emit(Log("MAIN", LOG_ERR, f"{text} {advice}"))
        return errno.EACCES

    def _rights(self, uid: int, gid: int) -> Rights:
        """None of somebody who may do everything, or nothing."""
        return rights_of(self.options.rights, uid, gid) if uid != 0 and gid != 0 else frozenset()

    def _restricted(self, engine: Service, rights: Rights) -> Service:
        if not rights:
            return engine
        number = self._fewer.setdefault((engine.id, rights), FIRST_RESTRICTED + len(self._fewer))
        if number not in self._requests:
            refuse = lambda client: self._refuse(client.id, CsError.ACCESS)  # noqa: E731
            self._requests[number] = fewer(self._requests[engine.id], rights, engine.socket or "", refuse)
        return cast("Service", Restricted(engine, number))

    def client_opened(self, client_id: int, service: str, pid: int, uid: int, gid: int) -> None:
        """A client was let in."""
        client = Client(client_id, pid, uid, gid)
        engine = self._by_socket[service]
        self.clients[client_id] = (client, self._restricted(engine, self._rights(uid, gid)))
        engine.connected(client)
        self.statistics.connection_changed(client_id, TrackEvent.ADD)

    def client_closed(self, client_id: int, now: float) -> None:
        """A client has gone."""
        self.now = self.core.now = now
        client, engine = self.clients.pop(client_id)
        engine.disconnected(client)
        self.statistics.connection_changed(client_id, TrackEvent.DELETE)
        self._ask_for_token()

    def client_requests(self, client_id: int, messages: list[bytes], first: int, now: float) -> int:
        """A client's requests from `messages[first]` on, in order; how many were taken.

        Ordinary multicasts are taken together, any other request alone.  0: there is no room for the
        next one.
        """
        self.now = self.core.now = now
        known = self.clients.get(client_id)
        if known is None:
            return len(messages) - first
        engine = known[1]
        head = engine.heads.get(client_id)
        if head and (taken := self.take_multicasts(head, messages, first)):
            return taken
        if self.dispatch.request(known, messages[first]):
            return 1
        if not self.has_room_for(engine.socket or "", messages[first]):
            return 0
        self.client_request(client_id, messages[first], now)
        return 1

    def take_multicasts(self, head: bytes, messages: list[bytes], first: int) -> int:
        """The ordinary ones in front, as far as there is room by the rules of `has_room_for`."""
        if self.sync.running:
            return 0
        return self.admission.take(self.totem, head, messages, first)

    def has_room_for(self, service: str, message: bytes) -> bool:
        """May this request be handed in now?  Otherwise it waits in the client's ring, nothing is lost.

        One that would never fit has to come in, to be refused.
        """
        request = self._request(self._by_socket[service], message)
        if request is None or len(message) >= EXECUTIVE_MESSAGE_MAX:
            return True
        if not request.flow_control:
            return not (request.settled and self.sync.running)
        return not self.sync.running and self.admission.has_room(self.totem.core, len(message))

    def client_request(self, client_id: int, message: bytes, now: float) -> None:
        """One request, header included."""
        self.now = self.core.now = now
        known = self.clients.get(client_id)
        if known is None:
            return
        client, engine = known
        request = self._request(engine, message)
        if request is None:
            self._refuse(client_id, CsError.INVALID_PARAM)
        elif len(message) >= EXECUTIVE_MESSAGE_MAX:
            if request.answered:
                self._refuse(client_id, CsError.INVALID_PARAM)
            else:
                self._close(client_id, f"request of {len(message)} bytes, limit {EXECUTIVE_MESSAGE_MAX}")
        elif (size := REQUEST_HEADER.unpack(message).size) != len(message):
            self._close(client_id, f"request of {len(message)} bytes whose header says {size}")
        elif len(message) < request.size:
            self._close(client_id, f"request of {len(message)} bytes, {request.size} needed")
        elif request.flow_control and not self.has_room_for(engine.socket or "", message):
            if request.answered:
                self._refuse(client_id, CsError.TRY_AGAIN)
        else:
            request.handler(client, message)

    def _request(self, engine: Service, message: bytes) -> Request | None:
        if len(message) < REQUEST_HEADER.size:
            return None
        return self._requests[engine.id].get(REQUEST_HEADER.unpack(message).id)

    def _close(self, client_id: int, reason: str) -> None:
        self.emit(CloseClient(client_id, reason))

    def _refuse(self, client_id: int, error: CsError) -> None:
        self.emit(Respond(client_id, RESPONSE_HEADER.pack(ResponseHeader(0, RESPONSE_HEADER.size, error))))

    def flow_level(self) -> int:
        """For the clients of all services: 0 go, 2 stop multicasts (docs/protocol/ipc.md 3.6)."""
        fill = self.totem.queue_fill()
        if fill >= QUEUE_CRITICAL_PERCENT:
            self._critical = True
        elif fill < QUEUE_RELAXED_PERCENT:
            self._critical = False
        return 2 if self._critical or self.sync.running else 0

    def counters(self) -> Iterator[tuple[str, int]]:
        """Statistics of the services and the links, as keys and numbers."""
        if self.links is not None:
            yield from self.links.counters()
        for service in self.services.values():
            for name, number in service.counters().items():
                yield f"stats.{service.subsystem.lower()}.{name}", number

    # ------------------------------------------------------------- Totem's upper layer

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        """A message in total order."""
        if group == GROUP_SERVICES:
            if not self.dispatch.message(nodeid, message):
                self.complain(nodeid, message)
        elif group == GROUP_SYNC:
            self.sync.deliver(nodeid, message)

    def configuration(self, change: Configuration) -> None:
        """A configuration change in total order."""
        self._between_rings = change.transitional
        self._behind_barrier.submit()
        if self.held is None:
            self.held = []
            self.multicasts.batch = None
        self._member_keys.changed(change.left, change.joined)
        for service in self.services.values():
            service.configuration(change)
        self.sync.configuration(change)

    def token_passed(self) -> None:
        """The token went by."""
        self.sync.token_passed()
        for service in self._senders:
            service.token_passed()
        self._ask_for_token()

    def _ask_for_token(self) -> None:
        for service in self._senders:
            if service.wants_token:
                self.totem.call_when_token_passed()
                return

    def complain(self, nodeid: int, message: bytes) -> None:
        """About an executive message that no service takes; of a service that we do not have it is none."""
        if len(message) < EXEC_HEADER.size:
            self.anomaly(nodeid, f"executive message of {len(message)} bytes")
            return
        ident = EXEC_HEADER.unpack(message).id
        service, function = ident >> 16, ident & 0xFFFF
        if service in self.services:
            self.anomaly(nodeid, f"message {function} of service {service} with {len(message)} bytes")

    def multicast(self, parts: Sequence[bytes], *, safe: bool, tentative: bool = False) -> bool:
        """For services: see services.base.Context.

        There is no room between two rings: what is sent then goes to the new one before its services agree,
        and overtakes what this node had sent before and others have yet to get.
        """
        if self._between_rings:
            return False
        if self.sync.last_barrier_sent:
            taken = self._behind_barrier.add(parts, safe=safe)
        else:
            taken = self.totem.submit(GROUP_SERVICES, parts, safe=safe, tentative=tentative)
        self._traffic.sent[_ident(parts[0])[0]] += taken
        return taken

    def cancel_multicast(self, parts: Sequence[bytes]) -> bool:
        """For services: see services.base.Context."""
        if not self.totem.take_back(GROUP_SERVICES, parts):
            return False
        self._traffic.sent[_ident(parts[0])[0]] -= 1
        return True

    def decide_quorum(self, quorate: bool) -> None:
        """For services: see services.base.Context.  Who may yet find others has none, whatever it expects."""
        self._has_quorum = quorate
        quorate = quorate and self.ready
        if quorate != self.quorate:
            self.quorate = quorate
            for service in self.services.values():
                service.quorum_changed()

    # ------------------------------------------------------------- surroundings of Sync

    def multicast_sync(self, message: bytes) -> bool:
        """To group "sync"."""
        return self.totem.submit(GROUP_SYNC, [message])

    def call_when_token_passed(self) -> None:
        """token_passed() is wanted."""
        self.totem.call_when_token_passed()

    def on_synchronised(self) -> None:
        """All services are in step: serve the clients."""
        self._behind_barrier.submit()
        self.totem.synchronised()
        self.core.widen(self.sync.all_run_aisexec)
        if not self.ready and self._has_arrived():
            self._arrive()
        for service in self.services.values():
            service.synchronised()
        self._release_events()
        self._ask_for_token()
        if self.ready:
            self.emit(READY)
        explained = self.totem.explain_change()
        self._member_keys.explained(explained)
        self.emit(Log("TOTEM", LOG_NOTICE, explained))

    def _has_arrived(self) -> bool:
        heard_since = self.core.connectivity.heard_since
        return self._arrival.is_over(self.totem.members, self.sync.serving, heard_since, self.now)

    def _arrive(self) -> None:
        self.ready = True
        self.decide_quorum(self._has_quorum)

    def _look_around(self) -> None:
        """Until programs are served."""
        if self.ready:
            return
        if not self.sync.running and self._has_arrived():
            self._arrive()
            self.emit(READY)
        else:
            self.call_later(self._arrival.next_look(self.now), self._look_around)

    def reached_limit(self, client_id: int) -> None:
        """A program was told NO_RESOURCES, which looks here for the reason."""
        client, engine = self.clients[client_id]
        if self._complaints.allow(f"limit {engine.id} {client.pid}", self.now) is not None:
            what = f"Process {client.pid} got NO_RESOURCES from {engine.subsystem}"
            text = f"{what}: it, or all programs together, have as much open or waiting as there may be"
            self.emit(Log("MAIN", LOG_WARNING, text))

    def refuse_outdated(self, nodeid: int) -> None:
        """Implements `Context.refuse_outdated`."""
        sync = self.sync
        sync.halt()
        expelled = outdated.stays(
            peer_serves=nodeid in sync.serving,
            we_serve=self.ready,
            came_along=len(sync.came_along),
            members=len(self.totem.members),
        )
        if self._complaints.allow(f"outdated {nodeid}", self.now) is not None:
            self.emit(Log("MAIN", LOG_ERR, outdated.explanation(nodeid, expelled=expelled)))
        if expelled:
            self.totem.submit(GROUP_SERVICES, [outdated.kill_message(nodeid)])
        else:
            self.emit(Shutdown(f"node {nodeid} runs an outdated release", ExitCode.INIT_SERVICES, True))

    def anomaly(self, nodeid: int, text: str) -> None:
        """A node sent something that cannot be used: logged once per node and interval."""
        if self._complaints.allow(f"node {nodeid}", self.now) is not None:
            self.emit(Log("MAIN", LOG_WARNING, f"Dropped from node {nodeid}: {text}"))


FIRST_RESTRICTED = 1 << 16
"""Number of the first table of requests that is no service's."""

_ident = struct.Struct("<i").unpack_from
"""Of an executive message; it begins with it."""

READY = Log("MAIN", LOG_NOTICE, "Completed service synchronization, ready to provide service.")

CPG_MCAST_ID = exec_id(Cpg.id, MCAST)

EXECUTIVE_OVERHEAD = 2048
"""Bytes that an executive message may be longer than the request it comes from."""

