"""An OCF agent that takes time, fails on request, and records how it is called."""

from aisexec_tools.sim.cluster.agents import (
    DOES_NOT_RUN,
    INTERVAL,
    PROMOTED,
    RUNS,
    is_agent_action,
    listed_nodes,
    notification_of,
    variables_of,
)
from aisexec_tools.sim.cluster.software import STRAY_PREFIX
from aisexec_tools.sim.guard.machine import service_of
from tests.golden.failover.transcript import Phase

ACTION_TIME = 0.5

STOP_TIME = 0.4
"""A stop ends before a promotion that has begun at the same time."""

START_SKEW = 0.03
"""A start takes this much longer for each node id, so that no race decides which replica is first."""

METADATA = "".join(
    [
        '<version>1.1</version><parameter name="port"/>',
        '<action name="monitor" timeout="20s" interval="5s"/>',
        *(
            f'<action name="{name}" timeout="20s"/>'
            for name in ("start", "stop", "promote", "demote", "notify")
        ),
    ]
)

LISTS = ("start", "stop", "promote", "demote", "master", "slave")


class RecordingAgent:
    """Wraps the simulator's agent on one node. `note` takes the fields of an `Entry` but its time."""

    def __init__(self, node, note):
        self._node = node
        self._note = note
        self.seconds = {}
        """The duration of each slow action."""
        self.failures = {}
        """The exit statuses of the next calls of each action that is to fail."""
        self.running = []
        """The names of the actions that are in progress."""
        self._has_new_role = False
        """True from a start or a change of role until the next monitor."""
        self.score = 1
        """The promotion score that a start or a probe sets, or None."""
        agents = node.guard.software.agents
        agents.scorer = lambda: self.score
        self._set_score = agents._launch
        agents._launch = self._restore_score
        kernel = node.guard.kernel
        self._find_other = kernel.find_program
        kernel.find_program = self._find_program

    def set_score(self, score):
        self.score = score
        for component in self._node.guard.software.agents.started:
            if component in self._node.guard.kernel.workloads:
                self._restore_score(component)

    def _restore_score(self, component):
        if self.score is not None:
            self._set_score(component)

    def _find_program(self, process):
        program = self._find_other(process)
        if not is_agent_action(process.argv) or process.component.startswith(STRAY_PREFIX):
            return program
        if process.argv[-1] == "meta-data":
            return lambda process: process.exit(RUNS, METADATA)
        return lambda process: self._act(process, program)

    def _act(self, process, program):
        variables = variables_of(process)
        action = notification_of(variables) if process.argv[-1] == "notify" else process.argv[-1]
        is_probe = action == "monitor" and variables[INTERVAL] == "0"
        text = f"{service_of(variables['SA_AMF_COMPONENT_NAME'])} {'probe' if is_probe else action}"
        is_recurring = action == "monitor" and not (is_probe or self._has_new_role)
        if action in ("monitor", "start", "promote", "demote"):
            self._has_new_role = action != "monitor"
        expected = (RUNS, PROMOTED) if action == "monitor" else (RUNS,)

        def on_exit(status):
            if not is_recurring:
                self.running.remove(action)
            is_expected = status in expected or (is_probe and status == DOES_NOT_RUN)
            if self._node.powered and (not is_expected or action in self.seconds):
                result = "is killed" if status < 0 else f"returns {status}"
                self._note(Phase.RESULT, f"{text} {result}", self._node.name)

        def finish():
            if self.failures.get(action):
                process.exit(self.failures[action].pop())
            else:
                program(process)

        process.on_exit.append(on_exit)
        if is_recurring:
            finish()
            return
        self.running.append(action)
        self._note(Phase.ACTION, text, self._node.name, _lists_of(variables))
        usual = {
            "start": ACTION_TIME + START_SKEW * self._node.nodeid,
            "stop": STOP_TIME,
            "monitor": 0.0,
        }.get(action, ACTION_TIME)
        process.after(self.seconds.get(action, usual), finish)


def _lists_of(variables):
    lists = {name: sorted(listed_nodes(variables, name)) for name in LISTS}
    return " ".join(f"{name}={','.join(nodes)}" for name, nodes in lists.items() if nodes)
