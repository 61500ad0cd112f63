"""The fence devices of simulated nodes, which can be made slow, failing or untruthful.

An agent is a power switch, unless it is fence_kdump or unfences. With the option `supply`, it switches one of
a node's two power supplies. With the option `msgwait`, it leaves a message as fence_sbd does, which takes
effect after that many seconds. The devices can share a network that fails, see `FenceDevices.cut_off`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol

from aisexec.services.base.programs import Command
from aisexec.services.fencing.device_tests import TEST_COMPONENT
from aisexec.services.fencing.fence_agents import ALREADY_OFF, IS_OFF, IS_ON, UNFENCING, read_agent
from aisexec.services.fencing.power_query import QUERY_COMPONENT
from aisexec_tools.sim.cluster.fence_hardware import FenceHardware, SlowOff
from aisexec_tools.sim.cluster.machine import host_name

HANGS: Final = float("inf")

FAILED: Final = 1

SUPPLIES: Final = 2

REPEAT_INTERVAL: Final = 1.0
"""The seconds after which an agent repeats a request that its device has not answered."""

FENCE_COMPONENTS: Final = ("fence=", "unfence=", TEST_COMPONENT, QUERY_COMPONENT)
"""The prefixes of the component names under which the ledger runs fence commands."""


class Node(Protocol):
    """The power controls of a simulated node."""

    powered: bool

    def power_off(self) -> None: ...
    def power_on(self) -> None: ...
    def leave(self) -> None: ...


class Action(NamedTuple):
    """What a fence command asks for."""

    agent: str
    node: str
    action: str
    options: Mapping[str, str]

    @classmethod
    def of(cls, command: Command) -> Action:
        """Read a command as the agent would."""
        agent = command.argv[0].rpartition("/")[2]
        if read_agent(command.argv[0]) is None:
            return cls(agent, command.argv[-1], "off", {})
        options = dict(line.partition("=")[::2] for line in command.input.splitlines())
        return cls(agent, options.get("nodename", ""), options.get("action", ""), options)


class FenceDevices:
    """The fence devices of all nodes in a simulated network."""

    def __init__(self, nodes: Mapping[int, Node], names: Mapping[int, str]) -> None:
        self._nodes = nodes
        self._names = {name: one for one in nodes for name in (str(one), f"node{one}", host_name(one))}
        self._names |= {name: nodeid for nodeid, name in names.items()}
        self.delay = 0.2
        """The seconds that a fence command takes."""
        self.hardware = FenceHardware()
        self.stopping: dict[tuple[int, str], float] = {}
        """The time at which each outlet loses power whose slow `off` is under way. It refuses an `on`."""
        self.slow_offs: list[SlowOff] = []
        self.fails = self.lies = False
        """With `fails`, commands fail. With `lies`, they report success and leave the node powered on."""
        self.unreachable: set[str] = set()
        """The values of the option `ip` for which commands fail."""
        self.cut_off: set[int] = set()
        """The nodes whose requests are lost, because the network that carries the devices has failed."""
        self.silent: set[str] = set()
        """The values of the option `ip` whose devices answer no node, like a board without power."""
        self.agent_timeout = 20.0
        """The seconds for which an agent repeats a request before it fails."""
        self.asks_first = False
        """True if an agent asks for the status before it sends `off`, as those of fence-agents do."""
        self.was_broken = False
        """True if a plan has ever set `fails` or `lies`."""
        self.switched: list[tuple[str, str]] = []
        """The node name and action of each power command so far."""
        self.dumping: set[int] = set()
        """The nodes that are writing a crash dump, and so answer fence_kdump."""
        self.registered: set[int] = set()
        """The nodes that may write to the shared disk."""
        self.missing: set[str] = set()
        """The values of the option `ip` whose devices do not find the node, and report it as off."""
        self.messages: set[int] = set()
        """The nodes for which a message has been left."""
        self._supplies_off: dict[int, set[str]] = {}

    def nodeid_of(self, name: str) -> int:
        """Return the id of the named node, or 0."""
        return self._names.get(name, 0)

    def outlet_of(self, asked: Action) -> tuple[int, str]:
        """Return the node that a command is for, and its power supply or ""."""
        return self.nodeid_of(asked.node), asked.options.get("supply", "")

    def is_lost(self, command: Command, caller: int) -> bool:
        """Return True if a request of the node `caller` gets no answer now. Disks need no network."""
        asked = Action.of(command)
        needs_network = asked.agent not in UNFENCING and "msgwait" not in asked.options
        return needs_network and (caller in self.cut_off or asked.options.get("ip") in self.silent)

    def _is_slow(self, asked: Action) -> bool:
        is_switch = asked.agent not in (*UNFENCING, "fence_kdump") and "msgwait" not in asked.options
        is_broken = self.fails or self.lies or asked.options.get("ip") in self.unreachable | self.missing
        return bool(self.hardware.seconds) and asked.action == "off" and is_switch and not is_broken

    def accepts_slow_off(self, command: Command) -> bool:
        """Return True if a command makes a slow device stop a machine that has power."""
        asked = Action.of(command)
        node = self._nodes.get(self.nodeid_of(asked.node))
        return self._is_slow(asked) and node is not None and node.powered

    def ask_to_shut_down(self, nodeid: int) -> None:
        self._nodes[nodeid].leave()

    def begin(self, command: Command) -> tuple[float, str]:
        """Return the seconds that a command takes, and its output if it succeeds without doing anything."""
        _, name, action, options = Action.of(command)
        if self._is_slow(Action.of(command)):
            return self.hardware.seconds, ""
        if "msgwait" not in options or action not in ("off", "reboot"):
            return self.delay, ""
        if self.nodeid_of(name) in self.messages and (action, options.get("method")) != ("reboot", "cycle"):
            return self.delay, ALREADY_OFF
        self.messages.add(self.nodeid_of(name))
        return float(options["msgwait"]), ""

    def switch(self, command: Command, caller: int = 0) -> int:
        """Perform a fence command for the node `caller`, and return its exit status."""
        agent, name, action, options = Action.of(command)
        nodeid = self.nodeid_of(name)
        if nodeid not in self._nodes or self.fails or options.get("ip") in self.unreachable:
            return FAILED
        if action == "monitor":
            return 0
        if options.get("ip") in self.missing:
            return IS_OFF if action == "status" else 0
        if agent == "fence_rcd_serial" and action != "reboot":
            return FAILED
        if action == "status" and nodeid in self.messages:
            return IS_OFF
        if agent == "fence_kdump":
            return 0 if action == "off" and nodeid in self.dumping else FAILED
        if agent in UNFENCING:
            return self.reserve(caller, nodeid, action)
        return self.switch_power(Action.of(command), caller)

    def switch_power(self, asked: Action, caller: int) -> int:
        """Perform a command that has reached a power switch, and return its exit status."""
        _, name, action, _ = asked
        nodeid, supply = self.outlet_of(asked)
        if action == "on" and (nodeid, supply) in self.stopping:
            return FAILED
        node = self._nodes[nodeid]
        off = self._supplies_off.setdefault(nodeid, set())
        if node.powered and len(off) == SUPPLIES:  # an operator has switched the node on
            off.clear()
        if action == "status":
            return IS_OFF if supply in off or not (supply or node.powered) else IS_ON
        self.switched.append((name, action))
        if action in ("off", "reboot") and not self.lies:
            off.update([supply] if supply else [])
            if not supply or len(off) == SUPPLIES:
                node.power_off()
        if action in ("on", "reboot"):
            off.discard(supply)
            node.power_on()
        return 0

    def reserve(self, caller: int, nodeid: int, action: str) -> int:
        """Act as fence_scsi: a node registers only itself, and only a registered node can remove another."""
        if action == "status":
            return IS_ON if nodeid in self.registered else IS_OFF
        if action == "on" and caller == nodeid:
            self.registered.add(nodeid)
        elif action != "off" or (nodeid in self.registered and caller not in self.registered):
            return FAILED
        elif not self.lies:
            self.registered.discard(nodeid)
        return 0
