"""A simulated database that moves from node1 to node2, with the rows that each replica has."""

from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from aisexec.config.types.cluster import META
from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.cluster.agents import FAILED, RUNS
from tests.golden.failover import agent
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import lines_of
from tests.golden.failover.world import World

DB = "service db: agent = ocf:sim:Database; standby = all; address = 192.0.2.10/24"
OLD, NEW, THIRD = "node1", "node2", "node3"


class Database:
    """Each promotion writes a row. As under Redis, a replica copies only from a primary that it was told of.

    Like PAF, the agent refuses the first promotion of a replica that lacks rows, and accepts the second.
    """

    def __init__(self, world, count, service, options):
        self.world = world
        self.promotions = []
        """The node of each successful promote action since the start of the test."""
        self.losses = []
        """Those of them that lacked a row."""
        self.attempts = []
        """The node of each promote action that has ended."""
        self.proposed_at = []
        self.acknowledged = 0
        self.refusal = ""
        """The output of a refused promotion."""
        self.do(service, f"nodes {count} {options}", f"score {OLD} 10")
        self.rows = {node.name: 0 for node in world.agents}
        for node in world.agents:
            agents = node.guard.software.agents
            agents.act = partial(self._act, node.name, agents.act)
        self.wait_for_rest()
        assert self.primary == OLD
        world.entries.clear()
        for events in self.promotions, self.attempts, self.proposed_at:
            events.clear()

    def do(self, *commands):
        """Run commands of the golden scripts."""
        for command in commands:
            perform(self.world, command)

    def lag(self, name):
        """Let the primary write a row that one replica does not get."""
        self.acknowledged += 1
        self.rows |= {other: self.acknowledged for other in self.rows if other != name}

    @property
    def primary(self):
        promoted = [node.name for node in self.world.agents if node.guard.software.agents._promoted]
        assert len(promoted) <= 1
        return promoted[0] if promoted else None

    @property
    def current(self):
        """The current replicas, according to the first node that serves."""
        node = next(node for node in self.world.agents if node.serving)
        table = node.executive.services[Amf.id].table
        return {f"node{nodeid}" for nodeid in table.replica_record(table.cluster.groups[0]).current}

    def wait_until(self, condition):
        assert self.world.site.wait(90.0, condition), "\n".join(lines_of(self.world.entries))

    def wait_for_rest(self):
        """Wait until there is a primary, all replicas are current, and no action has run for a second."""

        def is_at_rest():
            world = self.world
            is_busy = any(one.running or not node.serving for node, one in world.agents.items())
            if is_busy or not self.primary or world.site.now < world.entries[-1].at + 1.0:
                return False
            if "notify" not in agent.METADATA:  # its replicas find the primary by themselves
                self.rows = dict.fromkeys(self.rows, self.acknowledged)
            return self.current == self.rows.keys() and min(self.rows.values()) == self.acknowledged

        self.wait_until(is_at_rest)

    def _act(self, name, usual, component, action, env):
        is_behind = self.rows[name] < self.acknowledged
        if action == "promote":
            self.attempts.append(name)
            if is_behind and self.attempts.count(name) == 1:
                return FAILED, self.refusal
        was_primary = self.primary == name
        status, output = usual(component, action, env)
        kind = env.get(f"{META}notify_type"), env.get(f"{META}notify_operation")
        if action == "promote" and status == RUNS and not was_primary:
            self.promotions.append(name)
            self.losses += [name] * is_behind
            self.acknowledged += 1
            self.rows[name] = self.acknowledged
        elif self.primary and (action == "start" or (action == "notify" and kind == ("post", "promote"))):
            self.rows[name] = self.acknowledged
        return status, output


@contextmanager
def database(count=2, service=DB, options=""):
    world = World()
    propose = ReplicaKeeper._propose
    times = []

    def on_proposal(keeper, group, record):
        times.append(world.site.now)
        propose(keeper, group, record)

    with world.recording(), patch.object(ReplicaKeeper, "_propose", on_proposal):
        found = Database(world, count, service, options)
        times.clear()
        found.proposed_at = times
        yield found
