"""Carries out the core's effects on a fake machine, as aisexec_guard.kernel does on a real one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from aisexec_guard.core import effects
from aisexec_guard.core.events import CgroupSeen, Emptied, Event, Executed, Exited, Observed, ProcessesSeen
from aisexec_guard.core.unit_names import unit_stopped_by
from aisexec_guard.protocol import UNKNOWN_STATUS, UNMOUNTER, Ended, Unwatch, Watched, WatchLink, WatchUnit
from aisexec_tools.sim.guard.containers import CONTAINER_SWEEPER, Containers
from aisexec_tools.sim.guard.disks import DISK_INSPECTOR, Disks
from aisexec_tools.sim.guard.machine import Clock, Machine, Thing
from aisexec_tools.sim.guard.mounts import Mounts
from aisexec_tools.sim.guard.network import DEFAULT_DEVICE, Network
from aisexec_tools.sim.guard.processes import Group, Process, Program
from aisexec_tools.sim.guard.systemd import Systemd, Unit

NOT_EXECUTED: Final = 127


class FakeKernel(Machine):
    """The machine, and the part of the guard that acts on it. It decides nothing."""

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        self.post: Callable[[Event], None] = lambda event: None
        """Queues an event for the guard. It must not run the guard before it returns."""
        self.owner_of: Callable[[int], str] = lambda resource: ""
        """Returns the component of one of the guard's resources."""
        self.systemd = Systemd(self)
        self.systemd.on_stopped = self._on_unit_stopped
        self.network = Network(self, self._post, self._owner_of)
        self.mounts = Mounts(self, self._post, self._owner_of)
        self.disks = Disks(self.systemd, self.mounts)
        self.containers = Containers(self.systemd)
        self.programs: dict[str, Program] = {
            "systemctl": self.systemd.systemctl,
            "mount": self.mounts.mount_command,
            UNMOUNTER: self.mounts.unmounter,
            DISK_INSPECTOR: self.disks.inspector,
            CONTAINER_SWEEPER: self.containers.sweeper,
        }
        """The installed programs, by the first word of a command."""
        self.find_program: Callable[[Process], Program | None] = self.installed_program
        self.workloads: dict[str, Thing] = {}
        """What agents and container runtimes run, by name. No signal of the guard reaches it."""
        self.dead_links: set[str] = set()
        """The links without a carrier, each named by its device or else by its virtual IP."""
        self.steps: dict[int, Group] = {}
        """The processes of each of the guard's resources."""
        self.leftovers = Group()
        """The processes of earlier guards that SIGKILL has not ended yet."""
        self.system_log: list[str] = []
        self._watches: dict[int, WatchUnit | WatchLink] = {}
        self.handlers: dict[type, Callable[[Any], object]] = {
            effects.Spawn: self._spawn,
            effects.AdoptLeftovers: lambda effect: self._adopt(effect.resource, self.leftovers),
            effects.Terminate: lambda effect: self._signal(effect.resource, Process.terminate),
            effects.Kill: lambda effect: self._signal(effect.resource, Process.kill),
            effects.Freeze: lambda effect: self._signal(effect.resource, Process.freeze),
            effects.Thaw: lambda effect: self._signal(effect.resource, Process.thaw),
            effects.LookAtProcesses: self._look_at_processes,
            effects.KillCgroup: self._kill_cgroup,
            effects.LookAtCgroup: self._look_at_cgroup,
            effects.SetDropIn: lambda effect: self.systemd.set_drop_in(*effect),
            effects.SetStartTimeout: lambda effect: self.systemd.set_start_timeout(*effect),
            effects.KeepAtShutdown: lambda effect: self.systemd.needs.update(effect.needs),
            effects.ResetDropIns: lambda effect: self.systemd.reset_drop_ins(),
            effects.ProbeAddress: self.network.probe,
            effects.AssignAddress: self.network.change,
            effects.WithdrawAddress: self.network.change,
            effects.RenewAddresses: self.network.renew,
            effects.AnnounceAddresses: self.network.announce,
            effects.ResolveMount: self.mounts.resolve,
            effects.LookAtMounts: self.mounts.look,
            effects.ReleaseMount: self.mounts.release,
            effects.AbortMount: self.mounts.abort,
            effects.ReadDevice: self.mounts.read_device,
            effects.WriteSystemLog: lambda effect: self.system_log.append(effect.text),
            effects.Observe: self._observe,
        }
        """The handlers of all effects except Send, Save and Reexecute, which the driver carries out."""

    def _post(self, event: Event) -> None:
        self.post(event)

    def _owner_of(self, resource: int) -> str:
        return self.owner_of(resource)

    def on_guard_executed(self) -> None:
        """Forget what the kernel layer keeps only in its memory."""
        self._watches.clear()
        self.network.forget_guard()
        self.mounts.forget_guard()

    def on_guard_exited(self) -> None:
        """Let each step's subreaper kill its processes."""
        self.on_guard_executed()
        processes = self.processes
        self.steps, self.leftovers = {}, Group()
        for process in processes:
            if process.is_harmless:
                process.kill()
            else:
                process.group = self.leftovers
                self.leftovers.processes.append(process)
        self.leftovers.kill()

    def power_off(self) -> None:
        """End everything. The injected faults stay."""
        self.boot += 1
        self.resume()
        self.on_guard_executed()
        self.steps, self.leftovers, self.workloads = {}, Group(), {}
        for things in reversed(list(self.holdings.values())):
            for thing in things[::-1]:
                self.drop(thing)
        for part in (self.systemd, self.network, self.disks, self.mounts):
            part.power_off()

    # Processes.

    @property
    def processes(self) -> list[Process]:
        """The live processes that guards have started, with their descendants."""
        groups = (self.leftovers, *(step for step in self.steps.values() if step is not self.leftovers))
        return [process for group in groups for process in group.processes]

    def installed_program(self, process: Process) -> Program | None:
        return self.systemd.kill_unit if unit_stopped_by(process.argv) else self.programs.get(process.argv[0])

    def _adopt(self, resource: int, group: Group) -> None:
        def on_emptied() -> None:
            if self.steps.get(resource) is group:
                del self.steps[resource]
                self.post(Emptied(resource))

        self.steps[resource], group.on_emptied = group, on_emptied
        if not group.processes:
            on_emptied()

    def _spawn(self, effect: effects.Spawn) -> None:
        process, resource = Process(self, effect.argv[0], effect.component), effect.resource
        process.argv, process.env, process.input = effect.argv, effect.env, effect.identity.input
        process.is_harmless = effect.is_harmless
        group, is_reported = process.group, False
        self._adopt(resource, group)

        def report(problem: str = "") -> None:
            nonlocal is_reported
            if not is_reported and self.steps.get(resource) is group:
                is_reported = True
                self.post(Executed(resource, problem))

        def on_exit(status: int) -> None:
            report()
            if self.steps.get(resource) is group:
                survivors = ", ".join(other.name for other in group.processes if other is not process)
                self.post(Exited(resource, status, process.output, "" if status else survivors))

        def execute(fails: bool) -> None:
            if effect.log and not fails:  # only a service's main process logs
                self.hold(process)
            if fails or (program := self.find_program(process)) is None:
                report(f"{process.name} cannot be started: No such file or directory")
                process.exit(NOT_EXECUTED)
                return
            if not self.fault_time("late exec", effect.component):
                report()
            program(process)

        process.on_exit.append(on_exit)
        self.perform(
            "exec",
            effect.component,
            lambda fails: process.after(0.0, lambda: execute(fails)),
            lambda _: None if is_reported else process.after(0.0, report),
        )

    def _signal(self, resource: int, signal: Callable[[Process], None]) -> None:
        for process in self.steps[resource].processes[:] if resource in self.steps else ():
            signal(process)

    def _look_at_processes(self, effect: effects.LookAtProcesses) -> None:
        processes = self.steps.get(effect.resource, Group()).processes
        names = ", ".join(process.name for process in processes)
        output = "".join(process.output for process in processes)
        next_test_at = max((process.next_test_at for process in processes), default=0.0)
        self.post(ProcessesSeen(effect.resource, output, names, next_test_at))

    # Units and workloads.

    def _kill_cgroup(self, effect: effects.KillCgroup) -> None:
        for process in self.systemd.processes_in(effect.cgroups):
            if not process.component:
                self.harmed.append(f"killed the foreign {process.name} in the cgroups {effect.cgroups}")
            process.kill()

    def _look_at_cgroup(self, effect: effects.LookAtCgroup) -> None:
        is_populated = bool(self.systemd.processes_in(effect.cgroups))
        self.post(CgroupSeen(effect.resource, is_populated))

    def start_workload(self, name: str, component: str, *, is_guarded: bool = True) -> None:
        if name not in self.workloads:
            workload = self.workloads[name] = Thing(name, component)
            workload.is_guarded = is_guarded
            self.hold(workload)

    def stop_workload(self, name: str, *, by_itself: bool = False) -> None:
        if name in self.workloads:
            self.drop(self.workloads.pop(name), by_itself=by_itself)

    # Watches. The fake has no process ids, so a watch of a process never reports.

    def _observe(self, effect: effects.Observe) -> None:
        match request := effect.request:
            case Unwatch():
                self._watches.pop(request.number, None)
            case WatchUnit():
                self._watches[request.number] = request
                self.post(Observed(Watched(request.number, "")))
                if (unit := self.systemd.unit(request.unit)).state in ("inactive", "failed"):
                    self._on_unit_stopped(unit)
            case WatchLink():
                self._watches[request.number] = request
                if effect.is_repeated or self._is_dead(request):
                    self._report_link(request)

    def _on_unit_stopped(self, unit: Unit) -> None:
        for watch in list(self._watches.values()):
            if isinstance(watch, WatchUnit) and self.systemd.unit(watch.unit) is unit:
                del self._watches[watch.number]
                why = "has ended" if unit.state == "inactive" else "has ended: signal"
                self.post(Observed(Ended(watch.number, UNKNOWN_STATUS, why)))

    def set_carrier(self, link: str, *, is_up: bool) -> None:
        """Plug a link in or pull it out."""
        if is_up is (link in self.dead_links):
            self.dead_links ^= {link}
            for watch in self._watches.values():
                if isinstance(watch, WatchLink) and link in _names_of(watch):
                    self._report_link(watch)

    def _is_dead(self, watch: WatchLink) -> bool:
        return not self.dead_links.isdisjoint(_names_of(watch))

    def _report_link(self, watch: WatchLink) -> None:
        problem = f"{watch.device or watch.address} has no carrier" if self._is_dead(watch) else ""
        self.post(Observed(Watched(watch.number, problem)))


def _names_of(watch: WatchLink) -> tuple[str, ...]:
    """Return the names of a link. A virtual IP without a device is on DEFAULT_DEVICE."""
    return (watch.device,) if watch.device else (watch.address, DEFAULT_DEVICE)
