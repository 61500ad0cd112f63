"""Inspect, back up and restore durable state: the checkpoints, queues and keys that survive a power cut.

aisexec-state
aisexec-state go-on
aisexec-state list
aisexec-state show NAME [SECTION]
aisexec-state backup FILE
aisexec-state restore FILE
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Sequence
from contextlib import suppress

from aisexec_ipc.health import durable_health
from aisexec_ipc.state_keys import (
    AWAITED_KEY,
    CATCHING_UP_KEY,
    DISK_KEY,
    FORCE_RESUME_KEY,
    KEPT_KEY,
    LOST_KEY,
    KeptState,
    format_given_up,
)
from aisexec_tools.common import stored
from aisexec_tools.common.health import DurableHealth, Health, HealthUnavailable, read_health
from libais import cmap, quorum
from libais.errors import CsException, NotExistError

OK, FAILED = 0, 1

NOT_WAITING = "Durable state is not waiting for any node."

PATRONI_WARNING = (
    "Warning: kv.leader_key is set, and Patroni may promote an outdated database. If the old primary"
    " returns, Patroni rewinds it, which erases its newer rows. First copy PostgreSQL's data directory"
    " (Patroni's data_dir) from the old primary, and do not start that node's Patroni without that copy."
)

CONNECT_TIMEOUT = 10.0
"""Seconds to wait for a daemon that is starting."""

SETTLE_TIMEOUT = 3.0
"""Seconds for which `status` waits for a membership change to end."""

GO_ON_TIMEOUT = 10.0
"""Seconds to wait for the nodes to resume after `go-on`."""

LOAD_TIMEOUT = 60.0
"""Seconds for which `go-on` waits for a member that is loading its journal."""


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


def query_daemon() -> stored.DaemonStatus:
    """Return the status of the running daemon. Raises CsException if there is none."""
    with cmap.Handle() as keys:
        failure, nodes = _text(keys, DISK_KEY), _text(keys, AWAITED_KEY)
        if _text(keys, CATCHING_UP_KEY):
            return stored.DaemonStatus(failure, is_catching_up=True)
        if nodes:
            return stored.DaemonStatus(failure, f"is waiting for {given_up(keys, nodes)}")
    with suppress(CsException), quorum.Handle() as votes:
        if not votes.getquorate():
            return stored.DaemonStatus(failure, "has no quorum")
    return stored.DaemonStatus(failure)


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
            return durable_health(_text(keys, AWAITED_KEY), _text(keys, DISK_KEY), quorate=votes.getquorate())


def go_on(keys: cmap.Handle) -> int:
    """Run `aisexec-state go-on`, and return the exit status."""
    kept, nodes = kept_state(keys), awaited_nodes(keys)
    if nodes and kept is not None:
        print(kept.describe(), file=sys.stderr)
    if nodes and has_leader_key(keys):
        print(PATRONI_WARNING, file=sys.stderr)
    print(resume_without(keys, nodes) if nodes else NOT_WAITING)
    return OK


def has_leader_key(keys: cmap.Handle) -> bool:
    """Return True if the store elects a leader, which an outdated store may choose wrongly."""
    return bool(_text(keys, "kv.leader_key"))


def kept_state(keys: cmap.Handle) -> KeptState | None:
    """Return what `go-on` would keep, or None if the daemon does not say. Raises Failure if it cannot run."""
    deadline = time.monotonic() + LOAD_TIMEOUT
    while published := _text(keys, KEPT_KEY):
        fields = json.loads(published)
        kept = KeptState._make(map(fields.get, KeptState._fields))
        if kept.outdated:
            raise stored.Failure(kept.describe())
        if not kept.loading:
            return kept
        if time.monotonic() > deadline:
            raise stored.Failure(f"{kept.describe()} Check its disk, and run the command again.")
        time.sleep(0.1)
    return None


def awaited_nodes(keys: cmap.Handle) -> str:
    """Return the ids of the nodes that durable state is waiting for, as the daemon publishes them."""
    return _text(keys, AWAITED_KEY)


def given_up(keys: cmap.Handle, nodes: str) -> str:
    """Return a phrase for what durable state loses if it resumes without the awaited `nodes`."""
    return format_given_up(nodes, _text(keys, LOST_KEY))


def resume_without(keys: cmap.Handle, nodes: str) -> str:
    """Force durable state to resume without the awaited nodes, and return a confirmation. Raises Failure."""
    what = given_up(keys, nodes)
    keys.set_string(FORCE_RESUME_KEY, nodes)
    deadline = time.monotonic() + GO_ON_TIMEOUT
    while awaited_nodes(keys):
        if time.monotonic() > deadline:
            text = f"durable state has not resumed within {GO_ON_TIMEOUT:g} s; see the daemon's log"
            raise stored.Failure(text)
        time.sleep(0.1)
    return f"Durable state resumed without {what}."


def _text(keys: cmap.Handle, key: str) -> str:
    try:
        return keys.get_string(key)
    except NotExistError:
        return ""


if __name__ == "__main__":
    sys.exit(main())
