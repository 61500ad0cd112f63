"""What the executive asks for, carried out; and the end of it all when the lease is over or nobody asks."""

from __future__ import annotations

import signal
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from aisexec_guard.addresses import Addresses
from aisexec_guard.ending import Ending
from aisexec_guard.groups import Groups
from aisexec_guard.holdings import Holdings
from aisexec_guard.identity import AS_GUARD, Identity
from aisexec_guard.jobs import Job
from aisexec_guard.loop import Loop, Timer, now
from aisexec_guard.mounts import Mounts
from aisexec_guard.protocol import (
    TEXT_MAX,
    UNKNOWN_STATUS,
    AddAddress,
    Addressed,
    Alive,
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
    Stop,
    Stopped,
    Unmount,
    Unwatch,
    Watch,
    WatchUnit,
)
from aisexec_guard.reaper import Reaper
from aisexec_guard.record import Record
from aisexec_guard.system_log import SystemLog
from aisexec_guard.systemd import Systemd
from aisexec_guard.unit_jobs import Owned, UnitJobs
from aisexec_guard.unit_watches import UnitWatches
from aisexec_guard.watches import Watches

NOT_EXECUTED: Final = 127
"""The exit status that shells give."""
REQUESTS_MAX: Final = 65536
"""Of the executive that wait."""
WORKING_TIME: Final = 0.02
"""Seconds for starting programs and the like, until we look again what the executive says."""
ENDING_TIME: Final = 10.0
"""Seconds for a component's ending command when everything has to end."""

Completed = Callable[[int, bool, str], object]
"""Exit status, whether it was killed for taking too long, its last lines or why it could not be started."""


