"""Refuses options of amf.conf that a node with the previous release could not read."""

from __future__ import annotations

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ConfigResult
from aisexec.services.base.messages import LEVEL_1_8_0
from aisexec.services.base.service import Context


def review_options(context: Context, in_use: Cluster, result: ConfigResult) -> ConfigResult:
    """Return the result of a configuration check, or a refusal if it needs an upgrade of some nodes."""
    new = result.reconfiguration
    if new is None or _has_new_option(in_use) or not _has_new_option(new.options.amf):
        return result
    # The release of an absent node is unknown.
    absent = (context.options.addresses.keys() & new.options.addresses.keys()) - set(context.members)
    if not absent and context.protocol_level >= LEVEL_1_8_0:
        return result
    nodes = ", ".join(context.options.names.get(nodeid, f"node {nodeid}") for nodeid in sorted(absent))
    refusal = (
        f"amf.conf: restart_with cannot be used yet, because {nodes or 'a member'} may still run release"
        " 1.7.0. First let all nodes join the cluster with release 1.8.0 or later."
    )
    return ConfigResult((refusal,), None)


def _has_new_option(cluster: Cluster) -> bool:
    return any(group.restarts_with for group in cluster.groups)
