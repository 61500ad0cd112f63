"""The IPC messages of the extended virtual synchrony (EVS) service.

A group is a binary key of 32 bytes.  Multicasts have no response, so the client library must validate them
against the limits below.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import U32, U64, Buffer, Layout
from aisexec_ipc.layouts.calls import BadMessageError, Call, payload
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32, WideU32
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "evs"

GROUP_SIZE: Final = 32
"""The size of a group key.  All of its bytes are significant."""

GROUPS_PER_MESSAGE_MAX: Final = 60
"""The maximum number of groups, named or joined, that one message can be sent to."""

MESSAGE_MAX: Final = MESSAGE_SIZE - 2048
"""The maximum message size.  The message must fit into a ring together with its headers and groups."""

MEMBERS_MAX: Final = 384
"""The maximum number of nodes in a list."""


class EvsRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

    JOIN = 0
    LEAVE = 1
    MCAST_JOINED = 2
    MCAST_GROUPS = 3
    MEMBERSHIP_GET = 4


class EvsEvent(IntEnum):
    """The ids of the events that the daemon sends to the library."""

    DELIVER = 0
    CONFCHG = 1


class EvsGuarantee(IntEnum):
    """The delivery guarantee that a sender requests (evs_guarantee_t).

    The first three all give total order.  SAFE also delays delivery until all members have the message.
    """

    UNORDERED = 0
    FIFO = 1
    AGREED = 2
    SAFE = 3


class EvsGroupsRequest(NamedTuple):
    """The JOIN and LEAVE requests, followed by the groups."""

    id: WideI32
    size: WideI32
    group_count: WideU32


class EvsGroupsResponse(NamedTuple):
    """The response to JOIN and LEAVE, with the number of groups that the client is now in."""

    id: WideI32
    size: WideI32
    error: WideI32
    joined_count: WideU32


class EvsMcastJoinedRequest(NamedTuple):
    """The MCAST_JOINED request, followed by the message. It has CPG's layout, so both share their code."""

    id: WideI32
    size: WideI32
    unused: WideI32
    guarantee: WideU32
    message_size: WideU32


class EvsMcastGroupsRequest(NamedTuple):
    """The MCAST_GROUPS request, followed by the groups and then the message."""

    id: WideI32
    size: WideI32
    guarantee: U32
    group_count: U32
    message_size: WideU32


class EvsMembershipResponse(NamedTuple):
    """The response to MEMBERSHIP_GET, followed by the node ids."""

    id: WideI32
    size: WideI32
    error: WideI32
    local_nodeid: U32
    member_count: U32


class EvsDeliverEvent(NamedTuple):
    """The DELIVER event, followed by the message."""

    id: WideI32
    size: WideI32
    error: WideI32
    nodeid: U32
    message_size: U32


class EvsConfchgEvent(NamedTuple):
    """The CONFCHG event, followed by the node ids of the member, left and joined lists."""

    id: WideI32
    size: WideI32
    error: WideI32
    ring_seq: U64
    ring_nodeid: U32
    transitional: U32
    member_count: U32
    left_count: U32
    joined_count: WideU32


EVS_GROUPS_REQUEST = Layout(EvsGroupsRequest, align=0)
EVS_GROUPS_RESPONSE = Layout(EvsGroupsResponse, align=0)
EVS_MCAST_JOINED_REQUEST = Layout(EvsMcastJoinedRequest, align=0)
EVS_MCAST_GROUPS_REQUEST = Layout(EvsMcastGroupsRequest, align=0)
EVS_MEMBERSHIP_RESPONSE = Layout(EvsMembershipResponse, align=0)
EVS_DELIVER_EVENT = Layout(EvsDeliverEvent, align=0)
EVS_CONFCHG_EVENT = Layout(EvsConfchgEvent, align=0)

CALLS = MappingProxyType(
    {
        EvsRequest.JOIN: Call(EVS_GROUPS_REQUEST),
        EvsRequest.LEAVE: Call(EVS_GROUPS_REQUEST),
        EvsRequest.MCAST_JOINED: Call(EVS_MCAST_JOINED_REQUEST, flow_control=True, answered=False),
        EvsRequest.MCAST_GROUPS: Call(EVS_MCAST_GROUPS_REQUEST, flow_control=True, answered=False),
        EvsRequest.MEMBERSHIP_GET: Call(REQUEST_HEADER, needs_sync=True),
    }
)

