"""The command `aisexec-sim`: it runs, checks, traces and shrinks simulations.

Real time, files and signals are used only for progress, output and the timeout of a hanging run. They never
affect the simulated cluster.
"""

from __future__ import annotations

import argparse
import gc
import json
import os
import shlex
import signal
import sys
import threading
import time
import traceback
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing, contextmanager
from itertools import islice
from multiprocessing import get_context, parent_process
from pathlib import Path
from types import FrameType
from typing import TextIO

from aisexec.version import VERSION
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.cluster.run import Result, run, simulation_of
from aisexec_tools.sim.options import (
    CPU_TIME_LIMIT,
    FAILED,
    INTERRUPTED,
    OK,
    USAGE,
    USUAL_PROFILE,
    UsageError,
    build_parser,
    seed_range,
)
from aisexec_tools.sim.outcome import Job, Outcome, Totals
from aisexec_tools.sim.plans.faults import PROFILES
from aisexec_tools.sim.plans.mutations import MUTATIONS
from aisexec_tools.sim.plans.plan import VERBS, Plan, parse
from aisexec_tools.sim.plans.shrink import TRIES_MAX, Shrinker, failure, summary
from aisexec_tools.sim.services.registry import SERVICES
from aisexec_tools.sim.views.picture import svg
from aisexec_tools.sim.views.picture_page import html
from aisexec_tools.sim.views.trace import trace

CHUNK = 4
"""The largest number of seeds that a worker process gets at a time."""

PROGRESS_TERMINAL, PROGRESS_LOG = 0.5, 30.0
"""Seconds between two progress lines."""

GARBAGE = 100_000, 10, 10
"""High garbage collection thresholds: a run's records stay alive until it has been checked."""

SHRUNKEN_MAX = 3
"""The number of failing seeds whose plans are shrunk."""

SHRINK_SECONDS = 300.0
"""The real-time limit for shrinking one plan."""


class OverdueError(RuntimeError):
    """A run exceeded its CPU time limit."""


def main(argv: Sequence[str] | None = None) -> int:
    arguments = build_parser().parse_args(argv)
    before, garbage = signal.signal(signal.SIGTERM, _interrupt), gc.get_threshold()
    gc.set_threshold(*GARBAGE)
    try:
        return Command(arguments).run()
    except UsageError as error:
        print(f"aisexec-sim: {error}", file=sys.stderr)
        return USAGE
    except KeyboardInterrupt:
        print("aisexec-sim: interrupted", file=sys.stderr)
        return INTERRUPTED
    except BrokenPipeError:
        # The reader has closed the pipe, so discard the buffered output.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED
    finally:
        signal.signal(signal.SIGTERM, before)
        gc.set_threshold(*garbage)


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


# Runs.


def run_checked(
    plan: Plan, mutation: str, *, traced: bool = False, patience: float = CPU_TIME_LIMIT
) -> Result:
    """Run and check a plan under a CPU time limit. Exceptions are returned in the result."""

    def overdue(number: int, frame: FrameType | None) -> None:
        raise OverdueError(f"more than {patience:g} s of CPU time (--patience)")

    signal.signal(signal.SIGPROF, overdue)
    signal.setitimer(signal.ITIMER_PROF, patience)
    try:
        return run(plan, trace=traced, mutation=mutation)
    except Exception:  # from a checker, or a timeout outside the code under test
        return Result(plan, History(), crash=traceback.format_exc())
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def outcome_of(job: Job, plan: Plan, patience: float, *, traced: bool = False) -> tuple[Outcome, Result]:
    """Run a job and measure its CPU time."""
    begin = time.process_time()
    result = run_checked(plan, job.mutation, traced=traced, patience=patience)
    seconds = time.process_time() - begin
    outcome = Outcome(
        job, result.what, failure(result), len(plan.nodes), result.events, result.virtual, seconds
    )
    return outcome, result


def work(jobs: Sequence[Job], patience: float) -> list[Outcome]:
    """Run a batch of jobs in a worker process."""
    return [outcome_of(job, job.plan(), patience)[0] for job in jobs]


