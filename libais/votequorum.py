"""The votequorum service: current, expected and required votes, and quorum devices (votequorum_overview(3)).

The names are those of the C library without the prefix: votequorum_getinfo is `Handle.getinfo`.  Errors are
raised as exceptions from `libais.errors`, one class per cs_error_t.

    with votequorum.Handle() as handle:
        info = handle.getinfo()
        print(f"{info.total_votes} of {info.expected_votes} votes, {info.quorum} needed")

The service exists only if quorum.provider is corosync_votequorum; otherwise connecting raises LibraryError.
For threads, greenlets, asyncio and fork, see `libais.cpg`.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.votequorum import (
    EXPECTEDVOTES_EVENT,
    EXTRA_INFO_MAX,
    GET_EXTRA_INFO_REQUEST,
    GETINFO_REQUEST,
    GETINFO_RESPONSE,
    QDEVICE_MASTER_WINS_REQUEST,
    QDEVICE_NAME_REQUEST,
    QDEVICE_NAME_SIZE,
    QDEVICE_NODEID,
    QDEVICE_POLL_REQUEST,
    QDEVICE_UPDATE_REQUEST,
    SERVICE_NAME,
    SETEXPECTED_REQUEST,
    SETVOTES_REQUEST,
    TRACKSTART_REQUEST,
    GetExtraInfoRequest,
    GetinfoRequest,
    InfoFlag,
    NodeState,
    QdeviceMasterWinsRequest,
    QdeviceNameRequest,
    QdevicePollRequest,
    QdeviceUpdateRequest,
    SetexpectedRequest,
    SetvotesRequest,
    TrackstartRequest,
    VotequorumEvent,
    VotequorumRequest,
    pack_set_extra_info,
    qdevice_name,
    unpack_extra_info,
    unpack_extra_info_event,
    unpack_nodelist,
    unpack_quorum,
)
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.waiting import Waiter
from libais._common.buffers import as_bytes
from libais._common.handle import ContextHandle
from libais._common.types import Dispatch, RingId
from libais.errors import InvalidParamError, LibraryError

__all__ = [
    "QDEVICE_NODEID",
    "Dispatch",
    "Event",
    "ExpectedVotesChange",
    "ExtraInfoChange",
    "Handle",
    "Info",
    "InfoFlag",
    "Node",
    "NodeListChange",
    "NodeState",
    "QuorumChange",
    "RingId",
    "Track",
]

Name = str | bytes


class Info(NamedTuple):
    """The vote information of a node (struct votequorum_info).

    votes, expected_votes: the node's own values.
    highest_expected: the highest expected votes of any member.
    total_votes: the votes of all members, plus the quorum device's if it is voting.
    quorum: the number of votes needed.
    `total_votes`, `quorum`, `flags` and `qdevice_*` are the local node's view.
    """

    nodeid: int
    state: NodeState
    votes: int
    expected_votes: int
    highest_expected: int
    total_votes: int
    quorum: int
    flags: InfoFlag
    qdevice_votes: int
    qdevice_name: str


class Node(NamedTuple):
    """A node in a `QuorumChange`.  Node id 0 is the quorum device, whose state is UNKNOWN."""

    nodeid: int
    state: NodeState


class QuorumChange(NamedTuple):
    """An event that reports whether this node's partition is quorate, and the state of every known node.

    It is sent when a membership change is complete, when quorum changes, and when a quorum device registers,
    unregisters or votes.  `nodes` is not sorted.  `context` is the number that was passed to `trackstart`.
    """

    context: int
    quorate: bool
    nodes: tuple[Node, ...]


class ExpectedVotesChange(NamedTuple):
    """An event that reports new expected votes, set by an administrator or by a joining node."""

    context: int
    expected_votes: int


class NodeListChange(NamedTuple):
    """An event that reports a new ring and its members.  A `QuorumChange` reports the effect on quorum."""

    context: int
    ring_id: RingId
    members: tuple[int, ...]


class ExtraInfoChange(NamedTuple):
    """An event that reports the data published by a node's quorum device.  Empty `info` means removed."""

    context: int
    nodeid: int
    info: bytes


