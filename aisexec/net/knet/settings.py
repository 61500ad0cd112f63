"""The settings of the knet transport. Times are in seconds, and addresses are numeric text."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

LinkMode = Literal["passive", "active", "rr"]

COMPRESSIONS: Final[Mapping[str, str]] = {
    "zlib": "",
    "bzip2": "",
    "lzma": "",
    "lz4": "liblz4.so.1",
    "lz4hc": "liblz4.so.1",
    "lzo2": "liblzo2.so.2",
    "zstd": "libzstd.so.1",
}
"""The compression models and the system library that each needs; "" if Python has it built in."""


@dataclass(frozen=True, slots=True)
class LinkSettings:
    """The settings of one of the up to eight networks that connect the nodes."""

    number: int
    addresses: Mapping[int, str]
    """The address of each node on this network, this node included. All are IPv4 or all are IPv6.

    Another node has "" while its name does not resolve.
    """
    port: int
    """The UDP port of this link on all nodes."""
    priority: int = 1
    """In passive mode, the link with the highest priority carries the traffic."""
    ping_interval: float = 0.75
    ping_timeout: float = 1.5
    """The link goes down after this many seconds without a pong."""
    ping_precision: int = 2048
    """The number of samples over which the latency is averaged."""
    pong_count: int = 2
    """The link comes up with the first pong after this many."""


@dataclass(frozen=True, slots=True)
class Crypto:
    """The encryption settings, which must be the same on all nodes."""

    cipher: str | None
    """The cipher: aes256, aes192, aes128, or None for authentication only."""
    hash: str
    """The HMAC's hash: md5, sha1, sha256, sha384 or sha512."""
    key: bytes | bytearray = field(repr=False)
    """The content of the key file. A bytearray is zeroed when the key is no longer used."""
    source: str = ""
    """Where the key came from, for messages."""
    model: str = "nss"
    """The crypto library: pycryptodome, or any other name for libcrypto. It has no effect on the packets."""

    def wipe(self) -> None:
        """Zero the key if it is a bytearray."""
        if isinstance(self.key, bytearray):
            self.key[:] = bytes(len(self.key))


@dataclass(frozen=True, slots=True)
class Compression:
    """The compression settings for frames longer than `threshold` bytes."""

    model: str
    level: int = 0
    threshold: int = 100


@dataclass(frozen=True, slots=True)
class KnetSettings:
    """All settings of the knet transport."""

    nodeid: int
    links: tuple[LinkSettings, ...]
    mode: LinkMode = "passive"
    crypto: Crypto | None = None
    compression: Compression | None = None
    mtu: int = 0
    """The networks' MTU in bytes, including the IP header; 0 enables path MTU discovery."""
    pmtud_interval: float = 30.0
    """The seconds between searches for a larger path MTU."""
    block_unlisted_ips: bool = True
    """Whether to log packets from addresses outside the nodelist. As in corosync, they are always dropped."""
    dscp: int = 0
    small_buffers: bool = False
    """Whether to start even if the kernel grants smaller socket buffers than bursts need."""
