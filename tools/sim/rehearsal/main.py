"""The work of `aisctl rehearse`: it reads the files, runs worker processes and enforces the time limit."""

from __future__ import annotations

import gc
import json
import os
import sys
import time
from collections import Counter, deque
from collections.abc import Generator, Mapping, Sequence
from contextlib import closing
from math import inf
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Final, TextIO, cast

from aisexec.config.amf.load import amf_path
from aisexec.config.explain import check_report
from aisexec.config.files import advice_for, read_file
from aisexec.config.paths import config_path
from aisexec_tools.sim.main import begin_worker, interrupts_blocked
from aisexec_tools.sim.rehearsal.arguments import durations, switches
from aisexec_tools.sim.rehearsal.files import DUMMY_AMF, File, Files
from aisexec_tools.sim.rehearsal.model import read
from aisexec_tools.sim.rehearsal.options import FOUND, INCOMPLETE, OK, Options
from aisexec_tools.sim.rehearsal.rehearsal import TIMES, Rehearsal, Results, Task
from aisexec_tools.sim.rehearsal.report import data, report
from aisexec_tools.sim.rehearsal.scenario import Outcome, Run, Scenario, Setting, perform
from aisexec_tools.sim.views.picture import svg
from aisexec_tools.sim.views.picture_page import html
from aisexec_tools.sim.views.trace import trace

BAR: Final = 30
"""The width of the progress bar, in characters."""
FOR_REMEDIES: Final = 0.4
"""The fraction of the time limit that is reserved for testing remedies."""
STARTED_MAX: Final = TIMES + 1
"""The limit of started clusters that are kept: one for each timing of the single failures, and a remedy's."""
WAIT_MAX: Final = 3600.0
"""The longest single wait for the workers, in seconds. `poll` refuses very long ones."""


class UsageError(Exception):
    """The command cannot run; the message says why."""


def rehearse(arguments: Options) -> int:
    """Rehearse, print the report, and return the exit status. Raise UsageError."""
    for name in filter(None, (arguments.picture, arguments.trace)):
        if name != "-" and not Path(name).absolute().parent.is_dir():
            raise UsageError(f"{name}: no such directory")
    if arguments.picture and Path(arguments.picture).suffix not in (".svg", ".html"):
        raise UsageError(f"--picture {arguments.picture}: the name must end in .svg or .html")
    files = _files(arguments)
    loaded, model = read(files)
    if model is None:
        raise UsageError(check_report(loaded))
    if not model.simulated:
        raise UsageError(f"{files.amf.name} has no service that can be rehearsed")
    try:
        together = switches(arguments.together, model)
        setting = Setting(files, durations(arguments.takes, model), arguments.watchdog)
    except ValueError as error:
        raise UsageError(str(error)) from None
    with closing(
        WorkerPool(arguments.jobs or len(os.sched_getaffinity(0)), arguments.seconds, sys.stderr)
    ) as pool:
        results = Rehearsal(setting, loaded, model, pool.perform, together, arguments.seeds).results()
    text = json.dumps(data(results, files), indent=2) + "\n" if arguments.json else ""
    sys.stdout.write(text or report(results, files, everything=arguments.all))
    _show(arguments, setting, results)
    if any(finding.size <= 1 for finding in results.findings):
        return FOUND
    return INCOMPLETE if results.runs < results.wanted else OK


def _files(arguments: Options) -> Files:
    main_file = config_path(arguments.config)
    amf = arguments.amf or amf_path(main_file)
    amf = amf.removeprefix("./") if amf else ""
    corosync = _read(main_file, "name another with -c FILE")
    return Files(corosync, _read(amf, "name another with --amf FILE") if amf else DUMMY_AMF, not amf)


def _read(name: str, write: str) -> File:
    try:
        return File(name, bytes(read_file(name)))
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise UsageError(f"{name}: can't read file: {reason}; {advice_for(error, write)}") from None


def _show(arguments: Options, setting: Setting, results: Results) -> None:
    """Write the picture and the trace of the worst case, if they were requested."""
    worst = next((finding.scenarios[0] for finding in results.findings), None)
    worst = worst or next(
        (one.scenario for one in sorted(results.times, key=lambda one: -one.worst) if one.scenario),
        Scenario(),
    )
    if not (arguments.picture or arguments.trace):
        return
    run = Run(setting, worst, traced=True)
    run.outcome()
    result = run.result()
    for name, text in (
        (arguments.picture, (html if str(arguments.picture).endswith(".html") else svg)(result)),
        (arguments.trace, trace(result)),
    ):
        if name == "-":
            sys.stdout.write(text)
        elif name:
            try:
                Path(name).write_text(text, "utf-8", "backslashreplace")
            except OSError as error:
                raise UsageError(f"{name}: {error.strerror}") from None


