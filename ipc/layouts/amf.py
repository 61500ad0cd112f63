"""Application failover on the border between programs and executive (SA Forum AMF B.01.01).

A connection is what programs call a handle.  What the executive wants of a program is a notice; those with an
invocation are answered with RESPONSE.  What the client library checks, because only it can: pointers that are
NULL, handles, versions, callbacks that are missing where one will be made (INIT), names that are longer than
their field (INVALID_PARAM), processes that do not exist (NOT_EXIST).

Requests from LIST on are for operators' commands.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType

from aisexec_ipc.annotations import Annotated, Final
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I32, I64, U16, U32, U64, Buffer, Chars, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, Call, payload
from aisexec_ipc.layouts.headers import WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "amf"

HEALTHCHECK_KEY_MAX: Final = 32
"""SA_AMF_HEALTHCHECK_KEY_MAX."""

NO_OP: Final = CsError.CONTEXT_NOT_FOUND
"""SA_AIS_ERR_NO_OP, which has the same number: an entity is in the wanted state already."""

ANY_NUMBER: Final = 0xFFFFFFFF
"""Room for members of a caller who takes what comes."""

LISTED_BYTES: Final = 32 * 1024
"""From which on an answer to LIST, HISTORY and WHAT_IF gets no further rows."""


class AmfRequest(IntEnum):
    """Ids of requests, and of their responses."""

    REGISTER = 0
    UNREGISTER = 1
    PM_START = 2
    PM_STOP = 3
    HEALTHCHECK_START = 4
    HEALTHCHECK_CONFIRM = 5
    HEALTHCHECK_STOP = 6
    HA_STATE_GET = 7
    READINESS_GET = 8
    QUIESCING_COMPLETE = 9
    RESPONSE = 10
    TRACK = 11
    TRACK_STOP = 12
    ERROR_REPORT = 13
    ERROR_CLEAR = 14
    LIST = 20
    HISTORY = 21
    WHY = 22
    WHAT_IF = 23
    ADMIN = 24
    ATTRIBUTE = 25


class AmfNotice(IntEnum):
    """Ids of what the executive says unasked."""

    HEALTHCHECK = 0
    TERMINATE = 1
    CSI_SET = 2
    CSI_REMOVE = 3
    TRACK = 4
    PROXIED_INSTANTIATE = 5
    PROXIED_CLEANUP = 6
    READINESS_SET = 7
    """To programs of A.01.01 only."""


class HaState(IntEnum):
    """SaAmfHAStateT."""

    NONE = 0
    """Not of the specification: nothing is assigned."""
    ACTIVE = 1
    STANDBY = 2
    QUIESCED = 3
    QUIESCING = 4


class Readiness(IntEnum):
    """SaAmfReadinessStateT."""

    OUT_OF_SERVICE = 1
    IN_SERVICE = 2
    STOPPING = 3


class Presence(IntEnum):
    """SaAmfPresenceStateT."""

    UNINSTANTIATED = 1
    INSTANTIATING = 2
    INSTANTIATED = 3
    TERMINATING = 4
    RESTARTING = 5
    INSTANTIATION_FAILED = 6
    TERMINATION_FAILED = 7


class Operational(IntEnum):
    """SaAmfOperationalStateT."""

    ENABLED = 1
    DISABLED = 2


class Admin(IntEnum):
    """SaAmfAdminStateT."""

    UNLOCKED = 1
    LOCKED = 2
    LOCKED_INSTANTIATION = 3
    SHUTTING_DOWN = 4


class Operation(IntEnum):
    """SA_AMF_ADMIN_..., and what else operators can do to an entity."""

    UNLOCK = 1
    LOCK = 2
    LOCK_INSTANTIATION = 3
    UNLOCK_INSTANTIATION = 4
    SHUTDOWN = 5
    RESTART = 6
    SI_SWAP = 7
    """To the node that is named beside, or to who is standby."""
    SG_ADJUST = 8
    REPAIRED = 9
    MAINTENANCE_ON = 100
    """AMF watches, and starts, stops and moves nothing."""
    MAINTENANCE_OFF = 101
    GONE = 102
    """Of a node that does not answer: it is off, somebody has seen to that."""


class Scope(IntEnum):
    """Of what resource agents keep."""

    NODE = 0
    """Forgotten with it."""
    NODE_FOR_GOOD = 1
    CLUSTER = 2


class Keep(IntEnum):
    """What is done with it."""

    READ = 0
    WRITE = 1
    REMOVE = 2


class Transition(IntEnum):
    """SaAmfCSITransitionDescriptorT."""

    NEW_ASSIGN = 1
    QUIESCED = 2
    NOT_QUIESCED = 3
    STILL_ACTIVE = 4


class CsiFlag(IntFlag):
    """SaAmfCSIFlagsT."""

    ADD_ONE = 1
    TARGET_ONE = 2
    TARGET_ALL = 4


class Invoked(IntEnum):
    """SaAmfHealthcheckInvocationT."""

    BY_AMF = 1
    BY_COMPONENT = 2


class PmError(IntFlag):
    """SaAmfPmErrorsT."""

    ZERO_EXIT = 1
    NON_ZERO_EXIT = 2
    ABNORMAL_END = 4


class PmStop(IntEnum):
    """SaAmfPmStopQualifierT."""

    PROC = 1
    PROC_AND_DESCENDENTS = 2
    ALL_PROCESSES = 3


class GroupChange(IntEnum):
    """SaAmfProtectionGroupChangesT."""

    NO_CHANGE = 1
    ADDED = 2
    REMOVED = 3
    STATE_CHANGE = 4


class TrackFlag(IntFlag):
    """SA_TRACK_..."""

    CURRENT = 1
    CHANGES = 2
    CHANGES_ONLY = 4


class Callbacks(IntFlag):
    """Those that a program has given to saAmfInitialize."""

    HEALTHCHECK = 1
    TERMINATE = 2
    CSI_SET = 4
    CSI_REMOVE = 8
    PROXIED_INSTANTIATE = 16
    PROXIED_CLEANUP = 32
    READINESS_SET = 64
    """It is a program of A.01.01."""


class Entity(IntEnum):
    """What a row of a list is about."""

    CLUSTER = 1
    NODE = 2
    GROUP = 3
    UNIT = 4
    COMPONENT = 5
    INSTANCE = 6
    ASSIGNMENT = 7
    """Of an instance to a unit."""


Name = Annotated[SaName, Nested(SA_NAME)]


class AmfKey(NamedTuple):
    """SaAmfHealthcheckKeyT."""

    key: Annotated[bytes, Chars(HEALTHCHECK_KEY_MAX)]
    length: U16


AMF_KEY = Layout(AmfKey, align=0)
Key = Annotated[AmfKey, Nested(AMF_KEY)]


class AmfComponentRequest(NamedTuple):
    """REGISTER, UNREGISTER: proxy is empty without one.  ERROR_CLEAR and READINESS_GET: the component alone.

    Answered with a header; READINESS_GET as HA_STATE_GET.
    """

    id: WideI32
    size: WideI32
    callbacks: U32
    component: Name
    proxy: Name


class AmfPmRequest(NamedTuple):
    """PM_START, and PM_STOP, which has a qualifier; answered with a header."""

    id: WideI32
    size: WideI32
    pid: U64
    depth: I32
    errors: U32
    recovery: U32
    qualifier: U32
    component: Name


class AmfHealthcheckRequest(NamedTuple):
    """HEALTHCHECK_START, _CONFIRM (with a result), _STOP; answered with a header."""

    id: WideI32
    size: WideI32
    invoked: U32
    recovery: U32
    result: U32
    key: Key
    component: Name


class AmfStateRequest(NamedTuple):
    """HA_STATE_GET."""

    id: WideI32
    size: WideI32
    component: Name
    csi: Name


class AmfStateResponse(NamedTuple):
    """HaState, or Readiness."""

    id: WideI32
    size: WideI32
    error: WideI32
    state: U32


class AmfResponseRequest(NamedTuple):
    """RESPONSE and QUIESCING_COMPLETE; answered with a header."""

    id: WideI32
    size: WideI32
    invocation: U64
    error: U32


class AmfTrackRequest(NamedTuple):
    """TRACK, answered with an AmfTrackResponse; TRACK_STOP, with an AmfTrackStopResponse.

    room: for how many members; 0: CURRENT is answered by a notice.
    """

    id: WideI32
    size: WideI32
    flags: U32
    room: U32
    csi: Name


class AmfMember(NamedTuple):
    """SaAmfProtectionGroupNotificationT; rank 0: not standby."""

    role: U32
    rank: U32
    change: U32
    component: Name


class AmfTrackResponse(NamedTuple):
    """`listed` structures AmfMember follow, of a group with so many members; NO_SPACE: that is too many."""

    id: WideI32
    size: WideI32
    error: WideI32
    listed: U32
    members: U32


class AmfTrackStopResponse(NamedTuple):
    """last: number of the last notice that may have been sent."""

    id: WideI32
    size: WideI32
    error: WideI32
    last: U64


class AmfErrorRequest(NamedTuple):
    """ERROR_REPORT; answered with a header.  detected: nanoseconds since 1970."""

    id: WideI32
    size: WideI32
    detected: I64
    recovery: U32
    component: Name


class AmfTrackNotice(NamedTuple):
    """TRACK: `listed` structures AmfMember follow, of a group with so many members.

    number: counts such notices of a node.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64
    listed: U32
    members: U32
    csi: Name


