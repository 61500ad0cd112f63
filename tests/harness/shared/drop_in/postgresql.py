"""Real clusters that run replicated PostgreSQL as docs/operating/postgresql.md describes it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.conftest import need
from tests.drop_in.database import AS_POSTGRES, PROGRAMS, Writer
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.node import ROOT, Node
from tests.harness.shared.cluster.aisctl import aisctl
from tests.harness.shared.cluster.web_cluster import TIMEOUT, VIRTUAL
from tests.harness.wait import wait_until

FAILOVERS = int(os.environ.get("AISEXEC_FAILOVERS", "2"))
AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/pgsql")
RECIPE = (ROOT / "docs/operating/postgresql.md").read_text().partition("\n## PostgreSQL with PAF\n")[0]
COPIED = ROOT / "tests/drop_in/copied"
SYSTEM_PYTHON = Path("/usr/bin/python3")
PGCHECK = f"{SYSTEM_PYTHON} -I {ROOT / 'tests/drop_in/system_pgcheck.py'}"

REPLICA_MARKS = [
    pytest.mark.skipif(not SYSTEM_PYTHON.exists(), reason="needs the package python3"),
    pytest.mark.skipif(not (PROGRAMS / "postgres").exists(), reason="PostgreSQL is not installed"),
    pytest.mark.skipif(not AGENT.exists(), reason="needs the package resource-agents"),
    pytest.mark.timeout(180 + 60 * FAILOVERS),
]


def adapted(text: str, nodes: list[str]) -> str:
    """Return a text of the manual, adapted to the test network and these nodes."""
    return (
        re.sub(r"/usr/lib/postgresql/\w+/bin", str(PROGRAMS), text)
        .replace("192.0.2.11", VIRTUAL)
        .replace("alpha beta", " ".join(nodes))
        .replace("aisexec-pgcheck", PGCHECK)
        .replace("scram-sha-256", "trust")
    )


def examples(nodes: list[str]) -> list[str]:
    """Return the page's code blocks: amf.conf, the lines for postgresql.conf and pg_hba.conf, and more."""
    found = re.findall(r"(?:^    .*\n|^\n(?=    ))+", RECIPE, re.M)
    return [adapted(re.sub("^    ", "", text, flags=re.M).strip() + "\n", nodes) for text in found]


def copied_recipe(nodes: list[str], directory: Path) -> str:
    """Write the scripts of release 1.5.0's page to a directory, and return its amf.conf with their paths."""
    for name in ("follow-primary", "pg_ctl"):
        (directory / name).write_text(adapted((COPIED / f"{name}.txt").read_text(), nodes))
        (directory / name).chmod(0o755)
    return adapted((COPIED / "amf.conf").read_text(), nodes).replace("/etc/corosync", str(directory))


class Replicas:
    """A cluster in which each node has its own disk at /srv/pg."""

    def __init__(self, mix: str, directory: Path, settings: Settings, *, is_copied: bool = False) -> None:
        self.cluster = Cluster(mix, directory / "cluster", settings)
        nodes = self.cluster.nodes
        names = [f"node{nodeid}" for nodeid in nodes]
        service, keys, access, *_ = examples(names)
        self.service = copied_recipe(names, directory) if is_copied else service
        self.configure(self.service)
        first = directory / "data"
        for nodeid, node in nodes.items():
            disk = node.directory / "disk"
            disk.mkdir()
            shutil.chown(disk, "postgres", "postgres")
            if nodeid == 1:
                initdb = str(PROGRAMS / "initdb")
                command(*AS_POSTGRES, initdb, "-k", "-D", str(disk / "data"), "--auth=trust")
                with (disk / "data" / "postgresql.conf").open("a") as file:
                    file.write(keys)
                with (disk / "data" / "pg_hba.conf").open("a") as file:
                    file.write(access.replace("192.0.2.0/24", "10.77.0.0/24"))
                first = disk / "data"
            else:
                command("cp", "-a", str(first), str(disk / "data"))
            self._mount(node, disk)

    def configure(self, service: str) -> None:
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(service)

    @staticmethod
    def _mount(node: Node, disk: Path) -> None:
        """Mount the disk in the daemon's mount namespace when it starts."""
        ours = node.command()
        script = f'mount -t tmpfs none /srv && mkdir /srv/pg && mount --bind {disk} /srv/pg && exec "$@"'
        node.command = lambda: ["sh", "-c", script, "sh", *ours]  # type: ignore[method-assign]

    def can_take_over(self) -> bool:
        """Return true if the status shows a standby that is synchronised with the primary."""
        node = next(iter(self.cluster.nodes.values()))
        shown = aisctl(node, "service show db", None)
        standbys = [line for line in shown.splitlines() if re.search(r"\d +standby ", line)]
        return any("cannot take over" not in line for line in standbys)

    def wait_healthy(self) -> None:
        """Wait until the service is healthy, which requires a replica that passes the recipe's checks."""
        node = next(iter(self.cluster.nodes.values()))

        def status() -> str:
            words = [sys.executable, "-m", "aisexec_tools.aisctl", "service", "list"]
            return str(node.popen(words).communicate(timeout=TIMEOUT)[0])

        def is_healthy() -> bool:
            return re.search(r"^db +healthy ", status(), re.M) is not None

        wait_until(is_healthy, 2 * TIMEOUT, lambda: status() + self.logs(), poll=1.0)

    def logs(self) -> str:
        nodes = self.cluster.nodes.values()
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in nodes)


