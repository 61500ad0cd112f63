"""Cluster administration: node and link status, reload, logs and shutdown (libcfg, corosync/cfg.h).

The names are those of the C library without the prefix: corosync_cfg_local_get is `Handle.local_get`.  Errors
are raised as exceptions from `libais.errors`, one class per cs_error_t.

An application can veto the shutdown of its node:

    def asked(handle, request):
        handle.replyto_shutdown(cfg.ShutdownReply.NO if busy else cfg.ShutdownReply.YES)

    with cfg.Handle(shutdown=asked) as handle:
        handle.trackstart()
        handle.dispatch(cfg.Dispatch.BLOCKING)

Threads and greenlets may share a handle.  After a fork, the child must open a new one.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.cfg import (
    AF_INET,
    AF_INET6,
    KILL_NODE_REQUEST,
    LOCAL_GET_RESPONSE,
    NAME_SIZE,
    NODE_REQUEST,
    NODE_STATUS_REQUEST,
    NODE_STATUS_VERSION,
    NODE_STATUS_VERSION_RESPONSE,
    REPLY_TO_SHUTDOWN_REQUEST,
    SERVICE_NAME,
    TEST_SHUTDOWN_EVENT,
    TRACK_START_REQUEST,
    TRY_SHUTDOWN_REQUEST,
    CfgEvent,
    CfgRequest,
    KillNodeRequest,
    Name,
    NodeRequest,
    NodeStatusRequest,
    ReplyToShutdownRequest,
    ShutdownFlag,
    ShutdownReply,
    TrackStartRequest,
    TryShutdownRequest,
    unpack_node_addrs,
    unpack_node_status,
    unpack_ring_status,
)
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.waiting import Waiter
from libais._common.handle import ServiceHandle
from libais._common.types import Dispatch
from libais.errors import InvalidParamError, LibraryError, NameTooLongError, NotSupportedError

__all__ = [
    "Address",
    "Dispatch",
    "Handle",
    "LinkStatus",
    "NodeStatus",
    "RingStatus",
    "Shutdown",
    "ShutdownFlag",
    "ShutdownReply",
]

if TYPE_CHECKING:
    from ipaddress import IPv4Address, IPv6Address

    Address = IPv4Address | IPv6Address

NODEID_MAX: Final = 2**32 - 1


def __getattr__(name: str) -> Any:
    """Provide `Address` lazily, because few programs need it and `ipaddress` is slow to import."""
    if name != "Address":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from ipaddress import IPv4Address, IPv6Address

    return IPv4Address | IPv6Address


class Shutdown(NamedTuple):
    """An event that asks whether this node may shut down.

    flags: REGARDLESS if the reply cannot prevent the shutdown, otherwise REQUEST.
    timed_out: True if the vote ended because too few applications replied in time.  Such an event needs no
    reply, and only the handle that requested the shutdown receives it.
    """

    flags: ShutdownFlag
    timed_out: bool = False


class RingStatus(NamedTuple):
    """The status of one of this node's links.

    name: "<link id> <address>".
    status: "OK" with udp and udpu.  With knet, one character per node in order of node id: `n` for this node,
    `d` for not configured, `?` for unknown, or a digit that adds 1 for enabled and 2 for connected.
    """

    name: str
    status: str


class LinkStatus(NamedTuple):
    """The status of one link to a node.  `mtu` is in bytes.  An unknown address is an empty string."""

    link: int
    enabled: bool
    connected: bool
    dynconnected: bool
    mtu: int
    source: str
    destination: str


class NodeStatus(NamedTuple):
    """The transport's status of a node.  `links` always has eight entries, including disabled links."""

    nodeid: int
    reachable: bool
    remote: bool
    external: bool
    onwire_min: int
    onwire_max: int
    onwire_version: int
    links: tuple[LinkStatus, ...]


ShutdownCallback = Callable[["Handle", Shutdown], object]