Event = QuorumChange | ExpectedVotesChange | NodeListChange | ExtraInfoChange
QuorumCallback = Callable[["Handle", QuorumChange], object]
ExpectedVotesCallback = Callable[["Handle", ExpectedVotesChange], object]
NodeListCallback = Callable[["Handle", NodeListChange], object]
ExtraInfoCallback = Callable[["Handle", ExtraInfoChange], object]


class Handle(ContextHandle[Event]):
    """A connection to the votequorum service (votequorum_initialize(3)).

    quorum, expected_votes, nodelist, extra_info: called by `dispatch` with the handle and a `QuorumChange`,
    `ExpectedVotesChange`, `NodeListChange` or `ExtraInfoChange`.  `dispatch` drops an event that has no
    callback.  `events` and `aevents` need no callbacks.
    context, retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, TryAgainError if it is not ready, and AccessError if the
    user may not connect.  It also raises LibraryError if votequorum is not the quorum provider.
    """

    _prefix = "votequorum"

    def __init__(
        self,
        quorum: QuorumCallback | None = None,
        expected_votes: ExpectedVotesCallback | None = None,
        nodelist: NodeListCallback | None = None,
        *,
        extra_info: ExtraInfoCallback | None = None,
        context: object = None,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self.quorum = quorum
        self.expected_votes = expected_votes
        self.nodelist = nodelist
        self.extra_info = extra_info
        self.context = context

    # --- votes ---------------------------------------------------------------------------------

    def getinfo(self, nodeid: int = 0) -> Info:
        """Return the vote information of a node; 0 means the local node (votequorum_getinfo(3)).

        Raises NotExistError for a node that has never been a member.
        """
        what = "votequorum_getinfo"
        request = GetinfoRequest(VotequorumRequest.GETINFO, GETINFO_REQUEST.size, _u32(what, nodeid))
        answer = self._unpack(what, GETINFO_RESPONSE, self._request(what, GETINFO_REQUEST.pack(request)))
        return Info(
            answer.nodeid,
            _state(answer.state),
            answer.votes,
            answer.expected_votes,
            answer.highest_expected,
            answer.total_votes,
            answer.quorum,
            InfoFlag(answer.flags),
            answer.qdevice_votes,
            qdevice_name(answer.qdevice_name).decode("utf-8", "surrogateescape"),
        )

    def setexpected(self, expected_votes: int) -> None:
        """Set the cluster's expected votes until it restarts (votequorum_setexpected(3)).

        Raises InvalidParamError if the number is below the current votes, or if quorum would be lost.
        """
        what = "votequorum_setexpected"
        request = SetexpectedRequest(
            VotequorumRequest.SETEXPECTED, SETEXPECTED_REQUEST.size, _u32(what, expected_votes)
        )
        self._request(what, SETEXPECTED_REQUEST.pack(request))

    def setvotes(self, nodeid: int, votes: int) -> None:
        """Set a node's votes until it restarts; node 0 is the quorum device (votequorum_setvotes(3)).

        Raises InvalidParamError if quorum would be lost, and NameNotFoundError for an unknown node.
        """
        what = "votequorum_setvotes"
        request = SetvotesRequest(
            VotequorumRequest.SETVOTES, SETVOTES_REQUEST.size, _u32(what, votes), _u32(what, nodeid)
        )
        self._request(what, SETVOTES_REQUEST.pack(request))

    # --- tracking ------------------------------------------------------------------------------

    def trackstart(self, flags: Track = Track.CURRENT | Track.CHANGES, context: int = 0) -> None:
        """Subscribe to votequorum events (votequorum_trackstart(3)).

        flags: CURRENT sends the current state once.  CHANGES sends it and all later changes.  CHANGES_ONLY
        sends only the changes.
        context: a 64-bit number that is returned in every event.
        Raises ExistError if changes are already being tracked; the current state is still sent.
        """
        if not 0 <= context < 1 << 64:
            raise InvalidParamError(f"votequorum_trackstart: context {context} does not fit in 64 bits")
        request = TrackstartRequest(
            VotequorumRequest.TRACKSTART, TRACKSTART_REQUEST.size, context, flags
        )
        self._request("votequorum_trackstart", TRACKSTART_REQUEST.pack(request))

    def trackstop(self) -> None:
        """Stop receiving events (votequorum_trackstop(3)). Raises NotExistError if nothing is tracked."""
        request = RequestHeader(VotequorumRequest.TRACKSTOP, REQUEST_HEADER.size)
        self._request("votequorum_trackstop", REQUEST_HEADER.pack(request))

    # --- quorum device -------------------------------------------------------------------------

    def qdevice_register(self, name: Name) -> None:
        """Register a quorum device, which has no vote until it polls (votequorum_qdevice_register(3)).

        `name` has 1 to 254 bytes; registering the same name again succeeds.  The call returns when all nodes
        know of the device.
        Raises AccessError if the configuration allows no device, ExistError if another device is registered,
        and TryAgainError while a registration is in progress.
        """
        self._named("votequorum_qdevice_register", VotequorumRequest.QDEVICE_REGISTER, name)

    def qdevice_unregister(self, name: Name) -> None:
        """Unregister the quorum device (votequorum_qdevice_unregister(3)).

        Raises NotExistError if no device is registered, and InvalidParamError if `name` does not match.
        """
        self._named("votequorum_qdevice_unregister", VotequorumRequest.QDEVICE_UNREGISTER, name)

    def qdevice_update(self, oldname: Name, newname: Name) -> None:
        """Rename the registered quorum device (votequorum_qdevice_update(3)).

        Raises NotExistError if no device is registered, and InvalidParamError if `oldname` does not match.
        """
        what = "votequorum_qdevice_update"
        request = QdeviceUpdateRequest(
            VotequorumRequest.QDEVICE_UPDATE,
            QDEVICE_UPDATE_REQUEST.size,
            _name(what, oldname),
            _name(what, newname),
        )
        self._request(what, QDEVICE_UPDATE_REQUEST.pack(request))

    def qdevice_poll(self, name: Name, cast_vote: bool, ring_id: RingId) -> None:
        """Report that the quorum device is alive, and whether it votes (votequorum_qdevice_poll(3)).

        Call this more often than every quorum.device.timeout milliseconds (sync_timeout during a membership
        change).  Pass the `ring_id` of the latest `NodeListChange`.
        Raises MessageError for an outdated ring id, InvalidParamError if `name` does not match, NotExistError
        if no device is registered, and AccessError if none is allowed.
        """
        what = "votequorum_qdevice_poll"
        request = QdevicePollRequest(
            VotequorumRequest.QDEVICE_POLL,
            QDEVICE_POLL_REQUEST.size,
            _name(what, name),
            bool(cast_vote),
            _u32(what, ring_id.nodeid),
            ring_id.seq,
        )
        self._request(what, QDEVICE_POLL_REQUEST.pack(request))

    def qdevice_master_wins(self, name: Name, allow: bool) -> None:
        """Allow a partition to be quorate by the device's vote alone (votequorum_qdevice_master_wins(3)).

        Raises the errors of `qdevice_poll`, except MessageError.
        """
        what = "votequorum_qdevice_master_wins"
        request = QdeviceMasterWinsRequest(
            VotequorumRequest.QDEVICE_MASTER_WINS,
            QDEVICE_MASTER_WINS_REQUEST.size,
            _name(what, name),
            bool(allow),
        )
        self._request(what, QDEVICE_MASTER_WINS_REQUEST.pack(request))

    def qdevice_extra_info(self, nodeid: int) -> bytes:
        """Return the data published by a node's quorum device, or b"" if there is none.

        This is votequorum_get_qdevice_extra_info of corosync's main branch.  After this call or
        `set_qdevice_extra_info`, aisexec sends the handle `ExtraInfoChange` events.
        Raises NotExistError for an unknown node, AccessError if the configuration allows no device, and
        InvalidParamError if the daemon does not support the call.
        """
        what = "votequorum_get_qdevice_extra_info"
        request = GetExtraInfoRequest(
            VotequorumRequest.QDEVICE_GET_EXTRA_INFO, GET_EXTRA_INFO_REQUEST.size, _u32(what, nodeid)
        )
        answer = self._request(what, GET_EXTRA_INFO_REQUEST.pack(request))
        try:
            return unpack_extra_info(answer)
        except ShortBufferError as error:
            raise LibraryError(f"{what}: the daemon's response is too short: {error}") from None

    def set_qdevice_extra_info(self, info: bytes) -> None:
        """Publish up to 4096 bytes to all nodes until the device unregisters.  Empty `info` removes the data.

        This is votequorum_set_qdevice_extra_info.  Raises NotExistError if no device is registered, and the
        errors of `qdevice_extra_info`.
        """
        what = "votequorum_set_qdevice_extra_info"
        info = bytes(as_bytes(info, what))
        if len(info) > EXTRA_INFO_MAX:
            raise InvalidParamError(f"{what}: {len(info)} bytes, at most {EXTRA_INFO_MAX}")
        self._request(what, pack_set_extra_info(info))

    def _named(self, what: str, identifier: VotequorumRequest, name: Name) -> None:
        request = QdeviceNameRequest(identifier, QDEVICE_NAME_REQUEST.size, _name(what, name))
        self._request(what, QDEVICE_NAME_REQUEST.pack(request))

    # --- events --------------------------------------------------------------------------------

    def _decode(self, message: bytes) -> Event:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == VotequorumEvent.QUORUM_NOTIFICATION:
            event, entries = unpack_quorum(message)
            nodes = tuple(Node(entry.nodeid, _state(entry.state)) for entry in entries)
            return QuorumChange(event.context, bool(event.quorate), nodes)
        if identifier == VotequorumEvent.EXPECTEDVOTES_NOTIFICATION:
            change = EXPECTEDVOTES_EVENT.unpack(message)
            return ExpectedVotesChange(change.context, change.expected_votes)
        if identifier == VotequorumEvent.NODELIST_NOTIFICATION:
            head, members = unpack_nodelist(message)
            return NodeListChange(head.context, RingId(head.ring_nodeid, head.ring_seq), members)
        if identifier == VotequorumEvent.EXTRA_INFO_NOTIFICATION:
            event_head, info = unpack_extra_info_event(message)
            return ExtraInfoChange(event_head.context, event_head.nodeid, info)
        raise LibraryError(f"the daemon sent an event of unknown type {identifier}")

    def _call_back(self, event: Event) -> None:
        if isinstance(event, QuorumChange):
            if self.quorum is not None:
                self.quorum(self, event)
        elif isinstance(event, ExpectedVotesChange):
            if self.expected_votes is not None:
                self.expected_votes(self, event)
        elif isinstance(event, ExtraInfoChange):
            if self.extra_info is not None:
                self.extra_info(self, event)
        elif self.nodelist is not None:
            self.nodelist(self, event)


def _state(value: int) -> NodeState:
    try:
        return NodeState(value)
    except ValueError:
        return NodeState.UNKNOWN


def _u32(what: str, value: int) -> int:
    if not 0 <= value < 1 << 32:
        raise InvalidParamError(f"{what}: {value} is not between 0 and {(1 << 32) - 1}")
    return value


def _name(what: str, name: Name) -> bytes:
    encoded = name if isinstance(name, bytes) else name.encode("utf-8", "surrogateescape")
    if not 0 < len(encoded) < QDEVICE_NAME_SIZE or b"\0" in encoded:
        raise InvalidParamError(
            f"{what}: the device's name {name!r} must have 1 to {QDEVICE_NAME_SIZE - 1} bytes and no NUL"
        )
    return encoded
