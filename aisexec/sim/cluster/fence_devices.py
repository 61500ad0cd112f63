"""The fence devices of simulated nodes, which can be made slow, failing or untruthful."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol

from aisexec.services.amf.model import Node as Named
from aisexec.services.ledger.fence_agents import IS_OFF, IS_ON, read_agent
from aisexec.services.programs import Command

HANGS: Final = float("inf")

FAILED: Final = 1


class Node(Protocol):
    """The power controls of a simulated node."""

    powered: bool

    def power_off(self) -> None: ...
    def power_on(self) -> None: ...


class FenceDevices:
    """The fence devices of all nodes in a simulated network."""

    def __init__(self, nodes: Mapping[int, Node], names: tuple[Named, ...]) -> None:
        self._nodes = nodes
        self._names = {name: nodeid for nodeid in nodes for name in (str(nodeid), f"node{nodeid}")}
        self._names |= {node.name: node.nodeid for node in names}
        self.delay = 0.2
        """The seconds that a fence command takes."""
        self.fails = self.lies = False
        """With `fails`, commands fail. With `lies`, they report success and leave the node powered on."""
        self.was_broken = False
        """True if a plan has ever set `fails` or `lies`."""
        self.switched: list[tuple[str, str]] = []
        """The node name and action of each power command so far."""

    def switch(self, command: Command) -> int:
        """Perform a fence command, and return its exit status."""
        agent = read_agent(command.argv[0]) is not None
        options = dict(line.partition("=")[::2] for line in command.input.splitlines())
        name = options.get("nodename", "") if agent else command.argv[-1]
        action = options.get("action", "") if agent else "off"
        node = self._nodes.get(self._names.get(name, 0))
        if node is None or self.fails:
            return FAILED
        if action == "status":
            return IS_ON if node.powered else IS_OFF
        self.switched.append((name, action))
        if action == "off" and not self.lies:
            node.power_off()
        elif action == "on":
            node.power_on()
        return 0
