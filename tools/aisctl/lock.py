"""`aisctl lock`: cluster-wide locks.

Scripts start `lock run` often, so the other commands import for themselves what only they need.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.ranges import Seconds
from aisexec_tools.common.lck_exec import CONNECT_TIMEOUT, Job, JobError, run_job
from aisexec_tools.common.lck_list import print_locks, state_of
from libais import lck
from libais._common.sa_types import decode
from libais.errors import AccessError, NotExistError

if TYPE_CHECKING:
    from aisexec_tools.common.health import Problem


def _connect() -> lck.Handle:
    return lck.Handle(retry_for=CONNECT_TIMEOUT)


def _complete_node(context: click.Context, parameter: click.Parameter, begun: str) -> list[str]:
    from aisexec_tools.aisctl.entities import complete_node

    return complete_node(context, parameter, begun)


def _problems() -> tuple[Problem, ...]:
    from aisexec_tools.common.health import HealthUnavailable, read_health

    try:
        return read_health(services=False).lock_problems
    except HealthUnavailable:  # the list itself may still be available to this user
        return ()


@click.command()
@output.json_option
def list_() -> None:
    """List the holders and waiters of all locks, and say so if locks wait for an absent node."""
    from aisexec_tools.aisctl.status import advice_lines

    problems = _problems()
    with _connect() as locks:
        if not output.wants_json():
            print_locks(locks)
            for line in (line for problem in problems for line in advice_lines(problem)):
                output.note(line.text)
            return
        found = [
            {
                "name": decode(taken.name), "mode": taken.mode.name.lower(), "nodeid": taken.node,
                "pid": taken.pid, "state": state_of(taken), "since": taken.since,
                "fencing_token": taken.number,
            }
            for taken in locks.taken()
        ]  # fmt: skip
    output.result({"locks": found, "problems": [problem.as_json() for problem in problems]})


@click.command()
@click.argument("name")
@click.argument("command", metavar="-- COMMAND...", nargs=-1, required=True)
@click.option(
    "--no-wait", is_flag=True, help="Skip the job if the lock is held, or another node has just run it."
)
@click.option(
    "--timeout", type=Seconds(), metavar="S", help="Seconds to wait for the lock (default: no limit)."
)
@click.option("--shared", is_flag=True, help="Take a shared lock instead of an exclusive one.")
@output.json_option
def run(name: str, command: Sequence[str], no_wait: bool, timeout: float | None, shared: bool) -> int:
    """Run a command while holding the cluster-wide lock NAME.

    The command and all its processes are stopped if the lock is lost. AISEXEC_LOCK_NUMBER holds the lock's
    fencing token. With --json, one line of JSON follows the command's own output.

    \b
    With these lines in /etc/cron.d/nightly-report on every node, the report runs
    on one of them. In `crontab -e`, omit the field `root`.
      PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
      0 3 * * *  root  aisctl lock run --no-wait nightly-report -- /usr/local/bin/report

    \b
    Exit status: that of the command, or 128 plus the signal that killed it, or
      1    the lock was lost, or a --no-wait job lacks quorum or the record of its runs
      69   cannot connect to the daemon
      75   the lock is held, another node has just run the job, or the timeout has expired
      126  the command cannot be executed
      127  the command was not found
    """
    with _connect() as locks:
        try:
            status = run_job(locks, Job(name, command, no_wait, timeout, shared), output.warn)
        except JobError as error:
            if error.is_silent and not output.wants_json():
                return error.status
            raise CommandError(str(error), error.status) from None
    if output.wants_json():
        print(json.dumps({"name": name, "exit_status": status}))
    return status


@click.command()
@click.argument("name")
@click.argument("node", shell_complete=_complete_node)
@click.argument("pid", type=click.IntRange(1, 2**31 - 1))
@output.yes_option
@output.json_option
def release(name: str, node: str, pid: int) -> None:
    """Take a lock away from a hung process, and notify the process. This can lose data."""
    from aisexec_tools.aisctl.entities import find_node, require_quorum

    found = find_node(node)
    holder = f"process {pid} on {found.name}"
    output.confirm(f"If {holder} continues to work, it can corrupt what {name!r} protects. Release the lock?")
    with _connect() as locks:
        try:
            locks.free(name, found.nodeid, pid)
        except AccessError:
            raise AccessError("this command needs the right 'order' or 'data'") from None
        except NotExistError:
            require_quorum()
            output.warn(f"{holder} does not hold the lock {name!r}")
            output.result({"name": name, "released": False}, "Nothing was changed.")
            return
    output.result({"name": name, "released": True}, f"The lock {name!r} is released.")


@click.command()
@click.argument("name")
@output.yes_option
@output.json_option
def purge(name: str) -> None:
    """Release the orphan locks that C programs have left behind (SA_LCK_LOCK_ORPHAN). This can lose data."""
    with _connect() as locks:
        output.confirm(f"An orphan lock can mean that what {name!r} protects is half-changed. Release it?")
        locks.purge(name)
    output.result({"name": name, "purged": True}, f"{name!r} has no orphan locks any more.")
