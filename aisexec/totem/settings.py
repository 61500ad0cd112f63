"""The protocol's settings. Times are in seconds here and in milliseconds in corosync.conf."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Settings:
    """The effective values of the totem section (corosync.conf(5)). The defaults are for a two-node ring."""

    token: float = 3.0
    token_retransmit: float = 0.714
    token_warning: int = 75
    """A missing token is logged after this percentage of the token timeout; 0 disables the warning."""
    hold: float = 0.561
    join: float = 0.05
    send_join: float = 0.0
    consensus: float = 3.6
    merge: float = 0.2
    downcheck: float = 1.0
    fail_recv_const: int = 2500
    seqno_unchanged_const: int = 30
    parks_token: bool = False
    """Whether the token may be held as soon as no member needs it, if all members run aisexec."""
    miss_count_const: int = 5
    window_size: int = 50
    """The number of messages that the whole ring may send in one rotation."""
    max_messages: int = 17
    """The number of messages that one member may send in one token visit."""
    widest_visit: int = 0
    """max_messages may grow to this if all members run aisexec and nothing is lost; 0 disables growth."""
    net_mtu: int = 1410
    """The maximum payload of an mcast frame in bytes: netmtu minus two headers of 45 bytes."""
    own_mtu: int = 65536
    """The maximum payload of the frames that this node builds, if it is less than net_mtu."""
    uncut_packet: int = 0
    """The maximum payload on a ring with corosync nodes that lose multi-datagram frames; 0 for no limit."""
    heartbeat_failures_allowed: int = 0
    max_network_delay: float = 0.05
    cancel_token_hold_on_retransmit: bool = False
    accelerated_window: int = 0
    """How many of a visit's messages are sent after the token, whose seq already counts them."""
    early_consensus: bool = False
    """Whether this node offers to drop silent members without waiting for the consensus timeout."""
    early_token: float = 0.0
    """The token timeout while early consensus is on, or 0 to keep `token`."""
    lease: float = 0.0
    """The lease if it is set separately, or 0. Totem does not use it."""

    @property
    def offered_token(self) -> float:
        """The token timeout that applies while early consensus is on."""
        return min(self.token, self.early_token or self.token)

    @property
    def packet_size(self) -> int:
        """The size in bytes of the longest packet that this node builds."""
        return min(self.net_mtu, self.own_mtu)
