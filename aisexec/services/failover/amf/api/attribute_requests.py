"""The library call with which OCF agents read and write node attributes, as with Pacemaker's attrd.

A write is acknowledged after safe delivery. If this node runs a primary and writes an attribute of another
node or of the cluster, the acknowledgement also waits until the replica record on disk no longer lists lost
replicas as current. An agent relies on this when it lowers a replica's promotion score: once the write
returns, that replica will not be promoted, so the primary can continue alone.
"""

from __future__ import annotations

from aisexec.services.base.service import Client, Context
from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.limits import ATTRIBUTE_BYTES_MAX
from aisexec.services.failover.amf.messages import RestoreAttribute, Send, SetAttribute
from aisexec.services.failover.amf.names import decode_name
from aisexec.services.failover.amf.table.attributes import (
    ATTRIBUTES_FILE,
    Attribute,
    AttributeKey,
    Attributes,
    pack_persistent,
    unpack_attributes,
)
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfRequest, AttributeOperation, Scope, pack_text, unpack_attribute


class AttributeRequests:
    """Serves the attribute requests of this node's agents, and persists the persistent attributes."""

    def __init__(self, context: Context, status: NodeStatus, send: Send, keeper: ReplicaKeeper) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._keeper = keeper
        self._own = unpack_attributes(context.machine.load(ATTRIBUTES_FILE))
        """All persistent attributes, and the transient ones that local agents have set for this node."""
        self._last_request = 0
        self._pending: dict[int, int] = {}
        """The clients that wait for a write to be delivered, by request number."""
        self._delivered: set[int] = set()
        """The clients whose writes have been delivered, and that wait for the replica record to be stored."""

    @property
    def _reaches_all(self) -> bool:
        """True if a write sent now would reach every node that could take over this node's services.

        For example, this is False in a split two-node cluster while the absent peer might still fence this
        node: the peer would take over without having seen the write.
        """
        status = self._status
        table = status.table
        peer_may_fence = self._keeper.may_be_fenced
        return status.synchronised and status.participates and table.may_assign and not peer_may_fence

    def on_request(self, client: Client, message: bytes) -> None:
        """Read, write or delete an attribute for a client."""
        head, name, value = unpack_attribute(message)
        nodeid = self._find_node(decode_name(head.node)) if head.scope != Scope.CLUSTER else 0
        if nodeid is None:
            self._respond(client.id, CsError.NOT_EXIST)
            return
        key = AttributeKey(nodeid, name, persistent=head.scope != Scope.NODE)
        if head.what == AttributeOperation.READ:
            known = self._read(key)
            self._respond(client.id, CsError.NOT_EXIST if known is None else CsError.OK, known or "")
        elif len(message) > ATTRIBUTE_BYTES_MAX or "\0" in name + value or not name:
            self._respond(client.id, CsError.INVALID_PARAM)
        elif not self._status.table.attributes.has_room(key):
            self._respond(client.id, CsError.NO_SPACE)
        else:
            self._write(client, key, None if head.what == AttributeOperation.REMOVE else value)

    def _read(self, key: AttributeKey) -> str | None:
        known = self._status.table.attributes.value(key)
        # Pacemaker's alert agents read the cluster property `cluster-name`.
        if known is None and (key.nodeid, key.name) == (0, "cluster-name"):
            return self._context.map.text("totem.cluster_name") or None
        return self._own.value(key) if known is None and not self._reaches_all else known

    def _write(self, client: Client, key: AttributeKey, value: str | None) -> None:
        is_own = key.nodeid == self._context.nodeid and not key.persistent
        if is_own:
            self._own[key] = Attribute(value, self._context.wall_time)
        if self._reaches_all:
            self._last_request += 1
            self._pending[self._last_request] = client.id
            self._send(SetAttribute(*key, value, self._last_request))
        elif is_own:
            # The write cannot reach every node. Send it to the current members anyway, because they might
            # fence the absent nodes and continue without them. An absent node gets the value when it rejoins.
            self._send(RestoreAttribute(*key, value, self._own[key].time))
            self._respond(client.id, CsError.OK)
        else:
            self._respond(client.id, CsError.TRY_AGAIN)

    def on_delivered(self, sender: int, message: SetAttribute | RestoreAttribute) -> None:
        """Save a write that the table has applied, and acknowledge it if a local client is waiting for it."""
        key = AttributeKey(message.nodeid, message.name, message.persistent)
        if key.persistent:
            self.persist()
        is_own = sender == self._context.nodeid
        if isinstance(message, SetAttribute) and key.nodeid == self._context.nodeid and not key.persistent:
            self._follow_table(key, is_own_write=is_own)
        if is_own and isinstance(message, SetAttribute) and message.request in self._pending:
            client = self._pending.pop(message.request)
            if key.nodeid == sender:
                self._respond(client, CsError.OK)
            else:
                self._delivered.add(client)

    def _follow_table(self, key: AttributeKey, *, is_own_write: bool) -> None:
        """Forget a value of this node that another node has deleted, or the next ring would restore it.

        MariaDB's agent deletes all nodes' GTIDs at a promotion, and would compare the old ones at a failover.
        """
        known = self._status.table.attributes.get(key)
        if known is None and not is_own_write:
            self._own.pop(key, None)
        elif known is not None and is_own_write:
            self._own.setdefault(key, known)  # the deletion came while this write was in flight

    def acknowledge(self) -> None:
        """Answer the delivered writes once the stored replica records list no lost replica as current.

        If the ring has broken meanwhile, the answer is TRY_AGAIN, because the write may have missed a node.
        """
        if self._delivered and (not self._reaches_all or self._keeper.may_continue):
            delivered = self._delivered
            self._delivered = set()
            for client in sorted(delivered):
                self._respond(client, CsError.OK if self._reaches_all else CsError.TRY_AGAIN)

    def save(self) -> None:
        """Write the attribute file even if nothing has changed, for example because the last write failed."""
        self.persist(again=True)

    def persist(self, *, again: bool = False) -> None:
        """Write the attribute file if the table has newer persistent attributes, or if `again` is set."""
        before = dict(self._own.persistent())
        for key, attribute in self._status.table.attributes.persistent():
            if key not in before or before[key].time < attribute.time:
                self._own[key] = attribute
        if dict(self._own.persistent()) == before and not again:
            return
        if problem := self._context.machine.store(ATTRIBUTES_FILE, pack_persistent(self._own)):
            text = f"Cannot write {ATTRIBUTES_FILE}: {problem}; node attributes are not saved here"
            self._context.log(LOG_WARNING, text)

    def resend(self) -> None:
        """Multicast the attributes for which this node has a newer value than the table."""
        for key, attribute in list(self._own.items()):
            known = self._status.table.attributes.get(key)
            is_missing = known is None and (attribute.value is not None or key.persistent)
            if is_missing or (known is not None and known.time < attribute.time):
                self._send(RestoreAttribute(*key, attribute.value, attribute.time))
        self.persist()

    def fail_pending_writes(self) -> None:
        """Answer TRY_AGAIN to the writes in flight.

        They were sent with an amf.conf digest that is no longer the cluster's, so every node will drop them.
        """
        pending = self._pending
        self._pending = {}
        for client in pending.values():
            self._respond(client, CsError.TRY_AGAIN)

    def forget_transient(self) -> None:
        """Forget the transient attributes of this node, because all its resources have stopped."""
        self._own = Attributes(self._own.persistent())

    def on_disconnected(self, client: Client) -> None:
        """Drop the acknowledgements that a disconnected client was waiting for."""
        self._pending = {number: other for number, other in self._pending.items() if other != client.id}
        self._delivered.discard(client.id)

    def _find_node(self, name: str) -> int | None:
        """Return the id of the named node, ignoring case as agents do. An empty name means this node."""
        if not name:
            return self._context.nodeid
        return {node.name.lower(): node.nodeid for node in self._status.table.cluster.nodes}.get(name.lower())

    def _respond(self, client: int, error: CsError, value: str = "") -> None:
        self._context.respond(client, pack_text(AmfRequest.ATTRIBUTE, error, [value] if value else ()))
