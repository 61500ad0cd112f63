"""Input for the health model if the daemon reports no health: it is corosync, an older aisexec, or busy."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec_ipc.status.advice import bring_back
from aisexec_tools.common.health import Health, NodeHealth, NodeState, ServiceHealth

COROSYNC: Final = (
    "The daemon is corosync, so this status covers only membership and quorum. It says nothing about the"
    " resources of Pacemaker."
)
ALL_SERVICES: Final = "(all services)"
"""Stands for the services if not even their names can be read."""


def node_by_membership(name: str, nodeid: int, status: str, *, quorate: bool) -> NodeHealth:
    """Describe a node by its status in the ring alone, which does not say why it has left."""
    if status == "joined":
        return NodeHealth(name, nodeid, NodeState.ONLINE)
    absent = NodeState.LOST if status == "left" else NodeState.OFF
    return NodeHealth(
        name,
        nodeid,
        absent if quorate else NodeState.UNKNOWN,
        "It is not in the ring.",
        advice=bring_back(name),
    )


def unknown_services(names: Iterable[str]) -> tuple[ServiceHealth, ...]:
    """Describe services whose health is not reported. Without them, the cluster would look healthy."""
    reason = "The daemon has not reported its health."
    return tuple(ServiceHealth(name, Health.UNKNOWN, reason) for name in list(names) or [ALL_SERVICES])
