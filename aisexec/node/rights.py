"""Limits the requests of the users and groups that the `rights` section of corosync.conf names."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from aisexec.config.types.options import Principals, Right
from aisexec.services.base.service import Client, Request, Service
from aisexec_ipc.layouts.amf import AmfRequest
from aisexec_ipc.layouts.cfg import CfgRequest
from aisexec_ipc.layouts.cmap import GET_REQUEST, TRACK_ADD_REQUEST, CmapRequest, TrackEvent
from aisexec_ipc.layouts.cpg import CpgRequest
from aisexec_ipc.layouts.lck import LckRequest
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_ipc.layouts.votequorum import VotequorumRequest
from aisexec_ipc.state_keys import CATCHING_UP_KEY, STORE_PAUSE_KEY

EVERYTHING: Final = None

CHANGES_OF_MAP: Final = (CmapRequest.SET, CmapRequest.DELETE, CmapRequest.ADJUST_INT)

LOOK: Final[Mapping[str, frozenset[int] | None]] = {
    "amf": frozenset(
        {
            AmfRequest.LIST, AmfRequest.HISTORY, AmfRequest.EVENTS, AmfRequest.WHY, AmfRequest.WHAT_IF,
            AmfRequest.HEALTH, AmfRequest.PLAN,
        }
    ),
    "cfg": frozenset(
        {
            CfgRequest.RING_STATUS_GET, CfgRequest.GET_NODE_ADDRS, CfgRequest.LOCAL_GET,
            CfgRequest.NODE_STATUS_GET,
        }
    ),
    "clm": EVERYTHING,
    "cmap": frozenset(CmapRequest) - frozenset(CHANGES_OF_MAP),
    "cpg": frozenset(
        {
            CpgRequest.MEMBERSHIP_GET, CpgRequest.LOCAL_GET, CpgRequest.ITERATION_INITIALIZE,
            CpgRequest.ITERATION_NEXT, CpgRequest.ITERATION_FINALIZE, CpgRequest.FINALIZE,
        }
    ),
    "lck": frozenset({LckRequest.LIST}),
    "msg": frozenset({MsgRequest.LIST, MsgRequest.LIST_GROUPS}),
    "quorum": EVERYTHING,
    "votequorum": frozenset(
        {VotequorumRequest.GETINFO, VotequorumRequest.TRACKSTART, VotequorumRequest.TRACKSTOP}
    ),
}  # fmt: skip
"""The read-only requests, by the service's socket name."""

STORE: Final[Mapping[str, frozenset[int] | None]] = {"kv": EVERYTHING, "cmap": frozenset({CmapRequest.GET})}

DATA: Final[Mapping[str, frozenset[int] | None]] = {
    **STORE,
    **dict.fromkeys(("ckpt", "clm", "evt", "lck", "msg", "quorum"), EVERYTHING),
    "amf": frozenset({AmfRequest.HEALTH}),  # the error of a lock says what the cluster waits for
}
"""Process groups are left out, because Pacemaker and dlm_controld act on the messages in theirs."""

ALLOWED: Final[Mapping[Right, Mapping[str, frozenset[int] | None]]] = {
    Right.LOOK: LOOK,
    Right.LOCK: {"lck": frozenset(LckRequest) - {LckRequest.FREE}},
    Right.ORDER: {
        **LOOK,
        "amf": frozenset({AmfRequest.ADMIN, *(LOOK["amf"] or ())}),
        "lck": frozenset({LckRequest.FREE, *(LOOK["lck"] or ())}),
    },
    Right.STORE: STORE,
    Right.DATA: DATA,
}

GATEWAY_KEYS: Final = re.compile(
    rb"kv\.(?:listen|tls_\w+)|rights\.store|nodelist\.node\.\d+\.(?:nodeid|name|ring0_addr)|"
    + b"|".join(re.escape(key.encode()) for key in (CATCHING_UP_KEY, STORE_PAUSE_KEY))
)
"""The only cmap keys that `store` and `data` show. The etcd gateway's user may not read corosync.conf."""

Rights = frozenset[Right]


def rights_of(named: Mapping[Right, Principals], uid: int, gid: int) -> Rights:
    """Return the rights of a user and group. The set is empty if neither is named."""
    return frozenset(
        right for right, principals in named.items() if uid in principals.uids or gid in principals.gids
    )


def may_connect(rights: Rights, service: str) -> bool:
    """Return True if these rights allow any request to the service."""
    return any(service in ALLOWED[right] for right in rights)


def are_of_application(rights: Rights) -> bool:
    """Return True if these rights exclude the reserves of the store and of connections."""
    return bool(rights) and not rights & {Right.STORE, Right.ORDER}


class Restricted:
    """Stands in for a service towards a client with limited rights. Its id selects a restricted table."""

    def __init__(self, engine: Service, number: int) -> None:
        self.id = number
        self.socket = engine.socket
        self.subsystem = engine.subsystem
        self.holds_events = engine.holds_events
        self.heads: Mapping[int, bytes] = {}
        self.on_disconnected = engine.on_disconnected
        self.reached_limits = engine.reached_limits


def restrict(
    requests: Mapping[int, Request], rights: Rights, service: str, refuse: Callable[[Client], Any]
) -> dict[int, Request]:
    """Return a copy of a request table that refuses the requests which these rights do not allow."""
    tables = [ALLOWED[right][service] for right in rights if service in ALLOWED[right]]

    def refused(client: Client, message: bytes) -> None:
        refuse(client)

    def silent(client: Client, message: bytes) -> None:
        """Drop the request, because the client does not wait for an answer."""

    def allowed(number: int) -> bool:
        return any(table is EVERYTHING or number in table for table in tables)

    def get_gateway_key(client: Client, message: bytes) -> None:
        request = GET_REQUEST.unpack(message)
        is_shown = GATEWAY_KEYS.fullmatch(request.key[: request.key_length])
        (requests[CmapRequest.GET].handler if is_shown else refused)(client, message)

    def track_catching_up(client: Client, message: bytes) -> None:
        request = TRACK_ADD_REQUEST.unpack(message)
        is_exact = not request.track_type & TrackEvent.PREFIX.value
        is_shown = is_exact and request.key[: request.key_length] == CATCHING_UP_KEY.encode()
        (requests[CmapRequest.TRACK_ADD].handler if is_shown else refused)(client, message)

    restricted = {
        number: request
        if allowed(number)
        else request._replace(handler=refused if request.answered else silent, flow_control=False, join=None)
        for number, request in requests.items()
    }
    if service == "cmap" and all(table == STORE["cmap"] for table in tables):
        restricted[CmapRequest.GET] = restricted[CmapRequest.GET]._replace(handler=get_gateway_key)
        if Right.STORE in rights:  # applications must not use up the tracks, which all clients share
            track_add = requests[CmapRequest.TRACK_ADD]
            restricted[CmapRequest.TRACK_ADD] = track_add._replace(handler=track_catching_up)
    return restricted
