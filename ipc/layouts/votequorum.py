"""The IPC messages of the votequorum service."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Any

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I32, U32, U64, Buffer, Chars, Layout, ShortBufferError
from aisexec_ipc.layouts.calls import Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME = "votequorum"

QDEVICE_NODEID = 0
# This includes the terminating NUL, so a name has at most 254 bytes.
QDEVICE_NAME_SIZE = 255

EXTRA_INFO_MAX = 4096
"""The maximum number of bytes that a quorum device can publish to all nodes."""
EXTRA_INFO_OFFSET = 20
"""The offset of the data in a QDEVICE_SET_EXTRA_INFO request, inside the structure's trailing padding."""
EXTRA_INFO_ANSWER_OFFSET = 28
"""The offset of the data in a GET_EXTRA_INFO response, inside the structure's trailing padding."""

QdeviceName = Annotated[bytes, Chars(QDEVICE_NAME_SIZE)]


class VotequorumRequest(IntEnum):
    """The ids of the requests that the library sends to the daemon."""

    GETINFO = 0
    SETEXPECTED = 1
    SETVOTES = 2
    TRACKSTART = 3
    TRACKSTOP = 4
    QDEVICE_REGISTER = 5
    QDEVICE_UNREGISTER = 6
    QDEVICE_UPDATE = 7
    QDEVICE_POLL = 8
    QDEVICE_MASTER_WINS = 9
    # These two come from corosync's main branch.
    QDEVICE_SET_EXTRA_INFO = 10
    QDEVICE_GET_EXTRA_INFO = 11


class VotequorumResponse(IntEnum):
    """The response ids.  STATUS answers every request that has no id of its own here."""

    STATUS = 0
    GETINFO = 1
    GET_EXTRA_INFO = 6


class VotequorumEvent(IntEnum):
    """The ids of the events that the daemon sends to the library."""

    QUORUM_NOTIFICATION = 3
    EXPECTEDVOTES_NOTIFICATION = 4
    NODELIST_NOTIFICATION = 5
    EXTRA_INFO_NOTIFICATION = 7


class InfoFlag(IntFlag):
    """The flags in the response to GETINFO (VOTEQUORUM_INFO_*)."""

    TWONODE = 1
    QUORATE = 2
    WAIT_FOR_ALL = 4
    LAST_MAN_STANDING = 8
    AUTO_TIE_BREAKER = 16
    ALLOW_DOWNSCALE = 32
    QDEVICE_REGISTERED = 64
    QDEVICE_ALIVE = 128
    QDEVICE_CAST_VOTE = 256
    QDEVICE_MASTER_WINS = 512
    QDEVICE_HAS_EXTRA_INFO = 1024


class NodeState(IntEnum):
    """A node's state in votequorum (VOTEQUORUM_NODESTATE_*).  The quorum device's state is UNKNOWN."""

    UNKNOWN = 0
    MEMBER = 1
    DEAD = 2
    LEAVING = 3


# --- requests --------------------------------------------------------------------------------------


class GetinfoRequest(NamedTuple):
    id: I32
    size: I32
    nodeid: U32


class SetexpectedRequest(NamedTuple):
    id: I32
    size: I32
    expected_votes: U32


class SetvotesRequest(NamedTuple):
    id: WideI32
    size: WideI32
    votes: U32
    nodeid: U32


class TrackstartRequest(NamedTuple):
    id: I32
    size: I32
    context: U64
    track_flags: U32


class QdeviceNameRequest(NamedTuple):
    """The QDEVICE_REGISTER and QDEVICE_UNREGISTER requests."""

    id: I32
    size: I32
    name: QdeviceName


class QdeviceUpdateRequest(NamedTuple):
    id: WideI32
    size: WideI32
    oldname: QdeviceName
    newname: QdeviceName


class QdevicePollRequest(NamedTuple):
    id: I32
    size: I32
    name: QdeviceName
    cast_vote: I32
    ring_nodeid: U32
    ring_seq: U64


class QdeviceMasterWinsRequest(NamedTuple):
    id: I32
    size: I32
    name: QdeviceName
    allow: U32


class SetExtraInfoRequest(NamedTuple):
    """The QDEVICE_SET_EXTRA_INFO request.  The data starts at EXTRA_INFO_OFFSET."""

    id: I32
    size: I32
    info_size: U32


class GetExtraInfoRequest(NamedTuple):
    id: I32
    size: I32
    nodeid: U32


