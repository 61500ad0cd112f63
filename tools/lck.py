"""Locks of the whole cluster on the command line: one line in cron, on all nodes, that runs on one.

    aisexec-lck run nightly-report -- /usr/local/bin/report --mail
    aisexec-lck list
"""

from __future__ import annotations

import argparse
import errno
import os
import shutil
import sys
import time
from collections.abc import Callable, Sequence

from aisexec.version import VERSION
from libais import lck
from libais.errors import CsException, NotExistError, TryAgainError

from .lck_done import Done
from .lck_lease import LeaseWatch
from .lck_run import Command, GuardKilledError, LostError, passing_on_signals
from .running import advice
from .tables import print_table, shown

OK, FAILED, TAKEN, NOT_FOUND, NOT_EXECUTABLE = 0, 1, 75, 127, 126
"""Exit statuses: 75 is EX_TEMPFAIL of sysexits.h, the last two are those of a shell."""

CONNECT_PATIENCE = 10.0
"""Seconds to wait for an executive that starts."""

EPILOG = """\
exit status of run: that of the command, 128 and the signal if it died of one; 75 if somebody else has the
lock or has just done the same, or nobody can get one for want of quorum; 1 if there is no cluster, or the
lock was lost."""


def build_parser() -> argparse.ArgumentParser:
    """All options."""
    parser = argparse.ArgumentParser("aisexec-lck", description=__doc__, epilog=EPILOG)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    run = commands.add_parser("run", help="run a command while nobody else in the cluster has the lock")
    run.add_argument("name", metavar="NAME", help="of the lock; any text")
    no_wait = "end with status 75 if somebody has it, or another node has just run the same"
    run.add_argument("--no-wait", action="store_true", help=no_wait)
    run.add_argument("--timeout", type=float, metavar="S", help="seconds to wait for it; else for ever")
    run.add_argument("--shared", action="store_true", help="together with others who share it")
    run.add_argument("command", nargs="+", metavar="COMMAND", help="behind --, with its arguments")
    commands.add_parser("list", help="who has which lock, and who waits (the default)")
    release = commands.add_parser("release", help="take a lock from a process that hangs")
    release.add_argument("name", metavar="NAME")
    release.add_argument("node", type=int, metavar="NODE")
    release.add_argument("pid", type=int, metavar="PID")
    purge = commands.add_parser("purge", help="release locks that programs have left behind on purpose")
    purge.add_argument("name", metavar="NAME")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """The command."""
    parsed = build_parser().parse_args(arguments)
    try:
        with lck.Handle(retry_for=CONNECT_PATIENCE) as locks:
            if parsed.action == "run":
                return _run(locks, parsed)
            if parsed.action == "release":
                return _release(locks, parsed)
            if parsed.action == "purge":
                locks.purge(parsed.name)
                return OK
            return _list(locks)
    except CsException as error:
        return _fail(f"{error}{advice(VERSION)}")
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED


def _fail(text: str, status: int = FAILED) -> int:
    print(f"aisexec-lck: {text}", file=sys.stderr)
    return status


# run


def _run(locks: lck.Handle, parsed: argparse.Namespace) -> int:
    done = Done(parsed.name, parsed.command[0], CONNECT_PATIENCE) if _is_for_one(parsed) else None
    if done is not None and done.elsewhere():
        return _leave_to_others(f"another node has just run {parsed.command[0]}")
    if done is not None and (problem := _why_not_executable(parsed.command[0])):
        return _cannot_run(parsed.command[0], problem)  # without the lock, which sends the others away
    timeout = 0.0 if parsed.no_wait else parsed.timeout
    take = locks.shared if parsed.shared else locks.exclusive
    try:
        lock = take(parsed.name, timeout)
    except lck.LockedError as error:
        return _leave_to_others(str(error)) if parsed.no_wait else _fail(str(error), TAKEN)
    except TryAgainError as error:
        # Without quorum the executive was asked for a while.
        return TAKEN if done is not None and done.elsewhere() else _fail(str(error), TAKEN)
    with lock:
        if done is None:
            return _run_command(parsed, locks, lock, lambda: None)
        if done.elsewhere():  # since we asked
            return _leave_to_others(f"another node has just run {parsed.command[0]}")
        done.note()
        return _run_command(parsed, locks, lock, done.forget)


def _why_not_executable(program: str) -> int:
    """As errno has it, as far as it is known without trying; else 0."""
    if shutil.which(program):
        return 0
    return errno.EACCES if shutil.which(program, os.F_OK) else errno.ENOENT


def _cannot_run(program: str, error: int) -> int:
    status = NOT_FOUND if error == errno.ENOENT else NOT_EXECUTABLE
    return _fail(f"cannot run {program}: {os.strerror(error)}", status)


def _is_for_one(parsed: argparse.Namespace) -> bool:
    """As a line in the crontab of all nodes: the others have nothing to do."""
    return bool(parsed.no_wait and not parsed.shared)


def _leave_to_others(text: str) -> int:
    """Cron would mail what is printed."""
    return _fail(text, TAKEN) if sys.stderr.isatty() else TAKEN


def _run_command(
    parsed: argparse.Namespace, locks: lck.Handle, lock: lck.Lock, not_started: Callable[[], None]
) -> int:
    program = parsed.command[0]
    environment = os.environ | {"AISEXEC_LOCK_NUMBER": str(lock.number)}
    try:
        with passing_on_signals() as commands:
            commands.append(Command(parsed.command, environment, lock, LeaseWatch(locks.lease_left)))
            status = commands[0].wait()
    except OSError as error:
        not_started()
        return _cannot_run(program, error.errno or errno.EIO)
    except LostError:
        locks.close()  # giving it back would wait for an executive that may stand still
        return _fail(f"lock {parsed.name!r} is lost, {program} was ended: others may run it now")
    except GuardKilledError:
        return _fail(f"the guard of {program} was killed, so {program} was ended")
    if refused := commands[0].refused:
        _fail(f"{program} has left processes of other users, which go on: {refused}")
    return status if status >= 0 else 128 - status


# list and release


def _list(locks: lck.Handle) -> int:
    rows = []
    for taken in locks.taken():
        since = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(taken.since))
        state = "waits" if taken.waits else "left it behind" if taken.left_behind else "has it"
        mode = taken.mode.name.lower()
        rows.append((shown(taken.name), mode, str(taken.node), str(taken.pid), state, since))
    print_table(("lock", "mode", "node", "pid", "", "since"), rows)
    return OK


def _release(locks: lck.Handle, parsed: argparse.Namespace) -> int:
    try:
        locks.free(parsed.name, parsed.node, parsed.pid)
    except NotExistError:
        return _fail(f"process {parsed.pid} of node {parsed.node} has no lock {parsed.name!r}")
    return OK


if __name__ == "__main__":
    sys.exit(main())
