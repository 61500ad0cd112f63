"""Tests aisexec in mixed clusters with corosync, and prints a table of the results.

    python -m tests.drop_in.neighbours

It uses Debian's corosync, and the development branch if AISEXEC_COROSYNC_NEXT is set (see
`tests.harness.next_corosync`). In each cluster, all nodes send messages of 1 byte to 1 MB concurrently, and
one node is killed and restarted. It needs root.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from aisexec.version import VERSION
from tests.harness import next_corosync, scenarios
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings, encryption
from tests.harness.needs import missing


class Ring(NamedTuple):
    """A cluster to test. `mix` has one letter per node, as in `tests.harness.node.KINDS`."""

    mix: str
    transport: str
    encrypted: bool

    def __str__(self) -> str:
        return f"{self.transport}, {'encrypted' if self.encrypted else 'unencrypted'}"


RINGS = (
    Ring("ssa", "knet", True),
    Ring("saa", "knet", False),
    Ring("sa", "udpu", False),
    Ring("sa", "udp", False),
    Ring("nna", "knet", True),
    Ring("nsa", "knet", True),
)


def passes(ring: Ring, directory: Path) -> bool:
    """Return True if the cluster keeps total order and survives the restart of a node."""
    totem: dict[str, object] = {"token": 1000, **(encryption(directory) if ring.encrypted else {})}
    try:
        with Cluster(ring.mix, directory / "cluster", Settings(ring.transport, totem)) as cluster:
            cluster.start()
            scenarios.total_order(cluster, directory)
            scenarios.kill_and_restart(cluster, directory, 1)
    except AssertionError as error:
        print(error, file=sys.stderr)
        return False
    return True


def versions(mix: str) -> str:
    """Return the versions of corosync and libknet that these nodes run."""
    found = []
    if "n" in mix:
        found.append(", ".join(readable(next_corosync.version(name)) for name in ("corosync", "kronosnet")))
    if "s" in mix:
        query = ["dpkg-query", "-W", "-f", "${Version} ", "corosync", "libknet1"]
        asked = subprocess.run(query, capture_output=True, text=True, check=True)
        found.append(", ".join(asked.stdout.split()))
    return " and ".join(found)


def readable(described: str) -> str:
    """Turn a `git describe` result such as `v3.1.10-24-g65235a81` into "3.1.10 and 24 commits"."""
    release, _, commits = described.removeprefix("v").partition("-")
    return f"{release} and {commits.partition('-')[0]} commits" if commits else release


def rows() -> Iterator[str]:
    """Test each cluster, and yield the lines of the result table."""
    yield "| corosync, libknet | Transport | corosync and aisexec nodes | Result |"
    yield "|---|---|---|---|"
    for ring in RINGS:
        if reason := missing(ring.mix):
            print(f"{ring.mix}, {ring}: skipped: {reason}", file=sys.stderr)
            continue
        with tempfile.TemporaryDirectory() as directory:
            result = "works" if passes(ring, Path(directory)) else "fails"
        ours = ring.mix.count("a")
        yield f"| {versions(ring.mix)} | {ring} | {len(ring.mix) - ours} and {ours} | {result} |"


def main() -> int:
    """Print the table. Return 1 on a failure."""
    table = "\n".join(rows())
    print(f"Tested with aisexec {VERSION}:\n\n{table}")
    return "| fails |" in table


if __name__ == "__main__":
    sys.exit(main())
