"""The interface through which services see the transport's redundant links (knet only)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol


class Link(Protocol):
    """A link from this node to another node or to itself."""

    @property
    def number(self) -> int:
        """The link number, from 0 to 7."""

    @property
    def connected(self) -> bool:
        """True if the other node responds on this link."""

    @property
    def mtu(self) -> int:
        """The largest frame, in bytes, that fits into one datagram."""

    @property
    def source(self) -> str:
        """This node's address on the link."""

    @property
    def destination(self) -> str:
        """The other node's address; empty for the loopback link."""

    @property
    def is_avoided(self) -> bool:
        """True if the link is up, but this node prefers another one because this one has lost packets."""


class Links(Protocol):
    """All links of this node, and control of their encryption key."""

    def of(self, nodeid: int) -> Sequence[Link]:
        """Return the links to a node by link number; empty if it is not in the nodelist."""

    def local_addresses(self) -> Sequence[tuple[int, str]]:
        """Return the number and local address of each link."""

    def nodeids(self) -> Sequence[int]:
        """Return the ids of all nodes in the nodelist, in order."""

    def retry_unreachable(self, interval: float | None) -> None:
        """Ping a node to which no link is up at least this often. None restores the configured interval."""

    def set_corosync_members(self, nodeids: frozenset[int]) -> None:
        """Name the members that run corosync, which need each retransmission as a new frame."""

    def expect_key(self, crypto: object) -> None:
        """Accept packets encrypted as `crypto` specifies, because peers may apply a reload before we do."""

    def use_key(self) -> None:
        """Start encrypting with the most recently configured key, which all nodes now have."""

    def retire_key(self) -> None:
        """Discard the previous key, now that all nodes use the new one."""

    def counters(self) -> Iterator[tuple[str, int]]:
        """Yield the `stats.knet.*` counters as (key, value) pairs."""
