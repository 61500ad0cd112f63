"""Report what a service needs but this node lacks, and what else on this node would start it."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.amf.pacemaker_only import check_agent, check_drbd
from aisexec.config.amf.parameters import can_be_promoted, read_parameters
from aisexec.config.amf.steps import Step
from aisexec.config.fstab import FSTAB
from aisexec.config.types.cluster import META, NODE_LIST, SHIPPED_SCRIPTS, Cluster, Component, Kind, Node
from aisexec.config.types.disks import mount_unit_of, source_of
from aisexec.config.types.prerequisites import VALIDATE, Need, first_agent, prerequisites


def check_on_this_node(step: Step, component: Component, builder: Builder, *, follows_agent: bool) -> None:
    """Check a step against this machine. No problem stops the daemon, which has other services to run."""
    machine = builder.machine
    commands = (
        (step.item, ("dlm_controld",) if component.is_dlm else component.instantiate),
        (step.lines.get("check"), _check(component)),
        (step.lines.get("prepare"), component.prepare),
    )
    for item, command in commands:
        if item is not None and item.key != "unit" and command and not _is_shipped(item, component):
            _object(item, machine.command_problem(command[0]), "install it", builder, is_missing=True)
    if component.is_dlm and any(not name.startswith(META) for name, _ in component.env):
        _warn(step.item, "dlm has no parameters", "put dlm_controld's options in /etc/dlm/dlm.conf", builder)
    if component.is_dlm and machine.started_at_boot("dlm.service"):
        write = "systemctl disable --now dlm.service"
        _warn(step.item, "dlm.service starts dlm_controld at boot", write, builder)
    if (
        component.kind is Kind.AGENT
        and not component.is_dlm
        and not machine.command_problem(component.instantiate[0])
    ):
        _check_parameters(step.item, component, builder)
    check_drbd(step.item, component, builder)
    if component.mount[0] and not follows_agent:  # An agent such as DRBD's creates the device.
        _warn(step.item, machine.device_problem(component.mount[0]), "set it up", builder)
    if step.item.key == "unit":
        _check_unit(step.item, component.systemd_unit, builder)
    if step.item.key == "run":
        _check_own_unit(step.item, component, builder)
    if component.user:
        problem = machine.account_problem(component.user)
        _object(step.lines["user"], problem, "create it, with the same id on all nodes", builder)
    if "directory" in step.lines:
        problem = machine.directory_problem(component.directory)
        _warn(step.lines["directory"], problem and f"{component.directory}: {problem}", "create it", builder)


def check_prerequisites(root: Block, cluster: Cluster, builder: Builder) -> None:
    """Warn of what only the whole file can decide, because another service may provide it."""
    machine = builder.machine
    if machine.unmet is None:
        return
    places = {block.name: block.where for block in root.named("service")}
    for number, all_wanted in prerequisites(cluster, builder.here).items():
        unit = cluster.units[number]
        group = cluster.groups[unit.group]
        where = places.get(group.label, root.where)
        for wanted in all_wanted:
            if wanted.need in (Need.USABLE_UNIT, Need.MOUNT_POINT) and (unmet := machine.unmet(wanted)):
                builder.problems.warning(where, f"service {group.label}: {unmet.problem}", unmet.remedy)
            agent = first_agent(unit.components) if wanted.need is Need.VALID_AGENT else None
            # The agent of a copy or a replica needs variables that only the daemon has.
            if agent is None or agent.standby or not group.is_single_copy:
                continue
            if problem := machine.validate_resource(agent):
                what = f"service {group.label}: its agent's {VALIDATE} fails: {problem}"
                builder.problems.warning(where, what, "provide what the agent needs")


def check_fstab(item: Item, component: Component, builder: Builder, *, moves: bool) -> None:
    """Report the fstab lines that mount a step's file system at boot. For an exclusive disk, object to them.

    `moves` is True if the step runs on one of several nodes at a time.
    """
    fstab = builder.machine.fstab
    if fstab is None:
        return
    unit = mount_unit_of(component)
    source = fstab.source_of_unit(unit) if unit else source_of(component)
    if source is None or not source.device:
        return
    report = _object if moves and source.is_exclusive else _warn
    for entry in fstab.mounted_at_boot(source):
        what = f"line {entry.number} of {FSTAB} mounts it at boot, even if the service runs on another node"
        report(item, f"{what}: {entry.text}", entry.remedy, builder)


def _check_unit(item: Item, unit: str, builder: Builder) -> None:
    machine = builder.machine
    _object(item, machine.unit_problem(unit), "install it", builder, is_missing=True)
    members = machine.unit_members(unit) or [unit]
    for enabled in filter(None, dict.fromkeys(map(machine.started_at_boot, members))):
        is_other = enabled in members and enabled not in (unit, f"{unit}.service")
        subject = f"{enabled} belongs to {unit} and" if is_other else enabled
        what = f"{subject} starts at boot, even if the service runs on another node"
        _object(item, what, _how_to_disable(enabled, builder), builder)
    if parts := machine.grouped_units(unit):
        what = f"{unit} only groups other units, so their failures would go unnoticed"
        _object(item, what, f"write unit = {' and unit = '.join(parts)} instead", builder)
    if line := machine.ordered_after_daemon(unit):
        what = f"{line} forms an ordering cycle, because the cluster orders its units before the daemon"
        _warn(item, what, "remove it with 'systemctl edit --full'", builder)
    for member in members:
        if command := machine.login_command(member):
            what = f"{member} runs {command}, so a program that detaches can leave it and survive a stop"
            _warn(item, what, f"set User= instead, with 'systemctl edit --full {member}'", builder)
    if unit.endswith(".automount"):
        what = f"the stop of {unit} detaches its file system even while that is in use"
        _warn(item, what, "write a mount line instead", builder)


def _how_to_disable(unit: str, builder: Builder) -> str:
    fstab = builder.machine.fstab
    entry = None if fstab is None else fstab.entry_of_unit(unit)
    if entry is None or not entry.remedy:
        return f"systemctl disable --now {unit}"
    return f"edit line {entry.number} of {FSTAB}: {entry.remedy}; then run `systemctl daemon-reload`"


def _is_shipped(item: Item, component: Component) -> bool:
    return item.key == "prepare" and component.kind is Kind.AGENT and component.prepare[0] in SHIPPED_SCRIPTS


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


def _check_own_unit(item: Item, component: Component, builder: Builder) -> None:
    if (unit := builder.machine.own_unit(component.instantiate)) is None:
        return
    what = f"{unit.name} is enabled, so systemd also starts this program, outside the cluster's control"
    write = f"run `systemctl disable --now {unit.name}`"
    if unit.has_same_files:
        _object(item, what, write, builder)
    else:
        _warn(item, what, f"{write}, unless this is a second instance with its own ports and files", builder)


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


def _check(component: Component) -> tuple[str, ...]:
    return component.check.argv if component.check is not None else ()


def _warn(item: Item, problem: str, write: str, builder: Builder) -> None:
    if problem:
        builder.problems.warning(item.where, f"{item.key}: {problem}", write)


def _object(item: Item, problem: str, write: str, builder: Builder, *, is_missing: bool = False) -> None:
    if problem:
        builder.problems.objection(item.where, f"{item.key}: {problem}", write, is_missing=is_missing)
