"""The IPC messages of the AMF (application failover) service (SA Forum AMF B.01.01).

One connection corresponds to one AMF handle.  The daemon sends callback requests as notices, and the client
answers a notice that has an invocation with RESPONSE.  Requests from LIST onwards serve operator commands.

The client library checks what only it can: NULL pointers, handles, versions, missing callbacks (INIT), names
longer than their field (INVALID_PARAM), and processes that do not exist (NOT_EXIST).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I32, I64, U16, U32, U64, Buffer, Chars, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, Call, payload
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "amf"

HEALTHCHECK_KEY_MAX: Final = 32
"""The maximum length of a health check key (SA_AMF_HEALTHCHECK_KEY_MAX)."""

NO_OP: Final = CsError.CONTEXT_NOT_FOUND
"""SA_AIS_ERR_NO_OP, which shares this number: the entity is already in the requested state."""

ANY_NUMBER: Final = 0xFFFFFFFF
"""The `room` value of a caller that accepts any number of members."""

LISTED_BYTES: Final = 32 * 1024
"""A response to LIST, HISTORY or WHAT_IF takes no more rows once it has reached this size."""


class AmfRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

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
    HEALTH = 26
    EVENTS = 27
    PLAN = 28
    TRACK_ACTIVE = 29


class AmfNotice(IntEnum):
    """The ids of the notices that the daemon sends without a request."""

    HEALTHCHECK = 0
    TERMINATE = 1
    CSI_SET = 2
    CSI_REMOVE = 3
    TRACK = 4
    PROXIED_INSTANTIATE = 5
    PROXIED_CLEANUP = 6
    READINESS_SET = 7
    """Sent only to programs that use API version A.01.01."""
    ACTIVE = 8
    """An AmfTextResponse for TRACK_ACTIVE.  Its JSON array says whether it lists all services, whether each
    is active, when the lease ends (monotonic; 0 if unknown), and whether services outlive the daemon.
    """


class HaState(IntEnum):
    """The HA state of an assignment (SaAmfHAStateT)."""

    NONE = 0
    """Nothing is assigned.  This value is an aisexec extension."""
    ACTIVE = 1
    STANDBY = 2
    QUIESCED = 3
    QUIESCING = 4


class Readiness(IntEnum):
    """The readiness state of a component (SaAmfReadinessStateT)."""

    OUT_OF_SERVICE = 1
    IN_SERVICE = 2
    STOPPING = 3


class Presence(IntEnum):
    """The presence state of a component or unit (SaAmfPresenceStateT)."""

    UNINSTANTIATED = 1
    INSTANTIATING = 2
    INSTANTIATED = 3
    TERMINATING = 4
    RESTARTING = 5
    INSTANTIATION_FAILED = 6
    TERMINATION_FAILED = 7


class Operational(IntEnum):
    """The operational state of an entity (SaAmfOperationalStateT)."""

    ENABLED = 1
    DISABLED = 2


class Admin(IntEnum):
    """The administrative state of an entity (SaAmfAdminStateT)."""

    UNLOCKED = 1
    LOCKED = 2
    LOCKED_INSTANTIATION = 3
    SHUTTING_DOWN = 4


class Operation(IntEnum):
    """The administrative commands: SA_AMF_ADMIN_* and aisexec's extensions."""

    UNLOCK = 1
    LOCK = 2
    LOCK_INSTANTIATION = 3
    UNLOCK_INSTANTIATION = 4
    SHUTDOWN = 5
    RESTART = 6
    SI_SWAP = 7
    """Move a service to the given node, or to its standby."""
    SG_ADJUST = 8
    REPAIRED = 9
    MAINTENANCE_ON = 100
    """AMF keeps monitoring, but starts, stops and moves nothing."""
    MAINTENANCE_OFF = 101
    GONE = 102
    """The operator confirms that an unresponsive node is powered off (manual fencing)."""
    FENCE = 110
    """Fence a node with its devices. Only root may, and the result appears in cmap."""
    ENSURE_OFF = 111
    """Succeed only if a node has been off since a time, and have it fenced if necessary. Only root may.

    The time, in seconds since 1970, takes the place of the destination node. A refusal says what is awaited.
    """
    PROMOTE_WITH_DATA_LOSS = 120
    """Promote the replica on the given node, although it may lack acknowledged writes."""