def begin_worker() -> None:
    """Initialise a worker process, and make it exit when its parent does."""
    gc.set_threshold(*GARBAGE)
    parent = parent_process()

    def follow() -> None:
        if parent is not None:
            parent.join()
            os._exit(FAILED)

    threading.Thread(target=follow, daemon=True).start()


@contextmanager
def interrupts_blocked() -> Iterator[None]:
    """Block SIGINT, so that workers started meanwhile inherit the mask and only the parent sees Ctrl-C."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})


def spread(
    jobs: Iterator[Job], processes: int, patience: float, chunk: int = CHUNK
) -> Generator[Outcome, None, None]:
    """Run jobs in one or more processes. Closing the iterator waits for the jobs that are running."""
    if processes == 1:
        for job in jobs:
            yield from work([job], patience)
        return
    # Spawn fresh interpreters, so that workers inherit no inconsistent state.
    pool = ProcessPoolExecutor(processes, get_context("spawn"), begin_worker)
    waiting: set[Future[list[Outcome]]] = set()
    try:
        while True:
            while len(waiting) < processes + 1 and (some := list(islice(jobs, chunk))):
                with interrupts_blocked():
                    waiting.add(pool.submit(work, some, patience))
            if not waiting:
                return
            done, waiting = wait(waiting, return_when=FIRST_COMPLETED)
            for future in done:
                yield from future.result()
    except BrokenProcessPool:
        raise UsageError("a worker process was killed (out of memory?)") from None
    finally:
        pool.shutdown(cancel_futures=True)


class Progress:
    """A progress display: one updating line on a terminal, or an occasional line in a log."""

    def __init__(self, totals: Totals, stream: TextIO) -> None:
        self._totals = totals
        self._stream = stream
        self._terminal = stream.isatty()
        self._begin = time.monotonic()
        self._next = self._begin + (0 if self._terminal else PROGRESS_LOG)

    def step(self) -> None:
        """Update the display after a run."""
        now = time.monotonic()
        self._totals.elapsed = now - self._begin
        if now < self._next:
            return
        self._next = now + (PROGRESS_TERMINAL if self._terminal else PROGRESS_LOG)
        end = "\r" if self._terminal else "\n"
        self._stream.write(self._totals.text() + ("\033[K" if self._terminal else "") + end)
        self._stream.flush()

    def end(self) -> None:
        """Record the elapsed time and clear the display."""
        self._totals.elapsed = time.monotonic() - self._begin
        if self._terminal:
            self._stream.write("\r\033[K")
            self._stream.flush()


class Command:
    """One invocation of `aisexec-sim`."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.totals = Totals()
        self.reports: list[dict[str, object]] = []
        self._check()

    def _check(self) -> None:
        """Validate the arguments before any run starts."""
        a = self.arguments
        if a.profile not in (known := ("all", "services", *PROFILES)):
            raise UsageError(f"unknown profile {a.profile}; choose from {', '.join(known)}")
        if a.plan is not None and (a.nodes or a.profile != USUAL_PROFILE):
            raise UsageError("--plan cannot be combined with --nodes or --profile")
        if a.mutation and a.mutation not in MUTATIONS:
            raise UsageError(f"unknown mutation {a.mutation}; see --list-mutations")
        if a.picture and Path(a.picture).suffix not in (".svg", ".html"):
            raise UsageError(f"--picture {a.picture}: the name must end in .svg or .html")
        for file in (a.trace, a.picture):
            if file and file != "-" and not Path(file).absolute().parent.is_dir():
                raise UsageError(f"{file}: no such directory")
        if not Path(a.output).is_dir():
            raise UsageError(f"--output {a.output}: no such directory")

    def run(self) -> int:
        """Execute the command and return its exit status."""
        a = self.arguments
        if a.list_profiles:
            self._list(PROFILES)
        elif a.list_steps:
            self._list({verb: usage for verb, (_, usage) in VERBS.items()})
        elif a.list_mutations:
            self._list({name: mutation.text for name, mutation in MUTATIONS.items()})
        elif a.print_plan:
            sys.stdout.write("".join(plan.text() for _, plan in self._plans()))
        elif a.seeds is not None:
            return self._many()
        else:
            return self._one()
        return OK

    @staticmethod
    def _list(entries: dict[str, str]) -> None:
        width = max(map(len, entries), default=0)
        for name, text in entries.items():
            print(f"{name:<{width}}  {text}")

    # Choosing the runs.

    def _jobs(self) -> Iterator[Job]:
        a = self.arguments
        seeds: Sequence[int] = seed_range(a.seeds) if a.seeds is not None else [a.seed]
        for seed in seeds:
            yield Job(seed, self._profile(seed), a.nodes, a.mutation)

    def _profile(self, seed: int) -> str:
        name: str = self.arguments.profile
        if name == "all":
            return list(PROFILES)[seed % len(PROFILES)]
        if name == "services":  # the services' configuration varies with seed % 4
            return list(SERVICES)[seed // 4 % len(SERVICES)]
        return name

    def _plans(self) -> Iterator[tuple[Job, Plan]]:
        a = self.arguments
        if a.plan is not None:
            plan = self._plan_from_file()
            yield Job(plan.seed, a.profile, a.nodes, a.mutation, a.plan), plan
        elif a.seed is None and a.seeds is None:
            raise UsageError("one of --seed, --seeds or --plan is required; see --help")
        else:
            yield from ((job, job.plan()) for job in self._jobs())

    def _plan_from_file(self) -> Plan:
        name = self.arguments.plan
        try:
            text = sys.stdin.read() if name == "-" else Path(name).read_text(encoding="utf-8")
            plan = parse(parse(text).text())  # round the times as a written plan does
            simulation_of(plan, trace=False)  # validates all steps
        except OSError as error:
            raise UsageError(f"{name}: {error.strerror}") from None
        except ValueError as error:
            raise UsageError(f"{name}: {error}") from None
        return plan

    # One run.

    def _one(self) -> int:
        a, totals = self.arguments, self.totals
        job, plan = next(self._plans())
        totals.wanted = 1
        begin = time.monotonic()
        outcome, result = outcome_of(job, plan, a.patience, traced=bool(a.trace or a.picture))
        totals.elapsed = time.monotonic() - begin
        totals.add(outcome)
        self._write_views(result)
        speed = outcome.virtual / max(totals.elapsed, 1e-6)
        self._print(
            f"seed {job.seed}, {len(plan.nodes)} nodes, {len(plan.steps)} steps: {outcome.events} events, "
            f"{outcome.virtual:.2f} virtual seconds in {totals.elapsed:.2f} s ({speed:.0f} times real time): "
            + ("FAILED" if outcome.what else "no violation found")
        )
        if outcome.what:
            self._report(outcome, plan, shrink=a.shrink)
        self._json()
        return totals.exit_code

    # Many runs.

    def _many(self) -> int:
        a, totals = self.arguments, self.totals
        totals.wanted = len(seed_range(a.seeds))
        self._run_all()
        totals.failed.sort(key=lambda outcome: outcome.job.seed)
        try:
            for number, outcome in enumerate(totals.failed):
                plan = outcome.job.plan()
                if number == 0 and (a.trace or a.picture):
                    self._write_views(run_checked(plan, a.mutation, traced=True, patience=a.patience))
                self._report(outcome, plan, shrink=a.shrink and number < SHRUNKEN_MAX)
        except KeyboardInterrupt:
            totals.interrupted = True
        self._print(("interrupted: " if totals.interrupted else "") + totals.text())
        self._json()
        return totals.exit_code

    def _run_all(self) -> None:
        a, totals = self.arguments, self.totals
        progress = Progress(totals, sys.stderr)
        chunk = max(1, min(CHUNK, totals.wanted // (4 * a.jobs)))
        try:
            with closing(spread(self._jobs_in_time(), a.jobs, a.patience, chunk)) as outcomes:
                for outcome in outcomes:
                    totals.add(outcome)
                    progress.step()
                    if a.failures and len(totals.failed) >= a.failures:
                        break
        except KeyboardInterrupt:
            totals.interrupted = True
        finally:
            progress.end()

    def _jobs_in_time(self) -> Iterator[Job]:
        limit = self.arguments.seconds
        begin = time.monotonic()
        for job in self._jobs():
            if limit is not None and time.monotonic() - begin > limit:
                return
            yield job

    # Output.

    def _print(self, text: str) -> None:
        """Print a line for the user, on standard error if standard output carries JSON or a trace."""
        quiet = self.arguments.json or self.arguments.trace == "-"
        print(text, file=sys.stderr if quiet else sys.stdout, flush=True)

    def _json(self) -> None:
        if not self.arguments.json:
            return
        summary = {"version": VERSION, **self.totals.summary(), "failures": self.reports}
        print(json.dumps(summary, indent=2))

    def _write_views(self, result: Result) -> None:
        a = self.arguments
        if a.trace:
            _write(a.trace, trace(result, width=a.width))
        if a.picture:
            _write(a.picture, html(result) if a.picture.endswith(".html") else svg(result))

    def _report(self, outcome: Outcome, plan: Plan, *, shrink: bool) -> None:
        repeat = _shell(outcome.job.command())
        report: dict[str, object] = {
            "seed": outcome.job.seed,
            "profile": outcome.job.profile,
            "nodes": outcome.nodes,
            "property": outcome.failure,
            "what": outcome.what,
            "command": repeat,
        }
        self.reports.append(report)
        self._print(f"seed {outcome.job.seed} FAILED: {outcome.what}\n  repeat it: {repeat}")
        if shrink:
            file, text = self._shrunken(outcome, plan)
            again = outcome.job._replace(file=str(file))
            view_command = _shell([*again.command(), "--trace", "-"])
            report.update(plan=str(file), shrunken=text, look=view_command)
            self._print(f"  shrunk {text}: {file}\n  view it: {view_command}")

    def _shrunken(self, outcome: Outcome, plan: Plan) -> tuple[Path, str]:
        """Shrink a failing plan and write it. Return the file and a summary of the reduction."""
        a = self.arguments
        deadline = time.monotonic() + SHRINK_SECONDS
        interrupted = False

        def still_fails(smaller: Plan) -> bool:
            if time.monotonic() > deadline:
                raise TimeoutError
            return failure(run_checked(smaller, a.mutation, patience=a.patience)) == outcome.failure

        shrinker = Shrinker(plan, still_fails, tries_max=TRIES_MAX)
        try:
            shrinker.shrink()
        except TimeoutError:
            pass
        except KeyboardInterrupt:
            interrupted = True
        file = Path(a.output, outcome.job.plan_name())
        origin = (f"aisexec {VERSION}: {outcome.what}", _shell(outcome.job.command()))
        head = "".join(f"# {' '.join(line.split())}\n" for line in origin)
        _write(str(file), head + shrinker.plan.text())
        if interrupted:
            raise KeyboardInterrupt
        return file, summary(plan, shrinker)


def _shell(words: Sequence[str]) -> str:
    """Return a shell command line that invokes this command in the same way, with the given arguments."""
    module = Path(sys.argv[0]).name == "__main__.py"
    return shlex.join([*(["python", "-m", "aisexec_tools.sim"] if module else ["aisexec-sim"]), *words])


def _write(name: str, text: str) -> None:
    """Write text as UTF-8, regardless of the locale. Raises UsageError."""
    data = text.encode("utf-8", "backslashreplace")
    if name == "-":
        sys.stdout.flush()
        sys.stdout.buffer.write(data)
        sys.stdout.flush()
        return
    try:
        Path(name).write_bytes(data)
    except OSError as error:
        raise UsageError(f"{name}: {error.strerror}") from None
