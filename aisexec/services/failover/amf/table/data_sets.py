"""Finds the replica record that belongs to a service's data.

A record keeps the name under which it was created. A second attribute describes the data that it is about.

If the match is unclear, the service gets a record in which no replica is current. The unused records that it
may have continued are *retired*: they match no service again, but they make a later service of that agent
unclear. A rollback of amf.conf therefore finds no outdated record.

A record of release 1.6.0 has no description, and is found by the service's name. admin/replica_edits.py
refuses a rename while an absent node may still have such a record.

A match by description also needs one node in common, and brings the agent's stored attributes along. The
match is unclear if one edit changes both the name and the parameters, or if the agent changes without a
primary, or for a second time, as in a rollback. It is also unclear if two services match one record, if a new
service uses the agent and a node of a removed one, or if `standby` is removed and added again. A record that
names no agent matches every new service with replicas once.
"""

from __future__ import annotations

import json
import posixpath
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from itertools import chain, count
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Group
from aisexec.config.types.disks import source_of
from aisexec.config.types.resources import resource_key, short_hash
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.attributes import AttributeKey, Attributes
from aisexec.services.failover.amf.table.replica_record import RECORD_PREFIX, record_key
from aisexec_ipc.structure import NamedTuple

DESCRIPTION_PREFIX: Final = "aisexec-data-"

FORMER_IDENTITIES_MAX: Final = 8
"""The number of earlier identities that a description keeps."""


class DataSet(NamedTuple):
    """The description of a record's data. For a record of release 1.6.0, only `service` is known."""

    service: str
    agent: str = ""
    identity: str = ""
    """A hash of the agent, its parameters and the replicas' mounts."""
    resource: str = ""
    """The resource name under which the agent's attributes are stored."""
    former_resource: str = ""
    former_identities: tuple[str, ...] = ()
    nodes: frozenset[int] = frozenset()
    """All nodes that have had a replica."""
    upgraded: frozenset[int] = frozenset()
    """The nodes that are known to run a release that reads descriptions."""
    is_retired: bool = False
    """True if the data may have been used under another record, so that no service may continue this one."""

    @property
    def text(self) -> str:
        """The value of the description's attribute."""
        return json.dumps(self, default=sorted)

    def may_be(self, wanted: DataSet) -> bool:
        """Return True if this could be the `wanted` data, with its parameters spelt differently."""
        return not self.agent or (self.agent == wanted.agent and bool(self.nodes & wanted.nodes))

    def may_have_new_agent(self, wanted: DataSet) -> bool:
        """Return True if this could be the `wanted` data under another agent, such as a copy of this one."""
        is_copy = posixpath.basename(self.agent) == posixpath.basename(wanted.agent)
        is_similar = is_copy or self.service == wanted.service
        return self.agent != wanted.agent and is_similar and bool(self.nodes & wanted.nodes)

    def is_same(self, wanted: DataSet) -> bool:
        """Return True if the agent, parameters and mounts are equal, and the nodes overlap."""
        return self.identity == wanted.identity and self.may_be(wanted)

    def was_same(self, wanted: DataSet) -> bool:
        """Return True if `is_same` holds, or has held before a change of the parameters or mounts."""
        return wanted.identity in (self.identity, *self.former_identities) and self.may_be(wanted)

    def has_name_of(self, wanted: DataSet) -> bool:
        """Return True if the service's name is equal, and so is the agent as far as it is known."""
        return self.service == wanted.service and self.agent in ("", wanted.agent)


class Match(NamedTuple):
    """The record that a service uses."""

    name: str
    wanted: DataSet
    """The service's data as amf.conf describes it."""
    candidates: tuple[str, ...] = ()
    """If it is unclear whose data the service has, the records that may be about that data."""


def description_key(name: str) -> AttributeKey:
    """Return the key of the attribute that describes a record's data."""
    return AttributeKey(0, DESCRIPTION_PREFIX + name, persistent=True)


def identity_of(steps: Iterable[Component]) -> str:
    """Return a hash of what locates the data of the replicas among these steps."""
    keys = {resource_key(step).pack() for step in steps if _locates_data(step)}
    return short_hash(b"".join(sorted(keys))).hex()


def _locates_data(step: Component) -> bool:
    is_mount = bool(source_of(step).device) or step.systemd_unit.endswith((".mount", ".automount"))
    return step.promotes or (step.standby and is_mount and not step.is_agent_copy)


