"""After a wait is interrupted, the database runs again on one node, and no healthy node has been fenced.

The clusters have the files of `aisctl init`, and reach their fence devices through the cluster's network.
Node 1 has the primary. The commands are those of tests/golden/failover/README.md, and the methods of `Run`.
"""

from collections.abc import Callable
from math import inf
from typing import NamedTuple

import pytest

from aisexec.config.types.options import AMF_CONF
from aisexec.services.configuration.reload import Reload
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.cluster.electing_agent import AGENT
from aisexec_tools.sim.cluster.slow_sync import SYNCHRONISED
from aisexec_tools.sim.edits.kernels import WatchedKernel
from aisexec_tools.sim.operations.logbook import Fenced
from tests.conftest import variant
from tests.golden.failover.script import perform
from tests.golden.failover.world import World
from tests.sim.pairs.play import check_safety

SCORING = "ocf:sim:Database port=1"
ELECTING = f"{AGENT} port=4 writer=1"

REPAIR_TIME = 35.0
"""The seconds after the beginning of a wait at which all nodes get power and their network back."""


class Wait(NamedTuple):
    steps: dict
    """The commands that begin and end the wait, by time."""
    is_waiting: Callable
    moments: tuple
    """The times of the interruptions."""
    waiting: int
    peer: int
    count: int = 2
    agent: str = SCORING
    setup: str = ""
    failed: tuple = ()
    """The nodes that the steps themselves cut off for longer than a fence takes."""
    beside_previous: bool = False
    """True if the peer announces the previous release at the last moment. Other waits would not occur."""


def silent_devices(run):
    return run.service(2, Ledger).fences.fencing.silent


INHERIT = "aisctl maintenance on, edit 1, aisctl config apply amf.conf, restart-daemon node1, ready"

WAITS = {
    "synchronisation of a pair": Wait(
        {0: "slow-sync 2 8, restart-daemon node1"},
        lambda run: run.node(1).executive.sync.running,
        (4,), 1, 2,
    ),
    "early term": Wait(
        {0: "slow-sync 2 10, restart-daemon node3"},
        lambda run: run.service(1, Ledger).facts.ring.stage.has_early_term,
        (2, 9.9), 1, 3, 3,
    ),
    "exit during a synchronisation": Wait(
        {0: "slow-sync 1 8, power-on node2", 2: "leave 1"},
        lambda run: run.node(1).up and run.service(1, Ledger).is_sync_harmless,
        (5,), 1, 2, setup="shut-down node2, ready",
    ),
    "last vote": Wait(
        {0: "leave 2"},
        lambda run: run.service(2, Amf).table.is_losing_quorum,
        (4,), 2, 1, 3, ELECTING, "shut-down node3, ready, slow node1 demote 8",
    ),
    "silent device": Wait(
        {0: "cable 1 out, cable 2 out", 15: "cable 1 in, cable 2 in"},
        lambda run: silent_devices(run).problems(1),
        (8, 14.5), 2, 1, beside_previous=True,
    ),
    "time to rejoin": Wait(
        {0: "cable 1 out, cable 2 out", 12: "cable 2 in"},
        lambda run: silent_devices(run).has_returned(1),
        (14, 18), 2, 1, failed=(1,), beside_previous=True,
    ),
    "link failure": Wait(
        {0: "cable 1 out", 5: "cable 1 in"},
        lambda run: run.service(1, Amf).wants_token,
        (1, 4.9), 1, 2, beside_previous=True,
    ),
    "inherited primary": Wait(
        {0: "aisctl maintenance off --no-wait"},
        lambda run: run.world.agents[run.node(1)].running in (["pre-demote"], ["demote"]),
        (0.3, 2), 1, 2, setup=f"{INHERIT}, slow node1 demote 3", beside_previous=True,
    ),
    "election": Wait(
        {0: "power-on node1, power-on node2"},
        lambda run: run.node(1).serving and not run.holders("ip1"),
        (0.7, 2), 2, 1, 2, ELECTING, "shut-down node1, settle, shut-down node2",
    ),
}  # fmt: skip

