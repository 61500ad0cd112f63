"""Convert location constraints to a `nodes` list in order of preference."""

from __future__ import annotations

import math
from collections.abc import Mapping

from .pacemaker import TRUE, Configuration, Managed
from .services import Service


def place(service: Service, one: Managed, source: Configuration) -> float:
    """Set the service's nodes, and return its highest location score, or 0 if it has none."""
    scores = _scores(service, one, source)
    if source.properties.get("symmetric-cluster", "true").lower() in TRUE:
        allowed = [node for node in source.nodes if scores.get(node, 0) > -math.inf]
    else:
        allowed = [node for node in source.nodes if scores.get(node, -1) >= 0]
    ordered = sorted(allowed, key=lambda node: -scores.get(node, 0))
    if source.nodes and not ordered:
        service.left_out = service.left_out or "its location constraints exclude all nodes"
    elif ordered != source.nodes or (source.nodes and max(scores.values(), default=0) > 0):
        service.nodes = ordered  # the nodelist of corosync.conf may have another order
    elif scores and not source.nodes:
        _describe(service, scores)
    return max(scores.values(), default=0)


def _scores(service: Service, one: Managed, source: Configuration) -> dict[str, float]:
    """Return the total location score of each node. -INFINITY outweighs INFINITY."""
    scores: dict[str, float] = {}
    for location in source.locations:
        if location.resource not in one.names:
            continue
        if location.name.startswith(("cli-ban", "cli-prefer")):
            text = "ignored an uncleared move or ban"
            service.notes.append(f"{location.node}: {text} ({location.name})")
            continue
        before = scores.get(location.node, 0)
        is_banned = -math.inf in (before, location.score)
        scores[location.node] = -math.inf if is_banned else before + location.score
    return scores


def _describe(service: Service, scores: Mapping[str, float]) -> None:
    wanted = sorted((node for node in scores if scores[node] > 0), key=lambda node: -scores[node])
    banned = [node for node in scores if scores[node] < 0]
    service.notes.append(
        "the input does not list all nodes: add 'nodes = ...'"
        + (f", {' '.join(wanted)} first" if wanted else "")
        + (f", without {' '.join(banned)}" if banned else "")
    )
