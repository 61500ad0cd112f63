"""Handles the calls of votequorum clients and notifies them of changes (docs/protocol/ipc.md 5.5)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from aisexec.services.base.calls import request_table
from aisexec.services.base.service import Client, Context, Request
from aisexec.services.corosync.votequorum.counting import Counting
from aisexec.services.corosync.votequorum.state import VOTES_MAX, Ballot, Flag, Voter
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.votequorum import (
    CALLS,
    GETINFO_REQUEST,
    GETINFO_RESPONSE,
    SETEXPECTED_REQUEST,
    SETVOTES_REQUEST,
    TRACKSTART_REQUEST,
    GetinfoResponse,
    InfoFlag,
    NodeEntry,
    VotequorumRequest,
    VotequorumResponse,
    pack_expectedvotes,
    pack_extra_info_event,
    pack_nodelist,
    pack_quorum,
)
from aisexec_ipc.votes import TieBreaker

DEVICE_INFO = {
    Flag.QDEVICE_REGISTERED: InfoFlag.QDEVICE_REGISTERED,
    Flag.QDEVICE_ALIVE: InfoFlag.QDEVICE_ALIVE,
    Flag.QDEVICE_CAST_VOTE: InfoFlag.QDEVICE_CAST_VOTE,
    Flag.QDEVICE_MASTER_WINS: InfoFlag.QDEVICE_MASTER_WINS,
    Flag.QDEVICE_EXTRA_INFO: InfoFlag.QDEVICE_HAS_EXTRA_INFO,
}


class VoteChanges(Protocol):
    """Multicasts vote changes, which all nodes apply on delivery."""

    def send_expected_votes(self, votes: int) -> bool: ...
    def send_votes(self, nodeid: int, votes: int) -> bool: ...


class Trackers:
    """The clients that track votequorum, and the notifications sent to them."""

    def __init__(self, context: Context, ballot: Ballot, device_awaited: Callable[[], bool]) -> None:
        """`device_awaited` returns True while synchronisation waits for the quorum device, itself a tracker.
        """
        self._context = context
        self._ballot = ballot
        self._device_awaited = device_awaited
        self._contexts: dict[int, int] = {}
        """The context value that each tracker gets with its events, most recent tracker first."""
        self._understand_extra_info: set[int] = set()
        self._last_ring = ballot.ring_id
        self._last_quorum: object = None
        """What trackers were last told. Synchronisation must not repeat a loss that was announced early."""

    def __contains__(self, client: int) -> bool:
        return client in self._contexts

    def add(self, client: int, context: int) -> None:
        """Start notifying a client of changes."""
        self._contexts = {client: context, **self._contexts}

    def remove(self, client: int) -> None:
        """Stop notifying a client of changes."""
        self._contexts.pop(client, None)

    def disconnected(self, client: int) -> None:
        """Forget a disconnected client."""
        self.remove(client)
        self._understand_extra_info.discard(client)

    def understands_extra_info(self, client: int) -> None:
        """Record that a client's library supports the extra information event."""
        self._understand_extra_info.add(client)

    def notify_quorum(self) -> None:
        """Send the quorum state and the list of all nodes, dead ones included, to all trackers."""
        entries = self._nodes()
        news = self._ballot.ring_id, self._ballot.verdict, entries
        if news == self._last_quorum:
            return
        self._last_quorum = news
        for client, context in self._contexts.items():
            self._context.event(client, pack_quorum(self._ballot.verdict, context, entries))

    def notify_quorum_to(self, client: int, context: int) -> None:
        """Send the quorum state to one client, which need not be a tracker."""
        self._context.event(client, pack_quorum(self._ballot.verdict, context, self._nodes()))

    def _nodes(self) -> list[NodeEntry]:
        ballot = self._ballot
        nodes = list(ballot.voters)
        if ballot.us.flags & Flag.QDEVICE_REGISTERED:
            nodes.append(ballot.voters.device)
        return [NodeEntry(node.nodeid, node.state or 0) for node in nodes]

    def notify_members(self) -> None:
        """Send the ring's members to all trackers, once for each ring."""
        if self._ballot.ring_id == self._last_ring:
            return
        self._last_ring = self._ballot.ring_id
        for client, context in self._contexts.items():
            self.notify_members_to(client, context)

    def notify_members_to(self, client: int, context: int) -> None:
        """Send the ring's members to one client, which need not be a tracker."""
        ring_id = self._ballot.ring_id
        notify = self._context.event
        if self._device_awaited():
            notify = self._context.event_at_once
            self._context.pace_sync()
        notify(client, pack_nodelist(context, ring_id.rep, ring_id.seq, self._ballot.members))

    def notify_expected_votes(self) -> None:
        """Send this node's expected votes to all trackers."""
        for client, context in self._contexts.items():
            self._context.event(client, pack_expectedvotes(context, self._ballot.us.expected_votes))


    def notify_extra_info(self, node: Voter) -> None:
        """Send the extra information of one node's quorum device to all trackers."""
        for client, context in self._contexts.items():
            self._notify_extra_info_to(client, context, node)

    def notify_all_extra_info_to(self, client: int, context: int) -> None:
        """Send the extra information of every node that has some to one client."""
        for node in self._ballot.voters:
            if node.known_extra_info:
                self._notify_extra_info_to(client, context, node)

    def _notify_extra_info_to(self, client: int, context: int, node: Voter) -> None:
        if client in self._understand_extra_info:
            event = pack_extra_info_event(context, node.nodeid, node.known_extra_info)
            self._context.event(client, event)


