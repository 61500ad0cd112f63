"""Times 300 puts for 500 watches through the gateway and on etcd.

    python -m tests.bench.bystanders.against_etcd
"""

import tempfile
from pathlib import Path
from statistics import median

from tests.bench import systems
from tests.bench.plan import ETCD, OURS
from tests.gateway.clients import watch_burst
from tests.harness.inside import inside_namespace

ROUNDS = 3


def seconds_of(kind):
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as directory,
        systems.start(kind, Path(directory), defaults=True) as started,
        systems.with_gateways(started) as system,
        inside_namespace(system.network.hosts[1].name),
    ):
        return watch_burst(f"http://{system.address(1)}:{systems.ETCD_PORT}", watches=500, puts=300).seconds


if __name__ == "__main__":
    rounds = [(seconds_of(OURS), seconds_of(ETCD)) for _ in range(ROUNDS)]
    for kind, times in zip((OURS, ETCD), zip(*rounds, strict=True), strict=True):
        print(f"{kind}: median {median(times):.2f} s, from {min(times):.2f} to {max(times):.2f} s")
