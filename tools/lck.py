"""Run a command under a cluster-wide lock, so that a cron job on all nodes runs on only one.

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

from .lck_job import JobRecord
from .lck_lease import LeaseWatch
from .lck_run import Command, GuardKilledError, LostError, forwarding_signals
from .running import advice
from .tables import print_table, shown

OK, FAILED, TAKEN, NOT_FOUND, NOT_EXECUTABLE = 0, 1, 75, 127, 126
"""Exit statuses. 75 is EX_TEMPFAIL from sysexits.h; 126 and 127 are as in a shell."""

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for a daemon that is still starting."""

EPILOG = """\
exit status of run: the command's status, or 128 plus the signal that killed it; 75 if the lock is held,
another node has just run the job, or the timeout has expired; 1 if the daemon is unreachable, the lock was
lost, or a --no-wait job was not run because the partition may not grant locks."""


def build_parser() -> argparse.ArgumentParser:
    """Return the command-line parser of aisexec-lck."""
    parser = argparse.ArgumentParser("aisexec-lck", description=__doc__, epilog=EPILOG)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    run = commands.add_parser("run", help="run a command while holding a cluster-wide lock")
    run.add_argument("name", metavar="NAME", help="lock name (any text)")
    no_wait = "exit with status 75 if the lock is held, or another node has just run the same program"
    run.add_argument("--no-wait", action="store_true", help=no_wait)
    wait = "seconds to wait for the lock (default: no limit)"
    run.add_argument("--timeout", type=float, metavar="S", help=wait)
    run.add_argument("--shared", action="store_true", help="take a shared lock instead of an exclusive one")
    run.add_argument("command", nargs="+", metavar="COMMAND", help="the command and its arguments, after --")
    commands.add_parser("list", help="list lock holders and waiters (default)")
    release = commands.add_parser("release", help="force a hung process to lose its lock")
    release.add_argument("name", metavar="NAME")
    release.add_argument("node", type=int, metavar="NODE")
    release.add_argument("pid", type=int, metavar="PID")
    purge = commands.add_parser("purge", help="release orphan locks (SA_LCK_LOCK_ORPHAN)")
    purge.add_argument("name", metavar="NAME")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run aisexec-lck and return its exit status."""
    parsed = build_parser().parse_args(arguments)
    try:
        with lck.Handle(retry_for=CONNECT_TIMEOUT) as locks:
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
    done = JobRecord(parsed.name, parsed.command[0], CONNECT_TIMEOUT) if _is_for_one(parsed) else None
    if done is not None and done.ran_elsewhere():
        return _skip(f"another node has just run {parsed.command[0]}")
    if done is not None and (problem := _why_not_executable(parsed.command[0])):
        return _cannot_run(parsed.command[0], problem)  # fail before locking, so another node runs it
    timeout = 0.0 if parsed.no_wait else parsed.timeout
    take = locks.shared if parsed.shared else locks.exclusive
    try:
        lock = take(parsed.name, timeout)
    except lck.LockedError as error:
        return _skip(str(error)) if parsed.no_wait else _fail(str(error), TAKEN)
    except TryAgainError as error:
        # There is no quorum. The retries took a while, so another node may have run the job meanwhile.
        if done is None:
            return _fail(str(error), TAKEN)
        # Status 75 would tell a cron job's wrapper that another node runs the job, but none may be.
        return TAKEN if done.ran_elsewhere() else _fail(f"{parsed.command[0]} was not run: {error}")
    with lock:
        if done is None:
            return _run_command(parsed, locks, lock, lambda: None)
        if done.ran_elsewhere():  # it may have run while we took the lock
            return _skip(f"another node has just run {parsed.command[0]}")
        done.note()
        return _run_command(parsed, locks, lock, done.forget)


def _why_not_executable(program: str) -> int:
    """Return the errno with which executing `program` is expected to fail, or 0."""
    if shutil.which(program):
        return 0
    return errno.EACCES if shutil.which(program, os.F_OK) else errno.ENOENT


def _cannot_run(program: str, error: int) -> int:
    status = NOT_FOUND if error == errno.ENOENT else NOT_EXECUTABLE
    return _fail(f"cannot run {program}: {os.strerror(error)}", status)


def _is_for_one(parsed: argparse.Namespace) -> bool:
    """Return True if the options mean a cron-style job that only one node should run."""
    return bool(parsed.no_wait and not parsed.shared)


def _skip(text: str) -> int:
    """Return status 75, printing the reason only to a terminal, because cron would mail it."""
    return _fail(text, TAKEN) if sys.stderr.isatty() else TAKEN


def _run_command(
    parsed: argparse.Namespace, locks: lck.Handle, lock: lck.Lock, not_started: Callable[[], None]
) -> int:
    program = parsed.command[0]
    environment = os.environ | {"AISEXEC_LOCK_NUMBER": str(lock.number)}
    try:
        with forwarding_signals() as commands:
            commands.append(Command(parsed.command, environment, lock, LeaseWatch(locks.lease_left)))
            status = commands[0].run()
    except OSError as error:
        not_started()
        return _cannot_run(program, error.errno or errno.EIO)
    except LostError:
        locks.close()  # unlocking would block if the daemon hangs
        return _fail(f"lock {parsed.name!r} was lost, so {program} was stopped; another node may run it now")
    except GuardKilledError:
        return _fail(f"the guard process of {program} was killed, so {program} was stopped")
    if refused := commands[0].refused:
        _fail(f"cannot stop processes that {program} started as another user: {refused}")
    return status if status >= 0 else 128 - status


# list and release


def _list(locks: lck.Handle) -> int:
    rows = []
    for taken in locks.taken():
        since = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(taken.since))
        state = "waiting" if taken.waits else "orphan" if taken.left_behind else "held"
        mode = taken.mode.name.lower()
        rows.append((shown(taken.name), mode, str(taken.node), str(taken.pid), state, since))
    print_table(("lock", "mode", "node", "pid", "state", "since"), rows)
    return OK


def _release(locks: lck.Handle, parsed: argparse.Namespace) -> int:
    try:
        locks.free(parsed.name, parsed.node, parsed.pid)
    except NotExistError:
        return _fail(f"process {parsed.pid} on node {parsed.node} does not hold lock {parsed.name!r}")
    return OK


if __name__ == "__main__":
    sys.exit(main())
