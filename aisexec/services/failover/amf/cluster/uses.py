"""An index of the resources that the services of one amf.conf use."""

from __future__ import annotations

from collections.abc import KeysView

from aisexec.config.types.cluster import Cluster, Component
from aisexec.config.types.resources import ResourceKey, ResourceKind
from aisexec.services.failover.amf.messages import Leftover
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.runner.leftovers import Use
from aisexec_ipc.structure import NamedTuple


class _Step(NamedTuple):
    """The values that are derived from one step's definition."""

    component: Component
    use: Use
    checksum: int
    short_name: str

    @classmethod
    def of(cls, component: Component) -> _Step:
        use = Use.of(component)
        return cls(component, use, use.checksum, short_name(component.name))


class ConfiguredUses:
    """The uses of one amf.conf. A `Use` is a service's name with the key of a resource, such as a disk."""

    def __init__(self, cluster: Cluster, previous: ConfiguredUses | None = None) -> None:
        """`previous` is the index before a reload. It saves the hashing of the unchanged steps."""
        self.digest = cluster.digest
        self.group_of: dict[Use, int] = {}
        """The number of the group that each use belongs to."""
        self.of_group: dict[int, dict[Use, None]] = {}
        """The uses of each group, as an ordered set."""
        self.of_node: dict[int, dict[Use, str]] = {}
        """The uses of each node's units, with the names of their steps."""
        self.by_checksum: dict[int, Use] = {}
        self._steps: dict[str, _Step] = {}
        previous_steps = {} if previous is None else previous._steps
        for unit in cluster.units:
            for component in unit.components:
                step = previous_steps.get(component.name)
                if step is None or step.component != component:
                    step = _Step.of(component)
                self._steps[component.name] = step
                self.group_of[step.use] = unit.group
                self.of_group.setdefault(unit.group, {})[step.use] = None
                self.of_node.setdefault(unit.nodeid, {})[step.use] = step.short_name
                self.by_checksum[step.checksum] = step.use

    @property
    def all(self) -> KeysView[Use]:
        """All uses, in the order of amf.conf."""
        return self.group_of.keys()

    def removed_from(self, nodeid: int, previous: ConfiguredUses) -> list[Leftover]:
        """Return a presumed leftover for each step that the reload has taken from a node."""
        kept = self.of_node.get(nodeid, {})
        before = previous.of_node.get(nodeid, {})
        return [Leftover(use.key, use.service, name) for use, name in before.items() if use not in kept]

    def added_since(self, previous: ConfiguredUses) -> set[Use]:
        """Return the uses that the reload has added, and those of each disk that another service has lost.

        The second kind counts as added, because the node that still has the disk may forget the key of
        that leftover in a restart. Only a new step waits for a leftover with an unknown key.
        """
        former_users: dict[ResourceKey, set[str]] = {}
        for nodeid, before in previous.of_node.items():
            for use in before.keys() - self.of_node.get(nodeid, {}).keys():
                if use.key.kind is ResourceKind.DISK:
                    former_users.setdefault(use.key, set()).add(use.service)
        added = self.all - previous.all
        for use in self.all:
            if former_users.get(use.key, set()) - {use.service}:
                added.add(use)
        return added