class AmfComponentNotice(NamedTuple):
    """HEALTHCHECK (with a key), TERMINATE, PROXIED_..., READINESS_SET (with a state)."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64
    state: U32
    key: Key
    component: Name


class AmfCsiNotice(NamedTuple):
    """CSI_SET and CSI_REMOVE; `attributes` pairs follow, name and value each with a NUL behind.

    active: name of the component that is, or was, active.  rank: of a standby.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64
    role: U32
    flags: U32
    transition: U32
    rank: U32
    attributes: U32
    component: Name
    csi: Name
    active: Name


class AmfListRequest(NamedTuple):
    """LIST: everything; with `components` as the entity also those of units that are in order.

    HISTORY: what has changed, the newest first, of an entity if one is named.  skip: rows that are known.
    """

    id: WideI32
    size: WideI32
    skip: U32
    entity: Name


class AmfListResponse(NamedTuple):
    """`rows` structures AmfRow follow, each with its texts.  left: rows that had no room."""

    id: WideI32
    size: WideI32
    error: WideI32
    rows: U32
    left: U32


class AmfRow(NamedTuple):
    """One entity, or one change of it; four texts of these sizes follow.

    LIST: its name, its short name, what it belongs to (an assignment: the unit), a note for people.
    HISTORY: entity, short name, unit, what has happened.  WHAT_IF: instance, short name, who takes over.
    since: nanoseconds since 1970.  role: what it is ordered to be where confirmed is 0.  after: milliseconds.
    """

    entity: U32
    nodeid: U32
    admin: U32
    operational: U32
    presence: U32
    role: U32
    confirmed: U32
    after: U32
    since: I64
    name_size: U16
    label_size: U16
    of_size: U16
    note_size: U16


