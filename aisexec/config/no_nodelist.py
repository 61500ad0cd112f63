"""Derive the local node and its peers from a file without a nodelist, in which nodes find each other."""

from __future__ import annotations

from typing import cast

from aisexec.config.limits import NODES_MAX
from aisexec.config.machine import Machine
from aisexec.config.model import Node, PeerName
from aisexec.config.network import Interface, match_interface
from aisexec.config.nodes import (
    ResolvedNode,
    choose,
    generate_nodeid,
    ip_version,
    is_host_name,
)
from aisexec.config.problems import Problems, Where
from aisexec.config.resolver import IPAddress, numeric_address
from aisexec.config.schema import Values


def has_nodelist(root: Values) -> bool:
    """Return True if the file lists at least one node."""
    return bool(root.one("nodelist").all("node"))


def check_without_nodelist(root: Values, problems: Problems) -> None:
    """Report what a file without a nodelist lacks."""
    totem, quorum, interface = root.one("totem"), root.one("quorum"), Interface(root)
    transport = totem.value("transport")
    add_nodelist = (
        "add nodelist { node { ring0_addr: ADDRESS nodeid: 1 } ... }, with each key on its own line and a"
        " node section for every node"
    )
    if interface.get("bindnetaddr")[0] is None:
        what = "no nodes are listed, so no valid name is found for the local host"
        write = f"{add_nodelist}; or set bindnetaddr and mcastaddr, so that the nodes find each other"
        problems.error(root.one("nodelist").where, what, write)
        return
    if transport not in ("udp", "udpu"):
        what = f"no nodes are listed, but transport {transport} needs a nodelist"
        problems.error(totem.where_of("transport"), what, f"{add_nodelist}; or remove the key")
    members = _members(interface)
    if transport == "udpu" and not members:
        write = (
            "add member { memberaddr: ADDRESS } to section interface for every node, with the key on its own"
            " line, or a nodelist"
        )
        problems.error(totem.where_of("transport"), "transport udpu has no addresses to send to", write)
    if transport == "udp" and members:
        what = "member sections have no effect with transport udp"
        problems.warning(members[0][1], what, "write 'transport: udpu' in section totem, or remove them")
    if len(members) > NODES_MAX:
        what = f"{len(members)} members"
        problems.error(members[NODES_MAX][1], what, f"a ring has at most {NODES_MAX} members")
    if quorum.value("provider") is not None and not quorum.value("expected_votes"):
        what = "without a nodelist, quorum needs expected_votes"
        problems.error(quorum.where, what, "write 'expected_votes: NUMBER' with the number of nodes")
    if quorum.value("provider") is not None and quorum.value("votes") not in (None, 1):
        what = "without a nodelist, every node has one vote: the others could not know an absent node's votes"
        problems.error(quorum.where_of("votes"), what, "remove the key, or use quorum_votes in a nodelist")


def local_node(root: Values, machine: Machine, problems: Problems) -> ResolvedNode | None:
    """Return this node, with its address in the network `bindnetaddr`, or report why there is none."""
    totem = root.one("totem")
    written, where = Interface(root).get("bindnetaddr")
    if written is None or totem.value("transport") not in ("udp", "udpu"):
        return None  # reported by check_without_nodelist
    network = _resolve("bindnetaddr", cast(str, written), where, ip_version(totem), machine, problems)
    if network is None:
        return None
    match = match_interface(network, tuple(machine.addresses))
    if match is None:
        addresses = ", ".join(sorted(f"{one.address}/{one.prefix}" for one in machine.addresses)) or "none"
        what = f"no address of this machine ({addresses}) is in the network of bindnetaddr {network}"
        problems.error(where, what, "write the address of the cluster's network", may_pass=True)
        return None
    address = match.found.address
    nodeid = totem.value("nodeid") or _derived_nodeid(totem, address)
    if not nodeid:
        what = "an IPV6 network requires that a node ID be specified"
        problems.error(where, what, "write 'nodeid: NUMBER' in section totem, with another on each node")
        return None
    return ResolvedNode(0, nodeid, not totem.value("nodeid"), {0: address}, "", 1, where)


def resolve_members(
    root: Values, local: ResolvedNode, machine: Machine, problems: Problems
) -> tuple[tuple[str, ...], tuple[PeerName, ...]]:
    """Return the other nodes' addresses in the member sections, to which udpu sends, and their host names."""
    if root.one("totem").value("transport") != "udpu":
        return (), ()
    members, version = _members(Interface(root))[:NODES_MAX], f"ipv{local.address.version}"
    machine.resolve_soon([text for text, _ in members])
    found: list[IPAddress | None] = []
    names: list[PeerName] = []
    for text, where in members:
        if not is_host_name(text):
            found.append(_resolve("memberaddr", text, where, version, machine, problems))
            continue
        found.append(address := choose((machine.resolve_peer or machine.resolve)(text), version))
        names.append(PeerName(0, 0, text, str(address or "")))
        if address is None:
            what = f"failed to parse memberaddr {text!r}: it has no address of ip_version {version}"
            problems.survivable(where, what, "write a numeric address")
    if members and all(found) and local.address not in found:
        what = f"the address of this node, {local.address}, is in no member section"
        problems.warning(members[0][1], what, "list it on all nodes, or they reject its frames")
    others = dict.fromkeys(str(one) for one in found if one is not None and one != local.address)
    return tuple(others), tuple(names)


def node_named(root: Values, name: str) -> Node | None:
    """Return the node that amf.conf means by a node id, or by the IPv4 address from which its id derives."""
    totem, address = root.one("totem"), numeric_address(name) if "." in name else None
    if name.isascii() and name.isdigit() and len(name) <= 10:
        return Node(int(name), "", name) if 0 < int(name) < 2**32 else None
    nodeid = _derived_nodeid(totem, address) if address is not None and not totem.value("nodeid") else None
    return Node(nodeid, str(address), "") if nodeid else None


def _derived_nodeid(totem: Values, address: IPAddress) -> int | None:
    return generate_nodeid(address, totem.value("clear_node_high_bit") == "yes")


def _members(interface: Interface) -> list[tuple[str, Where]]:
    sections = (member for section in interface.sections for member in section.all("member"))
    return [(text, one.where_of("memberaddr")) for one in sections for text in one.value("memberaddr") or ()]


def _resolve(
    key: str, text: str, where: Where, version: str, machine: Machine, problems: Problems
) -> IPAddress | None:
    address = choose(machine.resolve(text), version)
    if address is None:
        what = f"failed to parse {key} {text!r}: it has no address of ip_version {version}"
        problems.error(where, what, "write a numeric address", may_pass=numeric_address(text) is None)
    return address
