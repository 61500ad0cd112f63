"""Judges what a new amf.conf would do to the records of replicas, for `config apply` and reloads."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.findings import Finding
from aisexec.config.types.options import AMF_CONF, ConfigResult
from aisexec.services.failover.amf.table.data_sets import match_records, stored_data_sets
from aisexec.services.failover.amf.table.data_updates import continuing_primary
from aisexec.services.failover.amf.table.state import Table, wanted_data


def review(table: Table, result: ConfigResult) -> ConfigResult:
    """Return the result of a configuration check, with the refusals and warnings that concern replicas."""
    new = result.reconfiguration
    if new is None or not table.all_have_ledger:
        return result
    if refusals := tuple(_early_renames(table, new.options.amf)):
        return ConfigResult(refusals, None)
    warnings = [*_unclear_data(table, new.options.amf), *_removed_primaries(table, new.options.amf)]
    if not warnings:
        return result
    findings = (Finding(AMF_CONF, 0, text, is_warning=True) for text in warnings)
    return result._replace(reconfiguration=replace(new, warnings=(*new.warnings, *findings)))


def _unclear_data(table: Table, cluster: Cluster) -> Iterator[str]:
    """Yield a warning for each service that may have the data of a record which it does not continue."""
    wanted = wanted_data(cluster)
    stored = stored_data_sets(table.attributes)
    for match in match_records(table.attributes, wanted).values():
        if not match.candidates:
            continue
        service = match.wanted.service
        command = f"aisctl service promote {service} NODE --accept-data-loss"
        if continuing_primary(table, match):
            yield (
                f"{service} gets another agent, so only its primary will count as current at first."
                f" If the primary is lost during the change, choose a replica with: {command}."
            )
        else:
            advice = (
                "To keep a service's record, change its name and its parameters in separate edits, and its"
                " agent only while it has a primary."
            )
            earlier = [stored[name] for name in match.candidates]
            has_new_agent = any(data.may_have_new_agent(match.wanted) for data in earlier)
            if has_new_agent and (len(earlier) > 1 or earlier[0].is_retired):
                advice = (
                    f"You have to choose even if {service} has a primary now, because the data may be that of"
                    " an earlier definition."
                )
            yield (
                f"it is unclear whose data {service} has, so none of its replicas will be promoted until you"
                f" choose one with: {command}. {advice}"
            )


def _removed_primaries(table: Table, cluster: Cluster) -> Iterator[str]:
    """Yield a warning for each primary that loses its unit, because no replica catches up before that."""
    kept = {data.service: data.nodes for data in wanted_data(cluster).values()}
    for group in filter(table.guards_replicas, table.cluster.groups):
        nodes = kept.get(group.label, frozenset())
        for primary in (table.cluster.units[number] for number in table.actives(group.instances[0])):
            if primary.nodeid not in nodes and nodes & table.nodes_of(group):
                yield (
                    f"{group.label} loses its primary on {primary.label}, and will be down until a replica"
                    " has applied its backlog. To avoid that, first move it to a node that stays:"
                    f" aisctl service move {group.label} NODE."
                )


def _early_renames(table: Table, cluster: Cluster) -> Iterator[str]:
    """Yield a refusal for each renamed service whose record an absent node may have in an old format."""
    stored = stored_data_sets(table.attributes)
    names = {node.nodeid: node.name for node in cluster.nodes}
    before = {match.wanted.service: match for match in table.record_matches().values()}
    after = {data.service: data for data in wanted_data(cluster).values()}
    kept = {name for name in before.keys() & after.keys() if before[name].wanted.is_same(after[name])}
    old_matches = [match for service, match in before.items() if service not in kept]
    new_data = [data for service, data in after.items() if service not in kept]
    for name, old, _ in old_matches:
        for new in new_data:
            is_replaced = old.service not in after and new.service not in before and old.may_be(new)
            known = stored.get(name, old).upgraded | table.present
            awaited = new.nodes - known
            if awaited and (is_replaced or old.is_same(new)):
                nodes = ", ".join(names.get(nodeid, f"node {nodeid}") for nodeid in sorted(awaited))
                yield (
                    f"amf.conf: {old.service} cannot be renamed to {new.service} yet, because {nodes} may"
                    " still have a replica record from before release 1.7.0, which could promote a stale"
                    " replica. First let all nodes join the cluster."
                )
