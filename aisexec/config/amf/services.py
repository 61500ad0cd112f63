"""Parse the `service NAME { run = ... }` syntax: ordered steps that run on one or several nodes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.amf.agent_options import check_notified
from aisexec.config.amf.alerts import is_alert_line
from aisexec.config.amf.aware import as_aware, check_aware
from aisexec.config.amf.building import Builder
from aisexec.config.amf.components import cleanup, components_of, name_of
from aisexec.config.amf.failures import FAILURE_KEYS, with_failure_options
from aisexec.config.amf.foreign_keys import refuse
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.amf.hooks import HOOK_KEYS, hooks_of
from aisexec.config.amf.local_checks import check_addresses, check_command, check_node_list, check_step
from aisexec.config.amf.node_checks import node_checks_of, with_role_checks
from aisexec.config.amf.placement import PLACEMENT_KEYS, SEPARATIONS, flag, with_placement
from aisexec.config.amf.standby import arranged, replicas
from aisexec.config.amf.steps import OPTION_KEYS, PROGRAMS, STEP_OPTIONS, Step, steps_of
from aisexec.config.problems import Where
from aisexec.config.types.cluster import ALL, Component, Group, Instance, Kind, Node, Part, Redundancy, Unit
from aisexec.config.types.disks import may_be_disk

SERVICE_KEYS: Final = (
    "nodes", "copies", "cleanup", "with", "after", "node_checks", "address_probe", "unfenced_takeover",
    "leader_check", "takeover_check", "amf_aware", "restart_with", "accept_lost_commits",
    *PLACEMENT_KEYS, *FAILURE_KEYS, *HOOK_KEYS,
)  # fmt: skip


def add_service(block: Block, builder: Builder) -> None:
    """Add a `service` block to the builder as one service group with a unit on each of its nodes."""
    problems, name = builder.problems, block.name
    if not name or not name.isprintable() or any(letter in name for letter in " ,="):
        problems.error(block.where, f"{name!r} is not a valid service name", "write 'service web {'")
        return
    items = _items(block, builder)
    dn = f"safApp={name}"
    if not builder.is_new(dn, block.where):
        return
    is_aware = flag(items.get("amf_aware"), builder, default=False)
    if is_aware and not check_aware(block, builder):
        return
    nodes = _nodes(items.get("nodes"), block.where, builder)
    copies = _copies(items.get("copies"), builder)
    is_here = any(node.nodeid == builder.here for node in nodes)
    written = steps_of(block, builder)
    steps = _components(block, written, nodes, builder, is_here=is_here)
    if not steps or not nodes:
        return
    lines = [(step, part.kind) for step, made in zip(written, steps, strict=True) for part in made]
    if "cleanup" in items:
        last = cleanup(items["cleanup"], builder)
        steps = [[last], *steps]
        if is_here:
            check_command(items["cleanup"], last.cleanup, builder)
    promoted, standby = replicas(block, len(nodes), builder)
    steps = list(map(list, arranged(steps)))
    has_address = any(component.kind is Kind.ADDRESS for step in steps for component in step)
    if promoted != 1 and has_address:
        what, write = "an address can be on only one node", f"move it to its own service with 'with = {name}'"
        problems.error(block.where, f"{name} is promoted on several nodes, but {what}", write)
        return
    shares = copies != 1 and has_address
    if shares:
        copies = copies or len(nodes)
        steps = _shared(steps, copies, items["copies"], name, builder)
        if not steps:
            return
    components = _with_probe(_named(steps), items.get("address_probe"), builder)
    components = as_aware(components) if is_aware else components
    check_notified(block, components, builder)
    active = copies if promoted == 1 else promoted
    redundancy = Redundancy.TWO_N if active == 1 else Redundancy.N_WAY_ACTIVE
    group = Group(0, f"safSg={name},{dn}", name, redundancy, (), (), active=active)
    if any(step.promotes for step in components):
        group = replace(group, standby=standby)
    instances = [_instance(name, dn, components, group.active)]
    if shares:  # each copy has its own address, so it is a separate service instance
        group = replace(group, redundancy=Redundancy.N_PLUS_M, standby=0, max_active=1)
        labels = [_copy(name, number) for number in range(copies)]
        instances = [replace(_instance(label, dn, components, 1), standby=0) for label in labels]
    group = with_failure_options(with_placement(group, items, builder), items, builder)
    group = replace(group, node_checks=node_checks_of(items.get("node_checks"), builder))
    group = with_role_checks(group, items, builder, has_replicas=any(step.standby for step in components))
    group = replace(group, hooks=hooks_of(items, builder, is_here=is_here))
    accepts_lost_commits = flag(items.get("accept_lost_commits"), builder, default=False)
    group = replace(group, accepts_lost_commits=accepts_lost_commits)
    for key in ("with", "after", "restart_with", *SEPARATIONS):
        if key in items:
            builder.relations.append((items[key], name))
    units = [_unit(node, f"safSu={node.name},{group.name}", components) for node in nodes]
    for unit in (unit for unit in units if unit.nodeid == builder.here):
        _note_lines(lines, unit, builder)
    builder.add(group, _with_takeover(units, group, items.get("unfenced_takeover"), builder), instances)


def _note_lines(written: list[tuple[Step, Kind]], unit: Unit, builder: Builder) -> None:
    """Record the lines of each component of the local unit. Components of one kind keep their order."""
    for kind in {kind for _, kind in written}:
        steps = (step for step, other in written if other is kind)
        components = (component for component in unit.components if component.kind is kind)
        for step, component in zip(steps, components, strict=True):
            builder.local_lines[component.name] = {**step.lines, step.item.key: step.item, "": step.item}


def _with_takeover(units: list[Unit], group: Group, item: Item | None, builder: Builder) -> list[Unit]:
    """Apply `unfenced_takeover` to a service's units."""
    if item is None or not flag(item, builder, default=False):
        return units
    if not (group.is_single_copy and any(map(may_be_disk, units[0].components))):
        what = "'unfenced_takeover' applies only to a service that mounts a disk on one node at a time"
        builder.problems.error(item.where, what, "remove it")
    else:
        what = "unfenced_takeover = yes: two nodes can mount the disk at once, which destroys its files"
        builder.problems.warning(item.where, what, "keep this only if the storage itself admits one writer")
    return [replace(unit, unfenced_takeover=True) for unit in units]


