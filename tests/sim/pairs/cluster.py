"""The cluster of a pair: the files of `aisctl init`, four services, and a writer on each node."""

import json
from dataclasses import replace
from itertools import count
from math import inf
from random import Random
from typing import NamedTuple

from aisexec.config.types.options import AMF_CONF
from aisexec_ipc.status.health import ClusterHealth
from aisexec_tools.sim.edits.kernels import WatchedKernel
from aisexec_tools.sim.edits.resources import lines_of
from aisexec_tools.sim.operations.files import name_of
from aisexec_tools.sim.operations.logbook import Fenced
from aisexec_tools.sim.operations.probes import Probes
from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.plans.slow_fences import draw_hardware
from tests.sim.pairs.table import ADDED, APP, LOCKS, NEIGHBOUR, REMOTE, REPLICATED, STORE, Defect

STEPS = {APP: "vm1", NEIGHBOUR: "program1", REMOTE: "unit2", REPLICATED: "data1", ADDED: "program3"}

START_TIMEOUT = 900
"""The start timeout of APP in seconds. It outlasts every run, so that a start hangs while it is judged."""

ANSWER_TIME = 3.0
"""The seconds within which a client must get its answer. They cover several syncs of a slow disk."""

WRITE_INTERVAL = 2.3
WRITER_PID = 1000


class Reading(NamedTuple):
    """What a node says, and what its clients get."""

    health: ClusterHealth
    state_text: str
    """The output of `aisctl state`."""
    served: set
    """Those of STORE and LOCKS for which a request has succeeded."""


class Observation(NamedTuple):
    at: float
    present: set
    """The nodes that have power and a network, and whose daemon's start does not wait for a hung disk."""
    hosts: dict
    """The nodes whose kernels run each service, or its primary."""
    readings: dict
    is_triggered: bool
    """True if the defect has had an effect that the cluster can see, and that still lasts."""


class Cluster:
    def __init__(self, pair, *, trace=False):
        self.pair = pair
        nodeids = " ".join(map(str, sorted(pair.nodes)))
        self.plan = parse(f"seed {pair.seed}\nnodes {nodeids}\ninit fence={pair.is_fenced:d}\nheal 0\n")
        if pair.has_slow_fence:
            self.plan = replace(self.plan, fence=_slow_fence(pair))
        self.fence_time = self.plan.fence.delay + self.plan.fence.seconds
        """The seconds that a slow fence device adds to a takeover."""
        simulation = OperatedSimulation(self.plan, trace=trace)
        self.site = site = simulation.site
        site.services = ()  # the checkers need no snapshots of the daemon, which are expensive
        self.terminal = simulation.terminal
        self.probes = Probes(site, ANSWER_TIME)
        self.nodes = [site.machines[nodeid] for nodeid in pair.nodes]
        self.bad = self.nodes[0]
        self.kernels = {node: WatchedKernel(node, site.history.edits) for node in self.nodes}
        self.hung_starts = []
        self.observations = []
        self.unhealthy_since = inf
        """The time when a stop first failed on the bad node, or its daemon could not start."""
        self.is_triggered = lambda: True
        self._writes = count()
        for node in self.nodes:
            node.texts[AMF_CONF] = self._amf_conf()

    def _amf_conf(self):
        bad, other, *third = self.pair.nodes
        return "".join(
            [
                service_text(APP, [bad, *third, other], f"start = {START_TIMEOUT}s"),
                service_text(NEIGHBOUR, [bad, other, *third]),
                service_text(REMOTE, [other, bad, *third]),
                service_text(REPLICATED, [bad, other, *third], "every = 10s"),
            ]
        )

    def keep_writing(self):
        """Write a new key through each node in turn, without waiting for the answers."""
        number = next(self._writes)
        node = self.nodes[number % len(self.nodes)]
        key = f"key-{number}."
        if node.serving:
            self.site.connect(node.nodeid, WRITER_PID, "kv", lambda client: client.want_put(key, "8"))
        self.site.later(WRITE_INTERVAL, self.keep_writing)

    def aisctl(self, node, *words, **options):
        return self.terminal.run(node, "aisctl", *words, **options)

    def note_unhealthy(self):
        self.unhealthy_since = min(self.unhealthy_since, self.site.now)

    def hosts(self):
        seen = self.site.history.edits
        held = [holding for holding in seen.holdings + seen.primaries if holding.until == inf]
        return {name: {holding.nodeid for holding in held if holding.service == name} for name in STEPS}

    def observe(self):
        """Record the status of each node, and then try out what it serves."""
        at = self.site.now
        booted = [node for node in self.nodes if node.powered and (node.up or not node.disk.is_hung)]
        if len(booted) == len(self.nodes) == 2 and any(node.is_isolated for node in booted):
            # The loser of a fence race has rebooted, and waits for its peer.
            fenced = {entry.nodeid for entry in self.site.history.logbook if isinstance(entry, Fenced)}
            booted = [node for node in booted if node.nodeid not in fenced]
        # Where only one node is left, it needs no network.
        present = {node.nodeid for node in booted if not node.is_isolated or len(booted) == 1}
        readings = {node.nodeid: self._read(node) for node in self.site.running}
        self.observations.append(Observation(at, present, self.hosts(), readings, self.is_triggered()))
        for nodeid, reading in readings.items():
            node = self.site.machines[nodeid]
            if self.probes.is_write_accepted(node):
                reading.served.add(STORE)
            if self.probes.is_lock_granted(node):
                reading.served.add(LOCKS)

    def _read(self, node):
        health = ClusterHealth.from_json(json.loads(self.aisctl(node, "status", "--json").output))
        if self.site.traced:
            print(f"{self.site.now:.1f} s, {node.name}:\n{self.aisctl(node, 'status').output}")
        return Reading(health, self.aisctl(node, "state", "status").output, set())


def _slow_fence(pair):
    hardware = draw_hardware(Random(f"{pair.row} {pair.seed}"), has_race=len(pair.nodes) == 2)
    # An `on` starts the simulated daemon, but a real one does not start while its disk hangs.
    return replace(hardware, reboot=0.0) if pair.defect is Defect.HUNG_DISK else hardware


def service_text(name, nodeids, *more):
    lines = [f"nodes = {' '.join(map(name_of, nodeids))}", *lines_of(STEPS[name]), *more]
    return "\n    ".join([f"service {name} {{", *lines]) + "\n}\n"