@pytest.fixture
def directory() -> Iterator[Path]:
    """Provide a directory that the user postgres can access."""
    path = Path("/tmp") / f"aisexec-replica-{os.getpid()}"
    path.mkdir(mode=0o755)
    yield path
    shutil.rmtree(path)


class Pair(Replicas):
    """Two nodes with a fence device, and a client."""

    def __init__(self, directory: Path, *, is_copied: bool = False) -> None:
        need("aa")
        self.fence = Fence(directory)
        settings = Settings(quorum={"two_node": 1}, extra=self.fence.section)
        super().__init__("aa", directory, settings, is_copied=is_copied)

    def start(self) -> tuple[Node, Node]:
        """Wait for an acknowledged row and a synchronous replica. Return the primary and the replica."""
        self._client = self.cluster.network.add_host(9)
        self.writer = writer = Writer(self._client)
        self.cluster.start()
        create = "create table if not exists numbers (n int)"
        wait_until(lambda: writer.ask(create) is not None, 3 * TIMEOUT, self.logs)
        wait_until(self.can_take_over, 3 * TIMEOUT, self.logs)
        self.wait_healthy()
        wait_until(writer.write, TIMEOUT, self.logs)
        primary = primary_of(self.cluster)
        return primary, next(node for node in self.cluster.nodes.values() if node is not primary)

    @contextmanager
    def load(self, *options: str) -> Iterator[subprocess.Popen[str]]:
        """Run pgbench against the virtual IP. The writer has written a row after its first transactions."""
        words = [str(PROGRAMS / "pgbench"), "-h", VIRTUAL, "-U", "postgres"]
        command(*self._client.enter([*words, "--initialize", "--scale=4", "postgres"]))
        entered = self._client.enter([*words, *options, "postgres"])
        with subprocess.Popen(entered, stdout=subprocess.PIPE, text=True) as pgbench:
            try:
                has_begun = "select count(*) > 0 from pgbench_history"
                wait_until(lambda: self.writer.ask(has_begun) == "t\n", TIMEOUT, self.logs)
                wait_until(self.writer.write, TIMEOUT, self.logs)
                yield pgbench
            finally:
                pgbench.kill()

    def is_synchronous(self) -> bool:
        return self.writer.ask("select sync_state from pg_stat_replication") == "sync\n"

    def copies(self) -> list[Path]:
        nodes = self.cluster.nodes.values()
        return [one for node in nodes for one in node.directory.glob("disk/data.saved-*")]

    def restarted_by(self, act: Callable[[], object]) -> None:
        """Keep writing until a server that was started after the act has acknowledged a row."""
        question = "select pg_postmaster_start_time()"
        before = self.writer.ask(question)
        wait_until(self.writer.write, TIMEOUT, self.logs)
        self.writer.outage = 0.0
        act()

        def is_served() -> bool:
            is_new = self.writer.ask(question) not in (None, before)
            return self.writer.write() and is_new

        wait_until(is_served, 3 * TIMEOUT, self.logs)
        print(f"seconds without the database: {self.writer.outage:.1f}", file=sys.stderr)

    def wait_for_writes_on(self, node: Node) -> None:
        """Keep writing until the node has acknowledged a row, and check that no row is lost."""

        def is_served() -> bool:
            has_address = VIRTUAL in node.host.ip("address")
            return self.writer.write() and has_address

        wait_until(is_served, 5 * TIMEOUT, self.logs)
        print(f"seconds without the database: {self.writer.outage:.1f}", file=sys.stderr)
        wait_until(lambda: not self.writer.lost(), TIMEOUT, self.logs)


def service(node: Node, words: str) -> str:
    """Return the output of `aisctl service`, which is empty while the daemon cannot answer."""
    return aisctl(node, f"service {words}", None)


def primary_of(cluster: Cluster) -> Node:
    """Return the node that has the virtual IP."""
    return next(node for node in cluster.nodes.values() if VIRTUAL in node.host.ip("address"))
