"""Two machines with Patroni, configured from docs/operating/patroni.md, and a client that watches both."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from typing import NamedTuple

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.database import PROGRAMS, PSQL
from tests.failover.outlets import NAME, Outlets
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import with_fencing
from tests.harness.wait import wait_until

PATRONI = os.environ.get("AISEXEC_PATRONI") or shutil.which("patroni")
PAGE = {block.text.split()[0]: block.text for block in [*blocks([ROOT / "docs/operating/patroni.md"])][::-1]}
"""The first block that begins with each word."""
CONFIG = "/etc/corosync/patroni.yml"
FENCE_SECONDS = 4.5
"""With the agent's status calls, fencing then takes almost the 5 s that `aisexec -t` assumes."""
TIMEOUT = 120.0


def as_user(user, *words):
    """Return a command that runs as a user of the machine, whose group has the same name."""
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups", *words]


def gateway_command():
    """Return the command and the user of the gateway's unit."""
    unit = (ROOT / "etc/aisexec-gateway.service").read_text()
    user, program = (re.search(rf"^{key}(\S+)", unit, re.M)[1] for key in ("User=", "ExecStart=@SBINDIR@/"))
    return as_user(user, os.path.join(os.path.dirname(sys.executable), program))


class Role(NamedTuple):
    """A node's answer to the question whether it is a primary."""

    nodeid: int
    asked: float
    received: float
    is_primary: bool


class Client:
    """Asks each node for its role all the time, and writes to every one that calls itself a primary."""

    def __init__(self, host, addresses):
        self._host, self._addresses = host, addresses
        self.roles = []
        self.acknowledged = {}
        """The time of each acknowledged row."""
        self._ends = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(nodeid,)) for nodeid in addresses]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def ask(self, nodeid, statement, timeout=2.0):
        """Return the output of a statement, or None if it has failed or its outcome is unknown."""
        options = "-qAtw", "-h", self._addresses[nodeid], "-U", "postgres"
        words = self._host.enter([PSQL, *options, "-c", statement])
        environment = {**os.environ, "PGPASSWORD": "CHANGE-ME"}
        try:
            done = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=timeout)
        except subprocess.TimeoutExpired:
            return None
        return done.stdout.strip() if done.returncode == 0 else None

    def _run(self, nodeid):
        number = nodeid * 1_000_000
        while not self._ends.wait(0.2):
            asked, answer = time.monotonic(), self.ask(nodeid, "select pg_is_in_recovery()")
            if answer is not None:
                self.roles.append(Role(nodeid, asked, time.monotonic(), answer == "f"))
            number += 1
            if answer == "f" and self.ask(nodeid, f"insert into numbers values ({number})") is not None:
                self.acknowledged[number] = time.monotonic()

    def lost(self, nodeid):
        """Return the acknowledged rows that this node lacks."""
        acknowledged = set(self.acknowledged.copy())
        return acknowledged - set(map(int, self.ask(nodeid, "select n from numbers", 20.0).split()))

    def longest_outage(self, since):
        """Return the longest time without an acknowledged row."""
        times = sorted([since, *(at for at in self.acknowledged.copy().values() if at > since)])
        return max(later - earlier for earlier, later in pairwise(times))


