"""The executive of a simulated node: the production executive, instrumented to record its history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from aisexec.config.types.options import Reconfiguration
from aisexec.node.effects import Event
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.node.intake import Intake
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.services.base.links import Links
from aisexec.services.base.service import Client, Service
from aisexec.services.base.slices import Pace
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.reload import Reload
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.engine import Notices
from aisexec.totem.settings import Settings
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layout import Buffer
from aisexec_tools.sim.cluster.fence_invariants import watch_invariants
from aisexec_tools.sim.cluster.history import (
    Cancelled,
    Delivered,
    Incarnation,
    QuorumState,
    Reached,
    Reconfigured,
    Regular,
    Snapshot,
    Submitted,
    Synchronised,
    Transitional,
)
from aisexec_tools.sim.cluster.ledger_snapshot import LEDGER, snapshot_of
from aisexec_tools.sim.cluster.machine import SimulatedMachine
from aisexec_tools.sim.cluster.notice_sample import NOTICES, levels
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.cluster.shutdowns import SHUTDOWNS, watch_fences
from aisexec_tools.sim.cluster.snapshot import take_snapshot
from aisexec_tools.sim.cluster.world import World
from aisexec_tools.sim.services.amf.invariants import BROKEN, broken_invariants
from aisexec_tools.sim.services.msg.one_worker import RETURNING
from aisexec_tools.sim.services.registry import SERVICES, multicast_of

GROUP_SIMULATION = b"sim"
"""The Totem group of workload messages that bypass the services."""

PACE = Pace(budget=20, pause=0.002, background_pause=0.004)
"""The simulator charges no CPU time, so its slices are tiny and far apart. Faults then interrupt them."""

SAMPLE_INTERVAL = 0.5
"""The seconds between two samples of what a node tells operators."""

INVARIANTS_INTERVAL = 2.0
"""The seconds between two samples that also check AMF's invariants, which takes a scan."""


class Clients(Protocol):
    """The simulated clients of a node."""

    def taken(self, request: bytes) -> None:
        """Note that the executive has accepted this request."""

    def queued_bytes(self, client: int) -> int:
        """Return the size of the events that wait for room in a client's ring."""


class WatchedNode(Protocol):
    """The part of the simulated node that the instrumented executive uses."""

    nodeid: int
    incarnation: Incarnation
    links: Links | None
    machine: SimulatedMachine
    guard: SimulatedPrograms
    synchronised_since: float
    up: bool
    paused: bool
    stop_scale: float

    @property
    def world(self) -> World: ...
    @property
    def programs_stopping(self) -> bool: ...
    @property
    def clients(self) -> Clients: ...
    def reconfigured(self) -> None: ...


class Backlogs:
    """Reports the backlogs of the simulated clients. It rejects zero-copy buffers, which they do not use."""

    def __init__(self, clients: Clients) -> None:
        self._clients = clients

    def queued_bytes(self, client: int) -> int:
        return self._clients.queued_bytes(client)

    def open_buffer(self, client: int, path: str, size: int) -> None:
        raise FileNotFoundError(path)

    def read_buffer(self, client: int, cookie: int, offset: int, size: int) -> bytes:
        raise ValueError("no buffers here")

    def release_buffer(self, client: int, cookie: int) -> None:
        raise ValueError("no buffers here")


class Notebook:
    """Pseudo-client 0 of each node, whose records are ordered with the events that real clients receive."""

    id = 0
    service = ""

    def __init__(self, world: World, behind: Callable[[], tuple[int, ...]]) -> None:
        """`behind` returns the clients that have not yet read all their events."""
        self._world = world
        self._behind = behind

    def event(self, record: Reached | Snapshot) -> None:
        """Add a record to the history, stamped with the current time."""
        if isinstance(record, Reached):
            record = record._replace(behind=self._behind())
        self._world.record(record._replace(at=self._world.now))


