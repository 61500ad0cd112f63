"""The IPC messages of the configuration (cfg) service."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I32, U8, U16, U32, Buffer, Chars, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, Call
from aisexec_ipc.layouts.headers import (
    REQUEST_HEADER,
    RESPONSE_HEADER,
    ResponseHeader,
    WideI32,
)
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME = "cfg"

RING_INTERFACES = 16
INTERFACE_NAME_SIZE = 128
INTERFACE_STATUS_SIZE = 512
# cs_name_t: the client library refuses a reason that leaves no room for its NUL.
NAME_SIZE = 256
LINKS_MAX = 8
LINK_ADDRESS_SIZE = 256
ADDRESS_SIZE = 16
NODE_STATUS_VERSION = 1
AF_INET = 2
AF_INET6 = 10


class CfgRequest(IntEnum):
    """The ids of the requests that the library sends to the daemon."""

    RING_STATUS_GET = 0
    RING_REENABLE = 1
    KILL_NODE = 2
    TRY_SHUTDOWN = 3
    REPLY_TO_SHUTDOWN = 4
    GET_NODE_ADDRS = 5
    LOCAL_GET = 6
    RELOAD_CONFIG = 7
    REOPEN_LOG_FILES = 8
    NODE_STATUS_GET = 9
    TRACK_START = 10
    TRACK_STOP = 11


class CfgResponse(IntEnum):
    """The response ids.  The library ignores them."""

    RING_STATUS_GET = 0
    RING_REENABLE = 1
    TRACK_START = 2
    TRACK_STOP = 3
    KILL_NODE = 8
    TRY_SHUTDOWN = 9
    GET_NODE_ADDRS = 11
    LOCAL_GET = 12
    REPLY_TO_SHUTDOWN = 13
    RELOAD_CONFIG = 14
    REOPEN_LOG_FILES = 15
    NODE_STATUS_GET = 16


class CfgEvent(IntEnum):
    """The ids of the events that the daemon sends to the library."""

    TEST_SHUTDOWN = 10


class ShutdownFlag(IntEnum):
    """How much say applications have in a shutdown (corosync_cfg_shutdown_flags_t)."""

    REQUEST = 0
    REGARDLESS = 1
    IMMEDIATE = 2


class ShutdownReply(IntEnum):
    """An application's reply to a shutdown request (corosync_cfg_shutdown_reply_flags_t)."""

    NO = 0
    YES = 1


# --- requests --------------------------------------------------------------------------------------


class Name(NamedTuple):
    """A cs_name_t.  `length` includes the NUL if the library sends one."""

    length: U16
    value: Annotated[bytes, Chars(NAME_SIZE)]


NAME = Layout(Name, align=0)


class KillNodeRequest(NamedTuple):
    id: I32
    size: I32
    nodeid: U32
    reason: Annotated[Name, Nested(NAME)]


class TryShutdownRequest(NamedTuple):
    id: I32
    size: I32
    flags: U32


class ReplyToShutdownRequest(NamedTuple):
    id: I32
    size: I32
    response: U32


class NodeRequest(NamedTuple):
    """The GET_NODE_ADDRS request.  Node id 0 means the local node."""

    id: I32
    size: I32
    nodeid: U32


class NodeStatusRequest(NamedTuple):
    id: I32
    size: I32
    nodeid: U32
    version: U32


class TrackStartRequest(NamedTuple):
    id: I32
    size: I32
    track_flags: U8


KILL_NODE_REQUEST = Layout(KillNodeRequest, align=8)
TRY_SHUTDOWN_REQUEST = Layout(TryShutdownRequest, align=8)
REPLY_TO_SHUTDOWN_REQUEST = Layout(ReplyToShutdownRequest, align=8)
NODE_REQUEST = Layout(NodeRequest, align=8)
NODE_STATUS_REQUEST = Layout(NodeStatusRequest, align=8)
TRACK_START_REQUEST = Layout(TrackStartRequest, align=8)


# --- responses and the event -----------------------------------------------------------------------


class RingStatusResponse(NamedTuple):
    """The response to RING_STATUS_GET, always followed by 16 names of 128 bytes and 16 statuses of 512.

    Each name and status is NUL-terminated.
    """

    id: I32
    size: I32
    error: I32
    interface_count: U32


class NodeAddrsResponse(NamedTuple):
    """The response to GET_NODE_ADDRS, followed by 16 bytes per address.  IPv4 uses the first four."""

    id: WideI32
    size: WideI32
    error: WideI32
    family: U32
    num_addrs: U32


class LocalGetResponse(NamedTuple):
    id: I32
    size: I32
    error: I32
    local_nodeid: U32