def _with_probe(components: list[Component], item: Item | None, builder: Builder) -> list[Component]:
    """Apply `address_probe` to the virtual IPs among a service's components."""
    if item is None:
        return components
    if not any(component.kind is Kind.ADDRESS for component in components):
        builder.problems.error(item.where, "'address_probe' without an 'address'", "remove it")
    elif not flag(item, builder, default=True):
        what = "address_probe = no: the virtual IP is added even if another host has it"
        builder.problems.warning(item.where, what, "keep this only if the network itself answers for it")
        return [
            replace(component, probes=False) if component.kind is Kind.ADDRESS else component
            for component in components
        ]
    return components


def _instance(name: str, application: str, components: Sequence[Component], active: int) -> Instance:
    dn = f"safSi={name},{application}"
    parts = tuple(Part(f"safCsi={component.name},{dn}", component.name) for component in components)
    return Instance(0, dn, name, 0, parts, active)


def _copy(service: str, number: int) -> str:
    return f"{service}-{number + 1}"


def _items(block: Block, builder: Builder) -> dict[str, Item]:
    """Return the service-level lines by key, and report nested blocks and unknown or duplicate keys."""
    for inner in block.blocks:
        builder.problems.error(inner.where, f"a service cannot contain a {inner.word!r} block", "remove it")
    found: dict[str, Item] = {}
    for item in block.items:
        if item.key in SERVICE_KEYS:
            if found.setdefault(item.key, item) is not item:
                builder.problems.error(item.where, f"duplicate {item.key!r}", "write it once")
        elif item.key.startswith("check") and "://" in item.key:
            builder.problems.error(item.where, "'check' has no '='", "write check = URL")
        elif is_alert_line(item):
            what, write = "an alert is for the whole cluster", "write alert = ... outside the service"
            builder.problems.error(item.where, what, write)
        elif item.key not in (*STEP_OPTIONS, *OPTION_KEYS):
            refuse(item, (*STEP_OPTIONS, *OPTION_KEYS, *SERVICE_KEYS), builder)
    return found


