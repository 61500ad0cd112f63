"""Tests MariaDB replication and Galera through their resource agents, on nodes that lose power."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.conftest import need
from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.node import Node
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

AGENTS = Path("/usr/lib/ocf/resource.d/heartbeat")
PROVIDER = Path("/usr/lib/galera/libgalera_smm.so")
TIMEOUT = 60.0

pytestmark = [
    pytest.mark.skipif(shutil.which("mariadbd-safe") is None, reason="needs the package mariadb-server"),
    pytest.mark.skipif(not AGENTS.exists(), reason="needs the package resource-agents"),
    pytest.mark.timeout(600),
]

FILES = "binary=/usr/bin/mariadbd-safe config=/srv/db/my.cnf datadir=/srv/db/data log=/srv/db/log"

GALERA = f"""
service db {{
    agent = ocf:heartbeat:galera {FILES} wsrep_cluster_address=gcomm://MEMBERS
    promoted = all
    every = 2s
}}
"""

REPLICAS = f"""
service db {{
    agent = ocf:heartbeat:mariadb {FILES} node_list="NODES" replication_user=replica replication_passwd=secret
    on_active = mariadb -e "set global innodb_flush_log_at_trx_commit = 3"
    standby = all
    every = 2s
}}
"""

SETTINGS = """
[mysqld]
user = mysql
bind-address = 0.0.0.0
binlog_format = ROW
innodb_buffer_pool_size = 32M
innodb_log_file_size = 16M
"""

OF_GALERA = f"""
innodb_autoinc_lock_mode = 2
wsrep_on = ON
wsrep_provider = {PROVIDER}
wsrep_provider_options = "gcache.size=16M"
wsrep_cluster_name = test
wsrep_cluster_address = gcomm://MEMBERS
wsrep_node_address = ADDRESS
wsrep_sst_method = rsync
"""

OF_REPLICAS = """
server_id = NUMBER
log_bin = /srv/db/data/binlog
log_slave_updates = ON
"""

FIRST = """
grant all on *.* to replica@'%' identified by 'secret';
create database d;
create table d.t (n int primary key);
reset master;
set global gtid_slave_pos = '0-1-3';
"""

PLACES = """
mount -t tmpfs none /srv && mkdir /srv/db && mount --bind DISK /srv/db &&
mkdir -p /run/mysqld && mount -t tmpfs none /run/mysqld && chown mysql /run/mysqld &&
mount --bind HOSTS /etc/hosts && exec unshare --uts sh -c 'hostname NAME && exec "$@"' sh "$@"
"""


class Database:
    """A three-node cluster in which each node has its own disk, socket and host name."""

    def __init__(self, directory: Path, service: str, settings: str) -> None:
        # Without a fence, a takeover would wait two minutes for the agent's demote and stop timeouts.
        fenced = Settings(totem={"token": 1000}, extra=Fence(directory).section)
        self.cluster = Cluster("aaa", directory / "cluster", fenced)
        names = {f"node{number}": node.host.address for number, node in self.cluster.nodes.items()}
        hosts = directory / "hosts"
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{names[name]} {name}\n" for name in names))
        first = self._first(directory)
        for number, node in self.cluster.nodes.items():
            words = {
                "MEMBERS": ",".join(names), "NODES": " ".join(names), "ADDRESS": node.host.address,
                "NUMBER": str(number), "HOSTS": str(hosts), "DISK": str(node.directory / "disk"),
                "NAME": f"node{number}",
            }  # fmt: skip
            (node.directory / "amf.conf").write_text(filled(service, words))
            disk = node.directory / "disk"
            command("cp", "-a", str(first), str(disk))
            (disk / "my.cnf").write_text(filled(SETTINGS + settings, words))
            self._place(node, filled(PLACES, words))

    @staticmethod
    def _first(directory: Path) -> Path:
        """Create the initial disk, with one table, that is copied to all nodes."""
        disk = directory / "first"
        disk.mkdir()
        shutil.chown(disk, "mysql")
        how = "--auth-root-authentication-method=normal"
        command("mariadb-install-db", "--user=mysql", f"--datadir={disk}/data", how, "--skip-test-db")
        socket = f"--socket={disk}/socket"
        files = f"--datadir={disk}/data", f"--log-bin={disk}/data/binlog", socket
        words = ["mariadbd", "--no-defaults", "--user=mysql", "--skip-networking", *files]
        with (disk / "log").open("w") as log, subprocess.Popen(words, stderr=log) as server:
            try:
                wait_until((disk / "socket").exists, TIMEOUT, (disk / "log").read_text)
                command("mariadb", "--no-defaults", socket, stdin=FIRST)
            finally:
                server.terminate()
        return disk

    @staticmethod
    def _place(node: Node, script: str) -> None:
        ours = node.command()
        node.command = lambda: ["sh", "-c", script, "sh", *ours]  # type: ignore[method-assign]

    @staticmethod
    def ask(node: Node, statement: str) -> str | None:
        """Run a statement on the node and return its output, or None if it fails."""
        words = ["mariadb", "-h", "127.0.0.1", "-u", "root", "--connect-timeout=2", "-N", "-e", statement]
        done = subprocess.run(node.host.enter(words), capture_output=True, text=True, timeout=TIMEOUT)
        return done.stdout.strip() if done.returncode == 0 else None

    def logs(self) -> str:
        """Return each node's rows, its replication state and the ends of its logs."""
        found = []
        for node in self.cluster.nodes.values():
            log = node.directory / "disk" / "log"
            text = log.read_text(errors="replace")[-3000:] if log.exists() else ""
            state = self.ask(node, "select group_concat(n) from d.t; show slave status")
            found.append(f"--- {node}\n{state}\n{node.log.text(0)[-3000:]}\n{text}")
        return "\n".join(found)

    def wait(self, *nodes: Node, numbers: str) -> None:
        """Wait until the table holds these numbers on each node."""
        asked = "select group_concat(n order by n) from d.t"
        wait_until(lambda: all(self.ask(node, asked) == numbers for node in nodes), TIMEOUT, self.logs)

    def start_again(self, node: Node) -> None:
        """Start a node after a power failure."""
        self.cluster.network.plug_in(node.nodeid)
        node.start()