class NodeStatusVersionResponse(NamedTuple):
    """The header of every response to NODE_STATUS_GET.  An error response ends here."""

    id: I32
    size: I32
    error: I32
    version: I32


class LinkStatus(NamedTuple):
    """The status of one link to a node.  Addresses are NUL-terminated text."""

    enabled: U8 = 0
    connected: U8 = 0
    dynconnected: U8 = 0
    mtu: U32 = 0
    src_ipaddr: Annotated[bytes, Chars(LINK_ADDRESS_SIZE)] = b""
    dst_ipaddr: Annotated[bytes, Chars(LINK_ADDRESS_SIZE)] = b""


class NodeStatusHead(NamedTuple):
    """The fixed part of corosync_cfg_node_status_v1.  Eight LinkStatus structures follow."""

    version: I32
    nodeid: U32
    reachable: U8 = 0
    remote: U8 = 0
    external: U8 = 0
    onwire_min: U8 = 0
    onwire_max: U8 = 0
    onwire_ver: U8 = 0


class ShutdownEvent(NamedTuple):
    """The TEST_SHUTDOWN event.  `error` is OK for a request, and TIMEOUT if too few clients replied."""

    id: I32
    size: I32
    error: I32
    flags: U32


RING_STATUS_RESPONSE = Layout(RingStatusResponse, align=8)
NODE_ADDRS_RESPONSE = Layout(NodeAddrsResponse, align=0)
LOCAL_GET_RESPONSE = Layout(LocalGetResponse, align=8)
NODE_STATUS_VERSION_RESPONSE = Layout(NodeStatusVersionResponse, align=8)
LINK_STATUS = Layout(LinkStatus, align=0)
NODE_STATUS_HEAD = Layout(NodeStatusHead, align=0)
TEST_SHUTDOWN_EVENT = Layout(ShutdownEvent, align=8)

# These are literals, because computing them from the layouts would more than double this module's import
# time.
RING_STATUS_RESPONSE_SIZE = 10272
NODE_STATUS_OFFSET = 24
NODE_STATUS_RESPONSE_SIZE = 4200


CALLS = MappingProxyType(
    {
        CfgRequest.RING_STATUS_GET: Call(REQUEST_HEADER, flow_control=True),
        CfgRequest.RING_REENABLE: Call(REQUEST_HEADER, flow_control=True),
        CfgRequest.KILL_NODE: Call(KILL_NODE_REQUEST, flow_control=True),
        CfgRequest.TRY_SHUTDOWN: Call(TRY_SHUTDOWN_REQUEST, flow_control=True),
        CfgRequest.REPLY_TO_SHUTDOWN: Call(REPLY_TO_SHUTDOWN_REQUEST, flow_control=True),
        CfgRequest.GET_NODE_ADDRS: Call(NODE_REQUEST),
        CfgRequest.LOCAL_GET: Call(REQUEST_HEADER),
        CfgRequest.RELOAD_CONFIG: Call(REQUEST_HEADER, flow_control=True),
        CfgRequest.REOPEN_LOG_FILES: Call(REQUEST_HEADER),
        CfgRequest.NODE_STATUS_GET: Call(NODE_STATUS_REQUEST),
        CfgRequest.TRACK_START: Call(TRACK_START_REQUEST, flow_control=True),
        CfgRequest.TRACK_STOP: Call(REQUEST_HEADER, flow_control=True),
    }
)


def _terminated(text: bytes, size: int) -> bytes:
    if len(text) >= size:
        raise ValueError(f"text of {len(text)} bytes, at most {size - 1} and a NUL fit")
    return text.ljust(size, b"\0")


def _text(message: Buffer, offset: int, size: int) -> bytes:
    return bytes(message[offset : offset + size]).split(b"\0", 1)[0]


class Interface(NamedTuple):
    """One link in a ring status.  `name` is "<link id> <ip>"."""

    name: bytes
    status: bytes


def pack_ring_status(interfaces: Sequence[Interface], error: CsError | int = CsError.OK) -> bytes:
    """Encode the 10272-byte response to RING_STATUS_GET.  Raises ValueError if the data does not fit."""
    if len(interfaces) > RING_INTERFACES:
        raise ValueError(f"{len(interfaces)} interfaces exceed the limit of {RING_INTERFACES}")
    head = RingStatusResponse(CfgResponse.RING_STATUS_GET, RING_STATUS_RESPONSE_SIZE, error, len(interfaces))
    names = b"".join(_terminated(interface.name, INTERFACE_NAME_SIZE) for interface in interfaces)
    statuses = b"".join(_terminated(interface.status, INTERFACE_STATUS_SIZE) for interface in interfaces)
    body = RING_STATUS_RESPONSE.pack(head) + names.ljust(RING_INTERFACES * INTERFACE_NAME_SIZE, b"\0")
    return (body + statuses).ljust(RING_STATUS_RESPONSE_SIZE, b"\0")


