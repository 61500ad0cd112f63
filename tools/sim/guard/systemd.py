"""A systemd that can stall, with its units, their triggers and their cgroups."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from math import inf
from typing import Final

from aisexec.services.failover.amf.drivers.systemd import parse_timeout
from aisexec_guard.core.unit_members import SHOW
from aisexec_guard.core.unit_names import full_name
from aisexec_tools.sim.guard.machine import Action, Machine, Thing
from aisexec_tools.sim.guard.processes import Group, Process

SLICE: Final = "system.slice"
RESTART_TIME: Final = 0.1
"""The default of RestartSec=."""
TIMER_ACCURACY: Final = 0.25
"""The seconds by which systemd's timeouts are late at most."""
EXTENSION_INTERVAL: Final = 15.0
"""A unit extends its timeout this often, and each time to twice as much, as MariaDB does."""
NOT_ACTIVE, NOT_INSTALLED = 3, 5
"""Exit statuses of systemctl."""


class Unit(Thing):
    """A unit. It belongs to the component that has started it last."""

    source = "/dev/disk"
    """What= of a mount unit."""
    start_time = stop_time = 0.0
    start_timeout = stop_timeout = ""
    """TimeoutStartUSec and TimeoutStopUSec as systemctl shows them. The fake enforces only the first."""
    extends_for: float | None = None
    """The seconds of its start in which the unit sends EXTEND_TIMEOUT_USEC. None means NotifyAccess=none."""
    began_at = 0.0
    """The time at which the latest start has begun."""
    start_deadline = inf
    result = "success"
    loaded_start_timeout = 0.0
    """The timeout that systemd has read from the drop-in, or 0."""
    kills = 0
    """The number of main processes that SIGKILL has ended."""
    crashes = 0
    """The number of coming starts after which the main process exits at once."""
    has_processes = True
    """False for a unit such as nfs-server, which only its ExecStop stops."""
    stop_command = ""
    """ExecStop=, of which nothing but `systemctl show` knows."""
    after: tuple[str, ...] = ()
    """After=, of which nothing but `systemctl show` knows."""
    restarts = False
    """True for Restart=always."""
    parts: tuple[str, ...] = ()
    """The units that this one only groups. Nothing but `systemctl show` knows of them."""
    triggers = ""
    """The unit that this socket, timer or path starts. A template stands for Accept=yes."""
    wants: tuple[str, ...] = ()
    """The units that start with this one."""
    requires: tuple[tuple[str, str], ...] = ()
    """The device and the directory of each mount that a start pulls in, as with RequiresMountsFor=."""
    can_stop = True
    state = "inactive"
    job = ""
    main: Process | None = None

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.has_processes = not name.endswith((".socket", ".timer", ".path", ".mount"))
        self.cgroup, self.group = f"/{SLICE}/{name}", Group()
        self.waiting: list[Callable[[int], object]] = []
        """The clients of the job, which get an exit status. A new job has a new list."""


