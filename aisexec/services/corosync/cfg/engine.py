"""The cfg service: link status, reload, and killing or shutting down nodes (docs/protocol/ipc.md 5.2)."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Mapping
from typing import ClassVar, cast

from aisexec.config.types.options import ExecutiveOptions
from aisexec.limits import CFG_OUTBOX_MAX, LOG_INTERVAL
from aisexec.services.base.calls import request_table
from aisexec.services.base.messages import (
    CFG_CRYPTO_RECONFIG,
    CFG_KILL_NODE,
    CFG_RELOAD_CONFIG,
    EXEC_HEADER,
    CfgCryptoReconfig,
    CfgKillNode,
    Name,
)
from aisexec.services.base.service import Client, Context, Message, Request, Service
from aisexec.services.configuration.reload import Reload
from aisexec.services.corosync.cfg.links import node_status, ring_status
from aisexec.services.corosync.cfg.shutdown_vote import ShutdownVote
from aisexec.services.history.engine import History
from aisexec.services.history.node_events import node_name
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.cfg import (
    AF_INET,
    AF_INET6,
    CALLS,
    KILL_NODE_REQUEST,
    LOCAL_GET_RESPONSE,
    NODE_REQUEST,
    NODE_STATUS_REQUEST,
    NODE_STATUS_VERSION,
    REPLY_TO_SHUTDOWN_REQUEST,
    TRY_SHUTDOWN_REQUEST,
    CfgRequest,
    CfgResponse,
    Interface,
    LinkStatus,
    LocalGetResponse,
    NodeStatus,
    NodeStatusHead,
    pack_node_addrs,
    pack_node_status,
    pack_node_status_error,
    pack_ring_status,
)
from aisexec_ipc.ratelimit import RateLimit

RING_REENABLE, KILL_NODE, SHUTDOWN, RELOAD_CONFIG, CRYPTO_RECONFIG = range(5)
USE_KEY, RETIRE_KEY = 1, 2
"""The two phases of changing the links' encryption key."""
EXIT_KILLED = 255
"""The exit status after a kill request; corosync exits with -1."""


