"""Report what a service needs but this node lacks, and what else on this node would start it."""

from __future__ import annotations

import re
from collections.abc import Sequence

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.pacemaker_only import check_agent, check_drbd
from aisexec.config.amf.parameters import can_be_promoted, read_parameters
from aisexec.config.disk_uses import list_disk_uses
from aisexec.config.inspection import Inspection
from aisexec.config.problems import Problem, Where
from aisexec.config.types.cluster import META, NODE_LIST, Cluster, Component, Group, Kind, Node
from aisexec.config.types.disk_identity import UNCOMPARED, doubt_about
from aisexec.config.types.disks import is_kernel_name, mount_unit_of, source_of
from aisexec.config.types.findings import Hazard
from aisexec.config.types.hazards import DISK_NEEDS, list_disk_conflicts, list_hazards
from aisexec.config.types.prerequisites import (
    VALIDATE,
    Need,
    Prerequisite,
    Unmet,
    key_of_finding,
    list_prerequisites,
)


def check_prerequisites(cluster: Cluster, builder: Builder) -> None:
    """Report the unmet prerequisites. None stops the daemon, which has other services to run.

    This needs the whole file, because one service may provide what another needs.
    """
    inspection = Inspection(builder.machine)
    problems = []
    for unit, listed in list_prerequisites(cluster, builder.here):
        for (step, key), wanted in listed:
            if (lines := builder.local_lines.get(step.name)) is None:
                continue
            if wanted.need is Need.VALID_AGENT:
                _validate(lines[""], step, cluster.groups[unit.group], builder)
            for unmet in inspection.unmet(wanted):
                if key in lines:
                    problems.append(_as_problem(lines[key], wanted, unmet))
                else:  # as for the unit in `run = systemctl start UNIT`
                    problems.append(_as_problem(lines[""], wanted, unmet._replace(refuses=False)))
    builder.problems.found.extend(dict.fromkeys(problems))


def check_hazards(cluster: Cluster, builder: Builder, *, has_provider: bool) -> None:
    """Report the hazards of this node's services. After a start or a reload, the start checks do that."""
    if not builder.machine.is_searched:
        return
    inspection = Inspection(builder.machine)
    conflicts = list_disk_conflicts(cluster, builder.here)
    for unit in (unit for unit in cluster.units if unit.nodeid == builder.here):
        listed = list_hazards(cluster, unit, has_provider=has_provider)
        for (step, _), wanted in (*listed, *conflicts.get(unit.number, ())):
            if (lines := builder.local_lines.get(step.name)) is None:  # it is no `service` block
                continue
            for unmet in inspection.unmet(wanted):
                hazard = Hazard(cluster.groups[unit.group].label, wanted.need in DISK_NEEDS, unmet.uuid)
                what = f"service {hazard.service} is unsafe: {unmet.problem}"
                problem = Problem(lines[""].where, what, unmet.remedy, warning=True, hazard=hazard)
                builder.problems.found.append(problem)
    _note_disks(cluster, builder)


def _note_disks(cluster: Cluster, builder: Builder) -> None:
    """Record this node's disks, and warn of those that only a comparison with other nodes can judge."""
    places = {name: lines[""].where for name, lines in builder.local_lines.items()}
    problems = builder.problems
    problems.disks = list_disk_uses(cluster, builder.here, builder.machine, places)
    for use in (use for use in problems.disks if use.remedy):
        write = "make sure that they do not, because their disks have not been compared"
        where = Where(use.file, use.line)
        problems.found.append(Problem(where, doubt_about(use), write, warning=True, hazard=UNCOMPARED))


def _as_problem(item: Item, wanted: Prerequisite, unmet: Unmet) -> Problem:
    return Problem(
        item.where,
        f"{item.key}: {unmet.problem}",
        unmet.remedy,
        warning=True,
        is_objection=unmet.refuses,
        is_missing=wanted.need in (Need.PROGRAM, Need.UNIT),
        key="" if unmet.is_guess else key_of_finding(wanted, unmet),
    )


def _validate(item: Item, agent: Component, group: Group, builder: Builder) -> None:
    # The agent of a copy or a replica needs variables that only the daemon has.
    if group.enabled and group.is_single_copy and not agent.standby:
        problem = builder.machine.validate_resource(agent)
        _warn(item, problem and f"{VALIDATE} fails: {problem}", "provide what the agent needs", builder)


def check_step(item: Item, component: Component, builder: Builder) -> None:
    """Apply those rules for a step on this machine that are no prerequisites of its start."""
    machine = builder.machine
    if component.is_dlm and any(not name.startswith(META) for name, _ in component.env):
        _warn(item, "dlm has no parameters", "put dlm_controld's options in /etc/dlm/dlm.conf", builder)
    if component.is_dlm and machine.started_at_boot("dlm.service"):
        write = "systemctl disable --now dlm.service"
        _warn(item, "dlm.service starts dlm_controld at boot", write, builder)
    if (
        component.kind is Kind.AGENT
        and not component.is_dlm
        and not machine.command_problem(component.instantiate[0])
    ):
        _check_parameters(item, component, builder)
    check_drbd(item, component, builder)
    if machine.is_searched:
        _check_device_name(item, component, builder)
    if item.key == "unit":
        _check_unit(item, component.systemd_unit, builder)


