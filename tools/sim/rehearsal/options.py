"""The options of the command `aisexec-rehearse`."""

from __future__ import annotations

import argparse
from typing import Final

from aisexec.version import VERSION

OK, FOUND, USAGE, INCOMPLETE, INTERRUPTED = 0, 1, 2, 3, 130
"""Exit statuses."""

SECONDS: Final = 55.0
WATCHDOG: Final = 60.0
RANDOM_RUNS: Final = 20

DESCRIPTION = """\
Simulates failures of the cluster that corosync.conf and amf.conf describe. No running cluster is touched.
Reports each service's downtime, the failures that stop it permanently, and configuration changes that
prevent them. Each suggested change is first tested in the simulator."""

EPILOG = """\
examples:
  aisexec-rehearse                                       use this node's files
  aisexec-rehearse -c corosync.conf --amf amf.conf       use other files
  aisexec-rehearse --together "beta gamma"               these two nodes share a switch
  aisexec-rehearse --takes "db start=40s stop=15s"       db is slow to start and stop
  aisexec-rehearse --picture worst.html                  draw the worst case

Without an amf.conf (on a corosync cluster, for example), a dummy service is used. `aisctl config import`
converts a Pacemaker configuration.

exit status: 0 no single failure stops a service permanently or makes it run twice; 1 such a failure was
found; 2 invalid arguments, or a file has errors; 3 none was found, but the time limit has cut the
run short; 130 interrupted."""


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "aisexec-rehearse",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    what = parser.add_argument_group("the cluster")
    what.add_argument("-c", "--config", metavar="FILE", help="corosync.conf to read (default: this node's)")
    what.add_argument("--amf", metavar="FILE", help="amf.conf to read (default: next to corosync.conf)")
    what.add_argument(
        "--together", action="append", default=[], metavar='"NODE NODE"',
        help="nodes that share a switch, on ring0_addr unless a ring is named; repeatable",
    )  # fmt: skip
    what.add_argument(
        "--takes", action="append", default=[], metavar='"SERVICE start=TIME stop=TIME"',
        help="start and stop time of a service's programs (default: 1 s each); repeatable",
    )  # fmt: skip
    what.add_argument(
        "--watchdog", type=float, default=WATCHDOG, metavar="S",
        help=f"watchdog timeout: seconds without a ring until a node resets (default: {WATCHDOG:.0f})",
    )  # fmt: skip
    limits = parser.add_argument_group("limits")
    limits.add_argument(
        "--seeds",
        type=int,
        default=RANDOM_RUNS,
        metavar="N",
        help=f"random scenarios to run (default: {RANDOM_RUNS})",
    )
    limits.add_argument(
        "--seconds", type=float, default=SECONDS, metavar="S",
        help=f"time limit in seconds (default: {SECONDS:.0f}); 0 means no limit",
    )  # fmt: skip
    limits.add_argument(
        "--jobs", type=int, default=0, metavar="J", help="worker processes (default: one per CPU)"
    )
    output = parser.add_argument_group("output")
    output.add_argument("--all", action="store_true", help="show all findings and all suggested changes")
    output.add_argument("--json", action="store_true", help="print the results as JSON")
    output.add_argument("--picture", metavar="FILE", help="draw the worst case, as FILE.html or FILE.svg")
    output.add_argument(
        "--trace", metavar="FILE", help="write the worst case's timeline; - is standard output"
    )
    parser.add_argument("--version", action="version", version=f"aisexec-rehearse {VERSION}")
    return parser
