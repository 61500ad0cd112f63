"""The cluster of a pair of planned steps, and what the operator has asked of it."""

import json
from dataclasses import dataclass, field
from functools import partial

from aisexec.config.types.options import AMF_CONF
from aisexec_ipc.status.health import ClusterHealth
from aisexec_tools.sim.edits.resources import STEPS, lines_of
from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import parse
from tests.sim.pairs.planned.machines import SLOW_STEP, Database, SlowKernel, draw_times
from tests.sim.pairs.planned.table import Setup
from tests.sim.pairs.table import Layout

APP = "one"
BASE = "two"
"""The safety checkers know that services with these two names may run on only one node."""
DB = "sql"
ALL = "--all"
SERVICES = {Setup.UNIT: (APP,), Setup.DATABASE: (DB,), Setup.DEPENDENT: (DB, BASE)}


@dataclass
class Intent:
    """What the commands that the cluster has accepted ask for."""

    stopped: set = field(default_factory=set)
    """The stopped services, and ALL, which only `service start --all` undoes."""
    changed: set = field(default_factory=set)
    """The services that have their second definition."""
    standby: set = field(default_factory=set)
    maintenance: set = field(default_factory=set)
    """The options of each `maintenance on` that is in force. The whole cluster's has none."""
    targets: dict = field(default_factory=dict)
    """The node to which each service was moved, until a later step may place it elsewhere."""
    taken_away: set = field(default_factory=set)
    """The nodes that the operator has put in standby or rebooted, so that their replicas may lack rows."""


class Cluster:
    def __init__(self, pair, *, trace=False):
        self.pair = pair
        self.services = SERVICES[pair.setup]
        nodeids = " ".join(map(str, sorted(pair.nodes)))
        is_fenced = pair.layout is not Layout.THREE_UNFENCED
        plan = parse(f"seed {pair.seed}\nnodes {nodeids}\ninit fence={is_fenced:d}\nheal 0\n")
        simulation = OperatedSimulation(plan, trace=trace)
        self.site = site = simulation.site
        site.services = ()  # the checkers need no snapshots of the daemon, which are expensive
        self._terminal = simulation.terminal
        self.nodes = [site.machines[nodeid] for nodeid in pair.nodes]
        self.database = Database(site)
        self.kernels = {node: SlowKernel(node, self.database) for node in self.nodes}
        self.intent = Intent()
        self.away = {}
        """The step of each node whose daemon the operator has stopped, until a daemon serves again."""
        self.fault = ""
        """Why the operator's steps count as a fault, if they do."""
        self.misplacements = []
        """What was not as the operator has asked, at the times when the cluster had come to rest."""
        self._scores_by_rows = pair.random("scores").choice((True, False))
        for node in self.nodes:
            node.texts[AMF_CONF] = self.amf_conf(set())
            node.guard.software.agents.scorer = partial(self._score, node)

    def amf_conf(self, changed):
        lines = {
            APP: [*lines_of("disk1"), f"unit = {STEPS['unit2' if APP in changed else 'unit1']}"],
            BASE: [f"run = {STEPS['program2' if BASE in changed else 'program1']}"],
            DB: [*lines_of("data1:1" if DB in changed else "data1"), f"unit = {STEPS[SLOW_STEP]}"],
        }
        if BASE in self.services:
            lines[DB].append(f"after = {BASE}")
        nodes = f"nodes = {' '.join(node.name for node in self.nodes)}"
        blocks = ([f"service {name} {{", nodes, *lines[name]] for name in self.services)
        return "".join("\n    ".join(block) + "\n}\n" for block in blocks)

    def _score(self, node):
        self.database.write()
        return 1 + len(self.database.rows[node.nodeid]) * self._scores_by_rows

    def slow_down(self):
        for node, kernel in self.kernels.items():
            kernel.set_times(draw_times(self.pair.random(f"times of {node.name}")))

    def hosts(self, service):
        """Return the nodes that run any part of a service, or the database's primary."""
        if service == DB:
            return [node for node in self.nodes if node.nodeid in self.database.primaries]
        return [node for node in self.nodes if self.kernels[node].resources]

    @property
    def activity(self):
        """What the machines are busy with."""
        actions = [(node.name, action) for node in self.nodes for action in self.kernels[node].activity]
        return (*actions, *((node.name, node.up, node.leaving) for node in self.away))

    def aisctl(self, *words, **options):
        """Run a command, on a node that stays if there is one. Return None if no daemon serves."""
        serving = sorted((node for node in self.nodes if node.serving), key=lambda node: node in self.away)
        return self._terminal.run(serving[0], "aisctl", *words, **options) if serving else None

    def health(self):
        return ClusterHealth.from_json(json.loads(self.aisctl("status", "--json").output))
