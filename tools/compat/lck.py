"""Run a command under a cluster-wide lock, so that a cron job on all nodes runs on only one.

examples:
  aisexec-lck run nightly-report -- /usr/local/bin/report --mail
  aisexec-lck list
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence

from aisexec.version import VERSION
from aisexec_tools.common.lck_exec import CONNECT_TIMEOUT, FAILED, Job, JobError, run_job
from aisexec_tools.common.lck_list import print_locks
from aisexec_tools.common.running import advice
from libais import lck
from libais.errors import CsException, NotExistError

OK = 0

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
            print_locks(locks)
            return OK
    except CsException as error:
        return _fail(f"{error}{advice(VERSION)}")
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return FAILED


def _fail(text: str, status: int = FAILED) -> int:
    print(f"aisexec-lck: {text}", file=sys.stderr)
    return status


def _run(locks: lck.Handle, parsed: argparse.Namespace) -> int:
    job = Job(parsed.name, parsed.command, parsed.no_wait, parsed.timeout, parsed.shared)
    try:
        return run_job(locks, job, _fail)
    except JobError as error:
        return error.status if error.is_silent else _fail(str(error), error.status)


def _release(locks: lck.Handle, parsed: argparse.Namespace) -> int:
    try:
        locks.free(parsed.name, parsed.node, parsed.pid)
    except NotExistError:
        return _fail(f"process {parsed.pid} on node {parsed.node} does not hold lock {parsed.name!r}")
    return OK


if __name__ == "__main__":
    sys.exit(main())
