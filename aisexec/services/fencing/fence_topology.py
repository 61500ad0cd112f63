"""The fence devices of a configuration, and the levels in which they fence each node.

Levels are tried in turn until one succeeds, and a level succeeds if all its devices do. The daemon,
`aisexec -t` and `aisctl node fence-test` all read the topology from cmap keys through this module.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from enum import StrEnum
from itertools import count, takewhile
from typing import Final

from aisexec.icmap import Icmap
from aisexec.services.base.programs import Command
from aisexec.services.fencing import fence_agents
from aisexec.services.fencing.fence_agents import HIDDEN, agent_input, hide_secrets, read_agent, split_options
from aisexec_ipc.structure import NamedTuple

DEVICE_PREFIX: Final = "amf.fence_device."
"""The keys of a `fence_device` section follow this prefix and the section's position."""

DEFAULT_DEVICE: Final = "default"
"""The name of the device that `amf.fence` and the nodes' `fence` keys describe."""

FENCE_TIMEOUT_MS: Final = 60_000
"""The default of `amf.fence_timeout`."""

REQUEST_KEY: Final = "runtime.aisexec.fence_request."
"""This prefix and a node id name the cmap key with the state of an operator's last request to fence it."""

TEST_REQUEST_KEY: Final = "runtime.fence_test"
"""The cmap key that `aisctl node fence-test` changes, so that the daemons test the devices, too."""

UNFENCING_AGENTS_KEY: Final = "runtime.aisexec.unfencing_agents"
"""The cmap key with the fence agents whose metadata asks for unfencing, one on each line."""


class RequestState(StrEnum):
    """The values of REQUEST_KEY. FAILED is followed by a colon and the reason."""

    RUNNING = "running"
    FENCED = "fenced"
    FAILED = "failed"


class Target(NamedTuple):
    """A node that is to be fenced."""

    nodeid: int
    name: str


class Device(NamedTuple):
    """A fence device, with its settings for one node."""

    name: str
    node: str
    argv: tuple[str, ...]
    """The agent, or a custom command with its arguments."""
    options: Mapping[str, str] | None
    """The agent's options for this node, or None for a custom command."""
    timeout: float
    """The seconds that one run may take."""
    has_status: bool = False
    """True if the agent's action `status` tells whether the node is fenced."""
    unfences: bool = False
    """True if the device cuts off storage and not power, and the node has to run `on` for itself."""
    reboots: bool = False
    """True if the node is to be powered on again after it has been fenced."""
    wants_unfencing: bool = False
    """True if the agent's metadata asks for unfencing. Only a running daemon knows that."""

    @property
    def program(self) -> str:
        return self.argv[0]

    @property
    def kind(self) -> str:
        """The agent's name, without a directory."""
        return self.program.rpartition("/")[2]

    @property
    def cuts_power(self) -> bool:
        """False if the node keeps running when this device has fenced it."""
        is_storage = self.unfences or self.kind in fence_agents.UNFENCING | fence_agents.FABRIC
        return not (is_storage or self.wants_unfencing or self.is_heuristic)

    @property
    def reports_power(self) -> bool:
        """True if the device is a power switch with a status."""
        return self.has_status and self.cuts_power

    @property
    def is_heuristic(self) -> bool:
        """True if the device does nothing to the node, and only decides whether its level goes on."""
        return self.kind in fence_agents.HEURISTICS

    @property
    def needs_crash_dump(self) -> bool:
        """True if the device fences only a node whose kernel has crashed."""
        return self.kind in fence_agents.CRASH_DUMP

    @property
    def needs_on_if_interrupted(self) -> bool:
        """True if an unfinished fence can leave off a node that is to be rebooted, and `on` repairs that."""
        return self.reboots and self.kind not in fence_agents.WITHOUT_OFF | fence_agents.POISON_PILL

    @property
    def takes_missing_for_off(self) -> bool:
        """True if the agent is told to report a machine that it cannot find as off."""
        return "missing_as_off" in (self.options or ())

    @property
    def test_action(self) -> str:
        """The action that tests the device and switches nothing. A custom command has none."""
        return "" if self.options is None else "status" if self.has_status else "monitor"

    @property
    def label(self) -> str:
        """The device's name in messages."""
        return self.program if self.name == DEFAULT_DEVICE else f"{self.name} ({self.program})"

    def tries_reset(self, *, is_alone: bool) -> bool:
        """Return True if `reboot` comes first, and `fence_action` is needed only if that fails."""
        can_reset = fence_agents.has_reliable_reset(self.kind, self.options or {})
        return can_reset and self.reboots and self.has_status and is_alone

    def fence_action(self, *, is_alone: bool) -> str:
        """Return the action that fences the node. `is_alone` is False if its level has other devices."""
        # Two power supplies that are rebooted one after the other never leave the node without power.
        is_reboot = self.reboots and not self.has_status and is_alone
        return "reboot" if is_reboot or self.kind in fence_agents.WITHOUT_OFF else "off"

    def command(self, action: str) -> Command:
        """Return the command for an action. A custom command has only the action `off`."""
        if self.options is None:
            assert action == "off"
            return Command((*self.argv, self.node), {}, keeps=False, leased=False)
        stdin = agent_input(self.options, self.node, action)
        has_own_timeout = not fence_agents.INNER_TIMEOUTS.isdisjoint(self.options)
        env = {} if has_own_timeout else fence_agents.WITHOUT_INNER_TIMEOUTS
        return Command(self.argv, env, keeps=False, leased=False, input=stdin)

    def clean_output(self, output: str) -> str:
        """Return a command's output without passwords. Any argument of a custom command may be one."""
        if self.options is not None:
            lines = (line for line in output.splitlines() if not line.endswith(fence_agents.USAGE_HINT))
            return hide_secrets("\n".join(lines), self.options)
        values = (word.partition("=")[2] or word for word in self.argv[1:] if word[0] != "-" or "=" in word)
        for value in sorted(values, key=len, reverse=True):
            output = output.replace(value, HIDDEN)
        return output


