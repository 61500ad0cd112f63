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
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from aisexec.host.state import JOURNAL_FOLDER
from aisexec_tools.lab import command
from tests.conftest import need
from tests.drop_in.database import AS_POSTGRES, PROGRAMS, Writer, switch_on
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.forking import AISCTL
from tests.harness.node import ROOT, Node
from tests.harness.power import lose_power
from tests.harness.shared.cluster.state_command import run as state
from tests.harness.shared.cluster.web_cluster import TIMEOUT
from tests.harness.shared.drop_in.postgresql import (
    FAILOVERS,
    RECIPE,
    REPLICA_MARKS,
    Pair,
    Replicas,
    primary_of,
    service,
)
from tests.harness.shared.drop_in.postgresql import directory as directory
from tests.harness.wait import wait_until

pytestmark = REPLICA_MARKS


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
            why = "".join(service(node, "why db") for node in running)
            if len(running) == 1 and (
                advice := re.search(r"aisctl node confirm-off (\w+)", why)
            ):
                confirm_off = [AISCTL, "node", "confirm-off", "--yes", "--no-wait", advice[1]]
                running[0].popen(confirm_off).wait(2 * TIMEOUT)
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
        service(replica, f"promote db node{replica.nodeid} --accept-data-loss --yes")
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
        history = service(replica, "history")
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
        history = service(primary, "history")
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
        assert "/srv/pg has 0M free, less than 1G" in service(replica, "why db")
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
            assert "timed out" not in service(primary, "history")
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
            state(node, "restore", "--yes", backup)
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