SET_EXTRA_INFO_REQUEST = Layout(SetExtraInfoRequest, align=8)
GET_EXTRA_INFO_REQUEST = Layout(GetExtraInfoRequest, align=8)
GETINFO_REQUEST = Layout(GetinfoRequest, align=8)
SETEXPECTED_REQUEST = Layout(SetexpectedRequest, align=8)
SETVOTES_REQUEST = Layout(SetvotesRequest, align=0)
TRACKSTART_REQUEST = Layout(TrackstartRequest, align=8)
QDEVICE_NAME_REQUEST = Layout(QdeviceNameRequest, align=8)
QDEVICE_UPDATE_REQUEST = Layout(QdeviceUpdateRequest, align=0)
QDEVICE_POLL_REQUEST = Layout(QdevicePollRequest, align=8)
QDEVICE_MASTER_WINS_REQUEST = Layout(QdeviceMasterWinsRequest, align=8)


# --- responses and events --------------------------------------------------------------------------


class GetinfoResponse(NamedTuple):
    id: WideI32
    size: WideI32
    error: WideI32
    nodeid: U32
    state: U32
    votes: U32
    expected_votes: U32
    highest_expected: U32
    total_votes: U32
    quorum: U32
    flags: U32
    qdevice_votes: U32
    qdevice_name: QdeviceName


class QuorumEvent(NamedTuple):
    """The QUORUM_NOTIFICATION event, followed by NodeEntry structures."""

    id: I32
    size: I32
    error: I32
    quorate: U32
    context: U64
    node_list_entries: U32


class NodeEntry(NamedTuple):
    """A node and its `NodeState`."""

    nodeid: U32
    state: U32


class ExpectedvotesEvent(NamedTuple):
    id: I32
    size: I32
    error: I32
    context: U64
    expected_votes: U32


class NodelistEvent(NamedTuple):
    """The NODELIST_NOTIFICATION event, followed by node ids."""

    id: I32
    size: I32
    error: I32
    context: U64
    ring_nodeid: U32
    ring_seq: U64
    node_list_entries: U32


class GetExtraInfoResponse(NamedTuple):
    """The GET_EXTRA_INFO response.  The data starts at EXTRA_INFO_ANSWER_OFFSET."""

    id: I32
    size: I32
    error: I32
    info_size: U32


class ExtraInfoEvent(NamedTuple):
    """The EXTRA_INFO_NOTIFICATION event, followed by the data."""

    id: I32
    size: I32
    error: I32
    context: U64
    nodeid: U32
    info_size: U32


GET_EXTRA_INFO_RESPONSE = Layout(GetExtraInfoResponse, align=8)
EXTRA_INFO_EVENT = Layout(ExtraInfoEvent, align=8)
GETINFO_RESPONSE = Layout(GetinfoResponse, align=0)
QUORUM_EVENT = Layout(QuorumEvent, align=8)
EXPECTEDVOTES_EVENT = Layout(ExpectedvotesEvent, align=8)
NODELIST_EVENT = Layout(NodelistEvent, align=8)
NODE_ENTRY = Layout(NodeEntry, align=1)


CALLS = MappingProxyType(
    {
        VotequorumRequest.GETINFO: Call(GETINFO_REQUEST),
        VotequorumRequest.SETEXPECTED: Call(SETEXPECTED_REQUEST),
        VotequorumRequest.SETVOTES: Call(SETVOTES_REQUEST),
        VotequorumRequest.TRACKSTART: Call(TRACKSTART_REQUEST),
        VotequorumRequest.TRACKSTOP: Call(REQUEST_HEADER),
        VotequorumRequest.QDEVICE_REGISTER: Call(QDEVICE_NAME_REQUEST),
        VotequorumRequest.QDEVICE_UNREGISTER: Call(QDEVICE_NAME_REQUEST),
        VotequorumRequest.QDEVICE_UPDATE: Call(QDEVICE_UPDATE_REQUEST),
        VotequorumRequest.QDEVICE_POLL: Call(QDEVICE_POLL_REQUEST),
        VotequorumRequest.QDEVICE_MASTER_WINS: Call(QDEVICE_MASTER_WINS_REQUEST),
        VotequorumRequest.QDEVICE_SET_EXTRA_INFO: Call(SET_EXTRA_INFO_REQUEST),
        VotequorumRequest.QDEVICE_GET_EXTRA_INFO: Call(GET_EXTRA_INFO_REQUEST),
    }
)


def qdevice_name(field: bytes) -> bytes:
    """Return the device name in a field, up to the first NUL."""
    return field.split(b"\0", 1)[0]


def pack_quorum(quorate: bool, context: int, nodes: Sequence[NodeEntry]) -> bytes:
    """Encode the QUORUM_NOTIFICATION event."""
    size = QUORUM_EVENT.size + NODE_ENTRY.size * len(nodes)
    head = QuorumEvent(
        VotequorumEvent.QUORUM_NOTIFICATION, size, CsError.OK, quorate, context, len(nodes)
    )
    return QUORUM_EVENT.pack(head) + b"".join(map(NODE_ENTRY.pack, nodes))


