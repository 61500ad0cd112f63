"""The simulated cluster of a script. It has the files of `aisctl init`, and runs the real `aisctl`."""

from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from aisexec.config.types.options import AMF_CONF
from aisexec.services.failover.amf.table import assignments
from aisexec.services.failover.amf.table.records import NONE
from aisexec.services.failover.amf.table.state import Table
from aisexec_tools.sim.cluster.agents import is_agent_action
from aisexec_tools.sim.guard.machine import Kind, service_of
from aisexec_tools.sim.guard.processes import Process
from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import parse
from tests.golden.environment import ScriptError
from tests.golden.failover.agent import ACTION_TIME, RecordingAgent
from tests.golden.failover.transcript import Entry, Phase

IDLE_TIME = 12.0
"""The seconds without an entry after which a cluster counts as settled. A monitor and a fence take less."""

WAIT_MAX = 600.0

USE_INTERVAL = 1.7
"""The seconds after which a program uses the unit that it needs. No action takes a multiple of these."""

UNIT_TIMEOUT = "90s"
"""The default timeouts of systemd."""


class World:
    def __init__(self):
        self.services = {}
        """The lines of each service in the operator's amf.conf."""
        self.entries = []
        self.site = None
        self.agents = {}
        self.stop_times = {}
        """The seconds for which the programs and units of a service stop, if they are slow."""
        self.needed_units = {}
        """The systemd unit without which the program of a service exits, if there is one."""
        self._decisions = set()
        """Every member makes each decision, but it is printed once."""
        self._things = set()

    @property
    def amf_conf(self):
        blocks = ([f"service {name} {{", *lines] for name, lines in self.services.items())
        return "".join("\n    ".join(block) + "\n}\n" for block in blocks)

    def boot(self, count, *, is_fenced):
        nodeids = " ".join(str(nodeid) for nodeid in range(1, count + 1))
        plan = parse(f"seed 1\nnodes {nodeids}\ninit fence={is_fenced:d}\nheal 0\n")
        simulation = OperatedSimulation(plan, trace=False)
        self.site = simulation.site
        self.site.services = ()  # no checker needs snapshots of the daemon, which are expensive
        self.terminal = simulation.terminal
        devices = self.site.fence_devices
        devices.switch_power = partial(self._switch_power, devices.switch_power)
        for node in self.site.machines.values():
            node.texts[AMF_CONF] = self.amf_conf
            self.agents[node] = RecordingAgent(node, self.note)
            kernel = node.guard.kernel
            for lines in self.services.values():
                for name in (line.removeprefix("unit = ") for line in lines if line.startswith("unit = ")):
                    unit = kernel.systemd.unit(name)
                    unit.start_timeout = unit.stop_timeout = UNIT_TIMEOUT
            kernel.on_change = partial(self._on_change, node, kernel.on_change)
            kernel.power_off = partial(self._on_power_off, node, kernel.power_off)

    def node(self, name):
        node = self.site.named(name)
        if node is None:
            raise ScriptError(f"there is no node {name!r}")
        return node

    def note(self, phase, text, node="", lists=""):
        self.entries.append(Entry(self.site.now, phase, text, node, lists))

    def settle(self):
        began = self.site.now
        while self.site.now < began + WAIT_MAX:
            self.site.wait(1.0)
            last = max(began, self.entries[-1].at if self.entries else 0.0)
            if self.site.now >= last + IDLE_TIME and not self._is_busy:
                return
        raise ScriptError("the cluster does not settle")

    @property
    def _is_busy(self):
        if any(agent.running for agent in self.agents.values()):
            return True
        units = (unit for node in self.agents for unit in node.guard.kernel.systemd.units.values())
        stopping = (isinstance(thing, Process) and thing.terminations for thing in self._things)
        return any(unit.job for unit in units) or any(stopping)

    # The machines.

    def _switch_power(self, usual, asked, caller):
        if asked.action != "status":
            self.note(Phase.RESULT, f"node{caller} fences {asked.node}")
        return usual(asked, caller)

    def _on_power_off(self, node, power_off):
        power_off()
        self.agents[node].running.clear()

    def _on_change(self, node, usual, thing, by_itself):
        """Record the start and the end of each step that is not an agent's."""
        usual(thing, by_itself)
        is_agent = isinstance(thing, Process) and is_agent_action(thing.argv)
        if is_agent or thing.component in node.guard.software.agents.started:
            return
        service = service_of(thing.component)
        step = "address" if thing.kind is Kind.ADDRESS else thing.name
        if not node.guard.kernel.holds(thing):
            if thing in self._things:
                self._things.remove(thing)
                how = "is killed" if thing.is_killed else "exits by itself" if by_itself else "has stopped"
                if node.powered:
                    self.note(Phase.RESULT, f"{service} {step} {how}", node.name)
        elif thing not in self._things:
            self._things.add(thing)
            self.note(Phase.ACTION, f"{service} {step} starts", node.name)
            self.apply_stop_times()
            if service in self.needed_units:
                self._exit_without(thing, node.guard.kernel.systemd.unit(self.needed_units[service]))

    def _exit_without(self, process, unit):
        def use_unit():
            if unit.state == "active":
                self._exit_without(process, unit)
            else:
                process.exit(1)

        process.after(USE_INTERVAL, use_unit)

    def apply_stop_times(self):
        for thing in self._things:
            thing.stop_time = self.stop_times.get(service_of(thing.component), ACTION_TIME)

    # The table.

    @contextmanager
    def recording(self):
        add_to_checksum = assignments._add_to_checksum
        record = Table.record

        def on_assignment(table, instance, unit, assignment):
            add_to_checksum(table, instance, unit, assignment)
            if not assignment.done:
                text = f"assign {_label(table, unit)}: {assignment.role.name.lower()}"
                self._note_decision(assignment.serial, text)

        def on_event(table, event):
            record(table, event)
            if event.role is NONE:
                self._note_decision(event.time, f"event {_label(table, event.unit)}: {event.text}")

        with (
            patch.object(assignments, "_add_to_checksum", on_assignment),
            patch.object(Table, "record", on_event),
        ):
            try:
                yield
            finally:
                if self.site is not None:
                    self.site.end()

    def _note_decision(self, stamp, text):
        if (stamp, text) not in self._decisions:
            self._decisions.add((stamp, text))
            self.note(Phase.DECISION, text)


def _label(table, number):
    unit = table.cluster.units[number]
    return f"{table.cluster.groups[unit.group].label}/{unit.node}"
