"""Compare aisexec with stock corosync, using the same client and nodes in alternating rounds.

    make bench        or: python -m tests.bench [--quick] [--summary] [--only PART...] [--named TEXT...]

Needs root, and Debian's corosync and libcpg-dev. Writes bench.json, bench.md and bench.svg. The exit status
is 1 if a message was lost, duplicated, corrupted or reordered, or a ring did not form.
"""

from __future__ import annotations

import argparse
import dataclasses
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.bench import report
from tests.bench.plan import QUICK, Effort, Part
from tests.bench.rounds import Bench
from tests.harness.needs import missing
from tests.harness.node import ROOT, python_of

DIRECTORY = ROOT / "build" / "bench"


def parse(argv: Sequence[str] | None) -> tuple[Effort, Path]:
    """Parse the command line and return the effort and the output directory."""
    parser = argparse.ArgumentParser(
        "tests.bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="one short round, about two minutes")
    parser.add_argument("--rounds", type=int, help="number of rounds")
    parser.add_argument("--seconds", type=float, help="duration of each run")
    parser.add_argument("--warmup", type=float, help="seconds before each run that are not measured")
    parser.add_argument("--nodes", type=int, nargs="+", help="ring sizes for the scaling curve")
    parser.add_argument("--curve-rounds", type=int, help="rounds of the curve")
    parser.add_argument("--only", type=Part, choices=list(Part), nargs="+", help="only these parts")
    parser.add_argument(
        "--named", nargs="+", help="only runs whose name contains one of these texts, such as `store, 16`"
    )
    parser.add_argument("--summary", action="store_true", help="only the runs of the summary table")
    parser.add_argument("--alone", action="store_true", help="measure only aisexec")
    parser.add_argument(
        "--transport", choices=["udpu", "udp", "knet"], help="transport for both daemons (default: udpu)"
    )
    parser.add_argument(
        "--beside", type=Path, help="also measure the aisexec of another checkout, which needs its own .venv"
    )
    parser.add_argument(
        "--reuse", action="store_true", help="keep aisexec's clusters for all runs with Python clients"
    )
    parser.add_argument("--output", type=Path, default=DIRECTORY, help="directory for the results")
    arguments = parser.parse_args(argv)
    if arguments.beside and not python_of(arguments.beside).exists():
        parser.error(f"{python_of(arguments.beside)} is missing: run `make libais` there first")
    effort = QUICK if arguments.quick else Effort()
    given = {
        "rounds": arguments.rounds,
        "seconds": arguments.seconds,
        "warmup": arguments.warmup,
        "curve": tuple(arguments.nodes) if arguments.nodes else None,
        "curve_rounds": arguments.curve_rounds,
        "parts": frozenset(arguments.only) if arguments.only else None,
        "named": tuple(arguments.named) if arguments.named else None,
        "summary": arguments.summary,
        "alone": arguments.alone,
        "reuse": arguments.reuse,
        "transport": arguments.transport,
        "beside": arguments.beside.resolve() if arguments.beside else None,
    }
    known = {key: value for key, value in given.items() if value is not None}
    return dataclasses.replace(effort, **known), arguments.output


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark, write the reports and return the exit status."""
    effort, directory = parse(argv)
    unavailable = missing("sa")
    if unavailable:
        print(unavailable, file=sys.stderr)
        return 1
    described = {**report.machine(), "transport": effort.transport}
    bench = Bench(effort)
    # timeout(1) sends SIGTERM, and the namespaces must be removed then, too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        bench.run()
    except KeyboardInterrupt:
        bench.measured.problems.append("interrupted")
    print(report.write(directory, bench.measured, effort, described))
    print(f"written to {directory}", file=sys.stderr)
    return 1 if bench.measured.problems else 0


if __name__ == "__main__":
    sys.exit(main())
