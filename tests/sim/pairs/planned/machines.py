"""Services whose actions take time, and a database under a writer. Only its agent asks the daemon."""

import os
from collections import defaultdict
from math import inf
from unittest.mock import patch

from aisexec.config.types.cluster import META
from aisexec.services.failover.amf.admin.status import status_rows
from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.cluster.agents import RUNS, is_agent_action
from aisexec_tools.sim.edits.kernels import WatchedKernel
from aisexec_tools.sim.edits.resources import STEPS
from aisexec_tools.sim.guard.processes import Process
from libais.ocf.command import resource, resource_elements

AGENT_TIMEOUTS = {"start": 120, "stop": 30, "promote": 30, "demote": 40}
TIMEOUTS = {**AGENT_TIMEOUTS, "unit start": 90, "unit stop": 100, "program stop": 30, "step start": 12}
"""The timeouts in seconds. Those of the unit are its own, and longer than the defaults of amf.conf."""

SLOW_STEP = "unit3"
"""The step below the database's agent."""

FOLLOW_TIME = 0.3
"""The seconds in which a replica's agent acts on the notification of a promotion."""

METADATA = "".join(
    [
        '<version>1.1</version><parameter name="port"/><parameter name="config"/>',
        '<action name="notify" timeout="5s"/><action name="monitor" timeout="5s" interval="10s"/>',
        *(f'<action name="{action}" timeout="{seconds}s"/>' for action, seconds in AGENT_TIMEOUTS.items()),
    ]
)


def draw_times(random):
    """Return the seconds that each action takes on one node. One in eight takes nearly its timeout."""
    times = {}
    for action, timeout in TIMEOUTS.items():
        ranges = [(0.05, 0.5), (1, 4), (4, 10), (0.85 * timeout, 0.95 * timeout)]
        times[action] = random.uniform(*random.choices(ranges, weights=(3, 2, 2, 1))[0])
    return times


class Database:
    """The rows of all replicas, under a writer that never pauses.

    A primary acknowledges rows from the end of its promote to the end of its demote. A replica copies them
    without any lag, but only until the beginning of its stop, and only after a start or a notification has
    named that primary. Each promotion needs that again, even on the same node.
    """

    def __init__(self, site):
        self._site = site
        self._written_until = 0.0
        self.acknowledged = set()
        self.rows = defaultdict(set)
        self.primaries = set()
        self.followers = set()
        """The nodes whose replica runs."""
        self.sources = {}
        """The primary that each replica copies from."""
        self.losses = []
        """The time and the node of each promotion that has lost rows."""

    def write(self):
        """Add one row that stands for all writes since the last call. It precedes each change of a role."""
        now = self._site.now
        for primary in self.primaries if now > self._written_until else ():
            self.acknowledged.add((primary, now))
            self.rows[primary].add((primary, now))
            for follower, source in self.sources.items():
                if source == primary:
                    self.rows[follower] = set(self.rows[primary])
        self._written_until = now

    def on_told(self, nodeid, named):
        """Let a replica copy from one of the nodes that its agent was told of, if that is a primary."""
        self.write()
        self.sources.pop(nodeid, None)
        for primary in self.primaries & named if nodeid in self.followers - self.primaries else ():
            self.sources[nodeid] = primary
            self.rows[nodeid] = set(self.rows[primary])

    def has_all_rows(self, nodeid):
        self.write()
        return self.rows[nodeid] >= self.acknowledged

    def on_action_begun(self, nodeid, action):
        self.write()
        if action == "stop":
            self.followers.discard(nodeid)
            self.sources.pop(nodeid, None)

    def on_action_ended(self, nodeid, action):
        self.write()
        if action == "start":
            self.followers.add(nodeid)
        elif action == "promote":
            if not self.has_all_rows(nodeid):
                self.losses.append((self._site.now, nodeid))
            self.primaries.add(nodeid)
            self.sources.clear()
        else:
            self.primaries.discard(nodeid)

    def on_power_off(self, nodeid):
        self.write()
        self.followers.discard(nodeid)
        self.sources.pop(nodeid, None)
        self.primaries.discard(nodeid)


