"""aisexec-top: a live view of the cluster on a terminal, with one-shot and JSON output for scripts."""

from __future__ import annotations

import argparse
import contextlib
import json
import signal
import sys
from collections.abc import Sequence
from typing import Final

from aisexec_tools.corosync import console
from aisexec_tools.corosync.quorumtool import package_version
from aisexec_tools.monitoring.top import text as top_text
from aisexec_tools.monitoring.top.timeline import Timeline
from aisexec_tools.monitoring.top.watching import Show, sample, watch
from libais.errors import CsException

PROGRAM = "aisexec-top"
INTERVAL_MIN: Final = 0.1
INTERVAL_MAX: Final = 3600.0


def main(arguments: list[str] | None = None) -> int:
    """Run the command; see aisexec-top(8)."""
    return console.run(command, arguments)


def command(arguments: Sequence[str]) -> int:
    """Parse the arguments, run the chosen mode and return the exit status."""
    options = _parser().parse_args(arguments)
    if options.once:
        return once(options.interval, _json if options.json else _text)
    if options.json:
        watch(options.interval, _json, options.count)
        return console.EXIT_SUCCESS
    # Importing rich is slow, so JSON output skips it.
    from aisexec_tools.monitoring.top.screen import Screen

    # Turn these signals into KeyboardInterrupt, so that the terminal is restored on exit.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt), Screen() as screen:
        watch(options.interval, screen.show, options.count)
    return console.EXIT_SUCCESS


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        PROGRAM, description="Show a live view of the cluster.", allow_abbrev=False
    )
    add = parser.add_argument
    add(
        "-i",
        "--interval",
        type=_interval,
        default=1.0,
        metavar="SECONDS",
        help="refresh interval in seconds (default: 1)",
    )
    add("-n", "--count", type=_count, default=None, metavar="N", help="exit after N refreshes")
    add("--once", action="store_true", help="sample for one interval, print the status and exit")
    add("--json", action="store_true", help="print one line of JSON per refresh")
    add("-V", "--version", action="version", version=f"{PROGRAM} {package_version()}")
    return parser


def _interval(text: str) -> float:
    seconds = float(text)
    if not INTERVAL_MIN <= seconds <= INTERVAL_MAX:
        raise argparse.ArgumentTypeError(f"{text} is not between {INTERVAL_MIN} and {INTERVAL_MAX:g} seconds")
    return seconds


def _count(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"the count must be at least 1, not {text}")
    return number


def once(interval: float, show: Show) -> int:
    """Sample for one interval and show the result. Raise Failure if the daemon is unreachable."""
    try:
        show(sample(interval))
    except CsException as error:
        raise console.Failure(f"{PROGRAM}: {error}") from None
    return console.EXIT_SUCCESS


def _json(timeline: Timeline) -> None:
    print(json.dumps(top_text.as_json(timeline)), flush=True)


def _text(timeline: Timeline) -> None:
    sys.stdout.write(top_text.plain(timeline))


if __name__ == "__main__":
    sys.exit(main())
