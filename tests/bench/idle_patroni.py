"""Measure the CPU time of the daemon, the guard, the checks and the gateway on two idle Patroni servers.

The figure comes from the cgroups of the daemon and the gateway, over a minute without clients.
"""

from __future__ import annotations

import re
import tempfile
import time
from pathlib import Path

from tests.bench.counts import Figures
from tests.bench.plan import Goal
from tests.drop_in.year.cluster import running_cluster
from tests.drop_in.year.patroni_setups import TwoServers
from tests.drop_in.year.servers import PAIR

NAME = "idle Patroni node"
GOAL = Goal(1.05, at_least=False)
SECONDS = 60.0
"""This covers a round of the start checks."""
USAGE = [f"/sys/fs/cgroup/system.slice/{unit}.service/cpu.stat" for unit in ("corosync", "aisexec-gateway")]
"""The guard and the checks run below the daemon's cgroup. Patroni has its own."""


def measure(commit: str) -> Figures:
    """Return the mean percentage of a core. A `commit` provides the package and the page, if it is given."""
    with tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp") as temporary:
        directory = Path(temporary)
        with running_cluster(directory, TwoServers(directory, commit)) as cluster:
            cluster.start_database()
            cluster.client.close()

            def used() -> float:
                texts = (cluster.servers[name].path(file).read_text() for name in PAIR for file in USAGE)
                return sum(int(re.search(r"usage_usec (\d+)", text)[1]) for text in texts) / 1e6

            before = used()
            time.sleep(SECONDS)
            return {"percent": 100 * (used() - before) / SECONDS / len(PAIR)}
