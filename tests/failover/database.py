"""Fails PostgreSQL on a shared disk over repeatedly, and checks for lost writes and double mounts."""

from __future__ import annotations

import itertools
import sys
import threading
import time
from pathlib import Path
from statistics import median
from typing import ClassVar

from tests.drop_in.cluster import ClusterNode
from tests.drop_in.database import PROGRAMS, SERVICE, Writer, shared_disk
from tests.failover.pair import RECOVERY_TIMEOUT, VIRTUAL, Ours
from tests.harness.wait import wait_until

WRITTEN = 5
"""The number of writes between two failures."""
POLL = 0.02


class DatabasePair(Ours):
    """A pair of aisexec nodes whose service is PostgreSQL."""

    token = 1000
    system: ClassVar[dict[str, object]] = {}

    def __init__(self, directory: Path, device: str, place: Path) -> None:
        self.device, self._place = device, place
        super().__init__(directory)
        self.writer = Writer(self.cluster.network.add_host(8), 1.0)

    @property
    def services(self) -> str:
        return SERVICE.format(device=self.device, directory=self._place, programs=PROGRAMS, address=VIRTUAL)

    def answers_now(self) -> bool:
        return self.writer.ask("select 1") is not None

    @property
    def active(self) -> ClusterNode:
        """The node that has the virtual IP."""
        nodes = self.cluster.nodes.values()
        return next(node for node in nodes if VIRTUAL in node.machine.host.ip("address"))


class DiskWatch(threading.Thread):
    """A thread that detects whether both nodes have the disk mounted at once."""

    def __init__(self, pair: DatabasePair) -> None:
        super().__init__(daemon=True)
        self._pair = pair
        self.twice = ""
        self.ends = threading.Event()

    def run(self) -> None:
        while not self.ends.wait(POLL):
            nodes = self._pair.cluster.nodes.values()
            if all(f"{self._pair.device} " in node.machine.mounts for node in nodes):
                self.twice = time.strftime("%H:%M:%S")


def fail_over(directory: Path, count: int, seconds: float) -> int:
    """Fail the active node `count` times, or until `seconds` have passed, and return an exit status."""
    end = time.monotonic() + seconds
    outages = []
    with shared_disk(directory) as disk, DatabasePair(directory, *disk) as pair:
        writer, watch = pair.writer, DiskWatch(pair)
        watch.start()
        wait_until(lambda: writer.ask("create table numbers (n int)") is not None, RECOVERY_TIMEOUT, "table")
        failures = itertools.cycle(
            {
                "loses power": pair.crash,
                "loses its daemon": lambda node: node.kill(),
            }.items()
        )
        for turn, (what, happens) in zip(range(count), failures, strict=False):
            if time.monotonic() > end:
                break
            pair.wait_ready()
            for _ in range(WRITTEN):
                wait_until(writer.write, RECOVERY_TIMEOUT, "the database answers")
            node, writer.outage = pair.active, 0.0
            happens(node)
            wait_until(lambda: pair.outlets.switched_off(node.name), RECOVERY_TIMEOUT, pair.explain)  # noqa: B023
            wait_until(writer.write, RECOVERY_TIMEOUT, pair.explain, poll=0.02)
            outages.append(writer.outage)
            print(f"{turn + 1}: {node.name} {what}: {writer.outage:.1f} s without the database", flush=True)
            pair.switch_on(node)
        pair.wait_ready()
        lost = writer.lost()
        watch.ends.set()
    without = f"{median(outages):.1f} s without the database (median), {max(outages):.1f} s at most"
    print(f"{len(outages)} failovers, {without}; ", end="")
    print(f"{len(writer.acknowledged)} writes acknowledged, {len(lost)} lost")
    if watch.twice:
        print(f"both nodes had the disk at {watch.twice}", file=sys.stderr)
    return 1 if lost or watch.twice else 0
