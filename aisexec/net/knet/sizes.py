"""Computes how much of a frame fits in a datagram (docs/protocol/knet.md, 6.1)."""

from __future__ import annotations

from typing import Final, NamedTuple

from aisexec.net.knet.wire import PING

IPV4_OVERHEAD: Final = 28
IPV6_OVERHEAD: Final = 48
MTU_MIN_IPV4: Final = 576
MTU_MIN_IPV6: Final = 1280
MTU_MAX: Final = 65535
"""The largest size that an IP header or a probe can express. The loopback interface's MTU is one more."""
BLOCK: Final = 16
"""The AES block size in bytes, which is also the size of the salt before the cipher text."""
DATAGRAM_MAX: Final = 65507
"""The maximum payload in bytes of a UDP datagram over IPv4."""

HASH_SIZES: Final = {"md5": 16, "sha1": 20, "sha256": 32, "sha384": 48, "sha512": 64}


class Overhead(NamedTuple):
    """The bytes that sealing adds to a packet."""

    hash: int = 0
    encrypts: bool = False

    def packet_max(self, datagram: int) -> int:
        """Return the size of the longest packet whose sealed datagram has at most `datagram` bytes."""
        room = datagram - self.hash
        if not self.encrypts:
            return room
        room -= BLOCK
        return room - room % BLOCK - 1  # padding takes at least one byte

    def datagram(self, packet: int) -> int:
        """Return the size of the sealed datagram for a packet of `packet` bytes."""
        if not self.encrypts:
            return packet + self.hash
        return BLOCK + packet + BLOCK - packet % BLOCK + self.hash


def ip_overhead(ipv6: bool) -> int:
    """Return the combined size of the IP and UDP headers."""
    return IPV6_OVERHEAD if ipv6 else IPV4_OVERHEAD


def payload_max(mtu: int, ipv6: bool, overhead: Overhead) -> int:
    """Return how many bytes of a frame fit in one datagram on a path with this MTU."""
    # kronosnet leaves room for its longest header, and corosync's tools show the resulting number.
    return overhead.packet_max(min(mtu - ip_overhead(ipv6), DATAGRAM_MAX)) - PING.size
