"""The OCF resource agents of a simulated node."""

from __future__ import annotations

from typing import Final, Protocol

from aisexec.services.base.programs import Command

RESOURCES: Final = "/resource.d/"
"""A substring of the path of every agent."""

INTERVAL: Final = "OCF_RESKEY_CRM_meta_interval"

ACTED: Final = "acted"
"""The event that is recorded when an agent finishes an action."""

RUNS, FAILED, DOES_NOT_RUN, PROMOTED = 0, 1, 7, 8

METADATA: Final = """
<action name="start" timeout="2s"/><action name="stop" timeout="2s"/><action name="promote" timeout="2s"/>
<action name="demote" timeout="2s"/><action name="notify" timeout="500ms"/>
<action name="monitor" timeout="1s" interval="500ms"/>
"""


class Guard(Protocol):
    """The part of the simulated guard that agents use."""

    def runs(self, component: str) -> bool: ...

    def has_fault(self, what: str, component: str) -> bool: ...

    def start_resource(self, component: str) -> None: ...

    def launch_agent_client(self, component: str) -> None: ...

    def record_role(self, what: str, component: str) -> None: ...


def is_agent_action(command: Command) -> bool:
    """Return True if a command runs an action of an OCF agent."""
    return len(command.argv) > 1 and RESOURCES in command.argv[-2]


class SimulatedAgents:
    """Answers the actions of all agents on a node, and tracks which resources are promoted."""

    def __init__(self, guard: Guard) -> None:
        self._guard = guard
        self._promoted: set[str] = set()
        self.started: set[str] = set()
        """The components that an agent has started or tried to start."""

    def on_stopped(self, component: str) -> None:
        """Record that a resource has stopped, which also ends its promotion."""
        if component in self._promoted:
            self._promoted.discard(component)
            self._guard.record_role("demoted", component)

    def act(self, component: str, command: Command) -> tuple[int, str]:
        """Perform an agent's action, and return its exit status and output."""
        action, runs = command.argv[-1], self._guard.runs(component)
        self._guard.record_role(ACTED, component)
        if action == "meta-data":
            return RUNS, METADATA
        if self._guard.has_fault("ill", component) or self._guard.has_fault(f"bad {action}", component):
            return FAILED, ""
        if action == "monitor":
            if runs and command.env.get(INTERVAL) == "0":
                self._guard.launch_agent_client(
                    component
                )  # real agents restore their score when they are probed
            return (PROMOTED if component in self._promoted else RUNS if runs else DOES_NOT_RUN), ""
        if action == "start":
            self.started.add(component)
            if not runs:
                self._guard.start_resource(component)
        elif action == "promote":
            if not runs:
                return DOES_NOT_RUN, ""
            self._promoted.add(component)
            self._guard.record_role("promoted", component)
        elif action == "demote":
            self.on_stopped(component)
        return RUNS, ""