assert GROUPS_PER_MESSAGE_MAX * GROUP_SIZE + EVS_MCAST_GROUPS_REQUEST.size + MESSAGE_MAX <= MESSAGE_SIZE
assert EVS_DELIVER_EVENT.size + MESSAGE_MAX <= MESSAGE_SIZE


def unpack_groups(message: Buffer, offset: int, count: int) -> tuple[bytes, ...]:
    """Decode `count` groups at `offset`.  Raises BadMessageError if the message is too short."""
    keys = payload(message, offset, count * GROUP_SIZE)
    return tuple(keys[at : at + GROUP_SIZE] for at in range(0, len(keys), GROUP_SIZE))


def _pack_nodeids(*lists: Sequence[int]) -> bytes:
    nodeids = [nodeid for nodes in lists for nodeid in nodes]
    return struct.pack(f"<{len(nodeids)}I", *nodeids)


def _unpack_nodeids(message: Buffer, offset: int, *counts: int) -> list[tuple[int, ...]]:
    for count in counts:
        if count > MEMBERS_MAX:
            raise BadMessageError(f"list of {count} nodes, at most {MEMBERS_MAX} allowed")
    words = struct.unpack(f"<{sum(counts)}I", payload(message, offset, 4 * sum(counts)))
    lists, start = [], 0
    for count in counts:
        lists.append(words[start : start + count])
        start += count
    return lists


class Confchg(NamedTuple):
    """A decoded configuration change."""

    ring_nodeid: int
    ring_seq: int
    transitional: bool
    members: tuple[int, ...]
    left: tuple[int, ...]
    joined: tuple[int, ...]


def pack_confchg(change: Confchg) -> bytes:
    """Encode the CONFCHG event."""
    lists = _pack_nodeids(change.members, change.left, change.joined)
    head = EvsConfchgEvent(
        id=EvsEvent.CONFCHG,
        size=EVS_CONFCHG_EVENT.size + len(lists),
        error=CsError.OK,
        ring_seq=change.ring_seq,
        ring_nodeid=change.ring_nodeid,
        transitional=change.transitional,
        member_count=len(change.members),
        left_count=len(change.left),
        joined_count=len(change.joined),
    )
    return EVS_CONFCHG_EVENT.pack(head) + lists


def unpack_confchg(message: Buffer) -> Confchg:
    """Decode the CONFCHG event.  Raises BadMessageError or ShortBufferError."""
    head = EVS_CONFCHG_EVENT.unpack(message)
    members, left, joined = _unpack_nodeids(
        message, EVS_CONFCHG_EVENT.size, head.member_count, head.left_count, head.joined_count
    )
    return Confchg(head.ring_nodeid, head.ring_seq, bool(head.transitional), members, left, joined)


def pack_membership(local_nodeid: int, members: Sequence[int]) -> bytes:
    """Encode the response to MEMBERSHIP_GET."""
    size = EVS_MEMBERSHIP_RESPONSE.size + 4 * len(members)
    head = EvsMembershipResponse(EvsRequest.MEMBERSHIP_GET, size, CsError.OK, local_nodeid, len(members))
    return EVS_MEMBERSHIP_RESPONSE.pack(head) + _pack_nodeids(members)


def unpack_membership(message: Buffer) -> tuple[int, tuple[int, ...]]:
    """Decode the local node id and the members.  Raises BadMessageError or ShortBufferError."""
    head = EVS_MEMBERSHIP_RESPONSE.unpack(message)
    (members,) = _unpack_nodeids(message, EVS_MEMBERSHIP_RESPONSE.size, head.member_count)
    return head.local_nodeid, members


def pack_deliver(nodeid: int, message_size: int) -> bytes:
    """Encode the header of a DELIVER event.  The caller appends the message."""
    size = EVS_DELIVER_EVENT.size + message_size
    return EVS_DELIVER_EVENT.pack(
        EvsDeliverEvent(EvsEvent.DELIVER, size, CsError.OK, nodeid, message_size)
    )
