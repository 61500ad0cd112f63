"""Takes snapshots of a node's services, in a form that checkers can compare."""

from __future__ import annotations

from typing import Any

from aisexec.node.executive import Executive
from aisexec_tools.sim.services.registry import SERVICES


def take_snapshot(executive: Executive, service: str) -> Any:
    """Return a snapshot of a service, or None if it is not loaded, is absent or defines no snapshot."""
    simulated = SERVICES.get(service)
    if simulated is None or simulated.snapshot is None:
        return None
    for engine in executive.services.values():
        if engine.socket == service and not engine.is_absent:
            pids = {number: client.pid for number, (client, _) in executive.clients.items()}
            return simulated.snapshot(engine, pids)
    return None