class Scope(IntEnum):
    """The scope and lifetime of a resource agent's attribute."""

    NODE = 0
    """A transient node attribute, which is deleted when its node leaves."""
    NODE_PERMANENT = 1
    CLUSTER = 2


class AttributeOperation(IntEnum):
    """The operation of an ATTRIBUTE request."""

    READ = 0
    WRITE = 1
    REMOVE = 2


class Transition(IntEnum):
    """How the previously active component gave up its work (SaAmfCSITransitionDescriptorT)."""

    NEW_ASSIGN = 1
    QUIESCED = 2
    NOT_QUIESCED = 3
    STILL_ACTIVE = 4


class CsiFlag(IntFlag):
    """Which component service instances a callback applies to (SaAmfCSIFlagsT)."""

    ADD_ONE = 1
    TARGET_ONE = 2
    TARGET_ALL = 4


class Invoked(IntEnum):
    """Whether AMF or the component initiates a health check (SaAmfHealthcheckInvocationT)."""

    BY_AMF = 1
    BY_COMPONENT = 2


class PmError(IntFlag):
    """The kinds of process exit that passive monitoring treats as errors (SaAmfPmErrorsT)."""

    ZERO_EXIT = 1
    NON_ZERO_EXIT = 2
    ABNORMAL_END = 4


class PmStop(IntEnum):
    """The processes for which passive monitoring stops (SaAmfPmStopQualifierT)."""

    PROC = 1
    PROC_AND_DESCENDENTS = 2
    ALL_PROCESSES = 3


class GroupChange(IntEnum):
    """The change of a member in a protection group (SaAmfProtectionGroupChangesT)."""

    NO_CHANGE = 1
    ADDED = 2
    REMOVED = 3
    STATE_CHANGE = 4


class TrackFlag(IntFlag):
    """The SA_TRACK_* flags of protection group tracking."""

    CURRENT = 1
    CHANGES = 2
    CHANGES_ONLY = 4


class Callbacks(IntFlag):
    """The callbacks that a program has passed to saAmfInitialize."""

    HEALTHCHECK = 1
    TERMINATE = 2
    CSI_SET = 4
    CSI_REMOVE = 8
    PROXIED_INSTANTIATE = 16
    PROXIED_CLEANUP = 32
    READINESS_SET = 64
    """This callback identifies a program that uses API version A.01.01."""


class Entity(IntEnum):
    """The kind of entity that a status row describes."""

    CLUSTER = 1
    NODE = 2
    GROUP = 3
    UNIT = 4
    COMPONENT = 5
    INSTANCE = 6
    ASSIGNMENT = 7
    """The assignment of a service instance to a unit."""


Name = Annotated[SaName, Nested(SA_NAME)]


class AmfKey(NamedTuple):
    """The key of a health check (SaAmfHealthcheckKeyT)."""

    key: Annotated[bytes, Chars(HEALTHCHECK_KEY_MAX)]
    length: U16


AMF_KEY = Layout(AmfKey, align=0)
Key = Annotated[AmfKey, Nested(AMF_KEY)]


class AmfComponentRequest(NamedTuple):
    """The REGISTER, UNREGISTER, ERROR_CLEAR and READINESS_GET requests.

    Only the first two use `proxy`, which is empty if there is none.  The response is a header, or an
    AmfStateResponse for READINESS_GET.
    """

    id: WideI32
    size: WideI32
    callbacks: U32
    component: Name
    proxy: Name


class AmfPmRequest(NamedTuple):
    """The PM_START and PM_STOP requests.  Only PM_STOP uses `qualifier`.  The response is a header."""

    id: WideI32
    size: WideI32
    pid: U64
    depth: I32
    errors: U32
    recovery: U32
    qualifier: U32
    component: Name


