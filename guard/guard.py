"""Execute the executive's requests, and stop everything when the lease expires or the executive is gone."""

from __future__ import annotations

import signal
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from aisexec_guard.addresses import Addresses
from aisexec_guard.cleanups import Cleanups
from aisexec_guard.drop_ins import DropIns
from aisexec_guard.freezer import Freezer
from aisexec_guard.groups import Groups
from aisexec_guard.identity import AS_GUARD, Identity
from aisexec_guard.inherited import InheritedCommands
from aisexec_guard.inventory import Inventory
from aisexec_guard.jobs import Completed, Job
from aisexec_guard.links import Links
from aisexec_guard.loop import Loop, Timer, now
from aisexec_guard.mounts import Mounts
from aisexec_guard.protocol import (
    HUNG_BEFORE_EXEC,
    TEXT_MAX,
    UNKNOWN_STATUS,
    AddAddress,
    Addressed,
    Alive,
    AllowPause,
    Announce,
    Clean,
    Ended,
    Heard,
    Keep,
    Lease,
    Mount,
    Mounted,
    Notice,
    Ran,
    RemoveAddress,
    Report,
    Request,
    Run,
    Start,
    Started,
    StartTimeout,
    Stop,
    StopFailed,
    Stopped,
    Unmount,
    Unwatch,
    Watch,
    WatchLink,
    WatchUnit,
)
from aisexec_guard.reaper import Reaper
from aisexec_guard.record import Record
from aisexec_guard.system_log import SystemLog
from aisexec_guard.systemd import Systemd
from aisexec_guard.termination import Termination
from aisexec_guard.unit_jobs import Owned, UnitJobs
from aisexec_guard.unit_watches import UnitWatches
from aisexec_guard.watches import Watches

NOT_EXECUTED: Final = 127
"""The exit status of a command that could not be executed, as in a shell."""
REQUESTS_MAX: Final = 65536
"""The guard stops everything if more than this many requests are queued."""
TIME_SLICE: Final = 0.02
"""Seconds that the guard spends on queued requests before it reads from the executive again."""
STOP_RETRY_DELAY: Final = 5.0
"""Seconds between attempts to stop everything."""
ALIVE_INTERVAL: Final = 2.0
"""Seconds between the signs of life that the guard sends while it stops everything."""


@dataclass(slots=True)
class _Stopping:
    """The stop of everything that is in progress. A later `stop_all` joins it, so that there is one Clean."""

    reason: str
    which: Callable[[Owned], bool]
    done: list[Callable[[], object]] = field(default_factory=list)
    attempts: int = 0
    """The number of attempts that are running."""
    problem: str = ""
    retry: Timer | None = None


