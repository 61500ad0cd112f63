"""Measures the outages of a two-node cluster under aisexec and under Pacemaker.

    python -m tests.failover beside-pacemaker [ROW...]    a table of failures and admin actions
    python -m tests.failover replicas [ROW...]            the same for PostgreSQL with a replica
    python -m tests.failover database --count 100         repeated failovers of a database

It needs root and Debian's corosync, pacemaker and resource-agents, and postgresql for the databases.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.drop_in.needs import missing
from tests.failover.database import fail_over
from tests.failover.pair import RECOVERY_TIMEOUT, Ours, Pacemakers, Pair
from tests.failover.replicas import ROWS as OF_REPLICAS
from tests.failover.replicas import OurReplicas, PacemakerReplicas
from tests.failover.rows import ROWS, Row

PLACE = Path("/tmp/aisexec-failover")
"""The working directory, which the user postgres must be able to access."""


def seconds_without(kind: type[Pair], row: Row) -> str:
    """Run one row on a new pair of nodes, and return the outage as a table cell."""
    shutil.rmtree(PLACE, ignore_errors=True)
    PLACE.mkdir()
    with kind(PLACE) as pair:
        began = time.monotonic()
        row.happens(pair)
        outage = pair.outage(began)
        if outage is None:
            return f"more than {RECOVERY_TIMEOUT:.0f}"
        lost = pair.lost()
    return f"{outage:.1f}, and {lost} acknowledged writes are lost" if lost else f"{outage:.1f}"


def compare(rows: Iterable[Row], *kinds: type[Pair]) -> None:
    """Print the outage of each row under each manager as a Markdown table."""
    print("| what happens | aisexec | Pacemaker |\n|---|---|---|", flush=True)
    for row in rows:
        ours, theirs = (seconds_without(kind, row) for kind in kinds)
        print(f"| {row.what} | {ours} | {theirs} |", flush=True)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "tests.failover", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(required=True, dest="command")
    tables = {
        "beside-pacemaker": (ROWS, Ours, Pacemakers),
        "replicas": (OF_REPLICAS, OurReplicas, PacemakerReplicas),
    }
    for name, (rows, *_) in tables.items():
        known = ", ".join(row.name for row in rows)
        commands.add_parser(name).add_argument("rows", nargs="*", metavar="ROW", help=known)
    database = commands.add_parser("database")
    database.add_argument("--count", type=int, default=100)
    database.add_argument("--seconds", type=float, default=float("inf"), help="stop after this time")
    arguments = parser.parse_args(argv)
    if reason := missing("pacemaker", "sa"):
        parser.error(reason)
    if arguments.command == "database":
        shutil.rmtree(PLACE, ignore_errors=True)
        PLACE.mkdir()
        return fail_over(PLACE, arguments.count, arguments.seconds)
    rows, *kinds = tables[arguments.command]
    if unknown := set(arguments.rows) - {row.name for row in rows}:
        parser.error(f"no such row: {' '.join(sorted(unknown))}")
    compare((row for row in rows if not arguments.rows or row.name in arguments.rows), *kinds)
    return 0


if __name__ == "__main__":
    sys.exit(main())
