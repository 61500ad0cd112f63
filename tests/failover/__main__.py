"""Two servers that fail: seconds without service, with aisexec and with Pacemaker.

    python -m tests.failover beside-pacemaker [ROW...]    a table of what people do to them
    python -m tests.failover replicas [ROW...]            the same of PostgreSQL with a replica
    python -m tests.failover database --count 100         nodes with a database die, one after the other

Needs root, and Debian's corosync, pacemaker, resource-agents and, for the database, postgresql.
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
from tests.failover.pair import HOPE, Ours, Pacemakers, Pair
from tests.failover.replicas import ROWS as OF_REPLICAS
from tests.failover.replicas import OurReplicas, PacemakerReplicas
from tests.failover.rows import ROWS, Row

PLACE = Path("/tmp/aisexec-failover")
"""Where user postgres can look."""


def seconds_without(kind: type[Pair], row: Row) -> str:
    """Of one new pair."""
    shutil.rmtree(PLACE, ignore_errors=True)
    PLACE.mkdir()
    with kind(PLACE) as pair:
        began = time.monotonic()
        row.happens(pair)
        silence = pair.silence(began)
        if silence is None:
            return f"more than {HOPE:.0f}"
        lost = pair.lost()
    return f"{silence:.1f}, and {lost} promised writes are lost" if lost else f"{silence:.1f}"


def compare(rows: Iterable[Row], *kinds: type[Pair]) -> None:
    """As lines of a table, for the documents."""
    print("| what happens | aisexec | Pacemaker |\n|---|---|---|", flush=True)
    for row in rows:
        ours, theirs = (seconds_without(kind, row) for kind in kinds)
        print(f"| {row.what} | {ours} | {theirs} |", flush=True)


def main(argv: Sequence[str] | None = None) -> int:
    """The command."""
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
    database.add_argument("--seconds", type=float, default=float("inf"), help="begin no more after that")
    arguments = parser.parse_args(argv)
    if lacking := missing("pacemaker", "sa"):
        parser.error(lacking)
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
