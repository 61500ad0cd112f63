"""Assemble the AMF model from amf.conf: numbering, node lookup, and value parsers shared by all syntaxes."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Final, TypedDict

from aisexec.config.amf.durations import warn_of_milliseconds
from aisexec.config.amf.grammar import Item
from aisexec.config.machine import Machine
from aisexec.config.model import Node as ListedNode
from aisexec.config.problems import Problems, Where
from aisexec.config.types.canonical import hash_of
from aisexec.config.types.cluster import Alert, Cluster, Group, Instance, Node, NodeCheck, Unit

MANY: Final = 64
"""The number of assignments allowed for a component whose capability model sets no limit."""

ANY_MACHINE: Final = Machine()
"""A placeholder machine on which all checks for programs, users and devices pass."""

_TIME = re.compile(r"(\d+(?:\.\d+)?)\s*(ms|s|min|h)?")
_SECONDS = {"ms": 0.001, "s": 1.0, "min": 60.0, "h": 3600.0}


class Builder:
    """Collects the groups, units and service instances that the blocks of amf.conf define."""

    def __init__(
        self,
        listed: Sequence[ListedNode],
        problems: Problems,
        machine: Machine = ANY_MACHINE,
        here: int = 0,
        unlisted: Callable[[str], ListedNode | None] | None = None,
    ) -> None:
        """`listed` is the nodelist, and `here` is the node id of `machine`. Without a nodelist, `unlisted`
        returns the node that a name stands for.
        """
        self._listed = listed
        self._unlisted = unlisted
        self.problems = problems
        self.machine = machine
        self.here = here
        self.nodes: dict[str, Node] = {}
        self.any_node = False
        self.groups: list[Group] = []
        self.units: list[Unit] = []
        self.instances: list[Instance] = []
        self.relations: list[tuple[Item, str]] = []
        """The `with` and `after` lines, each paired with the name of its service."""
        self.local_lines: dict[str, dict[str, Item]] = {}
        """The lines of each step of a `service` block on this node, by component name and `Origin.key`."""
        self.node_checks: dict[str, NodeCheck] = {}
        self.alerts: tuple[Alert, ...] = ()
        self._names: dict[str, Where] = {}
        self._addresses: dict[str, dict[str, Where]] = {}
        """The lines that use each virtual IP, by zone."""

    def node(self, name: str, where: Where) -> Node | None:
        """Look up a nodelist entry by name, address or id. Report an error and return None if there is none.
        """
        if name in self.nodes:
            return self.nodes[name]
        for node in self._listed:
            if name in (node.name, node.address, str(node.nodeid)):
                found = Node(node.name or node.address, node.nodeid)
                return self.nodes.setdefault(found.name, found)
        if self._unlisted is not None:
            return self._unlisted_node(self._unlisted(name), name, where)
        what = f"there is no node {name!r} in the nodelist"
        self.problems.error(where, what, suggest(name, self.listed_names))
        return None

    @property
    def listed_names(self) -> list[str]:
        """The names of all nodes of the nodelist."""
        return [node.name or node.address for node in self._listed]

    def _unlisted_node(self, node: ListedNode | None, name: str, where: Where) -> Node | None:
        if node is None:
            write = "write its node id, or its IPv4 address if corosync.conf sets no nodeid"
            self.problems.error(where, f"without a nodelist, {name!r} names no node", write)
            return None
        same = (one for one in self.nodes.values() if one.nodeid == node.nodeid)
        found = next(same, Node(node.name or node.address, node.nodeid))
        return self.nodes.setdefault(found.name, found)

    @property
    def has_nodelist(self) -> bool:
        """False if the nodes find each other, so that amf.conf has to name those that it uses."""
        return self._unlisted is None

    def every_node(self) -> list[Node]:
        """Return all nodes of the nodelist, and add them to the model."""
        found = (self.node(str(node.nodeid), Where("")) for node in self._listed)
        return [node for node in found if node is not None]

    def is_new(self, name: str, where: Where) -> bool:
        """Register a cluster-wide name. Report an error and return False if it is already taken."""
        if name in self._names:
            self.problems.error(
                where, f"duplicate {name} (first defined at {self._names[name]})", "rename it"
            )
            return False
        self._names[name] = where
        return True

    def has_service(self, name: str) -> bool:
        """Return True if a service of this name is defined, even if its definition has errors."""
        return f"safApp={name}" in self._names

    def is_free(self, address: str, where: Where, zone: str = "") -> bool:
        """Reserve a virtual IP. Report an error and return False if a node or another step already uses it.

        `zone` is the device of a link-local address, which is unique only there. Empty means any device.
        """
        for node in self._listed:
            if address == node.address:
                what = f"{address} is the address of node {node.name or node.nodeid}"
                self.problems.error(where, what, "use a virtual IP that is not assigned to any machine")
                return False
        uses = self._addresses.setdefault(address, {})
        for other, used_at in uses.items():
            if other == zone or not (other and zone):
                what = f"{address} is already used at {used_at}"
                self.problems.error(where, what, "give each service its own address")
                return False
        uses[zone] = where
        return True

    def is_repeated(self, address: str) -> bool:
        """Return True if a virtual IP has been reserved on more than one device."""
        return len(self._addresses[address]) > 1

    def add(self, group: Group, units: Sequence[Unit], instances: Sequence[Instance]) -> None:
        """Add a group with its units and service instances, and assign their numbers."""
        number, first, instance = len(self.groups), len(self.units), len(self.instances)
        self.units += [replace(one, number=first + i, group=number) for i, one in enumerate(units)]
        self.instances += [replace(one, number=instance + i, group=number) for i, one in enumerate(instances)]
        self.groups.append(
            replace(
                group,
                number=number,
                units=tuple(range(first, first + len(units))),
                instances=tuple(range(instance, instance + len(instances))),
            )
        )

    def cluster(self, **rest: float) -> Cluster:
        """Return the finished model, with a digest by which nodes compare their configurations."""
        made = Cluster(
            nodes=tuple(sorted(self.nodes.values(), key=lambda node: node.nodeid)),
            groups=tuple(self.groups),
            units=tuple(self.units),
            instances=tuple(self.instances),
            alerts=self.alerts if self.groups else (),
            any_node=self.any_node,
            **rest,  # type: ignore[arg-type]
        )
        if not made.groups:
            return made
        return replace(made, digest=int.from_bytes(hash_of(made), "little") or 1)

    # Value parsers.

    def seconds(self, item: Item, unit: str) -> float | None:
        """Parse a duration into seconds, or report an error and return None. A bare number is in `unit`."""
        found = _TIME.fullmatch(item.value)
        if found is None:
            what = f"{item.key}: {item.value!r} is not a duration"
            self.problems.error(item.where, what, "write 500ms, 5s or 2min")
            return None
        if not found[2] and unit == "s":
            warn_of_milliseconds(item, float(found[1]), self.problems)
        return float(found[1]) * _SECONDS[found[2] or unit]

    def number(self, item: Item, least: int = 0) -> int | None:
        """Parse an integer of at least `least`, or report an error and return None."""
        if not item.value.isascii() or not item.value.isdigit() or int(item.value) < least:
            what = f"{item.key}: invalid value {item.value!r}"
            self.problems.error(item.where, what, f"write a whole number of at least {least}")
            return None
        return int(item.value)

    def unknown(self, item: Item, known: Collection[str]) -> None:
        """Report an unknown key and suggest a known one."""
        key = item.key.partition("://")[0]  # a line without '=' may have a URL with a password
        self.problems.error(item.where, f"unknown key {key!r}", suggest(key, known))


def looks_like_time(value: str) -> bool:
    """Return True if a `stop` value is a duration and not a command."""
    return value[:1].isdigit()


def suggest(name: str, known: Collection[str]) -> str:
    """Return a hint that names the closest known name, or lists all of them."""
    import difflib

    close = difflib.get_close_matches(name, known, 1)
    close = close or [one for one in known if name and one.startswith(name)]
    return f"did you mean {close[0]!r}?" if close else f"valid names: {', '.join(sorted(known)) or 'none'}"


class Limits(TypedDict):
    """The fields of Component that its capability model determines."""

    max_active: int
    max_standby: int
    both: bool


def capability(model: str) -> Limits:
    """Return the assignment limits of a capability model. The spellings "1" and "one" are equivalent."""
    model = model.replace("one_", "1_").replace("_one", "_1")
    return {
        "max_active": 0 if model == "no_active" else 1 if model.startswith("1_active") else MANY,
        "max_standby": 1 if "1_standby" in model else MANY if "standby" in model else 0,
        "both": "_and_" in model,
    }
