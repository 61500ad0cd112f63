"""Convert the fence settings of corosync.conf to the cmap keys from which the fence topology is read."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.schema import Values
from aisexec.icmap import Icmap, Value, text, u32
from aisexec.services.fencing.fence_topology import DEVICE_PREFIX, Target, Topology


def device_keys(root: Values) -> Iterator[tuple[str, Value]]:
    """Yield the keys of the `fence_device` sections, numbered by their position."""
    complete = (one for one in root.one("amf").all("fence_device") if one.value("agent"))
    for position, section in enumerate(complete):
        prefix = f"{DEVICE_PREFIX}{position}."
        yield from _given(section, prefix, "name", "agent", "timeout", "status", "unfence")
        for index, line in enumerate(section.value("node") or ()):
            yield f"{prefix}node.{index}", text(line)


def fence_topology(root: Values) -> tuple[Topology, list[Target]]:
    """Return the topology that a daemon would have with this file, and the nodes in nodelist order."""
    keys = [*device_keys(root), *_given(root.one("amf"), "amf.", "fence", "fence_levels", "fence_timeout")]
    targets = []
    for position, node in enumerate(root.one("nodelist").all("node")):
        prefix = f"nodelist.node.{position}."
        target = Target(node.value("nodeid") or 0, node.value("name") or node.value("ring0_addr") or "")
        keys += _given(node, prefix, "ring0_addr", "fence", "fence_levels")
        keys.append((prefix + "name", text(target.name)))
        targets.append(target)
    values = Icmap()
    for key, value in keys:
        values.set(key, value)
    return Topology(values), targets


def _given(section: Values, prefix: str, *keys: str) -> Iterator[tuple[str, Value]]:
    for key in filter(section.given, keys):
        value = section.value(key)
        yield prefix + key, u32(value) if isinstance(value, int) else text(value)
