"""Adapts the replica records, their descriptions and the agents' attributes to the services in amf.conf.

All members do this at the delivery of the same message, and store the result in one write of the attribute
file. No table and no disk therefore has half of a rename.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from aisexec.config.types.cluster import Group, Kind
from aisexec.config.types.resources import resource_key
from aisexec.services.failover.amf.messages import Leftover
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.attributes import Attribute, AttributeKey
from aisexec.services.failover.amf.table.data_sets import (
    DESCRIPTION_PREFIX,
    FORMER_IDENTITIES_MAX,
    DataSet,
    Match,
    description_key,
    stored_data_sets,
)
from aisexec.services.failover.amf.table.replica_record import (
    RECORD_PREFIX,
    ReplicaRecord,
    read_record,
    record_key,
)
from aisexec.services.failover.amf.table.state import Table

FIRST_VERSION_MAX: Final = 1 << 40
"""A record's first description has this version minus the seconds since 1970, and later ones have the time.

The description that a node with a new disk makes up therefore loses against any that the others have.
"""


def has_all_records(table: Table) -> bool:
    """Return True if all members have sent their stored attributes, and have reported the same term."""
    terms = {report.term for report in table.replica_reports.values()}
    return table.replica_reports.keys() == table.present and len(terms) == 1 and all(terms)


def on_report(table: Table, sender: int, leftovers: Sequence[Leftover], time: int) -> None:
    """Update the records after a member has reported on its records or its leftovers."""
    if table.all_have_ledger:
        _note_leftover_primaries(table, sender, leftovers)
        _retire_unmaintained_records(table, time)
        if has_all_records(table):
            assign_records(table, time)


def _note_leftover_primaries(table: Table, sender: int, leftovers: Sequence[Leftover]) -> None:
    """If a primary is a leftover, mark the replicas as stale that may not be following it."""
    groups = table.cluster.groups
    matches = table.record_matches()
    served = {match.name for number, match in matches.items() if table.has_primary(groups[number])}
    users = {match.name: groups[number] for number, match in matches.items()}
    stored = stored_data_sets(table.attributes) if table.leftover_nodes else {}
    for name in stored.keys() - served:
        record = read_record(table.attributes, record_key(name), frozenset())
        group = users.get(name)
        reported = leftovers if sender == record.primary else ()
        if group and group.label == stored[name].service and not _may_be_promoted(table, group, reported):
            continue
        following = {record.primary} if table.is_in_maintenance(record.primary) else table.present
        if record.primary in table.leftover_nodes & table.present and not record.current <= following:
            text = record._replace(current=record.current & following).text
            table.attributes.put(record_key(name), text, record.version + 1)


def _may_be_promoted(table: Table, group: Group, leftovers: Sequence[Leftover]) -> bool:
    """Return True if the table shows that a group's data may have a primary, or a leftover could be one."""
    instance = group.instances[0]
    replica = table.cluster.units[group.units[0]].replica
    assert replica is not None
    return (
        instance in table.awaited_leftovers
        or any(given.may_be_active for given in table.assignments[instance].values())
        or any(leftover.key.may_be(resource_key(replica)) for leftover in leftovers)
    )


def _retire_unmaintained_records(table: Table, time: int) -> None:
    """Retire the record of a service that no longer has one primary, because any of its nodes may write."""
    matches = table.record_matches()
    in_use = {match.name for match in matches.values()}
    unrecorded = {group.label for group in table.cluster.groups if group.number not in matches}
    for name, data in stored_data_sets(table.attributes).items():
        if data.service in unrecorded and name not in in_use and not data.is_retired:
            table.attributes.put(description_key(name), data._replace(is_retired=True).text, time)


def continuing_primary(table: Table, match: Match) -> int:
    """Return the node of the primary of a service that is unclear only because of a new agent, or 0.

    If the data is the same, that node has the newest. If the data is new, any node will do. A retired
    record among the candidates may be about a third set of data, of which that node has a stale copy.
    """
    stored = stored_data_sets(table.attributes)
    if [stored[name].service for name in match.candidates] != [match.wanted.service]:
        return 0
    (name,) = match.candidates
    if stored[name].is_retired or not stored[name].may_have_new_agent(match.wanted):
        return 0
    primary = read_record(table.attributes, record_key(name), frozenset()).primary
    active: set[int] = set()
    for group in table.cluster.groups:
        if group.label == match.wanted.service:
            active.update(table.cluster.units[unit].nodeid for unit in table.actives(group.instances[0]))
    return primary if primary in active & table.present & match.wanted.nodes else 0


