"""Redis with a slow step below its agent loses no write in planned moves, also when daemons restart."""

import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.agents import before_daemon
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.fence import Fence
from tests.harness.node import RESTART_TOKEN
from tests.harness.shared.cluster.web_cluster import VIRTUAL
from tests.harness.wait import wait_until

AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/redis")
MOVES = 10
TIMEOUT = 90.0

SERVICE = f"""
service db {{
    agent = ocf:heartbeat:redis config=/srv/redis.conf user=root rundir=/srv/run
    standby = all
    agent = ocf:heartbeat:Delay startdelay=3 stopdelay=0 mondelay=0
    address = {VIRTUAL}/24
}}
"""
REDIS_CONF = "bind 0.0.0.0\nprotected-mode no\ndir /srv\nrepl-diskless-sync-delay 0\n"
AISCTL = [sys.executable, "-m", "aisexec_tools.aisctl"]

pytestmark = [
    pytest.mark.tier("all"),
    pytest.mark.timeout(900),
    pytest.mark.skipif(not AGENT.exists(), reason="needs the package resource-agents"),
    pytest.mark.skipif(not Path("/usr/bin/redis-server").exists(), reason="needs the package redis-server"),
]


class Writer(threading.Thread):
    """Adds numbers to a set, and remembers those that Redis has acknowledged."""

    def __init__(self, host):
        super().__init__(daemon=True)
        self._host = host
        self.acknowledged = []
        self.is_done = threading.Event()

    def ask(self, *words):
        command = self._host.enter(["timeout", "2", "redis-cli", "-e", "-h", VIRTUAL, *words])
        done = subprocess.run(command, capture_output=True, text=True)
        return done.stdout.split() if done.returncode == 0 else None

    def run(self):
        for number in map(str, range(100_000)):
            if self.ask("sadd", "rows", number) == ["1"]:
                self.acknowledged.append(number)
            if self.is_done.wait(0.03):
                return

    def wait_for_writes(self, evidence):
        wanted = len(self.acknowledged) + 10
        wait_until(lambda: len(self.acknowledged) >= wanted, TIMEOUT, evidence)


@pytest.fixture
def cluster(tmp_path):
    need("aa")
    settings = Settings(totem={"token": RESTART_TOKEN}, quorum={"two_node": 1}, extra=Fence(tmp_path).section)
    with Cluster("aa", tmp_path / "cluster", settings) as cluster:
        hosts = tmp_path / "hosts"
        lines = (f"{node.host.address} node{nodeid}\n" for nodeid, node in cluster.nodes.items())
        hosts.write_text("127.0.0.1 localhost\n" + "".join(lines))
        for node in cluster.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE)
            disk = node.directory / "disk"
            disk.mkdir()
            (disk / "redis.conf").write_text(REDIS_CONF)
            mounts = f"mount --bind {disk} /srv && mount --bind {hosts} /etc/hosts"
            before_daemon(node, f"mkdir -p /run/resource-agents && {mounts}")
        cluster.start()
        yield cluster


def restart(node):
    node.signal(signal.SIGRTMIN)  # the services keep running
    node.signal(signal.SIGTERM)
    assert node.wait() == 0
    node.start()


def test_ten_moves_lose_no_write(cluster):
    def logs():
        return "\n".join(node.log.text(0)[-5000:] for node in cluster.nodes.values())

    def is_healthy(node):
        return node.popen([*AISCTL, "status"]).wait(TIMEOUT) == 0

    def has_address(node):
        return VIRTUAL in node.host.ip("address")

    writer = Writer(cluster.network.add_host(9))
    writer.start()
    try:
        writer.wait_for_writes(logs)
        for number in range(MOVES):
            old, new = sorted(cluster.nodes.values(), key=has_address, reverse=True)
            wait_until(lambda new=new: is_healthy(new), TIMEOUT, logs, poll=0.5)
            new.run([*AISCTL, "service", "move", "db", f"node{new.nodeid}", "--no-wait"])
            # The replica's daemon is away during the promotion, or the primary's during the slow step.
            if restarted := {1: old, 2: new}.get(number % 3):
                wait_until(lambda old=old: not has_address(old), TIMEOUT, logs)
                restart(restarted)
            wait_until(lambda new=new: has_address(new), TIMEOUT, logs)
            writer.wait_for_writes(logs)
            acknowledged = set(writer.acknowledged)
            lost = acknowledged - set(wait_until(lambda: writer.ask("smembers", "rows"), TIMEOUT, logs))
            assert not lost, f"move {number} lost {len(lost)} of {len(acknowledged)} writes\n{logs()}"
    finally:
        writer.is_done.set()
        writer.join()
    print(f"{len(writer.acknowledged)} writes were acknowledged")
