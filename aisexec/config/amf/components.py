"""Turn each step of a service into AMF components with start, stop and check commands."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Final

from aisexec.config.amf.agent_options import action_timeouts, meta_variables
from aisexec.config.amf.building import Builder
from aisexec.config.amf.check_options import with_check_options
from aisexec.config.amf.commands import argv
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.identity import identity
from aisexec.config.amf.standby import REPLICAS
from aisexec.config.amf.steps import STOP_COMMAND, Step
from aisexec.config.amf.url_checks import check_argv
from aisexec.config.types.cluster import (
    DEFAULT_TIMES,
    OCF_ROOT,
    Check,
    Component,
    Kind,
    Recovery,
    Times,
    mounted_check,
)
from aisexec.config.types.wrappers import KILL_UNIT

MOUNT_TIMES: Final = Times(instantiate=300.0)
"""A mount gets a long start timeout, because it may have to replay the file system's journal."""

_AGENT: Final = re.compile(r"ocf::?([\w.-]+):([\w.-]+)")
_PARAMETER: Final = re.compile(r"[A-Za-z_][\w.-]*")

CHECK_PERIOD: Final = 10.0
"""Default for `every`: seconds between two checks."""


def components_of(step: Step, builder: Builder) -> list[Component]:
    """Return the step's component, or one per virtual IP for `address`. Return [] if the step is invalid."""
    if step.item.key == "address":
        return [with_check_options(one, step.lines, builder) for one in _addresses(step, builder)]
    made = _MAKERS[step.item.key](step, builder)
    return [with_check_options(made, step.lines, builder)] if made is not None else []


def name_of(step: Step) -> str:
    """Return a short display name for a step, such as the name of its program, agent or unit."""
    if step.item.key == "run":
        word = step.item.value.partition(" ")[0].rpartition("/")[2]
    elif step.item.key == "agent":
        word = step.item.value.partition(" ")[0].rpartition(":")[2]
    else:
        word = _bare(step.item.value).removesuffix(".service") if step.item.key == "unit" else step.item.key
    return re.sub(r"[^\w.@:-]+", "-", word).strip("-") or step.item.key


def _program(step: Step, builder: Builder) -> Component | None:
    command = argv(step.item, builder.problems)
    if not command:
        return None
    return Component(
        "program",
        Kind.PROGRAM,
        instantiate=command,
        terminate=_command(step, STOP_COMMAND, builder),
        prepare=_command(step, "prepare", builder),
        check=_check(step, builder),
        times=_times(step, builder),
        **identity(step, builder),
    )


def _systemd(step: Step, builder: Builder) -> Component | None:
    name = _bare(step.item.value)
    if not name or " " in name:
        what = f"unit: {name!r} is not a valid unit name" if name else "unit is empty"
        builder.problems.error(step.item.where, what, "write a systemd unit, as in unit = nginx.service")
        return None
    alive = Check("active", ("systemctl", "is-active", "--quiet", name), _period(step, builder))
    return Component(
        "unit",
        Kind.COMMANDS,
        instantiate=("systemctl", "start", name),
        terminate=("systemctl", "stop", name),
        cleanup=(*KILL_UNIT, name),
        check=_check(step, builder, alive),
        times=_times(step, builder),
    )


