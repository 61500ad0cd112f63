"""The iba transport: unreliable datagrams on InfiniBand or RoCE, to a multicast group or to each node."""

from __future__ import annotations

import select
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import gevent

from aisexec.exit_codes import ExitCode
from aisexec.net.addresses import sockaddr
from aisexec.net.base import LinkChange, Log, NetError, Received
from aisexec.net.hints import no_such_address
from aisexec.net.interfaces import Interface, find_interface
from aisexec.net.limits import TURN_WAIT
from aisexec.net.rdma.endpoint import Endpoint, PortDownError
from aisexec.net.rdma.limits import TICK
from aisexec.net.rdma.peers import Peers
from aisexec.net.rdma.port import RdmaError, require_device
from aisexec.net.sealed_frame import TO_ALL
from aisexec.net.settings import NetworkSettings
from aisexec.net.single_link import READABLE, NotYetError, SingleLinkTransport
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

_CHECKS_UNTIL_DOWN: Final = 2
"""The link is reported as down when this many checks in a row have found the port closed.

Totem checks once when it loses the token, and after that regularly, but only while the node is alone. From
the second check on, the transport can thus leave it to `check` to reopen the port and report that.
"""


class InterfaceDownError(RdmaError):
    """The local address is on no interface that is up."""


class RdmaTransport(SingleLinkTransport):
    """Keeps an endpoint open while the port works, and replaces it after any failure."""

    def __init__(
        self, settings: NetworkSettings, log: Log, clock: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__(settings, log, clock)
        self._peers: Peers | None = None
        """The other nodes and the endpoint, or None while the port is closed."""
        self._interface: Interface | None = None
        """The interface that had the local address when the port was opened."""
        self._watchers: list[Any] = []
        self._ticker: Any = None
        self._poller = select.poll()
        self._failed_checks = 0

    # Opening and closing

    def start(self, on_ready: Callable[[], None]) -> None:
        """Open the port. Without a link, start isolated; without a library, device or port, raise NetError.
        """
        self._announce_test_loss()
        self._on_ready = on_ready
        self._retry(self._open_at_start)
        self._ticker = gevent.get_hub().loop.timer(TICK, TICK)
        self._ticker.start(self.on_tick)
        if self.own_frames:
            self._wake_up_for_own_frames()

    def _open_at_start(self) -> None:
        try:
            require_device()
            self._open()
        except (InterfaceDownError, PortDownError) as error:
            self._log(LOG_WARNING, f"{str(error).rstrip('.')}. This node is isolated until the link is up.")
        except RdmaError as error:
            kind = NotYetError if error.may_pass else NetError
            raise kind(f"Cannot start transport iba: {error}.", ExitCode.FAILURE) from None

    def _find_interface(self) -> Interface:
        s = self.settings
        try:
            found = find_interface(s.local_address, s.interface_name)
        except OSError as error:
            raise RdmaError(f"the network interfaces cannot be listed: {error.strerror}") from None
        if found is None:
            raise InterfaceDownError(no_such_address(s).rstrip("."))
        if not found.up:
            raise InterfaceDownError(f"Interface {found.name} is down")
        return found

    def _open(self) -> None:
        assert self._peers is None
        s, interface = self.settings, self._find_interface()
        group = sockaddr(s.mcast_address, s.port, interface.number) if s.mcast_address else None
        endpoint = Endpoint(sockaddr(s.local_address, s.port, interface.number), group, s.mtu, s.dscp)
        self._interface = interface
        self._peers = peers = Peers(endpoint, s, interface.number, self.stats, self._reports)
        self.descriptor = endpoint.datagrams_descriptor
        self._poller.register(self.descriptor, select.POLLIN)
        self._watch(self.descriptor, self._on_ready)
        self._watch(endpoint.events_descriptor, self._on_events)
        self._failed_checks = 0
        delivery = f"multicast group {s.mcast_address}" if group else "unicast to each node"
        self._log(
            LOG_NOTICE,
            f"Using RDMA port {endpoint.port.name}: {delivery}, datagrams of {endpoint.mtu} bytes.",
        )
        self._log(LOG_NOTICE, f"The network interface [{s.local_address}] is now up.")
        with self._closing_on_failure():
            peers.set_members(s)

    def _watch(self, descriptor: int, callback: Callable[[], None] | None) -> None:
        self._watchers.append(gevent.get_hub().loop.io(descriptor, READABLE))
        self._watchers[-1].start(callback)

    def _close_port(self) -> None:
        peers, self._peers = self._peers, None
        if peers is None:
            return
        while self._watchers:
            watcher = self._watchers.pop()
            watcher.stop()
            watcher.close()
        self._poller.unregister(self.descriptor)
        self.descriptor = -1
        peers.endpoint.close()

    def close(self) -> None:
        """Close the port and discard the frames not yet received."""
        if self._ticker is not None:
            self._ticker.stop()
            self._ticker.close()
            self._ticker = None
        self._close_port()
        super().close()

    def _on_nodelist_changed(self) -> None:
        if self._peers is not None:
            with self._closing_on_failure():
                self._peers.set_members(self.settings)

    # Watching the port

    @contextmanager
    def _closing_on_failure(self) -> Iterator[None]:
        try:
            yield
        except RdmaError as error:
            self._close_port()
            text = f"Closed the RDMA port, and will reopen it as soon as possible: {error}."
            advice = "If this node does not rejoin, check the link."
            self._reports.report("closed", error.what, LOG_WARNING, f"{text} {advice}")

    def _on_events(self) -> None:
        if self._peers is not None:
            with self._closing_on_failure():
                self._peers.on_events()

    def on_tick(self) -> None:
        """Check or reopen the port, and maintain the routes. A timer calls this every TICK."""
        # A query of the port is slow on some devices, and fills the kernel's log on others.
        if self._peers is not None and self._peers.has_unanswered_pings:
            self._verify_port()
        if self._peers is not None:
            with self._closing_on_failure():
                self._peers.on_tick()
        elif self._failed_checks < _CHECKS_UNTIL_DOWN:
            self._reopen()

    def _verify_port(self) -> None:
        """Close the port if it or its interface has changed since it was opened."""
        if self._peers is None:
            return
        with self._closing_on_failure():
            interface, endpoint = self._find_interface(), self._peers.endpoint
            port = endpoint.query_port()
            if not port.is_active:
                raise PortDownError(port)
            if (port, interface) != (endpoint.port, self._interface):
                raise RdmaError(f"the MTU, LID or interface of RDMA port {port.name} has changed")

    def _reopen(self) -> None:
        try:
            self._open()
        except (InterfaceDownError, PortDownError):
            pass  # the log has said why the port is closed
        except RdmaError as error:
            self._reports.report("reopen", error.what, LOG_WARNING, f"Cannot reopen the RDMA port: {error}.")

    def check(self) -> LinkChange:
        """Check the port, and reopen it if it has come back."""
        if self._ticker is None:
            return LinkChange.NONE
        was_down = self._failed_checks >= _CHECKS_UNTIL_DOWN
        self._verify_port()
        if self._peers is None:
            self._reopen()
        if self._peers is None:
            self._failed_checks += 1
        is_down = self._failed_checks >= _CHECKS_UNTIL_DOWN
        if is_down == was_down:
            return LinkChange.NONE
        if is_down:
            self._log(LOG_NOTICE, "The network interface is down.")
        return LinkChange.DOWN if is_down else LinkChange.UP

    # Frames

    def receive(self, until_token: bool = False, wait: bool = False) -> list[Received]:
        frames: list[Received] = []
        if self._peers is not None:
            if wait and not self._poller.poll(1000 * TURN_WAIT):
                return frames
            with self._closing_on_failure():
                frames = self._peers.receive()
        if self._security is not None:
            unseal = self._security.batches.open
            frames = [each for data, sender in frames for each in unseal(data, len(data) or 1, sender)]
        if self.test_loss is not None:
            frames = self.apply_test_loss(frames)
        return frames + self.take_own()

    def broadcast(self, frames: list[bytes]) -> None:
        self._send(TO_ALL, self._seal(frames, TO_ALL))

    def unicast(self, nodeid: int, frames: list[bytes]) -> None:
        if self._is_peer(nodeid):
            self._send(nodeid, self._seal(frames, nodeid))
        else:
            self.unicast_elsewhere(nodeid, frames)

    def send_as_is(self, nodeid: int, datagram: bytes) -> None:
        if self._is_peer(nodeid):
            self._send(nodeid, [datagram])

    def _is_peer(self, nodeid: int) -> bool:
        return nodeid != self.settings.nodeid and bool(self.settings.members.get(nodeid))

    def _seal(self, frames: list[bytes], target: int) -> list[bytes]:
        return frames if self._security is None else self._security.batches.seal(frames, target)

    def _send(self, target: int, frames: list[bytes]) -> None:
        if self._peers is None:
            self.stats.send_errors += len(frames)
            self.stats.continuous_send_failures += len(frames)
            return
        with self._closing_on_failure():
            if target == TO_ALL:
                self._peers.broadcast(frames)
            else:
                self._peers.unicast(target, frames)
