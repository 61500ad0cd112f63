"""A node's presence on an RDMA network: one queue pair, its multicast group, and lookups of other nodes.

This is the transport's only contact with the libraries. It has no timers and no policy, so that the tests can
replace it.
"""

from __future__ import annotations

import ctypes
import errno
import os
from contextlib import ExitStack
from ctypes import byref
from typing import Final, NamedTuple

from aisexec.net.addresses import SockAddr, raw, sockaddr
from aisexec.net.rdma import abi
from aisexec.net.rdma.limits import EVENTS_MAX, LOOKUP_TICKS, TICK
from aisexec.net.rdma.port import ConnectionManager, Port, RdmaError, failure
from aisexec.net.rdma.queue_pair import QueuePair, Route

_STEP_TIMEOUT_MS: Final = round(1000 * TICK * LOOKUP_TICKS)


class PortDownError(RdmaError):
    """The port exists, but has no link."""

    def __init__(self, port: Port) -> None:
        super().__init__(f"RDMA port {port.name} is not active", port.advice_if_down)


class Found(NamedTuple):
    """A lookup has succeeded. The receiver must release the route when it no longer needs it."""

    address: SockAddr
    route: Route


class NotFound(NamedTuple):
    """A lookup has failed."""

    address: SockAddr
    reason: str


