"""What resource agents of this node keep for others: their commands ask for it here.

What an agent says counts when all nodes have heard it, in the same order: a primary knows that its replica
will not take over before it goes on without it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.amf.attributes import FILE, Attribute, Attributes, Flag, Key, packed, unpacked
from aisexec.services.amf.limits import ATTRIBUTE_BYTES_MAX
from aisexec.services.amf.messages import AmfOp, Function
from aisexec.services.amf.names import said
from aisexec.services.amf.table import Table
from aisexec.services.base import Client, Context
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfRequest, Keep, Scope, pack_text, unpack_attribute

OF_CLUSTER: Final = 0


class Keeping:
    """On one node."""

    def __init__(
        self,
        context: Context,
        table: Callable[[], Table],
        order: Callable[..., None],
        can_tell: Callable[[], bool],
    ) -> None:
        """order: an operation of all nodes, see messages.pack_op.  can_tell: all who may take over hear."""
        self._context = context
        self._table = table
        self._order = order
        self._can_tell = can_tell
        self._own = unpacked(context.machine.load(FILE))
        """What lasts, and what agents here have said of this node."""
        self._number = 0
        self._asking: dict[int, int] = {}
        """Clients whose agents wait until it is heard, by the number of the request."""

    def request(self, client: Client, message: bytes) -> None:
        """See AmfAttributeRequest."""
        head, name, value = unpack_attribute(message)
        nodeid = self._nodeid(said(head.node)) if head.scope != Scope.CLUSTER else OF_CLUSTER
        if nodeid is None:
            self._answer(client.id, CsError.NOT_EXIST)
            return
        key = Key(nodeid, name, head.scope != Scope.NODE)
        if head.what == Keep.READ:
            known = self._known(key)
            self._answer(client.id, CsError.NOT_EXIST if known is None else CsError.OK, known or "")
            return
        removed = head.what == Keep.REMOVE
        if len(message) > ATTRIBUTE_BYTES_MAX or "\0" in name + value or not name:
            self._answer(client.id, CsError.INVALID_PARAM)
        elif not self._table().attributes.has_room(key):
            self._answer(client.id, CsError.NO_SPACE)
        else:
            self._put(client, key, None if removed else value)

    def _known(self, key: Key) -> str | None:
        known = self._table().attributes.value(key)
        return self._own.value(key) if known is None and not self._can_tell() else known

    def _put(self, client: Client, key: Key, value: str | None) -> None:
        of_here = key.nodeid == self._context.nodeid and not key.lasting
        if of_here:
            self._own[key] = Attribute(value, self._context.wall_time)
        if self._can_tell():
            self._number += 1
            self._asking[self._number] = client.id
            self._tell(key, value, self._number)
        elif of_here:
            # Who is here has to know when a fence lets them go on; others are told when they are back.
            self._tell(key, value, self._own[key].time, Flag.IF_NEWER)
            self._answer(client.id, CsError.OK)
        else:
            self._answer(client.id, CsError.TRY_AGAIN)

    def _tell(self, key: Key, value: str | None, number: int = 0, flags: int = 0) -> None:
        flags |= Flag.LASTING * key.lasting | Flag.GONE * (value is None)
        text = f"{key.name}\0{value or ''}".encode("utf-8", "replace")
        self._order(Function.ATTRIBUTE, unit=key.nodeid, detail=flags, number=number, rest=text)

    def heard(self, nodeid: int, op: AmfOp, said: bytes) -> None:
        """All nodes have."""
        name, _, value = said.decode("utf-8", "replace").partition("\0")
        key, table = Key(op.unit, name, bool(op.detail & Flag.LASTING)), self._table()
        new, again = None if op.detail & Flag.GONE else value, bool(op.detail & Flag.IF_NEWER)
        table.put_attribute(key, new, op.number if again else op.time, if_newer=again)
        if key.lasting:
            self._store(table.attributes)
        if nodeid == self._context.nodeid and not again and op.number in self._asking:
            self._answer(self._asking.pop(op.number), CsError.OK)

    def _store(self, attributes: Attributes) -> None:
        before = dict(self._own.lasting())
        for key, one in attributes.lasting():
            if key not in before or before[key].time < one.time:
                self._own[key] = one
        if dict(self._own.lasting()) == before:
            return
        problem = self._context.machine.store(FILE, packed(self._own))
        if problem:
            text = f"What agents keep will not outlive this node's executive: {problem}"
            self._context.log(LOG_WARNING, text)

    def tell_again(self) -> None:
        """The others, who may have forgotten it, or never heard."""
        attributes = self._table().attributes
        for key, one in list(self._own.items()):
            known = attributes.get(key)
            forgotten = known is None and (one.value is not None or key.lasting)
            if forgotten or (known is not None and known.time < one.time):
                self._tell(key, one.value, one.time, Flag.IF_NEWER)
        self._store(attributes)

    def passed_over(self) -> None:
        """What is on its way is by another amf.conf than counts when it comes."""
        asking, self._asking = self._asking, {}
        for client in asking.values():
            self._answer(client, CsError.TRY_AGAIN)

    def forget_agents(self) -> None:
        """Nothing runs here any more."""
        self._own = Attributes(self._own.lasting())

    def disconnected(self, client: Client) -> None:
        """Nobody waits."""
        self._asking = {number: other for number, other in self._asking.items() if other != client.id}

    def _nodeid(self, name: str) -> int | None:
        """As agents write it, who may have made small letters of it."""
        if not name:
            return self._context.nodeid
        nodes = {node.name.lower(): node.nodeid for node in self._table().cluster.nodes}
        return nodes.get(name.lower())

    def _answer(self, client: int, error: CsError, value: str = "") -> None:
        self._context.respond(client, pack_text(AmfRequest.ATTRIBUTE, error, [value] if value else ()))
