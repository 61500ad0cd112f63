"""Resolve the addresses and node ids in the nodelist, and find the local node."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from itertools import groupby

from aisexec.config.limits import KNET_NODEID_MAX, LINKS_MAX, NODES_MAX
from aisexec.config.machine import Machine
from aisexec.config.model import PeerName
from aisexec.config.problems import Problems, Where
from aisexec.config.resolver import IPAddress, numeric_address
from aisexec.config.schema import Values, transport_named
from aisexec.config.stray_text import inner
from aisexec_ipc.structure import NamedTuple

FAMILIES = {"ipv4": (4,), "ipv6": (6,), "ipv4-6": (4, 6), "ipv6-4": (6, 4)}
"""The IP versions that each value of ip_version accepts, in order of preference."""

_HOST_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_])?", re.ASCII)

ADDRESS_KEYS = tuple(f"ring{link}_addr" for link in range(LINKS_MAX))
"""The address keys of a node, indexed by link number."""


class ResolvedNode(NamedTuple):
    """A node whose addresses and nodeid are known; `position` counts from 0 in the nodelist."""

    position: int
    nodeid: int
    generated: bool
    addresses: Mapping[int, IPAddress]
    """The node's addresses by link number, except unresolved ones. Only knet has other links than 0."""
    name: str
    votes: int
    where: Where
    """The position of the node's first address in the file."""
    names: tuple[PeerName, ...] = ()
    """The addresses that are written as host names, unless this is the local node."""

    @property
    def address(self) -> IPAddress:
        """The address on the lowest-numbered link. Only the local node is sure to have one."""
        return self.addresses[min(self.addresses)]

    @property
    def texts(self) -> dict[int, str]:
        """The address on each link in ascending order, or "" if its name does not resolve."""
        found = {one.link: "" for one in self.names} | {n: str(one) for n, one in self.addresses.items()}
        return dict(sorted(found.items()))

    @property
    def first_text(self) -> str:
        """The first of `texts`."""
        return next(iter(self.texts.values()))


def ip_version(totem: Values) -> str:
    """Return the configured ip_version, or the default for the transport."""
    written = totem.value("ip_version")
    if written is not None:
        return str(written)
    return {"udp": "ipv4", "iba": "ipv4-6"}.get(transport_named(totem.value("transport")), "ipv6-4")


def choose(addresses: list[IPAddress], version: str) -> IPAddress | None:
    """Return the first address of the most preferred family, as corosync's totemip_parse() does, or None."""
    for family in FAMILIES[version]:
        for address in addresses:
            if address.version == family:
                return address
    return None


def generate_nodeid(address: IPAddress, clear_high_bit: bool) -> int | None:
    """Derive a node id from an IPv4 address. Return None for IPv6, which needs an explicit nodeid."""
    if not isinstance(address, ipaddress.IPv4Address):
        return None
    return int(address) & 0x7FFFFFFF if clear_high_bit else int(address)


def find_local(nodes: list[Values], machine: Machine) -> int | None:
    """Return the local node's position in the nodelist, or None. The search order is corosync's:

    the host name; the host name with its domain labels removed one by one; node names without their domain;
    numeric addresses; resolved node names; reverse lookups of the local addresses.
    """
    names = [_names(node) for node in nodes]
    candidate = machine.hostname
    while candidate:
        position = _by_name(names, candidate)
        if position is not None:
            return position
        shorter = candidate.rpartition(".")[0]
        if not shorter:
            break
        candidate = shorter
    position = _by_name([[name.partition(".")[0] for name in group] for group in names], candidate)
    if position is not None:
        return position
    local = {address.address for address in machine.addresses}
    position = next((i for i, group in enumerate(names) if any(_numeric_in(n, local) for n in group)), None)
    if position is None:
        position = _by_resolving(names, local, machine)
    return _by_reverse(names, machine) if position is None else position


def _names(node: Values) -> list[str]:
    return [text for key in ("name", *ADDRESS_KEYS) if (text := node.value(key)) is not None]


def _by_name(names: list[list[str]], wanted: str) -> int | None:
    if not wanted:
        return None
    return next((i for i, group in enumerate(names) if wanted in group), None)


def _numeric_in(name: str, local: set[IPAddress]) -> bool:
    return numeric_address(name) in local


def _by_resolving(names: list[list[str]], local: set[IPAddress], machine: Machine) -> int | None:
    machine.resolve_soon([name for group in names for name in group])
    for i, group in enumerate(names):
        for name in group:
            if numeric_address(name) is None and not local.isdisjoint(machine.resolve(name)):
                return i
    return None


