"""Refuses options of amf.conf that a node with the previous release could not read."""

from __future__ import annotations

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ConfigResult
from aisexec.services.base.service import Context


def review_options(context: Context, in_use: Cluster, result: ConfigResult) -> ConfigResult:
    """Return the result of a configuration check, or a refusal if it needs an upgrade of some nodes."""
    new = result.reconfiguration
    if new is None or not (options := _new_options(new.options.amf)):
        return result
    awaited = set(context.previous_release)
    if not _new_options(in_use):  # the release of an absent node is unknown
        awaited |= (context.options.addresses.keys() & new.options.addresses.keys()) - set(context.members)
    if not awaited:
        return result
    nodes = ", ".join(context.options.names.get(nodeid, f"node {nodeid}") for nodeid in sorted(awaited))
    refusal = (
        f"amf.conf: {' and '.join(options)} cannot be used yet, because {nodes} may still run release 1.6.0."
        " First let all nodes join the cluster with release 1.7.0 or later."
    )
    return ConfigResult((refusal,), None)


def _new_options(cluster: Cluster) -> list[str]:
    is_used = {
        "leader_check": any(group.leader_check for group in cluster.groups),
        "takeover_check": any(group.takeover_check for group in cluster.groups),
        "amf_aware": any(unit.is_aware_service for unit in cluster.units),
    }
    return [option for option in is_used if is_used[option]]
