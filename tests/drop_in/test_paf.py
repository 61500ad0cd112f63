"""Tests the section on PAF in docs/operating/postgresql.md: a switchover, and each failure that it lists."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.conftest import need
from tests.drop_in.database import AS_POSTGRES, PROGRAMS, Writer, switch_on
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.agents import before_daemon
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.node import ROOT, Node
from tests.harness.power import lose_power
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.shared.cluster.web_cluster import VIRTUAL
from tests.harness.wait import wait_until

AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/pgsqlms")
TIMEOUT = 60.0

pytestmark = [
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="PostgreSQL is not installed"),
    pytest.mark.skipif(not AGENT.exists(), reason="needs the package resource-agents-paf"),
    pytest.mark.timeout(600),
]

BOOT = "mkdir -p /run/resource-agents && install -d -o postgres /run/postgresql"
"""Creates the directories that the packages create at boot."""


def examples() -> list[str]:
    """Return the page's code blocks, adapted to the test network."""
    page = (
        (ROOT / "docs/operating/postgresql.md")
        .read_text()
        .split("\n## PostgreSQL with PAF\n")[1]
        .replace("192.0.2.11", VIRTUAL)
        .replace("192.0.2.0/24", "10.77.0.0/24")
        .replace("/usr/lib/postgresql/VERSION/bin", str(PROGRAMS))
        .replace("scram-sha-256", "trust")
        .replace("every = 5s", "every = 2s")
    )
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", page, re.M)]


class Paf:
    """A cluster whose nodes each have their own copy of the database at /srv/pg, and a client."""

    def __init__(self, cluster: Cluster, *, is_synchronous: bool) -> None:
        self.cluster = cluster
        self.writer = Writer(cluster.network.add_host(9))
        service, settings, access, self._rewind = examples()
        if not is_synchronous:
            settings = re.sub(r"synchronous_standby_names.*\n", "", settings)
        first = self.data(cluster.nodes[1])
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(service)
            data = self.data(node)
            data.parent.mkdir()
            shutil.chown(data.parent, "postgres", "postgres")
            if data == first:
                command(*AS_POSTGRES, str(PROGRAMS / "initdb"), "-N", "-D", str(data), "--auth=trust")
                (data / "pg_hba.conf").write_text(access + (data / "pg_hba.conf").read_text())
                (data / "postgresql.conf").write_text(f"{settings}logging_collector = on\n")
            else:
                command("cp", "-a", str(first), str(data))
                command(*AS_POSTGRES, "touch", str(data / "standby.signal"))
            self._name(node)
            mount = f"mount -t tmpfs none /srv && mkdir /srv/pg && mount --bind {data.parent} /srv/pg"
            before_daemon(node, f"{BOOT} && {mount}")

    @staticmethod
    def data(node: Node) -> Path:
        return node.directory / "disk" / "data"

    def _name(self, node: Node) -> None:
        file = self.data(node) / "postgresql.conf"
        file.write_text(
            re.sub(r"application_name=\w+", f"application_name=node{node.nodeid}", file.read_text())
        )

    def rewind(self, node: Node) -> None:
        """Follow the page's instructions for an old primary."""
        node.host.ip("address", "flush", "dev", "eth0", "to", VIRTUAL)
        self.cluster.network.plug_in(node.nodeid)
        self.boot(node)
        assert self.writer.ask("checkpoint") is not None  # pg_rewind reads the timeline from the last one
        script = self._rewind.replace("/srv/pg/data", str(self.data(node)))
        node.run([*AS_POSTGRES, "env", f"PATH={PROGRAMS}:/usr/bin", "sh", "-ec", script], TIMEOUT)
        self._name(node)

    def boot(self, node: Node) -> None:
        """Empty /run, and remove the lock file, because a killed process may linger here as a zombie."""
        (self.data(node) / "postmaster.pid").unlink(missing_ok=True)
        shutil.rmtree(node.run_dir)
        node.run_dir.mkdir(mode=0o755)

    @property
    def primary(self) -> Node:
        running = (node for node in self.cluster.nodes.values() if node.running)
        return next(node for node in running if VIRTUAL in node.host.ip("address"))

    def write(self) -> None:
        """Insert some rows, and check that no acknowledged row has been lost."""
        for _ in range(3):
            wait_until(self.writer.write, TIMEOUT, self.logs)
        assert not self.writer.lost(), self.logs()

    def wait_for_standbys(self) -> None:
        """Wait until all standbys replicate from the primary and may take over."""
        count = len(self.cluster.nodes) - 1

        def are_ready() -> bool:
            streaming = self.writer.ask("select count(*) from pg_stat_replication where state = 'streaming'")
            if streaming != f"{count}\n":
                return False
            shown = aisctl(self.primary, "service show db", None)
            standbys = re.findall(r"^node\d +standby ", shown, re.M)
            return len(standbys) == count and not re.search("cannot take over|(?<!failed )to be", shown)

        wait_until(are_ready, TIMEOUT, self.logs)

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-4000:]}" for node in self.cluster.nodes.values())