def _check_device_name(item: Item, component: Component, builder: Builder) -> None:
    device = source_of(component).device
    if unit := mount_unit_of(component):
        sources = re.findall(r"^\s*What\s*=[ \t]*(\S*)", builder.machine.unit_text(unit), re.MULTILINE)
        device = sources[-1] if sources else ""
    if is_kernel_name(device):
        what = f"the kernel assigns the name {device}, so it can be another disk after a reboot"
        _warn(item, what, "name the disk by its link in /dev/disk/by-id, or by UUID=", builder)


def _check_unit(item: Item, unit: str, builder: Builder) -> None:
    machine = builder.machine
    if parts := machine.grouped_units(unit):
        what = f"{unit} only groups other units, so their failures would go unnoticed"
        _object(item, what, f"write unit = {' and unit = '.join(parts)} instead", builder)
    if line := machine.ordered_after_daemon(unit):
        what = f"{line} forms an ordering cycle, because the cluster orders its units before the daemon"
        _warn(item, what, "remove it with 'systemctl edit --full'", builder)
    for member in machine.unit_members(unit) or [unit]:
        if command := machine.login_command(member):
            what = f"{member} runs {command}, so a program that detaches can leave it and survive a stop"
            _warn(item, what, f"set User= instead, with 'systemctl edit --full {member}'", builder)
    if unit.endswith(".automount"):
        what = f"the stop of {unit} detaches its file system even while that is in use"
        _warn(item, what, "write a mount line instead", builder)


def check_node_list(item: Item, component: Component, nodes: Sequence[Node], builder: Builder) -> None:
    """Object to a `node_list` that names an unknown node, or lacks one of the service's `nodes`."""
    value = dict(component.env).get(NODE_LIST)
    if value is None or not component.takes_node_list or not builder.has_nodelist:
        return
    listed, write = value.lower().split(), "remove node_list, which defaults to the nodes of the service"
    known = {name.lower() for name in builder.listed_names}
    for name in (name for name in listed if name not in known):
        _object(item, f"node_list names {name!r}, which is not a node of the cluster", write, builder)
    for name in (node.name for node in nodes if node.name.lower() not in listed):
        _object(item, f"node_list lacks {name}, whose replica could never take over", write, builder)


def check_addresses(item: Item, components: Sequence[Component], builder: Builder) -> None:
    """Object to each virtual IP of an `address` line that no device of this node can take."""
    for component in components:
        device, address = component.device, component.address
        if device and not builder.machine.has_network_device(device):
            what = f"there is no network device {device} on this node"
            write = "name one that `ip link` shows on all nodes of the service"
            _object(item, what, write, builder, is_missing=True)
        elif not device and not builder.machine.has_subnet(address):
            what = f"there is no network device in the subnet of {address} on this node"
            write = f"correct the address, or name the device, as in address = {address} eth0"
            _object(item, what, write, builder, is_missing=True)


def check_command(item: Item, command: tuple[str, ...], builder: Builder) -> None:
    """Warn if the program of a service-level command, such as `cleanup`, is missing on this node."""
    if command:
        _object(item, builder.machine.command_problem(command[0]), "install it", builder, is_missing=True)


def _check_parameters(item: Item, component: Component, builder: Builder) -> None:
    """Check an OCF agent's parameters against its metadata. They can differ between versions of the agent."""
    program = component.instantiate[0]
    try:
        metadata = builder.machine.describe_resource(program)
        known = read_parameters(metadata)
    except ValueError as error:
        what = f"cannot read the metadata of {program}: {error}"
        _warn(item, what, f"run '{program} meta-data' to see why", builder)
        return
    if metadata:
        check_agent(item, builder)
    if component.promotes and known and not can_be_promoted(metadata):
        write = "write copies = all instead of 'standby' and 'promoted'"
        _warn(item, f"{program} cannot be promoted", write, builder)
    given = {name.removeprefix("OCF_RESKEY_") for name, _ in component.env if not name.startswith(META)}
    agent = component.instantiate[0].rpartition("/")[2]
    for name in sorted(given - known.keys()) if known else ():
        _warn(item, f"{agent} has no parameter {name!r}", suggest(name, known), builder)
    if component.takes_node_list:
        given.add("node_list")
    for name, parameter in known.items():
        if parameter.required and not {name, parameter.formerly} & given:
            _warn(item, f"{agent} needs parameter {name!r}", f"write {name}=...", builder)


def _warn(item: Item, problem: str, write: str, builder: Builder) -> None:
    if problem:
        builder.problems.warning(item.where, f"{item.key}: {problem}", write)


def _object(item: Item, problem: str, write: str, builder: Builder, *, is_missing: bool = False) -> None:
    if problem:
        builder.problems.objection(item.where, f"{item.key}: {problem}", write, is_missing=is_missing)
