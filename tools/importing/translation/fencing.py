"""Convert fence devices, the fencing topology and watchdog fencing to sections of corosync.conf."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from aisexec.config.amf.fence import DEVICES_MAX, SHORTEST_FENCE_MS, UNKNOWN_DISKS
from aisexec.config.amf.protection import manual_failovers
from aisexec.config.fence_plugs import shared_plugs
from aisexec.config.limits import LINE_LENGTH_MAX
from aisexec.config.problems import Problems
from aisexec.config.types.failover_time import RESET_FACTOR
from aisexec.config.types.secret_names import SECRET_NAME
from aisexec.services.fencing.fence_agents import (
    FABRIC,
    HEURISTICS,
    UNFENCING,
    WITHOUT_STATUS,
    cycles,
    has_reliable_reset,
)
from aisexec.services.fencing.fence_topology import DEFAULT_DEVICE
from aisexec_tools.importing.accounting import Element, Outcome
from aisexec_tools.importing.assumed import Assumed
from aisexec_tools.importing.translation import glue, values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.draft import ANY_NODES, build, comment, describe_loss
from aisexec_tools.importing.translation.resources import META, Kind, Resource
from aisexec_tools.importing.translation.settings import Option, Settings, claim, parsed, refuse_all
from aisexec_tools.importing.translation.steps import OPERATION_KEYS, Primitive, operation_settings

ONE_MACHINE: Final = re.compile(r"fence_(ipmi|ilo|idrac|drac|imm|redfish|amt|irmc|rsa|rsb|alom|rcd_serial).*")
"""Matches the agents that switch the machine at their address, whichever node they are asked to fence."""

_DELAY: Final = (
    "fence_delay applies only with two_node, where the node with fewer services waits for all of it"
)
_NOT_RUN: Final = Option((), Outcome.IRRELEVANT, "aisexec chooses how it tests a fence device")

PARAMETERS: Final[Mapping[str, Option]] = {
    "pcmk_off_action": Option(("off",), Outcome.NOT_CONVERTED, "aisexec always fences with action=off"),
    "pcmk_on_action": Option(("on",), Outcome.NOT_CONVERTED, "aisexec always uses action=on"),
    "pcmk_status_action": Option(("status",), Outcome.NOT_CONVERTED, "aisexec always uses action=status"),
    "pcmk_action_limit": Option((), Outcome.DIFFERENT, "aisexec does not limit the actions of a device"),
    **{
        f"pcmk_{action}_retries": Option((), Outcome.DIFFERENT, "fencing is retried until it succeeds")
        for action in ("off", "reboot", "on", "status")
    },
    **{
        f"pcmk_{action}_{what}": _NOT_RUN
        for action in ("monitor", "list")
        for what in ("action", "timeout", "retries")
    },
}
TIMEOUTS: Final = ("pcmk_off_timeout", "pcmk_reboot_timeout", "pcmk_on_timeout", "pcmk_status_timeout")

DEFAULT_TIMEOUT_MS: Final = 60_000
"""The default of both `stonith-timeout` and `fence_timeout`."""

WATCHDOG_TIMEOUTS: Final = (2, 6, 120)
"""The lowest, the default and the highest `watchdog_timeout`, in seconds."""

Levels = list[list[str]]


@dataclass(slots=True)
class Device:
    """A `fence_device` section."""

    name: str
    agent: str
    options: dict[str, str]
    nodes: dict[str, dict[str, str]]
    """The options for each node that the device can fence. Without any, it can fence all nodes."""
    timeout: int
    unfences: bool

    @property
    def cuts_power(self) -> bool:
        return not self.unfences and self.agent not in UNFENCING | FABRIC | HEURISTICS

    def lines(self, *, hides_secrets: bool) -> Iterator[str]:
        def words(first: str, options: Mapping[str, str]) -> str:
            hidden = {name: "..." for name in options if hides_secrets and SECRET_NAME.fullmatch(name)}
            return " ".join([first, *values.assignments({**options, **hidden})])

        yield f"name: {self.name}"
        yield f"agent: {words(self.agent, self.options)}"
        yield from (f"node: {words(node, options)}" for node, options in self.nodes.items())
        if self.timeout:
            yield f"timeout: {values.duration(self.timeout)}"
        if self.unfences:
            yield "unfence: yes"


class Fencing:
    """The fence settings of a CIB. If any is lost, no service and no other setting is safe to use."""

    def __init__(self, cluster: Cluster, resources: Sequence[Resource]) -> None:
        self._cluster = cluster
        self._devices: dict[str, Device] = {}
        self._sources: dict[str, Element] = {}
        """The primitive of each device."""
        self._levels: dict[str, Levels] = {}
        self._blocks_failed_stops = False
        self.watchdog_timeout = 0
        """The seconds of `watchdog_timeout`, or 0 without self-fencing."""
        properties = cluster.properties
        self._timeout = properties.parsed("stonith-timeout", values.milliseconds, 0)
        self._reboots = properties.parsed("stonith-action", _REBOOTS.get, otherwise=True)
        self._delays = [self._delay(properties, "priority-fencing-delay")]
        devices = [one for one in resources if one.kind is Kind.FENCE_DEVICE]
        if cluster.has_fencing:
            self._read_devices(devices)
        else:
            properties.ignore(["stonith-watchdog-timeout"], "fencing is disabled")
            inputs = (one for resource in devices for one in resource.inputs)
            for element in (*cluster.sections("fencing-topology"), *inputs):
                refuse_all(element, "fencing is disabled (stonith-enabled=false), so it is left out")
        self._read_stop_policies()
        self._check_dlm(resources)
        # An input without nodes may still name them in its devices.
        named = list(dict.fromkeys(node for one in self._devices.values() for node in one.nodes))
        nodes = list(cluster.nodes) or (named if len(named) > 1 else ANY_NODES)
        sections, by_node = self._sections(hides_secrets=False)
        self.assumed = Assumed.of("".join(f"{line}\n" for line in sections), nodes, by_node)
        for shared in shared_plugs(self.assumed.root):
            self._sources[shared.device.name].refuse(f"{shared.text}; use pcmk_host_map or one device each")
        if self.assumed.quorum.two_node and not self.assumed.cuts_power:
            self._sources[next(name for name, one in self._devices.items() if not one.cuts_power)].differ(
                "with two_node, a fence level that cuts no power never lets a node be taken over; add a power"
                " switch to the level, or a third vote; otherwise run 'aisctl node confirm-off'"
            )

    def report_manual_failovers(self, amf: str) -> None:
        """Record a difference for each service of this amf.conf whose disk only an operator can move."""
        root, nodes = self.assumed
        found = manual_failovers(root, self.assumed.quorum, build(amf, nodes, Problems()))
        names = {group.label for group in found if len(nodes) > 1}
        for block in self._cluster.draft.blocks:
            if block.word == "service" and block.name in names:
                block.source.differ(
                    "it fails over only after confirm-off, because no fence or watchdog protects its disk"
                )

    def _read_devices(self, resources: Sequence[Resource]) -> None:
        cluster = self._cluster
        for resource in resources:
            cluster.draft.inputs += resource.inputs
            for primitive in resource.primitives:
                self._read_device(primitive)
        cluster.draft.inputs += cluster.sections("fencing-topology")
        self._read_topology()
        self._read_watchdog()
        if self.watchdog_timeout:
            return
        if not resources:
            cluster.root.differ(
                "fencing is enabled but there is no fence device, so Pacemaker starts nothing;"
                " aisexec starts the services without fencing"
            )
        elif lacking := [node for node in cluster.nodes if not self._able(node)]:
            resources[0].element.differ(f"no device can fence {' '.join(lacking)}; add one")

    def _read_watchdog(self) -> None:
        properties, name = self._cluster.properties, "stonith-watchdog-timeout"
        wait = properties.parsed(name, lambda text: values.milliseconds(text.removeprefix("-")), 0)
        if not wait:
            return
        if any(one.agent == "fence_sbd" for one in self._devices.values()):
            properties.differ(name, "sbd keeps the watchdog, and a failover always waits for fence_sbd")
        elif self._devices and len(self._cluster.nodes) == 2:
            properties.differ(
                name, "a failover always waits for a fence device; with a quorum device, add self_fence"
            )
        else:
            lowest, usual, highest = WATCHDOG_TIMEOUTS
            # A negative value stands for a time that only sbd's own configuration has.
            seconds = usual if properties.peek(name).startswith("-") else wait // 1000 // RESET_FACTOR
            self.watchdog_timeout = max(lowest, min(highest, seconds))
            properties.differ(
                name,
                "self_fence replaces sbd, so disable sbd and check watchdog_device; it needs three nodes or a"
                " quorum device",
            )

    def _read_stop_policies(self) -> None:
        stops, has_fencing = self._cluster.stop_policies, self._cluster.has_fencing
        usual = "fence" if has_fencing else "block"
        policies = [one.take("on-fail", usual).lower() for one in stops]
        self._blocks_failed_stops = has_fencing and set(policies) == {"block"}
        for settings, policy in zip(stops, policies, strict=True):
            if self._blocks_failed_stops:
                settings.differ("on-fail", "'fence_failed_stop: no' applies to all, and the stop is retried")
            elif policy != usual and has_fencing:
                settings.refuse("on-fail", "a failed stop fences the node, unless every stop says block")
            elif policy != usual:
                settings.refuse("on-fail", "without fencing, a failed stop is retried")

    def _check_dlm(self, resources: Sequence[Resource]) -> None:
        """Refuse DLM where the daemon would. The draft's own check does not see corosync.conf."""
        found = [(resource, one) for resource in resources for one in resource.primitives if one.is_dlm]
        nodes = list(self._cluster.nodes) or [""]  # An unknown node has the devices that fence all nodes.
        for resource, primitive in found:
            if len(found) > 1 or resource.is_promotable:
                primitive.element.refuse("DLM must be in one service, and not in one with replicas")
            elif not all(map(self._is_powered_off, nodes)):
                primitive.element.refuse("DLM needs a power switch in every fence level of every node")

    def _is_powered_off(self, node: str) -> bool:
        levels = self._levels.get(node) or [[name] for name in self._able(node)]
        return bool(levels) and all(any(self._devices[name].cuts_power for name in one) for one in levels)

    def _able(self, node: str) -> list[str]:
        return [name for name, one in self._devices.items() if not one.nodes or node in one.nodes]

    def _delay(self, settings: Settings, name: str) -> int:
        """Return a delay, or the longest in a list such as `alpha:0s;beta:10s`."""

        def longest(text: str) -> int | None:
            found = [
                values.milliseconds(one.rpartition(":")[2]) for one in re.split(r"[;\s]+", text.strip("; "))
            ]
            return None if None in found else max(one or 0 for one in found)

        if delay := settings.parsed(name, longest, 0):
            settings.differ(
                name, _DELAY if delay >= SHORTEST_FENCE_MS else "it is too short; fence_delay is 5s"
            )
        return delay

    def _read_device(self, primitive: Primitive) -> None:
        given, meta, element = primitive.parameters, primitive.meta, primitive.element
        given.judge(PARAMETERS)
        meta.ignore((*META, "resource-stickiness", "critical", "interleave"), "a fence device is not placed")
        if meta.parsed("target-role", values.role, "started") == "stopped":
            meta.refuse("target-role", "a fence device cannot be disabled; remove it or enable it")
        for operation in primitive.operations:
            operation_settings(operation, self._cluster).ignore(
                OPERATION_KEYS, "a fence device is not started"
            )
            if operation.get("name") == "monitor":
                operation.differ("aisexec tests every fence device once a minute, with action=status")
            elif operation.get("name") not in ("start", "stop"):
                operation.differ("a fence device has no such operation; its parameters set the timeouts")
        self._delays += [self._delay(given, name) for name in ("pcmk_delay_max", "pcmk_delay_base", "delay")]
        reboots = self._reboots
        for name in ("action", "pcmk_reboot_action"):
            reboots = given.parsed(name, _REBOOTS.get, reboots) and self._reboots
        unfences = any(one.peek("provides") == "unfencing" for one in (meta, given))
        for one in (meta, given):
            one.parsed("provides", {"unfencing": True}.get, otherwise=False)
        own = ("action", "delay", "provides")
        plugin = glue.replace_plugin(primitive)
        agent, options, hosts = plugin or (
            primitive.type,
            given.assignable([name for name in given if not name.startswith("pcmk_") and name not in own]),
            (),
        )
        timeouts = {name: given.parsed(name, values.milliseconds, 0) for name in TIMEOUTS}
        # The timeout of an action that does not fence must not shorten the one for fencing.
        has_own = timeouts["pcmk_off_timeout"] or timeouts["pcmk_reboot_timeout"]
        usual = 0 if has_own else self._timeout or DEFAULT_TIMEOUT_MS
        timeout = max(timeouts.values())
        for name in (name for name, one in timeouts.items() if 0 < one < max(timeout, usual)):
            given.differ(name, "all actions of a device share the longest timeout")
        targets = self._targets(primitive, agent, hosts)
        if agent == "fence_sbd":
            self._complete_sbd(primitive, options, max(timeout, usual))
        is_command = plugin is not None and agent == glue.STONITH
        if is_command:
            agent += f" -t {primitive.type} -T {'reset' if reboots else 'off'}"
        elif reboots and not unfences:
            options["action"] = "reboot"
            if cycles(agent, options) and not (agent in WITHOUT_STATUS or has_reliable_reset(agent, options)):
                element.differ("method=cycle is not followed: the node is powered off and then on")
        device = Device(primitive.name, agent, options, targets, timeout if timeout > usual else 0, unfences)
        if not plugin and not re.fullmatch(r"fence_(?!legacy$|watchdog$)\w+", agent, re.ASCII):
            element.refuse("the import knows no replacement; choose an agent of fence-agents")
        elif is_command and (unfences or any(targets.values())):
            element.refuse("the plugin gets only the node's name, so it cannot map names or unfence")
        elif not re.fullmatch(r"[\w.-]+", device.name, re.ASCII) or device.name == DEFAULT_DEVICE:
            element.refuse("this is not a valid name for a fence device")
        elif not all(map(_fits, device.lines(hides_secrets=False))):
            element.refuse(f"a line of corosync.conf cannot have braces or more than {LINE_LENGTH_MAX} bytes")
        elif len(self._devices) == DEVICES_MAX:
            element.refuse(f"there are more than {DEVICES_MAX} fence devices")
        else:
            self._devices[device.name], self._sources[device.name] = device, element

    def _complete_sbd(self, primitive: Primitive, options: dict[str, str], timeout: int) -> None:
        """Add what fence_sbd gets from Pacemaker's environment, or the plugin from sbd's configuration."""
        primitive.element.differ("keep sbd running on all nodes, with SBD_PACEMAKER=no")
        if primitive.type != "fence_sbd":
            # The plugin waits as long as it may. The agent would give up after 30 s, even within msgwait.
            options["power_timeout"] = str(max(1, timeout // 1000))
        if "devices" in options:
            return
        options["devices"] = glue.sbd_devices() or UNKNOWN_DISKS
        if options["devices"] != UNKNOWN_DISKS:
            primitive.element.differ("the disks are those of sbd's configuration on this machine")
        else:
            # No service is commented out: fencing fails until then, so none can run twice.
            self._cluster.root.refuse(
                f"the input does not name sbd's disks; replace {UNKNOWN_DISKS} in the fence settings with"
                " them, or import on a cluster node; until then nothing fails over"
            )

    def _targets(self, primitive: Primitive, agent: str, hosts: Sequence[str]) -> dict[str, dict[str, str]]:
        """Return the options for each node. `hosts` are the nodes that a plugin itself would list."""
        given = primitive.parameters
        argument = given.take("pcmk_host_argument", "plug")
        listed = re.findall(r"[^\s,;]+", given.take("pcmk_host_list"))
        entries = [
            re.split("[:=]", one, maxsplit=1) for one in re.findall(r"[^\s;]+", given.take("pcmk_host_map"))
        ]
        plugs = {entry[0]: entry[-1] for entry in entries}
        if any(len(entry) != 2 or "\\" in entry[1] or ":" in entry[1].partition(",")[2] for entry in entries):
            given.refuse("pcmk_host_map", "write it as NODE:PLUG;NODE:PLUG")
        if given.take("pcmk_host_check", "static-list") != "static-list" and (listed or plugs):
            given.differ("pcmk_host_check", "the device fences exactly the listed nodes")
        is_fixed = "plug" in given or "port" in given
        if not listed and not plugs:
            by_lower_case = {node.lower(): node for node in self._cluster.nodes}
            if hosts:
                listed = [by_lower_case.get(one.lower(), one) for one in hosts]
            elif (fixed := given.peek("plug") or given.peek("port")) in self._cluster.nodes:
                listed = [fixed]
                primitive.element.differ(f"the device fences only {fixed}, which is the name of its plug")
            elif is_fixed or argument not in ("plug", "port") or ONE_MACHINE.fullmatch(agent):
                primitive.element.refuse("the input does not say which node it fences; set pcmk_host_list")
            else:
                primitive.element.differ("aisexec does not ask the device for its nodes, and uses it for all")
        found: dict[str, dict[str, str]] = {}
        for node in dict.fromkeys((*listed, *plugs)):
            plug = plugs.get(node, node)
            if not values.NAME.fullmatch(node) or not values.is_assignable(argument, plug):
                primitive.element.refuse("a node name or plug is not valid")
            elif argument in ("plug", "port"):
                found[node] = {"plug": plug} if node in plugs and not is_fixed else {}
            else:
                found[node] = {} if argument == "none" or argument in given else {argument: plug}
        return found

    def _read_topology(self) -> None:
        by_node: dict[str, dict[int, list[str]]] = {}
        for level in self._cluster.children("fencing-topology", "fencing-level"):
            claim(level)
            index = parsed(level, "index", values.count, 0)
            devices = [name.strip() for name in level.take("devices").split(",")]
            for node in self._level_targets(level):
                if not set(devices) <= set(self._able(node)):
                    level.refuse(f"one of its devices is not converted, or cannot fence {node}")
                elif by_node.setdefault(node, {}).setdefault(index, devices) is not devices:
                    level.refuse(f"{node} has another level with this index")
        if by_node:
            for node in dict.fromkeys((*self._cluster.nodes, *by_node)):
                levels = [devices for _, devices in sorted(by_node.get(node, {}).items())]
                self._levels[node] = levels or [[name] for name in self._able(node)]
        for levels in self._levels.values() or [[[name] for name in self._devices]]:
            if not _fits(_levels_line(levels)):
                self._cluster.root.refuse("the fence levels do not fit on one line of corosync.conf")
                self._cluster.draft.inputs.append(self._cluster.root)

    def _level_targets(self, level: Element) -> list[str]:
        nodes = self._cluster.nodes
        found = []
        if "target-attribute" in level.attributes:
            name, value = level.take("target-attribute"), level.take("target-value")
            found = [
                node
                for node, attributes in nodes.items()
                if name in attributes and attributes.peek(name) == value
            ]
        elif "target-pattern" in level.attributes:
            pattern = values.pattern(level.take("target-pattern"))
            found = [node for node in nodes if pattern and pattern.search(node)]
        elif values.NAME.fullmatch(level.get("target")):
            found = [level.take("target")]
        if not found:
            level.refuse("it applies to no known node")
        return found

    def text(self, *, hides_secrets: bool = False) -> str:
        """Return the sections for corosync.conf, or "" if there is no device and no watchdog.

        They are commented out whenever all services are. A device without its refused setting may switch off
        the wrong machine, and the rest of a level may leave a node running.
        """
        lines, by_node = self._sections(hides_secrets=hides_secrets)
        if by_node:
            lines.append("nodelist {")
            for node, line in by_node.items():
                lines += ["    node {", f"        name: {node}", f"        {line}", "    }"]
            lines.append("}")
        if lines and (loss := self._cluster.draft.common_loss):
            lines = [*comment(f"NOT CONVERTED: {describe_loss(loss)}"), *(f"# {line}" for line in lines)]
        return "".join(f"{line}\n" for line in lines)

    def _sections(self, *, hides_secrets: bool) -> tuple[list[str], dict[str, str]]:
        """Return the lines of the sections other than `nodelist`, and the nodes' own lines."""
        if not self._devices and not self.watchdog_timeout:
            return [], {}
        lines = ["amf {"]
        if self.watchdog_timeout:
            watchdog = ("watchdog_device: /dev/watchdog", f"watchdog_timeout: {self.watchdog_timeout}")
            lines = ["resources {", *(f"    {line}" for line in watchdog), "}", *lines, "    self_fence: yes"]
        if self._blocks_failed_stops:
            lines.append("    fence_failed_stop: no")
        if self._timeout:
            lines.append(f"    fence_timeout: {values.duration(self._timeout)}")
        if max(self._delays) >= SHORTEST_FENCE_MS:
            lines.append(f"    fence_delay: {values.duration(max(self._delays))}")
        by_node = {node: _levels_line(levels) for node, levels in self._levels.items() if levels}
        if len(set(by_node.values())) == 1:
            lines.append(f"    {by_node.popitem()[1]}")
            by_node.clear()
        elif not by_node and len(self._devices) > 1:
            lines.append(f"    {_levels_line([[name] for name in self._devices])}")
        for device in self._devices.values():
            inner = device.lines(hides_secrets=hides_secrets)
            lines += ["    fence_device {", *(f"        {line}" for line in inner), "    }"]
        return [*lines, "}"], by_node


_REBOOTS: Final = {"reboot": True, "off": False, "poweroff": False}


def _levels_line(levels: Levels) -> str:
    return f"fence_levels: {', '.join(' + '.join(level) for level in levels)}"


def _fits(line: str) -> bool:
    """Return True if corosync.conf can hold the line. A brace anywhere opens or closes a section."""
    return len(line.encode()) + 8 <= LINE_LENGTH_MAX and not re.search("[{}]", line)
