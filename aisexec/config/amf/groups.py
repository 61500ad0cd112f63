"""Parse the `group {` syntax of OpenAIS up to 0.70.1, whose components are started externally on any node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.config.amf.building import Builder, capability
from aisexec.config.amf.grammar import Block
from aisexec.config.types.cluster import (
    HEARTBEAT,
    Component,
    Group,
    Instance,
    Kind,
    Part,
    Recovery,
    Redundancy,
    Unit,
)

MODELS: Final = ("2n", "nplusm", "noredundancy")
CAPABILITIES: Final = (
    "x_active_and_y_standby", "x_active_or_y_standby", "1_active_or_y_standby", "1_active_or_1_standby",
    "x_active", "1_active", "no_active",
)  # fmt: skip

UNSUPPORTED_KEYS: Final[Mapping[str, str]] = {
    "preferred-active-units": "active-units",
    "preferred-standby-units": "backup-units",
    "maximum-active-instances": "",
    "maximum-standby-instances": "",
    **dict.fromkeys(
        ("clccli_path", "binary_path", "bn", "instantiate", "terminate", "cleanup",
         "component_restart_probation", "component_restart_max", "unit_restart_probation",
         "unit_restart_max", "serviceinstance"),
        "safAmfCluster",
    ),
}  # fmt: skip
"""Unsupported keys of OpenAIS versions between 0.70.1 and 0.80, each with its replacement, if any."""


def add_group(block: Block, builder: Builder) -> None:
    """Add a `group` block to the builder. All of its units provide the same service."""
    values = _values(block, ("name", "model", "active-units", "backup-units"), builder)
    name = values.get("name", "")
    dn = f"safApp={name}"
    if not name:
        builder.problems.error(block.where, "the group has no name", "write 'name = ...'")
        return
    model = values.get("model", "nplusm")
    if model not in MODELS:
        builder.problems.error(block.where, f"unknown model {model!r}", f"write one of {', '.join(MODELS)}")
    if not builder.is_new(dn, block.where):
        return
    active = _number(values, "active-units", 1)
    standby = 0 if model == "noredundancy" else _number(values, "backup-units", 1)
    group = Group(0, f"safSg={name},{dn}", name, Redundancy.TWO_N, (), (), active=active, standby=standby)
    units = [_unit(unit, group.name, builder) for unit in block.named("unit")]
    parts = _parts(block, units, f"safSi={name},{dn}", builder)
    instance = Instance(0, f"safSi={name},{dn}", name, 0, parts, active, standby)
    builder.every_node()
    builder.any_node = not builder.has_nodelist
    builder.add(group, units, [instance])


def _values(block: Block, known: tuple[str, ...], builder: Builder) -> dict[str, str]:
    for item in block.items:
        if item.key in UNSUPPORTED_KEYS:
            instead = UNSUPPORTED_KEYS[item.key]
            builder.problems.error(
                item.where,
                f"{item.key!r} belongs to an intermediate OpenAIS version and is not supported",
                f"write {instead!r}" if instead else "remove it",
            )
        elif item.key not in known:
            builder.unknown(item, known)
    return {item.key: item.value for item in block.items}


def _number(values: Mapping[str, str], key: str, default: int) -> int:
    text = values.get(key, "")
    return int(text) if text.isascii() and text.isdigit() else default


def _unit(block: Block, group: str, builder: Builder) -> Unit:
    name = _values(block, ("name",), builder).get("name", "")
    dn = f"safSu={name},{group}"
    builder.is_new(dn, block.where)
    components = []
    for inner in block.named("component"):
        values = _values(inner, ("name", "model"), builder)
        model = values.get("model", "1_active_or_1_standby")
        if model not in CAPABILITIES:
            what = f"unknown model {model!r}"
            builder.problems.error(inner.where, what, f"write one of {', '.join(CAPABILITIES)}")
        if builder.is_new(values.get("name", ""), inner.where):
            components.append(
                Component(
                    values.get("name", ""),
                    Kind.EXTERNAL,
                    aware=True,
                    healthchecks=(HEARTBEAT,),
                    recovery=Recovery.COMPONENT_FAILOVER,
                    **capability(model),
                )
            )
    if not components:
        builder.problems.error(block.where, f"unit {name!r} has no component", "write 'component {' in it")
    return Unit(0, dn, name, 0, "", 0, tuple(components))


def _parts(block: Block, units: list[Unit], instance: str, builder: Builder) -> tuple[Part, ...]:
    """Return one CSI per `protection` block or, if there are none, one per component position in a unit."""
    known = {component.name for unit in units for component in unit.components}
    parts = []
    for protection in block.named("protection"):
        name = next((item.value for item in protection.items if item.key == "name"), "")
        members = [item for item in protection.items if item.key == "member"]
        for item in members:
            if item.value not in known:
                builder.problems.error(
                    item.where, f"there is no component {item.value!r}", "correct the name"
                )
        parts.append(Part(name, members=tuple(item.value for item in members)))
    if parts:
        return tuple(parts)
    places = max((len(unit.components) for unit in units), default=0)
    return tuple(
        Part(
            f"safCsi={place + 1},{instance}",
            members=tuple(unit.components[place].name for unit in units if place < len(unit.components)),
        )
        for place in range(places)
    )
