"""The settings of the udp, udpu and iba transports. Those of knet are in `aisexec.net.knet.settings`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from aisexec.net.rdma.limits import DATAGRAM_DEFAULT


@dataclass(frozen=True, slots=True)
class Security:
    """How frames are encrypted or authenticated, the same on all nodes of the cluster."""

    algorithm: str
    """A cipher (aes256, aes192, aes128, chacha20), or a hash such as sha256 for authentication only."""
    key: bytes = field(repr=False)
    """The content of the key file."""
    key_source: str
    """Where the key comes from, for logs."""
    model: str | None = None
    """The crypto library, openssl or pycryptodome. None selects the fastest that is installed."""


@dataclass(frozen=True, slots=True)
class NetworkSettings:
    """The addresses of this node and its peers, as numeric text, either all IPv4 or all IPv6."""

    transport: Literal["knet", "udp", "udpu", "iba"]
    nodeid: int
    local_address: str
    port: int = 5405
    """The UDP port to which frames are sent. The udp transport sends from the port below it."""
    ttl: int = 1
    """The TTL of multicast frames (udp only)."""
    mcast_address: str = ""
    """The multicast group. With udp it is not used with `broadcast`; with iba, "" selects unicast."""
    broadcast: bool = False
    """Whether to send to 255.255.255.255 instead of a multicast group (udp over IPv4 only)."""
    members: dict[int, str] = field(default_factory=dict)
    """The address of every node, this one included, by nodeid and in nodelist order. Empty without a
    nodelist: `Transport.learn` then gives the addresses. Another node has "" while its name does not resolve.
    """
    member_addresses: tuple[str, ...] = ()
    """The other nodes' addresses for udpu without a nodelist. Their node ids are learned."""
    block_unlisted_ips: bool = True
    """Whether to drop datagrams from addresses outside the nodelist (udpu only)."""
    dscp: int = 0
    """The DSCP value for the IP headers; 0 keeps the system's default."""
    interface_name: str | None = None
    """The interface to use. None selects the one that carries the local address."""
    interface_index: int | None = None
    security: Security | None = None
    """The encryption settings, or None for an unencrypted cluster."""
    mtu: int = DATAGRAM_DEFAULT
    """The size of the longest datagram, if the port allows it (iba only)."""
