"""Limits the requests of the users and groups that the `rights` section of corosync.conf names."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from aisexec.config.types.options import Principals, Right
from aisexec.services.base.service import Client, Request
from aisexec_ipc import cron_record
from aisexec_ipc.kv import USERS_READ_KEY
from aisexec_ipc.layouts.amf import AmfRequest
from aisexec_ipc.layouts.cfg import CfgRequest
from aisexec_ipc.layouts.ckpt import (
    CKPT_OPEN_REQUEST,
    CkptAttributes,
    CkptCreationFlag,
    CkptOpenFlag,
    CkptRequest,
)
from aisexec_ipc.layouts.cmap import GET_REQUEST, TRACK_ADD_REQUEST, CmapRequest, TrackEvent
from aisexec_ipc.layouts.cpg import CpgRequest
from aisexec_ipc.layouts.lck import LckRequest
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_ipc.layouts.msg_work import WorkRequest
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.layouts.votequorum import VotequorumRequest
from aisexec_ipc.state_keys import CATCHING_UP_KEY, STORE_PAUSE_KEY

EVERYTHING: Final = None

CHANGES_OF_MAP: Final = (CmapRequest.SET, CmapRequest.DELETE, CmapRequest.ADJUST_INT)

LOOK: Final[Mapping[str, frozenset[int] | None]] = {
    "amf": frozenset(
        {
            AmfRequest.LIST, AmfRequest.HISTORY, AmfRequest.EVENTS, AmfRequest.WHY, AmfRequest.WHAT_IF,
            AmfRequest.HEALTH, AmfRequest.PLAN, AmfRequest.TRACK_ACTIVE,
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

STORE: Final[Mapping[str, frozenset[int] | None]] = {
    "kv": EVERYTHING,
    "cmap": frozenset({CmapRequest.GET, CmapRequest.TRACK_ADD}),
}

LOCK: Final[Mapping[str, frozenset[int] | None]] = {
    "lck": frozenset(LckRequest) - {LckRequest.FREE},
    # A cron job records its runs under the id of its node.
    "cpg": frozenset({CpgRequest.LOCAL_GET, CpgRequest.FINALIZE}),
    "ckpt": frozenset(
        {
            CkptRequest.CHECKPOINT_OPEN, CkptRequest.CHECKPOINT_CLOSE, CkptRequest.STATUS_GET,
            CkptRequest.SECTION_CREATE, CkptRequest.SECTION_DELETE, CkptRequest.EXPIRATION_TIME_SET,
            CkptRequest.OVERWRITE, CkptRequest.READ, CkptRequest.READ_SECTIONS,
        }
    ),
}  # fmt: skip

DATA: Final[Mapping[str, frozenset[int] | None]] = {
    **LOCK,
    **dict.fromkeys(("ckpt", "clm", "evt", "kv", "lck", "msg", "quorum"), EVERYTHING),
    "cmap": frozenset({CmapRequest.GET}),  # applications must not use up the tracks, which all clients share
    "amf": frozenset({AmfRequest.HEALTH}),  # the error of a lock says what the cluster waits for
}
"""Process groups are left out, because Pacemaker and dlm_controld act on the messages in theirs."""

ALLOWED: Final[Mapping[Right, Mapping[str, frozenset[int] | None]]] = {
    Right.LOOK: LOOK,
    Right.LOCK: LOCK,
    Right.ORDER: {
        **LOOK,
        "amf": frozenset({AmfRequest.ADMIN, *(LOOK["amf"] or ())}),
        "lck": frozenset({LckRequest.FREE, *(LOOK["lck"] or ())}),
    },
    Right.STORE: STORE,
    Right.DATA: DATA,
}

KEPT: Final[Mapping[str, frozenset[int]]] = {
    "amf": frozenset(
        {
            AmfRequest.UNREGISTER, AmfRequest.RESPONSE, AmfRequest.QUIESCING_COMPLETE, AmfRequest.PM_STOP,
            AmfRequest.HEALTHCHECK_CONFIRM, AmfRequest.HEALTHCHECK_STOP, AmfRequest.HA_STATE_GET,
            AmfRequest.TRACK_STOP,
        }
    ),
    "ckpt": frozenset({CkptRequest.CHECKPOINT_CLOSE, CkptRequest.ITERATION_FINALIZE, CkptRequest.UNPIN}),
    "cmap": frozenset({CmapRequest.ITER_FINALIZE, CmapRequest.TRACK_DELETE}),
    "lck": frozenset(
        {
            LckRequest.UNLOCK, LckRequest.UNLOCK_ASYNC, LckRequest.RESOURCE_CLOSE, LckRequest.WAIT,
            LckRequest.LIMIT_GET,
        }
    ),
    "msg": frozenset(
        {
            MsgRequest.QUEUE_CLOSE, MsgRequest.GROUP_TRACK_STOP, MsgRequest.CANCEL, MsgRequest.WAIT,
            MsgRequest.GIVE_UP, WorkRequest.CANCEL, WorkRequest.SETTLE, WorkRequest.POSTPONE,
            WorkRequest.EXTEND, WorkRequest.UNCOUNT, WorkRequest.RETURN,
        }
    ),
}  # fmt: skip
"""The requests that outlast their right on an open connection. They keep or give up what a client holds."""

GATEWAY_TRACKS: Final = (CATCHING_UP_KEY.encode(), USERS_READ_KEY.encode())

GATEWAY_KEYS: Final = re.compile(
    rb"kv\.(?:listen|tls_\w+)|rights\.store|nodelist\.node\.\d+\.(?:nodeid|name|ring0_addr)|"
    + b"|".join(map(re.escape, (*GATEWAY_TRACKS, STORE_PAUSE_KEY.encode())))
)
"""The only cmap keys that `store` and `data` show. The etcd gateway's user may not read corosync.conf."""

