"""Passes each effect of the core to the part of the kernel layer that carries it out."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from aisexec_guard.core import effects
from aisexec_guard.core.events import MountsSeen, Observed, Queued
from aisexec_guard.core.processes import KILLED
from aisexec_guard.core.unit_members import SHOW, SHOW_TIMEOUTS
from aisexec_guard.core.unit_names import full_name, parse_command, unit_stopped_by
from aisexec_guard.kernel.addresses import Addresses
from aisexec_guard.kernel.blocked_stops import BlockedStops
from aisexec_guard.kernel.drop_ins import DropIns
from aisexec_guard.kernel.host_order import HostOrder
from aisexec_guard.kernel.jobs import Emit, Job, Jobs, end_at_once
from aisexec_guard.kernel.links import Links
from aisexec_guard.kernel.login_sessions import LoginSessions
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.mounts import Mounts
from aisexec_guard.kernel.record_file import RecordFile
from aisexec_guard.kernel.session_order import SessionOrder
from aisexec_guard.kernel.system_log import log_line
from aisexec_guard.kernel.systemd import Systemd
from aisexec_guard.kernel.unit_jobs import UnitJobs
from aisexec_guard.kernel.unit_processes import UnitProcesses
from aisexec_guard.kernel.unit_queries import UnitQueries
from aisexec_guard.kernel.unit_watches import UnitWatches
from aisexec_guard.kernel.watches import Watches
from aisexec_guard.protocol import Notice, Report, Unwatch, Watch, WatchLink


class Kernel:
    def __init__(
        self,
        loop: Loop,
        emit: Emit,
        record: RecordFile,
        cgroup: str,
        spared: Callable[[], set[int]],
        is_kept: Callable[[int], bool],
        is_awaited: Callable[[int], bool],
    ) -> None:
        """`spared` returns the processes that must survive even if they use a file system.

        `is_kept` returns True for a resource whose processes may be a service's, and `is_awaited` for one
        whose processes have to end.
        """
        self._emit = emit
        self.jobs = jobs = Jobs(loop, emit, record, cgroup)
        self.drop_ins = drop_ins = DropIns(
            loop, jobs.spawn, lambda text: self._report(Notice(text)), partial(loop.defer, self._on_reloaded)
        )
        self.mounts = mounts = Mounts(loop, emit, jobs.children)
        addresses, systemd = Addresses(loop, emit), Systemd(loop)
        self._unit_jobs = UnitJobs(systemd, emit, jobs.spawn_soon)
        self._unit_queries = [UnitQueries(loop, jobs, emit, prefix) for prefix in (SHOW, *SHOW_TIMEOUTS)]
        self._unit_watches = UnitWatches(systemd, self._report)
        unit_processes = UnitProcesses(lambda text: self._report(Notice(text)))
        HostOrder(loop, jobs.spawn, drop_ins, lambda text: self._report(Notice(text)))
        self._blocked_stops = BlockedStops(loop, jobs.spawn, drop_ins.daemon, partial(jobs.pids, is_awaited))
        if drop_ins.daemon:
            order = SessionOrder(jobs.spawn, drop_ins, lambda text: self._report(Notice(text)))
            LoginSessions(loop, jobs, unit_processes, order, is_kept)
        self._links = Links(loop, addresses, self._report)
        self._watches = Watches(loop, self._report, jobs.will_report)
        jobs.on_reaped = self._watches.on_reaped
        self._waiting: dict[int, effects.Spawn] = {}
        """The starts and systemctl commands that wait until systemd has read the drop-ins."""
        self.handlers: dict[type, Callable[[Any], object]] = {
            effects.Spawn: self._spawn,
            effects.AdoptLeftovers: lambda effect: jobs.adopt_leftovers(effect.resource),
            effects.Terminate: partial(self._signal, Job.terminate),
            effects.Kill: self._kill,
            effects.Freeze: partial(self._signal, Job.freeze),
            effects.Thaw: partial(self._signal, Job.thaw),
            effects.LookAtProcesses: lambda effect: jobs.look(effect.resource),
            effects.KillCgroup: unit_processes.kill,
            effects.LookAtCgroup: lambda effect: emit(unit_processes.look(effect)),
            effects.SetDropIn: lambda effect: drop_ins.set(*effect),
            effects.SetStartTimeout: lambda effect: drop_ins.set_start_timeout(*effect),
            effects.KeepAtShutdown: lambda effect: drop_ins.keep(*effect),
            effects.ResetDropIns: lambda effect: drop_ins.reset(),
            effects.ProbeAddress: addresses.probe,
            effects.AssignAddress: addresses.assign,
            effects.WithdrawAddress: addresses.withdraw,
            effects.RenewAddresses: lambda effect: addresses.renew(effect.until),
            effects.AnnounceAddresses: lambda effect: addresses.announce(),
            effects.ResolveMount: mounts.resolve,
            effects.LookAtMounts: self._look_at_mounts,
            effects.ReleaseMount: lambda effect: mounts.release(effect, spared()),
            effects.AbortMount: mounts.abort,
            effects.ReadDevice: mounts.read_device,
            effects.WriteSystemLog: lambda effect: log_line(loop, effect.text),
            effects.Observe: self._observe,
        }

    def _report(self, report: Report) -> None:
        self._emit(Observed(report))

    def _spawn(self, effect: effects.Spawn) -> None:
        is_job = tuple(effect.argv[:2]) in (("systemctl", "start"), ("systemctl", "stop"))
        changes_unit = is_job or unit_stopped_by(effect.argv)
        if (changes_unit or effect.lookup.is_start) and self._must_wait(effect.component):
            self._waiting[effect.resource] = effect
            if not changes_unit:  # the timeout of systemctl already allows for a reload
                self._emit(Queued(effect.resource))
        elif not any(queries.begin(effect) for queries in self._unit_queries):
            self._start(effect, self.jobs.spawn_soon if changes_unit else self.jobs.spawn)

    def _must_wait(self, component: str) -> bool:
        """Return True until systemd has read a component's drop-in, and its earlier commands have begun."""
        has_earlier = any(effect.component == component for effect in self._waiting.values())
        return has_earlier or self.drop_ins.is_pending_for(component)

    def _start(self, effect: effects.Spawn, spawn: Callable[[effects.Spawn], object]) -> None:
        if tuple(effect.argv[:2]) == ("systemctl", "stop"):
            units = {*map(full_name, effect.argv[2:])}
            self._unit_jobs.drop_queued_starts(units)
            self._blocked_stops.on_stop(units)
        elif unit := unit_stopped_by(effect.argv):
            self._blocked_stops.on_stop([full_name(unit)])
        command = None if effect.identity.user else parse_command(effect.argv)
        if command is None or not self._unit_jobs.begin(effect, command):
            spawn(effect)

    def _on_reloaded(self) -> None:
        waiting, self._waiting = self._waiting, {}
        for effect in waiting.values():
            self._spawn(effect)

    def _signal(self, action: Callable[[Job], None], effect: Any) -> None:
        if (job := self.jobs.by_resource.get(effect.resource)) is not None:
            action(job)
        elif action is Job.terminate:  # a command without a process cannot take its time
            self._kill(effect)

    def _kill(self, effect: effects.Kill) -> None:
        if self._waiting.pop(effect.resource, None) is not None:
            end_at_once(self._emit, effect.resource, KILLED, "")
        self._unit_jobs.cancel(effect.resource)
        for queries in self._unit_queries:
            queries.cancel(effect.resource)
        self.jobs.kill(effect.resource)

    def _look_at_mounts(self, effect: effects.LookAtMounts) -> None:
        self._emit(MountsSeen(effect.resource, self.mounts.table()))

    def _observe(self, effect: effects.Observe) -> None:
        request = effect.request
        if isinstance(request, Unwatch):
            for watches in (self._watches, self._unit_watches, self._links):
                watches.remove(request)
        elif isinstance(request, Watch):
            self._watches.add(request)
        elif isinstance(request, WatchLink):
            self._links.add(request, is_repeated=effect.is_repeated)
        else:
            self._unit_watches.add(request)
