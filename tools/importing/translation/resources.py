"""Convert primitives, groups and clones to services."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import pairwise
from typing import Final, NamedTuple

from aisexec.config.amf.grammar import Item
from aisexec.config.amf.steps import PROGRAMS
from aisexec.config.amf.storage import provides_storage
from aisexec.config.problems import Where
from aisexec_tools.importing.accounting import Element, Outcome
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.draft import Block
from aisexec_tools.importing.translation.failures import FAILURE_META, failure_lines
from aisexec_tools.importing.translation.settings import Option, Settings, claim, refuse_all
from aisexec_tools.importing.translation.steps import OPERATION_KEYS, Primitive, Step, add_operations, step_of

_DIFFERENT, _LOST = Outcome.DIFFERENT, Outcome.NOT_CONVERTED
_UNMANAGED: Final = "aisexec cannot leave one service unmanaged"
_ONE_COPY: Final = "a node runs at most one copy, and all copies are alike"
_AZURE_PROBE: Final = (
    "address_probe = no is set because of azure-lb: Azure may answer every ARP request, so the address would"
    " seem to be in use"
)

META: Final[Mapping[str, Option]] = {
    "is-managed": Option(("true",), _LOST, _UNMANAGED),
    "maintenance": Option(("false",), _LOST, _UNMANAGED),
    "multiple-active": Option(("stop_start",), _DIFFERENT, "all copies are stopped, and then one is started"),
    "allow-migrate": Option(("false",), _DIFFERENT, "a move is a stop and a start, not a live migration"),
    "priority": Option(("0",), _DIFFERENT, "services have no priorities; the one with 'apart' gives way"),
    "requires": Option(("fencing", "unfencing"), _DIFFERENT, "every start waits for quorum and fencing"),
    "allow-unhealthy-nodes": Option((), Outcome.IRRELEVANT, "it matters only with a node-health-strategy"),
    "description": Option((), Outcome.IRRELEVANT, "it is only a label"),
}  # fmt: skip
CLONE_META: Final[Mapping[str, Option]] = {
    **dict.fromkeys(
        ("clone-node-max", "promoted-node-max", "master-node-max"), Option(("1",), _LOST, _ONE_COPY)
    ),
    "globally-unique": Option(("false",), _LOST, _ONE_COPY),
    "ordered": Option(("false",), _DIFFERENT, "the copies start and stop at the same time, and not in turn"),
    "clone-min": Option(("0", "1"), _LOST, "a service cannot wait for a number of copies"),
}
GROUP_META: Final[Mapping[str, Option]] = dict.fromkeys(
    ("ordered", "collocated"), Option(("true",), _LOST, "the steps of a service run in order and on one node")
)
CLONE_KEYS: Final = ("clone-max", "promotable", "promoted-max", "master-max", "notify", "interleave")
META_KEYS: Final = (*META, *FAILURE_META, "target-role", "resource-stickiness", "critical")


class Kind(Enum):
    """What a top-level resource becomes."""

    SERVICE = auto()
    FENCE_DEVICE = auto()
    NODE_CHECK = auto()


@dataclass(slots=True, eq=False)
class Resource:
    """A top-level resource. A group becomes several services if one service cannot keep its meaning."""

    element: Element
    inputs: list[Element]
    kind: Kind = Kind.SERVICE
    primitives: list[Primitive] = field(default_factory=list)
    clone: Settings | None = None
    """The meta attributes of the clone, if the resource is one."""
    is_promotable: bool = False
    services: dict[Primitive, Block] = field(default_factory=dict)
    head: Block | None = None
    """The first service, which the others follow."""
    stickiness: int = 0
    is_critical: bool = True
    is_enabled: bool = True


class Reference(NamedTuple):
    """What a name in a constraint stands for: a resource, or some of its primitives."""

    resource: Resource
    primitives: Sequence[Primitive]

    def service(self, place: int) -> Block:
        """Return the service of the first (0) or last (-1) primitive."""
        found = self.resource.services[self.primitives[place]] if self.primitives else self.resource.head
        assert found is not None
        return found


class Resources:
    """All resources of a CIB, by the names that constraints may use."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._templates = {one.get("id"): one for one in cluster.children("resources", "template")}
        self.by_name: dict[str, Reference] = {}
        self.collections: dict[str, list[str]] = {name: [] for name in self._templates}
        """The resources of each tag and template."""
        self._ignore_defaults()
        tags = ("primitive", "group", "clone", "master", "bundle")
        self.all = [self._read(element) for element in cluster.children("resources", *tags)]
        for name, template in self._templates.items():
            if not self.collections[name]:
                refuse_all(template, "no resource uses the template")
        for tag in cluster.children("tags", "tag"):
            for one in (tag, *tag.all("obj_ref")):
                claim(one, "id")
            self.collections[tag.get("id")] = [one.get("id") for one in tag.all("obj_ref")]
        primitives = [primitive for resource in self.all for primitive in resource.primitives]
        self._is_on_azure = any(one.type == "azure-lb" for one in primitives)
        self._route_sources = {
            one.parameters.peek("ipaddress") for one in primitives if one.type == "IPsrcaddr"
        }
        for resource in self.all:
            if resource.kind is Kind.SERVICE:
                self._add_services(resource)

    def _ignore_defaults(self) -> None:
        """Record the known defaults as irrelevant. Each one that applies to a resource gets a worse outcome.
        """
        for section, known in (
            ("rsc_defaults", META_KEYS),
            ("op_defaults", set(OPERATION_KEYS) - {"interval"}),
        ):
            self._cluster.defaults(section, {})
            for pair in (
                pair for one in self._cluster.children(section, "meta_attributes") for pair in one.children
            ):
                if pair.tag == "nvpair" and pair.get("name") in known:
                    pair.ignore("it applies to no service", "id", "name", "value")

    def _read(self, element: Element) -> Resource:
        resource = Resource(element, [element, *self._cluster.sets.referenced(element)])
        if element.tag == "bundle":
            refuse_all(element, "aisexec has no bundles; run the container as a unit or with its agent")
            for one in element.find("bundle", "primitive"):
                self.by_name[one.get("id")] = Reference(resource, ())
            return resource
        self._descend(element, resource, Settings(), Settings())
        if not resource.primitives:
            element.refuse("it has no resources")
        elif all(one.standard == "stonith" for one in resource.primitives):
            resource.kind = Kind.FENCE_DEVICE
        elif all(one.standard == "ocf" and one.type in ("ping", "ethmonitor") for one in resource.primitives):
            resource.kind = Kind.NODE_CHECK
        return resource

    def _descend(self, element: Element, resource: Resource, parameters: Settings, meta: Settings) -> None:
        sets, first = self._cluster.sets, len(resource.primitives)
        claim(element, "id")
        own_parameters, own = sets.read(element, "instance_attributes"), sets.read(element, "meta_attributes")
        self._cluster.ignore_utilization(element)
        if element.tag == "primitive":
            _ignore_clone_options(own, resource)
            resource.primitives.append(
                self._primitive(element, resource, (own_parameters, parameters), (own, meta))
            )
        else:
            if element.tag == "group":
                _ignore_clone_options(own, resource)
                own.judge(GROUP_META)
            else:
                own.judge(CLONE_META)
                if sum(1 for _ in element.all("primitive", "group")) > 1:
                    element.refuse("a clone has exactly one resource")
                resource.clone = own
                resource.is_promotable = own.flag("promotable", otherwise=False) or element.tag == "master"
            for child in element.all("primitive", *(() if element.tag == "group" else ("group",))):
                self._descend(child, resource, own_parameters + parameters, own + meta)
        if element.get("id") in self.by_name:
            element.refuse("another resource has the same id")
        self.by_name[element.get("id")] = Reference(resource, resource.primitives[first:])

    def _primitive(
        self,
        element: Element,
        resource: Resource,
        parameters: tuple[Settings, Settings],
        meta: tuple[Settings, Settings],
    ) -> Primitive:
        """Return a primitive. The pairs hold its own settings and its parents', which its template's precede.
        """
        sets, agent = self._cluster.sets, element
        from_template = Settings(), Settings()
        if template := self._templates.get(element.get("template")):
            self.collections[element.take("template")].append(element.get("id"))
            resource.inputs += [template, *sets.referenced(template)]
            from_template = sets.read(template, "instance_attributes"), sets.read(template, "meta_attributes")
            self._cluster.ignore_utilization(template)
            _ignore_clone_options(from_template[1], resource)
            agent = template
        claim(agent, "class", "provider", "type")
        own = self._operations(element)
        replaced = {_operation_key(one) for one in own}
        for operation in self._operations(agent) if template else ():
            if _operation_key(operation) in replaced:
                operation.ignore("a resource overrides it", "id", "name", *OPERATION_KEYS)
            else:
                own.append(operation)
        defaults = self._cluster.defaults("rsc_defaults", {"rsc_expression": agent})
        return Primitive(
            element, agent, parameters[0] + from_template[0] + parameters[1],
            meta[0] + from_template[1] + meta[1] + defaults, own,
        )  # fmt: skip

    def _operations(self, holder: Element) -> list[Element]:
        lists = [self._cluster.sets.resolve(one) for one in holder.all("operations")]
        for one in lists:
            claim(one)
        return [operation for one in lists for operation in one.all("op")]

    def _add_services(self, resource: Resource) -> None:
        cluster, element = self._cluster, resource.element
        is_clone = resource.clone is not None
        steps = [step_of(one, self._route_sources, is_clone=is_clone) for one in resource.primitives]
        running = self._read_meta(resource)
        resource.is_enabled = running > 0
        blocks: list[Block] = []
        for part in (*_parts(steps[:running]), *_parts(steps[running:])) or ([],):
            name = part[0].primitive.name if blocks else element.get("id")
            block = cluster.draft.add("service", name, element)
            block.inputs = resource.inputs
            self._fill(block, part, resource)
            if part and part[0] in steps[running:]:
                block.lines.append(("enabled", "no"))
            resource.services |= {step.primitive: block for step in part}
            blocks.append(block)
        resource.head = blocks[0]
        for before, block in pairwise(blocks):
            block.relate("with", before)
            block.relate("after", before)
            block.relate("restart_with", before)

    def _read_meta(self, resource: Resource) -> int:
        """Read the primitives' meta attributes. Return how many come before the first disabled one."""
        properties, disabled = self._cluster.properties, []
        is_all_stopped = properties.flag("stop-all-resources", otherwise=False)
        for place, primitive in enumerate(resource.primitives):
            meta = primitive.meta
            meta.judge(META)
            role = meta.parsed("target-role", values.role, "started")
            if role == "unpromoted":
                meta.refuse("target-role", "aisexec always promotes a replica")
            if role == "stopped" or is_all_stopped:
                disabled.append(place)
            stickiness = meta.parsed("resource-stickiness", values.score, 0)
            if stickiness < 0:
                meta.refuse("resource-stickiness", "a service does not leave a node without a reason")
            resource.stickiness = values.add_scores(resource.stickiness, stickiness)
            if not meta.flag("critical", otherwise=True):
                resource.is_critical = False
                if place:
                    meta.differ("critical", "a failure of any step can move the whole service")
        return min(disabled, default=len(resource.primitives))

    def _fill(self, block: Block, steps: Sequence[Step], resource: Resource) -> None:
        programs = [step for step in steps if step.key in PROGRAMS]
        # With at most one program, amf.conf gives all options to that program, or else to the last step.
        with_options = steps if len(programs) > 1 else programs or steps[-1:]
        for step in steps:
            add_operations(
                step, self._cluster, has_options=step in with_options, is_promotable=resource.is_promotable,
                is_clone=resource.clone is not None,
            )  # fmt: skip
            block.lines += [(step.key, step.value), *step.options]
            meta = step.primitive.meta
            meta.ignore(["interleave"], "it matters only for an order between clones")
            if meta.flag("notify", otherwise=False) and step.key == "agent" and resource.clone is not None:
                block.lines.append(("meta", "notify=true"))
        addresses = [step for step in steps if step.key == "address"]
        if addresses and self._is_on_azure:
            block.lines.append(("address_probe", "no"))
            addresses[0].primitive.element.differ(_AZURE_PROBE)
        block.lines += failure_lines([one.primitive.meta for one in steps], resource.is_promotable)
        if resource.clone is not None:
            self._add_copies(block, resource, resource.clone)

    def _add_copies(self, block: Block, resource: Resource, meta: Settings) -> None:
        nodes = len(self._cluster.nodes)
        copies = meta.parsed("clone-max", lambda text: values.count(text) or None, 0)
        is_everywhere = not copies or copies >= nodes > 0
        if not resource.is_promotable:
            meta.ignore(("promoted-max", "master-max"), "the clone is not promotable")
            block.lines.append(("copies", "all" if is_everywhere else str(copies)))
            return
        if len(resource.primitives) > 1:
            resource.element.refuse("aisexec cannot promote several resources together")
        promoted = 1
        for name in ("master-max", "promoted-max"):
            promoted = meta.parsed(name, lambda text: values.count(text) or None, promoted)
        promoted = min(promoted, copies or promoted)
        if promoted > 1:
            block.lines.append(("promoted", "all" if promoted >= nodes > 0 else str(promoted)))
        if promoted == 1 or not is_everywhere:
            block.lines.append(("standby", "all" if is_everywhere else str(copies - promoted)))


def _ignore_clone_options(meta: Settings, resource: Resource) -> None:
    """Claim a clone's options on another element. Inside a clone, Pacemaker reads globally-unique there."""
    meta.ignore((*CLONE_KEYS[:-2], *CLONE_META), "only a clone reads it")
    if resource.clone is not None:
        meta.judge({"globally-unique": CLONE_META["globally-unique"]})


def _operation_key(operation: Element) -> tuple[str, bool]:
    return operation.get("name"), values.role(operation.get("role")) == "promoted"


def _parts(steps: Sequence[Step]) -> Iterator[Sequence[Step]]:
    """Split steps so that they keep their order, although a service starts its only program last."""
    places = [place for place, step in enumerate(steps) if step.key in PROGRAMS]
    items = [Item(step.key, step.value, Where("", place)) for place, step in enumerate(steps)]
    cut = places[0] + 1 if len(places) == 1 and not provides_storage(items[places[0]], items) else len(steps)
    return filter(None, (steps[:cut], steps[cut:]))
