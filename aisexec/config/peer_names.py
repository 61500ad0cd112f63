"""Complete a configuration with the addresses of other nodes whose names did not resolve when it was read."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address

from aisexec.config.model import Effective, Network, PeerName
from aisexec.config.nodes import choose
from aisexec.config.resolver import IPAddress


def known_addresses(config: Effective) -> dict[str, str]:
    """Return the address of each of the other nodes' names that has one."""
    return {peer.name: peer.address for peer in config.peer_names if peer.address}


def usable_address(network: Network, peer: PeerName, found: list[IPAddress]) -> str:
    """Choose among the addresses of a peer's name. Raise ValueError with the reason if none can be used."""
    knet = network.knet
    links = {0: network.members} if knet is None else {link.number: link.addresses for link in knet.links}
    own = ip_address(links.get(peer.link, {}).get(network.nodeid, network.local_address))
    address = choose(found, f"ipv{own.version}")
    if address is None:
        raise ValueError(f"it has no IPv{own.version} address")
    if address.is_multicast or address.is_unspecified or address.is_loopback != own.is_loopback:
        raise ValueError(f"{address} cannot be the address of another node")
    if any(str(address) in addresses.values() for addresses in links.values()):
        raise ValueError(f"{address} is already the address of a node")
    return str(address)


def with_address(config: Effective, peer: PeerName, address: str) -> Effective:
    """Return the configuration in which one of its `peer_names` has this address."""

    def completed(addresses: Mapping[int, str], link: int) -> dict[int, str]:
        return {**addresses, peer.nodeid: address} if link == peer.link else dict(addresses)

    network = config.network
    if not peer.nodeid:
        others = dict.fromkeys(one for one in (*network.member_addresses, address) if one)
        others.pop(network.local_address, None)
        network = replace(network, member_addresses=tuple(others))
    elif (knet := network.knet) is None:
        network = replace(network, members=completed(network.members, 0))
    else:
        links = tuple(replace(one, addresses=completed(one.addresses, one.number)) for one in knet.links)
        members = completed(network.members, links[0].number)
        network = replace(network, members=members, knet=replace(knet, links=links))
    names = tuple(one._replace(address=address) if one == peer else one for one in config.peer_names)
    return replace(config, network=network, peer_names=names)
