"""Hazards: definitions with which a service runs, but can run twice or lose data.

All hazards are treated alike. `config check` and `apply` refuse one, even with `--allow-missing`, unless the
change leaves the installed service as it is. A start and a reload accept it, so that an upgrade stops
nothing, and the start checks then degrade the service. aisexec.config.hazards looks for them on a machine.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.types.cluster import ALL, Cluster, Component, Group, Kind, Unit
from aisexec.config.types.containers import stop_advice
from aisexec.config.types.disk_identity import UNCOMPARED, moving_disks
from aisexec.config.types.disks import Source, may_be_disk, mount_unit_of, pool_of, source_of
from aisexec.config.types.findings import Hazard
from aisexec.config.types.options import ExecutiveOptions
from aisexec.config.types.prerequisites import Listed, Need, Origin, Prerequisite
from aisexec_guard.core.unit_names import full_name, mount_point

DISK_NEEDS: Final = (Need.NO_HIDDEN_DISK, Need.NO_COPIED_DISK)
"""The hazards that vanish if each node has a file system of its own."""

HAZARD_NEEDS: Final = (
    *DISK_NEEDS, Need.ONE_DISK_NAME, Need.STOP_COMMAND, Need.STOPPED_CONTAINER, Need.QUORUM_PROVIDER,
    Need.PROTECTED_DRBD, Need.OWN_DISKS,
)  # fmt: skip

DRBD_CONF: Final = "/etc/drbd.conf"

_DRBD_UNITS: Final = ("drbd", "drbd-promote", "drbd-services")
"""The templates of drbd-utils whose instance is a resource."""


def list_hazards(cluster: Cluster, unit: Unit, *, has_provider: bool) -> Listed:
    """Yield what must be true so that a unit of a `service` block has no hazard."""
    group = cluster.groups[unit.group]
    if not group.enabled:
        return
    for step in unit.components:
        is_unstopped = step.kind is Kind.PROGRAM and not step.terminate
        if is_unstopped and (advice := stop_advice(step.instantiate, group.label)):
            has_cleanup = any(other.kind is Kind.CLEANUP for other in unit.components)
            yield Origin(step), Prerequisite(Need.STOP_COMMAND, (advice, "cleanup" if has_cleanup else ""))
    if len(group.units) < 2:
        return
    runs_everywhere = len(group.instances) == 1 and (group.active == ALL or group.active >= len(group.units))
    for step in (step for step in unit.components if step.systemd_unit):
        if not (runs_everywhere or step.standby):
            yield Origin(step), Prerequisite(Need.STOPPED_CONTAINER, (full_name(step.systemd_unit),))
    yield from _for_disks(cluster, unit)
    if not group.accepts_lost_commits:
        yield from _for_drbd(cluster, unit)
    if not has_provider and not runs_everywhere:
        first = next(step for step in unit.components if step.kind is not Kind.CLEANUP)
        yield Origin(first), Prerequisite(Need.QUORUM_PROVIDER, ("",))


def list_disk_conflicts(cluster: Cluster, nodeid: int) -> dict[int, list[tuple[Origin, Prerequisite]]]:
    """Return by unit what must be true so that no two services of a node spell one disk in two ways.

    It is no part of `list_hazards`, because a new service's disk is no change of all the other services.
    """
    found: dict[int, list[tuple[Origin, Prerequisite]]] = {}
    for unit, step, words in moving_disks(cluster, nodeid):
        found.setdefault(unit.number, []).append((Origin(step), Prerequisite(Need.ONE_DISK_NAME, words)))
    return found


def _for_disks(cluster: Cluster, unit: Unit) -> Listed:
    for step in copied_steps(cluster, unit):
        yield Origin(step), Prerequisite(Need.NO_COPIED_DISK, (mount_unit_of(step), *source_of(step)))
    is_single_copy = cluster.groups[unit.group].is_single_copy
    for step in (step for step in unit.components if step.systemd_unit):
        words = full_name(step.systemd_unit), "" if is_single_copy or step.standby else "copies"
        yield Origin(step), Prerequisite(Need.NO_HIDDEN_DISK, words, mounted_by_steps(cluster, unit))


def _for_drbd(cluster: Cluster, unit: Unit) -> Listed:
    """Yield the DRBD resources by name, or else the devices that may belong to one."""
    is_named = any(map(_drbd_resource, _steps_beside(cluster, unit)))
    for step in unit.components:
        source, mount = source_of(step), mount_unit_of(step)
        if resource := _drbd_resource(step):
            path = dict(step.env).get("OCF_RESKEY_drbdconf", DRBD_CONF)
            yield Origin(step), Prerequisite(Need.PROTECTED_DRBD, (path, resource, "", ""))
        elif not is_named and (mount or source._replace(kind="").is_exclusive):
            yield Origin(step), Prerequisite(Need.PROTECTED_DRBD, (DRBD_CONF, "", mount, source.device))


def _drbd_resource(step: Component) -> str:
    if step.known_agent.is_drbd:
        return dict(step.env).get("OCF_RESKEY_drbd_resource", "")
    template, _, instance = full_name(step.systemd_unit).rpartition(".")[0].partition("@")
    return instance.replace("\\x2d", "-") if template in _DRBD_UNITS else ""


def copied_steps(cluster: Cluster, unit: Unit) -> list[Component]:
    """Return the steps that may mount an exclusive disk on several nodes at once."""
    group = cluster.groups[unit.group]
    return [] if group.is_single_copy or len(group.units) < 2 else list(filter(may_be_disk, unit.components))


def mounted_by_steps(cluster: Cluster, unit: Unit) -> tuple[str, ...]:
    """Return the directories and ZFS pools that a unit's steps mount, or those of a service in its `with`."""
    return mounted_by(_steps_beside(cluster, unit))


