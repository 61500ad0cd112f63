"""Inspect, back up and restore durable state: the checkpoints and queues that survive a power cut.

aisexec-state
aisexec-state go-on
aisexec-state list
aisexec-state show NAME [SECTION]
aisexec-state backup FILE
aisexec-state restore FILE
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

from aisexec_ipc.state_keys import AWAITED_KEY, DISK_KEY, FORCE_RESUME_KEY, format_nodes
from libais import cmap, quorum
from libais.errors import CsException, NotExistError

from . import stored

OK, FAILED = 0, 1

NOT_WAITING = "Durable state is not waiting for any node."

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for a daemon that is starting."""

GO_ON_TIMEOUT = 10.0
"""Seconds to wait for the nodes to resume after `go-on`."""


def build_parser() -> argparse.ArgumentParser:
    """Return the parser for the command line."""
    parser = argparse.ArgumentParser("aisexec-state", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    text = "show whether durable state is blocked by absent nodes or the disk (default); exit status 1 if so"
    commands.add_parser("status", help=text)
    text = "resume without nodes that are permanently gone; data that only they have is lost"
    commands.add_parser("go-on", help=text)
    stored.add_commands(commands)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command `aisexec-state`."""
    parsed = build_parser().parse_args(arguments)
    try:
        if parsed.action in stored.COMMANDS:
            stored.run(parsed, query_daemon)
            return OK
        with cmap.Handle(retry_for=CONNECT_TIMEOUT) as keys:
            return go_on(keys) if parsed.action == "go-on" else show(keys)
    except (CsException, stored.Failure) as error:
        print(f"aisexec-state: {error}", file=sys.stderr)
        return FAILED


def query_daemon() -> stored.DaemonStatus:
    """Return the status of the running daemon. Raises CsException if there is none."""
    with cmap.Handle() as keys:
        failure, nodes = _text(keys, DISK_KEY), _text(keys, AWAITED_KEY)
    if nodes:
        return stored.DaemonStatus(failure, f"is waiting for {format_nodes(nodes)}")
    with suppress(CsException), quorum.Handle() as votes:
        if not votes.getquorate():
            return stored.DaemonStatus(failure, "has no quorum")
    return stored.DaemonStatus(failure)


def show(keys: cmap.Handle) -> int:
    """Print the status of durable state and return the exit status."""
    nodes, failure = _text(keys, AWAITED_KEY), _text(keys, DISK_KEY)
    if failure:
        print(f"Cannot write the journal on this node: {failure}")
    if nodes:
        print(f"Durable state is waiting for {format_nodes(nodes)}, which may have newer data.")
        print("If that data is permanently lost, run: aisexec-state go-on")
    elif not failure:
        print(NOT_WAITING)
    return FAILED if nodes or failure else OK


def go_on(keys: cmap.Handle) -> int:
    """Force durable state to resume without the awaited nodes, and return the exit status."""
    nodes = _text(keys, AWAITED_KEY)
    if not nodes:
        print(NOT_WAITING)
        return OK
    keys.set_string(FORCE_RESUME_KEY, nodes)
    deadline = time.monotonic() + GO_ON_TIMEOUT
    while _text(keys, AWAITED_KEY):
        if time.monotonic() > deadline:
            text = f"durable state has not resumed within {GO_ON_TIMEOUT:g} s; see the daemon's log"
            print(f"aisexec-state: {text}", file=sys.stderr)
            return FAILED
        time.sleep(0.1)
    print(f"Durable state resumed without {format_nodes(nodes)}.")
    return OK


def _text(keys: cmap.Handle, key: str) -> str:
    try:
        return keys.get_string(key)
    except NotExistError:
        return ""


if __name__ == "__main__":
    sys.exit(main())