def assign_records(table: Table, time: int) -> None:
    """Store which service has which record. If that is unclear, at most a running primary is current."""
    attributes = table.attributes
    stored = stored_data_sets(table.attributes)
    matches = {match.name: match for match in table.record_matches().values()}
    services = {match.wanted.service: match.wanted for match in matches.values()}
    resources = {data.resource for data in services.values()}
    doubted = {name for match in matches.values() for name in match.candidates}
    configured = _configured_resources(table)
    described = {}
    renamed = {}
    for name, old in stored.items():
        # Another agent under the same name may work on the same data.
        successor = services.get(old.service)
        is_replaced = successor is not None and (successor.agent != old.agent or old.is_same(successor))
        is_retired = old.is_retired or is_replaced or name in doubted or not old.agent
        resource = "" if old.resource in resources else old.resource
        described[name] = old._replace(resource=resource, former_resource="", is_retired=is_retired)
    for name, (_, data, candidates) in matches.items():
        old = stored.get(name, data)
        former = old.former_resource
        if candidates:
            record = ReplicaRecord.undecided(time)
            if primary := continuing_primary(table, matches[name]):
                record = ReplicaRecord(record.version, primary, frozenset({primary}), frozenset({primary}))
            attributes.put(record_key(name), record.text, record.version)
        elif old.agent and old.resource != data.resource:
            former = renamed[data.resource] = old.resource
        identities = [key for key in (old.identity, *old.former_identities) if key not in ("", data.identity)]
        described[name] = data._replace(
            former_resource="" if former in configured else former,
            former_identities=tuple(identities[:FORMER_IDENTITIES_MAX]),
            nodes=old.nodes | data.nodes,
            upgraded=old.upgraded | table.present,
        )
    for name, data in described.items():
        if data != stored.get(name):
            key = description_key(name)
            attributes.put(key, data.text, time if key in attributes else FIRST_VERSION_MAX - time // 10**9)
    _rename_attributes(table, renamed, stored)
    _forward_attributes(table, described)


def _rename_attributes(table: Table, renamed: Mapping[str, str], stored: Mapping[str, DataSet]) -> None:
    """Give each new resource name in `renamed` the attributes of the old one. Names may be exchanged."""
    owned = list(_agent_attributes(table, stored)) if renamed else []
    successors = {old: new for new, old in renamed.items()}
    in_use = _configured_resources(table)
    for owner, key, (_, time) in owned:
        if owner in renamed or (owner in successors and owner in in_use):
            table.attributes.put(key, None, time)
    for owner, key, (value, time) in owned:
        if owner in successors:
            table.attributes.put(_renamed(key, owner, successors[owner]), value, time + 1)


def _forward_attributes(table: Table, stored: Mapping[str, DataSet]) -> None:
    """Pass on what a stopping agent or a returning node has written under a former resource name.

    The old attribute is deleted once no agent can run under that name. Its tombstone is as old as the copy,
    so that it is not passed on itself.
    """
    successors = {data.former_resource: data.resource for data in stored.values() if data.former_resource}
    if not successors:
        return
    for owner, key, (value, time) in list(_agent_attributes(table, stored)):
        if owner in successors:
            copy = _renamed(key, owner, successors[owner])
            table.attributes.put(copy, value, time if value is None else time + 1, if_newer=True)
            if value is not None and not table.leftover_nodes:
                table.attributes.put(key, None, time + 1)


def _renamed(key: AttributeKey, old: str, new: str) -> AttributeKey:
    return key._replace(name=key.name.replace(old, new))


def _configured_resources(table: Table) -> set[str]:
    """Return the resource names of all agents in amf.conf, with or without replicas."""
    steps = (step for unit in table.cluster.units for step in unit.components)
    return {resource_name(step.name) for step in steps if step.kind is Kind.AGENT}


def _agent_attributes(
    table: Table, stored: Mapping[str, DataSet]
) -> Iterator[tuple[str, AttributeKey, Attribute]]:
    """Yield the persistent attributes whose names contain a resource's name, each after that resource.

    If several resources match at the same position, the longest name counts.
    """
    names = _configured_resources(table)
    for data in stored.values():
        names.update(filter(None, (data.resource, data.former_resource)))
    choices = "|".join(map(re.escape, sorted(names, reverse=True)))
    pattern = re.compile(f"(?<![A-Za-z0-9])(?:{choices})(?![A-Za-z0-9])")
    for key, attribute in sorted(table.attributes.persistent()):
        is_record = key.name.startswith((RECORD_PREFIX, DESCRIPTION_PREFIX))
        if not is_record and (found := pattern.search(key.name)):
            yield found[0], key, attribute
