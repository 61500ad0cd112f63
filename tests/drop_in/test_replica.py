"""Tests the PostgreSQL replication setup of docs/operating/postgresql.md under continuous writes.

AISEXEC_FAILOVERS sets the number of failovers. The default is two.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_tools.lab import command
from tests.cluster.test_amf import TIMEOUT, VIRTUAL
from tests.cluster.test_stored_state import run as state
from tests.conftest import need
from tests.drop_in.database import AS_POSTGRES, PROGRAMS, Writer, switch_on
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.node import ROOT, Node
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

FAILOVERS = int(os.environ.get("AISEXEC_FAILOVERS", "2"))
AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/pgsql")
RECIPE = (ROOT / "docs/operating/postgresql.md").read_text().partition("\n## PostgreSQL with PAF\n")[0]
COPIED = Path(__file__).with_name("copied")
SYSTEM_PYTHON = Path("/usr/bin/python3")
PGCHECK = f"{SYSTEM_PYTHON} -I {Path(__file__).with_name('system_pgcheck.py')}"

pytestmark = [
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
        command = [sys.executable, "-m", "aisexec_tools.amf.command"]
        shown, _ = node.popen(command).communicate(timeout=TIMEOUT)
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


@pytest.mark.parametrize("mix", ["aa", "aaa"])
def test_the_newest_replica_takes_over_and_nothing_is_lost(directory: Path, mix: str) -> None:
    need(mix)
    two = {"quorum": {"two_node": 1}, "extra": Fence(directory).section} if mix == "aa" else {}
    env = Replicas(mix, directory, Settings(totem={"token": 1000}, **two))
    with env.cluster as cluster:
        writer = Writer(cluster.network.add_host(9))
        cluster.start()

        def wait_served() -> None:
            wait_until(writer.write, 3 * TIMEOUT, lambda: f"the database answers\n{env.logs()}")

        wait_until(lambda: writer.ask("create table numbers (n int)") is not None, 2 * TIMEOUT, env.logs)
        outages = []
        for _ in range(FAILOVERS):
            wait_until(lambda: env.can_take_over(), 2 * TIMEOUT, env.logs)
            for _ in range(5):
                wait_served()
            writer.outage = 0.0
            primary = primary_of(cluster)
            lose_power(cluster, primary)
            wait_until(lambda: writer.ask("select 1"), 3 * TIMEOUT, env.logs)
            wait_until(lambda: not writer.lost(), TIMEOUT, lambda: f"no row is lost\n{env.logs()}")
            wait_served()
            outages.append(writer.outage)
            switch_on(cluster, primary)
            cluster.wait_formed()
        env.wait_healthy()
        print("seconds without the database:", *(f"{each:.1f}" for each in outages), file=sys.stderr)
        found = writer.ask("select n from numbers")
        assert found is not None
        assert set(writer.acknowledged) <= set(map(int, found.split())), env.logs()


@pytest.mark.timeout(400)
@pytest.mark.parametrize("order", ["rprp", "rppr", "prrp", "prpr", "rrpp", "pprr", "accepted"])
def test_no_row_is_lost_in_two_power_losses(directory: Path, order: str) -> None:
    """Each letter switches the first primary or replica off or on. The operator follows `why`."""
    need("aa")
    settings = Settings(totem={"token": 1000}, quorum={"two_node": 1}, extra=Fence(directory).section)
    env = Replicas("aa", directory, settings)
    with env.cluster as cluster:
        writer = Writer(cluster.network.add_host(9))
        cluster.start()
        wait_until(lambda: writer.ask("create table numbers (n int)") is not None, 2 * TIMEOUT, env.logs)
        wait_until(env.can_take_over, 2 * TIMEOUT, env.logs)
        primary = primary_of(cluster)
        replica = next(node for node in cluster.nodes.values() if node is not primary)

        def is_served_or_refused() -> bool:
            running = [node for node in cluster.nodes.values() if node.running]
            why = "".join(amf(node, "why", "db") for node in running)
            if len(running) == 1 and (
                advice := re.search(r"aisctl node confirm-off (\w+)", why)
            ):
                amf(running[0], "gone", "--no-wait", advice[1])
            return not running or writer.write() or (len(running) == 1 and "--accept-data-loss" in why)

        for letter in "rpr" if order == "accepted" else order:
            node = primary if letter == "p" else replica
            (lose_power if node.running else switch_on)(cluster, node)
            wait_until(is_served_or_refused, 3 * TIMEOUT, env.logs)
            if all(one.running for one in cluster.nodes.values()):
                wait_until(env.can_take_over, 3 * TIMEOUT, env.logs)
        if order != "accepted":
            assert len(writer.acknowledged) >= 2
            assert not writer.lost(), env.logs()
            return
        amf(replica, "promote", "db", f"node{replica.nodeid}", "--accept-data-loss")
        wait_until(writer.write, TIMEOUT, env.logs)
        (lost,) = writer.lost()
        switch_on(cluster, primary)
        wait_until(env.can_take_over, 3 * TIMEOUT, env.logs)
        (saved,) = (primary.directory / "disk").glob("data.saved-*")
        server = *AS_POSTGRES, str(PROGRAMS / "postgres"), "--single", "-D", str(saved)
        (saved / "postgresql.conf").write_text("")
        (saved / "postmaster.pid").unlink(missing_ok=True)
        rows = subprocess.run(
            server, input="select n from numbers\n", capture_output=True, text=True, timeout=60
        )
        assert f'n = "{lost}"' in rows.stdout, rows.stderr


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


@pytest.mark.timeout(400)
@pytest.mark.parametrize("hung", ["everything", "postmaster"])
def test_hung_primary_is_replaced_without_waiting_for_demote_or_stop(directory: Path, hung: str) -> None:
    """The outage is only printed, because a busy machine stretches it. Its waits are bounded instead."""
    texts = RECIPE + (ROOT / "libais/ocf/bin/aisexec-pg_ctl").read_text()
    waits = re.findall(r"(?:every = |check_timeout = |stop_escalate=|--timeout=)(\d+)", texts)
    assert len(waits) == 4
    assert sum(map(int, waits)) <= 25, "that leaves 20 of the page's 45 seconds for the agent's actions"
    env = Pair(directory)
    with env.cluster:
        primary, replica = env.start()
        with env.load("--client=4", "--time=300"):
            postmaster = (primary.directory / "disk/data/postmaster.pid").read_text().split()[0]
            env.writer.outage = 0.0
            os.kill(int(postmaster), signal.SIGSTOP)
            for child in command("pgrep", "-P", postmaster).split() if hung == "everything" else ():
                with suppress(ProcessLookupError):
                    os.kill(int(child), signal.SIGSTOP)
            env.wait_for_writes_on(replica)
        history = amf(replica, "history")
        assert "pgsql failed: timed out" in history
        assert "cannot be stopped" not in history
        assert env.fence.off == []
        wait_until(env.can_take_over, 5 * TIMEOUT, env.logs)


@pytest.mark.timeout(400)
def test_load_causes_no_failover(directory: Path) -> None:
    env = Pair(directory)
    with env.cluster:
        primary, _ = env.start()
        with env.load("--client=64", "--jobs=2", "--time=60") as pgbench:
            print(pgbench.communicate(timeout=180)[0], file=sys.stderr)
            assert pgbench.returncode == 0, env.logs()
        assert primary_of(env.cluster) is primary
        history = amf(primary, "history")
        # A successful start can quote psql, whose connection "failed" while the server was starting.
        outcomes = re.sub(r"( succeeded after [^:\n]*): .*", r"\1", history)
        assert not re.search("failed|timed out", outcomes), history


@pytest.mark.timeout(400)
def test_database_leaves_a_full_disk(directory: Path) -> None:
    """Each disk is a tmpfs, which becomes full when it is shrunk to what it holds."""
    env = Pair(directory)
    with ExitStack() as undo:
        for node in env.cluster.nodes.values():
            disk = node.directory / "disk"
            content = disk.rename(node.directory / "content")
            disk.mkdir()
            command("mount", "-t", "tmpfs", "-o", "size=2G", "none", str(disk))
            undo.callback(command, "umount", "--lazy", str(disk))
            command("cp", "-a", f"{content}/.", str(disk))
        undo.enter_context(env.cluster)
        primary, replica = env.start()
        disk = primary.directory / "disk"
        env.writer.outage = 0.0
        command("mount", "-o", f"remount,size={shutil.disk_usage(disk).used + 2**16}", str(disk))
        env.wait_for_writes_on(replica)
        assert "/srv/pg has 0M free, less than 1G" in amf(replica, "why", "db")
        command("mount", "-o", "remount,size=2G", str(disk))
        wait_until(env.can_take_over, 5 * TIMEOUT, env.logs)


@pytest.mark.timeout(400)
@pytest.mark.parametrize("scripts", ["shipped", "copied"])
def test_restart_and_changed_agent_line_pause_writes_briefly(directory: Path, scripts: str) -> None:
    """The pause is only printed, because a busy machine stretches it. No action may run into its timeout."""
    env = Pair(directory, is_copied=scripts == "copied")
    with env.cluster:
        primary, _ = env.start()

        def change() -> None:
            env.configure(env.service.replace("stop_escalate=8", "stop_escalate=7"))
            reload(primary)

        for act in (lambda: aisctl(primary, "service", "restart", "db", "--no-wait"), change):
            env.restarted_by(act)
            assert "timed out" not in amf(primary, "history")
            assert primary_of(env.cluster) is primary
            wait_until(env.can_take_over, 3 * TIMEOUT, env.logs)
        assert not env.writer.lost()
        assert scripts == "copied" or not env.copies()


@pytest.mark.timeout(400)
def test_only_diverged_data_is_copied_and_the_status_names_the_copy(directory: Path) -> None:
    env = Pair(directory)
    with env.cluster as cluster:
        primary, replica = env.start()

        def cycle(node: Node, other: Node) -> None:
            lose_power(cluster, node)
            env.wait_for_writes_on(other)
            switch_on(cluster, node)
            cluster.wait_formed()
            wait_until(lambda: env.is_synchronous() and env.can_take_over(), 3 * TIMEOUT, env.logs)

        cycle(replica, primary)
        assert not env.copies()
        # While the replica is cut off from it, the primary writes a row that it never acknowledges.
        sender = env.writer.ask("select pid from pg_stat_replication")
        assert sender
        os.kill(int(sender), signal.SIGSTOP)
        assert env.writer.ask("set synchronous_commit = local; insert into numbers values (-1)") is not None
        cycle(primary, replica)
        (saved,) = env.copies()
        assert saved.is_relative_to(primary.directory)
        assert saved.name in aisctl(replica, "service", "show", "db")


@pytest.mark.timeout(400)
def test_new_node_with_an_empty_disk_becomes_a_replica_beside_the_running_primary(directory: Path) -> None:
    need("aaa")
    env = Replicas("aaa", directory, Settings())
    with env.cluster as cluster:
        writer, new = Writer(cluster.network.add_host(9)), cluster.nodes[3]
        shutil.rmtree(new.directory / "disk/data")
        env.configure(env.service.replace("standby =", "nodes = node1 node2\n    standby ="))
        cluster.start()
        wait_until(lambda: writer.ask("create table numbers (n int)") is not None, 3 * TIMEOUT, env.logs)
        started = writer.ask("select pg_postmaster_start_time()")
        env.configure(env.service)
        reload(new)
        words = "--node", "node3", "--name", "db.pgsql-data-status", "--query", "--default", "none"
        query = [ROOT / "libais/ocf/bin/crm_attribute", "--lifetime", "forever", *words]
        wait_until(lambda: "STREAMING" in new.run(query), 3 * TIMEOUT, env.logs, poll=1.0)
        assert started
        assert writer.ask("select pg_postmaster_start_time()") == started


@pytest.mark.timeout(500)
def test_restored_backup_does_not_promote_the_replica_that_was_current_then(directory: Path) -> None:
    env = Pair(directory)
    with env.cluster as cluster:
        old, new = env.start()
        backup = str(directory / "backup")
        new.stop()
        env.wait_for_writes_on(old)
        state(old, "backup", backup)
        new.start()
        wait_until(lambda: env.is_synchronous() and env.can_take_over(), 3 * TIMEOUT, env.logs)
        old.stop()
        env.wait_for_writes_on(new)
        new.stop()
        for node in (old, new):
            shutil.rmtree(node.state_dir / JOURNAL_FOLDER, ignore_errors=True)  # there may be none
            state(node, "restore", backup)
        cluster.start()
        env.wait_for_writes_on(new)


@pytest.mark.timeout(400)
def test_commits_continue_without_a_replica_whose_node_was_renamed(directory: Path) -> None:
    env = Pair(directory)
    with env.cluster as cluster:
        primary, replica = env.start()
        for file in (node.configuration for node in cluster.nodes.values()):
            file.write_text(file.read_text().replace(f"name: node{replica.nodeid}", "name: renamed"))
        env.restarted_by(lambda: reload(primary))
        wait_until(env.is_synchronous, 3 * TIMEOUT, env.logs)
        assert env.writer.ask("select application_name from pg_stat_replication") == "renamed\n"
        replica.stop()
        env.wait_for_writes_on(primary)


def reload(node: Node) -> None:
    node.run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])


def aisctl(node: Node, *words: str) -> str:
    """Return the output of an aisctl command, which must succeed."""
    return node.run([sys.executable, "-m", "aisexec_tools.aisctl", *words], 3 * TIMEOUT)


def amf(node: Node, *words: str) -> str:
    """Return the output of aisexec-amf."""
    shown, _ = node.popen([sys.executable, "-m", "aisexec_tools.amf.command", *words]).communicate(
        timeout=2 * TIMEOUT
    )
    return str(shown)


def primary_of(cluster: Cluster) -> Node:
    """Return the node that has the virtual IP."""
    return next(node for node in cluster.nodes.values() if VIRTUAL in node.host.ip("address"))
