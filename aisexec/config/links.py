"""Derive the knet links from the interface sections and the nodelist."""

from __future__ import annotations

from typing import Literal, cast

from aisexec.config.limits import LINKS_MAX
from aisexec.config.machine import Machine
from aisexec.config.network import link_number
from aisexec.config.nodes import ResolvedNode
from aisexec.config.problems import Problems
from aisexec.config.schema import Values
from aisexec.config.timing import Timing
from aisexec.config.types.options import DEFAULT_PORT
from aisexec.net.knet.settings import COMPRESSIONS, Compression, Crypto, KnetSettings, LinkSettings

PONG_COUNT = 2
COMPRESSION_THRESHOLD = 100


def check_links(root: Values, problems: Problems) -> None:
    """Report knet settings that are invalid on any machine."""
    _check_names(root, problems)
    for section in root.one("totem").all("interface"):
        number = link_number(section)
        if section.value("knet_transport") == "sctp":
            problems.error(
                section.where_of("knet_transport"),
                "knet_transport sctp is not supported, and is deprecated in corosync",
                "remove it on all nodes: udp is the default",
            )
        if section.given("ttl") and section.value("ttl") != 1:
            problems.error(
                section.where_of("ttl"),
                f"can only set ttl on multicast transport types for interface {number}",
                "remove it",
            )
        for key in ("mcastaddr", "broadcast"):
            if section.given(key):
                problems.warning(
                    section.where_of(key),
                    f"{key} has no effect with transport knet, which is the default since corosync 3",
                    "remove it, or write 'transport: udp' on all nodes if the other nodes use multicast",
                )
        if bool(section.value("knet_ping_interval")) != bool(section.value("knet_ping_timeout")):
            problems.warning(
                section.where,
                f"interface {number}: knet_ping_interval and knet_ping_timeout must be set together",
                "set both or neither",
            )


def _check_names(root: Values, problems: Problems) -> None:
    nodes = root.one("nodelist").all("node")
    counts = [sum(node.value(f"ring{link}_addr") is not None for link in range(LINKS_MAX)) for node in nodes]
    if not counts or max(counts) < 2:
        return
    for node, count in zip(nodes, counts, strict=True):
        if not node.value("name"):
            problems.error(
                node.where,
                "for a multi-link configuration, all nodes must have a 'name' attribute",
                "write 'name: NAME' in this node section",
            )
        if count != counts[0]:
            problems.error(
                node.where,
                f"Not all nodes have the same number of links: {count} here, {counts[0]} in the first",
                "give every node an address on each link",
            )


def derive_knet(
    root: Values,
    nodes: list[ResolvedNode],
    local: ResolvedNode,
    timing: Timing,
    crypto: Crypto | None,
    machine: Machine,
    problems: Problems,
) -> KnetSettings:
    """Return the settings of the knet transport for the local node."""
    totem = root.one("totem")
    _check_addresses(local, machine, problems)
    token = link_token(timing["token"], timing["early_token"], len(local.addresses))
    return KnetSettings(
        nodeid=local.nodeid,
        links=tuple(_link(root, number, nodes, token) for number in sorted(local.addresses)),
        mode=cast(Literal["passive", "active", "rr"], totem.value("link_mode")),
        crypto=crypto,
        compression=_compression(totem, machine, problems),
        mtu=totem.value("knet_mtu"),
        pmtud_interval=totem.value("knet_pmtud_interval") or 30,
        block_unlisted_ips=totem.value("block_unlisted_ips") == "yes",
        dscp=totem.value("ip_dscp"),
        small_buffers=root.one("system").value("allow_knet_handle_fallback") == "yes",
    )


def link_token(token: int, early_token: int, links: int) -> int:
    """Return the timeout from which the ping timers follow. Traffic must change links before it expires."""
    return min(token, early_token) if early_token and links > 1 else token


def _link(root: Values, number: int, nodes: list[ResolvedNode], token: int) -> LinkSettings:
    """Return the settings of one link. `token` is the token timeout in milliseconds."""
    sections = [each for each in root.one("totem").all("interface") if link_number(each) == number]

    def written(key: str) -> int:
        """Return the key's value from the last section that sets it, or 0, which selects the default."""
        return next((each.value(key) or 0 for each in reversed(sections) if each.given(key)), 0)

    pongs = written("knet_pong_count") or PONG_COUNT
    return LinkSettings(
        number=number,
        addresses={node.nodeid: node.texts[number] for node in nodes if number in node.texts},
        port=written("mcastport") or DEFAULT_PORT + number,
        priority=written("knet_link_priority") or 1,
        ping_interval=(written("knet_ping_interval") or token // (2 * pongs)) / 1000,
        ping_timeout=(written("knet_ping_timeout") or token // pongs) / 1000,
        ping_precision=written("knet_ping_precision") or 2048,
        pong_count=pongs,
    )


def _compression(totem: Values, machine: Machine, problems: Problems) -> Compression | None:
    model = totem.value("knet_compression_model")
    if model == "none":
        return None
    threshold = totem.value("knet_compression_threshold") or COMPRESSION_THRESHOLD
    if model not in machine.compressions:
        problems.error(
            totem.where_of("knet_compression_model"),
            f"knet_compression_model {model}: the library is not installed, so this node could not read"
            " messages",
            f"install {COMPRESSIONS[model]}, or write 'knet_compression_model: zlib' on all nodes",
        )
        return None
    return Compression(model, totem.value("knet_compression_level"), threshold)


def _check_addresses(local: ResolvedNode, machine: Machine, problems: Problems) -> None:
    present = {each.address for each in machine.addresses}
    for link, address in local.addresses.items():
        if address not in present and not address.is_loopback:
            problems.warning(
                local.where,
                f"address {address} of this node on link {link} is not on any interface of this machine",
                f"bring the interface up or correct ring{link}_addr",
            )