class Servers:
    """The two machines. Each runs the daemon, the gateway under a user of its own, and Patroni."""

    def __init__(self, cluster, outlets, client):
        self.cluster, self.outlets, self.client = cluster, outlets, client
        self.patronis, self.gateways = {}, {}

    def switch_on(self, nodeid):
        """Boot a machine."""
        node = self.cluster[nodeid]
        machine = node.machine
        machine.cut_power()
        self.outlets.switch_on(node.name)
        self.cluster.heal()
        self.cluster.network.plug_in(nodeid)
        node.start()
        self.gateways[nodeid] = machine.daemon(gateway_command(), "gateway")
        # A process id from before the boot may be in use again, which keeps PostgreSQL from starting.
        machine.path("srv/pg/data/postmaster.pid").unlink(missing_ok=True)
        self.start_patroni(nodeid)

    def start_patroni(self, nodeid):
        machine = self.cluster[nodeid].machine
        patroni = as_user("postgres", PATRONI, CONFIG)
        self.patronis[nodeid] = machine.daemon(patroni, "patroni", {"HOME": "/srv/pg"})

    def key(self, nodeid, name):
        """Return one of Patroni's keys as text, or "" if it cannot be read."""
        words = ["etcdctl", "--command-timeout=1s", "get", "--print-value-only", f"/service/shop/{name}"]
        status, output = self.cluster[nodeid].machine.call(words)
        return "" if status else output.strip().rpartition("\n")[2]  # warnings come before it

    def wait(self, condition, what):
        """Wait for a condition, and show the logs if it does not come."""
        return wait_until(condition, TIMEOUT, lambda: f"{what}\n{self.logs()}", poll=0.5)

    def wait_written(self, nodeid):
        """Wait until this node acknowledges a row."""
        now, rows = time.monotonic(), self.client.acknowledged
        self.wait(
            lambda: any(row // 1_000_000 == nodeid and at > now for row, at in rows.copy().items()),
            f"node {nodeid} takes a row",
        )

    def wait_synchronous(self):
        """Wait until there is a primary with a synchronous standby, and return the primary's node id."""

        def primary():
            state = json.loads(self.key(1, "sync") or "{}")
            leader = state.get("leader")
            return int(leader[-1]) if state.get("sync_standby") and self.key(1, "leader") == leader else None

        return self.wait(primary, "a synchronous standby")

    def make_primary(self, nodeid):
        """Switch over to this node if it is the replica."""
        if self.wait_synchronous() != nodeid:
            program = os.path.join(os.path.dirname(PATRONI), "patronictl")
            words = [program, "-c", CONFIG, "switchover", "--candidate", f"node{nodeid}", "--force"]
            self.cluster[nodeid].machine.run(words, TIMEOUT)
            self.wait(lambda: self.wait_synchronous() == nodeid, "the switchover")
        self.wait_written(nodeid)

    def log(self, nodeid, name):
        file = self.cluster[nodeid].machine.path(f"var/log/corosync/{name}")
        return file.read_text(errors="replace")

    def logs(self):
        logs = ((nodeid, name) for nodeid in (1, 2) for name in ("executive", "gateway", "patroni"))
        return "\n".join(f"--- {log}\n{self.log(*log)[-3000:]}" for log in logs)


def _configure(node, outlets):
    machine = node.machine
    machine.path("srv/pg").mkdir(parents=True)
    shutil.chown(machine.path("srv/pg"), "postgres", "postgres")
    machine.prepare = f"{outlets.prepare}\nmount --bind $own/srv /srv"
    machine.add_users()
    text = PAGE["scope:"].replace("alpha", node.name).replace("192.0.2.1:", f"{machine.host.address}:")
    text = text.replace("192.0.2.0/24", "10.77.0.0/24").replace("VERSION", PROGRAMS.parent.name)
    # The machine shares the host's devices, and its /run has no directory for PostgreSQL's sockets.
    text += '  parameters: {unix_socket_directories: /srv/pg}\nwatchdog: {mode: "off"}\n'
    machine.path(CONFIG).write_text(text)
    machine.path(CONFIG).chmod(0o600)
    shutil.chown(machine.path(CONFIG), "postgres")


def page_timeouts():
    """Return Patroni's timeouts in seconds, by name."""
    found = re.findall(r"(ttl|loop_wait|retry_timeout): (\d+)", PAGE["scope:"])
    return {name: int(seconds) for name, seconds in found}


@contextmanager
def servers(directory):
    """Yield the running pair with aisexec's default timeouts, and a table to write to."""
    with ExitStack() as stack:
        cluster = stack.enter_context(DropInCluster("aa", directory))
        machines = {node.name: node.machine for node in cluster.nodes.values()}

        def switch_off(name):
            cluster.network.unplug(int(name[-1]))  # a machine without power closes no connections
            machines[name].switch_off()

        outlets = stack.enter_context(Outlets(directory / "outlets", machines, switch_off))
        outlets.seconds = FENCE_SECONDS
        addresses = {nodeid: node.machine.host.address for nodeid, node in cluster.nodes.items()}
        client = stack.enter_context(Client(cluster.network.add_host(8), addresses))
        pair = Servers(cluster, outlets, client)
        for node in cluster.nodes.values():
            _configure(node, outlets)
        cluster.init("aisctl init --name shop", lambda text: with_fencing(text, NAME) + PAGE["kv"])
        for nodeid in cluster.nodes:
            pair.switch_on(nodeid)
        assert client.ask(pair.wait_synchronous(), "create table numbers (n int)", TIMEOUT) is not None
        yield pair
