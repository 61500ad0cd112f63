"""Plays ordinary programs on three real nodes, and prints the verdicts. It needs root.

A BUILD is `current`, `previous`, a commit, or the directory of a built checkout. The exit status is 1 if a
program is wrong.
"""

import argparse
import shutil
import sys
import time
from pathlib import Path

from tests.harness.needs import missing
from tests.harness.node import ROOT
from tests.ordinary import report
from tests.ordinary.builds import Build
from tests.ordinary.catalogue import PROGRAMS
from tests.ordinary.runner import SCENARIOS, play


def parse():
    parser = argparse.ArgumentParser(prog="python -m tests.ordinary", description=__doc__)
    parser.add_argument("programs", nargs="*", metavar="PROGRAM", help="play only these programs")
    parser.add_argument(
        "--scenario", action="append", choices=SCENARIOS, help="play only this; may be repeated"
    )
    parser.add_argument("--daemon", default="current", metavar="BUILD", help="the nodes' build")
    parser.add_argument("--library", default="current", metavar="BUILD", help="the programs' build")
    parser.add_argument("--mixed", action="store_true", help="run the previous release's daemon on node 3")
    parser.add_argument(
        "--against",
        metavar="BUILD",
        help="play this build too, and fail only for programs that are right on it",
    )
    parser.add_argument("--logs", type=Path, default=ROOT / "build" / "ordinary", help="keep the logs here")
    options = parser.parse_args()
    if unknown := [name for name in options.programs if name not in PROGRAMS]:
        parser.error(f"there is no program {unknown[0]}; choose from {' '.join(PROGRAMS)}")
    if reason := missing("aaa"):
        parser.error(reason)
    return options


def play_all(options, daemon, library, logs):
    print(f"Daemon: {daemon}. Library: {library}. The logs are in {logs}.", flush=True)
    builds = Build.named(daemon), Build.named(library)
    verdicts = {}
    for scenario in options.scenario or SCENARIOS:
        began = time.monotonic()
        shutil.rmtree(logs / scenario, ignore_errors=True)
        names = options.programs or list(PROGRAMS)
        verdicts[scenario] = play(scenario, names, *builds, logs / scenario, options.mixed)
        failed = [name for _, name in report.wrong({scenario: verdicts[scenario]})]
        print(f"{scenario}: {time.monotonic() - began:.0f} s, {len(failed)} wrong", *failed, flush=True)
    print(f"\n{report.table(verdicts)}\n", flush=True)
    return verdicts


def main():
    options = parse()
    logs = options.logs.resolve()
    verdicts = play_all(options, options.daemon, options.library, logs)
    if not options.against:
        return 1 if report.wrong(verdicts) else 0
    before = play_all(options, options.against, options.against, logs / "against")
    regressions = report.regressions(before, verdicts)
    for scenario, name in regressions:
        print(f"REGRESSION: {name} is right in the scenario {scenario} on {options.against}, but not now.")
    return 1 if regressions else 0


sys.exit(main())
