"""Inspect, back up and restore durable state: the checkpoints, queues and keys that survive a power cut.

examples:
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

from aisexec_ipc.state_keys import DISK_KEY
from aisexec_ipc.status.health import durable_health
from aisexec_tools.common import stored
from aisexec_tools.common.durable import (
    CONNECT_TIMEOUT,
    PATRONI_WARNING,
    awaited_nodes,
    has_leader_key,
    kept_state,
    query_daemon,
    read_text,
    resume_without,
)
from aisexec_tools.common.health import DurableHealth, Health, HealthUnavailable, read_health
from libais import cmap, quorum
from libais.errors import CsException

OK, FAILED = 0, 1

NOT_WAITING = "Durable state is not waiting for any node."

SETTLE_TIMEOUT = 3.0
"""Seconds for which `status` waits for a membership change to end."""


def build_parser() -> argparse.ArgumentParser:
    """Return the parser for the command line."""
    parser = argparse.ArgumentParser("aisexec-state", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="action", metavar="ACTION")
    text = "show whether durable state is available (default); exit status 1 if not, or if the disk fails"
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


def show(keys: cmap.Handle) -> int:
    """Print the health of durable state and return the exit status."""
    deadline = time.monotonic() + SETTLE_TIMEOUT
    while (durable := _read_durable(keys)).state is Health.UNKNOWN and time.monotonic() < deadline:
        time.sleep(0.1)
    print("\n".join(filter(None, (durable.reason, durable.next_step))))
    return FAILED if durable.state.exit_status else OK


def _read_durable(keys: cmap.Handle) -> DurableHealth:
    try:
        return read_health(services=False).durable
    except HealthUnavailable:  # release 1.3.4 and corosync have only the keys
        with quorum.Handle() as votes:
            return durable_health(awaited_nodes(keys), read_text(keys, DISK_KEY), quorate=votes.getquorate())


def go_on(keys: cmap.Handle) -> int:
    """Run `aisexec-state go-on`, and return the exit status."""
    kept, nodes = kept_state(keys), awaited_nodes(keys)
    if nodes and kept is not None:
        print(kept.describe(), file=sys.stderr)
    if nodes and has_leader_key(keys):
        print(PATRONI_WARNING, file=sys.stderr)
    print(resume_without(keys, nodes) if nodes else NOT_WAITING)
    return OK


if __name__ == "__main__":
    sys.exit(main())
