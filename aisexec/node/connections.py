"""Admits clients, and keeps each connection's service and rights."""

from __future__ import annotations

import errno
from collections.abc import Callable, Mapping
from typing import cast

from aisexec.config.types.options import Principals, Right
from aisexec.icmap import Icmap, TrackEvent
from aisexec.limits import LOG_INTERVAL
from aisexec.node import access
from aisexec.node.effects import Respond
from aisexec.node.rights import Rights, are_of_application, may_connect
from aisexec.services.base.service import Client, Request, Service
from aisexec.services.corosync.cmap.engine import Cmap
from aisexec.totem.limits import MESSAGE_SIZE_MAX
from aisexec.totem.types import LOG_ERR, LOG_WARNING, Log
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.ratelimit import RateLimit


def refusal(client_id: int, error: CsError) -> Respond:
    """Return the effect that answers a client's request with an error."""
    return Respond(client_id, RESPONSE_HEADER.pack(ResponseHeader(0, RESPONSE_HEADER.size, error)))


class Connections:
    """The clients of one node. Compiled code shares `clients` and `requests`, so they are never replaced."""

    def __init__(
        self,
        services: Mapping[int, Service],
        keys: Icmap,
        rights: Mapping[Right, Principals],
        emit: Callable[[Log | Respond], None],
    ) -> None:
        self.by_socket = {one.socket: one for one in services.values() if one.socket is not None}
        self.clients: dict[int, tuple[Client, Service]] = {}
        self.requests: dict[int, Mapping[int, Request]] = {n: one.requests() for n, one in services.items()}
        self._tables = access.Tables(self.requests, lambda client: emit(refusal(client.id, CsError.ACCESS)))
        self._statistics = cast("Cmap", services[Cmap.id]).stats
        self._keys = keys
        self._rights = rights
        self._emit = emit
        self._log_limit = RateLimit(LOG_INTERVAL)

    def admit(self, service: str, pid: int, uid: int, gid: int, now: float) -> int:
        """Return 0 to accept a client, or the errno with which to refuse it."""
        if service not in self.by_socket:
            return errno.ENOSYS
        if self.by_socket[service].is_absent:
            return errno.EAGAIN
        limits = self._limits(uid, gid)
        if limits is None or may_connect(limits, service):
            return 0
        if self._log_limit.allow(f"denied {uid}:{gid}", now) is not None:
            self._emit(Log("MAIN", LOG_ERR, access.explain_denial(service, pid, uid, gid, limits)))
        return errno.EACCES

    def _limits(self, uid: int, gid: int) -> Rights | None:
        return access.limits_of(self._keys, self._rights, uid, gid)

    def is_application(self, uid: int, gid: int) -> bool:
        """Return True if this user's clients cannot use the reserves."""
        return are_of_application(self._limits(uid, gid) or frozenset())

    def open(
        self, client_id: int, service: str, pid: int, uid: int, gid: int, event_size: int = MESSAGE_SIZE_MAX
    ) -> None:
        """Register a client that was accepted."""
        client = Client(client_id, pid, uid, gid, event_size, self.is_application(uid, gid))
        engine = self.by_socket[service]
        self.clients[client_id] = (client, self._tables.service_for(engine, self._limits(uid, gid)))
        engine.on_connected(client)
        self._statistics.connection_changed(client_id, TrackEvent.ADD)

    def on_hung_up(self, client_id: int, service: str) -> None:
        """Note that a client has disconnected. Its backlog of requests precedes `close`."""
        self.by_socket[service].on_hung_up(self.clients[client_id][0])

    def close(self, client_id: int) -> None:
        """Unregister a client that has disconnected."""
        client, engine = self.clients.pop(client_id)
        engine.on_disconnected(client)
        self._statistics.connection_changed(client_id, TrackEvent.DELETE)

    def use_rights(self, rights: Mapping[Right, Principals]) -> None:
        """Apply the rights of a new configuration, also to the open connections."""
        self._rights = rights
        for client, before in list(self.clients.values()):
            engine = self.by_socket[before.socket or ""]
            limits = self._limits(client.uid, client.gid)
            if limits is None and before is engine:
                continue
            after = self._tables.service_for(engine, limits, before)
            self.clients[client.id] = client, after
            allowed = self._tables.allowed(after)
            loses_reserve = not client.is_application and self.is_application(client.uid, client.gid)
            if self._tables.allowed(before) - allowed or (engine.has_reserve and loses_reserve):
                engine.on_access_withdrawn(client, allowed)

    def log_reached_limit(self, client_id: int, now: float) -> None:
        """Log that a client got NO_RESOURCES. The client's error message refers to this log."""
        client, engine = self.clients[client_id]
        if self._log_limit.allow(f"limit {engine.id} {client.pid}", now) is not None:
            what = f"Process {client.pid} reached a limit of {engine.subsystem} and got NO_RESOURCES"
            too_many = "it has, or all clients together have, too many open objects or pending requests"
            self._emit(Log("MAIN", LOG_WARNING, f"{what}: {engine.reached_limits() or too_many}"))
