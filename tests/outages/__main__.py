"""Repeatedly cuts the power of three nodes while clients write, and restarts the nodes in random order.

    python -m tests.outages --times 100 --seed 1

The disks lose all unsynced data, and every acknowledged write must survive. The test needs root and free loop
devices. It exits with status 1 if a write is missing.
"""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import time
from contextlib import ExitStack

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import ROOT, TIMEOUT
from tests.harness.outage import CONFIGURATION, Writer, check
from tests.harness.wait import wait_until
from tests.outages.disk import VolatileDisk

WRITERS = 2
"""Number of clients on each node."""
LATE_MAX = 1.5
"""Maximum time in seconds between the restarts of the first and the last node."""
TOTEM = {"token": 1000, "token_coefficient": 0}


def main() -> int:
    """Set up the cluster and run the power cuts."""
    parser = argparse.ArgumentParser("tests.outages", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--times", type=int, default=100, help="number of power cuts (default: 100)")
    parser.add_argument("--seed", type=int, default=1, help="random seed (default: 1)")
    arguments = parser.parse_args()
    directory = ROOT / "build" / "outages"
    shutil.rmtree(directory, ignore_errors=True)
    with ExitStack() as stack:
        cluster = Cluster("aaa", directory, Settings(totem=dict(TOTEM), extra=CONFIGURATION))
        disks = []
        for node in cluster.nodes.values():
            disks.append(VolatileDisk(node.directory, node.state_dir))
            stack.callback(disks[-1].close)
        stack.enter_context(cluster)
        cluster.start()
        return outages(cluster, disks, arguments.times, random.Random(arguments.seed))


def outages(cluster: Cluster, disks: list[VolatileDisk], times: int, draw: random.Random) -> int:
    """Cut the power `times` times, check the data after each cut, and return the exit status."""
    numbers: dict[str, int] = {}
    written = 0
    for count in range(1, times + 1):
        writers = [
            Writer(node, section, numbers.get(section, 0))
            for nodeid, node in cluster.nodes.items()
            for section in (f"{nodeid}-{number}" for number in range(WRITERS))
        ]
        for writer in writers:
            writer.start()
        enough = draw.randint(1, 200)
        wait_until(lambda: max(one.written for one in writers) >= enough, TIMEOUT, "clients write")  # noqa: B023
        cut(cluster, disks)
        for writer in writers:
            writer.join(TIMEOUT)
        written += sum(writer.written for writer in writers)
        began = time.monotonic()
        for node in draw.sample(list(cluster.nodes.values()), len(cluster.nodes)):
            node.launch()
            time.sleep(draw.choice((0.0, LATE_MAX / 2)) * draw.random())
        acknowledged = {writer.section: writer.acknowledged for writer in writers}
        try:
            for node in cluster.nodes.values():
                numbers = check(acknowledged, node)
        except AssertionError as error:
            print(f"power cut {count}: {error}", flush=True)
            return 1
        back = time.monotonic() - began
        print(f"power cut {count}: {written} writes so far, all there after {back:.1f} s", flush=True)
    return 0


def cut(cluster: Cluster, disks: list[VolatileDisk]) -> None:
    """Kill all nodes at once and discard their unsynced data."""
    for node in cluster.nodes.values():
        node.signal(signal.SIGKILL)
    for node in cluster.nodes.values():
        node.wait()
    for disk in disks:
        disk.snapshot()
    for disk in disks:
        disk.restore()


if __name__ == "__main__":
    sys.exit(main())