def mounted_by(steps: Iterable[Component]) -> tuple[str, ...]:
    """Return the directories and ZFS pools that some steps mount."""
    found = set()
    for step in steps:
        if step.systemd_unit.endswith((".mount", ".automount")):
            found.add(mount_point(step.systemd_unit))
        elif place := source_of(step).directory or pool_of(step):
            found.add(posixpath.normpath(place))
    return tuple(sorted(found))


def is_step(source: Source, mounted: Collection[str]) -> bool:
    """Return True if a file system is among those that `mounted_by_steps` has returned."""
    pool = source.device.partition("/")[0] if source.kind == "zfs" else ""
    return source.directory in mounted or pool in mounted


def groups_beside(cluster: Cluster, unit: Unit) -> list[int]:
    """Return a unit's group, followed by those that it runs `with`, directly or indirectly.

    A service that starts `after` this one is left out, because its mounts come too late.
    """
    own, *others = _reached(cluster, unit.group, lambda group: group.beside)
    awaited = {number: _reached(cluster, number, lambda one: (*one.beside, *one.needs)) for number in others}
    return [own, *(number for number in others if own not in awaited[number])]


def _reached(cluster: Cluster, first: int, related: Callable[[Group], Iterable[int]]) -> list[int]:
    numbers = [first]
    for number in numbers:  # the list grows by the related services
        numbers += [other for other in related(cluster.groups[number]) if other not in numbers]
    return numbers


def _steps_beside(cluster: Cluster, unit: Unit) -> list[Component]:
    numbers = groups_beside(cluster, unit)
    units = (cluster.units[first] for number in numbers for first in cluster.groups[number].units[:1])
    return [step for other in units for step in other.components]


def touched_services(old: ExecutiveOptions, new: ExecutiveOptions, hazards: Iterable[Hazard]) -> set[str]:
    """Return those of the hazards' services that a change edits, or exposes to a further hazard."""
    before = {group.label: group for group in old.amf.groups}
    names = {hazard.service for hazard in hazards if hazard != UNCOMPARED}
    after = {group.label: group for group in new.amf.groups}
    return {name for name in names if name not in before or _differs(old, before[name], new, after[name])}


def _differs(old: ExecutiveOptions, was: Group, new: ExecutiveOptions, now: Group) -> bool:
    if not was.units or _definition(old.amf, was) != _definition(new.amf, now):
        return True
    # A service without `nodes` gets each node that joins the nodelist, which is no edit of the service.
    if not old.addresses.keys().isdisjoint(_hosts(new.amf, now) - _hosts(old.amf, was)):
        return True
    had, has = _needs(old, was), _needs(new, now)
    return any(need not in had or not had[need] <= mounted for need, mounted in has.items())


def _hosts(cluster: Cluster, group: Group) -> set[int]:
    return {cluster.units[number].nodeid for number in group.units}


def _definition(cluster: Cluster, group: Group) -> object:
    """Return what a service's block says, without its nodes and without the numbers of other services."""
    unit = cluster.units[group.units[0]]
    steps = [replace(step, name=step.name.partition(",")[0]) for step in unit.components]
    relations = group.beside, group.needs, group.restarts_with
    labels = [{cluster.groups[number].label for number in relation} for relation in relations]
    options = replace(group, number=0, units=(), instances=(), standby=0, apart=(), prefers_apart=())
    return steps, labels, replace(options, beside=(), needs=(), restarts_with=()), unit.unfenced_takeover


def _needs(options: ExecutiveOptions, group: Group) -> dict[object, set[str]]:
    listed = list_hazards(options.amf, options.amf.units[group.units[0]], has_provider=options.votequorum)
    return {(wanted.need, wanted.words): set(wanted.disks) for _, wanted in listed}


def services_with_own_disks(cluster: Cluster, found: Mapping[int, Collection[Hazard]]) -> set[str]:
    """Return the services whose nodes have all shown different file systems. `found` is by node id."""
    disks = {nodeid: [hazard for hazard in some if hazard.is_disk] for nodeid, some in found.items()}
    services = set()
    for group in cluster.groups:
        of_nodes = [
            {hazard.uuid for hazard in disks.get(nodeid, ()) if hazard.service == group.label}
            for nodeid in _hosts(cluster, group)
        ]
        uuids = [uuid for of_node in of_nodes for uuid in of_node]
        if uuids and all(of_nodes) and all(uuids) and len(set(uuids)) == len(uuids):
            services.add(group.label)
    return services
