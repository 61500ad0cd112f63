"""Tests the failover of PostgreSQL on a shared disk between two servers, under continuous writes.

AISEXEC_FAILOVERS sets the number of failovers. The default is two.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import need
from tests.drop_in.database import PROGRAMS, SERVICE, Writer, shared_disk, switch_on
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.pages import ROOT, blocks
from tests.harness.power import lose_power
from tests.harness.shared.cluster.web_cluster import TIMEOUT, VIRTUAL
from tests.harness.wait import wait_until

FAILOVERS = int(os.environ.get("AISEXEC_FAILOVERS", "2"))

pytestmark = [
    pytest.mark.sandboxed,
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="PostgreSQL is not installed"),
    pytest.mark.needs("loop devices"),
    pytest.mark.timeout(120 + 30 * FAILOVERS),
]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[tuple[str, Path]]:
    with shared_disk(tmp_path) as disk:
        yield disk


def test_a_database_survives_the_death_of_each_node(tmp_path: Path, disk: tuple[str, Path]) -> None:
    need("aa")
    device, directory = disk
    settings = Settings(totem={"token": 1000}, quorum={"two_node": 1}, extra=Fence(tmp_path).section)
    with Cluster("aa", tmp_path / "cluster", settings) as cluster:
        text = SERVICE.format(device=device, directory=directory, programs=PROGRAMS, address=VIRTUAL)
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(text)
        writer = Writer(cluster.network.add_host(9))
        cluster.start()

        def logs() -> str:
            return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in cluster.nodes.values())

        def wait_served() -> None:
            wait_until(writer.write, TIMEOUT, lambda: f"the database answers\n{logs()}")

        wait_until(lambda: writer.ask("create table numbers (n int)") is not None, TIMEOUT, logs)
        outages = []
        for turn in range(FAILOVERS):
            wait_served()
            writer.outage = 0.0
            active = cluster[1 + turn % 2]
            lose_power(cluster, active)
            wait_served()
            outages.append(writer.outage)
            switch_on(cluster, active)
            cluster.wait_formed()
            for _ in range(5):
                wait_served()
        print("seconds without the database:", *(f"{each:.1f}" for each in outages), file=sys.stderr)
        found = writer.ask("select n from numbers")
        assert found is not None
        assert set(writer.acknowledged) <= set(map(int, found.split())), logs()


@pytest.mark.timeout(600)
@pytest.mark.skipif(not Path("/usr/lib/ocf/resource.d/heartbeat").exists(), reason="needs resource-agents")
def test_start_checks_raise_no_false_alarm_for_the_agents(tmp_path: Path, disk: tuple[str, Path]) -> None:
    """This is the recipe of amf.md, in which the agent pgsql finds its data only after Filesystem."""
    need("aa")
    device, directory = disk
    (text,) = (one.text for one in blocks([ROOT / "docs/operating/amf.md"]) if ":pgsql " in one.text)
    text = text.replace("/srv/pg/15", f"{directory}/data").replace("/srv/pg", str(directory))
    text = text.replace("/dev/disk/by-id/scsi-data", device).replace("192.0.2.11", VIRTUAL)
    text = text.replace(":pgsql ", f":pgsql pgctl={PROGRAMS}/pg_ctl pghost=127.0.0.1 ")
    settings = Settings(totem={"token": 3000}, quorum={"two_node": 1}, extra=Fence(tmp_path).section)
    with Cluster("aa", tmp_path / "cluster", settings) as cluster:
        nodes = first, second = list(cluster.nodes.values())
        for node in nodes:
            (node.directory / "amf.conf").write_text(text)
        cluster.start()
        assert_stays_healthy(*nodes)
        first.run([sys.executable, "-m", "aisexec_tools.aisctl", "service", "move", "db"], timeout=TIMEOUT)
        second.log.wait_for("db on node2: active", TIMEOUT)
        assert_stays_healthy(*nodes)
        first.stop()
        first.start()
        assert_stays_healthy(*nodes)
