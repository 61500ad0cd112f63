"""Checks for an hour that a ring of corosync and aisexec nodes stays stable on two faulty links.

    python -m tests.soak --minutes 60 --mix sasa

Both links constantly drop, duplicate and reorder some packets. About every half minute, one of them fails for
a while: in one direction, in both, for one node, or with heavy loss. Programs send throughout, and their
histories must agree. Logs and histories go to build/soak. It needs root and Debian's corosync and libcpg-dev,
and exits with status 1 if the ring changed or a message was lost.
"""

from __future__ import annotations

import argparse
import random
import shutil
import sys
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.harness.bad_switch import BadSwitch, Faults
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings, encryption
from tests.harness.log_file import Membership
from tests.harness.needs import missing
from tests.harness.node import ROOT
from tests.harness.scenarios import Group
from tests.soak.links import USUAL, Failure, failures, wait_backoff_over

PAUSE_US = 100_000
"""The pause between a program's messages. It leaves the ring idle half of the time."""


def rings_of(cluster: Cluster) -> dict[int, list[Membership]]:
    """Return the memberships that each node has logged since it started."""
    return {nodeid: node.log.memberships(node.started_at) for nodeid, node in cluster.nodes.items()}


def report(text: str) -> None:
    """Print a progress line with the time."""
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def soak(mix: str, mode: str, minutes: float, seed: int, directory: Path) -> bool:
    """Run the test and return true if the ring never changed."""
    draw = random.Random(seed)
    settings = Settings(
        transport="knet", links=2, totem={**encryption(directory), "link_mode": mode}
    )
    done: Counter[str] = Counter()
    changed = 0
    with Cluster(mix, directory / "cluster", settings) as cluster, BadSwitch(cluster.network) as switch:
        for link in (0, 1):
            switch.set(link, USUAL)
        ring = cluster.start()
        group = Group(cluster, directory)
        group.send_all(0, 1, 5000, PAUSE_US)
        before = rings_of(cluster)
        report(f"{mix}, {mode}, seed {seed}: ring {ring.ring_id}")
        end = time.monotonic() + 60 * minutes
        for failure in failures(draw, list(cluster.nodes)):
            wait_backoff_over(cluster)
            if time.monotonic() > end:
                break
            _fail(switch, failure)
            done[failure.kind] += 1
            now = rings_of(cluster)
            if now != before:
                changed += 1
                report(f"CHANGED during or after: {failure}")
                cluster.wait_formed()
                before = rings_of(cluster)
        for link in (0, 1):
            switch.set(link, Faults())
        group.stop_sending()
        histories = group.finish()
        report(f"{sum(done.values())} failures {dict(done)}, {changed} changes of the ring,"
             f" {len(histories[0].sequence())} messages, the same everywhere")  # fmt: skip
    return not changed


def _fail(switch: BadSwitch, failure: Failure) -> None:
    report(str(failure))
    switch.set(failure.link, failure.faults)
    time.sleep(failure.seconds)
    switch.set(failure.link, USUAL)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "tests.soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--mix", default="sasa", help="s: stock, a: aisexec")
    parser.add_argument("--mode", default="passive", choices=["passive", "active", "rr"])
    parser.add_argument("--seed", type=int, default=int(time.time()) % 10000)
    parser.add_argument("--output", type=Path, default=ROOT / "build" / "soak")
    arguments = parser.parse_args(argv)
    if reason := missing(arguments.mix):
        parser.error(reason)
    shutil.rmtree(arguments.output, ignore_errors=True)
    options = arguments.mix, arguments.mode, arguments.minutes, arguments.seed
    return 0 if soak(*options, arguments.output) else 1


if __name__ == "__main__":
    sys.exit(main())