class WatchedExecutive(Executive):
    """An executive that records everything that passes between Totem and the layers above it."""

    def __init__(
        self, node: WatchedNode, settings: Settings, ring_seq: int, options: ExecutiveOptions
    ) -> None:
        backlogs = Backlogs(node.clients)
        super().__init__(settings, node.nodeid, ring_seq, options, backlogs, node.machine, node.links)
        self.node = node
        self.slices.pace = PACE
        self._installed = RingId(node.nodeid, ring_seq)
        """The ring of the latest regular configuration. Totem may already be forming another."""
        self._verdict: QuorumState | None = None
        """The last quorum state that was recorded in that ring."""
        self.multicasts.watch = self.dispatch.watch = self._delivered
        self.dispatch.asked = node.clients.taken
        self.intake.take_joined = self._take_joined  # type: ignore[method-assign]
        self.intake.take_checked = self._take_checked  # type: ignore[method-assign]
        self.admission.watch = self._admitted
        self._submit, self._take_back = self.totem.submit, self.totem.cancel
        self.totem.submit = self._watched_submit  # type: ignore[method-assign]
        self.totem.cancel = self._watched_take_back  # type: ignore[method-assign]
        failover = self.services.get(Amf.id)
        self._failover = failover if isinstance(failover, Amf) else None
        self._saw_admin_command = False
        """True once an administrative command was seen. A merge may later reset the table's `admin_time`."""
        for name in node.world.services:
            if name in SERVICES and SERVICES[name].sample is not None:
                node.world.later(SAMPLE_INTERVAL, partial(self._sample, name, node.incarnation))
        notices = self.services.get(Notices.id)
        if isinstance(notices, Notices) and {"kv", "msg"}.intersection(node.world.services):
            notices.check = partial(self._check_notices, notices)  # type: ignore[method-assign]
        if isinstance(ledger := self.services.get(Ledger.id), Ledger):
            watch_fences(ledger, partial(self.record_sample, SHUTDOWNS))
            watch_invariants(ledger, partial(self.record_sample, BROKEN))

    def record_sample(self, service: str, content: object) -> None:
        """Record an observation directly, so that the daemon's turns stay as they are."""
        node, world = self.node, self.node.world
        world.record(Snapshot(world.now, node.incarnation, service, "sample", self._installed, content))

    def check_invariants(self) -> None:
        """Record the invariants that AMF's table or inventory breaks, if there are any."""
        if self._failover is not None and (broken := broken_invariants(self._failover)):
            self.record_sample(BROKEN, broken)

    def _check_notices(self, notices: Notices) -> None:
        """Record the levels at each check, because they can change between two checks unnoticed."""
        Notices.check(notices)
        if notices.has_replicas:
            self.record_sample(NOTICES, levels(notices, self.services))

    def _sample(self, service: str, incarnation: Incarnation) -> None:
        node, world, sample = self.node, self.node.world, SERVICES[service].sample
        if sample is None or not node.up or node.incarnation != incarnation:
            return
        for engine in self.services.values() if self.ready and not node.paused else ():
            if engine.socket == service:
                self.record_sample(service, sample(engine))
                if engine is self._failover and world.now % INVARIANTS_INTERVAL < SAMPLE_INTERVAL:
                    self.check_invariants()
        world.later(SAMPLE_INTERVAL, partial(self._sample, service, incarnation))

    def _take_joined(self, client: Client, engine: Service, messages: list[bytes], first: int) -> int:
        taken = Intake.take_joined(self.intake, client, engine, messages, first)
        for message in messages[first : first + taken]:
            self.node.clients.taken(message)
        return taken

    def _watched_submit(
        self, group: bytes, parts: Sequence[Buffer], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        taken = self._submit(group, parts, safe=safe, tentative=tentative)
        if taken:
            node, world = self.node, self.node.world
            message = world.intern(b"".join(parts))
            world.record(Submitted(world.now, node.incarnation, message, safe, self.sync.running))
        return taken

    def _watched_take_back(self, group: bytes, parts: Sequence[bytes]) -> bool:
        done = self._take_back(group, parts)
        if done:
            node, world = self.node, self.node.world
            world.record(Cancelled(world.now, node.incarnation, world.intern(b"".join(parts))))
        return done

    def _admitted(self, head: bytes, requests: list[bytes]) -> None:
        node, world = self.node, self.node.world
        for request in requests:
            message, safe = multicast_of(head, request)
            number = world.intern(message)
            world.record(Submitted(world.now, node.incarnation, number, safe, self.sync.running))
            node.clients.taken(request)

    def _take_checked(self, client: Client, engine: Service, message: bytes) -> None:
        self.node.clients.taken(message)
        Intake.take_checked(self.intake, client, engine, message)

    def _delivered(self, nodeid: int, message: bytes) -> None:
        node, world = self.node, self.node.world
        world.record(Delivered(world.now, node.incarnation, nodeid, world.intern(message)))
        self.update_maintenance()

    def update_maintenance(self) -> None:
        """Tell the simulated guard which nodes are in maintenance, so that it can flag a forbidden stop."""
        if self._failover is not None and not self._failover.status.participates:
            self.node.guard.components.set_maintenance(set(), known_to_all=False)
        elif self._failover is not None and (self._saw_admin_command or self._failover.table.admin_time):
            self._saw_admin_command = True
            known_to_all = self._failover.table.may_assign and not self.sync.running
            self.node.guard.components.set_maintenance(
                self._failover.table.maintenance, known_to_all=known_to_all
            )

    @property
    def is_config_comparison_pending(self) -> bool:
        """True if a reload is in progress, or differing amf.conf files may yet force a new ring."""
        reload = self.services.get(Reload.id)
        reloads = isinstance(reload, Reload) and reload.is_in_progress
        if self._failover is None:
            return False
        sync = self._failover.sync
        return reloads or self._is_voting or sync.is_comparison_pending or not sync.is_consistent

    @property
    def _is_voting(self) -> bool:
        """True while this node's vote for a new amf.conf is in flight."""
        definitions = self.services.get(Definitions.id)
        if not isinstance(definitions, Definitions) or self.nodeid not in definitions._votes:
            return False
        return definitions._sent_vote[1] and not definitions._votes[self.nodeid].is_in_favour

    @property
    def is_fencing_a_member(self) -> bool:
        """True while this node fences a member of its ring. That goes on even if the member has recovered."""
        ledger = self.services.get(Ledger.id)
        return isinstance(ledger, Ledger) and any(map(ledger.fences.fencing._is_fencing, ledger.members))

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        node, world = self.node, self.node.world
        world.record(Delivered(world.now, node.incarnation, nodeid, world.intern(message)))
        if group != GROUP_SIMULATION:
            super().deliver(group, nodeid, message)

    def configuration(self, change: Configuration) -> None:
        world, incarnation = self.node.world, self.node.incarnation
        # record these as sent in the old ring, as the base class is about to send them
        self.outgoing.submit_held()
        if change.transitional:
            world.record(Transitional(world.now, incarnation, change.ring_id, change.members))
        else:
            world.record(
                Regular(world.now, incarnation, change.ring_id, change.members, change.left, change.joined)
            )
            self.hold("leaving")
            self._installed, self._verdict = change.ring_id, None
            self._reached(synchronised=False)
        super().configuration(change)

    def reconfigure(self, new: Reconfiguration) -> None:
        super().reconfigure(new)
        world = self.node.world
        world.record(Reconfigured(world.now, self.node.incarnation, new.settings.token))
        self.node.reconfigured()

    def on_synchronised(self) -> None:
        self.node.world.record(Synchronised(self.node.world.now, self.node.incarnation, self._installed))
        self.node.synchronised_since = self.node.world.now
        super().on_synchronised()
        quorum = self.services.get(Quorum.id)
        if isinstance(quorum, Quorum):
            world, incarnation = self.node.world, self.node.incarnation
            waits = self.options.quorum.wait_for_all
            self._record_verdict(
                QuorumState(world.now, incarnation, self._installed, quorum.members, quorum.quorate, waits)
            )
        self._reached(synchronised=True)
        if any(service.is_absent for service in self.services.values()):
            world.history.loading.add((incarnation, self._installed))
        self.hold("in step")

    def decide_quorum(self, quorate: bool) -> None:
        if self._verdict is not None and self._verdict.quorate != quorate:
            self._record_verdict(self._verdict._replace(at=self.node.world.now, quorate=quorate))
        super().decide_quorum(quorate)

    def _record_verdict(self, verdict: QuorumState) -> None:
        self._verdict = verdict
        self.node.world.record(verdict)

    def hold(self, moment: str) -> None:
        """Record a snapshot of each service that this run's clients use, and at rest of the ledger."""
        if "amf" in self.node.world.services:
            self.check_invariants()
        snapshots = {service: take_snapshot(self, service) for service in self.node.world.services}
        ledger = self.services.get(Ledger.id)
        if moment == "rest" and isinstance(ledger, Ledger) and ledger.has_provider:
            snapshots[LEDGER] = snapshot_of(ledger)
        for service, held in snapshots.items():
            if held is not None:
                record = Snapshot(0.0, self.node.incarnation, service, moment, self._installed, held)
                self.emit(Event(Notebook.id, (record,)))  # type: ignore[arg-type]

    def prepare_leave(self, now: float) -> bool:
        """Prepare to leave, and also wait if the plan makes this node's services slow to stop."""
        return super().prepare_leave(now) or self.node.programs_stopping

    def advance_exit(self, stage: Stage, now: float) -> None:
        """Record the time from which the node's workers hold no jobs."""
        if stage is Stage.RETURNING and "msg" in self.node.world.services:
            record = Snapshot(0.0, self.node.incarnation, RETURNING, "exit", self._installed, None)
            self.emit(Event(Notebook.id, (record,)))  # type: ignore[arg-type]
        super().advance_exit(stage, now)

    def exit_waits(self, stage: Stage) -> list[ExitWait]:
        waits = super().exit_waits(stage)
        if stage is Stage.STOPPING and self.node.programs_stopping:
            waits.append(ExitWait(Reason.SERVICES))
        return waits

    @property
    def stop_scale(self) -> float:
        return self.node.stop_scale

    def _reached(self, *, synchronised: bool) -> None:
        # Emitted as an event, so that it is ordered with the clients' events.
        reached = Reached(0.0, self.node.incarnation, self._installed, synchronised)
        self.emit_event(Event(Notebook.id, (reached,)))  # type: ignore[arg-type]
