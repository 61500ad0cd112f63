"""The programs that the guard has started, each below its own shim, and those of a crashed guard."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from aisexec_guard.check_protocol import RESIDENT
from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Emptied, Event, Executed, Exited, Observed, ProcessesSeen
from aisexec_guard.core.processes import KILLED, NOT_EXECUTED
from aisexec_guard.core.unit_members import abridge, shows_kinds
from aisexec_guard.environment import inherited_by, proxy_secrets
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.accounts import Accounts
from aisexec_guard.kernel.child import STATUS, open_shim, start_child
from aisexec_guard.kernel.loop import Loop, Timer, now
from aisexec_guard.kernel.output import Output
from aisexec_guard.kernel.processes import (
    KILL_INTERVAL,
    children_lister,
    describe,
    parent_of,
    reap_children,
)
from aisexec_guard.kernel.record_file import RecordFile
from aisexec_guard.kernel.secrets import secrets_in
from aisexec_guard.kernel.trees import Tree
from aisexec_guard.protocol import OUTPUT_MAX, Notice

Emit = Callable[[Event], object]

STATUSES_AT_ONCE: Final = 8192
"""As many reports of a shim as a pipe holds."""
UNABRIDGED_MAX: Final = 1 << 20
"""The most bytes that are read of the properties of systemd units, which `abridge` then shortens."""
HARMLESS_SUFFIX: Final = ".harmless"
"""Ends the name of a cgroup for whose processes the next guard does not wait."""


class Job(Tree):
    """One program and all its descendants."""

    def __init__(self, loop: Loop, emit: Emit, resource: int, shim: int, cgroup: str, output: Output) -> None:
        super().__init__(loop, shim, cgroup)
        self._emit = emit
        self.resource = resource
        self.output = output
        self.pid = 0
        """The main process. It is 0 until the shim has named it, and -1 once it has exited."""
        self.on_reaped: Callable[[int, int], object] = lambda pid, status: None
        self.errors = self.statuses = -1
        """The pipes with the result of exec(2) and with the exit statuses, or -1 once they are closed."""

    def listen(self, errors: int, statuses: int) -> None:
        self.errors, self.statuses = errors, statuses
        for fd in (descriptor for descriptor in (errors, statuses) if descriptor >= 0):
            os.set_blocking(fd, False)
        self._watch()

    def _watch(self) -> None:
        """Watch only the pipe that `poll` reads next. Data in the other would keep the loop spinning."""
        if (fd := self.errors if self.errors >= 0 else self.statuses) >= 0:
            self._loop.watch(fd, self.poll)

    def poll(self) -> None:
        """Emit the events that are waiting in the pipes."""
        with suppress(BlockingIOError):
            if self.errors >= 0:
                problem = os.read(self.errors, 4096).decode("utf-8", "replace")
                self.errors = self._close(self.errors)
                self._watch()
                self._emit(Executed(self.resource, problem))
            if self.statuses >= 0:
                data = os.read(self.statuses, STATUSES_AT_ONCE * STATUS.size)
                for pid, status in STATUS.iter_unpack(data):
                    self._on_status(pid, status)
                if not data:
                    self.statuses = self._close(self.statuses)
                    if self.pid >= 0:  # the shim has died, and the kernel has killed the program
                        self._on_exit(KILLED if self.pid else NOT_EXECUTED)

    def _on_status(self, pid: int, status: int) -> None:
        if not self.pid:
            self.pid = pid
            return
        self.on_reaped(pid, status)
        if pid == self.pid:
            self._on_exit(status)

    def _on_exit(self, status: int) -> None:
        self.pid = -1
        survivors = "" if status else self.survivors()
        self._emit(Exited(self.resource, status, self.output.text(), survivors))

    def _close(self, fd: int) -> int:
        self._loop.forget(fd)
        os.close(fd)
        return -1

    def finish(self) -> None:
        """Release what the job has used, because its last process has exited."""
        self.close()
        self.poll()
        self.poll()  # the end of the file
        self.output.text()  # drain the pipe, so that the last lines reach the log
        self.output.close()
        cgroups.remove(self.cgroup)
        self._emit(Emptied(self.resource))


class Jobs:
    """Starts programs, and reaps the guard's children."""

    def __init__(self, loop: Loop, emit: Emit, record: RecordFile, cgroup: str) -> None:
        """`cgroup` is the parent of the programs' cgroups, or empty."""
        self._loop = loop
        self._emit = emit
        self._record = record
        self._cgroup = cgroup
        self._prefix = f"{round(1000 * now()):x}"
        """Keeps this guard's cgroups apart from those of its predecessor."""
        self._shim = open_shim()
        self.on_reaped: Callable[[int, int], object] = lambda pid, status: None
        """Gets the pid and the exit status of each process that a shim has reaped."""
        self.by_resource: dict[int, Job] = {}
        self.children: dict[int, Job | None] = {}
        """The children that the guard has forked: the shims with their jobs, and helpers."""
        self._orphaned: list[Job] = []
        """The jobs whose shim was killed. Their processes are now among the guard's other children."""
        self._leftovers: dict[int, list[str]] = {}
        """The cgroups of an earlier guard, by the resource that has adopted them."""
        self._unforked: dict[int, Spawn] = {}
        self._next_kill: Timer | None = None

    def spawn(self, effect: Spawn, emit: Emit | None = None, output_max: int = OUTPUT_MAX) -> None:
        """Start a program. Its events go to `emit`, if that is given, and otherwise to the core."""
        emit = emit or self._emit
        if shows_kinds(effect.argv):
            emit = partial(_emit_abridged, emit, output_max)
            output_max = UNABRIDGED_MAX
        suffix = HARMLESS_SUFFIX if effect.is_harmless else ""
        cgroup = self._cgroup and f"{self._cgroup}/{self._prefix}.{effect.resource}{suffix}"
        lock = -1 if effect.is_harmless else self._record.shim_lock
        accounts = Accounts(self._record.accounts_prefix, effect.component, effect.lookup)
        secrets = secrets_in(effect.env) + proxy_secrets(inherited_by(effect.component, effect.env))
        try:
            output, writer = Output.open(self._loop, effect.log, secrets)
            output.limit = output_max
            output.is_resident = RESIDENT in effect.env
            try:
                shim, errors, statuses = start_child(effect, accounts, cgroup, writer, self._shim, lock)
            finally:
                os.close(writer)  # after a failure, the output closes itself at the end of the file
        except OSError as error:
            end_at_once(emit, effect.resource, NOT_EXECUTED, str(error.strerror))
            return
        self._add(Job(self._loop, emit, effect.resource, shim, cgroup, output)).listen(errors, statuses)

    def spawn_soon(self, effect: Spawn) -> None:
        """Start a program in a turn of the loop of its own. A renewal must not wait for hundreds of forks."""
        self._unforked[effect.resource] = effect
        self._loop.defer(self._fork_next)

    def _fork_next(self) -> None:
        if self._unforked:
            self._loop.defer(self._fork_next)
            self.spawn(self._unforked.pop(next(iter(self._unforked))))

    def _add(self, job: Job) -> Job:
        self.by_resource[job.resource] = self.children[job.root] = job
        job.on_reaped = self.on_reaped
        return job

    def look(self, resource: int) -> None:
        if (job := self.by_resource.get(resource)) is not None:
            job.poll()
            text = job.output.text()
            self._emit(ProcessesSeen(resource, text, job.names(), job.output.next_test_at))
        else:
            left = (
                pid for leftover in self._leftovers.get(resource, ()) for pid in cgroups.pids_in(leftover)
            )
            self._emit(ProcessesSeen(resource, "", describe(left) or "the children of aisexec-shim"))

    def pids(self, is_meant: Callable[[int], bool]) -> Iterator[int]:
        """Yield the processes of those resources for which `is_meant` returns True."""
        for resource, job in self.by_resource.items():
            if is_meant(resource):
                yield from job.pids()

    def will_report(self, pid: int) -> bool:
        """Return True if `on_reaped` has yet to get a process that has exited."""
        if self.children.get(parent_of(pid)) is not None:
            return True
        for job in list(self.by_resource.values()):
            job.poll()
        return False

    def reap(self) -> None:
        for pid, status in reap_children()[0].items():
            if (job := self.children.pop(pid, None)) is None:
                continue
            if status:
                job.root, job.excluded = os.getpid(), self.children
                self._orphaned.append(job)
                job.kill()
                if os.WIFSIGNALED(status):
                    self._emit(
                        Observed(Notice(f"aisexec-shim (process {pid}) was killed; killing its processes"))
                    )
            else:
                self._finish(job)
        if self._orphaned and not self._has_orphans():
            while self._orphaned:
                self._finish(self._orphaned.pop())

    def _has_orphans(self) -> bool:
        return any(pid not in self.children for pid in children_lister()(os.getpid()))

    def _finish(self, job: Job) -> None:
        del self.by_resource[job.resource]
        job.finish()

    def adopt_leftovers(self, resource: int) -> None:
        directories = []
        with suppress(OSError):
            directories = (
                [entry.path for entry in os.scandir(self._cgroup) if entry.is_dir()] if self._cgroup else []
            )
        self._leftovers[resource] = directories
        if count := sum(len(cgroups.pids_in(directory)) for directory in directories):
            self._emit(Observed(Notice(f"Killed processes left by an earlier guard: {count}")))

    def kill(self, resource: int) -> None:
        if resource in self.by_resource:
            self.by_resource[resource].kill()
        elif self._unforked.pop(resource, None) is not None:
            end_at_once(self._emit, resource, KILLED, "")
        elif (directories := self._leftovers.get(resource)) is not None:
            if self._next_kill is not None:
                self._next_kill.cancel()
            # The shims of a crashed guard kill their own processes.
            for directory in directories:
                cgroups.kill(directory)
            awaited = (directory for directory in directories if not directory.endswith(HARMLESS_SUFFIX))
            if self._record.has_earlier_shims or any(map(cgroups.is_populated, awaited)):
                self._next_kill = self._loop.call_later(KILL_INTERVAL, lambda: self.kill(resource))
                return
            for directory in self._leftovers.pop(resource):
                cgroups.remove(directory)
            self._emit(Emptied(resource))

    def snapshot(self) -> list[dict[str, Any]]:
        """Return the core's jobs for `resume`, with the descriptors that must stay open."""
        jobs = (job for job in self.by_resource.values() if job.resource > 0)
        return [
            {
                "resource": job.resource, "shim": job.root, "pid": job.pid, "cgroup": job.cgroup,
                "output": job.output.snapshot(), "descriptors": [job.errors, job.statuses, job.output.fd],
            }
            for job in jobs
        ]  # fmt: skip

    def resume(self, snapshot: list[dict[str, Any]]) -> None:
        for saved in snapshot:
            errors, statuses, fd = saved["descriptors"]
            output = Output.resume(self._loop, fd, saved["output"])
            job = self._add(
                Job(self._loop, self._emit, saved["resource"], saved["shim"], saved["cgroup"], output)
            )
            job.pid = saved["pid"]
            job.listen(errors, statuses)

    @property
    def has_orphaned(self) -> bool:
        return bool(self._orphaned)


def _emit_abridged(emit: Emit, output_max: int, event: Event) -> None:
    if isinstance(event, Exited):
        is_whole = not event.status and len(event.output) < UNABRIDGED_MAX // 2
        event = event._replace(output=(abridge(event.output) if is_whole else event.output)[-output_max:])
    emit(event)


def end_at_once(emit: Emit, resource: int, status: int, problem: str) -> None:
    """Emit the events of a program that has never had a process."""
    for event in (Executed(resource, problem), Exited(resource, status), Emptied(resource)):
        emit(event)