class Guard:
    """Owns this node's service processes, virtual IPs and mounts, and enforces the lease on them."""

    def __init__(
        self,
        loop: Loop,
        groups: Groups,
        record: Record,
        send: Callable[[Report], object],
    ) -> None:
        self._loop = loop
        self._groups = groups
        self._reaper = Reaper(loop, groups)
        self._addresses = Addresses(loop, self._on_address_conflict)
        self._holders: dict[str, AddAddress] = {}
        """The latest AddAddress request for each address, which identifies its component."""
        self._inventory = Inventory()
        self._inherited = InheritedCommands(self._resume_requests)
        self._survives_executive = False
        """True if the lease lets kept components run on while no executive is connected."""
        self._stopping: _Stopping | None = None
        self._has_executive = True
        self._cleanups = Cleanups(
            loop, self._reaper, record, self._save, self._execute_cleanup, self._report_problem
        )
        self._record = record
        self._send = send
        self._queue: deque[Request] = deque()
        """Requests that have not been executed yet, in order of arrival."""
        self._working = False
        self._start_timeout = 0.0
        self._lease = float("-inf")
        self._expiry: Timer | None = None
        self._clean_acknowledged = True
        """False from `stop_all` until Heard arrives. Meanwhile requests are dropped, but see `handle`."""
        self._watches = watches = Watches(loop, send)
        self._links = Links(loop, self._addresses, send)
        systemd = Systemd(loop)
        self._unit_jobs = UnitJobs(loop, systemd)
        self._unit_watches = UnitWatches(systemd, send)
        self._mounts = Mounts(loop, record, self._save, self._run_tool, lambda text: send(Notice(text)))
        self._freezer = Freezer(loop)
        self._drop_ins = DropIns(loop, self._run_tool, lambda text: send(Notice(text)), self._work_soon)
        self._is_record_saved = True
        self._immediate: dict[type, Callable[[Any], object]] = {
            Lease: self._renew,
            AllowPause: self._allow_pause,
            Heard: self._on_heard,
        }
        self._handlers: dict[type, Callable[[Any], object]] = {
            Run: self._run,
            Start: self._start,
            StartTimeout: self._set_start_timeout,
            Stop: self._stop,
            Watch: watches.add,
            WatchUnit: self._unit_watches.add,
            WatchLink: self._links.add,
            Unwatch: self._unwatch,
            AddAddress: self._add_address,
            RemoveAddress: self._remove_address,
            Mount: lambda request: self._mounts.mount(request, partial(self._mounted, request.number)),
            Unmount: self._unmount,
            Announce: lambda request: self._addresses.announce(),
            Keep: lambda request: None,  # only the inventory records it
        }

    def handle(self, request: Request) -> None:
        """Queue a request. Lease and Heard skip the queue: a guard that answers late is taken for dead."""
        if (handler := self._immediate.get(type(request))) is not None:
            handler(request)
        elif self._clean_acknowledged and len(self._queue) >= REQUESTS_MAX:
            self.stop_all(f"more than {REQUESTS_MAX} requests were queued for the guard")
        elif self._clean_acknowledged or self._may_run_while_stopping(request):
            self._queue.append(request)
            self._work_soon()

    def _may_run_while_stopping(self, request: Request) -> bool:
        """Return True for a command that starts nothing, such as a fence agent. A stop can take minutes."""
        is_harmless = isinstance(request, Run) and not (request.leased or request.keeps or request.ending)
        return is_harmless and self._stopping is not None and len(self._queue) < REQUESTS_MAX

    def _work_soon(self) -> None:
        if self._queue and not self._working:
            self._working = True
            self._loop.call_later(0, self._work)

    def _work(self) -> None:
        """Execute queued requests for one time slice."""
        self._working = False
        until = now() + TIME_SLICE
        while self._queue and now() < until:
            if self._freezer.is_frozen:  # a check would fail, and a stop would wake the processes
                return
            if self._lease <= now() and needs_lease(self._queue[0]):
                self._freeze_or_expire()
            elif self._drop_ins.prepare(self._queue):
                self._execute(self._queue.popleft())
            else:
                return
        self._work_soon()

    def _execute(self, request: Request) -> None:
        self._inventory.on_request(request)
        self._handlers[type(request)](request)

    def _resume_requests(self, requests: list[Run]) -> None:
        self._queue.extendleft(reversed(requests))
        self._work_soon()

    def reap(self) -> None:
        """Collect the children that have exited, including adopted orphans."""
        self._reaper.reap(self._watches.on_reaped)

    # Processes.

    def _spawn(
        self,
        component: str,
        argv: Sequence[str],
        env: Mapping[str, str],
        log: SystemLog | None = None,
        identity: Identity = AS_GUARD,
    ) -> Job:
        """Start a process in a new group and track it. Raises OSError."""
        if not argv:
            raise OSError(0, "the command is empty")
        job = Job(self._loop, component, argv, env, self._groups.make(), log, identity)
        job.when_empty.append(partial(self._reaper.remove, job))
        self._reaper.add(job)
        return job

    def _spawn_component(self, request: Run | Start) -> Job:
        """Record a request's cleanup command and start its process. Raises OSError."""
        self._cleanups.record(request)
        # A component's name ends in that of its application. The output of a Run goes in the reply instead.
        service = request.component.rpartition("=")[2]
        log = SystemLog(service) if isinstance(request, Start) else None
        identity = Identity(request.user, request.directory, request.limits)
        if isinstance(request, Run):
            identity = identity._replace(input=request.input)
        return self._spawn(request.component, request.argv, request.env, log, identity)

    def _run(self, request: Run) -> None:
        def answer(status: int, timed_out: bool, output: str) -> None:
            self._send(Ran(request.number, status, timed_out, output[:TEXT_MAX]))

        if self._inherited.holds_back(request):
            return
        if self._unit_jobs.begin(request, answer, lambda: self._run_command(request)):
            self._cleanups.record(request)
        else:
            self._run_command(request)

    def _run_command(self, request: Run) -> None:
        try:
            job = self._spawn_component(request)
        except OSError as error:
            self._send(Ran(request.number, NOT_EXECUTED, False, str(error.strerror)))
            return

        def completed(status: int, timed_out: bool, output: str) -> None:
            self._send(Ran(request.number, status, timed_out, output))
            if status != 0 or not request.keeps:
                job.kill()
            self._inherited.on_ended(job)

        job.changes_component = request.keeps and request.leased
        if job.changes_component:
            self._inherited.on_started(job)
        job.leased = request.leased
        self._await(job, request.timeout, completed)

    def _await(self, job: Job, timeout: float, completed: Completed) -> None:
        """Call `completed` when a command exits, or when it times out and is killed."""

        def on_timeout() -> None:
            job.on_exit = lambda: None
            completed(-signal.SIGKILL, True, HUNG_BEFORE_EXEC if job.is_before_exec else job.output.text())
            job.kill()

        def ended() -> None:
            assert job.status is not None
            completed(job.status, False, job.error[:TEXT_MAX] or job.output.text())

        self._set_deadline(job, timeout, on_timeout)
        job.on_exit = ended

    def _set_deadline(self, job: Job, timeout: float, on_timeout: Callable[[], object]) -> None:
        began_at = now()

        def on_deadline() -> None:
            if job.component and job.leased and (self._freezer.is_frozen or self._loop.resumed_at > began_at):
                self._set_deadline(job, timeout, on_timeout)  # the job has not had its time
            else:
                on_timeout()

        job.deadline = self._loop.call_later(timeout, on_deadline)

    def _set_start_timeout(self, request: StartTimeout) -> None:
        self._start_timeout = request.seconds

    def _start(self, request: Start) -> None:
        timeout, self._start_timeout = self._start_timeout, 0.0
        try:
            job = self._spawn_component(request)
        except OSError as error:
            self._send(Started(request.number, str(error.strerror)))
            return

        def ended() -> None:
            if not job.error:
                assert job.status is not None
                self._report_exit(request.component, Ended(request.number, job.status, job.output.text()))

        def on_timeout() -> None:
            if job.is_before_exec:
                job.error = f"{request.argv[0]} timed out: {HUNG_BEFORE_EXEC}"
                job.on_exec()
                job.mute()
                job.kill()

        if timeout:
            self._set_deadline(job, timeout, on_timeout)
        job.on_exec = lambda: self._send(Started(request.number, job.error[:TEXT_MAX]))
        job.on_exit = ended

    def _report_exit(self, component: str, report: Ended) -> None:
        self._inventory.on_exit(component, report)
        self._send(report)

    def _stop(self, request: Stop) -> None:
        component, held = request.component, self._inventory
        jobs = self._mute(lambda job: job.component == component)
        until = now() + request.timeout
        ip_error = self._release_address(held.addresses[component]) if component in held.addresses else ""

        def stop_processes(failure: str) -> None:
            left = until - now()
            # The cleanup command may already have stopped some jobs.
            remaining = [job for job in jobs if job in self._reaper.jobs]
            Termination(
                self._loop, remaining, left, lambda problem: unmount(failure or problem), asked=request.asked
            )

        def unmount(problem: str) -> None:
            if problem or component not in held.directories:
                answer(problem)
                return
            directory = held.directories[component]
            self._mounts.unmount(Unmount(request.number, component, directory, request.timeout), answer)

        def answer(problem: str) -> None:
            if not (problem or ip_error):
                held.released(component)
            self._send(Stopped(request.number, (problem or ip_error)[:TEXT_MAX]))

        # The executive does not know the timeout of a component that amf.conf has lost or changed.
        timeout = max(request.timeout, self._record.cleanup_timeout(component, default=0.0))
        self._cleanups.run(component, timeout, stop_processes)

    def _unwatch(self, request: Unwatch) -> None:
        self._watches.remove(request)
        self._unit_watches.remove(request)
        self._links.remove(request)

    def _stop_watching(self) -> None:
        self._watches.clear()
        self._unit_watches.clear()
        self._links.clear()

    def _mute(self, which: Callable[[Owned], bool]) -> list[Job]:
        """Suppress further reports about the selected jobs and systemd operations, and return the jobs."""
        self._unit_jobs.mute(which)
        jobs = [job for job in self._reaper.jobs if which(job)]
        for job in jobs:
            job.mute()
            self._inherited.on_ended(job)
        return jobs

    def _execute_cleanup(self, argv: list[str], env: dict[str, str], timeout: float, done: Completed) -> None:
        self._await(self._spawn("", argv, env), timeout, done)

    def _report_problem(self, component: str, problem: str) -> None:
        self._send(Notice(f"{component}: {problem[:TEXT_MAX]}"))

    # Virtual IPs.

    def _add_address(self, request: AddAddress) -> None:
        def answer(problem: str) -> None:
            if not problem and request.address not in self._record.addresses:
                self._record.addresses.append(request.address)
                self._save()
            self._send(Addressed(request.number, problem))

        self._holders[request.address] = request
        self._addresses.add(request.address, request.device, answer, probes=request.probes)

    def _on_address_conflict(self, address: str, why: str, lost: bool) -> None:
        """Report that another host has one of our addresses. If this node lost it, the component fails."""
        if not lost:
            self._send(Notice(f"{why}; this node keeps the address, so remove it from the other host"))
            return
        self._release_address(address)
        holder = self._holders[address]
        self._report_exit(holder.component, Ended(holder.number, UNKNOWN_STATUS, why))

    def _remove_address(self, request: RemoveAddress) -> None:
        problem = self._release_address(request.address)
        if not problem:
            self._inventory.released(request.component)
        self._send(Addressed(request.number, problem))

    def _release_address(self, address: str) -> str:
        problem = self._addresses.remove(address)
        if address in self._record.addresses and not problem:
            self._record.addresses.remove(address)
            self._save()
        return problem

    # File systems.

    def _unmount(self, request: Unmount) -> None:
        def answer(problem: str) -> None:
            if not problem:
                self._inventory.released(request.component)
            self._mounted(request.number, problem)

        self._mounts.unmount(request, answer)

    def _mounted(self, number: int, problem: str) -> None:
        self._send(Mounted(number, problem[:TEXT_MAX]))

    def _run_tool(self, argv: Sequence[str], done: Callable[[int, str], object]) -> None:
        """Run a helper such as mount(8). It has no timeout, and `stop_all` does not kill it."""
        try:
            job = self._spawn("", argv, {"LC_ALL": "C"})
        except OSError as error:
            self._loop.call_later(0.0, partial(done, NOT_EXECUTED, str(error.strerror)))
            return

        def ended() -> None:
            assert job.status is not None
            done(job.status, job.error or job.output.text())

        job.on_exit = ended

    def _save(self) -> None:
        try:
            self._record.save()
        except OSError as error:
            if self._is_record_saved:  # each renewal tries again
                text = f"Cannot write the guard's record, needed to clean up after a crash: {error}"
                self._send(Notice(text))
            self._is_record_saved = False
        else:
            self._is_record_saved = True

    # Restarts of the executive.

    @property
    def is_busy(self) -> bool:
        """True while components are kept running or being stopped, so the guard must not exit."""
        return self._stopping is not None or bool(self._inventory.kept)

    def on_executive_disconnected(self) -> None:
        """Stop everything except the kept components, which may run until the lease expires."""
        self._has_executive, self._freezer.allowed = False, AllowPause(0.0)
        may_continue = self._survives_executive and self._clean_acknowledged and now() < self._lease
        pending, self._queue = self._queue, deque()
        self._inherited.on_executive_disconnected()
        for request in pending if may_continue else ():
            if not isinstance(request, Run | Watch | WatchUnit | WatchLink) and not needs_lease(request):
                self._execute(request)
        if not may_continue or not self._inventory.kept:
            self.stop_all("the daemon has exited")
            return
        self._stop_watching()
        for component in self._inventory.all(self._with_processes()) - self._inventory.kept:
            self._stop(Stop(0, component, self._record.cleanup_timeout(component)))

    def on_executive_connected(self) -> None:
        """Send the inventory to a new executive. During and after `stop_all` it gets Clean instead."""
        self._has_executive = True
        if self._clean_acknowledged:
            for report in self._inventory.report(self._with_processes()):
                self._send(report)
        elif self._stopping is None:  # it has stayed for a handover, and its last stop may have failed
            self.stop_all("the daemon has exited")

    def _with_processes(self) -> set[str]:
        return {*self._record.cleanups, *(job.component for job in self._reaper.jobs)}

    # The lease, and stopping everything.

    def _renew(self, request: Lease) -> None:
        self._send(Alive())
        if self._freezer.is_frozen and request.until <= now():
            return
        self._lease, self._survives_executive = request.until, request.outlives
        self._addresses.renew(request.until)
        self._mounts.renew(request.until)
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = self._loop.call_at(request.until, self._on_lease_timer)
        if self._freezer.is_frozen:
            self._freezer.thaw()
            self._addresses.announce()
            self._work_soon()

    def _allow_pause(self, request: AllowPause) -> None:
        self._freezer.allowed = request
        if self._freezer.is_frozen and not self._may_freeze():
            self._expire_lease()

    def _may_freeze(self) -> bool:
        return self._freezer.may_freeze(holds_more=bool(self._record.cleanups or self._record.mounts))

    def _freeze_or_expire(self) -> None:
        if self._freezer.is_frozen:
            return
        if not (self._may_freeze() and self._addresses.withdraw()):
            self._expire_lease()
            return
        self._reaper.adopt_orphans()
        self._freezer.freeze([*self._leased_jobs(), self._reaper.strays], self._expire_lease)
        self._mounts.renew(self._freezer.deadline)

    def _leased_jobs(self) -> list[Job]:
        """Return the jobs that end with the lease. The guard's own tools, such as systemctl, need none."""
        return [job for job in self._reaper.jobs if job.component and job.leased]

    def _on_lease_timer(self) -> None:
        holds_any = self._leased_jobs() or self._inventory.kept or not self._record.is_empty
        if self._clean_acknowledged and holds_any:
            self._freeze_or_expire()

    def _expire_lease(self) -> None:
        unleased = [request for request in self._queue if isinstance(request, Run) and not request.leased]
        self.stop_all("the lease expired", lambda job: job.leased)
        self._queue.extend(unleased)
        self._work_soon()

    def _on_heard(self, request: Heard) -> None:
        self._clean_acknowledged = True

    def stop_all(
        self,
        reason: str,
        which: Callable[[Owned], bool] = lambda job: True,
        done: Callable[[], object] | None = None,
    ) -> None:
        """Stop all components at once, then send Clean with the reason.

        Addresses go first, so that clients cannot reach a dying service. Processes are killed and cleanup
        commands run next, then file systems are unmounted. Cleanup commands marked `last` run at the end.

        After a failure the guard sends StopFailed instead, and tries again. It gives up only if it is about
        to exit, because `done` is given or no executive is connected. The record then tells the next guard.
        """
        self._clean_acknowledged = False
        if self._freezer.is_frozen:
            self._freezer.forget()
            self._mounts.renew(self._lease)
        self._queue.clear()
        self._inherited.clear()
        self._stop_watching()
        self._addresses.cancel_probes()
        if self._stopping is None:
            self._stopping = _Stopping(reason, which)
            self._loop.call_later(ALIVE_INTERVAL, self._send_alive)
        stopping = self._stopping
        stopping.reason, stopping.which = reason, which
        if done is not None:
            stopping.done.append(done)
        self._attempt(stopping)

    def _attempt(self, stopping: _Stopping) -> None:
        if stopping.retry is not None:
            stopping.retry.cancel()
        stopping.retry = None
        stopping.attempts += 1
        self._try_to_stop_all(stopping.which, partial(self._on_attempt, stopping))

    def _on_attempt(self, stopping: _Stopping, problem: str) -> None:
        stopping.attempts -= 1
        stopping.problem = problem or stopping.problem
        if stopping.attempts:
            return
        problem, stopping.problem = stopping.problem, ""
        self._send(StopFailed(problem[:TEXT_MAX]) if problem else Clean(stopping.reason))
        if problem and not stopping.done and self._has_executive:
            stopping.retry = self._loop.call_later(STOP_RETRY_DELAY, partial(self._retry, stopping))
        else:
            self._finish(stopping)

    def _retry(self, stopping: _Stopping) -> None:
        stopping.retry = None
        if self._has_executive:
            self._attempt(stopping)
        else:
            self._finish(stopping)

    def _finish(self, stopping: _Stopping) -> None:
        self._stopping = None
        self._inventory.clear()
        self._drop_ins.reset()  # not earlier: systemd stops nothing while it reloads
        for done in stopping.done:
            done()

    def _send_alive(self) -> None:
        if self._stopping is not None:
            self._send(Alive())
            self._loop.call_later(ALIVE_INTERVAL, self._send_alive)

    def _try_to_stop_all(self, which: Callable[[Owned], bool], done: Callable[[str], object]) -> None:
        """Make one attempt to stop everything, and call `done` with an error text or ""."""
        problems = [self._release_address(address) for address in list(self._record.addresses)]

        def killed(problem: str) -> None:
            problems.append(problem)
            if problem:
                self._report_problem("Guard", problem)
            ended()

        def finished() -> None:
            problems.extend(f"{one} cannot be stopped" for one in self._record.cleanups)
            done("; ".join(filter(None, problems)))

        def unmounted() -> None:
            # Run the commands marked `last`, and retry those that failed while their resource was in use.
            self._cleanups.run_all(list(self._record.cleanups), finished)()

        components = [one for one in self._record.cleanups if one not in self._record.last]
        ended = self._cleanups.run_all(components, lambda: self._mounts.unmount_all(unmounted))
        # Spare the cleanup commands that were just started: they have no component.
        jobs = self._mute(lambda job: job.component != "" and which(job))
        Termination(self._loop, jobs, 0, partial(self._kill_strays, killed))

    def _kill_strays(self, done: Callable[[str], object], problem: str) -> None:
        """Kill the orphans that belong to no known job, including those orphaned by the kills just made."""
        self._reaper.adopt_orphans()
        strays = [self._reaper.strays] if self._reaper.strays.roots else []
        Termination(self._loop, strays, 0, lambda another: done(problem or another))


def needs_lease(request: Request) -> bool:
    """Return True if the request starts something that must not run twice in the cluster."""
    return isinstance(request, Start | AddAddress | Mount) or (isinstance(request, Run) and request.leased)