def unpack_quorum(message: Buffer) -> tuple[QuorumEvent, tuple[NodeEntry, ...]]:
    """Decode the QUORUM_NOTIFICATION event and its nodes.  Raises ShortBufferError if it is truncated."""
    head = QUORUM_EVENT.unpack(message)
    _check_end(message, QUORUM_EVENT, head.node_list_entries, NODE_ENTRY.size)
    offsets = range(QUORUM_EVENT.size, QUORUM_EVENT.size + head.node_list_entries * NODE_ENTRY.size, 8)
    return head, tuple(NODE_ENTRY.unpack(message, offset) for offset in offsets)


def pack_expectedvotes(context: int, expected_votes: int) -> bytes:
    """Encode the EXPECTEDVOTES_NOTIFICATION event."""
    return EXPECTEDVOTES_EVENT.pack(
        ExpectedvotesEvent(
            VotequorumEvent.EXPECTEDVOTES_NOTIFICATION,
            EXPECTEDVOTES_EVENT.size,
            CsError.OK,
            context,
            expected_votes,
        )
    )


def pack_nodelist(context: int, ring_nodeid: int, ring_seq: int, nodes: Sequence[int]) -> bytes:
    """Encode the NODELIST_NOTIFICATION event."""
    size = NODELIST_EVENT.size + 4 * len(nodes)
    head = NodelistEvent(
        VotequorumEvent.NODELIST_NOTIFICATION, size, CsError.OK, context, ring_nodeid, ring_seq, len(nodes)
    )
    return NODELIST_EVENT.pack(head) + struct.pack(f"<{len(nodes)}I", *nodes)


def unpack_nodelist(message: Buffer) -> tuple[NodelistEvent, tuple[int, ...]]:
    """Decode the NODELIST_NOTIFICATION event and its node ids. Raises ShortBufferError if truncated."""
    head = NODELIST_EVENT.unpack(message)
    _check_end(message, NODELIST_EVENT, head.node_list_entries, 4)
    return head, struct.unpack_from(f"<{head.node_list_entries}I", message, NODELIST_EVENT.size)


def _with_info(head: bytes, offset: int, info: bytes) -> bytes:
    """Place `info` at `offset`, and move the padding that it overlaps to the end, as corosync does."""
    return (head[:offset] + info).ljust(len(head) + len(info), b"\0")


def pack_set_extra_info(info: bytes) -> bytes:
    """Encode the QDEVICE_SET_EXTRA_INFO request."""
    size = SET_EXTRA_INFO_REQUEST.size + len(info)
    request = SetExtraInfoRequest(VotequorumRequest.QDEVICE_SET_EXTRA_INFO, size, len(info))
    return _with_info(SET_EXTRA_INFO_REQUEST.pack(request), EXTRA_INFO_OFFSET, info)


def pack_extra_info(error: CsError, info: bytes) -> bytes:
    """Encode the GET_EXTRA_INFO response."""
    size = GET_EXTRA_INFO_RESPONSE.size + len(info)
    response = GetExtraInfoResponse(VotequorumResponse.GET_EXTRA_INFO, size, error, len(info))
    return _with_info(GET_EXTRA_INFO_RESPONSE.pack(response), EXTRA_INFO_ANSWER_OFFSET, info)


def unpack_extra_info(message: Buffer) -> bytes:
    """Return the data in a GET_EXTRA_INFO response.  Raises ShortBufferError if it is truncated."""
    size = GET_EXTRA_INFO_RESPONSE.unpack(message).info_size
    _check_end(message, GET_EXTRA_INFO_RESPONSE, size, 1)
    return bytes(message[EXTRA_INFO_ANSWER_OFFSET:][:size])


def pack_extra_info_event(context: int, nodeid: int, info: bytes) -> bytes:
    size = EXTRA_INFO_EVENT.size + len(info)
    kind = VotequorumEvent.EXTRA_INFO_NOTIFICATION
    return EXTRA_INFO_EVENT.pack(ExtraInfoEvent(kind, size, CsError.OK, context, nodeid, len(info))) + info


def unpack_extra_info_event(message: Buffer) -> tuple[ExtraInfoEvent, bytes]:
    """Decode the EXTRA_INFO_NOTIFICATION event and its data.  Raises ShortBufferError if it is truncated."""
    head = EXTRA_INFO_EVENT.unpack(message)
    _check_end(message, EXTRA_INFO_EVENT, head.info_size, 1)
    return head, bytes(message[EXTRA_INFO_EVENT.size :][: head.info_size])


def _check_end(message: Buffer, layout: Layout[Any], count: int, each: int) -> None:
    end = layout.size + count * each
    if end > len(message):
        raise ShortBufferError(f"{layout.name} with {count} entries ends at {end}, message at {len(message)}")
