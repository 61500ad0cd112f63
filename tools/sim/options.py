"""The options and help texts of `aisexec-sim`."""

from __future__ import annotations

import argparse

from aisexec.version import VERSION
from aisexec_tools.sim.cluster.run import EVENTS_MAX
from aisexec_tools.sim.plans.plan import NODES_MAX
from aisexec_tools.sim.views.trace import WIDTH

OK, FAILED, USAGE, INTERRUPTED = 0, 1, 2, 130
"""Exit statuses."""

USUAL_PROFILE = "mixed"

CPU_TIME_LIMIT = 600.0
"""The default CPU time limit of one run, in seconds."""

FAILURES_MAX = 10
"""The default number of failing seeds after which the command stops."""

DESCRIPTION = """\
Simulates a whole cluster in one process: the real daemon code on a virtual clock and a faulty virtual
network, driven by one random seed. Faults are injected and then removed. The cluster must then recover,
and checkers verify the run against the guarantees of Totem and the services."""

EPILOG = f"""\
examples:
  aisexec-sim --seed 17                        one run
  aisexec-sim --seeds 10000 --jobs 2           seeds 1 to 10000 on two CPUs
  aisexec-sim --seed 17 --trace - | less -S    a timeline with one column per node
  aisexec-sim --seed 17 --picture run.html     the timeline as a web page
  aisexec-sim --plan aisexec-sim-17.plan       repeat a run exactly from its plan
  aisexec-sim --seeds 200 --mutation NAME      test that a checker detects a planted bug

The same seed or plan and the same version give the same run and the same trace on every machine.
A run fails if it exceeds {EVENTS_MAX} events or --patience seconds of CPU time.
Ctrl-C stops the command and prints the results so far.

exit status: 0 all runs passed; 1 a run failed; 2 invalid arguments, or a file cannot be read or written;
130 interrupted by Ctrl-C or SIGTERM before any run failed."""


class UsageError(Exception):
    """The command cannot run; the message says why."""


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "aisexec-sim",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    what = parser.add_argument_group("what to run")
    which = what.add_mutually_exclusive_group()
    which.add_argument("--seed", type=int, metavar="N", help="run one seed")
    which.add_argument("--seeds", metavar="A-B|N", help="run the seeds A to B, or 1 to N")
    which.add_argument("--plan", metavar="FILE", help="run a plan file; - reads standard input")
    what.add_argument(
        "--nodes", type=_node_count, metavar="N", help=f"cluster size, 1 to {NODES_MAX} (default: 1 to 8)"
    )
    what.add_argument(
        "--profile",
        default=USUAL_PROFILE,
        metavar="NAME",
        help="fault profile (default: mixed); 'all' and 'services' cycle through several",
    )
    what.add_argument("--mutation", default="", metavar="NAME", help="plant a bug, to test the checkers")
    output = parser.add_argument_group("output (with --seeds, the first failing run is traced and drawn)")
    output.add_argument("--trace", metavar="FILE", help="write the timeline; - is standard output")
    output.add_argument("--width", type=int, default=WIDTH, metavar="N", help="timeline width (default: 150)")
    output.add_argument("--picture", metavar="FILE", help="draw the run to FILE.svg or FILE.html")
    output.add_argument("--print-plan", action="store_true", help="print the plan and do not run it")
    output.add_argument("--json", action="store_true", help="print the outcome as JSON")
    execution = parser.add_argument_group("execution")
    execution.add_argument(
        "--jobs", type=_positive, default=1, metavar="J", help="worker processes (default: 1)"
    )
    execution.add_argument(
        "--failures",
        type=int,
        default=FAILURES_MAX,
        metavar="N",
        help="stop after N failed runs (default: 10); 0 means no limit",
    )
    execution.add_argument("--seconds", type=float, metavar="S", help="start no new run after S seconds")
    execution.add_argument(
        "--patience",
        type=float,
        default=CPU_TIME_LIMIT,
        metavar="S",
        help="CPU time limit per run (default: 600)",
    )
    execution.add_argument(
        "--shrink",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="shrink the plans of failed runs",
    )
    execution.add_argument(
        "--output", default=".", metavar="DIR", help="directory for shrunk plans (default: .)"
    )
    lists = parser.add_argument_group("lists")
    lists.add_argument("--list-profiles", action="store_true", help="list the fault profiles")
    lists.add_argument("--list-mutations", action="store_true", help="list the bugs that can be planted")
    lists.add_argument("--list-steps", action="store_true", help="list the steps of plan files")
    lists.add_argument("--version", action="version", version=f"aisexec-sim {VERSION}")
    return parser


def _positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"{number} is less than 1")
    return number


def _node_count(text: str) -> int:
    number = _positive(text)
    if number > NODES_MAX:
        raise argparse.ArgumentTypeError(f"{number} is more than {NODES_MAX}")
    return number


def seed_range(text: str) -> range:
    """Parse "A-B", or "N" for 1 to N. Raises UsageError."""
    first, dash, last = text.partition("-")
    try:
        seeds = range(int(first), int(last) + 1) if dash else range(1, int(first) + 1)
    except ValueError:
        raise UsageError(f"--seeds {text}: give a number, or first-last such as 100-199") from None
    if not seeds:
        raise UsageError(f"--seeds {text}: there is no seed in this range")
    return seeds