INTERRUPTIONS = {
    "power cut": {0: "power-off node{waiting}", 10: "power-on node{waiting}"},
    "blackout": {0: "blackout", 10: "boot"},
    "lost peer": {0: "lose {peer}"},
    "reload": {0: "edit 2, service web: run = /bin/program1, reload"},
}

SAMPLE = (
    ("early term", "reload", 2),
    ("silent device", "power cut", 8),
    ("inherited primary", "lost peer", 2),
    ("election", "blackout", 2),
)


class Run:
    def __init__(self, world, wait, previous):
        self.world = world
        self._agent = wait.agent
        self._lost = set()
        self.play(f"edit 0, nodes {wait.count}")
        self.site = site = world.site
        site.history.shares_fence_network = True
        for node in site.machines.values():
            WatchedKernel(node, site.history.edits)
            node.is_previous_release = node.nodeid == previous
        self.play("score node1 10, ready")
        assert self.holders("ip1") == [1]
        self.play(wait.setup)

    def play(self, commands):
        for command in filter(None, commands.split(", ")):
            verb, *words = command.split()
            if method := getattr(self, f"_{verb.replace('-', '_')}", None):
                method(*words)
            else:
                perform(self.world, command)

    def node(self, nodeid):
        return self.site.machines[int(nodeid)]

    def service(self, nodeid, kind):
        return self.node(nodeid).executive.services[kind.id]

    def holders(self, resource):
        holdings = self.site.history.edits.holdings
        return [one.nodeid for one in holdings if one.resource == resource and one.until == inf]

    def _edit(self, edition):
        steps = f"agent = {self._agent} config={edition}; standby = all; address = 192.0.2.1/24"
        perform(self.world, f"service sql: {steps}")

    def _reload(self):
        """Reload without a client, whose request would wait for the end of a synchronisation."""
        for node in self.site.machines.values():
            node.texts = {**node.texts, AMF_CONF: self.world.amf_conf}
        node = self.site.running[0]

        def request():
            self.service(node.nodeid, Reload).request(lambda error: None)
            node.carry_out()

        self.site.do(request)

    def _slow_sync(self, nodeid, seconds):
        self.node(nodeid).slow_sync.hold(SYNCHRONISED["evt"], float(seconds))

    def _leave(self, nodeid):
        self.site.do(self.node(nodeid).leave)

    def _cable(self, nodeid, state):
        self.node(nodeid).is_isolated = state == "out" or int(nodeid) in self._lost

    def _lose(self, nodeid):
        self._lost.add(int(nodeid))
        self._cable(nodeid, "out")

    def _blackout(self):
        for node in self.site.machines.values():
            self.site.do(node.power_off)

    def _boot(self):
        for node in self.site.machines.values():
            self.site.do(node.start)

    def _repair(self):
        for node in self.site.machines.values():
            node.is_isolated = False
        self._boot()


def cases():
    for name, wait in WAITS.items():
        for interruption in INTERRUPTIONS:
            for moment in wait.moments:
                case = name, interruption, moment
                yield variant(*case, tier="ci" if case in SAMPLE else "all")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("name", "interruption", "moment"), list(cases()))
def test_database_runs_again_and_no_healthy_node_is_fenced(name, interruption, moment):
    wait = WAITS[name]
    previous = wait.peer if wait.beside_previous and moment == wait.moments[-1] else 0
    steps = INTERRUPTIONS[interruption].items()
    faults = [(moment + at, commands.format(**wait._asdict())) for at, commands in steps]
    world = World()
    with world.recording():
        run = Run(world, wait, previous)
        site = run.site
        began = site.now
        for at, commands in sorted([*wait.steps.items(), *faults, (REPAIR_TIME, "repair, settle")]):
            site.wait(max(0.0, began + at - site.now))
            assert at != moment or wait.is_waiting(run)
            run.play(commands)
        if interruption == "reload":  # a node without an open term does not use a new amf.conf
            run.play("aisctl config apply amf.conf, settle")
            assert len(run.holders("program1")) == 1
        assert len(run.holders("ip1")) == 1
        failed = {*wait.failed, {"power cut": wait.waiting, "lost peer": wait.peer}.get(interruption)}
        assert {entry.nodeid for entry in site.history.logbook if isinstance(entry, Fenced)} <= failed
        assert check_safety(world) == []
