"""The quorum service: reports membership and quorum to clients (docs/protocol/ipc.md 5.4).

Each membership change produces a `NodeListChange` and then a `QuorumChange`, once the nodes have
synchronised. A loss of quorum is delivered at once. A change of votes produces an event only if the node
gains or loses quorum.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from typing import ClassVar

from aisexec.services.base.calls import request_table
from aisexec.services.base.service import Client, Context, Request, Service
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.quorum import (
    CALLS,
    GETQUORATE_RESPONSE,
    GETTYPE_RESPONSE,
    MODEL_GETTYPE_REQUEST,
    SERVICE_NAME,
    TRACKSTART_REQUEST,
    GettypeResponse,
    QuorumModel,
    QuorumRequest,
    QuorumResponse,
    QuorumType,
    Track,
    pack_notification,
    pack_v1_nodelist,
    pack_v1_quorum,
)
from aisexec_ipc.structure import NamedTuple

LINE_WIDTH = 63
"""Width at which lists of node ids wrap in the log. It matches corosync, because scripts parse these lines.
"""

_QUORATE_ANSWERS = [
    GETQUORATE_RESPONSE.struct.pack(QuorumResponse.GETQUORATE, GETQUORATE_RESPONSE.size, CsError.OK, quorate)
    for quorate in (False, True)
]


class MemberVotes(NamedTuple):
    """How the members differ. Each counts the vote of its own quorum device, so only some may have quorum."""

    without_device: frozenset[int] = frozenset()
    """The members for which a configured quorum device does not vote."""
    without_quorum: frozenset[int] = frozenset()
    """Those of them that lack quorum for that reason, although this node has it."""


class Quorum(Service):
    """Reports membership and quorum to clients. Without a quorum provider, a node is always quorate."""

    id: ClassVar[int] = 3
    name: ClassVar[str] = "corosync cluster quorum service v0.1"
    subsystem: ClassVar[str] = "QUORUM"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context, *, provider: bool) -> None:
        super().__init__(context)
        self._type = QuorumType.SET if provider else QuorumType.FREE
        self.quorate = not provider
        self.members: tuple[int, ...] = ()
        """The members that the quorum provider last reported."""
        self.forecast: Callable[[Set[int]], bool] = lambda survivors: True
        """Predicts whether these members alone would have quorum. The quorum provider sets it."""
        self.member_votes: Callable[[], MemberVotes] = MemberVotes
        """Returns how the members' counts differ. The quorum provider sets it."""
        self._ring_id = RingId(0, 0)
        self._old_members: tuple[int, ...] = ()
        self._sync_members: tuple[int, ...] = ()
        self._sync_ring_id = RingId(0, 0)
        self._joined: list[int] = []
        self._left: list[int] = []
        self._is_nodelist_due = False
        """True from the start of a ring until its node list has been sent."""
        self._models: dict[int, QuorumModel] = {}
        """The API model of each client that has selected one."""
        self._tracking: list[int] = []
        """The ids of tracking clients, most recent first."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context, provider=context.options.votequorum)

    def requests(self) -> Mapping[int, Request]:
        handlers: dict[int, Callable[[Client, bytes], None]] = {
            QuorumRequest.GETQUORATE: self._getquorate,
            QuorumRequest.TRACKSTART: self._trackstart,
            QuorumRequest.TRACKSTOP: self._trackstop,
            QuorumRequest.GETTYPE: self._gettype,
            QuorumRequest.MODEL_GETTYPE: self._model_gettype,
        }
        return request_table(handlers, CALLS)

    def on_disconnected(self, client: Client) -> None:
        """Forget the client's model and stop its tracking."""
        self._models.pop(client.id, None)
        if client.id in self._tracking:
            self._tracking.remove(client.id)

    # Synchronisation.

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Work out which nodes joined and left. A member that is not in `trans` has done both."""
        old = self._old_members
        self._left = [n for n in old if n not in trans or n not in members]
        self._joined = [n for n in members if n not in old or n in self._left]
        self._sync_members = tuple(members)
        self._sync_ring_id = ring_id
        self._is_nodelist_due = True
        self._log_view("Sync members", members)
        if self._joined:
            self._log_view("Sync joined", self._joined)
        if self._left:
            self._log_view("Sync left", self._left)

    def sync_activate(self) -> None:
        """Adopt the new membership and send the node list to tracking clients of model V1."""
        self._adopt_ring()

    def _adopt_ring(self) -> None:
        if not self._is_nodelist_due:
            return
        self._is_nodelist_due = False
        self._old_members = self._sync_members
        event = self._nodelist(self._joined, self._left)
        self.context.event_to_all([c for c in self._tracking if self._model(c) is QuorumModel.V1], event)

    def set_quorum(self, members: Sequence[int], quorate: bool, ring_id: RingId) -> None:
        """Apply the quorum provider's decision and notify services and tracking clients.

        The provider may decide before this service is synchronised, and may then repeat its decision.
        """
        if (tuple(members), quorate, ring_id) == (self.members, self.quorate, self._ring_id):
            return
        if ring_id == self._sync_ring_id:
            self._adopt_ring()  # a ring's node list precedes its quorum event
        if quorate and not self.quorate:
            self._log("This node is within the primary component and will provide service.")
        elif self.quorate and not quorate:
            self._log("This node is within the non-primary component and will NOT provide any services.")
        self.quorate = quorate
        self.context.decide_quorum(quorate)
        self.members = tuple(members)
        self._ring_id = ring_id
        self._log_view("Members", members)
        verdicts = {model: self._verdict(model) for model in QuorumModel}
        for client in self._tracking:
            self.context.event(client, verdicts[self._model(client)])

    # Requests.

    def _getquorate(self, client: Client, message: bytes) -> None:
        self.context.respond(client.id, _QUORATE_ANSWERS[self.quorate])

    def _trackstart(self, client: Client, message: bytes) -> None:
        """Start tracking. As in corosync, the current state is sent first, even if the call then fails."""
        flags = TRACKSTART_REQUEST.unpack(message).track_flags
        if flags & (Track.CURRENT | Track.CHANGES):
            if self._model(client.id) is QuorumModel.V1:
                self.context.event(client.id, self._nodelist((), ()))
            self.context.event(client.id, self._verdict(self._model(client.id)))
        error = CsError.OK
        if client.id in self._tracking:
            error = CsError.EXIST
        elif flags & (Track.CHANGES | Track.CHANGES_ONLY):
            self._tracking.insert(0, client.id)
        self._answer(client, QuorumResponse.TRACKSTART, error)

    def _trackstop(self, client: Client, message: bytes) -> None:
        """Stop tracking. The call succeeds even if the client was not tracking."""
        if client.id in self._tracking:
            self._tracking.remove(client.id)
        self._answer(client, QuorumResponse.TRACKSTOP, CsError.OK)

    def _gettype(self, client: Client, message: bytes) -> None:
        self._answer_type(client, QuorumResponse.GETTYPE, CsError.OK)

    def _model_gettype(self, client: Client, message: bytes) -> None:
        model = MODEL_GETTYPE_REQUEST.unpack(message).model
        error = CsError.OK
        if model in (QuorumModel.V0, QuorumModel.V1):
            self._models[client.id] = QuorumModel(model)
        else:
            self.context.log(LOG_ERR, f"quorum_model_type request for unsupported model {model}")
            error = CsError.INVALID_PARAM
        self._answer_type(client, QuorumResponse.MODEL_GETTYPE, error)

    def _answer_type(self, client: Client, response: QuorumResponse, error: CsError) -> None:
        answer = GettypeResponse(response, GETTYPE_RESPONSE.size, error, self._type)
        self.context.respond(client.id, GETTYPE_RESPONSE.pack(answer))

    def _answer(self, client: Client, response: QuorumResponse, error: CsError) -> None:
        answer = ResponseHeader(response, RESPONSE_HEADER.size, error)
        self.context.respond(client.id, RESPONSE_HEADER.pack(answer))

    # Events.

    def _model(self, client: int) -> QuorumModel:
        return self._models.get(client, QuorumModel.V0)

    def _verdict(self, model: QuorumModel) -> bytes:
        if model is QuorumModel.V0:
            return pack_notification(self.quorate, self._ring_id.seq, self.members)
        return pack_v1_quorum(self.quorate, self._ring_id.rep, self._ring_id.seq, self.members)

    def _nodelist(self, joined: Sequence[int], left: Sequence[int]) -> bytes:
        ring_id = self._sync_ring_id
        return pack_v1_nodelist(ring_id.rep, ring_id.seq, self._sync_members, joined, left)

    # The log.

    def _log(self, text: str) -> None:
        self.context.log(LOG_NOTICE, text)

    def _log_view(self, what: str, nodes: Sequence[int]) -> None:
        rest = [f" {node}" for node in nodes]
        while True:
            line = ""
            while rest and len(line) + len(rest[0]) <= LINE_WIDTH:
                line += rest.pop(0)
            self._log(f"{what}[{len(nodes)}]:{line}" + ("\\" if rest else ""))
            if not rest:
                return
