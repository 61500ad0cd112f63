"""Derive the effective configuration from a loaded file and the machine that it will run on."""

from __future__ import annotations

import errno
import os
from dataclasses import replace
from functools import partial

from aisexec.config.amf.dlm import check_dlm
from aisexec.config.amf.fence import check_fence
from aisexec.config.amf.load import build_cluster, check_quorum, check_token
from aisexec.config.amf.protection import check_self_fence, nodes_that_only_vote
from aisexec.config.gateway import check_certificates, check_gateway_user
from aisexec.config.links import derive_knet
from aisexec.config.load import Loaded
from aisexec.config.logging_section import derive_logging
from aisexec.config.machine import Machine
from aisexec.config.model import Effective, Network, Node, System
from aisexec.config.network import derive_network, network_of_links
from aisexec.config.no_nodelist import has_nodelist, local_node, node_named, resolve_members
from aisexec.config.nodes import ResolvedNode, resolve_nodes
from aisexec.config.paths import key_path
from aisexec.config.problems import Problem, Problems, Where
from aisexec.config.quorum import check_expected_votes, derive_quorum
from aisexec.config.rights import rights
from aisexec.config.schema import Values
from aisexec.config.security import OVERHEAD, derive_crypto, derive_security
from aisexec.config.timing import Timing
from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.options import Right
from aisexec.exit_codes import ExitCode

NICE = {"max": -20, "min": 19}


def effective(loaded: Loaded, machine: Machine) -> Effective | None:
    """Return the configuration that the daemon runs with, or None if there are errors.

    New problems are added to `loaded.problems`, which is then sorted by file and line.
    """
    if not loaded.readable:
        return None
    derived, loaded.problems.found = _derive(loaded, machine)
    return None if loaded.errors else derived


def _derive(loaded: Loaded, machine: Machine) -> tuple[Effective | None, list[Problem]]:
    """Return the configuration and all problems. The configuration is None if the local node is unknown."""
    problems = Problems()
    root = loaded.values
    nodes, position = resolve_nodes(root, machine, problems)
    is_listed = has_nodelist(root)
    if is_listed:
        local = _local_node(root, nodes, position, machine, problems)
    else:
        local = local_node(root, machine, problems)
    peer_names = tuple(name for node in nodes for name in node.names)
    known = nodes if is_listed or local is None else [local]
    machine = replace(machine, authkey_file=machine.authkey_file or key_path(loaded.path))
    # As in corosync, only nodes with an address count for the token timeout.
    timing = Timing(root, sum(1 for n in root.one("nodelist").all("node") if n.value("ring0_addr")))
    knet = root.one("totem").value("transport") == "knet"
    crypto = derive_crypto(root, nodes, machine, problems) if knet else None
    security = None if knet else derive_security(root, known, machine, problems)
    timing.check(problems)
    quorum = derive_quorum(root, nodes, local, problems)
    check_expected_votes(root, nodes, problems)
    logging = derive_logging(root, machine, problems)
    system = _system(root, loaded.path, machine, problems)
    network: Network | None = None
    if local is not None and knet:
        links = derive_knet(root, nodes, local, timing, crypto, machine, problems)
        network = network_of_links(links, nodes, local, machine)
    elif local is not None:
        network = replace(derive_network(root, nodes, local, machine, problems), security=security)
        if not is_listed:
            others, peer_names = resolve_members(root, local, machine, problems)
            network = replace(network, member_addresses=others)
    listed = tuple(Node(n.nodeid, n.first_text or n.names[0].name, n.name, n.votes) for n in nodes)
    amf, here = NOTHING, local.nodeid if local is not None else 0
    if loaded.amf is not None:
        unlisted = None if is_listed else partial(node_named, root)
        has_provider = bool(quorum.provider)
        amf = build_cluster(loaded.amf, listed, problems, machine, here, unlisted, has_provider=has_provider)
        check_dlm(root, quorum, amf, Where(loaded.amf.where.file), problems)
        check_token(timing, amf, loaded.amf.where, problems)
    if amf.groups:
        check_quorum(root, quorum, problems)
    check_fence(root, machine, problems, nodes_that_only_vote(listed, quorum, amf))
    check_self_fence(root, quorum, problems)
    allowed = rights(root, problems)
    check_gateway_user(root, allowed[Right.STORE], loaded.admitted, machine, problems)
    check_certificates(root, machine, problems)
    found = _in_order(loaded.problems.found + problems.found, loaded.path)
    if network is None:
        return None, found
    totem = root.one("totem")
    result = Effective(
        totem=timing.settings(OVERHEAD if security else 0),
        network=network,
        quorum=quorum,
        logging=logging,
        system=system,
        uids=frozenset(loaded.admitted.uids),
        gids=frozenset(loaded.admitted.gids),
        rights=allowed,
        cluster_name=totem.value("cluster_name") or "",
        config_version=totem.value("config_version") or 0,
        nodes=listed,
        amf=amf,
        derived=tuple(timing.derived.values()),
        warnings=tuple(str(problem) for problem in found if problem.warning),
        peer_names=peer_names,
        disks=tuple(problems.disks),
    )
    return result, found


def _local_node(
    root: Values, nodes: list[ResolvedNode], position: int | None, machine: Machine, problems: Problems
) -> ResolvedNode | None:
    listed = root.one("nodelist").all("node")
    if position is None and len(nodes) < len(listed):
        return None  # the local node may be one whose address was rejected
    if position is None:
        addresses = ", ".join(sorted(str(a.address) for a in machine.addresses)) or "none"
        problems.error(
            root.one("nodelist").where,
            f"no valid name found for local host: no node is named {machine.hostname!r}"
            f" or has an address of this machine ({addresses})",
            "write a node section with this machine's ring0_addr",
            may_pass=True,
        )
        return None
    return next((node for node in nodes if node.position == position), None)


def _system(root: Values, main_file: str, machine: Machine, problems: Problems) -> System:
    section = root.one("system")
    state_dir = section.value("state_dir")
    if not section.given("state_dir") and machine.state_dir is not None:
        state_dir = machine.state_dir
    reason = machine.directory_problem(state_dir)
    advice = f"create it (mkdir -p {state_dir}) or write another state_dir in section system"
    is_default = state_dir == System().state_dir
    if is_default and not has_nodelist(root):
        reason = ""  # OpenAIS ran without being installed, so its files may not count on the directory
    elif is_default and reason == os.strerror(errno.ENOENT):
        obstacle = machine.state_obstacle(state_dir, main_file)
        reason = obstacle and f"{reason}, and it is not created: {obstacle}"
        advice = f"mount its disk, or create it if this node has no state (mkdir -p {state_dir})"
    if reason:
        what = f"cannot chdir to state directory {state_dir}: {reason}"
        problems.error(section.where_of("state_dir"), what, advice, ExitCode.DIR_NOT_PRESENT)
    priority = section.value("priority")
    return System(
        state_dir=state_dir,
        sched_rr=section.value("sched_rr") == "yes",
        priority=NICE[priority] if isinstance(priority, str) else priority,
        move_to_root_cgroup=section.value("move_to_root_cgroup"),
        ipc_semaphores=section.value("ipc_semaphores"),
    )


def _in_order(found: list[Problem], main_file: str) -> list[Problem]:
    wrong = {problem.where for problem in found if not problem.warning and problem.where.line}
    # Drop warnings for lines that already have an error.
    unique = [
        each for each in dict.fromkeys(found) if not each.warning or each.is_cause or each.where not in wrong
    ]
    return sorted(unique, key=lambda p: (p.where.file != main_file, p.where.file, p.where.line))
