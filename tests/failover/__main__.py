"""Measures the outages of a cluster under aisexec, under Pacemaker and under keepalived.

    python -m tests.failover beside-pacemaker [ROW...]    a table of failures and admin actions
    python -m tests.failover replicas [ROW...]            the same for PostgreSQL with a replica
    python -m tests.failover database --count 100         repeated failovers of a database
    python -m tests.failover beside-keepalived            a virtual IP on three nodes with the fast profile
    python -m tests.failover under-load                   30 minutes of full CPU load with short timeouts

It needs root and Debian's corosync, pacemaker and resource-agents, and postgresql or keepalived where used.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from tests.drop_in.needs import missing
from tests.failover.database import fail_over
from tests.failover.load import run_under_load
from tests.failover.pair import RECOVERY_TIMEOUT, Ours, Pacemakers, Pair
from tests.failover.replicas import ROWS as OF_REPLICAS
from tests.failover.replicas import OurReplicas, PacemakerReplicas
from tests.failover.rows import ROWS, Row
from tests.failover.trio import PROFILES, KeepalivedTrio, OurTrio

PLACE = Path("/tmp/aisexec-failover")
"""The working directory, which the user postgres must be able to access."""


def emptied(place: Path) -> Path:
    """Create the directory, replacing any old one, and return it."""
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir()
    return place


def beside_keepalived(rounds: int) -> None:
    """Print the outages that a power loss causes under each manager, which take turns."""
    kinds = {"aisexec": OurTrio, "keepalived": KeepalivedTrio}
    outages: dict[str, list[float]] = {name: [] for name in kinds}
    for _ in range(rounds):
        for name, kind in kinds.items():
            with kind.running(emptied(PLACE.with_suffix(".trio"))) as trio:
                outages[name].append(trio.outage_of_power_loss())
    for name, times in outages.items():
        print(f"{name}: median {statistics.median(times):.2f} s of", *(f"{one:.2f}" for one in times))


def seconds_without(kind: type[Pair], row: Row) -> str:
    """Run one row on a new pair of nodes, and return the outage as a table cell."""
    with kind(emptied(PLACE)) as pair:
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
    commands.add_parser("beside-keepalived").add_argument("--rounds", type=int, default=5)
    load = commands.add_parser("under-load")
    load.add_argument("--profile", choices=PROFILES, default="init", help="the timeouts (default: init)")
    load.add_argument("--seconds", type=float, default=1800.0, help="the duration (default: 1800)")
    load.add_argument("--nice", type=int, default=0, help="the nice value of the load (default: 0)")
    arguments = parser.parse_args(argv)
    if reason := missing("pacemaker", "sa"):
        parser.error(reason)
    if arguments.command == "under-load":
        place = emptied(PLACE.with_suffix(".load"))
        return run_under_load(place, PROFILES[arguments.profile], arguments.seconds, arguments.nice)
    if arguments.command == "beside-keepalived":
        if shutil.which("keepalived") is None:
            parser.error("needs packages: keepalived")
        beside_keepalived(arguments.rounds)
        return 0
    if arguments.command == "database":
        return fail_over(emptied(PLACE), arguments.count, arguments.seconds)
    rows, *kinds = tables[arguments.command]
    if unknown := set(arguments.rows) - {row.name for row in rows}:
        parser.error(f"no such row: {' '.join(sorted(unknown))}")
    compare((row for row in rows if not arguments.rows or row.name in arguments.rows), *kinds)
    return 0


if __name__ == "__main__":
    sys.exit(main())