CRON_RECORD: Final = CkptAttributes(
    checkpoint_size=cron_record.JOBS_MAX * cron_record.RECORD_BYTES_MAX,
    retention_duration=cron_record.RETENTION * 10**9,
    max_section_size=cron_record.RECORD_BYTES_MAX,
    max_section_id_size=cron_record.ID_BYTES_MAX,
    creation_flags=CkptCreationFlag.WR_ALL_REPLICAS,
    max_sections=cron_record.JOBS_MAX,
)
"""With other attributes, a user could keep all cron jobs from opening their record, or fill the memory."""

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


def allowed_requests(requests: Iterable[int], rights: Rights, service: str) -> frozenset[int]:
    """Return those of a service's requests that these rights allow."""
    tables = [ALLOWED[right][service] for right in rights if service in ALLOWED[right]]
    return frozenset(
        number for number in requests if any(table is EVERYTHING or number in table for table in tables)
    )


def restrict(
    requests: Mapping[int, Request],
    rights: Rights,
    kept: frozenset[int],
    service: str,
    refuse: Callable[[Client], Any],
) -> dict[int, Request]:
    """Return a copy of a request table that refuses all but `kept` and what these rights allow."""
    allowed = allowed_requests(requests, rights, service) | kept

    def refused(client: Client, message: bytes) -> None:
        refuse(client)

    def silent(client: Client, message: bytes) -> None:
        """Drop the request, because the client does not wait for an answer."""

    def refusing(request: Request) -> Request:
        handler = request.refuse or (refused if request.answered else silent)
        return request._replace(handler=handler, flow_control=False, join=None)

    def limit(number: int, is_allowed: Callable[[bytes], bool]) -> None:
        def handle(client: Client, message: bytes) -> None:
            (requests[number].handler if is_allowed(message) else refused)(client, message)

        if number in allowed:
            restricted[number] = requests[number]._replace(handler=handle)

    restricted = {number: one if number in allowed else refusing(one) for number, one in requests.items()}
    if service == "cmap" and not rights & {Right.LOOK, Right.ORDER}:
        limit(CmapRequest.GET, _gets_gateway_key)
        limit(CmapRequest.TRACK_ADD, _tracks_gateway_key)
    if service == "ckpt" and Right.DATA not in rights:
        limit(CkptRequest.CHECKPOINT_OPEN, _opens_cron_record)
    return restricted


def _gets_gateway_key(message: bytes) -> bool:
    request = GET_REQUEST.unpack(message)
    return GATEWAY_KEYS.fullmatch(request.key[: request.key_length]) is not None


def _tracks_gateway_key(message: bytes) -> bool:
    request = TRACK_ADD_REQUEST.unpack(message)
    is_exact = not request.track_type & TrackEvent.PREFIX.value
    return is_exact and request.key[: request.key_length] in GATEWAY_TRACKS


def _opens_cron_record(message: bytes) -> bool:
    request = CKPT_OPEN_REQUEST.unpack(message)
    try:
        is_named = name_of(request.name) == cron_record.NAME.encode()
    except ValueError:
        return False
    return is_named and request.attributes == CRON_RECORD and not request.open_flags & CkptOpenFlag.DURABLE
