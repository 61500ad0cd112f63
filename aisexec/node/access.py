"""Decides which users may connect to a service, and which of its requests they may make."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, cast

from aisexec.icmap import Icmap
from aisexec.node.rights import Restricted, Rights, may_connect, restrict
from aisexec.services.base.service import Client, Request, Service
from aisexec.services.corosync.cmap import runtime_keys

FIRST_RESTRICTED: Final = 1 << 16
"""The id of the first restricted request table. It is above all service ids."""


def is_permitted(keys: Icmap, service: str, uid: int, gid: int, rights: Rights) -> bool:
    """Return True if a user may connect to a service. `rights` are the user's limited rights, if any."""
    if may_connect(rights, service) or uid == 0 or gid == 0:
        return True
    # Limited rights take precedence over the full access that `uidgid` gives.
    return not rights and runtime_keys.is_admitted(keys, uid, gid)


def explain_denial(service: str, pid: int, uid: int, gid: int, rights: Rights) -> str:
    """Return the log line for a user that may not connect."""
    if rights:
        advice = f"The rights section grants this user only: {', '.join(sorted(rights))}."
    else:
        advice = (
            "Section rights of corosync.conf gives limited access, such as `data` for an application."
            f" For full access, add `uidgid {{ uid: {uid} }}` to corosync.conf or a file in uidgid.d,"
            " with the key on its own line, and reload. Or run"
            f" `corosync-cmapctl -s uidgid.uid.{uid} u8 1`, which lasts until a restart."
        )
    return f"Denied connection attempt from {uid}:{gid} (process {pid}, service {service}). {advice}"


class RestrictedTables:
    """Adds a request table to `requests` for each service and set of limited rights that a client has.

    In such a table, `refuse` answers the requests that the rights do not allow.
    """

    def __init__(self, requests: dict[int, Mapping[int, Request]], refuse: Callable[[Client], None]) -> None:
        self._requests = requests
        self._refuse = refuse
        self._ids: dict[tuple[int, Rights], int] = {}
        """The ids of the added tables, by service id and rights."""

    def service_for(self, engine: Service, rights: Rights) -> Service:
        """Return the service as a client with these limited rights gets it, or itself if there are none."""
        if not rights:
            return engine
        number = self._ids.setdefault((engine.id, rights), FIRST_RESTRICTED + len(self._ids))
        if number not in self._requests:
            full = self._requests[engine.id]
            self._requests[number] = restrict(full, rights, engine.socket or "", self._refuse)
        return cast("Service", Restricted(engine, number))