def _agent(step: Step, builder: Builder) -> Component | None:
    """Build the component for `agent = ocf:PROVIDER:TYPE NAME=VALUE...`. A time of 0 selects the agent's
    default.
    """
    words = argv(step.item, builder.problems)
    if not words:
        return None
    found = _AGENT.fullmatch(words[0])
    if found is None:
        what = f"agent: {words[0]!r} is not an OCF resource agent"
        builder.problems.error(step.item.where, what, _instead_of_agent(words[0]))
        return None
    parameters: dict[str, str] = {}
    for word in words[1:]:
        name, equals, value = word.partition("=")
        if not equals or not _PARAMETER.fullmatch(name):
            what = f"agent: {word!r} is not a parameter"
            write = "write NAME=VALUE, in quotes if it contains spaces"
        elif name in parameters:
            what, write = f"agent: duplicate parameter {name!r}", "write it once"
        else:
            parameters[name] = value
            continue
        builder.problems.error(step.item.where, what, write)
        return None
    program = f"{OCF_ROOT}/resource.d/{found[1]}/{found[2]}"
    period = _every(step, builder, "the agent's default interval")
    variables = ((f"OCF_RESKEY_{name}", value) for name, value in parameters.items())
    promotes = not step.lines.keys().isdisjoint(REPLICAS)
    return Component(
        name_of(step),
        Kind.AGENT,
        instantiate=(program, "start"),
        terminate=(program, "stop"),
        env=(*variables, *meta_variables(step, builder)),
        timeouts=action_timeouts(step, builder),
        check=Check("monitor", (program, "monitor"), period, 0.0),
        times=_times(step, builder, Times(instantiate=0.0, terminate=0.0)),
        prepare=_command(step, "prepare", builder),
        standby=promotes,
        promotes=promotes,
        # A promoted agent fails over at once, because its standby is ready to take over.
        recovery=Recovery.COMPONENT_FAILOVER if promotes else Recovery.COMPONENT_RESTART,
    )


def _instead_of_agent(name: str) -> str:
    kind, _, rest = name.partition(":")
    if kind in ("systemd", "service") and rest:
        return f"write unit = {rest.removesuffix('.service')}.service"
    if kind == "lsb" and rest:
        return f"write unit = {rest}.service: systemd generates it from /etc/init.d/{rest}"
    return "write ocf:heartbeat:NAME, where NAME is an agent in /usr/lib/ocf/resource.d/heartbeat"


def _addresses(step: Step, builder: Builder) -> list[Component]:
    """Build the components for `address = IP/PREFIX... [DEVICE]`. Without DEVICE, the network selects the
    device.
    """
    words = step.item.value.split()
    device = words.pop() if len(words) > 1 and not _looks_like_address(words[-1]) else ""
    found = [_address(text, device, step, builder) for text in words]
    if not found:
        builder.problems.error(step.item.where, "address is empty", "write it as 192.0.2.10/24")
    return [one for one in found if one is not None] if None not in found else []


def _looks_like_address(word: str) -> bool:
    return "/" in word or ":" in word or word.replace(".", "").isdigit()


def _address(text: str, device: str, step: Step, builder: Builder) -> Component | None:
    where, problems = step.item.where, builder.problems
    try:
        address = ipaddress.ip_interface(text)
    except ValueError:
        problems.error(where, f"{text!r} is not an IP address", "write it as 192.0.2.10/24")
        return None
    if "/" not in text:
        problems.error(where, f"{text} has no prefix length", f"add the network's prefix, as in {text}/24")
        return None
    if wrong := _unassignable_reason(address):
        problems.error(where, f"{address.ip} {wrong}", "use a host address")
        return None
    ip, zone = str(address.ip), device if address.version == 6 and address.is_link_local else ""
    if not builder.is_free(ip, where, zone):
        return None
    # The guard tells addresses apart by their text. The first use has no zone, as in release 1.4.0.
    label = f"{ip}%{zone}" if builder.is_repeated(ip) else ip
    check = _check(step, builder)
    return Component(
        "address",
        Kind.ADDRESS,
        address=address.with_prefixlen.replace(ip, label),
        device=device,
        check=check,
        # A failed address check points to a fault of the node, so fail over instead of restarting.
        recovery=Recovery.COMPONENT_FAILOVER if check else Recovery.COMPONENT_RESTART,
        times=_times(step, builder),
    )


