"""Refuses options of amf.conf that a node with the previous release could not read."""

from __future__ import annotations

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ConfigResult
from aisexec.services.base.service import Context


def review_options(context: Context, in_use: Cluster, result: ConfigResult) -> ConfigResult:
    """Return the result of a configuration check, or a refusal if it needs an upgrade of some nodes."""
    new = result.reconfiguration
    if new is None or not _has_new_options(new.options.amf):
        return result
    awaited = set(context.previous_release)
    if not _has_new_options(in_use):  # the release of an absent node is unknown
        awaited |= (context.options.addresses.keys() & new.options.addresses.keys()) - set(context.members)
    if not awaited:
        return result
    nodes = ", ".join(context.options.names.get(nodeid, f"node {nodeid}") for nodeid in sorted(awaited))
    refusal = (
        f"amf.conf: leader_check and takeover_check cannot be used yet, because {nodes} may still run"
        " release 1.6.0, which cannot read them. First let all nodes join the cluster with release 1.7.0 or"
        " later."
    )
    return ConfigResult((refusal,), None)


def _has_new_options(cluster: Cluster) -> bool:
    return any(group.role_checks for group in cluster.groups)