def _by_reverse(names: list[list[str]], machine: Machine) -> int | None:
    if all(numeric_address(name) is not None for group in names for name in group):
        return None  # only numeric addresses are listed, so skip the slow reverse lookups
    for address in machine.addresses:
        host = machine.reverse(address.address)
        if host is None:
            continue
        for candidate in (host, host.partition(".")[0]):
            position = _by_name(names, candidate)
            if position is not None:
                return position
    return None


def resolve_nodes(
    root: Values, machine: Machine, problems: Problems
) -> tuple[list[ResolvedNode], int | None]:
    """Return every valid node and the local node's position as in `find_local`. Report the other nodes.

    The name of another node need not resolve, because the daemon can run without that node.
    """
    totem = root.one("totem")
    version = ip_version(totem)
    listed = root.one("nodelist").all("node")
    if len(listed) > NODES_MAX:
        problems.error(
            listed[NODES_MAX].where, f"{len(listed)} nodes", f"a ring has at most {NODES_MAX} members"
        )
    machine.resolve_soon([node.value(key) for node in listed for key in ADDRESS_KEYS if node.value(key)])
    here = find_local(listed, machine) if listed else None
    nodes: list[ResolvedNode] = []
    for position, node in enumerate(listed[:NODES_MAX]):
        is_peer = here not in (None, position)
        resolved = _resolve_node(position, node, version, totem, machine, problems, is_peer=is_peer)
        if resolved is not None:
            nodes.append(resolved)
    _check_unique(nodes, problems)
    _check_families(nodes, problems)
    _check_loopback(nodes, problems)
    return nodes, here


def _resolve_node(
    position: int,
    node: Values,
    version: str,
    totem: Values,
    machine: Machine,
    problems: Problems,
    *,
    is_peer: bool,
) -> ResolvedNode | None:
    links = [link for link, key in enumerate(ADDRESS_KEYS) if node.value(key)]
    if totem.value("transport") != "knet":
        _check_links(node, problems)
        links = links[:1] if links[:1] == [0] else []
    typo = node.misspelt.get(ADDRESS_KEYS[0])
    if not links and typo is not None:
        what = f"a node without ring0_addr cannot be reached: the key is misspelt as {typo.key!r}"
        problems.error(typo.where, what, f"write 'ring0_addr: {typo.text}'")
        return None
    if not links:
        problems.error(
            node.where, "a node without ring0_addr cannot be reached", "write 'ring0_addr: ADDRESS'"
        )
        return None
    addresses: dict[int, IPAddress] = {}
    names: list[PeerName] = []
    is_valid = True
    for link in links:
        key = ADDRESS_KEYS[link]
        written = node.value(key)
        # Without a nodeid, the id is derived from the address, and votes cannot be counted without it.
        may_wait = is_peer and bool(node.value("nodeid")) and is_host_name(written)
        found = ((may_wait and machine.resolve_peer) or machine.resolve)(written)
        if may_wait and not found:
            _report_unresolved(written, node.where_of(key), problems)
        elif (address := _choose_valid(node, key, found, version, problems)) is not None:
            addresses[link] = address
        else:
            is_valid = False
        if may_wait:
            names.append(PeerName(node.value("nodeid"), link, written, str(addresses.get(link, ""))))
    if not is_valid:
        return None
    identified = _identify(node, ADDRESS_KEYS[links[0]], totem, machine, problems)
    if identified is None:
        return None
    nodeid, generated = identified
    where = node.where_of(ADDRESS_KEYS[links[0]])
    name, votes = node.value("name") or "", node.value("quorum_votes")
    return ResolvedNode(position, nodeid, generated, addresses, name, votes, where, tuple(names))


def is_host_name(text: str) -> bool:
    """Return True for a text that may resolve later, unlike a numeric address or a mistyped one."""
    return _HOST_NAME.fullmatch(text) is not None and not text.rpartition(".")[2].isdigit()


def _report_unresolved(name: str, where: Where, problems: Problems) -> None:
    """Report another node's name that the daemon has to look up again later."""
    what = f"failed to parse node address {name!r}: it cannot be resolved"
    problems.survivable(where, what, "write a numeric address, or enter the name in /etc/hosts on every node")


def _choose_valid(
    node: Values, key: str, addresses: list[IPAddress], version: str, problems: Problems
) -> IPAddress | None:
    written, where = node.value(key), node.where_of(key)
    address = choose(addresses, version)
    if address is None:
        unknown_name = not addresses and _HOST_NAME.fullmatch(written) is not None
        problems.error(where, *_unresolved(key, written, addresses, version), may_pass=unknown_name)
        return None
    if address.is_multicast or address.is_unspecified:
        problems.error(where, f"{address} is not the address of a node", "write the node's own address")
        return None
    return address