class AmfHealthcheckRequest(NamedTuple):
    """The HEALTHCHECK_START, _CONFIRM and _STOP requests.  Only _CONFIRM uses `result`.  The response is a
    header.
    """

    id: WideI32
    size: WideI32
    invoked: U32
    recovery: U32
    result: U32
    key: Key
    component: Name


class AmfStateRequest(NamedTuple):
    """The HA_STATE_GET request."""

    id: WideI32
    size: WideI32
    component: Name
    csi: Name


class AmfStateResponse(NamedTuple):
    """The response to HA_STATE_GET or READINESS_GET.  `state` is a HaState or a Readiness."""

    id: WideI32
    size: WideI32
    error: WideI32
    state: U32


class AmfResponseRequest(NamedTuple):
    """The RESPONSE and QUIESCING_COMPLETE requests.  The response is a header."""

    id: WideI32
    size: WideI32
    invocation: U64
    error: U32


class AmfTrackRequest(NamedTuple):
    """The TRACK and TRACK_STOP requests, answered by AmfTrackResponse and AmfTrackStopResponse.

    room: the number of members that the caller can take.  With 0, CURRENT is answered by a notice.
    """

    id: WideI32
    size: WideI32
    flags: U32
    room: U32
    csi: Name


class AmfMember(NamedTuple):
    """A member of a protection group (SaAmfProtectionGroupNotificationT).  `rank` is 0 unless standby."""

    role: U32
    rank: U32
    change: U32
    component: Name


class AmfTrackResponse(NamedTuple):
    """The response to TRACK, followed by `listed` AmfMember structures.

    `members` is the size of the group.  The error is NO_SPACE if the caller has too little room.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    listed: U32
    members: U32


class AmfTrackStopResponse(NamedTuple):
    """The response to TRACK_STOP.  `last` is the number of the last notice that may have been sent."""

    id: WideI32
    size: WideI32
    error: WideI32
    last: U64


class AmfErrorRequest(NamedTuple):
    """The ERROR_REPORT request.  `detected` is in nanoseconds since the epoch.  The response is a header."""

    id: WideI32
    size: WideI32
    detected: I64
    recovery: U32
    component: Name


class AmfTrackNotice(NamedTuple):
    """The TRACK notice, followed by `listed` AmfMember structures.

    `members` is the size of the group, and `number` counts this node's TRACK notices.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64
    listed: U32
    members: U32
    csi: Name


class AmfComponentNotice(NamedTuple):
    """The HEALTHCHECK (uses `key`), TERMINATE, PROXIED_* and READINESS_SET (uses `state`) notices."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64
    state: U32
    key: Key
    component: Name


class AmfCsiNotice(NamedTuple):
    """The CSI_SET and CSI_REMOVE notices, followed by `attributes` pairs of NUL-terminated name and value.

    `active` names the component that is or was active, and `rank` is the standby rank.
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
    """The LIST, HISTORY, EVENTS and HEALTH requests.  `skip` is the number of rows that the client has.

    LIST returns all entities; with `components` as the entity, it includes the components of healthy units.
    HISTORY returns the changes, newest first, of the named entity or of all.
    EVENTS returns an AmfTextResponse with a JSON array of the next events, newest first (see
    aisexec_ipc.history).  The array is empty after the last one.
    HEALTH returns an AmfTextResponse with a JSON object: `health` has the services after the first `skip`
    (aisexec_ipc.status.health), and `left` more remain.  Pages belong together if their `version` is equal.
    """

    id: WideI32
    size: WideI32
    skip: U32
    entity: Name


class AmfListResponse(NamedTuple):
    """A page of status rows: `rows` AmfRow structures follow, each with its texts.  `left` more remain."""

    id: WideI32
    size: WideI32
    error: WideI32
    rows: U32
    left: U32


