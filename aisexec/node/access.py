"""Decides which users may connect to a service, and which of its requests they may make."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, cast

from aisexec.config.types.options import Principals, Right
from aisexec.icmap import Icmap
from aisexec.node.rights import KEPT, Rights, allowed_requests, restrict, rights_of
from aisexec.services.base.service import Client, Request, Service
from aisexec.services.corosync.cmap import runtime_keys

FIRST_RESTRICTED: Final = 1 << 16
"""The id of the first restricted request table. It is above all service ids."""


def limits_of(keys: Icmap, named: Mapping[Right, Principals], uid: int, gid: int) -> Rights | None:
    """Return the rights to which a user is limited, which may be none. Return None for full access."""
    if uid == 0 or gid == 0:
        return None
    # Limited rights take precedence over the full access that `uidgid` gives.
    rights = rights_of(named, uid, gid)
    return None if not rights and runtime_keys.is_admitted(keys, uid, gid) else rights


def explain_denial(service: str, pid: int, uid: int, gid: int, rights: Rights) -> str:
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


class Tables:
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