class SlowKernel(WatchedKernel):
    """Lets the actions on one node take time, and notes each process of a service that is killed."""

    def __init__(self, node, database):
        super().__init__(node, node.world.history.edits)
        self._database = database
        self._times = dict.fromkeys(TIMEOUTS, 0.0)
        self._actions = []
        self._units = [self._kernel.systemd.unit(STEPS[step]) for step in ("unit1", "unit2")]
        for unit in self._units:
            unit.start_timeout = f"{TIMEOUTS['unit start']}s"
            unit.stop_timeout = f"{TIMEOUTS['unit stop']}s"
        self._slow_step = self._kernel.systemd.unit(STEPS[SLOW_STEP])
        self.kills = []
        """The time and the name of each killed process."""
        self.agent_config = None
        """The parameter `config` with which the replica has started."""
        self._power_off = self._kernel.power_off
        self._kernel.power_off = self._on_power_off

    def set_times(self, times):
        self._times = times
        self._slow_step.start_time = times["step start"]
        for unit in self._units:
            unit.start_time = times["unit start"]
        for step in ("unit1", "unit2"):
            self.set_stop_time(step, times["unit stop"])
        for step in ("program1", "program2"):
            self.set_stop_time(step, times["program stop"])

    @property
    def activity(self):
        """The names of the actions that are running."""
        ending = [thing.name for thing in self._held if isinstance(thing, Process) and thing.terminations]
        jobs = [f"{unit.job} {unit.name}" for unit in (*self._units, self._slow_step) if unit.job]
        return (*(process.argv[-1] for process in self._actions), *jobs, *ending)

    @property
    def resources(self):
        """The exclusive resources that the node has, apart from the database's."""
        return {holding.resource for holding in self._held.values() if holding.until == inf} - {SLOW_STEP}

    def _on_change(self, thing, by_itself):
        super()._on_change(thing, by_itself)
        if thing.is_killed:
            self.kills.append((self._node.now, thing.name))

    def _on_power_off(self):
        running = [thing.name for things in self._kernel.holdings.values() for thing in things]
        self.kills += [(self._node.now, f"{name}, by the power-off") for name in (*running, *self.activity)]
        self._actions.clear()
        self._database.on_power_off(self._node.nodeid)
        self._power_off()

    def _find_program(self, process):
        program = super()._find_program(process)
        action = process.argv[-1] if is_agent_action(process.argv) else ""
        if action == "meta-data":
            return lambda process: process.exit(RUNS, METADATA)
        kind = [process.env.get(f"{META}notify_{name}") for name in ("type", "operation")]
        if action == "notify" and kind == ["post", "promote"]:
            return lambda process: process.after(FOLLOW_TIME, lambda: self._follow(process, program))
        return (lambda process: self._act_slowly(process, program)) if action in AGENT_TIMEOUTS else program

    def _nodes_in(self, process, variable):
        # An action that changes the resource gets its own variables through `env`.
        given = process.env | dict(word.split("=", 1) for word in process.argv if "=" in word)
        names = given.get(f"{META}notify_{variable}_uname", "").split()
        return {nodeid for nodeid, node in self._node.world.machines.items() if node.name in names}

    def _follow(self, process, program):
        """Like the redis agent, follow the new primary only if crm_mon shows one, and succeed anyway."""
        node = self._node
        rows = list(status_rows(node.executive.services[Amf.id].table)) if node.serving else []
        with patch.dict(os.environ, process.env):
            own = [line for line in resource_elements(rows) if f'id="{resource()}"' in line]
        is_shown = any('role="Promoted"' in line for line in own)
        self._database.on_told(node.nodeid, self._nodes_in(process, "promote") if is_shown else set())
        program(process)

    def _act_slowly(self, process, program):
        node, action = self._node, process.argv[-1]

        def on_exit(status):
            self._actions.remove(process)
            node.world.mark(node.incarnation, "fault", f"the agent's {action} exits with {status}")
            if status == RUNS:
                self._database.on_action_ended(node.nodeid, action)
                if action == "start":
                    self._database.on_told(node.nodeid, self._nodes_in(process, "promoted"))
            elif status < 0:
                self.kills.append((node.now, f"the agent's {action}"))

        if action == "start" and not self._kernel.workloads:
            self.agent_config = process.env.get("OCF_RESKEY_config")
        node.world.mark(node.incarnation, "fault", f"the agent's {action} begins")
        self._database.on_action_begun(node.nodeid, action)
        self._actions.append(process)
        process.on_exit.append(on_exit)
        has_work = action == "start" or self._kernel.workloads
        process.after(self._times[action] if has_work else 0.0, lambda: program(process))