class Endpoint:
    """Listens at `local`, joins `group` if there is one, and sends datagrams of at most `mtu` bytes.

    The constructor and all methods may raise RdmaError. After that, the endpoint can only be closed.
    """

    def __init__(self, local: SockAddr, group: SockAddr | None, mtu: int, dscp: int) -> None:
        self._source = sockaddr(local[0], 0, local[3] if len(local) == 4 else 0)
        self._dscp = dscp
        self._lookups: dict[int, SockAddr] = {}
        """The address that each identifier is looking up."""
        self.group: Route | None = None
        """The route to the multicast group, once it has been joined."""
        with ExitStack() as resources:
            self._manager = manager = ConnectionManager(resources)
            self._cm = cm = manager.cm
            self._listener = manager.bind(local)
            self.port = manager.port_of(self._listener)
            if not self.port.is_active:
                raise PortDownError(self.port)
            self.mtu = min(mtu, self.port.mtu)
            # A listening identifier cannot join a group, so the queue pair has its own.
            member = manager.bind(self._source)
            self._queues = QueuePair(manager, member, self.mtu, resources)
            if cm.rdma_listen(self._listener, 0):
                raise failure("rdma_listen")
            if group is not None:
                if cm.rdma_join_multicast(member, raw(group), None):
                    raise failure(f"joining the multicast group {group[0]}", advice="remove mcastaddr")
                resources.callback(cm.rdma_leave_multicast, member, raw(group))
            resources.callback(self._cancel_lookups)
            self._resources = resources.pop_all()
        self.datagrams_descriptor = self._queues.descriptor
        """A descriptor that is readable when `receive` should be called."""
        self.events_descriptor = manager.descriptor
        """A descriptor that is readable when `handle_events` should be called."""

    def close(self) -> None:
        """Free everything, including all routes."""
        # Any later call then fails in Python instead of using freed memory.
        del self._queues, self._manager
        self._resources.close()

    def query_port(self) -> Port:
        """Return the present state of the port."""
        return self._manager.port_of(self._listener)

    def send(self, route: Route, datagrams: list[bytes]) -> int:
        """Queue as many of the datagrams as there is room for, and return their number."""
        return self._queues.send(route, datagrams)

    def receive(self) -> list[tuple[bytes, int]]:
        """Return the datagrams that have arrived, each with the number of the queue pair that sent it."""
        return self._queues.receive()

    def release(self, route: Route) -> None:
        """Free a route that a lookup has returned."""
        self._queues.release(route)

    # Lookups: the connection manager resolves the address, then the path, and then asks the node for its
    # queue pair. For datagrams, "connecting" means only that question and leaves no state on either side.

    def look_up(self, address: SockAddr) -> NotFound | None:
        """Start a lookup, whose result `handle_events` returns. Return the result if it fails at once."""
        assert address not in self._lookups.values()
        made = self._manager.create_id()
        self._lookups[made] = address
        if self._cm.rdma_resolve_addr(made, raw(self._source), raw(address), _STEP_TIMEOUT_MS):
            result = NotFound(address, os.strerror(ctypes.get_errno()))
            self._end_lookup(made)
            return result
        return None

    def cancel_lookup(self, address: SockAddr) -> None:
        """End the lookup of an address without a result."""
        self._end_lookup(next(key for key, wanted in self._lookups.items() if wanted == address))

    def _end_lookup(self, identifier: int) -> None:
        del self._lookups[identifier]
        self._cm.rdma_destroy_id(identifier)

    def _cancel_lookups(self) -> None:
        for identifier in list(self._lookups):
            self._end_lookup(identifier)

    def handle_events(self) -> list[Found | NotFound]:
        """Answer the other nodes' lookups, advance this node's, and return the results of those that end."""
        results: list[Found | NotFound] = []
        for _ in range(EVENTS_MAX):
            event = self._next_event()
            if event is None:
                break
            if event.event == abi.RDMA_CM_EVENT_CONNECT_REQUEST:
                # If the answer fails, the other node asks again.
                self._cm.rdma_accept(event.id, byref(abi.ConnParam(qp_num=self._queues.number)))
                self._cm.rdma_destroy_id(event.id)
            elif event.id in self._lookups:
                if (result := self._advance(event)) is not None:
                    self._end_lookup(event.id)
                    results.append(result)
            elif event.event == abi.RDMA_CM_EVENT_MULTICAST_JOIN:
                self.group = self._create_route(event)
            else:  # the group was lost, the address has moved to another port, or the device was removed
                raise RdmaError(f"the connection manager reports {self._describe(event)}")
        return results

    def _next_event(self) -> abi.CmEvent | None:
        pointer = ctypes.POINTER(abi.CmEvent)()
        if self._cm.rdma_get_cm_event(self._manager.channel, byref(pointer)):
            if ctypes.get_errno() in (errno.EAGAIN, errno.EINTR):
                return None
            raise failure("rdma_get_cm_event")
        # Acknowledge at once: destroying an identifier blocks while one of its events is unacknowledged.
        event = abi.CmEvent.from_buffer_copy(pointer.contents)
        self._cm.rdma_ack_cm_event(pointer)
        return event

    def _advance(self, event: abi.CmEvent) -> Found | NotFound | None:
        """Take a lookup's next step. Return its result if it has ended."""
        address = self._lookups[event.id]
        if event.event == abi.RDMA_CM_EVENT_ADDR_RESOLVED:
            has_failed = self._cm.rdma_resolve_route(event.id, _STEP_TIMEOUT_MS)
        elif event.event == abi.RDMA_CM_EVENT_ROUTE_RESOLVED:
            has_failed = self._cm.rdma_connect(event.id, byref(abi.ConnParam()))
        elif event.event == abi.RDMA_CM_EVENT_ESTABLISHED:
            try:
                return Found(address, self._create_route(event))
            except RdmaError as error:
                return NotFound(address, error.what)
        elif event.status > 0:  # not an errno, but the status in the other machine's answer
            return NotFound(address, "no daemon listens there with transport iba and this mcastport")
        else:
            return NotFound(address, self._describe(event))
        return NotFound(address, os.strerror(ctypes.get_errno())) if has_failed else None

    def _create_route(self, event: abi.CmEvent) -> Route:
        if self._dscp and self.port.is_ethernet:
            event.ud.ah_attr.grh.traffic_class = self._dscp << 2
        return self._queues.create_route(event.ud)

    def _describe(self, event: abi.CmEvent) -> str:
        name: str = self._cm.rdma_event_str(event.event).decode()
        return f"{name} ({os.strerror(abs(event.status))})" if event.status else name
