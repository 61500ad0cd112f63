"""`aisctl alert test`: sends a test event to the alerts of amf.conf, as the daemon would."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

import libais
from aisexec.config.amf.alerts import alerts_of
from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import read_amf
from aisexec.config.load import load
from aisexec.config.problems import Problems
from aisexec.config.types.cluster import Alert, EventKind
from aisexec.services.base.programs import Ran
from aisexec.services.failover.alerts.commands import (
    Destination,
    Origin,
    alert_command,
    destinations_of,
    problem_of,
)
from aisexec.services.failover.alerts.messages import Event
from aisexec_guard.environment import inherited
from aisexec_guard.launch import launch
from aisexec_guard.protocol import OUTPUT_MAX
from aisexec_tools.aisctl import output

AGENT_COMMANDS: Final = Path(libais.__file__).parent / "ocf" / "bin"


@click.command()
@click.argument("name", required=False)
@click.option("--file", "-f", metavar="FILE", help="Test the alerts of FILE, not of the installed amf.conf.")
@output.json_option
def test(name: str | None, file: str | None) -> int:
    """Send a test event from this node to the alert NAME, or to all alerts.

    Any node may have to send alerts, so run this on each one. It needs no running daemon.
    The exit status is 1 if an alert has failed.

    \b
    To get alerts, add one such line to amf.conf, and run `aisctl config apply`:
        alert = https://pager.example.com/TOKEN
        alert = slack+https://hooks.slack.com/services/TOKEN
        alert = /usr/local/bin/page-me

    Like slack+, there are mattermost+, discord+, teams+, ntfy+ and alertmanager+.
    """
    cluster, alerts = _read(file)
    chosen = [one for one in alerts if name in (None, one.name)]
    if not chosen:
        known = ", ".join(one.name for one in alerts)
        hint = f"the alerts are: {known}" if known else "add one as `aisctl alert test --help` shows"
        raise output.CommandError(f"there is no alert{f' {name}' if name else ''}; {hint}")
    node, now = socket.gethostname(), time.time_ns()
    env = {"PATH": f"{AGENT_COMMANDS}:{os.environ.get('PATH', os.defpath)}", "AISEXEC_PYTHON": sys.executable}
    event = Event(f"{now:016x}", EventKind.TEST, now, f"This is a test alert from {node}", "test", node)
    destinations, origin = destinations_of(chosen), Origin(cluster, node, env)
    with ThreadPoolExecutor(len(destinations)) as pool:
        problems = pool.map(lambda one: _deliver(one, event, origin), destinations.values())
        results = dict(zip(destinations, problems, strict=True))
    rows = [(one, f"failed: {problem}" if problem else "sent") for one, problem in results.items()]
    document = [{"name": one, "sent": not problem, "error": problem} for one, problem in results.items()]
    output.result({"alerts": document}, output.table(("ALERT", "RESULT"), rows))
    return output.FAILED if any(results.values()) else output.OK


def _read(file: str | None) -> tuple[str, tuple[Alert, ...]]:
    """Return the cluster's name and the alerts of a file, or of the installed amf.conf."""
    loaded = load()
    root, problems = loaded.amf, loaded.problems
    if root is not None:  # a mistake in corosync.conf matters only if it has kept amf.conf from being read
        problems.found = [one for one in problems.found if one.where.file == root.where.file]
    if file is not None:
        problems = Problems()
        root = parse(read_amf(file, problems) or b"", file, problems)
    alerts = () if root is None else alerts_of(root, Builder((), problems))
    if problems.errors:
        is_denied = any("Permission denied" in one.what for one in problems.errors)
        text = "\n".join(map(str, problems.errors)) + ("\nRun the command as root." if is_denied else "")
        raise output.CommandError(text, output.FORBIDDEN if is_denied else output.FAILED)
    return loaded.values.one("totem").value("cluster_name") or "", alerts


def _deliver(destination: Destination, event: Event, origin: Origin) -> str:
    """Run the notifier under the conditions that the guard gives it. Return why it has failed, or ""."""
    env = inherited()
    with tempfile.TemporaryFile() as given, tempfile.TemporaryFile() as printed:
        given.write(alert_command(destination, event, origin, 1).input.encode())
        given.seek(0)
        process = subprocess.Popen(
            launch("notifier"), stdin=given, stdout=printed, stderr=printed, cwd="/", env=env,
            start_new_session=True,
        )  # fmt: skip
        with suppress(subprocess.TimeoutExpired):
            process.wait(destination.time_limit)
        timed_out = process.returncode is None
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        printed.seek(max(0, printed.seek(0, os.SEEK_END) - OUTPUT_MAX))
        text = printed.read().decode("utf-8", "replace").rstrip()
    return problem_of(Ran(0, process.wait(), timed_out, text), destination)