class AmfEntityRequest(NamedTuple):
    """WHY: answered with lines of text.

    ADMIN: an operation; answered when it is ordered, or else with a line that says why not.
    """

    id: WideI32
    size: WideI32
    operation: U32
    entity: Name
    node: Name


class AmfWhatIfRequest(NamedTuple):
    """WHAT_IF: `nodes` numbers of nodes follow, 32 bits each, that would be lost together."""

    id: WideI32
    size: WideI32
    skip: U32
    nodes: U32


class AmfAttributeRequest(NamedTuple):
    """ATTRIBUTE: name and value follow.  node: by its name; empty: this one.

    Answered with the value, or when all nodes have it; TRY_AGAIN: they cannot get it now.
    """

    id: WideI32
    size: WideI32
    what: U32
    scope: U32
    name_size: U32
    value_size: U32
    node: Name


class AmfTextResponse(NamedTuple):
    """Lines of text follow."""

    id: WideI32
    size: WideI32
    error: WideI32


AMF_COMPONENT_REQUEST = Layout(AmfComponentRequest, align=0)
AMF_PM_REQUEST = Layout(AmfPmRequest, align=0)
AMF_HEALTHCHECK_REQUEST = Layout(AmfHealthcheckRequest, align=0)
AMF_STATE_REQUEST = Layout(AmfStateRequest, align=0)
AMF_STATE_RESPONSE = Layout(AmfStateResponse, align=0)
AMF_RESPONSE_REQUEST = Layout(AmfResponseRequest, align=0)
AMF_TRACK_REQUEST = Layout(AmfTrackRequest, align=0)
AMF_TRACK_RESPONSE = Layout(AmfTrackResponse, align=0)
AMF_TRACK_STOP_RESPONSE = Layout(AmfTrackStopResponse, align=0)
AMF_MEMBER = Layout(AmfMember, align=0)
AMF_ERROR_REQUEST = Layout(AmfErrorRequest, align=0)
AMF_TRACK_NOTICE = Layout(AmfTrackNotice, align=0)
AMF_COMPONENT_NOTICE = Layout(AmfComponentNotice, align=0)
AMF_CSI_NOTICE = Layout(AmfCsiNotice, align=0)
AMF_LIST_REQUEST = Layout(AmfListRequest, align=0)
AMF_LIST_RESPONSE = Layout(AmfListResponse, align=0)
AMF_ROW = Layout(AmfRow, align=0)
AMF_ENTITY_REQUEST = Layout(AmfEntityRequest, align=0)
AMF_WHAT_IF_REQUEST = Layout(AmfWhatIfRequest, align=0)
AMF_ATTRIBUTE_REQUEST = Layout(AmfAttributeRequest, align=0)
AMF_TEXT_RESPONSE = Layout(AmfTextResponse, align=0)