def describe(cluster: Cluster, group: Group) -> DataSet:
    """Return what amf.conf says about the data of a group with replicas."""
    units = [cluster.units[number] for number in group.units]
    replica = units[0].replica
    nodes = frozenset(unit.nodeid for unit in units)
    assert replica is not None
    agent = replica.instantiate[0]
    resource = resource_name(replica.name)
    identity = identity_of(step for unit in units for step in unit.components)
    return DataSet(group.label, agent, identity, resource, nodes=nodes)


def stored_data_sets(attributes: Attributes) -> dict[str, DataSet]:
    """Return the description of each record, in the order of the records' names."""
    names = set()
    for key, (value, _) in attributes.persistent():
        if key.nodeid or value is None:
            continue
        for prefix in (RECORD_PREFIX, DESCRIPTION_PREFIX):
            if key.name.startswith(prefix):
                names.add(key.name.removeprefix(prefix))
    return {name: _parse(name, attributes.value(description_key(name))) for name in sorted(names)}


def _parse(name: str, text: str | None) -> DataSet:
    try:
        *words, former, nodes, upgraded, is_retired = json.loads(text or "")
        service, agent, identity, resource, former_resource = map(str, words)
        lists = tuple(map(str, former)), frozenset(map(int, nodes)), frozenset(map(int, upgraded))
        return DataSet(service, agent, identity, resource, former_resource, *lists, bool(is_retired))
    except (ValueError, TypeError, OverflowError, RecursionError):
        return DataSet(name)


def match_records(attributes: Attributes, wanted: Mapping[int, DataSet]) -> dict[int, Match]:
    """Return the record of each group, given the data that each one wants. No two groups get the same."""
    stored = stored_data_sets(attributes)
    continued = _continued(attributes, stored, wanted)
    found = {number: Match(name, wanted[number]) for number, name in continued.items()}
    in_use = set(continued.values())
    taken = set(continued.values())

    def may_describe(name: str, data: DataSet) -> bool:
        old = stored[name]
        if old.was_same(data) or old.has_name_of(data):
            return True
        if name in in_use:
            return False
        return old.may_be(data) or old.may_have_new_agent(data)

    for number in sorted(wanted.keys() - continued.keys()):
        data = wanted[number]
        candidates = tuple(name for name in stored if may_describe(name, data))
        reusable = (name for name in candidates if stored[name].is_same(data))
        numbered = chain([data.service], (f"{data.service}#{serial}" for serial in count(2)))
        unused = (name for name in numbered if name not in stored or not stored[name].agent)
        chosen = next(name for name in chain(reusable, unused) if name not in taken)
        taken.add(chosen)
        found[number] = Match(chosen, data, candidates)
    return found


def _continued(
    attributes: Attributes, stored: Mapping[str, DataSet], wanted: Mapping[int, DataSet]
) -> dict[int, str]:
    """Return the record of each group that has a unique match, trying the strictest rule first."""
    free = {name: old for name, old in stored.items() if not old.is_retired}
    undescribed = {name for name, old in free.items() if not old.agent}

    def by_data(old: DataSet, data: DataSet) -> bool:
        # Release 1.6.0 looks a record up by the service's name, and so may have begun a second one.
        is_only_record = old.service == data.service or old.nodes & data.nodes <= old.upgraded
        return old.is_same(data) and is_only_record and data.service not in undescribed

    def by_both(old: DataSet, data: DataSet) -> bool:
        return old.has_name_of(data) and by_data(old, data)

    def by_name(old: DataSet, data: DataSet) -> bool:
        if old.agent and data.service in undescribed:
            return False
        # The name proves nothing if another record describes this data, or has done so.
        others = (other for other in stored.values() if other is not old)
        candidates = (other for other in others if old.agent or not other.is_retired)
        return old.has_name_of(data) and not any(other.was_same(data) for other in candidates)

    def fitting(rule: Callable[[DataSet, DataSet], bool], data: DataSet) -> list[str]:
        names = [name for name, old in free.items() if rule(old, data)]
        # A node with a new disk may have described the data again before it met the others.
        return [name for name in names if attributes.value(record_key(name))] or names

    found: dict[int, str] = {}
    for rule in (by_both, by_data, by_name):
        fits = {number: fitting(rule, data) for number, data in wanted.items() if number not in found}
        claims = Counter(chain.from_iterable(fits.values()))
        for number, names in fits.items():
            is_unique_both_ways = len(names) == 1 and claims[names[0]] == 1
            if is_unique_both_ways:
                found[number] = names[0]
                del free[names[0]]
    return found