@contextmanager
def paf_cluster(mix: str, *, is_synchronous: bool) -> Iterator[Paf]:
    need(mix)
    with tempfile.TemporaryDirectory(prefix="aisexec-paf-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)  # for the user postgres
        quorum = {"two_node": 1} if len(mix) == 2 else {}
        settings = Settings(totem={"token": 2000}, quorum=quorum, extra=Fence(Path(directory)).section)
        with Cluster(mix, Path(directory) / "cluster", settings) as cluster:
            yield Paf(cluster, is_synchronous=is_synchronous)


@pytest.fixture
def paf() -> Iterator[Paf]:
    with paf_cluster("aaa", is_synchronous=True) as started:
        yield started


def test_move_over_a_stalled_link_goes_back_and_loses_nothing() -> None:
    with paf_cluster("aa", is_synchronous=False) as paf:
        cluster = paf.cluster
        cluster.start()
        paf.wait_for_standbys()
        old = paf.primary
        (new,) = (node for node in cluster.nodes.values() if node is not old)
        assert paf.writer.ask("create table numbers (n int)") is not None
        link = cluster.faults[new.nodeid]
        link.stalled_port = 5432
        link.apply()
        # PAF bars the standby after `wal_sender_timeout`, so one statement writes all rows.
        assert paf.writer.ask("insert into numbers select generate_series(-100, -1)") is not None

        words = [sys.executable, "-m", "aisexec_tools.aisctl", "service", "move", "db", f"node{new.nodeid}"]
        move = old.popen(words, stderr=subprocess.STDOUT)
        output, _ = move.communicate(timeout=2 * TIMEOUT)
        assert move.returncode == 1, output + paf.logs()
        assert f"the service went back to node{old.nodeid}" in output, output + paf.logs()
        assert "Switchover has been canceled" in output
        assert paf.primary is old
        assert paf.writer.ask("select count(*) from numbers") == "100\n"

        link.clear()
        paf.wait_for_standbys()
        old.run(words, TIMEOUT)
        assert paf.primary is new
        assert paf.writer.ask("select count(*) from numbers") == "100\n"


def test_refused_move_waits_for_an_old_primary_that_cannot_take_the_service() -> None:
    with paf_cluster("aa", is_synchronous=False) as paf:
        cluster = paf.cluster
        cluster.start()
        paf.wait_for_standbys()
        old = paf.primary
        (new,) = (node for node in cluster.nodes.values() if node is not old)
        assert paf.writer.ask("create table numbers (n int)") is not None
        link = cluster.faults[new.nodeid]
        link.stalled_port = 5432
        link.apply()
        assert paf.writer.ask("insert into numbers select generate_series(-100, -1)") is not None

        old.run([AISCTL, "service", "move", "db", f"node{new.nodeid}", "--no-wait"], TIMEOUT)
        new.log.wait_for("Switchover has been canceled", 2 * TIMEOUT)
        old.run([AISCTL, "service", "stop", f"db/node{old.nodeid}", "--no-wait"], TIMEOUT)

        def status() -> str:
            return " ".join(new.popen([AISCTL, "status"]).communicate(timeout=TIMEOUT)[0].split())

        wait_until(lambda: f"because node{old.nodeid} may have newer data" in status(), TIMEOUT, status)
        link.clear()
        old.run([AISCTL, "service", "start", f"db/node{old.nodeid}"], TIMEOUT)
        wait_until(lambda: paf.writer.ask("select count(*) from numbers") == "100\n", TIMEOUT, paf.logs)
        assert paf.primary is old


def test_paf_switches_over_fails_over_and_loses_nothing(paf: Paf) -> None:
    cluster = paf.cluster
    cluster.start()
    paf.wait_for_standbys()
    first = paf.primary
    second, third = (node for node in cluster.nodes.values() if node is not first)
    assert paf.writer.ask("create table numbers (n int)") is not None
    paf.write()
    assert_stays_healthy(*cluster.nodes.values())

    aisctl(first, f"service move db node{second.nodeid}")
    first.log.wait_for(f"db on node{second.nodeid}: active", TIMEOUT)
    paf.write()
    paf.wait_for_standbys()
    assert_stays_healthy(*cluster.nodes.values())

    lose_power(cluster, third)
    first.log.wait_for(f"Members left: {third.nodeid}", TIMEOUT)
    paf.write()
    paf.boot(third)
    switch_on(cluster, third)
    third.log.wait_for(f"db on node{third.nodeid}: standby", TIMEOUT, third.started_at)
    paf.wait_for_standbys()
    assert paf.primary is second
    assert_stays_healthy(*cluster.nodes.values())

    lose_power(cluster, second)
    paf.write()
    paf.rewind(second)
    second.start()
    paf.wait_for_standbys()

    crashed = paf.primary
    os.kill(int((paf.data(crashed) / "postmaster.pid").read_text().split()[0]), signal.SIGQUIT)
    crashed.log.wait_for(f"db on node{crashed.nodeid}: failed: pgsqlms failed: ", TIMEOUT)
    paf.write()
    assert paf.primary is not crashed
