"""Find the nodes whose fences switch the same plug of the same device.

Such a fence powers the wrong machine off and reports success, so the lost node's services run twice.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from aisexec.config.fence_keys import fence_topology
from aisexec.config.schema import Values
from aisexec.services.fencing.fence_agents import LOGIN_OPTION
from aisexec.services.fencing.fence_topology import Device
from aisexec_ipc.structure import NamedTuple

REMEDY: Final = "give each node its own plug or address, as in 'node: NAME plug=PLUG'"

_FORMER_NAMES: Final = {"ipaddr": "ip", "login": "username"}

_PLUGS: Final = ("key", "uuid", "plug", "port", "nodename")
"""The options that select a machine. An agent uses the first that is set, or else the node's name."""

_WITHOUT_PLUGS: Final = re.compile(
    r"fence_(ipmilan(plus)?|idrac|imm|ilo[2-5]?(_ssh)?|redfish|amt(_ws)?|irmc|rsa|rsb|alom)"
)
"""Matches the agents that switch the one machine at their address, whatever the plug."""

_TUNING: Final = re.compile(r"delay|method|verbose\w*|quiet|debug\w*|retry_on|\w+_(timeout|wait)")
_LOGIN: Final = re.compile(r"username|identity_file|passw\w+|lanplus|privlvl|ssh|ssl\w*")
"""_TUNING matches the options that never select a device, and _LOGIN those that do not if it has an address.
Any other option may, so devices that differ in one count as different.
"""


class SharedPlug(NamedTuple):
    """Two nodes whose fences do the same. `device` is that of the second node."""

    device: Device
    first: str

    @property
    def text(self) -> str:
        return (
            f"{self.device.label} switches the same plug of the same device for {self.first} and"
            f" {self.device.node}, so fencing one of them would hit the wrong machine"
        )


def shared_plugs(root: Values) -> list[SharedPlug]:
    """Return each device that would fence a node with the plug of an earlier node."""
    topology, targets = fence_topology(root)
    owners: dict[object, str] = {}
    found: dict[tuple[str, str], SharedPlug] = {}
    for target in targets:
        with suppress(ValueError):  # check_fence reports it
            for device in (one for level in topology.levels(target) for one in level):
                for plug in _plugs(device):
                    if (first := owners.setdefault(plug, target.name)) != target.name:
                        found.setdefault((target.name, device.name), SharedPlug(device, first))
    return list(found.values())


def _plugs(device: Device) -> Iterator[object]:
    """Yield a value for each plug that the device switches. A custom command gets only the node's name."""
    if device.options is None or device.is_heuristic or device.needs_crash_dump:
        return
    options = {_FORMER_NAMES.get(name, name): value for name, value in device.options.items()}
    has_address = "ip" in options and "port_as_ip" not in options
    identity = frozenset(
        (name, value)
        for name, value in options.items()
        if not (name in _PLUGS or _TUNING.fullmatch(name))
        and not (has_address and (_LOGIN.fullmatch(name) or LOGIN_OPTION.fullmatch(name)))
    )
    if has_address and _WITHOUT_PLUGS.fullmatch(device.kind):
        yield identity
        return
    plugs = next((options[name] for name in _PLUGS if options.get(name)), device.node)
    yield from ((device.kind, identity, plug.strip()) for plug in plugs.split(","))
