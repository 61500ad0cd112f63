"""The OCF resource agents of a simulated node."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from aisexec.config.types.cluster import META
from aisexec_tools.sim.guard.kernel import FakeKernel
from aisexec_tools.sim.guard.processes import Process

RESOURCES: Final = "/resource.d/"
"""A substring of the path of every agent."""

ELECTING: Final = "mariadb"
"""The name of the agent that sets no score by itself, but holds an election."""

INTERVAL: Final = "OCF_RESKEY_CRM_meta_interval"

ACTED: Final = "acted"
"""The event that is recorded when an agent finishes an action."""

FOLLOWS: Final = "follows"
"""The event that is recorded when a start or post-promote connects a replica. It names the primary's node."""

DETACHED: Final = "detached"
"""The event that is recorded when a replica gets post-demote for another node, with any result."""

COMMITTED: Final = "committed"
"""The event of a new row: the row, whether a replica has received it, and whether the node has quorum."""

HAS_ROWS: Final = "has rows"
"""The event that lists the rows of a replica that the electing agent promotes."""

OLD_PARAMETERS: Final = "old parameters"
"""The event that is recorded when a resource runs with other parameters than its recurring monitor gets."""

RELOADABLE, FIXED = "OCF_RESKEY_level", "OCF_RESKEY_port"
"""The variables of the two parameters of every agent."""

RUNS, FAILED, DOES_NOT_RUN, PROMOTED = 0, 1, 7, 8

METADATA: Final = """
<version>1.1</version><parameter name="level" reloadable="1"/><parameter name="port"/>
<action name="reload-agent" timeout="2s"/>
<action name="start" timeout="2s"/><action name="stop" timeout="2s"/><action name="promote" timeout="2s"/>
<action name="demote" timeout="2s"/><action name="notify" timeout="500ms"/>
<action name="monitor" timeout="1s" interval="500ms"/>
"""

PATIENT_METADATA: Final = METADATA.replace('"start" timeout="2s"', '"start" timeout="20s"').replace(
    '"notify" timeout="500ms"', '"notify" timeout="20s"'
)


def is_agent_action(argv: Sequence[str]) -> bool:
    """Return True if a command runs an action of an OCF agent."""
    return len(argv) > 1 and RESOURCES in argv[-2]


def variables_of(process: Process) -> dict[str, str]:
    """Return what an agent sees. An action that changes the resource gets its own variables through `env`."""
    assignments = (word.split("=", 1) for word in process.argv if word.startswith(META))
    return {**process.env, **dict(assignments)}


def notification_of(env: Mapping[str, str]) -> str:
    """Return the name of a notification, such as `post-demote`."""
    return f"{env.get(f'{META}notify_type')}-{env.get(f'{META}notify_operation')}"


def listed_nodes(env: Mapping[str, str], name: str) -> list[str]:
    """Return one of the notify variables' lists of nodes, such as `master` or `stop`."""
    return env.get(f"{META}notify_{name}_uname", "").split()


class SimulatedAgents:
    """Answers the daemon's actions of all agents on a node, and tracks which resources are promoted."""

    def __init__(
        self, kernel: FakeKernel, record: Callable[..., None], launch: Callable[[str], None]
    ) -> None:
        """`launch` starts the client through which an agent sets its score."""
        self._kernel, self._record, self._launch = kernel, record, launch
        self._promoted: set[str] = set()
        self._parameters: dict[str, dict[str, str | None]] = {}
        self.metadata = METADATA
        self.started: set[str] = set()
        """The components that an agent has started or tried to start."""
        self.scorer: Callable[[], int] | None = None
        """Returns the score of a replica that has started. Without it, the scores are arbitrary."""

    def on_stopped(self, component: str) -> None:
        """Record that a resource has stopped, which also ends its promotion."""
        if component in self._promoted:
            self._promoted.discard(component)
            self._record("demoted", component)

    def act(self, component: str, action: str, env: Mapping[str, str]) -> tuple[int, str]:
        """Perform an agent's action, and return its exit status and output."""
        kernel, runs = self._kernel, component in self._kernel.workloads
        if action == "meta-data":
            return RUNS, self.metadata
        notification = notification_of(env) if action == "notify" and runs else ""
        if notification == "post-demote" and listed_nodes(env, "demote") != [env[f"{META}on_node"]]:
            self._record(DETACHED, component)
        if kernel.fault_time("ill", component) or kernel.fault_time(f"bad {action}", component):
            return FAILED, ""
        given = {name: env.get(name) for name in (RELOADABLE, FIXED)}
        sets_score = env.get("OCF_RESOURCE_TYPE") != ELECTING
        if action == "monitor":
            if runs and env.get(INTERVAL) != "0" and self._parameters.get(component, given) != given:
                self._record(OLD_PARAMETERS, component)
            if runs and env.get(INTERVAL) == "0" and sets_score:
                self._launch(component)  # real agents restore their score when they are probed
            return (PROMOTED if component in self._promoted else RUNS if runs else DOES_NOT_RUN), ""
        if action == "start":
            self.started.add(component)
            self._parameters[component] = given
            if not runs:
                kernel.start_workload(component, component)
                if sets_score:
                    self._launch(component)
                self._follow(component, listed_nodes(env, "master"))
        elif notification == "post-promote":
            self._follow(component, listed_nodes(env, "promote"))
        elif action == "reload-agent":
            self._parameters[component][RELOADABLE] = given[RELOADABLE]
        elif action == "stop":
            kernel.stop_workload(component)
        elif action == "promote":
            if not runs:
                return DOES_NOT_RUN, ""
            self._promoted.add(component)
            self._record("promoted", component)
        elif action == "demote":
            if not runs:
                return DOES_NOT_RUN, ""
            self.on_stopped(component)
        return RUNS, ""

    def _follow(self, component: str, primaries: Sequence[str]) -> None:
        if len(primaries) == 1:
            self._record(FOLLOWS, component, *primaries)
