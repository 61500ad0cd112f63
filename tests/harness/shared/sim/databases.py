"""A simulated cluster with one replicated MariaDB or Redis, for tests of the replicas' positions.

    with databases(2) as cluster:
        cluster.start_writer()
        cluster["node2"].link = Link.SILENT
        cluster.run(20)
        assert cluster.aisctl("node standby node1").status == 1
        assert not cluster.lost_rows()

The servers and their faults are in tools/sim/cluster: database.py, mariadb_server.py and redis_server.py.
"""

import json
from contextlib import contextmanager

from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.status.health import ClusterHealth
from tests.golden.failover.script import perform
from tests.golden.failover.world import World

SERVICE = "db"


class Databases:
    """The service `db` in the world of the golden scripts. Its agent's actions time out after 20 seconds."""

    def __init__(self, world, agent):
        self.world, self._agent = world, agent

    def __getitem__(self, name):
        """Return a node's server."""
        return self.world.node(name).databases[self._agent, ""]

    @property
    def servers(self):
        return [server for node in self.world.agents for server in node.databases.values()]

    @property
    def now(self):
        return self.world.site.now

    @property
    def primary(self):
        """The name of the node whose server is writable, or None."""
        names = [server.name for server in self.servers if server.is_primary]
        assert len(names) <= 1, names
        return next(iter(names), None)

    def play(self, *commands):
        """Run verbs of the golden scripts, such as `power-off node1`, `crash node1 db` or `settle`."""
        for command in commands:
            perform(self.world, command)

    def run(self, seconds):
        self.world.site.wait(seconds)

    def wait(self, condition, seconds=60):
        """Return True as soon as the condition holds, or False after that time."""
        return self.world.site.wait(seconds, condition)

    def wait_for_primary(self, seconds=60):
        """Return the name of the primary's node, or None if there is none in time."""
        self.wait(lambda: self.primary is not None, seconds)
        return self.primary

    def later(self, seconds, action):
        """Schedule an action, for example for the time during which `aisctl` runs."""
        self.world.site.later(seconds, action)

    def start_writer(self, rows_per_second=10):
        """Let a client write to whichever server is writable."""
        for server in self.servers:
            server.write_rate = rows_per_second

    def stop_writer(self):
        self.start_writer(0)

    def lost_rows(self, name=None):
        """Return the acknowledged rows that a node has not applied. The default is the primary's node."""
        acknowledged = {row for server in self.servers for row in server.acknowledged}
        return acknowledged - set(self[name or self.primary].rows)

    def _node(self, name):
        if name:
            return self.world.node(name)
        return next(node for node in reversed(self.world.agents) if node.serving)

    def aisctl(self, line, on=None):
        """Run a command to its end. The result has `status`, `output` and `errors`."""
        return self.world.terminal.run(self._node(on), "aisctl", *line.split())

    def text(self, line="status", on=None):
        """Return the output and the errors of a command as one line."""
        command = self.aisctl(line, on)
        return " ".join(f"{command.output} {command.errors}".split())

    def health(self, on=None):
        """Return what `aisctl status --json` says about the service."""
        return ClusterHealth.from_json(json.loads(self.aisctl("status --json", on).output)).services[0]

    def table(self, on=None):
        return self._node(on).executive.services[Amf.id].table

    def current(self, on=None):
        """Return the names of the nodes whose replicas the record lists as current."""
        table = self.table(on)
        return sorted(f"node{nodeid}" for nodeid in table.replica_record(table.cluster.groups[0]).current)


@contextmanager
def databases(count=2, agent="mariadb", *, parameters="", lines=("every = 2s",), is_fenced=True):
    """Boot a cluster, and yield it once it has settled. node1 usually has the primary."""
    world = World()
    world.services[SERVICE] = [f"agent = ocf:heartbeat:{agent} {parameters}", "standby = all", *lines]
    with world.recording():
        world.boot(count, is_fenced=is_fenced)
        perform(world, "ready")
        yield Databases(world, agent)