def _mount(step: Step, builder: Builder) -> Component | None:
    """Build the component for `mount = DEVICE DIRECTORY [TYPE [OPTIONS]]`, which has the fields of fstab(5).
    """
    words = step.item.value.split()
    if len(words) == 6 and words[4].isdigit() and words[5].isdigit():
        words = words[:4]  # a complete fstab line; drop the dump and pass fields
    device, directory, kind, options = (*words, "", "", "", "")[:4]
    where, problems = step.item.where, builder.problems
    if not 2 <= len(words) <= 4 or device.startswith("-"):
        what = f"mount: {step.item.value!r}"
        problems.error(where, what, "write mount = DEVICE DIRECTORY [TYPE [OPTIONS]]")
        return None
    if not directory.startswith("/") or directory.startswith("/dev/"):
        problems.error(where, f"mount: {directory} is not a directory", f"write mount = {directory} {device}")
        return None
    there = mounted_check(directory)
    return Component(
        "mount",
        Kind.MOUNT,
        mount=(device, directory, kind, options),
        check=_check(step, builder, there._replace(period=_period(step, builder))),
        times=_times(step, builder, MOUNT_TIMES),
    )


def cleanup(item: Item, builder: Builder) -> Component:
    """Build the component for `cleanup`. It starts first and so stops last, which is when its command runs.
    """
    return Component("cleanup", Kind.CLEANUP, cleanup=argv(item, builder.problems))


def _unassignable_reason(address: ipaddress.IPv4Interface | ipaddress.IPv6Interface) -> str:
    """Return why the address cannot be assigned to a host, or "" if it can."""
    network = address.network
    if address.is_multicast or address.is_unspecified:
        return "is not a unicast address"
    if address.version == 4 and network.num_addresses > 2:
        if address.ip == network.broadcast_address:
            return f"is the broadcast address of {network}"
        if address.ip == network.network_address:
            return f"is the network address of {network}"
    return ""


_MAKERS: Final[Mapping[str, Callable[[Step, Builder], Component | None]]] = {
    "agent": _agent,
    "mount": _mount,
    "run": _program,
    "unit": _systemd,
}


# Options of a step.


def _times(step: Step, builder: Builder, times: Times = DEFAULT_TIMES) -> Times:
    for key, field in (("start", "instantiate"), ("stop", "terminate")):
        if key in step.lines and (seconds := builder.seconds(step.lines[key], "s")) is not None:
            times = times._replace(**{field: seconds})
    return times


def _command(step: Step, key: str, builder: Builder) -> tuple[str, ...]:
    return argv(step.lines[key], builder.problems) if key in step.lines else ()


def _period(step: Step, builder: Builder) -> float:
    return _every(step, builder, f"the default of {CHECK_PERIOD:g} s") or CHECK_PERIOD


def _every(step: Step, builder: Builder, otherwise: str) -> float:
    """Return the check interval in seconds, or 0 if `every` is absent or zero. `otherwise` describes the
    default.
    """
    if "every" not in step.lines:
        return 0.0
    item = step.lines["every"]
    seconds = builder.seconds(item, "s")
    if seconds == 0.0:
        what = f"every: {item.value} is not a valid check interval; using {otherwise}"
        builder.problems.warning(item.where, what, "write 1s or more")
    return max(0.1, seconds) if seconds else 0.0


def _check(step: Step, builder: Builder, otherwise: Check | None = None) -> Check | None:
    """Return the check that the step's `check` line defines, or `otherwise` if it has none."""
    if "check" in step.lines:
        period = _period(step, builder)
        command = check_argv(step.lines["check"], builder.problems)
        return Check("check", command, period, min(5.0, max(1.0, period)))
    if "every" in step.lines and otherwise is None:
        builder.problems.error(step.lines["every"].where, "'every' without a 'check'", "remove it")
    return otherwise


def _bare(value: str) -> str:
    """Strip matching quotes from around a value."""
    return value[1:-1].strip() if len(value) > 1 and value[0] == value[-1] and value[0] in "\"'" else value
