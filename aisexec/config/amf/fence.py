"""Validate the fence devices and each node's levels, so that mistakes show before a node is lost."""

from __future__ import annotations

import re
from collections.abc import Iterator, Set
from typing import Final

from aisexec.config.amf.parameters import read_parameters
from aisexec.config.fence_keys import fence_topology
from aisexec.config.fence_plugs import REMEDY, shared_plugs
from aisexec.config.machine import Machine
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values, nearest
from aisexec.config.secrets import has_password
from aisexec.config.types.secret_names import SECRET_NAME
from aisexec.services.fencing.fence_agents import (
    POISON_PILL,
    read_agent,
    split_options,
    wants_unfencing,
)
from aisexec.services.fencing.fence_topology import (
    DEFAULT_DEVICE,
    Device,
    Target,
    Topology,
    split_levels,
    split_node_line,
)

GIVEN: Final = {"action", "nodename"}
"""Options that the daemon always passes to a fence agent."""

DEVICES_MAX: Final = 256
"""The most `fence_device` sections."""

SHORTEST_FENCE_MS: Final = 1000
"""No fence agent starts, logs in and switches a node off in less time."""

UNKNOWN_DISKS: Final = "SBD_DEVICE"
"""What an import writes for sbd's disks if it cannot find them. Fencing fails with it."""

_WITH_OPTIONS: Final = ("fence", "agent", "node")
_NAME: Final = re.compile(r"[A-Za-z0-9_.-]+")
_ACTION: Final = re.compile(r"""<action\b[^>]*\bname=["']([\w-]+)["']""")


def check_fence(root: Values, machine: Machine, problems: Problems, exempt: Set[int] = frozenset()) -> None:
    """Check the fence settings. Missing programs only give warnings, as other nodes may have them.

    The nodes in `exempt` need no fence device.
    """
    amf = root.one("amf")
    with_options = [node for node in root.one("nodelist").all("node") if node.value("fence")]
    if with_options and not amf.value("fence"):
        text = "the nodes' fence lines have no effect, because section amf has no key 'fence'"
        problems.warning(with_options[0].where_of("fence"), text, "write 'fence: AGENT' in section amf")
    if len(amf.all("fence_device")) > DEVICES_MAX:
        problems.error(amf.where, f"there are more than {DEVICES_MAX} fence devices", "remove some")
    elif amf.value("fence") or amf.all("fence_device") or amf.given("fence_levels"):
        _FenceCheck(root, machine, problems, exempt).run()