def unpack_ring_status(message: Buffer) -> tuple[Interface, ...]:
    """Decode the response to RING_STATUS_GET.  Raises BadMessageError or ShortBufferError."""
    head = RING_STATUS_RESPONSE.unpack(message)
    if head.interface_count > RING_INTERFACES:
        raise BadMessageError(f"{head.interface_count} interfaces exceed the limit of {RING_INTERFACES}")
    if len(message) < RING_STATUS_RESPONSE_SIZE:
        raise BadMessageError(f"ring status of {len(message)} bytes, {RING_STATUS_RESPONSE_SIZE} are needed")
    names = RING_STATUS_RESPONSE.size
    statuses = names + RING_INTERFACES * INTERFACE_NAME_SIZE
    return tuple(
        Interface(
            _text(message, names + index * INTERFACE_NAME_SIZE, INTERFACE_NAME_SIZE),
            _text(message, statuses + index * INTERFACE_STATUS_SIZE, INTERFACE_STATUS_SIZE),
        )
        for index in range(head.interface_count)
    )


class NodeStatus(NamedTuple):
    """The transport's status of a node and its eight links."""

    head: NodeStatusHead
    links: tuple[LinkStatus, ...]


def pack_node_status(status: NodeStatus) -> bytes:
    """Encode the 4200-byte response to NODE_STATUS_GET.  Missing links are zeros."""
    if len(status.links) > LINKS_MAX:
        raise ValueError(f"{len(status.links)} links, at most {LINKS_MAX} fit")
    head = RESPONSE_HEADER.pack(
        ResponseHeader(CfgResponse.NODE_STATUS_GET, NODE_STATUS_RESPONSE_SIZE, CsError.OK)
    )
    links = b"".join(map(LINK_STATUS.pack, status.links))
    return (head + NODE_STATUS_HEAD.pack(status.head) + links).ljust(NODE_STATUS_RESPONSE_SIZE, b"\0")


def pack_node_status_error(error: CsError | int, version: int = NODE_STATUS_VERSION) -> bytes:
    """Encode an error response to NODE_STATUS_GET."""
    size = NODE_STATUS_VERSION_RESPONSE.size
    return NODE_STATUS_VERSION_RESPONSE.pack(
        NodeStatusVersionResponse(CfgResponse.NODE_STATUS_GET, size, error, version)
    )


def unpack_node_status(message: Buffer) -> NodeStatus:
    """Decode the response to NODE_STATUS_GET, stripping the addresses' NULs.  Raises ShortBufferError."""
    head = NODE_STATUS_HEAD.unpack(message, NODE_STATUS_OFFSET)
    first = NODE_STATUS_OFFSET + NODE_STATUS_HEAD.size
    links = []
    for index in range(LINKS_MAX):
        link = LINK_STATUS.unpack(message, first + index * LINK_STATUS.size)
        source, destination = link.src_ipaddr.split(b"\0", 1)[0], link.dst_ipaddr.split(b"\0", 1)[0]
        links.append(link._replace(src_ipaddr=source, dst_ipaddr=destination))
    return NodeStatus(head, tuple(links))


def pack_node_addrs(family: int, addresses: Sequence[bytes], error: CsError | int = CsError.OK) -> bytes:
    """Encode the response to GET_NODE_ADDRS from addresses of 4 or 16 bytes."""
    size = NODE_ADDRS_RESPONSE.size + len(addresses) * ADDRESS_SIZE
    head = NodeAddrsResponse(CfgResponse.GET_NODE_ADDRS, size, error, family, len(addresses))
    body = b"".join(address.ljust(ADDRESS_SIZE, b"\0") for address in addresses)
    return NODE_ADDRS_RESPONSE.pack(head) + body


def unpack_node_addrs(message: Buffer) -> tuple[int, tuple[bytes, ...]]:
    """Decode the address family and the 16-byte addresses.  Raises BadMessageError or ShortBufferError."""
    head = NODE_ADDRS_RESPONSE.unpack(message)
    end = NODE_ADDRS_RESPONSE.size + head.num_addrs * ADDRESS_SIZE
    if end > len(message):
        raise BadMessageError(f"{head.num_addrs} addresses announced in a message of {len(message)} bytes")
    starts = range(NODE_ADDRS_RESPONSE.size, end, ADDRESS_SIZE)
    return head.family, tuple(bytes(message[start : start + ADDRESS_SIZE]) for start in starts)