class Cfg(Service):
    """Serves libcfg, the library behind corosync-cfgtool."""

    id: ClassVar[int] = 1
    name: ClassVar[str] = "corosync configuration service"
    subsystem: ClassVar[str] = "CFG"
    socket: ClassVar[str | None] = "cfg"

    def __init__(self, context: Context, reload: Reload, history: History) -> None:
        super().__init__(context)
        self._history = history
        self._reload = reload
        self._vote = ShutdownVote(context, self._announce_shutdown)
        self._log_limit = RateLimit(LOG_INTERVAL)
        self._outbox: list[bytes] = []

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        """Create the service with the Reload service, to which it delegates reloads."""
        return cls(context, cast("Reload", others[Reload.id]), cast("History", others[History.id]))

    def requests(self) -> Mapping[int, Request]:
        handlers: dict[CfgRequest, Callable[[Client, bytes], None]] = {
            CfgRequest.RING_STATUS_GET: self._ring_status_get,
            CfgRequest.RING_REENABLE: self._ring_reenable,
            CfgRequest.KILL_NODE: self._kill_node_request,
            CfgRequest.TRY_SHUTDOWN: self._try_shutdown,
            CfgRequest.REPLY_TO_SHUTDOWN: self._reply_to_shutdown,
            CfgRequest.GET_NODE_ADDRS: self._get_node_addrs,
            CfgRequest.LOCAL_GET: self._local_get,
            CfgRequest.RELOAD_CONFIG: self._reload_config,
            CfgRequest.REOPEN_LOG_FILES: self._reopen_log_files,
            CfgRequest.NODE_STATUS_GET: self._node_status_get,
            CfgRequest.TRACK_START: self._track_start,
            CfgRequest.TRACK_STOP: self._track_stop,
        }
        return request_table(handlers, CALLS)

    def messages(self) -> Mapping[int, Message]:
        size = EXEC_HEADER.size
        return {
            RING_REENABLE: Message(self._ignore, size),
            KILL_NODE: Message(self._on_kill_node, CFG_KILL_NODE.size),
            SHUTDOWN: Message(self._on_shutdown, size),
            RELOAD_CONFIG: Message(self._on_reload, CFG_RELOAD_CONFIG.size),
            CRYPTO_RECONFIG: Message(self._crypto_reconfig, CFG_CRYPTO_RECONFIG.size),
        }

    def on_disconnected(self, client: Client) -> None:
        """Remove the client from the shutdown vote, where it then counts as agreeing."""
        self._vote.forget(client.id)

    def _record(self, client: Client, text: str) -> None:
        """Record a command in the history, if there are services whose pauses it could explain."""
        if self.context.options.amf.units:
            self._history.add_command(client.uid, text)

    def _respond(self, client: Client, response: CfgResponse, error: CsError = CsError.OK) -> None:
        self.context.respond(client.id, pack_response(response, error))

    # ------------------------------------------------------------- links and nodes

    def _ring_status_get(self, client: Client, request: bytes) -> None:
        if self.context.links is not None:
            status = ring_status(self.context.links, self.context.nodeid)
            self.context.respond(client.id, pack_ring_status(status))
            return
        address = self.context.options.address_of(self.context.nodeid)
        links = () if address is None else (Interface(f"0 {address}".encode(), b"OK"),)
        self.context.respond(client.id, pack_ring_status(links))

    def _ring_reenable(self, client: Client, request: bytes) -> None:
        self._respond(client, CfgResponse.RING_REENABLE, CsError.NOT_SUPPORTED)

    def _node_status_get(self, client: Client, request: bytes) -> None:
        asked = NODE_STATUS_REQUEST.unpack(request)
        if asked.version != NODE_STATUS_VERSION:
            self.context.respond(client.id, pack_node_status_error(CsError.NOT_SUPPORTED))
            return
        context, nodeid = self.context, asked.nodeid
        if context.links is not None:
            context.respond(client.id, node_status(context.links, nodeid))
            return
        reachable = int(context.reaches(nodeid))
        address = context.options.address_of(nodeid)
        links: tuple[LinkStatus, ...] = ()
        if address is not None:
            up = int(context.link_up)
            links = (LinkStatus(up, reachable, mtu=context.mtu, src_ipaddr=address.encode()),)
        head = NodeStatusHead(NODE_STATUS_VERSION, nodeid, reachable)
        context.respond(client.id, pack_node_status(NodeStatus(head, links)))

    def _get_node_addrs(self, client: Client, request: bytes) -> None:
        nodeid = NODE_REQUEST.unpack(request).nodeid or self.context.nodeid
        texts = self.context.options.addresses_of(nodeid).values()
        addresses = [ipaddress.ip_address(text) for text in texts]
        if not addresses:
            answer = pack_node_addrs(0, (), CsError.NOT_EXIST)
        else:
            family = AF_INET if addresses[0].version == 4 else AF_INET6
            answer = pack_node_addrs(family, [address.packed for address in addresses])
        self.context.respond(client.id, answer)

    def _local_get(self, client: Client, request: bytes) -> None:
        size = LOCAL_GET_RESPONSE.size
        response = LocalGetResponse(CfgResponse.LOCAL_GET, size, CsError.OK, self.context.nodeid)
        self.context.respond(client.id, LOCAL_GET_RESPONSE.pack(response))

    # ------------------------------------------------------------- killing

    def _kill_node_request(self, client: Client, request: bytes) -> None:
        asked = KILL_NODE_REQUEST.unpack(request)
        if asked.nodeid not in self.context.members:
            self._respond(client, CfgResponse.KILL_NODE, CsError.NOT_EXIST)
            return
        reason = Name(min(asked.reason.length, len(asked.reason.value)), asked.reason.value)
        command = CfgKillNode(self.header(KILL_NODE, CFG_KILL_NODE.size), asked.nodeid, reason)
        self._record(client, f"kill the daemon on {node_name(self.context, asked.nodeid)}")
        self._send(CFG_KILL_NODE.pack(command))
        self._respond(client, CfgResponse.KILL_NODE)

    def _on_kill_node(self, nodeid: int, message: bytes) -> None:
        command = CFG_KILL_NODE.unpack(message)
        if command.nodeid == self.context.nodeid:
            reason = command.reason.value[: command.reason.length].split(b"\0")[0].decode("utf-8", "replace")
            self.context.log(LOG_NOTICE, f"Killed by node {nodeid} : {reason}")
            self.context.shut_down(f"killed by node {nodeid}", EXIT_KILLED, leave=False)
        else:
            self.context.expect_exit(command.nodeid, f"node {nodeid}")

    # ------------------------------------------------------------- shutting down

    def _track_start(self, client: Client, request: bytes) -> None:
        self._vote.track(client.id)
        self._respond(client, CfgResponse.TRACK_START)

    def _track_stop(self, client: Client, request: bytes) -> None:
        self._vote.gone(client.id)
        self._respond(client, CfgResponse.TRACK_STOP)

    def _try_shutdown(self, client: Client, request: bytes) -> None:
        def answer(error: CsError) -> None:
            if error == CsError.OK:
                self._record(client, "shut the daemon down")
            self._respond(client, CfgResponse.TRY_SHUTDOWN, error)

        self._vote.request(client.id, TRY_SHUTDOWN_REQUEST.unpack(request).flags, answer)

    def _reply_to_shutdown(self, client: Client, request: bytes) -> None:
        yes = bool(REPLY_TO_SHUTDOWN_REQUEST.unpack(request).response)
        self._respond(client, CfgResponse.REPLY_TO_SHUTDOWN, self._vote.reply(client.id, yes))

    def _announce_shutdown(self) -> None:
        self._send(EXEC_HEADER.pack(self.header(SHUTDOWN, EXEC_HEADER.size)))

    def _on_shutdown(self, nodeid: int, message: bytes) -> None:
        if self._log_limit.allow(("shutdown", nodeid), self.context.now) is not None:
            self.context.log(LOG_NOTICE, f"Node {nodeid} was shut down by sysadmin")
        if nodeid == self.context.nodeid:
            self.context.shut_down("shut down by sysadmin", 0, leave=True)

    # ------------------------------------------------------------- configuration and log

    def _reload_config(self, client: Client, request: bytes) -> None:
        def answer(error: CsError) -> None:
            if error == CsError.OK:
                self._record(client, "reload the configuration")
            self._respond(client, CfgResponse.RELOAD_CONFIG, error)

        self._reload.request(answer)

    def _on_reload(self, nodeid: int, message: bytes) -> None:
        self._reload.ordered(nodeid, CFG_RELOAD_CONFIG.unpack(message).source.conn)

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Start a key change if encryption settings differ. The new key is used once that is delivered."""
        if self.context.links is not None and new.crypto != old.crypto:
            self._send_phase(USE_KEY)

    def _send_phase(self, phase: int) -> None:
        header = self.header(CRYPTO_RECONFIG, CFG_CRYPTO_RECONFIG.size)
        self._send(CFG_CRYPTO_RECONFIG.pack(CfgCryptoReconfig(header, phase)))

    def _crypto_reconfig(self, nodeid: int, message: bytes) -> None:
        """Apply a phase of our own key change. The phases of other nodes are ignored."""
        links = self.context.links
        if nodeid != self.context.nodeid or links is None:
            return
        phase = CFG_CRYPTO_RECONFIG.unpack(message).phase
        self.context.log(LOG_DEBUG, f"Crypto reconfiguration phase {phase}")
        if phase == USE_KEY:
            links.use_key()
            self._send_phase(RETIRE_KEY)
        elif phase == RETIRE_KEY:
            links.retire_key()

    def _reopen_log_files(self, client: Client, request: bytes) -> None:
        self.context.log(LOG_DEBUG, "Reopening logging files")
        done = pack_response(CfgResponse.REOPEN_LOG_FILES, CsError.OK)
        failed = pack_response(CfgResponse.REOPEN_LOG_FILES, CsError.LIBRARY)
        self.context.reopen_logs(client.id, done, failed)

    # ------------------------------------------------------------- sending

    def _send(self, message: bytes) -> None:
        """Multicast a message or queue it. A shutdown vote can end while the send queue is full."""
        if (self._outbox or not self.context.multicast([message])) and len(self._outbox) < CFG_OUTBOX_MAX:
            self._outbox.append(message)

    @property
    def wants_token(self) -> bool:
        return bool(self._outbox)

    def on_token_passed(self) -> None:
        while self._outbox and self.context.multicast(self._outbox[:1]):
            self._outbox.pop(0)

    def _ignore(self, nodeid: int, message: bytes) -> None:
        """Ignore a RING_REENABLE message, which only old corosync versions act on."""