class AmfRow(NamedTuple):
    """One entity or one change of an entity, followed by four texts of the given sizes.

    The texts in LIST: name, short name, parent (for an assignment, its unit), and a human-readable note.
    In HISTORY: entity, short name, unit, and what happened.
    In WHAT_IF: instance, short name, and the node that takes over.
    `since` is in nanoseconds since the epoch, and `after` in milliseconds.  While `confirmed` is 0, `role` is
    the requested role.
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
    """The WHY and ADMIN requests.

    WHY is answered with lines of text.  ADMIN is answered when the operation has been accepted, or with one
    line that gives the reason for refusing it.
    """

    id: WideI32
    size: WideI32
    operation: U32
    entity: Name
    node: Name


class AmfWhatIfRequest(NamedTuple):
    """The WHAT_IF request, followed by the 32-bit ids of the `nodes` nodes assumed to fail together."""

    id: WideI32
    size: WideI32
    skip: U32
    nodes: U32


class AmfAttributeRequest(NamedTuple):
    """The ATTRIBUTE request, followed by name and value.  `node` is a node name, or empty for the local node.

    A read is answered with the value, and a write when all nodes have it.  TRY_AGAIN means that it cannot be
    replicated now.
    """

    id: WideI32
    size: WideI32
    what: U32
    scope: U32
    name_size: U32
    value_size: U32
    node: Name


class AmfTextResponse(NamedTuple):
    """A response header that is followed by lines of text."""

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
        AmfRequest.HEALTH: Call(AMF_LIST_REQUEST),
        AmfRequest.EVENTS: Call(AMF_LIST_REQUEST),
        AmfRequest.PLAN: Call(AMF_LIST_REQUEST),
        AmfRequest.TRACK_ACTIVE: Call(REQUEST_HEADER),
        AmfRequest.WHY: Call(AMF_ENTITY_REQUEST),
        AmfRequest.WHAT_IF: Call(AMF_WHAT_IF_REQUEST),
        AmfRequest.ADMIN: Call(AMF_ENTITY_REQUEST),
        AmfRequest.ATTRIBUTE: Call(AMF_ATTRIBUTE_REQUEST),
    }
)


class Row(NamedTuple):
    """A decoded AmfRow with its texts."""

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
    """Encode an AmfListResponse with as many rows after the first `skip` as fit."""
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
    """Decode the rows of an AmfListResponse.  Raises BadMessageError or ShortBufferError."""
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
    text = "\n".join(lines).encode("utf-8", "backslashreplace")[:LISTED_BYTES]
    return AMF_TEXT_RESPONSE.pack(AmfTextResponse(request, AMF_TEXT_RESPONSE.size + len(text), error)) + text


def pack_document(request: int, document: bytes) -> bytes:
    """Encode an AmfTextResponse whose text must not be truncated."""
    head = AmfTextResponse(request, AMF_TEXT_RESPONSE.size + len(document), CsError.OK)
    return AMF_TEXT_RESPONSE.pack(head) + document


def unpack_attribute(message: Buffer) -> tuple[AmfAttributeRequest, str, str]:
    """Decode an AmfAttributeRequest with its name and value.  Raises BadMessageError or ShortBufferError."""
    head, at = AMF_ATTRIBUTE_REQUEST.unpack(message), AMF_ATTRIBUTE_REQUEST.size
    name = payload(message, at, head.name_size).decode("utf-8", "replace")
    return head, name, payload(message, at + head.name_size, head.value_size).decode("utf-8", "replace")


def pack_attributes(attributes: Iterable[tuple[str, str]]) -> bytes:
    """Encode the attributes that follow an AmfCsiNotice."""
    texts = (text for pair in attributes for text in pair)
    return b"".join(text.encode("utf-8", "surrogateescape") + b"\0" for text in texts)


def unpack_attributes(message: Buffer) -> Iterator[tuple[str, str]]:
    """Decode the attributes of an AmfCsiNotice.  Raises BadMessageError or ShortBufferError."""
    head = AMF_CSI_NOTICE.unpack(message)
    at = AMF_CSI_NOTICE.size
    texts = payload(message, at, head.size - at).decode("utf-8", "surrogateescape").split("\0")
    if len(texts) != 2 * head.attributes + 1:
        raise BadMessageError(f"{head.attributes} attributes in {len(texts) - 1} strings")
    return zip(texts[0:-1:2], texts[1::2], strict=True)