def filled(text: str, words: dict[str, str]) -> str:
    """Return the text with its placeholders replaced."""
    for word, value in words.items():
        text = text.replace(word, value)
    return text


@pytest.fixture
def directory() -> Iterator[Path]:
    """Provide a directory that the user mysql can access."""
    need("aaa")
    path = Path("/tmp") / f"aisexec-mariadb-{os.getpid()}"
    path.mkdir(mode=0o755)
    yield path
    shutil.rmtree(path)


@pytest.mark.skipif(not PROVIDER.exists(), reason="needs the package galera-4")
def test_galera_has_several_primaries(directory: Path) -> None:
    database = Database(directory, GALERA, OF_GALERA)

    def is_whole() -> bool:
        """Return true if every node sees the whole Galera cluster and accepts statements."""
        asked = "show status where variable_name in ('wsrep_cluster_size', 'wsrep_ready')"
        wanted = ["wsrep_cluster_size", "3", "wsrep_ready", "ON"]
        return all((database.ask(node, asked) or "").split() == wanted for node in nodes)

    with database.cluster as cluster:
        nodes = first, second, third = list(cluster.nodes.values())
        cluster.start()
        wait_until(is_whole, TIMEOUT, database.logs)
        assert database.ask(second, "insert into d.t values (1)") is not None
        assert_stays_healthy(*nodes)
        lose_power(cluster, third)
        wait_until(lambda: database.ask(first, "insert into d.t values (2)") == "", TIMEOUT, database.logs)
        database.start_again(third)
        wait_until(is_whole, TIMEOUT, database.logs)
        database.wait(*nodes, numbers="1,2")
        assert_stays_healthy(*nodes)
        for node in nodes:
            lose_power(cluster, node)
        for node in nodes:
            database.start_again(node)
        wait_until(is_whole, TIMEOUT, database.logs)
        database.wait(*nodes, numbers="1,2")


def test_a_replica_becomes_the_primary(directory: Path) -> None:
    database = Database(directory, REPLICAS, OF_REPLICAS)

    def primary(*nodes: Node) -> Node | None:
        """Return the promoted node. read_only alone is not enough: a starting replica is briefly writable."""
        asked = "select @@read_only, @@rpl_semi_sync_master_wait_no_slave"
        return next((node for node in nodes if database.ask(node, asked) == "0\t1"), None)

    with database.cluster as cluster:
        nodes = list(cluster.nodes.values())
        cluster.start()
        wait_until(lambda: primary(*nodes), TIMEOUT, database.logs)
        first = primary(*nodes)
        assert first is not None
        assert database.ask(first, "insert into d.t values (1)") is not None
        database.wait(*nodes, numbers="1")
        assert_stays_healthy(*nodes)
        lose_power(cluster, first)
        others = [node for node in nodes if node is not first]
        wait_until(lambda: primary(*others), TIMEOUT, database.logs)
        second = primary(*others)
        assert second is not None
        assert database.ask(second, "insert into d.t values (2)") is not None
        # The replica must follow now. Later, it could also get the row through the old primary.
        database.wait(*others, numbers="1,2")
        database.start_again(first)
        database.wait(*nodes, numbers="1,2")
        assert_stays_healthy(*nodes)
        second.stop()
        wait_until(lambda: primary(*nodes), TIMEOUT, database.logs)
        second.start()
        assert_stays_healthy(*nodes)
