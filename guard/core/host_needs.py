"""Tells whether the stop of a step may need a container engine or libvirt.

Only then does a shutdown stop them after the daemon. That order also delays the containers and guests that
the cluster does not control, and the unmount of a step's disk kills those that use it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec_guard.core.containers import commands_of

NEEDS_ENGINE: Final = "engine"
NEEDS_LIBVIRT: Final = "libvirt"

LIBVIRT_UNITS: Final = (
    "libvirt-guests.service", "libvirtd.service", "virt-guest-shutdown.target", "virtqemud.service",
)  # fmt: skip
"""The first ends all guests when it stops, and libvirt orders the scope of each guest before the target."""

_KNOWN_PROVIDERS: Final = ("aisexec", "heartbeat", "linbit", "pacemaker")
"""Among the agents of these providers, the name shows what an agent needs."""
_AGENTS: Final = {"docker": NEEDS_ENGINE, "podman": NEEDS_ENGINE, "VirtualDomain": NEEDS_LIBVIRT}
"""By a part of the name, which also covers docker-compose and an operator's copy of an agent."""

_RELATIONS: Final = ("Requires", "Requisite", "BindsTo", "Wants", "After")


def needs_of_command(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return what a stop command with this environment may need. An operator's own may need anything."""
    if env.get("OCF_RESOURCE_PROVIDER") not in _KNOWN_PROVIDERS:
        return NEEDS_ENGINE, NEEDS_LIBVIRT
    return tuple(need for part, need in _AGENTS.items() if part in env.get("OCF_RESOURCE_TYPE", ""))


def may_stop_guest(properties: Mapping[str, str]) -> bool:
    """Return True if a unit has a stop command, and calls virsh or depends on libvirt."""
    commands = commands_of(properties, "ExecStart", "ExecStop", "ExecStopPost")
    calls_virsh = any("virsh" in word for command in commands for word in command)
    related = {unit for name in _RELATIONS for unit in properties.get(name, "").split()}
    has_stop = bool(commands_of(properties, "ExecStop", "ExecStopPost"))
    return has_stop and (calls_virsh or not related.isdisjoint(LIBVIRT_UNITS))