def _identify(
    node: Values, key: str, totem: Values, machine: Machine, problems: Problems
) -> tuple[int, bool] | None:
    """Return (node id, whether it was derived from the address), or report an error and return None."""
    nodeid, written = node.value("nodeid"), node.value(key)
    if totem.value("transport") == "knet":
        what = None
        if not nodeid:
            what = f"Knet requires an explicit nodeid to be specified for address {written!r}"
        elif nodeid > KNET_NODEID_MAX:
            limit = KNET_NODEID_MAX + 1
            what = f"Knet requires nodeid to be less than {limit} for address {written!r}"
        if what is not None:
            problems.error(node.where_of("nodeid"), what, "write 'nodeid: NUMBER' in this node section")
            return None
    if nodeid:
        return nodeid, False
    ipv4 = choose(machine.resolve(written), "ipv4")
    clear = totem.value("clear_node_high_bit") == "yes"
    made = generate_nodeid(ipv4, clear) if ipv4 is not None else None
    if made is None:
        problems.error(
            node.where_of("nodeid"),
            f"an IPV6 network requires that a node ID be specified for address {written!r}",
            "write 'nodeid: NUMBER' in this node section",
        )
        return None
    if node.given("nodeid"):
        problems.warning(node.where_of("nodeid"), "nodeid 0 is reserved", f"{made} is used")
    return made, True


def _check_links(node: Values, problems: Problems) -> None:
    for key in ADDRESS_KEYS[1:]:
        if node.value(key) is not None:
            problems.error(
                node.where_of(key),
                f"{key}: too many configured interfaces for non-Knet transport",
                "only knet has several links: remove it",
            )


def _unresolved(key: str, written: str, addresses: list[IPAddress], version: str) -> tuple[str, str]:
    if not addresses:
        right = inner(written, lambda text: numeric_address(text) is not None, address=True)
        right = right or inner(written, lambda text: _HOST_NAME.fullmatch(text) is not None, address=True)
        return (
            f"failed to parse node address {written!r}: it cannot be resolved",
            f"write '{key}: {right.text}': {right.why}"
            if right is not None and _HOST_NAME.fullmatch(written) is None
            else "write a numeric address, or enter the name in /etc/hosts on every node",
        )
    other = "ipv6" if version == "ipv4" else "ipv4"
    return (
        f"failed to parse node address {written!r}: it has no address of ip_version {version}",
        f"write 'ip_version: {other}' in section totem, or an address of the other family",
    )


def _check_unique(nodes: list[ResolvedNode], problems: Problems) -> None:
    by_id: dict[int, ResolvedNode] = {}
    by_address: dict[IPAddress, ResolvedNode] = {}
    for node in nodes:
        first = by_id.setdefault(node.nodeid, node)
        if first is not node:
            made = f" (autogenerated from {node.address})" if node.generated else ""
            problems.error(
                node.where,
                f"nodeid {node.nodeid}{made} appears twice, first for the node at {first.where}",
                "give every node a unique nodeid",
            )
        for address in node.addresses.values():
            first = by_address.setdefault(address, node)
            if first is not node:
                problems.error(
                    node.where,
                    f"address {address} appears twice, first for the node at {first.where}",
                    "give every node a unique address",
                )


def _on_links(nodes: list[ResolvedNode]) -> Iterator[tuple[int, list[tuple[ResolvedNode, IPAddress]]]]:
    """Yield each link number with the (node, address) pairs on that link."""
    found = sorted(
        ((link, node, address) for node in nodes for link, address in node.addresses.items()),
        key=lambda entry: (entry[0], entry[1].position),
    )
    for link, group in groupby(found, key=lambda entry: entry[0]):
        yield link, [(node, address) for _, node, address in group]


def _check_families(nodes: list[ResolvedNode], problems: Problems) -> None:
    for link, members in _on_links(nodes):
        first = members[0][1]
        for node, address in members[1:]:
            if address.version != first.version:
                problems.error(
                    node.where,
                    f"nodes for link {link} have different IP families (compared {address} with {first})",
                    "write addresses of one family, or set ip_version to ipv4 or ipv6",
                )


def _check_loopback(nodes: list[ResolvedNode], problems: Problems) -> None:
    """Reject loopback addresses mixed with real ones. Debian's installer maps the host name to 127.0.1.1."""
    for _, members in _on_links(nodes):
        looped = [(node, address) for node, address in members if address.is_loopback]
        if not looped or len(looped) == len(members):
            continue
        for node, address in looped:
            problems.error(
                node.where,
                f"the node's address is the loopback address {address}, which the other nodes cannot reach",
                "write its network address, or correct its line in /etc/hosts",
            )
