"""Find and read amf.conf, and build the AMF model from it."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence

from aisexec.config.amf.grammar import Block
from aisexec.config.files import advice_for, read_file
from aisexec.config.limits import (
    ADDRESSES_TESTED,
    DISTINGUISHED_NAME_MAX,
    SERVICES_TESTED,
    TOKEN_US_PER_SERVICE,
)
from aisexec.config.machine import Machine
from aisexec.config.model import Node, Quorum
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values
from aisexec.config.timing import Timing
from aisexec.config.types.cluster import NOTHING, Cluster
from aisexec.config.types.disk_users import disk_conflicts

PATH_VARIABLES = ("COROSYNC_AMF_CONFIG_FILE", "OPENAIS_AMF_CONFIG_FILE")
OLD_PATH = "/etc/ais/amf.conf"


def amf_path(main_file: str, environ: Mapping[str, str] = os.environ) -> str | None:
    """Return the path of amf.conf from the environment, beside the main file or in /etc/ais, or None if
    absent.
    """
    for variable in PATH_VARIABLES:
        if environ.get(variable):
            return environ[variable]
    beside = os.path.join(os.path.dirname(main_file) or ".", "amf.conf")
    old = [OLD_PATH] if os.path.dirname(main_file) == "/etc/corosync" else []
    return next((path for path in (beside, *old) if os.path.exists(path)), None)


def is_old_path(path: str, main_file: str, environ: Mapping[str, str]) -> bool:
    """Return True if `amf_path` has given this path only because /etc/corosync has no amf.conf."""
    is_named = any(map(environ.get, PATH_VARIABLES))
    return path == OLD_PATH and os.path.dirname(main_file) == "/etc/corosync" and not is_named


def read_amf(path: str, problems: Problems) -> bytes | None:
    """Return the content of amf.conf. Report an error and return None if it cannot be read."""
    try:
        return read_file(path)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        advice = advice_for(error, f"fix it or set {PATH_VARIABLES[0]}")
        problems.error(Where(path), f"can't read file: {reason}", advice)
        return None


def check_quorum(root: Values, quorum: Quorum, problems: Problems) -> None:
    """Warn about quorum settings under which services could run twice, or would never fail over."""
    section = root.one("quorum")
    if not quorum.provider:
        what = "without a quorum provider the services of amf.conf may run twice when the network fails"
        problems.warning(section.where, what, "write 'provider: corosync_votequorum' in section quorum")
    amf = root.one("amf")
    has_fence = amf.value("fence") or amf.all("fence_device")
    if quorum.two_node and amf.value("two_node_takeover") == "no" and not has_fence:
        what = "with two_node, services do not fail over from a node that stops responding"
        write = "add a third node or a quorum device, or set fence or two_node_takeover in section amf"
        problems.warning(section.where_of("two_node"), what, write)


def check_token(timing: Timing, cluster: Cluster, where: Where, problems: Problems) -> None:
    """Warn if a reload of so many services can stall the daemons for longer than the token timeout."""
    count = len(cluster.groups)
    needed = count * TOKEN_US_PER_SERVICE // 1000
    for key in ("early_token", "token"):
        if 0 < timing[key] < needed:
            what = f"a reload of {count} services can outlast totem.{key} ({timing[key]} ms) and drop a node"
            problems.warning(where, what, f"first raise {key} in corosync.conf to at least {needed}")


def build_cluster(
    root: Block,
    nodes: Sequence[Node],
    problems: Problems,
    machine: Machine | None = None,
    here: int = 0,
    unlisted: Callable[[str], Node | None] | None = None,
    *,
    has_provider: bool = True,
) -> Cluster:
    """Build the AMF model for these nodes, where `machine` is node `here`. Return NOTHING if there are
    errors. Without a nodelist, `unlisted` returns the node that a name stands for.

    The parsers are imported late, because most nodes have no amf.conf.
    """
    from aisexec.config.amf.alerts import alerts_of, is_alert_line
    from aisexec.config.amf.building import Builder
    from aisexec.config.amf.classes import add_cluster
    from aisexec.config.amf.groups import add_group
    from aisexec.config.amf.local_checks import check_hazards, check_prerequisites
    from aisexec.config.amf.node_checks import add_node_check, warn_of_unused
    from aisexec.config.amf.relations import relate
    from aisexec.config.amf.route_sources import check_route_sources
    from aisexec.config.amf.services import add_service

    if not root.items and not root.blocks and not problems.errors:
        what, write = "this file defines no service", "write 'service NAME {', or remove the file"
        problems.warning(root.where, what, write)
    builder = Builder(nodes, problems, machine or Machine(), here, unlisted)
    lines = (item for service in root.named("service") for item in service.items)
    builder.machine.show_units_soon([item.value for item in lines if item.key == "unit"])
    builder.alerts = alerts_of(root, builder)
    for item in (item for item in root.items if not is_alert_line(item)):
        problems.error(item.where, f"{item.key!r} is outside any block", "write 'service NAME {' above it")
    rest: dict[str, float] = {}
    for block in root.named("node_check"):
        add_node_check(block, builder)
    for block in root.blocks:
        if block.word == "service":
            add_service(block, builder)
        elif block.word == "group":
            add_group(block, builder)
        elif block.word == "safAmfCluster":
            rest = add_cluster(block, builder)
        elif block.word not in ("node_check", "alert"):
            problems.error(
                block.where, f"{block.word!r} is not allowed at the top level", "write 'service NAME {'"
            )
    relate(builder)
    check_route_sources(root, builder)
    warn_of_unused(root, builder)
    if builder.alerts and not builder.groups and not problems.errors:
        problems.warning(root.where, "alerts are sent only if the file defines a service", "add one")
    cluster = NOTHING if problems.errors else builder.cluster(**rest)
    _warn_of_disk_conflicts(root, cluster, problems)
    check_prerequisites(cluster, builder)
    check_hazards(cluster, builder, has_provider=has_provider)
    _warn_of_size(root, cluster, problems)
    _warn_of_long_names(root, cluster, problems)
    return cluster


def _warn_of_size(root: Block, cluster: Cluster, problems: Problems) -> None:
    addresses = {step.address for unit in cluster.units for step in unit.components if step.address}
    for things, count, tested in (
        ("services", len(cluster.groups), SERVICES_TESTED),
        ("virtual IPs", len(addresses), ADDRESSES_TESTED),
    ):
        if count > tested:
            what = f"this file defines {count} {things}, but only {tested} are tested"
            problems.warning(root.where, what, "test a reload and a failover, or split the cluster")


def _warn_of_long_names(root: Block, cluster: Cluster, problems: Problems) -> None:
    """Warn of names that no request can carry. It is no error, because such a service does run."""
    names = [group.name for group in cluster.groups] + [unit.name for unit in cluster.units]
    names += [instance.name for instance in cluster.instances]
    aware = [(unit, step) for unit in cluster.units for step in unit.components if step.aware]
    names += [step.name for _, step in aware]
    applications = {unit.name.rpartition("safApp=")[2] for unit, _ in aware}
    parts = (part.name for instance in cluster.instances for part in instance.parts)
    names += [name for name in parts if name.rpartition("safApp=")[2] in applications]
    excesses: dict[str, int] = {}
    for name in names:
        application = name.rpartition("safApp=")[2]
        excess = len(name.encode()) - DISTINGUISHED_NAME_MAX
        excesses[application] = max(excesses.get(application, 0), excess)
    places = {block.name: block.where for block in root.named("service")}
    for application, excess in excesses.items():
        if not excess:
            continue
        if application in places:  # a service's name occurs twice in each distinguished name
            size = len(application.encode())
            what = f"the name of this service has {size} bytes, so commands such as 'service stop' can fail"
            write = f"use a name of at most {size - (excess + 1) // 2} bytes"
        else:
            what = f"a distinguished name in safApp={application} is too long for commands and components"
            write = f"shorten it from {DISTINGUISHED_NAME_MAX + excess} to {DISTINGUISHED_NAME_MAX} bytes"
        problems.warning(places.get(application, root.where), what, write)


def _warn_of_disk_conflicts(root: Block, cluster: Cluster, problems: Problems) -> None:
    """Warn of a disk in two services. It is no error, because the daemon must start with such a file."""
    places = {block.name: block.where for block in root.named("service")}
    conflicts = {(found.device, found.second, found.shares_node): found for found in disk_conflicts(cluster)}
    for conflict in conflicts.values():
        effect = "so one of them waits while the other has it on another node"
        write = conflict.remedy
        if not conflict.shares_node:
            effect = "which destroys its files if their nodes see the same disk under that name"
            write = "if the disks differ, name them by UUID="
        problems.warning(places.get(conflict.second, root.where), f"{conflict.text}, {effect}", write)
