"""The editions of the simulated amf.conf that have rules of placement, and renamed nodes."""

from __future__ import annotations

from dataclasses import replace

from aisexec.config.types.cluster import Cluster, Unit

PLACED, HOSTS = "placed", "hosts"
"""The edition with the services below, and the same with all nodes renamed."""

SEPARATED = ("left", "right")
"""Two services that must stay apart. The second gives way, and the first fails back."""

LEADER, FOLLOWER = "leader", "follower"
"""FOLLOWER runs `with` LEADER."""

FAILBACK_DELAY = 0.7


def with_rules(cluster: Cluster) -> Cluster:
    """Return a cluster whose last four services, which are those named above, have their rules."""
    *others, left, right, leader, follower = cluster.groups
    ruled = (
        replace(left, failback=FAILBACK_DELAY),
        replace(right, apart=(left.number,)),
        leader,
        replace(follower, beside=(leader.number,)),
    )
    return replace(cluster, groups=(*others, *ruled))


def with_hosts(cluster: Cluster) -> Cluster:
    """Return a cluster in which each nodeN is called hostN. SA-aware units keep their own names."""

    def renamed(unit: Unit) -> Unit:
        node = unit.node.replace("node", "host")
        if unit.is_sa_aware:
            return replace(unit, node=node)
        components = tuple(replace(one, name=one.name.replace(unit.node, node)) for one in unit.components)
        name = unit.name.replace(unit.node, node)
        return replace(unit, name=name, label=node, node=node, components=components)

    nodes = tuple(replace(one, name=one.name.replace("node", "host")) for one in cluster.nodes)
    return replace(cluster, nodes=nodes, units=tuple(map(renamed, cluster.units)))
