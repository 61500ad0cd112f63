"""The interface of a transport, and the errors and counters that all transports share."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING

from aisexec.exit_codes import FatalError
from aisexec.net._transport import FrameCounts, FrameTransport
from aisexec.net.knet.settings import KnetSettings
from aisexec.net.settings import NetworkSettings

if TYPE_CHECKING:
    from aisexec.net.knet.view import KnetLinks

Log = Callable[[int, str], None]
"""A function that logs a text at a syslog priority (0 to 7, or 8 for trace)."""

Received = tuple[bytes, str]
"""A frame and its sender's address as text, for logs."""


class NetError(FatalError):
    """The transport cannot be started.  `text` says what is wrong and what to do about it."""


class LinkChange(Enum):
    """The result of checking the network interface."""

    NONE = "none"
    DOWN = "down"
    """The interface has gone down or lost this node's address since the last check."""
    UP = "up"
    """The interface is back, and the multicast group has been joined again."""


@dataclass(slots=True)
class NetStats(FrameCounts):
    """A transport's counters since its start."""

    received_frames: int = 0
    received_bytes: int = 0
    sent_frames: int = 0
    sent_bytes: int = 0
    rejected_unlisted: int = 0
    """Datagrams dropped because their sender's address is not in the nodelist."""
    rejected_oversized: int = 0
    receive_errors: int = 0
    own_echoes: int = 0
    """This node's own broadcasts that the kernel looped back."""
    test_dropped: int = 0
    """Frames dropped on purpose because AISEXEC_TEST_DROP_RX is set."""
    send_errors: int = 0
    """Frames that the kernel rejected, not counting those in send_dropped."""
    send_dropped: int = 0
    """Frames lost because the send buffer or the device queue was full."""
    continuous_send_failures: int = 0
    """The number of failed sends since the last successful one."""
    unknown_nodes: int = 0
    """Frames not sent because their destination has no address in the nodelist."""
    refused: Counter[str] = field(default_factory=Counter)
    """Datagrams that yielded no frame, handshakes included, by `aisexec.net.crypto.Verdict`."""
    handshakes_sent: int = 0
    """The number of challenges and answers sent."""


class Transport(FrameTransport, ABC):
    """Carries frames between the nodes. No method raises an exception once start() has returned."""

    stats: NetStats
    links: KnetLinks | None = None
    """The link status for services and tools, or None if the transport has no links."""
    other_keys: Container[str] = ()
    """The addresses that have recently sent packets with another key, cipher or hash."""

    @abstractmethod
    def start(self, on_ready: Callable[[], None]) -> None:
        """Open the sockets. The gevent hub calls `on_ready` whenever frames can be received.

        Retry for a few seconds if the port or address is not available yet, then raise NetError.
        """

    @abstractmethod
    def reconfigure(self, settings: NetworkSettings | KnetSettings) -> list[str]:
        """Apply new nodes, links, timers and keys. Return a message for each change that was not possible.

        The addresses of the nodes that remain must not change.
        """

    @abstractmethod
    def check(self) -> LinkChange:
        """Check the network interface, and restore the socket settings that were lost while it was down."""

    def learn(self, addresses: Mapping[int, str]) -> None:
        """Use these addresses, by node id, in place of a nodelist. Only udp and udpu run without one."""
        raise NotImplementedError

    def check_path(self, nodeid: int, *, suspected: bool = False) -> None:
        """Probe the path MTU to a node that does not get long frames, and log the result with advice.

        If `suspected` is set, the cause may be something else, so log only if an MTU limit is found.
        """

    @abstractmethod
    def close(self) -> None:
        """Close the sockets. Calling this twice is harmless."""
