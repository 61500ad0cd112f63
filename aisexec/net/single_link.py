"""What the udp, udpu and iba transports share: encryption, the nodelist, retries at start, and own frames."""

from __future__ import annotations

import os
import socket
from abc import abstractmethod
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, TypeVar

import gevent

from aisexec.exit_codes import ExitCode
from aisexec.net import loss
from aisexec.net.addresses import family_of
from aisexec.net.base import Log, NetError, NetStats, Received, Transport
from aisexec.net.knet.settings import KnetSettings
from aisexec.net.limits import BIND_PAUSE, BIND_RETRIES, OWN_FRAMES_MAX, OWN_FRAMES_PAUSE
from aisexec.net.reports import Reports
from aisexec.net.settings import NetworkSettings
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, LOG_WARNING

if TYPE_CHECKING:
    from aisexec.net.sealing import Sealing

READABLE: Final = 1  # libev's EV_READ

_Result = TypeVar("_Result")


def _node_at(nodeid: int, address: str) -> str:
    return f"Node {nodeid} at {address}" if address else f"Node {nodeid}"


class NotYetError(NetError):
    """The transport cannot be started now, but a retry may succeed."""


class SingleLinkTransport(Transport):
    """The base class of the transports that have one address for each node.

    `log` receives messages for the operator (subsystem TOTEM), and `clock` returns monotonic seconds. The
    constructor raises NetError for settings that cannot work.
    """

    def __init__(self, settings: NetworkSettings, log: Log, clock: Callable[[], float]) -> None:
        self.settings = settings
        self.stats = NetStats()
        self._log = log
        self._clock = clock
        self._reports = Reports(log, clock)
        self.other_keys = self._reports.other_keys
        self.test_loss = loss.TestLoss.from_environment(os.environ)
        self._security: Sealing | None = None
        if settings.security is not None:
            from aisexec.net.sealing import Sealing

            self._security = Sealing(settings, settings.security, self.stats, self._reports, log, clock)
            self._security.reply = self.send_as_is
        self._family = self._only_family()
        self._on_ready: Callable[[], None] | None = None
        self._own_wakeup: Any = None

    def _only_family(self) -> socket.AddressFamily:
        try:
            family = family_of(self.settings.local_address)
            families = {family_of(address) for address in self.settings.members.values() if address}
        except ValueError as error:
            raise NetError(f"{error}; the address must be numeric.", ExitCode.FATAL_ERROR) from None
        if families - {family}:
            raise NetError(
                f"The nodelist mixes IPv4 and IPv6 addresses; transport {self.settings.transport}"
                f" needs all of them in the same family as {self.settings.local_address}.",
                ExitCode.FATAL_ERROR,
            )
        return family

    @abstractmethod
    def send_as_is(self, nodeid: int, datagram: bytes) -> None:
        """Send a frame that is already sealed."""

    @abstractmethod
    def _on_nodelist_changed(self) -> None:
        """Apply the nodelist in `settings`."""

    def _retry(self, open_once: Callable[[], _Result]) -> _Result:
        """Call `open_once`, and repeat that for a few seconds while it raises NotYetError."""
        attempt = 0
        while True:
            try:
                return open_once()
            except NotYetError as error:
                attempt += 1
                if attempt > BIND_RETRIES:
                    raise NetError(error.text, error.exit_code) from None
                # Warn once; further attempts that fail in the same way add nothing.
                priority = LOG_WARNING if attempt == 1 else LOG_DEBUG
                self._log(priority, f"{error.text} Trying again, {BIND_RETRIES + 1 - attempt} times at most.")
                gevent.sleep(BIND_PAUSE * attempt)

    def reconfigure(self, settings: NetworkSettings | KnetSettings) -> list[str]:
        """Apply new nodes and block_unlisted_ips. No other setting can change at run time."""
        assert isinstance(settings, NetworkSettings)
        before, members = self.settings.members, settings.members
        self.settings = replace(
            self.settings,
            members=members,
            member_addresses=settings.member_addresses,
            block_unlisted_ips=settings.block_unlisted_ips,
        )
        if self._security is not None:
            self._security.reconfigure(self.settings)
        self._on_nodelist_changed()
        for nodeid in sorted(set(members) - set(before)):
            self._log(LOG_NOTICE, f"{_node_at(nodeid, members[nodeid])} has been added to the nodelist.")
        for nodeid in sorted(set(before) - set(members)):
            self._log(LOG_NOTICE, f"{_node_at(nodeid, before[nodeid])} has been removed from the nodelist.")
        return []

    def close(self) -> None:
        """Discard the frames that this node has sent to itself."""
        if self._own_wakeup is not None:
            self._own_wakeup.stop()
            self._own_wakeup.close()
            self._own_wakeup = None
        self.own_frames.clear()
        self._on_ready = None

    # Frames that tests drop on purpose

    def _announce_test_loss(self) -> None:
        if self.test_loss is not None:
            self._log(
                LOG_WARNING,
                f"TEST ONLY: {self.test_loss.percent:g} % of received frames are dropped"
                f" (seed {self.test_loss.seed}) because {loss.VARIABLE} is set.",
            )

    def apply_test_loss(self, frames: list[Received]) -> list[Received]:
        assert self.test_loss is not None
        kept = [received for received in frames if not self.test_loss.loses()]
        self.stats.test_dropped += len(frames) - len(kept)
        return kept

    # Frames to nodes without an address, and to this node itself

    def unicast_elsewhere(self, nodeid: int, frames: list[bytes]) -> None:
        if nodeid == self.settings.nodeid:
            self._queue_own(frames)
        else:
            self._unknown_node(nodeid, len(frames))

    def _unknown_node(self, nodeid: int, count: int) -> None:
        self.stats.unknown_nodes += count
        if self.settings.members.get(nodeid) == "":
            text = f"Cannot send to node {nodeid}: its name does not resolve. Check DNS or /etc/hosts."
        elif self.settings.members:
            text = (
                f"Cannot send the token to node {nodeid}: it is in the ring but not in the nodelist of this"
                " node. Give all nodes the same nodelist."
            )
        else:
            text = f"Cannot send the token to node {nodeid}: no frame of it has arrived. Check the network."
        self._reports.report("unknown node", str(nodeid), LOG_WARNING, text)

    def _queue_own(self, frames: list[bytes]) -> None:
        room = OWN_FRAMES_MAX - len(self.own_frames)
        if len(frames) > room:
            self.stats.send_dropped += len(frames) - room
            self._reports.report(
                "own frames",
                "",
                LOG_WARNING,
                f"More than {OWN_FRAMES_MAX} frames to this node itself are waiting; some are dropped.",
            )
        self.own_frames += [(frame, self.settings.local_address) for frame in frames[:room]]
        if self._on_ready is not None:
            self._wake_up_for_own_frames()

    def _wake_up_for_own_frames(self) -> None:
        if self._own_wakeup is None:
            self._own_wakeup = gevent.get_hub().loop.timer(OWN_FRAMES_PAUSE)
        if not self._own_wakeup.active:
            self._own_wakeup.start(self._own_frames_ready)

    def _own_frames_ready(self) -> None:
        if self._on_ready is not None and self.own_frames:
            self._on_ready()
