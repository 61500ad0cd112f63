"""Records and runs the cleanup commands, which stop what a component holds outside its own processes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from aisexec_guard.jobs import Completed
from aisexec_guard.loop import Loop, now
from aisexec_guard.protocol import Run, Start
from aisexec_guard.reaper import Reaper
from aisexec_guard.record import Record
from aisexec_guard.termination import Termination

Execute = Callable[[list[str], dict[str, str], float, Completed], None]
"""Runs a command that belongs to no component, with an environment and a timeout. Raises OSError."""


class Cleanups:
    """The cleanup commands in the record. A command is forgotten only when it has succeeded."""

    def __init__(
        self,
        loop: Loop,
        reaper: Reaper,
        record: Record,
        save: Callable[[], None],
        execute: Execute,
        on_problem: Callable[[str, str], object],
    ) -> None:
        self._loop = loop
        self._reaper = reaper
        self._record = record
        self._save = save
        self._execute = execute
        self._on_problem = on_problem
        self._running: dict[str, list[Callable[[str], object]]] = {}
        """The callbacks that wait for each component's running command."""

    def record(self, request: Run | Start) -> None:
        """Record the request's cleanup command, if it has one."""
        ending, record = (request.ending, request.env), self._record
        becomes_last = isinstance(request, Run) and request.last and request.component not in record.last
        if request.ending and (becomes_last or record.cleanups.get(request.component) != ending):
            record.cleanups[request.component] = ending
            if becomes_last:
                record.last.append(request.component)
            self._save()

    def run(self, component: str, timeout: float, done: Callable[[str], object]) -> None:
        """Run the component's command, if any, and call `done` with an error text or "".

        A start that is still running is killed first, or it could take effect after the cleanup.
        """
        if component not in self._record.cleanups:
            done("")
        elif component in self._running:  # the lease has expired during a stop, which keeps its time
            self._running[component].append(done)
        else:
            self._running[component] = [done]
            jobs = (job for job in self._reaper.jobs if job.component == component)
            changing = [job for job in jobs if job.changes_component and job.status is None]
            Termination(self._loop, changing, 0, partial(self._run_now, component, timeout))

    def _run_now(self, component: str, timeout: float, problem: str) -> None:
        record = self._record
        argv, env = record.cleanups[component]

        def finish(problem: str) -> None:
            for callback in self._running.pop(component):
                callback(problem)

        def completed(status: int, timed_out: bool, output: str) -> None:
            if status == 0:
                record.cleanups.pop(component, None)
                record.last = [one for one in record.last if one != component]
                self._save()
                finish("")
            else:
                how = "timed out" if timed_out else f"failed with status {status}"
                finish(f"{' '.join(argv)} {how}: {output}")

        if problem:
            finish(problem)
            return
        try:
            self._execute(argv, env, timeout, completed)
        except OSError as error:
            finish(f"{' '.join(argv)}: {error.strerror}")

    def run_all(self, components: Iterable[str], done: Callable[[], object]) -> Callable[[], None]:
        """Run the components' commands in parallel, and repeat the failed ones whenever another succeeds.

        One may need another to be done, and must not wait for unrelated ones: other nodes take over each
        service after its own stop time. `done` is called once nothing runs any more, and the returned
        callback has been called too.
        """
        failed: dict[str, str] = {}
        running, successes = 1, 0

        def start(component: str) -> None:
            nonlocal running
            running += 1
            timeout = self._record.cleanup_timeout(component)
            self.run(component, timeout, partial(ended, component, successes, now() + timeout))

        def ended(component: str, known_successes: int, deadline: float, problem: str) -> None:
            nonlocal successes, failed
            if not problem:
                successes += 1
                again, failed = failed, {}
                for one in again:
                    start(one)
            elif now() >= deadline:  # another timeout would hold up the file systems of all services
                self._on_problem(component, problem)
            elif successes != known_successes:
                start(component)
            else:
                failed[component] = problem
            release()

        def release() -> None:
            nonlocal running
            running -= 1
            if not running:
                for component, problem in failed.items():
                    self._on_problem(component, problem)
                done()

        for component in list(components):
            start(component)
        return release