class Systemd:
    """Interprets systemctl. Every unit is installed unless it is in `missing`."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.units: dict[str, Unit] = {}
        self.missing: set[str] = set()
        self.drop_ins: dict[str, str] = {}
        """The unit of each component that systemd must not restart."""
        self.needs: set[str] = set()
        """What the guard has ordered to outlive the daemon at a shutdown."""
        self._start_timeouts: dict[str, float] = {}
        """The timeouts in the drop-ins, by unit. They take effect at a reload."""
        self.on_stopped: Callable[[Unit], object] = lambda unit: None
        self.on_starting: Callable[[Unit], object] = lambda unit: None
        self._backlog: list[Action] = []

    def unit(self, name: str) -> Unit:
        name = full_name(name)
        if name not in self.units:
            self.units[name] = unit = Unit(name)
            unit.group.on_emptied = lambda: self._when_responsive(lambda: self._on_emptied(unit))
        return self.units[name]

    def processes_in(self, cgroups: Sequence[str]) -> list[Process]:
        """Return the processes in and below some cgroups, whose names may be patterns."""
        return [
            process
            for unit in self.units.values()
            if any(fnmatchcase(f"{unit.cgroup}/", f"{cgroup.rstrip('/')}/*") for cgroup in cgroups)
            for process in unit.group.processes
        ]

    def fire(self, name: str) -> None:
        """Let a socket get a connection, a timer elapse or a path change."""
        trigger = self.unit(name)

        def start() -> None:
            if trigger.state == "active":
                template = self.unit(trigger.triggers)
                unit = self.unit(template.name.replace("@.", f"@{len(self.units)}-client."))
                unit.stop_time = template.stop_time
                self.start(unit.name, trigger.component)

        self._when_responsive(start)

    def _expand(self, name: str) -> list[str]:
        return [known for known in self.units if fnmatchcase(known, name)] if "*" in name else [name]

    def stall(self, seconds: float) -> None:
        """Answer nothing for some time. Requests still take effect later, even if their clients have died."""
        self._machine.inject("stall", "", seconds)

    def _when_responsive(self, action: Action) -> None:
        self._backlog.append(action)
        if len(self._backlog) == 1:
            self._machine.after_fault("stall", "", self._catch_up)

    def _catch_up(self) -> None:
        while self._backlog:
            self._backlog[0]()
            del self._backlog[0]

    def power_off(self) -> None:
        self._backlog, self.drop_ins, self._start_timeouts = [], {}, {}
        self.needs.clear()
        for unit in self.units.values():
            unit.state, unit.job, unit.waiting, unit.main = "inactive", "", [], None
            unit.group.processes.clear()
            unit.loaded_start_timeout = 0.0

    # Drop-ins.

    def set_drop_in(self, component: str, name: str) -> None:
        if (before := self.drop_ins.get(component, "")) != name:
            self.drop_ins[component] = name
            self._start_timeouts.pop(before, None)
            self.reload()

    def set_start_timeout(self, component: str, seconds: float) -> None:
        name = self.drop_ins.get(component, "")
        if name and seconds:
            self._start_timeouts[name] = seconds
        elif self._start_timeouts.pop(name, 0.0):
            self.reload()

    def reset_drop_ins(self) -> None:
        self.drop_ins.clear()
        self._start_timeouts.clear()
        self.reload()

    def reload(self) -> None:
        """Read the drop-ins. Like the real systemd, this forgets how far units have extended their starts."""
        for unit in self.units.values():
            unit.loaded_start_timeout = self._start_timeouts.get(unit.name, 0.0)
            if unit.job == "start" and unit.extends_for is not None:
                self._set_start_deadline(unit, unit.began_at + _start_timeout(unit))

    # Commands.

    def systemctl(self, process: Process) -> None:
        """The program systemctl."""
        verb, *patterns = (word for word in process.argv[1:] if not word.startswith("--"))

        def execute() -> None:
            names = [name for pattern in patterns for name in self._expand(pattern)]
            if verb == "show":
                process.finish(0.0, 0, "\n\n".join(self._show(name, process) for name in names))
            elif verb == "is-active":
                process.finish(0.0, 0 if self.unit(names[0]).state == "active" else NOT_ACTIVE)
            elif names[0] in self.missing:
                process.finish(0.0, NOT_INSTALLED, f"Unit {names[0]} not found.")
            elif verb == "start":
                self.start(names[0], process.component, lambda status: process.finish(0.0, status))
            else:
                assert verb == "stop", process.argv
                self._stop_all(names, process)

        self._when_responsive(execute)

    def _stop_all(self, names: list[str], process: Process) -> None:
        statuses: list[int] = []

        def on_stopped(status: int) -> None:
            statuses.append(status)
            if len(statuses) == len(names):
                process.finish(0.0, max(statuses), "it does not end" * max(statuses))

        for name in names:
            self.stop(name, on_stopped)

    def kill_unit(self, process: Process) -> None:
        """The script KILL_UNIT. Each of its three commands needs the script to be alive."""
        name = process.argv[-1]

        def first() -> None:
            self.stop(name)
            process.after(0.0, lambda: self._when_responsive(second))

        def second() -> None:
            self.unit(name).group.kill()
            process.argv = "systemctl", "stop", name
            process.after(0.0, lambda: self.systemctl(process))

        self._when_responsive(first)

    def _show(self, name: str, process: Process) -> str:
        if name == "-.slice":
            return "Id=-.slice\nActiveState=active\nJob=\nSlice=\nControlGroup=/"
        unit = self.unit(name)
        # The guard asks so only for a unit that it takes over, and for the units related to that one.
        if tuple(process.argv[: len(SHOW)]) == SHOW and not process.component.startswith("copies="):
            self._adopt(unit, process.component)
        values = {
            "Id": unit.name,
            "ActiveState": unit.state,
            "LoadState": "not-found" if name in self.missing else "loaded",
            "Type": "simple" if unit.has_processes else "oneshot",
            "RemainAfterExit": "no" if unit.has_processes or not unit.name.endswith(".service") else "yes",
            "Triggers": unit.triggers,
            "TriggeredBy": " ".join(key for key, other in self.units.items() if other.triggers == unit.name),
            "Accept": "yes" if "@." in unit.triggers else "no",
            "SubState": "start" if unit.job == "start" else "other",
            "Result": "exit-code" if unit.state == "failed" else unit.result,
            "StateChangeTimestampMonotonic": str(round(1e6 * unit.began_at)),
            "InvocationID": str(unit.began_at),
            "After": " ".join(unit.after),
            "NotifyAccess": "none" if unit.extends_for is None else "main",
            "TimeoutStartUSec": unit.start_timeout,
            "TimeoutStopUSec": unit.stop_timeout,
            "ExecStart": f"{{ path=/bin/{'true' if unit.parts else 'server'} ; }}",
            "ExecStop": unit.stop_command and _shown_command(unit.stop_command),
            "ConsistsOf": " ".join(unit.parts),
            "Job": "7" if unit.job else "",
            "What": unit.source,
            "MainPID": "100" if unit.main else "0",
            "Slice": SLICE,
            "ControlGroup": unit.cgroup if unit.group.processes else "",
        }
        keys = ",".join(word.partition("=")[2] for word in process.argv if word.startswith("--property="))
        known = [key for key in keys.split(",") if key in values]
        is_bare = "--value" in process.argv
        return "\n".join(values[key] if is_bare else f"{key}={values[key]}" for key in known)

    def start_at_boot(self, name: str, *, can_stop: bool = True) -> Unit:
        """Start a unit outside cluster control, or only change whether it can be stopped."""
        self.start(name)
        self.unit(name).can_stop = can_stop
        return self.unit(name)

    def _adopt(self, unit: Unit, component: str) -> None:
        if not unit.component and unit.state == "active":
            for thing in (unit, *unit.group.processes):
                thing.component = component
            self._machine.hold(unit.main or unit)

    # Jobs.

    def start(self, name: str, component: str = "", done: Callable[[int], object] = id) -> None:
        """Start a unit for a component, or else as a bystander."""
        unit = self.unit(name)
        if unit.job == "stop":
            unit.waiting.append(lambda status: self.start(name, component, done))
        elif unit.job:
            unit.waiting.append(done)
        elif unit.state == "active":
            done(0)
        else:
            unit.component, unit.state, unit.job, unit.waiting = component, "activating", "start", [done]
            for wanted in unit.wants:
                self.start(wanted, component)
            if unit.has_processes:
                unit.main = main = Process(self._machine, unit.name, component, unit.group)
                main.stop_time = unit.stop_time
                main.on_exit.append(lambda status: self._when_responsive(lambda: self._on_exit(unit, main)))
            self.on_starting(unit)
            self._machine.hold(unit.main or unit)
            self._time_start(unit)
            self._finish_after(unit, unit.start_time, "active")
            if unit.crashes and unit.main:
                unit.crashes -= 1
                unit.main.finish(0.0, 1)

    def _time_start(self, unit: Unit) -> None:
        job = unit.waiting
        unit.result = "success"
        unit.began_at = self._machine.clock.now
        self._set_start_deadline(unit, unit.began_at + _start_timeout(unit))

        def extend() -> None:
            now = self._machine.clock.now
            if unit.waiting is job and now < unit.began_at + (unit.extends_for or 0.0):
                self._set_start_deadline(unit, max(unit.start_deadline, now + 2 * EXTENSION_INTERVAL))
                self._machine.later(EXTENSION_INTERVAL, extend)

        extend()

    def _set_start_deadline(self, unit: Unit, deadline: float) -> None:
        job = unit.waiting
        unit.start_deadline = deadline

        def time_out() -> None:
            if unit.waiting is job and unit.start_deadline == deadline:
                unit.waiting = []
                unit.result = "timeout"
                self.stop(unit.name, lambda status: [done(1) for done in job])

        if deadline < unit.began_at + unit.start_time:
            delay = max(0.0, deadline - self._machine.clock.now) + TIMER_ACCURACY
            self._machine.later(delay, lambda: self._when_responsive(time_out))

    def stop(self, name: str, done: Callable[[int], object] = id) -> None:
        unit = self.unit(name)
        if unit.job == "stop":
            unit.waiting.append(done)
        elif unit.state in ("inactive", "failed"):
            done(0)
        elif not unit.can_stop or self._is_busy_mount(unit):
            done(1)
        else:
            self._finish(unit, "deactivating", 1)  # this cancels a start
            unit.job, unit.waiting = "stop", [done]
            if not unit.group.processes:
                self._finish_after(unit, 0.0 if unit.has_processes else unit.stop_time, "inactive")
            for process in unit.group.processes[:]:
                process.terminate()

    def _is_busy_mount(self, unit: Unit) -> bool:
        return unit.name.endswith(".mount") and self._machine.fault_time("busy", unit.component) > 0

    def _finish_after(self, unit: Unit, seconds: float, state: str) -> None:
        job = unit.waiting

        def finish() -> None:
            if unit.waiting is job:
                self._finish(unit, state, 0)

        if seconds:
            self._machine.later(seconds, lambda: self._when_responsive(finish))
        else:
            finish()

    def _finish(self, unit: Unit, state: str, status: int) -> None:
        unit.state, unit.job, waiting, unit.waiting = state, "", unit.waiting, []
        if state in ("inactive", "failed"):
            self._machine.drop(unit)
            self.on_stopped(unit)
        for done in waiting:
            done(status)

    def _on_exit(self, unit: Unit, main: Process) -> None:
        unit.kills += main.is_killed
        if unit.main is main:
            unit.main = None
            unit.group.kill()

    def _on_emptied(self, unit: Unit) -> None:
        if unit.group.processes or unit.state in ("inactive", "failed"):
            return
        if unit.job == "stop":
            self._finish(unit, "inactive", 0)
        elif unit.restarts and unit.name not in self.drop_ins.values():
            self._finish(unit, "activating", 1)
            job = unit.waiting

            def restart() -> None:
                if unit.waiting is job:
                    self.start(unit.name, unit.component)

            self._machine.later(RESTART_TIME, lambda: self._when_responsive(restart))
        else:
            self._finish(unit, "failed", 1)


def _shown_command(command: str) -> str:
    return f"{{ path={command.split()[0]} ; argv[]={command} ; ignore_errors=no }}"


def _start_timeout(unit: Unit) -> float:
    own = inf if unit.start_timeout in ("", "infinity") else parse_timeout(unit.start_timeout)
    return unit.loaded_start_timeout or own