class Guard:
    """Holds programs and addresses."""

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
        self._addresses = Addresses(loop, self._contested)
        self._holders: dict[str, AddAddress] = {}
        """Requests for addresses."""
        self._holdings = Holdings()
        self._outlives = False
        """What is kept may go on without an executive."""
        self._ends = 0
        """How often everything is being ended just now."""
        self._record = record
        self._send = send
        self._todo: deque[Request] = deque()
        """What the executive has asked for, in its order."""
        self._working = False
        self._lease = float("-inf")
        self._expiry: Timer | None = None
        self._heard = True
        """The executive knows all that has ended without being told to."""
        self._watches = watches = Watches(loop, send)
        systemd = Systemd(loop)
        self._unit_jobs = UnitJobs(loop, systemd)
        self._unit_watches = UnitWatches(systemd, send)
        self._mounts = Mounts(loop, record, self._save, self._run_tool, lambda text: send(Notice(text)))
        self._always: dict[type, Callable[[Any], object]] = {Lease: self._renew, Heard: self._was_heard}
        self._handlers: dict[type, Callable[[Any], object]] = {
            Run: self._run,
            Start: self._start,
            Stop: self._stop,
            Watch: watches.add,
            WatchUnit: self._unit_watches.add,
            Unwatch: self._unwatch,
            AddAddress: self._add_address,
            RemoveAddress: self._remove_address,
            Mount: lambda request: self._mounts.mount(request, partial(self._mounted, request.number)),
            Unmount: self._unmount,
            Announce: lambda request: self._addresses.announce(),
            Keep: lambda request: None,  # the holdings know it
        }

    def handle(self, request: Request) -> None:
        """From the executive.  Leases are never kept waiting: without them it takes us for dead."""
        if (handler := self._always.get(type(request))) is not None:
            handler(request)
        elif self._heard and len(self._todo) >= REQUESTS_MAX:
            self.end(f"more than {REQUESTS_MAX} requests wait")
        elif self._heard:
            self._todo.append(request)
            self._work_soon()

    def _work_soon(self) -> None:
        if self._todo and not self._working:
            self._working = True
            self._loop.call_later(0, self._work)

    def _work(self) -> None:
        """For a moment."""
        self._working = False
        until = now() + WORKING_TIME
        while self._todo and now() < until:
            request = self._todo.popleft()
            if self._lease <= now() and needs_lease(request):
                self._expired()
            else:
                self._carry_out(request)
        self._work_soon()

    def _carry_out(self, request: Request) -> None:
        self._holdings.hear(request)
        self._handlers[type(request)](request)

    def reap(self) -> None:
        """Children have ended; perhaps also such that others left to us."""
        self._reaper.reap(self._watches.reaped)

    # Programs.

    def _begin(
        self,
        component: str,
        argv: Sequence[str],
        env: Mapping[str, str],
        log: SystemLog | None = None,
        identity: Identity = AS_GUARD,
    ) -> Job:
        """Raises OSError."""
        if not argv:
            raise OSError(0, "the command is empty")
        job = Job(self._loop, component, argv, env, self._groups.make(), log, identity)
        job.when_empty.append(partial(self._reaper.remove, job))
        self._reaper.add(job)
        return job

    def _begin_component(self, request: Run | Start) -> Job:
        """Raises OSError."""
        self._note_ending(request)
        # The last part of its name is that of the application.  Commands have their output in the answer.
        service = request.component.rpartition("=")[2]
        log = SystemLog(service) if isinstance(request, Start) else None
        identity = Identity(request.user, request.directory, request.limits)
        if isinstance(request, Run):
            identity = identity._replace(input=request.input)
        return self._begin(request.component, request.argv, request.env, log, identity)

    def _note_ending(self, request: Run | Start) -> None:
        ending = request.ending, request.env
        if request.ending and self._record.endings.get(request.component) != ending:
            self._record.endings[request.component] = ending
            if isinstance(request, Run) and request.last:
                self._record.last.append(request.component)
            self._save()

    def _run(self, request: Run) -> None:
        def answer(status: int, timed_out: bool, output: str) -> None:
            self._send(Ran(request.number, status, timed_out, output[:TEXT_MAX]))

        if self._unit_jobs.begin(request, answer, lambda: self._run_command(request)):
            self._note_ending(request)
        else:
            self._run_command(request)

    def _run_command(self, request: Run) -> None:
        try:
            job = self._begin_component(request)
        except OSError as error:
            self._send(Ran(request.number, NOT_EXECUTED, False, str(error.strerror)))
            return

        def completed(status: int, timed_out: bool, output: str) -> None:
            self._send(Ran(request.number, status, timed_out, output))
            if status != 0 or not request.keeps:
                job.kill()

        job.leased = request.leased
        self._await(job, request.timeout, completed)

    def _await(self, job: Job, timeout: float, completed: Completed) -> None:
        """For a command that ends by itself."""

        def late() -> None:
            job.ended = lambda: None
            completed(-signal.SIGKILL, True, job.output.text())
            job.kill()

        def ended() -> None:
            assert job.status is not None
            completed(job.status, False, job.error[:TEXT_MAX] or job.output.text())

        job.deadline = self._loop.call_later(timeout, late)
        job.ended = ended

    def _start(self, request: Start) -> None:
        try:
            job = self._begin_component(request)
        except OSError as error:
            self._send(Started(request.number, str(error.strerror)))
            return

        def ended() -> None:
            if not job.error:
                assert job.status is not None
                self._tell_end(request.component, Ended(request.number, job.status, job.output.text()))

        job.executed = lambda: self._send(Started(request.number, job.error[:TEXT_MAX]))
        job.ended = ended

    def _tell_end(self, component: str, report: Ended) -> None:
        self._holdings.ended(component, report)
        self._send(report)

    def _stop(self, request: Stop) -> None:
        component, held = request.component, self._holdings
        jobs = self._silence(lambda job: job.component == component)
        until = now() + request.timeout
        given_up = self._give_up(held.addresses[component]) if component in held.addresses else ""

        def end_processes(failure: str) -> None:
            left = until - now()
            # The ending command may have ended some.
            still = [job for job in jobs if job in self._reaper.jobs]
            Ending(self._loop, still, left, lambda problem: unmount(failure or problem), asked=request.asked)

        def unmount(problem: str) -> None:
            if problem or component not in held.directories:
                answer(problem)
                return
            directory = held.directories[component]
            self._mounts.unmount(Unmount(request.number, component, directory, request.timeout), answer)

        def answer(problem: str) -> None:
            if not (problem or given_up):
                held.released(component)
            self._send(Stopped(request.number, (problem or given_up)[:TEXT_MAX]))

        self._run_ending(component, request.timeout, end_processes)

    def _unwatch(self, request: Unwatch) -> None:
        self._watches.remove(request)
        self._unit_watches.remove(request)

    def _stop_watching(self) -> None:
        self._watches.clear()
        self._unit_watches.clear()

    def _silence(self, which: Callable[[Owned], bool]) -> list[Job]:
        """Those that are to end; nobody is told any more what comes of them."""
        self._unit_jobs.silence(which)
        jobs = [job for job in self._reaper.jobs if which(job)]
        for job in jobs:
            job.silence()
        return jobs

    def _run_ending(self, component: str, timeout: float, done: Callable[[str], object]) -> None:
        """The component's ending command, if it has one; done: with what went wrong."""
        if component not in self._record.endings:
            done("")
            return
        argv, env = self._record.endings[component]

        def completed(status: int, timed_out: bool, output: str) -> None:
            if status == 0:
                self._record.endings.pop(component, None)
                self._record.last = [one for one in self._record.last if one != component]
                self._save()
                done("")
            else:
                how = "takes too long" if timed_out else f"failed with status {status}"
                done(f"{' '.join(argv)} {how}: {output}")

        try:
            job = self._begin("", argv, env)
        except OSError as error:
            done(f"{' '.join(argv)}: {error.strerror}")
        else:
            self._await(job, timeout, completed)

    # Addresses.

    def _add_address(self, request: AddAddress) -> None:
        def answer(problem: str) -> None:
            if not problem and request.address not in self._record.addresses:
                self._record.addresses.append(request.address)
                self._save()
            self._send(Addressed(request.number, problem))

        self._holders[request.address] = request
        self._addresses.add(request.address, request.device, answer)

    def _contested(self, address: str, why: str, lost: bool) -> None:
        """Another host has it, too."""
        if not lost:
            self._send(Notice(f"{why}; it stays here, so end it there"))
            return
        self._give_up(address)
        holder = self._holders[address]
        self._tell_end(holder.component, Ended(holder.number, UNKNOWN_STATUS, why))

    def _remove_address(self, request: RemoveAddress) -> None:
        problem = self._give_up(request.address)
        if not problem:
            self._holdings.released(request.component)
        self._send(Addressed(request.number, problem))

    def _give_up(self, address: str) -> str:
        problem = self._addresses.remove(address)
        if address in self._record.addresses and not problem:
            self._record.addresses.remove(address)
            self._save()
        return problem

    # File systems.

    def _unmount(self, request: Unmount) -> None:
        def answer(problem: str) -> None:
            if not problem:
                self._holdings.released(request.component)
            self._mounted(request.number, problem)

        self._mounts.unmount(request, answer)

    def _mounted(self, number: int, problem: str) -> None:
        self._send(Mounted(number, problem[:TEXT_MAX]))

    def _run_tool(self, argv: Sequence[str], done: Callable[[int, str], object]) -> None:
        """Of our own: it takes as long as it takes, also when everything has to end."""
        try:
            job = self._begin("", argv, {"LC_ALL": "C"})
        except OSError as error:
            self._loop.call_later(0.0, partial(done, NOT_EXECUTED, str(error.strerror)))
            return

        def ended() -> None:
            assert job.status is not None
            done(job.status, job.error or job.output.text())

        job.ended = ended

    def _save(self) -> None:
        try:
            self._record.save()
        except OSError as error:
            self._send(Notice(f"If the guard is killed, the next one cannot undo everything: {error}"))

    # Executives come and go.

    @property
    def works(self) -> bool:
        """Something goes on, or is being ended, be there an executive or not."""
        return self._ends > 0 or bool(self._holdings.kept)

    def executive_gone(self) -> None:
        """What is kept goes on until the lease is over, all else ends."""
        may = self._outlives and self._heard and now() < self._lease
        pending, self._todo = self._todo, deque()
        for request in pending if may else ():
            if not isinstance(request, Run | Watch | WatchUnit) and not needs_lease(request):
                self._carry_out(request)
        if not may or not self._holdings.kept:
            self.end("the executive is gone")
            return
        self._stop_watching()
        for component in self._holdings.all(self._with_processes()) - self._holdings.kept:
            self._stop(Stop(0, component, ENDING_TIME))

    def executive_came(self) -> None:
        """It learns what there is; if everything is being ended, it hears of that when it is done."""
        for report in self._holdings.report(self._with_processes()) if not self._ends else ():
            self._send(report)

    def _with_processes(self) -> set[str]:
        return {*self._record.endings, *(job.component for job in self._reaper.jobs)}

    # The end.

    def _renew(self, request: Lease) -> None:
        self._lease, self._outlives = request.until, request.outlives
        self._addresses.renew(request.until)
        self._mounts.renew(request.until)
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = self._loop.call_at(request.until, self._run_out)
        self._send(Alive())

    def _run_out(self) -> None:
        leased = any(job.leased for job in self._reaper.jobs)
        if self._heard and (leased or self._holdings.kept or not self._record.is_empty):
            self._expired()

    def _expired(self) -> None:
        unleased = [request for request in self._todo if isinstance(request, Run) and not request.leased]
        self.end("the lease has ended", lambda job: job.leased)
        self._todo.extend(unleased)

    def _was_heard(self, request: Heard) -> None:
        self._heard = True

    def end(
        self,
        reason: str,
        which: Callable[[Owned], bool] = lambda job: True,
        done: Callable[[], object] = lambda: None,
    ) -> None:
        """Everything, at once: addresses first, so that nobody reaches what is about to die.

        File systems are unmounted when nothing of ours uses them any more, and then comes what is to be last.
        """
        self._heard = False
        self._ends += 1
        self._todo.clear()
        self._stop_watching()
        self._addresses.give_up_taking()
        for address in list(self._record.addresses):
            self._give_up(address)

        def clean() -> None:
            self._ends -= 1
            self._holdings.clear()
            self._send(Clean(reason))
            done()

        def unmounted() -> None:
            # What is to be last, and what could not end while others used it.
            self._run_endings(list(self._record.endings), clean)("")

        components = [one for one in self._record.endings if one not in self._record.last]
        ended = self._run_endings(components, lambda: self._mounts.end(unmounted))
        # Those that were just begun have no component.
        jobs = self._silence(lambda job: job.component != "" and which(job))
        Ending(self._loop, jobs, 0, partial(self._end_strays, ended))

    def _run_endings(
        self, components: Sequence[str], done: Callable[[], object]
    ) -> Callable[[str], object]:
        """Those of all these at once.  done: when they have ended, and what is returned was called."""
        left = [*components, ""]

        def ended(component: str, problem: str) -> None:
            if problem:
                self._send(Notice(f"{component or 'Guard'}: {problem[:TEXT_MAX]}"))
            left.remove(component)
            if not left:
                done()

        for component in list(components):
            self._run_ending(component, ENDING_TIME, partial(ended, component))
        return partial(ended, "")

    def _end_strays(self, done: Callable[[str], object], problem: str) -> None:
        """Some may have lost their parents without our hearing of it, or when these were killed."""
        self._reaper.look()
        strays = [self._reaper.strays] if self._reaper.strays.roots else []
        Ending(self._loop, strays, 0, lambda another: done(problem or another))


def needs_lease(request: Request) -> bool:
    """It begins something that must not run twice in the cluster."""
    return isinstance(request, Start | AddAddress | Mount) or (isinstance(request, Run) and request.leased)
