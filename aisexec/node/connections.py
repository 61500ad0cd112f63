"""Keeps the clients' connections: which users may connect to a service, and which requests they may make."""

from __future__ import annotations

import errno
from collections.abc import Callable, Mapping
from typing import Final, cast

from aisexec.config.types.options import Principals, Right
from aisexec.icmap import Icmap, TrackEvent
from aisexec.limits import LOG_INTERVAL
from aisexec.node.effects import Respond
from aisexec.node.rights import (
    KEPT,
    Rights,
    allowed_requests,
    are_of_application,
    may_connect,
    restrict,
    rights_of,
)
from aisexec.services.base.service import Client, Request, Service
from aisexec.services.corosync.cmap import runtime_keys
from aisexec.services.corosync.cmap.engine import Cmap
from aisexec.totem.limits import MESSAGE_SIZE_MAX
from aisexec.totem.types import LOG_ERR, LOG_WARNING, Log
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.ratelimit import RateLimit

FIRST_RESTRICTED: Final = 1 << 16
"""The id of the first restricted request table. It is above all service ids."""


def refusal(client_id: int, error: CsError) -> Respond:
    """Return the effect that answers a client's request with an error."""
    return Respond(client_id, RESPONSE_HEADER.pack(ResponseHeader(0, RESPONSE_HEADER.size, error)))


def _explain_denial(service: str, pid: int, uid: int, gid: int, rights: Rights) -> str:
    """Return the log line for a user that may not connect."""
    if rights:
        advice = f"The rights section grants this user only: {', '.join(sorted(rights))}."
    else:
        advice = (
            "Section rights of corosync.conf gives limited access, such as `data` for an application."
            f" For full access, add `uidgid {{ uid: {uid} }}`, or `uidgid {{ gid: {gid} }}` for the group,"
            " to corosync.conf or a file in uidgid.d, with the key on its own line, and reload. Or run"
            f" `corosync-cmapctl -s uidgid.uid.{uid} u8 1`, which lasts until a restart."
        )
    return f"Denied connection attempt from {uid}:{gid} (process {pid}, service {service}). {advice}"


class Restricted:
    """Stands in for a service towards a client with limited rights. Its id selects a restricted table."""

    def __init__(self, engine: Service, number: int, allowed: frozenset[int], ever: Rights | None) -> None:
        self.id = number
        self.allowed = allowed
        """The requests that the client's present rights allow."""
        self.ever = ever
        """All rights that the connection has had, or None if it has had full access."""
        self.socket = engine.socket
        self.subsystem = engine.subsystem
        self.holds_events = engine.holds_events
        self.heads: Mapping[int, bytes] = {}
        self.on_disconnected = engine.on_disconnected
        self.reached_limits = engine.reached_limits


def _ever(before: Service | Restricted, limits: Rights) -> Rights | None:
    return before.ever | limits if isinstance(before, Restricted) and before.ever is not None else None


class _Tables:
    """Adds a request table to `requests` for each service and set of limited rights that a client has.

    In such a table, `refuse` answers the requests that the rights do not allow. The compiled paths look up
    a client's table for each request, so a new table applies at once.
    """

    def __init__(self, requests: dict[int, Mapping[int, Request]], refuse: Callable[[Client], None]) -> None:
        self._requests = requests
        self._refuse = refuse
        self._ids: dict[tuple[int, Rights, frozenset[int]], int] = {}
        """The ids of the added tables, by service id, rights and kept requests."""

    def service_for(self, engine: Service, limits: Rights | None, before: Service | None = None) -> Service:
        """Return the service as a client gets it. `before` is what an open connection has had so far."""
        if limits is None:
            return engine
        full, socket = self._requests[engine.id], engine.socket or ""
        ever = limits if before is None else _ever(before, limits)
        if socket == "ckpt" and (ever is None or Right.DATA in ever):
            limits -= {Right.LOCK}  # its requests would also reach the checkpoints that are open already
        kept = KEPT.get(socket, frozenset())
        if ever is not None:
            kept = allowed_requests(kept, ever, socket)
        number = self._ids.setdefault((engine.id, limits, kept), FIRST_RESTRICTED + len(self._ids))
        if number not in self._requests:
            self._requests[number] = restrict(full, limits, kept, socket, self._refuse)
        return cast("Service", Restricted(engine, number, allowed_requests(full, limits, socket), ever))

    def allowed(self, service: Service | Restricted) -> frozenset[int]:
        """Return the requests that the rights behind a result of `service_for` allow."""
        return service.allowed if isinstance(service, Restricted) else frozenset(self._requests[service.id])


class Connections:
    """The clients of one node. Compiled code shares `clients` and `requests`, so they are never replaced."""

    def __init__(
        self,
        services: Mapping[int, Service],
        keys: Icmap,
        rights: Callable[[], Mapping[Right, Principals]],
        emit: Callable[[Log | Respond], None],
    ) -> None:
        self.by_socket = {one.socket: one for one in services.values() if one.socket is not None}
        self.clients: dict[int, tuple[Client, Service]] = {}
        self.requests: dict[int, Mapping[int, Request]] = {n: one.requests() for n, one in services.items()}
        self._tables = _Tables(self.requests, lambda client: emit(refusal(client.id, CsError.ACCESS)))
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
            self._emit(Log("MAIN", LOG_ERR, _explain_denial(service, pid, uid, gid, limits)))
        return errno.EACCES

    def _limits(self, uid: int, gid: int) -> Rights | None:
        """Return the rights to which a user is limited, which may be none. Return None for full access."""
        if uid == 0 or gid == 0:
            return None
        # Limited rights take precedence over the full access that `uidgid` gives.
        rights = rights_of(self._rights(), uid, gid)
        return None if not rights and runtime_keys.is_admitted(self._keys, uid, gid) else rights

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

    def review(self) -> None:
        """Apply the rights of a new configuration to the open connections."""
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
