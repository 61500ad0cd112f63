"""The quorum service, which reports this partition's members and whether it is quorate (quorum_overview(3)).

The names are those of the C library without the prefix: quorum_trackstart is `Handle.trackstart`.  Errors are
raised as exceptions from `libais.errors`, one class per cs_error_t.

    with quorum.Handle() as handle:
        print("quorate" if handle.getquorate() else "not quorate")
        handle.trackstart()
        for event in handle.events():
            ...

For threads, greenlets, asyncio and fork, see `libais.cpg`.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import (
    GETQUORATE_RESPONSE,
    GETTYPE_RESPONSE,
    MODEL_GETTYPE_REQUEST,
    SERVICE_NAME,
    TRACKSTART_REQUEST,
    ModelGettypeRequest,
    QuorumEvent,
    QuorumModel,
    QuorumRequest,
    QuorumType,
    Track,
    TrackstartRequest,
    unpack_notification,
    unpack_v1_nodelist,
    unpack_v1_quorum,
)
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.waiting import Waiter
from libais._common.handle import ContextHandle
from libais._common.threads import threaded
from libais._common.types import Dispatch, RingId
from libais.errors import InvalidParamError, LibraryError
from libais.limits import SHORT_MESSAGE_SIZE

__all__ = [
    "Dispatch",
    "Event",
    "Handle",
    "NodeListChange",
    "QuorumChange",
    "QuorumModel",
    "QuorumType",
    "RingId",
    "Track",
]


class QuorumChange(NamedTuple):
    """An event that reports whether this node's partition is quorate, and the node ids in it.

    Model 0 does not report the ring's representative, so `ring_id.nodeid` is 0.
    """

    quorate: bool
    ring_id: RingId
    members: tuple[int, ...]


class NodeListChange(NamedTuple):
    """An event that reports the new members and the nodes that joined and left (model 1 only).

    A node that restarted before its failure was detected is in both `joined` and `left`.
    """

    ring_id: RingId
    members: tuple[int, ...]
    joined: tuple[int, ...]
    left: tuple[int, ...]


Event = QuorumChange | NodeListChange
QuorumCallback = Callable[["Handle", QuorumChange], object]
NodeListCallback = Callable[["Handle", NodeListChange], object]


class Handle(ContextHandle[Event]):
    """A connection to the quorum service (quorum_initialize(3), quorum_model_initialize(3)).

    notify, nodelist: called by `dispatch` with the handle and a `QuorumChange` or `NodeListChange`.
    `dispatch` drops an event that has no callback.  `events` and `aevents` need no callbacks.
    model: with V0, only `QuorumChange` events are sent, and they lack the ring's representative.
    context, retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    The attribute `quorum_type` is SET if a quorum provider is configured, and FREE if the node always counts
    as quorate.
    Raises LibraryError if the daemon is not running, TryAgainError if it is not ready, and AccessError if the
    user may not connect.  An unknown model raises InvalidParamError.
    """

    _prefix = "quorum"
    _message_size = SHORT_MESSAGE_SIZE

    def __init__(
        self,
        notify: QuorumCallback | None = None,
        nodelist: NodeListCallback | None = None,
        *,
        model: QuorumModel = QuorumModel.V1,
        context: object = None,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        try:
            self.model = QuorumModel(model)
        except ValueError:
            raise InvalidParamError(f"quorum_model_initialize: unknown model {model!r}") from None
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self.notify = notify
        self.nodelist = nodelist
        self.context = context
        try:
            self.quorum_type = self._negotiate_model()
        except BaseException:
            self.close()
            raise

    def _negotiate_model(self) -> QuorumType:
        if self.model == QuorumModel.V0:
            request = pack_request(QuorumRequest.GETTYPE)
        else:
            request = MODEL_GETTYPE_REQUEST.pack(
                ModelGettypeRequest(QuorumRequest.MODEL_GETTYPE, MODEL_GETTYPE_REQUEST.size, self.model)
            )
        what = "quorum_model_initialize"
        answer = self._unpack(what, GETTYPE_RESPONSE, self._request(what, request))
        try:
            return QuorumType(answer.quorum_type)
        except ValueError:
            raise LibraryError(f"{what}: unknown type of quorum {answer.quorum_type}") from None

    def getquorate(self) -> bool:
        """Return whether this node's partition is quorate (quorum_getquorate(3))."""
        what = "quorum_getquorate"
        answer = self._request(what, pack_request(QuorumRequest.GETQUORATE))
        return bool(self._unpack(what, GETQUORATE_RESPONSE, answer).quorate)

    def trackstart(self, flags: Track = Track.CURRENT | Track.CHANGES) -> None:
        """Subscribe to quorum events (quorum_trackstart(3)).

        flags: CURRENT sends the current state once.  CHANGES sends it and all later changes.  CHANGES_ONLY
        sends only the changes.  The events for the current state are pending when the call returns.
        Raises ExistError if changes are already being tracked; the current state is still sent.
        """
        request = TrackstartRequest(QuorumRequest.TRACKSTART, TRACKSTART_REQUEST.size, flags)
        self._request("quorum_trackstart", TRACKSTART_REQUEST.pack(request))

    def trackstop(self) -> None:
        """Stop receiving events (quorum_trackstop(3)).  This succeeds even if nothing is being tracked."""
        self._request("quorum_trackstop", pack_request(QuorumRequest.TRACKSTOP))

    agetquorate = threaded(getquorate)
    atrackstart = threaded(trackstart)
    atrackstop = threaded(trackstop)

    def _decode(self, message: bytes) -> Event:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == QuorumEvent.NOTIFICATION:
            event, members = unpack_notification(message)
            return QuorumChange(bool(event.quorate), RingId(0, event.ring_seq), members)
        if identifier == QuorumEvent.V1_QUORUM_NOTIFICATION:
            change, members = unpack_v1_quorum(message)
            ring_id = RingId(change.ring_nodeid, change.ring_seq)
            return QuorumChange(bool(change.quorate), ring_id, members)
        if identifier == QuorumEvent.V1_NODELIST_NOTIFICATION:
            head, members, joined, left = unpack_v1_nodelist(message)
            return NodeListChange(RingId(head.ring_nodeid, head.ring_seq), members, joined, left)
        raise LibraryError(f"the daemon sent an event of unknown type {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, QuorumChange):
            if self.notify is not None:
                self.notify(self, event)
        elif self.nodelist is not None:
            self.nodelist(self, event)
