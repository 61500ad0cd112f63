"""A simulated node: the executive that runs in production, its disk, and the programs on it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import cast

from aisexec.diagnostics._timing import Timing
from aisexec.node.effects import ReadConfiguration, Shutdown, WriteJournal
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.durable.engine import Durable
from aisexec.services.links import Links
from aisexec.services.options import ConfigResult, Reconfiguration
from aisexec.services.programs import ProgramEvent
from aisexec.services.reload import Reload
from aisexec.sim.cluster._process import Process
from aisexec.sim.cluster._virtual import Virtual, VirtualTransport
from aisexec.sim.cluster.clients import Clients
from aisexec.sim.cluster.disk import Disk
from aisexec.sim.cluster.history import (
    Ended,
    Heard,
    Life,
    Sizes,
    Started,
    Stored,
)
from aisexec.sim.cluster.machine import SimulatedMachine
from aisexec.sim.cluster.programs import SimulatedPrograms
from aisexec.sim.cluster.sizes import sizes
from aisexec.sim.cluster.token_watch import TokenWatch
from aisexec.sim.cluster.watched import GROUP_SIMULATION, Notebook, WatchedExecutive
from aisexec.sim.cluster.world import World
from aisexec.sim.programs.device import QuorumDevice
from aisexec.sim.programs.program import Program
from aisexec.totem.core import State
from aisexec.totem.settings import Settings
from aisexec.totem.types import Log, StoreRingId
from aisexec.turn.runner import Runner
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Handler, Server

SOCKET_FRAMES_MAX = 2000
"""Frames that wait in the sockets of a node; the kernel drops what comes then."""

NOTICED_AFTER = 0.001
"""Seconds until the loop sees that its disk is done, unless the token comes before."""

READING_TIME = 0.02
"""Seconds that it takes to read and check a configuration file."""

SCALED = ("token", "token_retransmit", "hold", "join", "consensus", "merge", "downcheck", "max_network_delay")
"""Timeouts that a changed configuration has other values of."""

DEVICE_PID = 1
"""Of the quorum device."""

PROGRAMS_END_TIMEOUT = 10.0
"""Seconds that a node waits for its programs when it leaves: fewer than real ones, so that runs end."""


class NoGarbage:
    """Nobody collects it here."""

    def token_passed(self) -> None: ...


class Node:
    """One node over all its lives."""

    def __init__(
        self,
        world: World,
        nodeid: int,
        settings: Settings,
        options: ExecutiveOptions,
        clock: tuple[float, float],
    ) -> None:
        """clock: what it shows at the network's time 0, and how many seconds it counts in one."""
        self.world = world
        self.nodeid = nodeid
        self.settings = settings
        self.file: Settings | None = settings
        """What its configuration file says; None: it is broken."""
        self._planned = settings
        self.options = options
        self.links: Links | None = None
        """Of a transport that tells of them."""
        self.life: Life = (nodeid, -1)
        self.up = False
        self.powered = True
        self.paused = False
        self._paused_at = 0.0
        self.clients = Clients(self)
        self.executive: WatchedExecutive
        self.process: Process
        self.runner: Runner
        self._clock = self._offset, self._rate = clock
        self.machine = SimulatedMachine(nodeid, self._offset)
        self.machine.programs = self.programs_held = SimulatedPrograms(self)
        self.disk = self._new_disk()
        self.leaving = False
        """It was told to stop, and does so in good order."""
        self.programs_end_timeout = PROGRAMS_END_TIMEOUT
        self._starts_again = False
        self.in_step_since = 0.0
        self._lingers_until = 0.0

    def _new_disk(self) -> Disk:
        disk = Disk(self.world, f"{self.world.seed} {self.nodeid} {self.life[1]}")
        self.machine.disk = disk
        return disk

    # Its clock.

    @property
    def now(self) -> float:
        """The network's."""
        return self.world.now

    def later(self, delay: float, action: Callable[[], None]) -> None:
        """By the network's clock, unless this life is over by then."""
        life = self.life

        def act() -> None:
            if self.up and self.life == life:
                action()

        self.world.later(delay, act)

    def local(self, at: float) -> float:
        """The network's time on our clock."""
        return self._offset + at * self._rate

    def common(self, at: float) -> float:
        """Our time on the network's clock."""
        return (at - self._offset) / self._rate

    # Life and death.

    def start(self) -> None:
        """Begin a life; nothing happens if it is up, unless it is about to stop."""
        if self.up:
            self._starts_again = self.leaving
            return
        self.life = (self.nodeid, self.life[1] + 1)
        self.up, self.paused, self.powered = True, False, True
        self.leaving = self._starts_again = False
        self.clients.node_starts()
        self.settings = self.file or self.settings  # who starts a node sees to its file
        self.world.record(Started(self.world.now, self.life, self.disk.ring_seq, self.settings.token))
        if not self.disk.ring_seq:
            self._store_ring_seq(self.world.begin_ring_seq())
        self.executive = WatchedExecutive(self, self.settings, self.disk.ring_seq, self.options)
        self._token_watch = TokenWatch(self.world, self.life, self.executive.totem.core)
        self._make_process()
        self.programs_held.executive_started()
        self.process.do(self.runner.start)
        self._start_device()

    def _make_process(self) -> None:
        process = Process(self.world, self._clock, self._receive)
        self.environment = environment = Virtual(process)
        self._written_beside: list[str | None] = []

        def make_server(handler: Handler) -> Server:
            return Server(
                process,
                self.executive.served,
                handler,
                log=lambda priority, text: self._log("MAIN", priority, text),
                clock=process.now,
                make_poll=process.sockets.make_poll,
            )

        self.process = process
        self.runner = Runner(
            self.executive,
            VirtualTransport(self.world, self.nodeid, process, self.opened, self._receive, self._token_left),
            environment,
            process,
            make_server,
            Timing(float, process.now, float),
            NoGarbage(),
            self,
        )
        self.runner.server.watch()
        notebook = Notebook(self.world, self.clients.behind)
        self.runner.server.connections[Notebook.id] = cast("Connection", notebook)

    def _receive(self) -> None:
        self.runner.network_ready()

    def _token_left(self, waited: float) -> None:
        if not self.paused:
            self._token_watch.left(waited)

    def opened(self, frames: Sequence[tuple[bytes, str]]) -> list[tuple[bytes, str]]:
        """What has come from the network, as frames."""
        return list(frames)

    def leave(self, lingering: float = 0.0) -> None:
        """Stop as the daemon does it; what it has started takes `lingering` seconds to end."""
        if not self.up or self.leaving:
            return
        self.leaving = True

        def leave() -> None:
            self._lingers_until = self.world.now + lingering
            self.runner.leave(lambda: self._end("leave"), self.programs_end_timeout)

        self.process.do(leave)

    @property
    def programs_linger(self) -> bool:
        """What it has started has not ended yet."""
        return self.world.now < self._lingers_until

    def end(self, how: str) -> None:
        """At once: "crash", or "lost" with its disk."""
        if not self.up:
            return
        if how == "lost":
            self.disk = self._new_disk()
            self.world.history.disks_lost.add(self.nodeid)
        self._end(how)

    def _end(self, how: str) -> None:
        self.executive.tell_maintenance()  # its last message may have ended it
        self.up = False
        self.process.end()
        self.programs_held.executive_ended(how)
        self.clients.node_ends()
        self.world.record(Ended(self.world.now, self.life, how))
        if self._starts_again:
            self.start()

    def power_off(self) -> None:
        """Somebody switches the whole machine off."""
        self.powered = self._starts_again = False
        self.end("crash")
        self.disk.lose_power()
        self.programs_held.executive_ended("lost")
        self.world.record(Heard(self.world.now, self.life, 0, "off", ()))

    def power_on(self) -> None:
        """It boots, and starts the executive."""
        if not self.powered:
            self.start()

    def pause(self) -> None:
        """Stop running; the sockets go on filling."""
        if not self.paused:
            self.paused, self._paused_at = True, self.world.now
        if self.up:
            self.process.stand_still()

    def resume(self) -> None:
        """Run again."""
        if not self.paused:
            return
        self.paused = False
        self.world.history.stood_still.append((self._paused_at, self.world.now, self.nodeid))
        if self.up:
            self.process.resume()

    @property
    def turn(self) -> float:
        """Seconds between two looks at sockets and timers; 0 is at once."""
        return self.process.pace if self.up else 0.0

    @turn.setter
    def turn(self, seconds: float) -> None:
        if self.up:
            self.process.pace = seconds

    # What happens to it.

    def arrive(self, frame: bytes, sender: str) -> None:
        """A frame from the network."""
        if self.up and len(self.process.frames) < SOCKET_FRAMES_MAX:
            self.process.arrive(frame, sender)

    def submit(self, message: bytes, *, safe: bool) -> None:
        """Straight to Totem."""

        def submit() -> None:
            if self.serving:
                self.executive.totem.submit(GROUP_SIMULATION, [message], safe=safe)
                self.runner.carry_out()

        if self.serving:
            self.process.do(submit)

    def program_event(self, event: ProgramEvent, life: Life) -> None:
        """From the guard."""
        if self.up and life == self.life:
            self.process.do(lambda: self.runner.program_event(event))

    # Configuration.

    def configure(self, factor: float) -> None:
        """Write its file: the timeouts of the plan times `factor`, or for 0 what cannot be read."""
        if not factor:
            self.file = None
            return
        times = {name: getattr(self._planned, name) * factor for name in SCALED}
        self.file = replace(self._planned, **times)

    def read_options(self) -> ExecutiveOptions:
        """What its file says beside timeouts."""
        return self.options

    def reconfigured(self) -> None:
        """What it has read is in force."""

    def reload(self) -> None:
        """An operator tells it to reload the configuration of all nodes."""
        if not self.serving:
            return
        service, life = self.executive.services[Reload.id], self.life
        assert isinstance(service, Reload)
        service.request(lambda error: self.world.mark(life, "work", f"reload: {error.name}"))
        self.carry_out()

    def _have_read(self, serial: int) -> None:
        findings = ConfigResult(("corosync.conf:1: it is broken",), None)
        if self.file is not None:
            findings = ConfigResult((), Reconfiguration(self.file, self.read_options(), self.options.keys))
        self.executive.configuration_read(serial, findings, self.process.now())
        self.runner.carry_out()

    def _journal_written(self, life: Life, error: str | None) -> None:
        if self.up and self.life == life:
            self._written_beside = [error]
            self.environment.called_away = True
            self.later(NOTICED_AFTER, lambda: self.process.do(self.look_beside))

    def look_beside(self) -> None:
        """See Surroundings: the loop does it, or the token's next visit."""
        written, self._written_beside = self._written_beside, []
        self.environment.called_away = False
        for error in written:
            self.runner.journal_written(error)

    # Programs.

    def _start_device(self) -> None:
        """The quorum device beside it, if one is configured."""

        def beat() -> None:
            service = QuorumDevice.service
            self.clients.have_do(DEVICE_PID, service, lambda one: cast("QuorumDevice", one).beat())
            self.later(self.world.arbiter.BEAT, beat)

        if self.options.quorum.device is not None:
            self.clients.use(DEVICE_PID, QuorumDevice.service)
            beat()

    @property
    def serving(self) -> bool:
        """Clients would be let in and their multicasts taken."""
        return self.up and not self.paused and self.executive.ready and not self.executive.sync.running

    def heal(self) -> None:
        """All its faults, and those of its programs, are taken back."""
        self.disk.heal()
        self.turn = 0.0
        self.clients.heal()
        self.resume()
        self.carry_out()

    def hold(self, moment: str) -> None:
        """See WatchedExecutive.hold()."""

        def hold() -> None:
            self.executive.hold(moment)
            self.runner.carry_out()

        if self.up:
            self.process.do(hold)

    # Surroundings of its runner.

    def carry_out(self, effect: object = None) -> None:
        """An effect; without one, what somebody has changed from outside is to go on."""
        match effect:
            case None:
                if self.up:
                    self.process.do(self._go_on)
            case StoreRingId(seq):
                self._store_ring_seq(seq)
            case Log(subsystem, priority, text):
                self._log(subsystem, priority, text)
                self.clients.node_ready()
            case ReadConfiguration(serial):
                self.later(READING_TIME, lambda: self.process.do(lambda: self._have_read(serial)))
            case WriteJournal(step):
                self.disk.carry_out(step, partial(self._journal_written, self.life))
            case Shutdown(reason, _, _):
                self.world.mark(self.life, "fault", f"shut down: {reason}")

    def _go_on(self) -> None:
        self.runner.carry_out()
        self.clients.go_on()

    def report_membership(self, text: str) -> None:
        """See Surroundings."""

    def failed(self, error: Exception) -> None:
        """See Surroundings: the run is over."""
        raise error

    def _log(self, subsystem: str, priority: int, text: str) -> None:
        if self.world.traced and priority <= 7:
            self.world.mark(self.life, "log", f"{priority} [{subsystem}] {text}")

    def _store_ring_seq(self, seq: int) -> None:
        self.disk.ring_seq = seq
        self.world.record(Stored(self.world.now, self.life, seq))

    # For the judges.

    def in_step(self, members: tuple[int, ...]) -> bool:
        """Operational in a ring of these, synchronised, with nothing left to send or missing."""
        if not self.serving or self.leaving or self.executive.will_compare_files:
            return False
        core = self.executive.totem.core
        return (
            core.state is State.OPERATIONAL
            and core.memb == members
            and not (core.q_new or core.q_trans or self.executive.totem._packer.staged)
            and not core.regular_q.miss_count
            and not any(map(self._goes_on, self.clients.programs.values()))
        )

    def _goes_on(self, program: Program) -> bool:
        """It has something to do yet; a call may well wait for quorum, and there will be none."""
        # Calls that wait for nothing are answered soon, and votes are counted soon behind a synchronisation.
        for_long = self.world.now > max(self.in_step_since, program.awaited_since) + self.settings.token
        no_quorum = self.options.votequorum and not self.executive.quorate
        waits = program.awaited is not None and for_long and no_quorum
        if self.world.now > self.in_step_since + self.settings.token and self._waits_for_state(program):
            return False
        return program.tired or program.busy or (self.clients.has_more(program) and not waits)

    def _waits_for_state(self, program: Program) -> bool:
        """Durable state may be newer on nodes that are off."""
        durable = self.executive.services.get(Durable.id)
        return program.service in ("ckpt", "msg") and isinstance(durable, Durable) and durable.waits

    def position(self) -> tuple[object, int]:
        """Ring, and how far it has delivered."""
        core = self.executive.totem.core
        return core.ring_id, core.my_high_delivered

    def sizes(self) -> Sizes:
        """How full everything is that can grow."""
        return Sizes(self.world.now, self.life, sizes(self.executive))
