"""A simulated node: the production executive, a disk and client programs."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from math import inf
from typing import cast

from aisexec import icmap
from aisexec.config.types.options import ConfigResult, FileTask, Reconfiguration
from aisexec.diagnostics._timing import Timing
from aisexec.node.effects import NodesLearned, ReadConfiguration, Shutdown, WriteJournal
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.base.links import Links
from aisexec.services.base.machine import DiskAge, Pace
from aisexec.services.base.programs import ProgramEvent
from aisexec.services.configuration.reload import Reload
from aisexec.services.corosync.watchdog.engine import SELF_FENCE_KEY
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.settings import Settings
from aisexec.totem.types import Log, StoreRingId
from aisexec.turn.runner import Runner
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Handler, Server
from aisexec_ipc.state_keys import AWAITED_KEY, CATCHING_UP_KEY, COPYING, FORCE_RESUME_KEY
from aisexec_tools.sim.cluster._process import Process
from aisexec_tools.sim.cluster._virtual import Virtual, VirtualTransport
from aisexec_tools.sim.cluster.clients import Clients
from aisexec_tools.sim.cluster.config_files import ConfigFiles
from aisexec_tools.sim.cluster.database import Database
from aisexec_tools.sim.cluster.disk import Disk
from aisexec_tools.sim.cluster.electing_agent import ElectingAgent
from aisexec_tools.sim.cluster.history import (
    Ended,
    Incarnation,
    Notified,
    Started,
)
from aisexec_tools.sim.cluster.machine import SimulatedMachine
from aisexec_tools.sim.cluster.position_queries import PositionQueries
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.cluster.redis_agent import RedisAgent
from aisexec_tools.sim.cluster.releases import (
    CorosyncExecutive,
    PreviousExecutive,
    corosync_services,
    own_files,
)
from aisexec_tools.sim.cluster.shutdowns import (
    SHUTDOWNS,
    MayLeaveServices,
    Member,
    TookQuorum,
    may_leave_services,
    observe_exit,
    stoppable_components,
    takes_quorum,
)
from aisexec_tools.sim.cluster.slow_sync import SlowSync
from aisexec_tools.sim.cluster.sockets import JOURNAL
from aisexec_tools.sim.cluster.state_files import RingIdFile, mark_new_disk
from aisexec_tools.sim.cluster.token_watch import TokenWatch
from aisexec_tools.sim.cluster.watchdog import BOOT_TIME, SimulatedWatchdog
from aisexec_tools.sim.cluster.watched import GROUP_SIMULATION, Notebook, WatchedExecutive
from aisexec_tools.sim.cluster.world import World
from aisexec_tools.sim.edits.observations import Restart
from aisexec_tools.sim.programs.device import QuorumDevice

SOCKET_FRAMES_MAX = 2000
"""The capacity of a node's sockets, in frames. Further frames are dropped."""

NOTICED_AFTER = 0.001
"""Seconds until the event loop notices a completed disk write, unless the token arrives first."""

READING_TIME = 0.02
"""Seconds needed to read and validate a configuration file."""

DEVICE_PID = 1
"""The pid of the quorum device."""

STOP_SCALE = 1 / 6
"""A leaving node waits for its programs by production's rules, but only for this fraction of each time."""


class NoCollector:
    """A no-op replacement for the daemon's garbage collection scheduler."""

    def token_passed(self) -> None: ...