CALLS = MappingProxyType(
    {
        AmfRequest.REGISTER: Call(AMF_COMPONENT_REQUEST),
        AmfRequest.UNREGISTER: Call(AMF_COMPONENT_REQUEST),
        AmfRequest.PM_START: Call(AMF_PM_REQUEST),
        AmfRequest.PM_STOP: Call(AMF_PM_REQUEST),
        AmfRequest.HEALTHCHECK_START: Call(AMF_HEALTHCHECK_REQUEST),
        AmfRequest.HEALTHCHECK_CONFIRM: Call(AMF_HEALTHCHECK_REQUEST),
        AmfRequest.HEALTHCHECK_STOP: Call(AMF_HEALTHCHECK_REQUEST),
        AmfRequest.HA_STATE_GET: Call(AMF_STATE_REQUEST),
        AmfRequest.READINESS_GET: Call(AMF_COMPONENT_REQUEST),
        AmfRequest.QUIESCING_COMPLETE: Call(AMF_RESPONSE_REQUEST),
        AmfRequest.RESPONSE: Call(AMF_RESPONSE_REQUEST),
        AmfRequest.TRACK: Call(AMF_TRACK_REQUEST),
        AmfRequest.TRACK_STOP: Call(AMF_TRACK_REQUEST),
        AmfRequest.ERROR_REPORT: Call(AMF_ERROR_REQUEST),
        AmfRequest.ERROR_CLEAR: Call(AMF_COMPONENT_REQUEST),
        AmfRequest.LIST: Call(AMF_LIST_REQUEST),
        AmfRequest.HISTORY: Call(AMF_LIST_REQUEST),
        AmfRequest.WHY: Call(AMF_ENTITY_REQUEST),
        AmfRequest.WHAT_IF: Call(AMF_WHAT_IF_REQUEST),
        AmfRequest.ADMIN: Call(AMF_ENTITY_REQUEST),
        AmfRequest.ATTRIBUTE: Call(AMF_ATTRIBUTE_REQUEST),
    }
)


