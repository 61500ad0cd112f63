"""Starts the processes of one node, and restarts those that fail, as systemd would.

    python -P launcher.py PLAN

This script runs with the Python of the library under test, so it imports nothing from `tests`. It imports
libais once and forks each process, because a hundred imports would take longer than a scenario.
"""

import contextlib
import ctypes
import gc
import importlib
import json
import logging
import os
import signal
import sys
import threading
import time
from pathlib import Path

DIVISORS = {
    "CONNECTION_TIMEOUT": 3,  # The nodes' token timeout and lease are shorter by about this factor, too.
    "JOB_RETURN_WAIT": 75,
    "STALL_TIME": 75,
    "MAX_BACKOFF_DEFAULT": 15,
}
"""The library's long waits, and how much shorter they are here. A release may lack some of them."""

MODULES_WITH_WAITS = ("libais.limits", "libais.msg._held")
PRELOADED = ("asyncio", "concurrent.futures.thread", "libais.connection", "libais.cmap", "libais.evs")
RESTART_PAUSE = 1.0
POLL = 0.1
TIMED_NICENESS = -10
PR_SET_PDEATHSIG = 1

sys.path.insert(0, str(Path(__file__).with_name("programs")))
world = importlib.import_module("world")
libc = ctypes.CDLL(None)


def shorten_waits():
    """Divide the constants before other modules copy them."""
    shortened = set()
    for module in map(importlib.import_module, MODULES_WITH_WAITS):
        for name in DIVISORS.keys() & vars(module).keys() - shortened:
            setattr(module, name, getattr(module, name) / DIVISORS[name])
            shortened.add(name)


def supervise(processes):
    """Run the processes until SIGTERM, and return None. In a forked child, return its entry of the plan."""
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    due = [(0.0, process) for process in processes]
    running = {}
    while not signals:
        while due and due[0][0] <= time.monotonic():
            _, process = due.pop(0)
            pid = os.fork()
            if pid == 0:
                return process
            running[pid] = process
        time.sleep(POLL)
        while running and (ended := os.wait3(os.WNOHANG))[0]:
            pid, status, usage = ended
            process = running.pop(pid)
            record_for(process, "cpu", usage.ru_utime + usage.ru_stime)
            record_for(process, "exit", os.waitstatus_to_exitcode(status))
            if status:
                due.append((time.monotonic() + RESTART_PAUSE, process))
    for pid in running:
        os.kill(pid, signal.SIGKILL)
    for pid, process in running.items():
        _, _, usage = os.wait4(pid, 0)
        record_for(process, "cpu", usage.ru_utime + usage.ru_stime)
    return None


def record_for(process, kind, key):
    with Path(process["directory"], "facts").open("ab", buffering=0) as facts:
        facts.write(world.line(process["environment"]["ORDINARY_PROCESS"], kind, key))


def is_clear(error):
    """Return true if the error tells the user that the cluster or the database has failed."""
    import libais

    if isinstance(error, BaseExceptionGroup):
        return all(map(is_clear, error.exceptions))
    return isinstance(error, libais.CsException | world.DatabaseError | TimeoutError)


def record_error(error):
    world.record("error" if is_clear(error) else "crash", type(error).__name__, error)


class WarningRecorder(logging.Handler):
    """Records what the library would print on standard error."""

    def emit(self, record):
        world.record("warning", detail=record.getMessage())


def on_thread_error(failure):
    record_error(failure.exc_value)
    threading.__excepthook__(failure)


def raise_priority():
    """Keep other work on the machine from slowing this process, if it has the privilege."""
    os.setsid()  # The scheduler may weigh sessions before it weighs their processes.
    with contextlib.suppress(OSError):
        os.nice(TIMED_NICENESS)
        Path("/proc/self/autogroup").write_text(str(TIMED_NICENESS))


def run(process):
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.chdir(process["directory"])
    os.environ.update(process["environment"])
    output = os.open(f"{os.environ['ORDINARY_PROCESS']}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.dup2(output, sys.stdout.fileno())
    os.dup2(output, sys.stderr.fileno())
    if process["is_timed"]:
        raise_priority()
    world.enter()
    if process["executable"]:
        os.execv(process["executable"], [process["executable"], process["role"]])
    logging.getLogger("libais").addHandler(WarningRecorder(logging.WARNING))
    threading.excepthook = on_thread_error
    try:
        result = getattr(importlib.import_module(process["program"]), process["role"])()
        if result is not None:
            importlib.import_module("asyncio").run(result)
    except Exception as error:
        record_error(error)
        raise


def main():
    plan = json.loads(Path(sys.argv[1]).read_text())
    shorten_waits()
    for name in PRELOADED:
        importlib.import_module(name)
    library = Path(sys.modules["libais"].__file__).resolve()
    assert library.parents[1] == Path(plan["library"]).resolve(), f"{library} is not the library under test"
    gc.freeze()
    # This also ends the children of the programs, such as those of a process pool.
    os.register_at_fork(after_in_child=lambda: libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL))
    if process := supervise(plan["processes"]):
        run(process)


if __name__ == "__main__":
    main()