class Node:
    """One simulated node, across all its incarnations."""

    def __init__(
        self,
        world: World,
        nodeid: int,
        settings: Settings,
        options: ExecutiveOptions,
        clock: tuple[float, float],
    ) -> None:
        """Create a stopped node whose `clock` is (reading at simulator time 0, rate)."""
        self.world = world
        self.nodeid = nodeid
        self.settings = settings
        self.options = replace(options, learned={nodeid: f"node{nodeid}"}) if options.unlisted else options
        self._learned: Mapping[int, str] = {}
        self.peers: Mapping[int, Node] = {}
        """All nodes of the simulated network."""
        self.config_files = ConfigFiles(settings)
        self.is_corosync = False
        self.is_previous_release = False
        """True if the node announces the previous release from its next start."""
        self.uses_own_file = False
        """True if the node takes no part in agreeing on amf.conf. It must be the same on all nodes."""
        self._ring_id_file = RingIdFile(world)
        self.links: Links | None = None
        """The link status, if the transport provides one."""
        self.incarnation: Incarnation = (nodeid, -1)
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
        self.machine.programs = self.guard = SimulatedPrograms(self)
        self.databases: dict[tuple[str, str], Database] = {}
        """The servers of MariaDB and Redis, by their agent's name and its parameter `port`."""
        self.electing = ElectingAgent(self)
        self.redis = RedisAgent(self)
        PositionQueries(self)
        self.disk = self._new_disk()
        self._watchdog = SimulatedWatchdog(lambda *timer: world.later(*timer), self._reset)
        self.has_watchdog = True
        self.slow_sync = SlowSync(lambda: world.now)
        self._boots_at = -inf
        self.leaving = False
        """True while the node is shutting down cleanly."""
        self.stop_scale = STOP_SCALE
        """With 1, the node waits for as long as in production."""
        self._starts_again = self._waits_for_journal = False
        self._away: float | None = None
        self.synchronised_since = 0.0
        self._lingers_until = 0.0
        self.owes_snapshot = False
        """True while `hold` waits for the daemon, which is blocked in the middle of a turn."""

    def _new_disk(self) -> Disk:
        disk = Disk(self.world, f"{self.world.seed} {self.nodeid} {self.incarnation[1]}")
        self.machine.disk = disk
        return disk

    # Clock.

    @property
    def now(self) -> float:
        """The simulator's time."""
        return self.world.now

    def later(self, delay: float, action: Callable[[], None]) -> None:
        """Schedule an action on the simulator's clock. It is skipped if this incarnation has ended by then.
        """
        incarnation = self.incarnation

        def act() -> None:
            if self.up and self.incarnation == incarnation:
                action()

        self.world.later(delay, act)

    def local(self, at: float) -> float:
        """Convert simulator time to the node's clock."""
        return self._offset + at * self._rate

    def common(self, at: float) -> float:
        """Convert the node's clock to simulator time."""
        return (at - self._offset) / self._rate

    # Starting and stopping.

    def start(self) -> None:
        """Start a new incarnation. A running node is unaffected; a leaving node restarts once it has stopped.
        """
        if self.up:
            self._starts_again = self.leaving
            return
        self.resume()
        self.incarnation = (self.nodeid, self.incarnation[1] + 1)
        self.up, self.paused, self.powered = True, False, True
        self.leaving = self._starts_again = False
        self._learned = {}
        self.clients.on_node_start()
        self.settings = self.config_files.settings or self.settings  # an operator would fix an invalid file
        self.world.record(Started(self.world.now, self.incarnation, self.disk.ring_seq, self.settings.token))
        has_ledger = self.options.votequorum and not self.is_corosync
        age = mark_new_disk(self.disk) if has_ledger else DiskAge()
        self.machine.has_new_disk, self.machine.is_first_start = age
        self.disk.sync_files()
        self._ring_id_file.load(self.disk, self.incarnation, may_skip=self.options.quorum.device is None)
        self_fences = self.options.keys.get(SELF_FENCE_KEY) == icmap.text("yes") and not self.is_corosync
        self.machine.watchdog = self._watchdog if self_fences and self.has_watchdog else None
        aisexec = PreviousExecutive if self.is_previous_release else WatchedExecutive
        kind = CorosyncExecutive if self.is_corosync else aisexec
        files = own_files() if self.uses_own_file else nullcontext()
        self.guard.on_executive_started()
        with corosync_services() if self.is_corosync else files:
            self.executive = kind(self, self.settings, self.disk.ring_seq, self.options)
        self.slow_sync.watch(self.executive.services.values())
        self._token_watch = TokenWatch(self.world, self.incarnation, self.executive.totem.core)
        self.executive.map.track(FORCE_RESUME_KEY, self._on_go_on)
        self.world.sample_disks()
        self._make_process()
        self.process.do(self.runner.start)
        self._start_device()

    def _make_process(self) -> None:
        process = Process(self.world, self._clock, self._receive)
        self.environment = environment = Virtual(process)
        self._journal_results: list[str | None] = []

        def make_server(handler: Handler) -> Server:
            return Server(
                process,
                list(self.executive.connections.by_socket),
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
            NoCollector(),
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

    def has_address_of(self, nodeid: int) -> bool:
        """Return True if the transport can send to a node: it is in the nodelist, or has been learned."""
        return not self.options.unlisted or self._learned.get(nodeid) == f"node{nodeid}"

    def opened(self, frames: Sequence[tuple[bytes, str]]) -> list[tuple[bytes, str]]:
        """Unwrap received datagrams into frames. Subclasses authenticate or reassemble them."""
        return list(frames)

    def leave(self, lingering: float = 0.0) -> None:
        """Shut down cleanly. The node's programs take `lingering` seconds to stop."""
        if not self.up or self.leaving:
            return
        self.leaving = True
        self._on_device_stop_job()

        def leave() -> None:
            self._lingers_until = self.world.now + lingering
            self.runner.leave(partial(self._on_left, self.local(self.now)))

        self.process.do(leave)

    def _on_left(self, asked_at: float) -> None:
        own = self.executive
        peers = (self.peers[nodeid] for nodeid in own.totem.members if nodeid in self.peers)
        members = [Member(one.executive, one.guard, one._device, one.serving, one.leaving) for one in peers]
        waited = self.process.now() - asked_at
        # The daemon can only go by what it knew when it was told to leave.
        known_at = self.common(asked_at) - self.settings.token
        for observation in observe_exit(own, members, waited, known_at):
            own.record_sample(SHUTDOWNS, observation)
        self._end("leave")

    def restart(self, away: float) -> None:
        """Restart a running daemon cleanly. The next one starts `away` seconds after its exit."""
        if self.up and not self.leaving:
            self.machine.is_restarting, self._away = True, away
            self.world.history.edits.restarts.append(Restart(self.world.now, self.nodeid, self.members))
            self.leave()

    @property
    def programs_stopping(self) -> bool:
        """True while the node's programs are still stopping."""
        return self.world.now < self._lingers_until

    def end(self, how: str) -> None:
        """Kill the node. `how` is "crash", or "lost" if its disk is lost too."""
        if not self.up:
            return
        if how == "lost":
            self.world.sample_disks()
            self.disk = self._new_disk()
            self.world.history.disks_lost.add(self.nodeid)
        self._end(how)

    def _end(self, how: str) -> None:
        self.executive.update_maintenance()  # the last delivered message may have ended maintenance
        if how == "leave" and may_leave_services(self.executive, self.guard):
            self.executive.record_sample(SHUTDOWNS, MayLeaveServices())
        if how == "lost" or (how == "leave" and self._watchdog.may_disarm()):
            self._watchdog.disarm()
        self.up = False
        self.process.end()
        self.guard.on_executive_exited(how)
        self.clients.on_node_end()
        if self.powered and how != "lost":
            self.world.arbiter.disconnect(self.nodeid, self.world.now)
        self.world.record(Ended(self.world.now, self.incarnation, how))
        self.world.sample_disks()
        away, self._away, ended = self._away, None, self.incarnation

        def start() -> None:
            if self.powered and self.incarnation == ended:
                self.start()

        if self._starts_again:
            self.start()
        elif away is not None and how == "leave":
            self._boots_at = self.world.now + away  # a wait can delay the restart beyond the plan's end
            self.world.later(away, start)

    def power_off(self, ring_ids_lost: int = 0) -> None:
        """Cut the power of the whole machine. The ring id file may lose its last writes."""
        if self.powered and ring_ids_lost:
            self._ring_id_file.lose_writes(self.disk, self.incarnation, ring_ids_lost)
        self.powered = self._starts_again = False
        self._watchdog.disarm()
        self.end("crash")
        self.disk.lose_power()
        self.guard.on_executive_exited("lost")
        self.world.record(Notified(self.world.now, self.incarnation, 0, "off", ()))

    def _reset(self) -> None:
        """Reset the machine. The daemon starts again, unless the plan has stopped it."""
        self.world.mark(self.incarnation, "fault", "reset by its watchdog")
        was_up = self.up and not self.leaving
        self.power_off()
        if was_up:
            self._boots_at = self.world.now + BOOT_TIME
            self.world.later(BOOT_TIME, self.power_on)

    @property
    def may_be_reset(self) -> bool:
        """True while a failed stop or a starved watchdog may remove a node, and while it restarts."""
        if not self.up:
            return self.world.now <= self._boots_at
        return self._watchdog.is_starving or self.guard.has_failed_stop or self.executive.is_fencing_a_member

    def power_on(self) -> None:
        """Boot the machine and start the daemon."""
        if not self.powered:
            self.start()

    def pause(self) -> None:
        """Suspend the daemon. Frames accumulate in its sockets."""
        if not self.paused:
            self.paused, self._paused_at = True, self.world.now
        if self.up:
            self.process.suspend()

    def resume(self) -> None:
        if not self.paused:
            return
        self.paused = False
        self.world.history.pauses.append((self._paused_at, self.world.now, self.nodeid))
        if self.up:
            self.process.resume()

    @property
    def turn(self) -> float:
        """Seconds between two polls of sockets and timers; 0 means no delay."""
        return self.process.pace if self.up else 0.0

    @turn.setter
    def turn(self, seconds: float) -> None:
        if self.up:
            self.process.pace = seconds

    # Inputs.

    def arrive(self, frame: bytes, sender: str) -> None:
        """Queue a frame from the network, unless the node is down or its sockets are full."""
        if self.up and len(self.process.frames) < SOCKET_FRAMES_MAX:
            self.process.arrive(frame, sender)

    def submit(self, message: bytes, *, safe: bool) -> None:
        """Submit a message directly to Totem, bypassing the services."""

        def submit() -> None:
            if self.serving:
                self.executive.totem.submit(GROUP_SIMULATION, [message], safe=safe)
                self.runner.carry_out()

        if self.serving:
            self.process.do(submit)

    def program_event(self, event: ProgramEvent, incarnation: Incarnation) -> None:
        """Pass an event from the guard to the given incarnation, if it is still running."""

        def read() -> None:
            self.guard.on_read(event)
            self.runner.program_event(event)

        if self.up and incarnation == self.incarnation:
            self.process.do(read)

    # The operator's commands.

    @property
    def members(self) -> tuple[int, ...]:
        """The members of the daemon's ring."""
        return self.executive.totem.core.memb

    def confirm_off(self, nodeid: int) -> None:
        """Act as `aisctl node confirm-off` does, if that node is powered off and has left the ring."""
        is_off = self.world.programs(nodeid).is_off
        if is_off and self.serving and not self.is_corosync and nodeid not in self.members:
            cast("Ledger", self.executive.services[Ledger.id]).fences.confirm_off(nodeid)
            self.carry_out()

    def go_on(self) -> None:
        """Act as `aisctl state go-on` does, if durable state is waiting for nodes."""
        if self.serving and (awaited := self.executive.map.text(AWAITED_KEY)):
            self.executive.map.set(FORCE_RESUME_KEY, icmap.text(awaited))
            self.carry_out()

    def _on_go_on(self, change: icmap.Change) -> None:
        awaited = self.executive.map.text(AWAITED_KEY)
        if awaited and change.new == icmap.text(awaited):
            self.world.sample_disks(self.members)

    # Configuration.

    def read_options(self) -> ExecutiveOptions:
        """Return the options in the configuration file, other than the timeouts."""
        return self.options

    def reconfigured(self) -> None:
        """Hook that is called after a reloaded configuration has taken effect."""

    def reload(self) -> None:
        """Request a cluster-wide configuration reload on this node."""
        if not self.serving:
            return
        service, incarnation = self.executive.services[Reload.id], self.incarnation
        assert isinstance(service, Reload)
        service.request(lambda error: self.world.mark(incarnation, "work", f"reload: {error.name}"))
        self.carry_out()

    def _on_configuration_read(self, serial: int, task: FileTask | None) -> None:
        files = self.config_files
        if files.settings is None:
            findings = ConfigResult(("corosync.conf:1: simulated syntax error",), None)
        elif task is not None:
            findings, self.options = files.carry_out(task, files.settings, self.read_options())
        else:
            options = self.read_options()
            findings = ConfigResult((), Reconfiguration(files.settings, options, options.keys))
        self.executive.configuration_read(serial, findings, self.process.now())
        self.runner.carry_out()

    def _journal_written(self, incarnation: Incarnation, error: str | None) -> None:
        if self.up and self.incarnation == incarnation:
            self._journal_results = [error]
            self.environment.journal_done = self.process.sockets.journal_done = True
            if self._waits_for_journal:
                self.process.advance()
            self.later(NOTICED_AFTER, lambda: self.process.do(self.poll_journal))

    def journal_descriptor(self) -> int:
        """Return the descriptor on which a token visit is about to wait for the journal."""
        self._waits_for_journal = True
        return JOURNAL

    def poll_journal(self) -> None:
        """Report a completed journal write. The event loop or the next token visit calls this."""
        written, self._journal_results = self._journal_results, []
        self.environment.journal_done = self.process.sockets.journal_done = self._waits_for_journal = False
        for error in written:
            self.runner.journal_written(error)

    # Programs.

    def _start_device(self) -> None:
        """Start the node's quorum device, if one is configured."""

        def beat() -> None:
            service = QuorumDevice.service
            self.clients.run_on_program(
                DEVICE_PID, service, lambda device: cast("QuorumDevice", device).beat()
            )
            self.later(self.world.arbiter.BEAT, beat)

        if self.options.quorum.device is not None:
            self.clients.use(DEVICE_PID, QuorumDevice.service)
            beat()

    def _on_device_stop_job(self) -> None:
        """Stop the device first, as systemd does, unless its stop command ends the daemon before it."""
        job, device = "restart" if self.machine.is_restarting else "stop", self._device
        if device is None or job in device.outlasts:
            return
        own = self.executive
        if takes_quorum(own, set(own.totem.members), with_device=False):
            own.record_sample(SHUTDOWNS, TookQuorum(stoppable_components(own, self.guard)))
        self.clients.run_on_program(DEVICE_PID, device.service, lambda _: device.stop())

    @property
    def _device(self) -> QuorumDevice | None:
        device = self.clients.program(DEVICE_PID)
        return device if isinstance(device, QuorumDevice) else None

    @property
    def serving(self) -> bool:
        """True if the daemon would accept client connections and multicasts."""
        return self.up and not self.paused and self.executive.ready and not self.executive.sync.running

    def heal(self) -> None:
        """Remove the injected faults of the node and its clients."""
        self.disk.heal()
        self.machine.pace = Pace()
        self.slow_sync.heal()
        self.turn = 0.0
        self.clients.heal()
        self.resume()
        self.carry_out()

    def hold(self, moment: str) -> None:
        """Record snapshots of the node's services."""

        def hold() -> None:
            self.executive.hold(moment)
            self.runner.carry_out()
            self.owes_snapshot = False

        if self.up:
            self.owes_snapshot = True
            self.process.do(hold)

    # The runner's interface to the node.

    def carry_out(self, effect: object = None) -> None:
        """Execute an effect. Without an argument, process the effects of a change made from outside."""
        match effect:
            case None:
                if self.up:
                    self.process.do(self._advance)
            case StoreRingId(seq):
                self._ring_id_file.store(self.disk, self.incarnation, seq)
            case Log(subsystem, priority, text):
                self._log(subsystem, priority, text)
                self.clients.on_node_ready()
            case ReadConfiguration(serial, task):
                read = partial(self._on_configuration_read, serial, task)
                self.later(READING_TIME, lambda: self.process.do(read))
            case NodesLearned(addresses):
                self._learned = addresses
            case WriteJournal(step):
                if self.machine.pace != Pace() and self.executive.map.text(CATCHING_UP_KEY) == COPYING:
                    self.world.sample_disks()  # as if the power failed before each step of a slow catch-up
                self.disk.perform(step, partial(self._journal_written, self.incarnation))
            case Shutdown(reason, _, _):
                self.world.mark(self.incarnation, "fault", f"shut down: {reason}")

    def _advance(self) -> None:
        self.runner.carry_out()
        self.clients.advance()

    def report_membership(self, text: str) -> None:
        """Ignore the report: the simulator has no service manager to notify."""

    def failed(self, error: Exception) -> None:
        """Abort the run with the daemon's exception."""
        raise error

    def _log(self, subsystem: str, priority: int, text: str) -> None:
        if self.world.traced and priority <= 7:
            self.world.mark(self.incarnation, "log", f"{priority} [{subsystem}] {text}")
