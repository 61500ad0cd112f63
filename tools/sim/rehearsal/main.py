"""The work of `aisctl rehearse`: it reads the files, runs worker processes and enforces the time limit."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, as_completed
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing, suppress
from multiprocessing import get_context
from pathlib import Path
from typing import Final, TextIO

from aisexec.config.amf.load import amf_path
from aisexec.config.explain import check_report
from aisexec.config.files import advice_for, read_file
from aisexec.config.paths import config_path
from aisexec_tools.sim.main import begin_worker, interrupts_blocked
from aisexec_tools.sim.rehearsal.arguments import durations, switches
from aisexec_tools.sim.rehearsal.files import DUMMY_AMF, File, Files
from aisexec_tools.sim.rehearsal.model import read
from aisexec_tools.sim.rehearsal.options import FOUND, INCOMPLETE, OK, Options
from aisexec_tools.sim.rehearsal.rehearsal import Rehearsal, Results, Task
from aisexec_tools.sim.rehearsal.report import data, report
from aisexec_tools.sim.rehearsal.scenario import Outcome, Run, Scenario, Setting, perform
from aisexec_tools.sim.views.picture import svg
from aisexec_tools.sim.views.picture_page import html
from aisexec_tools.sim.views.trace import trace

BAR: Final = 30
"""The width of the progress bar, in characters."""
FOR_REMEDIES: Final = 0.4
"""The fraction of the time limit that is reserved for testing remedies."""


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
    """A pool of worker processes that run scenarios within a time limit."""

    def __init__(self, processes: int, seconds: float, stream: TextIO) -> None:
        """Create a pool. `seconds` is the limit, 0 for none. Progress goes to `stream` if it is a terminal.
        """
        self._begin = time.monotonic()
        self._seconds = seconds or float("inf")
        self._stream = stream if stream.isatty() else None
        self._processes = processes
        self._pool: ProcessPoolExecutor | None = None

    def close(self) -> None:
        """Clear the progress bar and cancel the runs that have not started."""
        if self._stream is not None:
            self._stream.write("\r\033[K")
        if self._pool is not None:
            self._pool.shutdown(cancel_futures=True)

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
        """Yield the index and outcome of each task that finishes before the deadline."""
        if self._processes == 1 or len(tasks) == 1:
            for place, task in enumerate(tasks):
                if place and time.monotonic() > until:
                    return
                yield place, perform(*task)
            return
        if self._pool is None:
            self._pool = ProcessPoolExecutor(self._processes, get_context("spawn"), begin_worker)
        with interrupts_blocked():
            waiting: dict[Future[Outcome], int] = {
                self._pool.submit(perform, *task): place for place, task in enumerate(tasks)
            }
        try:
            with suppress(TimeoutError):
                for future in as_completed(waiting, max(0.1, until - time.monotonic())):
                    yield waiting[future], future.result()
        except BrokenProcessPool:
            raise UsageError("a worker process was killed (out of memory?)") from None
        finally:
            for future in waiting:
                future.cancel()

    def _progress(self, word: str, done: int, wanted: int) -> None:
        if self._stream is None:
            return
        full = BAR * done // max(1, wanted)
        bar = "#" * full + "." * (BAR - full)
        left = max(0.0, self._begin + self._seconds - time.monotonic())
        time_left = f", {left:.0f} s at most" if left < float("inf") else ""
        self._stream.write(f"\r[{bar}] {word}: {done} of {wanted}{time_left}\033[K")
        self._stream.flush()
