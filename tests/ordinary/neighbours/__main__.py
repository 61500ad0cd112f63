"""Measures what heavy programs do to light ones, on two builds in alternating rounds. It needs root.

A BUILD is `current`, `previous`, a commit, or the directory of a built checkout. The exit status is 1 only if
a program has lost data or failed on the first build.
"""

import argparse
import shutil
import sys
import time
from pathlib import Path

from tests.harness.needs import missing
from tests.harness.node import ROOT
from tests.ordinary.builds import Build
from tests.ordinary.neighbours import table
from tests.ordinary.neighbours.rows import ROWS
from tests.ordinary.neighbours.runner import play

ROUNDS = 3


def parse():
    parser = argparse.ArgumentParser(prog="python -m tests.ordinary.neighbours", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="measure only these rows")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help=f"for each build (default: {ROUNDS})")
    parser.add_argument("--build", default="current", help="measure this build (default: current)")
    parser.add_argument(
        "--against", default="previous", metavar="BUILD", help="compare with this build (default: previous)"
    )
    parser.add_argument("--logs", type=Path, default=ROOT / "build" / "neighbours", help="keep the logs here")
    options = parser.parse_args()
    if unknown := [name for name in options.rows if name not in ROWS]:
        parser.error(f"there is no row {unknown[0]}; choose from {' '.join(ROWS)}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if reason := missing("aaa"):
        parser.error(reason)
    return options


def main():
    options = parse()
    logs = options.logs.resolve()
    print(f"Now: {options.build}. Before: {options.against}. The logs are in {logs}.", flush=True)
    builds = {
        "now": Build.named(options.build, optimise=True),
        "before": Build.named(options.against, optimise=True),
    }
    rows = [name for name in ROWS if name in options.rows or not options.rows]
    results = {name: [] for name in builds}
    for name in builds:
        shutil.rmtree(logs / name, ignore_errors=True)
    for number in range(1, options.rounds + 1):
        # The builds take turns to go first, so that a drift of the machine's speed favours neither.
        for name in builds if number % 2 else reversed(builds):
            began = time.monotonic()
            results[name].append(play(rows, builds[name], logs / name / str(number)))
            print(f"Round {number}, {name}: {time.monotonic() - began:.0f} s", flush=True)
    print(f"\n{table.text(results['now'], results['before'])}\n")
    for fault in table.faults(results["before"]):
        print(f"Before: {fault}")
    faults = table.faults(results["now"])
    for fault in faults:
        print(f"FAULT: {fault}")
    return 1 if faults else 0


sys.exit(main())
