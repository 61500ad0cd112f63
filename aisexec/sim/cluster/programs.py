"""The guard of a simulated node, and the programs and addresses that it holds.

It lives beside the executive: when that dies or stops, the guard goes on, and ends everything in time.  The
next executive finds it, and what it has kept.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Set
from typing import Final, Protocol

from aisexec.services.amf.model import START_UNIT
from aisexec.services.amf.recovery import UNIT_DOES_NOT_RUN
from aisexec.services.programs import (
    UNKNOWN_STATUS,
    Addressed,
    Clean,
    Command,
    Ended,
    Held,
    Mount,
    Mounted,
    ProgramEvent,
    Ran,
    Resumed,
    Started,
    Stopped,
    Watched,
)
from aisexec.sim.cluster.agents import SimulatedAgents, is_agents
from aisexec.sim.cluster.history import Heard, Life, Record
from aisexec.sim.cluster.machine import SimulatedMachine
from aisexec.sim.cluster.outlets import Outlets

REACTION: Final = 0.005
"""Seconds from a request to what comes of it."""

MOMENT: Final = 1e-6
"""Seconds, less than between two events."""

ENDING: Final = 0.1
"""Seconds that it takes to end everything."""

RESTARTING: Final = 0.3
"""Seconds from the end of an executive to the start of the next one."""

KILLED: Final = -9

IN_MAINTENANCE: Final = "in maintenance"
"""How a component has ended that nobody was to end."""

HEARD_TIME: Final = 1.0
"""Seconds from when an executive knows of maintenance until it has finished what it was about to do."""

TAKES_PART: Final = "/bin/member"
"""What is started by this command becomes a program that registers as a component."""


class World(Protocol):
    """What is needed of the network."""

    now: float

    outlets: Outlets

    def record(self, record: Record) -> None: ...
    def later(self, delay: float, action: Callable[[], None]) -> None: ...


class Executive(Protocol):
    """What is needed of the one that runs, or ran last."""

    def tell_maintenance(self) -> None: ...


class Clients(Protocol):
    """The programs that are connected."""

    def launch(self, component: str) -> None:
        """One begins that takes part as this component."""

    def hang_up(self, component: str) -> None:
        """It has ended."""


class Node(Protocol):
    """What is needed of the node."""

    life: Life
    powered: bool
    machine: SimulatedMachine

    @property
    def executive(self) -> Executive: ...
    @property
    def world(self) -> World: ...
    def common(self, at: float) -> float: ...
    def program_event(self, event: ProgramEvent, life: Life) -> None: ...
    @property
    def clients(self) -> Clients: ...
    def carry_out(self) -> None: ...
    def start(self) -> None: ...
    def leave(self) -> None: ...
    def end(self, how: str) -> None: ...


class SimulatedPrograms:
    """See Programs.  Records "runs" and "ended" say of each component when it does something."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._held: dict[str, int] = {}
        """Numbers of the requests that have started components; 0: an address."""
        self._troubles: dict[tuple[str, str], float] = {}
        """What is wrong with a service, and until when."""
        self._until = self._told = float("-inf")
        """End of the lease, and what the executive has said of it, be the guard ready or not."""
        self._owner: Life | None = None
        self._agents = SimulatedAgents(self)
        self._kept: dict[str, Held] = {}
        """What may go on without an executive, as the next one hears of it, ..."""
        self._outlives = False
        """... if anything may."""
        self._leaves_running = False
        self.by_systemd: dict[str, bool] = {}
        """Units that were started at boot, and whether they can be ended."""
        self._unit_watches: dict[str, int] = {}
        """Numbers of the requests, by component."""
        self._units: set[str] = set()
        """Components that are units of systemd."""
        self._dead: dict[str, tuple[int, int]] = {}
        """Programs that have ended by themselves: number of the request, and status."""
        self._maintained_since: float | None = None
        """Nothing may be ended; None: it may."""
        self._ending_since: dict[str, float] = {}
        """By service: when the executive has begun with it, if nothing of it was started since."""
        self._by_force = False
        """What ends now nobody has decided."""

    @property
    def any(self) -> bool:
        """Something runs."""
        return bool(self._held)

    @property
    def is_off(self) -> bool:
        """The whole machine."""
        return not self._node.powered

    def runs(self, component: str) -> bool:
        """Or its address is here."""
        return component in self._held

    def by_agent(self, component: str) -> bool:
        """Has a resource agent started it?"""
        return component in self._agents.started

    # What the plan does.

    def trouble(self, what: str, service: str, seconds: float) -> None:
        """For so long its programs "fail" as soon as they are started, are "ill", or are "stuck" when they
        are to end."""
        self._troubles[what, service] = self._node.world.now + seconds

    def kill(self, service: str, step: str = "") -> None:
        """Its programs die, or the one of this step."""
        for component, number in list(self._held.items()):
            if _service(component) != service or f"safComp={step}" not in component:
                continue
            if number:
                self._died(component, number, KILLED)
            elif self.by_agent(component):
                self._record_end(component, "by itself")  # which its next monitor finds out
            elif component in self._units:
                self._record_end(component, "by itself")
                self._tell_of_unit(component)

    def _tell_of_unit(self, component: str) -> None:
        if component in self._unit_watches and component not in self._held:
            self._tell(Ended(self._unit_watches.pop(component), UNKNOWN_STATUS, "has ended"))

    def start_by_hand(self, component: str) -> None:
        """An operator does."""
        self._record_start(component, 0)

    def has(self, what: str, component: str) -> bool:
        """Is this wrong with its service now?"""
        return self._troubles.get((what, _service(component)), 0.0) > self._node.world.now

    def end(self, component: str, status: int) -> None:
        """The program of a component ends by itself, if it was started here."""
        if number := self._held.get(component):
            self._died(component, number, status)

    def spoil_outlets(self, how: str, seconds: float) -> None:
        """For so long fence commands fail, or lie: see Outlets."""
        outlets = self._node.world.outlets
        setattr(outlets, how, True)
        self._node.world.later(seconds, lambda: setattr(outlets, how, False))

    def see_maintenance(self, nodes: Set[int], *, heard: bool) -> None:
        """What the executive knows of it.  It begins when it is heard by whoever could take over."""
        held = not nodes.isdisjoint((0, self._node.life[0]))
        if held is (self._maintained_since is None) and (heard or not held):
            self._maintained_since = self._node.world.now if held else None

    def _may_end(self, component: str) -> bool:
        """Nobody works on the node, or its end had begun before."""
        self._node.executive.tell_maintenance()
        if self._maintained_since is None or self._by_force:
            return True
        begun = self._ending_since.get(_service(component), self._node.world.now)
        return begun < self._maintained_since + HEARD_TIME

    def _begin_to_end(self, component: str) -> None:
        self._ending_since.setdefault(_service(component), self._node.world.now)

    def later(self, seconds: float, action: Callable[[], None]) -> None:
        """A program of this life of the node goes on then."""
        life = self._node.life

        def act() -> None:
            if self._node.life == life:
                action()
                self._node.carry_out()

        self._node.world.later(seconds, act)

    def kill_guard(self) -> None:
        """The next one ends everything before it does something."""
        self._kept.clear()
        self._by_force = True
        if self._owner is not None:
            self._begin("its guard was killed")
        else:
            self._end_all()
            self._by_force = False

    # The executive comes and goes.

    def restart(self, how: str) -> None:
        """Of the executive, at once: "kill", or as somebody does it who upgrades it."""

        def restart() -> None:
            if how == "kill":
                self._node.end("crash")
                self._node.world.later(RESTARTING, self._node.start)
            else:
                self._node.machine.returns = True
                self._node.leave()
                self._node.start()

        self._node.world.later(0.0, restart)

    def executive_started(self) -> None:
        """It can ask for something when nothing of its former life is left but what is kept."""
        self._told = float("-inf")
        self._node.machine.returns = False
        self._begin("it begins")

    def _begin(self, why: str) -> None:
        life, self._owner = self._node.life, None

        def begin() -> None:
            if self._node.life != life or self._owner is not None:
                return
            self._owner = life
            if self._kept:
                self._resume()
                return
            self._end_all()
            self._by_force = False
            self._hold_until(self._told)
            self._tell(Clean(why))

        self._node.world.later(ENDING, begin)

    def _resume(self) -> None:
        """What has ended by itself is told behind it, once more if need be."""
        others = (Held(component, "", 0) for component in self._held.keys() - self._kept.keys())
        dead = [Ended(*self._dead[component], "") for component in self._kept if component in self._dead]
        self._tell(Resumed((*self._kept.values(), *sorted(others))))
        for event in dead:
            self._tell(event)

    def executive_ended(self, how: str) -> None:
        """As the record has it; "lost": the whole machine is gone."""
        self._owner = None
        self._unit_watches.clear()
        if how == "leave" and not self._leaves_running:
            self._outlives = False
        self._leaves_running = False
        if how == "lost" or not self._outlives:
            self._kept.clear()
        if how == "lost":
            self._by_force = True
            self._end_all()
            self._by_force, self._maintained_since = False, None
        else:
            self._node.world.later(ENDING / 2, self._end_orphans)

    def _end_orphans(self) -> None:
        if self._owner is None:
            self._end_all(self._kept)

    def _end_all(self, kept: Container[str] = ()) -> None:
        for component in reversed(list(self._held)):  # what uses a file system ends before it is unmounted
            if component not in kept:
                self._record_end(component)

    def _tell(self, event: ProgramEvent) -> None:
        if self._owner is not None:
            self._node.program_event(event, self._owner)

    def _soon(self, action: Callable[[], None]) -> None:
        life = self._owner

        def act() -> None:
            if life is not None and self._owner == life:
                action()

        self._node.world.later(REACTION, act)

    # See Programs.

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        if component.startswith("fence="):
            self._fence(number, command, timeout)
            return

        def run() -> None:
            if command.argv[:1] == ("systemctl",) and (
                asked := self._ask_systemd(component, command.argv)
            ) is not None:
                self._tell(Ran(number, *asked))
                return
            if is_agents(command):
                status, output = self._agents.act(component, command)
                self._tell(Ran(number, status, False, output))
                return
            if command.keeps or command.last:
                self._record_start(component, 0)
            if command.argv[:2] == START_UNIT:
                self._units.add(component)
            self._tell(Ran(number, 1 if self.has("ill", component) else 0, False, ""))

        self._soon(run)

    def _ask_systemd(self, component: str, argv: tuple[str, ...]) -> tuple[int, bool, str] | None:
        """Whether something runs, or of what it has started by itself; None: that is not concerned."""
        if argv[1] == "is-active":
            return 0 if component in self._held else UNIT_DOES_NOT_RUN[0], False, ""
        if argv[1] == "show":
            states = ("active" if name in self.by_systemd else "inactive" for name in argv[4:])
            return 0, False, "\n\n".join(states)
        if argv[1] == "stop" and argv[-1] in self.by_systemd:
            if not self.by_systemd[argv[-1]]:
                return 1, False, "it does not end"
            del self.by_systemd[argv[-1]]
            return 0, False, ""
        return None

    def _fence(self, number: int, command: Command, timeout: float) -> None:
        outlets, life = self._node.world.outlets, self._owner
        late = outlets.delay >= timeout

        def switch() -> None:
            if life is not None and self._owner == life:
                self._tell(Ran(number, KILLED if late else outlets.switch(command), late, ""))

        self._node.world.later(min(outlets.delay, timeout), switch)

    def start(self, number: int, component: str, command: Command) -> None:
        def start() -> None:
            self._record_start(component, number)
            self._tell(Started(number, ""))
            if command.argv[0] == TAKES_PART and component in self._held:
                self._node.clients.launch(component)
            if self.has("fail", component):
                self._died(component, number, 1)

        self._soon(start)

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        self._begin_to_end(component)

        def stop() -> None:
            if self.has("stuck", component):
                self._tell(Stopped(number, "it does not end"))
                return
            self._record_end(component)
            self._tell(Stopped(number, ""))

        self._soon(stop)

    def watch(self, number: int, component: str, pid: int, depth: int) -> None: ...

    def unwatch(self, number: int) -> None:
        watches = self._unit_watches.items()
        self._unit_watches = {component: other for component, other in watches if other != number}

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        def watched() -> None:
            self._unit_watches[component] = number
            self._tell(Watched(number, ""))
            self._tell_of_unit(component)

        self._soon(watched)

    def add_address(self, number: int, component: str, address: str, device: str) -> None:
        def add() -> None:
            self._record_start(component, 0)
            self._tell(Addressed(number, ""))

        self._soon(add)

    def remove_address(self, number: int, component: str, address: str) -> None:
        self._begin_to_end(component)

        def remove() -> None:
            self._record_end(component)
            self._tell(Addressed(number, ""))

        self._soon(remove)

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        def mounted() -> None:
            self._record_start(component, 0)
            self._tell(Mounted(number, ""))

        self._soon(mounted)

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        self._begin_to_end(component)

        def unmounted() -> None:
            if self.has("busy", component):
                self._tell(Mounted(number, f"{directory} is used by bash"))
                return
            self._record_end(component)
            self._tell(Mounted(number, ""))

        self._soon(unmounted)

    def announce(self) -> None: ...

    def keep(self, component: str, key: str) -> None:
        if self._owner is not None:
            number = self._held.get(component, self._dead.get(component, (0, 0))[0])
            self._kept[component] = Held(component, key, number)
            if not key:
                self._begin_to_end(component)  # other replicas may have to be told first
                del self._kept[component]

    def leave_running(self) -> None:
        self._leaves_running = True

    def lease(self, until: float, *, outlives: bool = False) -> None:
        self._told, self._outlives = self._node.common(until), outlives
        if self._owner is not None:
            self._hold_until(self._told)

    def _hold_until(self, until: float) -> None:
        self._until = until
        self._node.world.later(max(0.0, until - self._node.world.now), lambda: self._lease_over(until))

    def _lease_over(self, until: float) -> None:
        if until == self._until and (self._held or self._kept):
            self._kept.clear()
            self._end_all()
            self._tell(Clean("the lease is over"))

    # What happens to components.

    def begin(self, component: str) -> None:
        """An agent has started it."""
        self._record_start(component, 0)
        if component in self._held:
            self._node.clients.launch(component)

    def talk(self, component: str) -> None:
        """With an executive that may have forgotten what was said."""
        self._node.clients.launch(component)

    def note(self, what: str, component: str) -> None:
        """Its agent does something else."""
        self._record(what, component)

    def _record_start(self, component: str, number: int) -> None:
        if self._until <= self._node.world.now:
            self._kept.clear()
            self._tell(Clean("the lease is over"))
            return
        self._held[component] = number
        self._dead.pop(component, None)
        service, asked = _service(component), self._node.world.now - REACTION
        if self._ending_since.get(service, asked) < asked - MOMENT:  # else it ends as it begins
            del self._ending_since[service]
        self._record("runs", component)

    def _record_end(self, component: str, *how: str) -> None:
        if self._held.pop(component, None) is not None:
            if not how and not self._may_end(component):
                how = (IN_MAINTENANCE,)
            self._agents.ended(component)
            self._record("ended", component, *how)
            self._node.clients.hang_up(component)

    def _died(self, component: str, number: int, status: int) -> None:
        self._record_end(component, "by itself")
        self._dead[component] = number, status
        self._tell(Ended(number, status, ""))

    def _record(self, what: str, component: str, *how: str) -> None:
        node = self._node
        node.world.record(Heard(node.world.now, node.life, 0, what, (component, *how)))


def _service(component: str) -> str:
    """The application is the last part of its name."""
    return component.rpartition("=")[2]
