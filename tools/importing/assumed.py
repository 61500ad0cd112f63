"""The corosync.conf that an import assumes, so that the daemon's own checks can judge the output."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from typing import Final, NamedTuple

from aisexec.config.fence_keys import fence_topology
from aisexec.config.grammar import parse
from aisexec.config.model import Quorum
from aisexec.config.schema import Values, validate
from aisexec.services.fencing.fence_topology import Level

_NONE: Final[Mapping[str, str]] = MappingProxyType({})


class Assumed(NamedTuple):
    """A file with the imported fence settings and the nodes. The input does not have corosync.conf."""

    root: Values
    nodes: tuple[str, ...]

    @classmethod
    def of(cls, sections: str, nodes: Sequence[str], own: Mapping[str, str] = _NONE) -> Assumed:
        """Return the file with these sections. `own` has a further line for some nodes."""
        listed = "".join(
            f"node {{\nnodeid: {number}\nname: {name}\nring0_addr: {name}\n{own.get(name, '')}\n}}\n"
            for number, name in enumerate(nodes, start=1)
        )
        text = f"totem {{\nversion: 2\n}}\n{sections}nodelist {{\n{listed}}}\n"
        return cls(validate(parse(text.encode("utf-8", "replace"), "corosync.conf")[0])[0], tuple(nodes))

    @property
    def self_fences(self) -> bool:
        return bool(self.root.one("amf").value("self_fence") == "yes")

    @property
    def has_devices(self) -> bool:
        return bool(self.root.one("amf").all("fence_device"))

    @property
    def cuts_power(self) -> bool:
        """True if every fence level of every node has a power switch."""
        topology, targets = fence_topology(self.root)
        levels: list[Level] = []
        for target in targets:
            with suppress(ValueError):  # the import has refused that level
                levels += topology.levels(target)
        return all(any(one.cuts_power for one in level) for level in levels)

    @property
    def quorum(self) -> Quorum:
        """Two nodes with a fence device use `two_node`. Without one, they need a quorum device."""
        is_pair = len(self.nodes) == 2 and self.has_devices and not self.self_fences
        needed_by = ("two_node",) if is_pair else ()
        return Quorum(provider="corosync_votequorum", two_node=is_pair, proof_needed_by=needed_by)