class Row(NamedTuple):
    """An AmfRow with its texts."""

    entity: Entity
    name: str
    label: str
    of: str = ""
    note: str = ""
    nodeid: int = 0
    admin: int = 0
    operational: int = 0
    presence: int = 0
    role: int = 0
    confirmed: int = 0
    after: int = 0
    since: int = 0


def pack_rows(request: int, error: int, rows: Sequence[Row], skip: int = 0) -> bytes:
    """An AmfListResponse: as many behind the first `skip` as have room."""
    parts: list[bytes] = []
    size = 0
    for row in rows[skip:]:
        parts.append(_pack_row(row))
        size += len(parts[-1])
        if size >= LISTED_BYTES:
            break
    left = max(0, len(rows) - skip - len(parts))
    head = AmfListResponse(request, AMF_LIST_RESPONSE.size + size, error, len(parts), left)
    return AMF_LIST_RESPONSE.pack(head) + b"".join(parts)


def _pack_row(row: Row) -> bytes:
    texts = [text.encode("utf-8", "backslashreplace") for text in (row.name, row.label, row.of, row.note)]
    head = AmfRow(
        row.entity, row.nodeid, row.admin, row.operational, row.presence, row.role, row.confirmed,
        row.after, row.since, *map(len, texts),
    )  # fmt: skip
    return AMF_ROW.pack(head) + b"".join(texts)


def unpack_rows(message: Buffer) -> Iterator[Row]:
    """Of an AmfListResponse; raises BadMessageError or ShortBufferError."""
    at = AMF_LIST_RESPONSE.size
    for _ in range(AMF_LIST_RESPONSE.unpack(message).rows):
        head = AMF_ROW.unpack(message, at)
        at += AMF_ROW.size
        texts = []
        for size in (head.name_size, head.label_size, head.of_size, head.note_size):
            texts.append(payload(message, at, size).decode("utf-8", "replace"))
            at += size
        name, label, of, note = texts
        numbers = head[1:9]
        yield Row(Entity(head.entity), name, label, of, note, *numbers)


def pack_text(request: int, error: int, lines: Iterable[str] = ()) -> bytes:
    """An AmfTextResponse."""
    text = "\n".join(lines).encode("utf-8", "backslashreplace")[:LISTED_BYTES]
    return AMF_TEXT_RESPONSE.pack(AmfTextResponse(request, AMF_TEXT_RESPONSE.size + len(text), error)) + text


def unpack_attribute(message: Buffer) -> tuple[AmfAttributeRequest, str, str]:
    """An AmfAttributeRequest with name and value; raises BadMessageError or ShortBufferError."""
    head, at = AMF_ATTRIBUTE_REQUEST.unpack(message), AMF_ATTRIBUTE_REQUEST.size
    name = payload(message, at, head.name_size).decode("utf-8", "replace")
    return head, name, payload(message, at + head.name_size, head.value_size).decode("utf-8", "replace")


def pack_attributes(attributes: Iterable[tuple[str, str]]) -> bytes:
    """What follows an AmfCsiNotice."""
    texts = (text for pair in attributes for text in pair)
    return b"".join(text.encode("utf-8", "surrogateescape") + b"\0" for text in texts)


def unpack_attributes(message: Buffer) -> Iterator[tuple[str, str]]:
    """Of an AmfCsiNotice; raises BadMessageError or ShortBufferError."""
    head = AMF_CSI_NOTICE.unpack(message)
    at = AMF_CSI_NOTICE.size
    texts = payload(message, at, head.size - at).decode("utf-8", "surrogateescape").split("\0")
    if len(texts) != 2 * head.attributes + 1:
        raise BadMessageError(f"{head.attributes} attributes in {len(texts) - 1} strings")
    return zip(texts[0:-1:2], texts[1::2], strict=True)