class WorkerPool:
    """Runs scenarios within a time limit, each in a worker process of its own.

    The start of the cluster is a quarter of a typical run, and equal for all scenarios with one setting and
    seed. The pool therefore simulates it once, and forks the workers from the result. It starts no threads.
    """

    def __init__(self, processes: int, seconds: float, stream: TextIO) -> None:
        """Create a pool. `seconds` is the limit, 0 for none. Progress goes to `stream` if it is a terminal.
        """
        self._begin = time.monotonic()
        self._seconds = seconds or inf
        self._stream = stream if stream.isatty() else None
        self._processes = processes
        self._started: dict[tuple[Setting, int], Run] = {}
        """The runs that wait before their first failure, by setting and seed. Only workers continue them."""

    def close(self) -> None:
        """Clear the progress bar."""
        if self._stream is not None:
            self._stream.write("\r\033[K")

    def perform(self, tasks: Sequence[Task], word: str) -> Mapping[Task, Outcome]:
        """Run as many tasks as time allows. `word` names the phase for the progress bar."""
        until = self._begin + self._seconds * (1 if word == "remedies" else 1 - FOR_REMEDIES)
        done: dict[Task, Outcome] = {}
        with closing(self._outcomes(tasks, until)) as outcomes:
            for place, outcome in outcomes:
                done[tasks[place]] = outcome
                self._progress(word, len(done), len(tasks))
        return done

    def _outcomes(self, tasks: Sequence[Task], until: float) -> Generator[tuple[int, Outcome], None, None]:
        """Yield the index and outcome of each task that finishes before the deadline.

        If the tasks run one at a time, the first one always runs, and the deadline interrupts none.
        """
        is_serial = self._processes == 1 or len(tasks) == 1
        users = Counter((setting, scenario.seed) for setting, scenario in tasks)
        waiting = deque(enumerate(tasks))
        workers: dict[Connection, tuple[int, BaseProcess]] = {}
        try:
            while waiting or workers:
                while waiting and len(workers) < self._processes:
                    place, (setting, scenario) = waiting.popleft()
                    if (place or not is_serial) and time.monotonic() > until:
                        return
                    started = self._started_run(setting, scenario.seed, users[setting, scenario.seed])
                    with interrupts_blocked():
                        pipe, process = _fork(setting, scenario, started)
                        workers[pipe] = place, process
                timeout = None if is_serial else min(until - time.monotonic(), WAIT_MAX)
                ready = cast("list[Connection]", wait(list(workers), timeout))
                if not ready and time.monotonic() > until:
                    return
                for pipe in ready:
                    place, process = workers[pipe]
                    outcome = _receive(pipe, process)
                    del workers[pipe]
                    _end(pipe, process)
                    yield place, outcome
        finally:
            for pipe, (_, process) in workers.items():
                _end(pipe, process)

    def _started_run(self, setting: Setting, seed: int, users: int) -> Run | None:
        """Return the started cluster for `users` tasks, or None if each worker should start its own.

        This process starts one cluster at a time, which saves no time if all users can run at once.
        """
        key = setting, seed
        if key not in self._started and users > self._processes:
            if len(self._started) == STARTED_MAX:
                self._started.popitem()[1].stage.end()  # the first ones are needed again by later phases
            self._started[key] = run = Run(setting, Scenario(seed=seed))
            run.start()
        return self._started.get(key)

    def _progress(self, word: str, done: int, wanted: int) -> None:
        if self._stream is None:
            return
        full = BAR * done // max(1, wanted)
        bar = "#" * full + "." * (BAR - full)
        left = max(0.0, self._begin + self._seconds - time.monotonic())
        time_left = f", {left:.0f} s at most" if left < inf else ""
        self._stream.write(f"\r[{bar}] {word}: {done} of {wanted}{time_left}\033[K")
        self._stream.flush()


def _fork(setting: Setting, scenario: Scenario, started: Run | None) -> tuple[Connection, BaseProcess]:
    """Start a worker for one scenario. Return the pipe on which it sends the outcome, and the process."""
    context = get_context("fork")
    reader, writer = context.Pipe(duplex=False)

    def work() -> None:
        gc.freeze()  # a collection would write to all inherited objects, and so copy their pages
        begin_worker()
        writer.send(perform(setting, scenario) if started is None else started.finish(scenario))

    process = context.Process(target=work, name="rehearsal")
    with writer:
        try:
            process.start()
        except OSError as error:
            raise UsageError(f"cannot start a worker process: {error.strerror}; try fewer --jobs") from None
    return reader, process


def _receive(pipe: Connection, process: BaseProcess) -> Outcome:
    """Return a worker's outcome. Raise UsageError if the worker was killed."""
    try:
        return cast("Outcome", pipe.recv())
    except (EOFError, OSError):
        process.join()
    if process.exitcode is not None and process.exitcode < 0:
        raise UsageError("a worker process was killed (out of memory?)")
    raise RuntimeError("the simulation of a scenario has failed; its traceback is above")


def _end(pipe: Connection, process: BaseProcess) -> None:
    process.kill()
    process.join()
    process.close()
    pipe.close()