Level = tuple[Device, ...]


class Topology:
    """A view of the fence devices in cmap. Each change of cmap, such as a reload, takes effect at once."""

    def __init__(self, values: Icmap) -> None:
        self._values = values
        self._levels: dict[Target, list[Level]] = {}
        self._devices: dict[Target, dict[str, Device]] = {}
        self._revision = values.revision
        """The revision of cmap for which both caches hold. Each lease renewal and health check reads them."""

    def _forget_outdated(self) -> None:
        if self._revision != self._values.revision:
            self._revision = self._values.revision
            self._levels.clear()
            self._devices.clear()

    @property
    def is_configured(self) -> bool:
        """True if there is a fence device for any node."""
        return bool(self._values.text("amf.fence") or self._values.text(f"{DEVICE_PREFIX}0.agent"))

    def agents(self) -> list[str]:
        """Return the programs of all fence agents. A command that cannot be parsed is left out."""
        found = set()
        for key in ("amf.fence", *(prefix + "agent" for prefix in self._device_prefixes())):
            with suppress(ValueError):
                if agent := read_agent(self._values.text(key)):
                    found.add(agent.program)
        return sorted(found)

    def devices(self, target: Target) -> dict[str, Device]:
        """Return the devices that can fence a node, by name. Raise ValueError for open quotes."""
        self._forget_outdated()
        if target not in self._devices:
            self._devices[target] = self._read_devices(target)
        return dict(self._devices[target])

    def _read_devices(self, target: Target) -> dict[str, Device]:
        values = self._values
        found: dict[str, Device] = {}
        if command := values.text("amf.fence"):
            own = self._node_setting(target, "fence")
            device = self._device(DEFAULT_DEVICE, command, target, own, "")
            if own or device.options is None:
                found[device.name] = device
        for prefix in self._device_prefixes():
            lines = list(takewhile(bool, (values.text(f"{prefix}node.{index}") for index in count())))
            nodes = dict(split_node_line(line) for line in lines)
            names = (target.name, str(target.nodeid), self._node_setting(target, "ring0_addr"))
            listed = next((nodes[name] for name in names if name in nodes), None)
            if listed is not None or not lines:
                name = values.text(prefix + "name")
                command = values.text(prefix + "agent")
                found[name] = self._device(name, command, target, listed or "", prefix)
        return found

    def levels(self, target: Target) -> list[Level]:
        """Return a node's levels in the order in which they are tried. Raise ValueError if they are invalid.
        """
        self._forget_outdated()
        if target not in self._levels:
            self._levels[target] = self._read_levels(target)
        return list(self._levels[target])

    def _read_levels(self, target: Target) -> list[Level]:
        devices = self.devices(target)
        written = self.written_levels(target)
        if not written:
            return [tuple(devices.values())] if devices else []
        levels = []
        for names in split_levels(written):
            missing = [name for name in names if name not in devices]
            if not missing:
                levels.append(tuple(devices[name] for name in names))
            elif len(missing) < len(names):
                raise ValueError(f"{missing[0]} is part of a fence level, but cannot fence {target.name}")
        return levels

    def written_levels(self, target: Target) -> str:
        """Return the `fence_levels` setting that applies to a node, or an empty string."""
        return self._node_setting(target, "fence_levels") or self._values.text("amf.fence_levels")

    def _device_prefixes(self) -> Iterator[str]:
        prefixes = (f"{DEVICE_PREFIX}{index}." for index in count())
        return takewhile(lambda prefix: bool(self._values.text(prefix + "agent")), prefixes)

    def _device(self, name: str, command: str, target: Target, own: str, prefix: str) -> Device:
        """Return a device for one node. `prefix` is empty for the default device, which has no section."""
        values = self._values
        timeout_ms = values.number("amf.fence_timeout", FENCE_TIMEOUT_MS)
        timeout = (values.number(prefix + "timeout", timeout_ms) if prefix else timeout_ms) / 1000
        agent = read_agent(command)
        if agent is None:
            return Device(name, target.name, tuple(command.split()), None, timeout)

        def switch(key: str, default: bool) -> bool:
            return {"yes": True, "no": False}.get(values.text(prefix + key) if prefix else "", default)

        kind = agent.program.rpartition("/")[2]
        options = agent.options | split_options(own, kind)
        options.pop("action", None)
        if prefix and options.keys().isdisjoint(("plug", "port", "key")):
            options["plug"] = target.name  # agents such as fence_sbd do not read `nodename`
        if kind == "fence_sbd" and "power_timeout" not in options:
            options.setdefault("disable_timeout", "1")  # or it gives up after 30 s, whatever msgwait is
        if options.get("missing_as_off", "").lower() in ("0", "no", "off", "false"):
            del options["missing_as_off"]  # agents only test whether the option is there
        has_status = switch("status", kind not in fence_agents.WITHOUT_STATUS)
        if kind in fence_agents.POISON_PILL:  # no setting may make a message count as its effect
            has_status = False
            options["method"] = "cycle"
        wants_unfencing = agent.program in values.text(UNFENCING_AGENTS_KEY).splitlines()
        unfences = switch("unfence", kind in fence_agents.UNFENCING or (wants_unfencing and has_status))
        device = Device(name, target.name, (agent.program,), options, timeout, has_status, unfences)
        device = device._replace(wants_unfencing=wants_unfencing)
        # The action `on` would reconnect a node that is still running.
        can_reboot = device.cuts_power and kind not in fence_agents.WITHOUT_REBOOT
        return device._replace(reboots=agent.action == "reboot" and can_reboot)

    def _node_setting(self, target: Target, key: str) -> str:
        """Return a setting from a node's section of the nodelist."""
        values = self._values
        for found in values.keys("nodelist.node."):
            node, _, last = found.rpartition(".")
            if last == key and (
                values.number(f"{node}.nodeid", -1) == target.nodeid
                or values.text(f"{node}.name") == target.name
            ):
                return values.text(found)
        return ""


def split_node_line(line: str) -> tuple[str, str]:
    """Split the value of a `node` key in a `fence_device` section into the node and its options."""
    words = line.split(maxsplit=1)
    node = words[0] if words else ""
    options = words[1] if len(words) > 1 else ""
    return node, options


def split_levels(written: str) -> list[list[str]]:
    """Return the device names of each level in a setting such as `ipmi, pdu_a + pdu_b`."""
    return [[name.strip() for name in level.split("+")] for level in written.split(",")]