class _FenceCheck:
    def __init__(self, root: Values, machine: Machine, problems: Problems, exempt: Set[int]) -> None:
        self._root = root
        self._exempt = exempt
        self._amf = root.one("amf")
        self._nodes = root.one("nodelist").all("node")
        self._machine = machine
        self._problems = problems
        self._sections: dict[str, Values] = {}
        self._metadata: dict[str, str] = {}
        """The metadata of each program, which is empty if it is unknown."""
        self._dump_senders: dict[str, str] = {}
        """The node for which fence_kdump accepts a message from each `nodename`."""

    def run(self) -> None:
        amf = self._amf
        problems = self._problems
        errors = len(problems.errors)
        if command := amf.value("fence"):
            self._sections[DEFAULT_DEVICE] = amf
            self._check_command(command, amf.where_of("fence"), "fence")
        for section in amf.all("fence_device"):
            self._check_section(section)
        for section in (amf, *self._nodes):
            self._check_level_names(section)
        if amf.given("fence_delay") and (delay := amf.value("fence_delay")) < SHORTEST_FENCE_MS:
            text = f"fence_delay of {delay} ms is too short for any fence: two nodes would fence each other"
            write = f"write '{delay or 5}s'; a number without a unit is in milliseconds"
            problems.warning(amf.where_of("fence_delay"), text, write)
        keys = (section.value(key) for section in amf.all("fence_device") for key in ("name", "agent"))
        if len(problems.errors) > errors or None in keys:  # the schema has reported a missing key
            return
        topology, targets = fence_topology(self._root)
        for node, target in zip(self._nodes, targets, strict=True):
            self._check_node(topology, node, target)
        for shared in shared_plugs(self._root):  # no error, because release 1.5.0 ran with such a file
            section = self._sections[shared.device.name]
            problems.objection(section.where_of("fence" if section is amf else "agent"), shared.text, REMEDY)
        sections = (amf, *amf.all("fence_device"), *self._nodes)
        texts = (item.text for one in sections for item in one.items if item.key in _WITH_OPTIONS)
        if any(map(has_password, texts)) and self._machine.is_public(amf.where.file):
            write = f"run 'chmod 600 {amf.where.file}', or use password_script"
            problems.warning(amf.where, "all users can read this file, and it has a fence password", write)

    def _check_command(self, command: str, where: Where, key: str) -> None:
        program = command.split()[0]
        try:
            is_agent = read_agent(command) is not None
        except ValueError as error:
            self._problems.error(where, f"{key}: {error}", "close the quotes")
            return
        if program in self._metadata:
            return
        self._metadata[program] = ""
        if problem := self._machine.command_problem(program):
            self._problems.objection(where, f"{key}: {problem}", "install it, or lost nodes cannot be fenced")
        elif is_agent:
            try:
                self._metadata[program] = self._machine.describe_agent(program)
            except ValueError as error:
                text = f"cannot read the metadata of {program}: {error}"
                self._problems.warning(where, text, f"run '{program} -o metadata' to see why")

    def _check_section(self, section: Values) -> None:
        error = self._problems.error
        name = section.value("name")
        command = section.value("agent")
        if name is None or command is None:  # the schema has reported that
            return
        if not _NAME.fullmatch(name):
            write = "use letters, digits, '_', '-' and '.'"
            error(section.where_of("name"), f"{name!r} is not a valid name for a fence device", write)
        elif name == DEFAULT_DEVICE or name in self._sections:
            error(section.where_of("name"), f"the fence device name {name!r} is taken", "choose another one")
        self._sections[name] = section
        if not command:
            error(section.where_of("agent"), f"fence device {name} has no agent", "write 'agent: fence_...'")
            return
        self._check_command(command, section.where_of("agent"), "agent")
        is_agent = command.split()[0].rpartition("/")[2].startswith("fence_")
        known = {str(node.value(key)) for node in self._nodes for key in ("name", "nodeid", "ring0_addr")}
        seen = set()
        for item in (item for item in section.items if item.key == "node"):
            node, options = split_node_line(item.text)
            if not node or "=" in node or node in seen:
                write = "write 'node: NAME OPTIONS' once for each node"
                error(item.where, f"fence device {name}: the node's name is missing or repeated", write)
            elif node not in known:
                self._problems.warning(
                    item.where, f"there is no node {node}", "write a name from the nodelist"
                )
            if options and not is_agent:
                error(
                    item.where, f"fence device {name} is no fence agent and takes no options", "remove them"
                )
            seen.add(node)
        if not is_agent and "yes" in (section.value("status"), section.value("unfence")):
            error(section.where, f"fence device {name}: status and unfence need a fence agent", "remove them")

    def _check_level_names(self, section: Values) -> None:
        written = section.value("fence_levels")
        if not written:
            return
        names = (name for level in split_levels(written) for name in level)
        for name in names:
            if name not in self._sections:
                near = nearest(name, list(self._sections))
                write = f"did you mean {near!r}?" if near else "write levels as in 'ipmi, pdu_a + pdu_b'"
                text = f"fence_levels: there is no fence device {name!r}"
                self._problems.error(section.where_of("fence_levels"), text, write)

    def _check_node(self, topology: Topology, node: Values, target: Target) -> None:
        problems = self._problems
        name = target.name
        try:
            devices = topology.devices(target)
        except ValueError as error:
            text = f"the fence options of node {name} cannot be parsed: {error}"
            problems.warning(node.where_of("fence"), text, "close the quotes")
            return
        try:
            levels = topology.levels(target)
        except ValueError as error:
            write = "add the node to that device, or give the node its own fence_levels"
            problems.error(node.where, str(error), write)
            return
        if not devices and target.nodeid in self._exempt:
            return
        if len(devices) > 1 and not topology.written_levels(target):
            both = " + ".join(devices)
            either = ", ".join(devices)
            write = f"write 'fence_levels: {both}' if all must succeed, or '{either}' to try them in turn"
            problems.error(node.where, f"node {name} has several fence devices, but no fence_levels", write)
        elif not levels and list(self._sections) == [DEFAULT_DEVICE]:
            text = (
                f"node {name} has no fence options, so {self._amf.value('fence').split()[0]} cannot fence it"
            )
            problems.warning(node.where, text, "write 'fence: ip=ADDRESS' or 'fence: plug=NAME' here")
        elif not levels:
            write = f"add 'node: {name} OPTIONS' to a fence device that is in its fence_levels"
            problems.warning(node.where, f"no fence device can fence node {name}", write)
        elif all(one.program.endswith("fence_kdump") for level in levels for one in level):
            text = f"fence_kdump fences node {name} only after a kernel crash"
            problems.warning(node.where, text, "add a level with a power switch")
        is_pair = self._root.one("quorum").value("two_node") and len(self._nodes) == 2
        if is_pair and not all(any(one.cuts_power for one in level) for level in levels):
            text = f"with two_node, a fence level that cuts no power never lets node {name} be taken over"
            write = (
                "add a power switch to the level, or a third vote; otherwise run 'aisctl node confirm-off'"
            )
            problems.warning(node.where, text, write)
        for device in {one.name: one for level in levels for one in level}.values():
            section = self._sections[device.name]
            where = node.where_of("fence") if section is self._amf else section.where_of("agent")
            sender = (device.options or {}).get("nodename") if device.needs_crash_dump else None
            if sender and (other := self._dump_senders.setdefault(sender, name)) != name:
                text = f"{device.label} has the same nodename for {other} and {name}"
                write = "give each node its own, or the crash of one counts as the fence of the other"
                problems.warning(where, text, write)
            if device.kind in POISON_PILL and section is not self._amf and section.value("status") == "yes":
                text = f"{device.label} ignores 'status: yes' (node {name})"
                problems.warning(where, text, "remove it; the status shows only that a message is written")
            if (device.options or {}).get("devices") == UNKNOWN_DISKS:
                write = f"replace {UNKNOWN_DISKS} with sbd's disks, separated by commas"
                problems.objection(where, f"{device.label} has no disks (node {name})", write)
            if device.unfences and not device.has_status:
                problems.error(where, f"{device.label} needs its status for unfencing", "remove 'status: no'")
            is_declined = section is not self._amf and section.value("unfence") == "no"
            if wants_unfencing(self._metadata[device.program]) and (is_declined or not device.has_status):
                text = f"{device.label} protects nothing without unfencing (node {name})"
                problems.warning(where, text, "remove 'unfence: no' and 'status: no'")
            for what, write in _mistakes(device, self._metadata[device.program], _written(section, target)):
                problems.warning(where, f"{device.label} {what} (node {name})", write)