def _nodes(item: Item | None, where: Where, builder: Builder) -> list[Node]:
    if item is None:
        if not builder.has_nodelist:
            what = "without a nodelist, a service must name its nodes"
            builder.problems.error(where, what, "write 'nodes = ADDRESS ADDRESS' with their addresses or ids")
        return builder.every_node()
    found = [builder.node(name, item.where) for name in item.value.replace(",", " ").split()]
    nodes = [node for node in found if node is not None]
    if len(set(nodes)) < len(nodes):
        builder.problems.error(item.where, "a node is listed twice", "list each node once")
    if not found:
        builder.problems.error(item.where, "nodes is empty", "list the node names in order of preference")
    return list(dict.fromkeys(nodes))


def _copies(item: Item | None, builder: Builder) -> int:
    if item is None:
        return 1
    return ALL if item.value == "all" else builder.number(item, 1) or 1


def _shared(
    steps: list[list[Component]], copies: int, item: Item, service: str, builder: Builder
) -> list[list[Component]]:
    """Give each copy of a service one address from each `address` line. Return [] if the counts differ."""
    found = []
    for step in steps:
        if step[0].kind is not Kind.ADDRESS:
            found.append(step)
        elif len(step) == copies:
            found.append(
                [replace(component, instance=_copy(service, number)) for number, component in enumerate(step)]
            )
        else:
            addresses = " ".join(component.address for component in step)
            what = f"copies = {item.value}, but each copy needs its own address"
            builder.problems.error(item.where, what, f"list one per copy: address = {addresses} ...")
            return []
    return found


def _components(
    block: Block, steps: list[Step], nodes: list[Node], builder: Builder, *, is_here: bool
) -> list[list[Component]]:
    """Return the components of each step in start order, or [] if a step is invalid."""
    if not steps:
        write = "write run = COMMAND, or unit = NAME.service"
        builder.problems.error(block.where, f"service {block.name} has nothing to run", write)
    found = [components_of(step, builder) for step in steps]
    if not all(found):
        return []
    for step, made in zip(steps, found, strict=True):
        check_node_list(step.item, made[0], nodes, builder)
    for place, step in enumerate(steps) if is_here else ():
        check_step(step.item, found[place][0], builder)
        # A program that starts earlier, such as a VPN, may create the network device.
        if step.item.key == "address" and not any(
            component.item.key in PROGRAMS for component in steps[:place]
        ):
            check_addresses(step.item, found[place], builder)
    if sum(step.item.key in PROGRAMS for step in steps) > 1:  # a lone program keeps its default name
        names = map(name_of, steps)
        found = [
            [replace(component, name=name) for component in made]
            for name, made in zip(names, found, strict=True)
        ]
    return found


def _named(steps: Sequence[Sequence[Component]]) -> list[Component]:
    """Flatten the steps into a list of components, numbering duplicate names to make them unique."""
    before: Counter[str] = Counter()
    found = []
    for component in (part for step in steps for part in step):
        before[component.name] += 1
        name = component.name if before[component.name] == 1 else f"{component.name}-{before[component.name]}"
        found.append(replace(component, name=name))
    return found


def _unit(node: Node, name: str, components: Sequence[Component]) -> Unit:
    mounts = [place for place, component in enumerate(components) if component.kind is Kind.MOUNT]
    named = tuple(
        replace(component, name=f"safComp={component.name},{name}", carries=place < max(mounts, default=0))
        for place, component in enumerate(components)
    )
    in_order = sum(component.kind not in (Kind.ADDRESS, Kind.CLEANUP) for component in components) > 1
    return Unit(0, name, node.name, 0, node.name, node.nodeid, named, in_order)
