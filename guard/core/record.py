"""Converts resources and stop plans to and from the JSON value of the record file.

A guard of any later release must be able to read the record. Members are therefore never renamed, and a
reader skips those that it does not know.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import fields
from typing import Any, Final

from aisexec_guard.core.addresses import Address
from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.delegated_disks import DelegatedDisk
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.processes import Processes
from aisexec_guard.core.resource import HELD, Resource
from aisexec_guard.core.units import Unit
from aisexec_guard.protocol import StopPlan

Json = dict[str, Any]

KINDS: Final[dict[str, type[Resource]]] = {
    "processes": Processes, "command": StopCommand, "unit": Unit, "address": Address, "mount": FileSystem,
    "disk": DelegatedDisk,
}  # fmt: skip
_NAMES: Final = {kind: name for name, kind in KINDS.items()}

_OF_MOUNT: Final = (
    "component", "source", "directory", "is_attempted", "node", "node_number", "mount_id", "device", "root",
    "is_own", "dataset", "subvolumes",
)  # fmt: skip
AFTER_CRASH: Final = {
    "command": ("component", "argv", "env", "is_last"),
    "unit": ("component", "name", "cgroup", "triggered_cgroups", "has_processes", "was_populated"),
    "address": ("component", "address", "interface"),
    "mount": _OF_MOUNT,
    "disk": (*_OF_MOUNT, "pool", "may_be_bind", "is_bind", "spares_users", "agents_device"),
}  # fmt: skip
"""The members that a guard needs to release what its crashed predecessor held."""


def for_crash(resources: Iterable[Resource]) -> list[Json]:
    entries: list[Json] = []
    for resource in resources:
        if not isinstance(resource, Processes):  # the next guard adopts all processes as leftovers
            kind = _NAMES[type(resource)]
            members = {name: getattr(resource, name) for name in AFTER_CRASH[kind]}
            entries.append({"kind": kind, **members})
    return entries


def for_upgrade(resources: Iterable[Resource]) -> list[Json]:
    entries: list[Json] = []
    for resource in resources:
        members = {each.name: getattr(resource, each.name) for each in fields(resource)}
        entries.append({"kind": _NAMES[type(resource)], **members})
    return entries


def resource_from(members: object) -> Resource | None:
    """Return a held resource, or None if the entry is malformed."""
    if not isinstance(members, dict) or not isinstance(kind := members.get("kind"), str) or kind not in KINDS:
        return None
    resource = KINDS[kind]()
    known = {each.name for each in fields(resource)} - {"state"}
    for name in known & members.keys():
        if not _is_like(members[name], getattr(resource, name)):
            return None
        setattr(resource, name, members[name])
    resource.state = HELD
    return None if isinstance(resource, StopCommand) and not resource.argv else resource


def resources_after_crash(record: Json) -> Iterator[Resource]:
    """Yield the resources of a record. Malformed entries are skipped, and the others still released."""
    for members in member(record, "resources", list):
        resource = resource_from(members)
        if isinstance(resource, FileSystem):
            resource.is_lost = True
        if resource is not None and not isinstance(resource, Processes):
            resource.id = 0
            yield resource


def plans_from(record: Json) -> dict[str, StopPlan]:
    example = StopPlan("", "", 0, [], 0.0)
    lists = (entry for entry in member(record, "plans", list) if isinstance(entry, list))
    entries = (entry for entry in lists if len(entry) >= len(example))  # a later release may add members
    plans = (StopPlan(*entry[: len(example)]) for entry in entries if all(map(_is_like, entry, example)))
    return {plan.component: plan for plan in plans}


def member(record: Json, name: str, kind: type) -> Any:
    """Return a member, or an empty value if it is missing or of another type."""
    return value if isinstance(value := record.get(name), kind) else kind()


def _is_like(value: object, example: object) -> bool:
    if isinstance(example, list | dict):
        strings = value.values() if isinstance(value, dict) else value
        return isinstance(value, type(example)) and all(isinstance(string, str) for string in strings)  # type: ignore[attr-defined]
    if isinstance(example, str):  # the example may be a StrEnum, which JSON stores as a plain string
        return isinstance(value, str)
    if isinstance(example, float):
        return isinstance(value, int | float)
    return isinstance(value, type(example))