def _written(section: Values, target: Target) -> bool:
    """Return True if the file itself gives a device the option `plug` for a node."""
    if section.path == "amf":
        return True
    lines = (split_node_line(line) for line in section.value("node") or ())
    own = [options for node, options in lines if node in (target.name, str(target.nodeid))]
    return any("plug" in split_options(line) for line in (section.value("agent"), *own))


def _mistakes(device: Device, metadata: str, is_plug_written: bool) -> Iterator[tuple[str, str]]:
    """Yield (problem, fix) for each mistake in a device's settings for one node."""
    options = device.options or {}
    described = read_parameters(metadata)
    has_secret = any(map(SECRET_NAME.fullmatch, options))
    for name in options if described else ():
        if name in described or (name == "plug" and not is_plug_written) or name == "disable_timeout":
            continue
        if has_secret and not nearest(name, list(described)):  # it may be the rest of a password
            yield "has an unknown option", f"quote values that contain spaces, and see {device.program} -h"
        else:
            yield f"has no option {name!r}", f"see {device.program} -h"
    for name, parameter in described.items():
        is_given = {name, parameter.formerly} & (options.keys() | GIVEN)
        if parameter.required and not is_given and not device.program.endswith("fence_scsi"):
            yield f"needs option {name!r}", f"write '{name}=...'"
    if device.program.endswith("fence_mpath") and options.get("plug") == device.node:
        yield "needs the node's reservation key", "write 'plug=KEY' with the key from its multipath.conf"
    for name in ("delay", "timeout", "power_timeout", "power_wait"):
        value = options.get(name, "")
        if value.isascii() and value.isdigit() and float(value) >= device.timeout:
            yield (
                f"is killed after {device.timeout:g} s, before its {name} is over",
                "raise the fence timeout",
            )
    actions = set(_ACTION.findall(metadata))
    if actions and device.has_status and "status" not in actions:
        yield "has no action 'status'", "write 'status: no' in a fence_device section"
    if "reboot" in actions and "off" not in actions and device.fence_action(is_alone=True) == "off":
        yield "has no action 'off'", "write 'action=reboot' and 'status: no', and give it a level of its own"
    if device.takes_missing_for_off:
        yield "counts a machine that it cannot find as fenced", "remove missing_as_off unless you need it"
