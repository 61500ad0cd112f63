"""Convert the agents `ping` and `ethmonitor`, and the rules that read their attributes, to node checks."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from aisexec.config.amf.node_checks import PING_HOSTS_MAX
from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.draft import Block, Line
from aisexec_tools.importing.translation.resources import META, Resource
from aisexec_tools.importing.translation.rules import Rule
from aisexec_tools.importing.translation.steps import OPERATION_KEYS, Primitive, operation_settings

TUNING: Final = {
    "ping": ("attempts", "timeout"),
    "ethmonitor": (
        "repeat_count", "repeat_interval", "pktcnt_timeout", "arping_count", "arping_timeout",
        "arping_cache_entries", "link_status_only",
    ),
}  # fmt: skip
"""The parameters that tune a test which aisexec performs in its own way."""

DIFFERENCES: Final = {
    "ping": "each round sends one packet to a host and waits a second, and 'fall' rounds in a row must fail",
    "ethmonitor": "aisexec watches the carrier and reacts within a second; it does not test for traffic",
}


@dataclass(slots=True)
class Probe:
    """An agent that counts the hosts or links that work, and writes a multiple of that to an attribute."""

    resource: Resource
    primitive: Primitive
    key: str
    targets: list[str]
    multiplier: int
    options: list[Line]
    blocks: dict[tuple[str, bool], Block] = field(default_factory=dict)


class NodeChecks:
    """The probes of a CIB, by the attribute that each one writes."""

    def __init__(self, cluster: Cluster, resources: list[Resource]) -> None:
        self._cluster = cluster
        self.probes: dict[str, Probe] = {}
        for resource in resources:
            for primitive in resource.primitives:
                self._read(resource, primitive)

    def _read(self, resource: Resource, primitive: Primitive) -> None:
        given, meta, kind = primitive.parameters, primitive.meta, primitive.type
        primitive.element.differ(
            f"it runs only as a node check of the services whose rules read it: {DIFFERENCES[kind]}"
        )
        given.ignore(("debug", "pidfile", "use_fping"), "it affects only the agent's own working")
        for name in TUNING[kind]:
            given.differ(name, DIFFERENCES[kind])
        meta.ignore((*META, "resource-stickiness", "interleave", "notify"), "a node check is not managed")
        if meta.parsed("target-role", values.role, "started") == "stopped":
            meta.refuse("target-role", "a node check cannot be disabled")
        copies = (
            resource.clone.parsed("clone-max", values.count, values.INFINITY)
            if resource.clone is not None
            else 0
        )
        if copies < max(1, len(self._cluster.nodes)):
            resource.element.refuse("a node check runs on all nodes, but this resource does not")
        intervals = []
        for operation in primitive.operations:
            settings = operation_settings(operation, self._cluster)
            settings.ignore(OPERATION_KEYS, "the agent does not run")
            if operation.get("name") not in ("start", "stop", "monitor", "reload", "reload-agent"):
                operation.differ("a node check has no such operation")
            if operation.get("name") == "monitor" and kind == "ping":
                intervals.append(settings.parsed("interval", values.milliseconds, 0))
        options = []
        dampen = given.parsed("dampen", values.milliseconds, 0)
        given.differ("dampen", "'fall' times 'every' is the delay, and a recovery counts at once")
        if every := min(filter(None, intervals), default=0):
            options.append(("every", values.duration(every)))
            if dampen:
                options.append(("fall", str(1 + -(-dampen // every))))
        if kind == "ping":
            key, targets, attribute = "ping", given.take("host_list").split(), given.take("name", "pingd")
        else:
            key, targets = "link", given.take("interface").split()
            attribute = given.take("name") or f"ethmonitor-{given.peek('interface')}"
        if not 0 < len(targets) <= PING_HOSTS_MAX or attribute in self.probes:
            primitive.element.refuse(f"it needs 1 to {PING_HOSTS_MAX} targets and an attribute of its own")
            if attribute in self.probes:
                self.probes[attribute].resource.inputs.append(primitive.element)
            return
        multiplier = given.parsed("multiplier", values.count, 1)
        self.probes[attribute] = Probe(resource, primitive, key, targets, multiplier, options)

    def checks(self, element: Element, rule: Rule, attribute: str, score: int | None) -> list[Block]:
        """Return the checks that replace a rule about one attribute. A score of None is the attribute's
        value.
        """
        probe = self.probes[attribute]
        total = len(probe.targets)
        holds = [rule.holds({attribute: str(working * probe.multiplier)}) for working in range(total + 1)]
        if score is None:
            is_good, needs_all = all(holds[1:]), True
        else:
            passes = [one == (score > 0) for one in holds]
            needs_all = passes == [False] * total + [True]
            is_good = needs_all or passes == [False] + [True] * total
        if not is_good or (not self._cluster.is_symmetric and (score is None or score > 0)):
            element.refuse("a node check can only prefer or require that one target, or each target, works")
            return []
        stops = score is not None and score < 0
        if score != -values.INFINITY:
            element.differ("the node check outweighs all node preferences and stickiness")
        groups = probe.targets if needs_all else [" ".join(probe.targets)]
        return [self._block(probe, targets, stops=stops) for targets in groups]

    def _block(self, probe: Probe, targets: str, *, stops: bool) -> Block:
        if (targets, stops) not in probe.blocks:
            name = probe.primitive.name + (f"-{len(probe.blocks) + 1}" if probe.blocks else "")
            block = probe.blocks[targets, stops] = self._cluster.draft.add(
                "node_check", name, probe.primitive.element
            )
            block.inputs = probe.resource.inputs
            block.lines = [
                (probe.key, targets),
                *probe.options,
                *([("if_all_fail", "stop")] if stops else []),
            ]
        return probe.blocks[targets, stops]