class Clients:
    """Handlers for all votequorum calls except those of quorum devices."""

    def __init__(
        self,
        context: Context,
        ballot: Ballot,
        counting: Counting,
        trackers: Trackers,
        changes: VoteChanges,
        device_name: Callable[[], bytes],
    ) -> None:
        self._context = context
        self._ballot = ballot
        self._counting = counting
        self._trackers = trackers
        self._changes = changes
        self._device_name = device_name

    def requests(self) -> Mapping[int, Request]:
        handlers: dict[int, Callable[[Client, bytes], None]] = {
            VotequorumRequest.GETINFO: self._getinfo,
            VotequorumRequest.SETEXPECTED: self._setexpected,
            VotequorumRequest.SETVOTES: self._setvotes,
            VotequorumRequest.TRACKSTART: self._trackstart,
            VotequorumRequest.TRACKSTOP: self._trackstop,
        }
        return request_table(handlers, CALLS)

    # Queries.

    def _getinfo(self, client: Client, message: bytes) -> None:
        nodeid = GETINFO_REQUEST.unpack(message).nodeid or self._context.nodeid
        node = self._ballot.voters.get(nodeid)
        head = (VotequorumResponse.GETINFO, GETINFO_RESPONSE.size)
        if node is None:
            answer = GetinfoResponse(*head, CsError.NOT_EXIST, 0, 0, 0, 0, 0, 0, 0, 0, 0, b"")
        else:
            answer = self._info(node, head)
        self._context.respond(client.id, GETINFO_RESPONSE.pack(answer))

    def _info(self, node: Voter, head: tuple[int, int]) -> GetinfoResponse:
        ballot = self._ballot
        members, device = ballot.voters.members, ballot.voters.device
        total = sum(member.votes for member in members)
        if node.flags & Flag.QDEVICE_CAST_VOTE:
            total += device.votes
        return GetinfoResponse(
            *head,
            CsError.OK,
            nodeid=node.nodeid,
            state=node.state or 0,
            votes=node.votes,
            expected_votes=node.expected_votes,
            highest_expected=max((member.expected_votes for member in members), default=0),
            total_votes=min(total, VOTES_MAX),
            quorum=min(ballot.quorum, VOTES_MAX),
            flags=self._flags(node),
            qdevice_votes=device.votes,
            qdevice_name=self._device_name(),
        )

    def _flags(self, node: Voter) -> InfoFlag:
        ballot = self._ballot
        wanted = {
            InfoFlag.TWONODE: ballot.two_node,
            InfoFlag.QUORATE: ballot.verdict,
            InfoFlag.WAIT_FOR_ALL: ballot.wait_for_all,
            InfoFlag.LAST_MAN_STANDING: ballot.last_man_standing,
            InfoFlag.AUTO_TIE_BREAKER: ballot.tie_breaker is not TieBreaker.NONE,
            InfoFlag.ALLOW_DOWNSCALE: ballot.allow_downscale,
        }
        flags = InfoFlag(sum(flag for flag, isset in wanted.items() if isset))
        for own, reported in DEVICE_INFO.items():
            if node.flags & own:
                flags |= reported
        return flags

    # Changes.

    def _setexpected(self, client: Client, message: bytes) -> None:
        votes = SETEXPECTED_REQUEST.unpack(message).expected_votes
        quorum, total = self._counting.needed(allow_decrease=True, expected=votes, downscale=False)
        if votes < total or (self._ballot.quorate and quorum > total):
            self._answer(client, CsError.INVALID_PARAM)
            return
        sent = self._changes.send_expected_votes(votes)
        if sent:
            self._counting.expect(votes)
        self._answer(client, CsError.OK if sent else CsError.NO_RESOURCES)

    def _setvotes(self, client: Client, message: bytes) -> None:
        request = SETVOTES_REQUEST.unpack(message)
        node = self._ballot.voters.get(request.nodeid)
        if node is None:
            self._answer(client, CsError.NAME_NOT_FOUND)
            return
        before, node.votes = node.votes, request.votes
        quorum, total = self._counting.needed(allow_decrease=True)
        if not total // 2 <= quorum <= total:
            node.votes = before
            self._answer(client, CsError.INVALID_PARAM)
            return
        sent = self._changes.send_votes(request.nodeid, request.votes)
        if not sent:
            node.votes = before  # the other nodes will not see the change
        self._answer(client, CsError.OK if sent else CsError.NO_RESOURCES)

    # Tracks.

    def _trackstart(self, client: Client, message: bytes) -> None:
        """Start tracking. As in corosync, the current state is sent first, even if the call then fails."""
        request = TRACKSTART_REQUEST.unpack(message)
        if request.track_flags & (Track.CURRENT | Track.CHANGES):
            self._trackers.notify_members_to(client.id, request.context)
            self._trackers.notify_quorum_to(client.id, request.context)
            self._trackers.notify_all_extra_info_to(client.id, request.context)
        error = CsError.OK
        if client.id in self._trackers:
            error = CsError.EXIST
        elif request.track_flags & (Track.CHANGES | Track.CHANGES_ONLY):
            self._trackers.add(client.id, request.context)
        self._answer(client, error)

    def _trackstop(self, client: Client, message: bytes) -> None:
        error = CsError.OK if client.id in self._trackers else CsError.NOT_EXIST
        self._trackers.remove(client.id)
        self._answer(client, error)

    def _answer(self, client: Client, error: CsError) -> None:
        answer = ResponseHeader(VotequorumResponse.STATUS, RESPONSE_HEADER.size, error)
        self._context.respond(client.id, RESPONSE_HEADER.pack(answer))