class Handle(ServiceHandle[Shutdown]):
    """A connection to the configuration service (corosync_cfg_initialize).

    shutdown: called by `dispatch` with the handle and a `Shutdown`, after `trackstart`.  `events` and
    `aevents` need no callback.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, TryAgainError if it is not ready, and AccessError if the
    user may not connect.
    """

    _prefix = "corosync_cfg"

    def __init__(
        self,
        shutdown: ShutdownCallback | None = None,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self.shutdown = shutdown

    # --- state ---------------------------------------------------------------------------------

    def local_get(self) -> int:
        """Return the id of the local node (corosync_cfg_local_get)."""
        what = "corosync_cfg_local_get"
        response = self._request(what, pack_request(CfgRequest.LOCAL_GET))
        return self._unpack(what, LOCAL_GET_RESPONSE, response).local_nodeid

    def ring_status_get(self) -> tuple[RingStatus, ...]:
        """Return the status of this node's links (corosync_cfg_ring_status_get)."""
        what = "corosync_cfg_ring_status_get"
        response = self._request(what, pack_request(CfgRequest.RING_STATUS_GET))
        try:
            interfaces = unpack_ring_status(response)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None
        return tuple(RingStatus(_text(each.name), _text(each.status)) for each in interfaces)

    def node_status_get(self, nodeid: int) -> NodeStatus:
        """Return the transport's status of a node (corosync_cfg_node_status_get, version 1).

        Raises InvalidParamError for an invalid node id.  For a node that is not configured, knet raises
        FailedOperationError, while udp and udpu report it as unreachable.
        """
        what = f"corosync_cfg_node_status_get of node {nodeid}"
        request = NodeStatusRequest(
            CfgRequest.NODE_STATUS_GET, NODE_STATUS_REQUEST.size, _node(what, nodeid), NODE_STATUS_VERSION
        )
        response = self._request(what, NODE_STATUS_REQUEST.pack(request))
        version = self._unpack(what, NODE_STATUS_VERSION_RESPONSE, response).version
        if version != NODE_STATUS_VERSION:
            raise NotSupportedError(f"{what}: got version {version}, expected {NODE_STATUS_VERSION}")
        try:
            head, links = unpack_node_status(response)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None
        return NodeStatus(
            nodeid=head.nodeid,
            reachable=bool(head.reachable),
            remote=bool(head.remote),
            external=bool(head.external),
            onwire_min=head.onwire_min,
            onwire_max=head.onwire_max,
            onwire_version=head.onwire_ver,
            links=tuple(
                LinkStatus(
                    link=number,
                    enabled=bool(link.enabled),
                    connected=bool(link.connected),
                    dynconnected=bool(link.dynconnected),
                    mtu=link.mtu,
                    source=_text(link.src_ipaddr),
                    destination=_text(link.dst_ipaddr),
                )
                for number, link in enumerate(links)
            ),
        )

    def get_node_addrs(self, nodeid: int = 0) -> tuple[Address, ...]:
        """Return the addresses of a current or former member, one per link (corosync_cfg_get_node_addrs).

        Node id 0 means the local node.  Links without an address are omitted.  Raises NotExistError for an
        unknown node.
        """
        from ipaddress import ip_address

        return tuple(ip_address(text) for text in self.get_node_addrs_text(nodeid))

    def get_node_addrs_text(self, nodeid: int = 0) -> tuple[str, ...]:
        """Return `get_node_addrs` as strings, which saves short programs the import of `ipaddress`."""
        what = f"corosync_cfg_get_node_addrs of node {nodeid}"
        request = NodeRequest(CfgRequest.GET_NODE_ADDRS, NODE_REQUEST.size, _node(what, nodeid))
        response = self._request(what, NODE_REQUEST.pack(request))
        try:
            family, addresses = unpack_node_addrs(response)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None
        size = {AF_INET: 4, AF_INET6: 16}.get(family, 0)
        return tuple(socket.inet_ntop(family, raw[:size]) for raw in addresses if any(raw[:size]))

    # --- actions -------------------------------------------------------------------------------

    def reload_config(self) -> None:
        """Make every node reload corosync.conf, and wait for the local node (corosync_cfg_reload_config).

        If the file is invalid, this raises InvalidParamError or another error and changes nothing.  The log
        gives the reason.
        """
        self._request("corosync_cfg_reload_config", pack_request(CfgRequest.RELOAD_CONFIG))

    def reopen_log_files(self) -> None:
        """Make the local daemon reopen its log files, for logrotate(8) (corosync_cfg_reopen_log_files)."""
        self._request("corosync_cfg_reopen_log_files", pack_request(CfgRequest.REOPEN_LOG_FILES))

    def kill_node(self, nodeid: int, reason: str | bytes) -> None:
        """Make the daemon on a member node log `reason` and exit (corosync_cfg_kill_node).

        Raises NotExistError if the node is not a member, and NameTooLongError if `reason` exceeds 255 bytes.
        """
        what = f"corosync_cfg_kill_node {nodeid}"
        text = reason if isinstance(reason, bytes) else reason.encode("utf-8", "surrogateescape")
        if len(text) >= NAME_SIZE:
            raise NameTooLongError(
                f"{what}: reason of {len(text)} bytes, at most {NAME_SIZE - 1} are possible"
            )
        request = KillNodeRequest(
            CfgRequest.KILL_NODE, KILL_NODE_REQUEST.size, _node(what, nodeid), Name(len(text) + 1, text)
        )
        self._request(what, KILL_NODE_REQUEST.pack(request))

    def ring_reenable(self) -> None:
        """Raise NotSupportedError.  This call is obsolete since corosync 3."""
        self._request("corosync_cfg_ring_reenable", pack_request(CfgRequest.RING_REENABLE))

    # --- shutdown ------------------------------------------------------------------------------

    def try_shutdown(self, flags: ShutdownFlag = ShutdownFlag.REQUEST) -> None:
        """Ask the local daemon to leave the cluster cleanly and exit (corosync_cfg_try_shutdown).

        flags: REQUEST asks all tracking applications, and a single NO prevents the shutdown.  REGARDLESS asks
        them but ignores their replies.  IMMEDIATE does not ask.
        The call returns when the decision is made, after cfg.shutdown_timeout at the latest.  Raises
        BusyError if an application objected or did not reply in time, and ExistError if another shutdown
        request is pending.
        """
        request = TryShutdownRequest(CfgRequest.TRY_SHUTDOWN, TRY_SHUTDOWN_REQUEST.size, flags)
        self._request("corosync_cfg_try_shutdown", TRY_SHUTDOWN_REQUEST.pack(request))

    def replyto_shutdown(self, response: ShutdownReply) -> None:
        """Reply to a `Shutdown` event (corosync_cfg_replyto_shutdown).

        Raises AccessError if no shutdown request is pending.  The C library ignores that error.
        """
        request = ReplyToShutdownRequest(
            CfgRequest.REPLY_TO_SHUTDOWN, REPLY_TO_SHUTDOWN_REQUEST.size, response
        )
        self._request("corosync_cfg_replyto_shutdown", REPLY_TO_SHUTDOWN_REQUEST.pack(request))

    def trackstart(self, flags: int = 0) -> None:
        """Subscribe to `Shutdown` events (corosync_cfg_trackstart).  Not replying to a REQUEST vetoes it.

        `flags` is 0 to 255 and currently unused.  A second call has no effect.  If a shutdown request is
        already pending, this handle is asked too.
        """
        if not 0 <= flags <= 255:
            raise InvalidParamError(f"corosync_cfg_trackstart: flags {flags} are not between 0 and 255")
        request = TrackStartRequest(CfgRequest.TRACK_START, TRACK_START_REQUEST.size, flags)
        self._request("corosync_cfg_trackstart", TRACK_START_REQUEST.pack(request))

    def trackstop(self) -> None:
        """Stop receiving `Shutdown` events (corosync_cfg_trackstop).  A pending request counts as YES."""
        self._request("corosync_cfg_trackstop", pack_request(CfgRequest.TRACK_STOP))

    def _decode(self, message: bytes) -> Shutdown | None:
        event = TEST_SHUTDOWN_EVENT.unpack(message)
        if event.id != CfgEvent.TEST_SHUTDOWN:
            raise ValueError(f"unknown event {event.id}")
        return Shutdown(ShutdownFlag(event.flags), timed_out=event.error == CsError.TIMEOUT)

    def _call_back(self, event: Shutdown) -> None:
        if self.shutdown is not None:
            self.shutdown(self, event)


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")


def _node(what: str, nodeid: int) -> int:
    if not 0 <= nodeid <= NODEID_MAX:
        raise InvalidParamError(f"{what}: a node id must be between 0 and {NODEID_MAX}")
    return nodeid
