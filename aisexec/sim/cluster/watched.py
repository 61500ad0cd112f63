"""The executive of a simulated node: that of production, and what it does is written down."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from aisexec.node.effects import Event
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.amf.engine import Amf
from aisexec.services.links import Links
from aisexec.services.options import Reconfiguration
from aisexec.services.quorum import Quorum
from aisexec.services.reload import Reload
from aisexec.sim.cluster.history import (
    Delivered,
    Held,
    Life,
    Reached,
    Reconfigured,
    Regular,
    Submitted,
    Synchronised,
    TakenBack,
    Transitional,
    Verdict,
)
from aisexec.sim.cluster.holdings import holdings
from aisexec.sim.cluster.machine import SimulatedMachine
from aisexec.sim.cluster.programs import SimulatedPrograms
from aisexec.sim.cluster.world import World
from aisexec.sim.services.registry import multicast_of
from aisexec.totem.settings import Settings
from aisexec.totem.types import Configuration, RingId

GROUP_SIMULATION = b"sim"
"""Messages of the workload that go to Totem without passing through a service."""


class Takers(Protocol):
    """The programs."""

    def taken(self, request: bytes) -> None:
        """The executive has taken this request."""


class WatchedNode(Protocol):
    """What is needed of the node."""

    nodeid: int
    life: Life
    links: Links | None
    machine: SimulatedMachine
    programs_held: SimulatedPrograms
    in_step_since: float

    @property
    def world(self) -> World: ...
    @property
    def programs_linger(self) -> bool: ...
    @property
    def clients(self) -> Takers: ...
    def reconfigured(self) -> None: ...


class NoBuffers:
    """Simulated programs do not use zero-copy buffers."""

    def open_buffer(self, client: int, path: str, size: int) -> None:
        raise FileNotFoundError(path)

    def read_buffer(self, client: int, cookie: int, offset: int, size: int) -> bytes:
        raise ValueError("no buffers here")

    def release_buffer(self, client: int, cookie: int) -> None:
        raise ValueError("no buffers here")


class Notebook:
    """Client 0 of each node: records that have a place among what programs are told."""

    id = 0
    service = ""

    def __init__(self, world: World, behind: Callable[[], tuple[int, ...]]) -> None:
        """behind: see Clients."""
        self._world = world
        self._behind = behind

    def event(self, record: Reached | Held) -> None:
        """Write it down."""
        if isinstance(record, Reached):
            record = record._replace(behind=self._behind())
        self._world.record(record._replace(at=self._world.now))


class WatchedExecutive(Executive):
    """Writes down what passes between Totem and what is above it."""

    def __init__(
        self, node: WatchedNode, settings: Settings, ring_seq: int, options: ExecutiveOptions
    ) -> None:
        super().__init__(settings, node.nodeid, ring_seq, options, NoBuffers(), node.machine, node.links)
        self.node = node
        self._installed = RingId(node.nodeid, ring_seq)
        """The last regular configuration's ring; Totem itself may be on its way to another."""
        self.multicasts.watch = self.dispatch.watch = self._delivered
        self.dispatch.asked = node.clients.taken
        self.admission.watch = self._admitted
        self._submit, self._take_back = self.totem.submit, self.totem.take_back
        self.totem.submit = self._watched_submit  # type: ignore[method-assign]
        self.totem.take_back = self._watched_take_back  # type: ignore[method-assign]
        failover = self.services.get(Amf.id)
        self._failover = failover if isinstance(failover, Amf) else None
        self._knew_orders = False
        """Then it knows that there are none any more, too: those of a part without quorum may not count."""

    def _watched_submit(
        self, group: bytes, parts: Sequence[bytes], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        taken = self._submit(group, parts, safe=safe, tentative=tentative)
        if taken:
            node, world = self.node, self.node.world
            message = world.intern(b"".join(parts))
            world.record(Submitted(world.now, node.life, message, safe, self.sync.running))
        return taken

    def _watched_take_back(self, group: bytes, parts: Sequence[bytes]) -> bool:
        done = self._take_back(group, parts)
        if done:
            node, world = self.node, self.node.world
            world.record(TakenBack(world.now, node.life, world.intern(b"".join(parts))))
        return done

    def _admitted(self, head: bytes, requests: list[bytes]) -> None:
        node, world = self.node, self.node.world
        for request in requests:
            message, safe = multicast_of(head, request)
            number = world.intern(message)
            world.record(Submitted(world.now, node.life, number, safe, self.sync.running))
            node.clients.taken(request)

    def client_request(self, client_id: int, message: bytes, now: float) -> None:
        """See Executive."""
        self.node.clients.taken(message)
        super().client_request(client_id, message, now)

    def _delivered(self, nodeid: int, message: bytes) -> None:
        node, world = self.node, self.node.world
        world.record(Delivered(world.now, node.life, nodeid, world.intern(message)))
        self.tell_maintenance()

    def tell_maintenance(self) -> None:
        """To the simulated guard: then it writes down what is ended all the same."""
        if self._failover is not None and not self._failover.takes_part:
            self.node.programs_held.see_maintenance(set(), heard=False)
        elif self._failover is not None and (self._knew_orders or self._failover.table.ordered_at):
            self._knew_orders = True
            heard = self._failover.table.decides and not self.sync.running
            self.node.programs_held.see_maintenance(self._failover.table.maintenance, heard=heard)

    @property
    def will_compare_files(self) -> bool:
        """It is about to ask for a new ring, as nodes have had different ones, or may get some."""
        reload = self.services.get(Reload.id)
        reloads = isinstance(reload, Reload) and reload.is_under_way
        return self._failover is not None and (reloads or self._failover.meeting.will_compare)

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        node, world = self.node, self.node.world
        world.record(Delivered(world.now, node.life, nodeid, world.intern(message)))
        if group != GROUP_SIMULATION:
            super().deliver(group, nodeid, message)

    def configuration(self, change: Configuration) -> None:
        world, life = self.node.world, self.node.life
        self._behind_barrier.submit()  # as is done first below: it was said before the ring broke
        if change.transitional:
            world.record(Transitional(world.now, life, change.ring_id, change.members))
        else:
            world.record(
                Regular(world.now, life, change.ring_id, change.members, change.left, change.joined)
            )
            self.hold("leaving")
            self._installed = change.ring_id
            self._reached(synchronised=False)
        super().configuration(change)

    def reconfigure(self, new: Reconfiguration) -> None:
        super().reconfigure(new)
        world = self.node.world
        world.record(Reconfigured(world.now, self.node.life, new.settings.token))
        self.node.reconfigured()

    def on_synchronised(self) -> None:
        self.node.world.record(Synchronised(self.node.world.now, self.node.life, self._installed))
        self.node.in_step_since = self.node.world.now
        super().on_synchronised()
        quorum = self.services.get(Quorum.id)
        if isinstance(quorum, Quorum):
            world, life = self.node.world, self.node.life
            waits = self.options.quorum.wait_for_all
            world.record(Verdict(world.now, life, self._installed, quorum.members, quorum.quorate, waits))
        self._reached(synchronised=True)
        self.hold("in step")

    def hold(self, moment: str) -> None:
        """Write down what the services hold that programs use in this run."""
        for service in self.node.world.services:
            held = holdings(self, service)
            if held is not None:
                record = Held(0.0, self.node.life, service, moment, self._installed, held)
                self.emit(Event(Notebook.id, (record,)))  # type: ignore[arg-type]

    def prepare_leave(self, now: float) -> bool:
        """See Executive; a plan may have programs of amf.conf that end slowly."""
        return super().prepare_leave(now) or self.node.programs_linger

    @property
    def is_stopping_processes(self) -> bool:
        """See Executive."""
        return self.node.programs_linger or super().is_stopping_processes

    def _reached(self, *, synchronised: bool) -> None:
        # In its place among the events.
        reached = Reached(0.0, self.node.life, self._installed, synchronised)
        self.emit_event(Event(Notebook.id, (reached,)))  # type: ignore[arg-type]
