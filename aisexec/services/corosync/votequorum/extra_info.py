"""Extra information: a few bytes that a quorum device attaches to its node's votes, replicated to all nodes.

Libraries older than corosync's main branch treat the change event as an error, so it goes only to clients
that have read or set extra information. See docs/protocol/ipc.md 5.5 and totem.md 13.5.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from aisexec.services.base.calls import request_table
from aisexec.services.base.messages import VOTE_EXTRA_INFO
from aisexec.services.base.service import AnomalyError, Client, Context, Request
from aisexec.services.corosync.votequorum.clients import Trackers
from aisexec.services.corosync.votequorum.state import Ballot, Flag
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.votequorum import (
    CALLS,
    EXTRA_INFO_MAX,
    EXTRA_INFO_OFFSET,
    GET_EXTRA_INFO_REQUEST,
    SET_EXTRA_INFO_REQUEST,
    VotequorumRequest,
    VotequorumResponse,
    pack_extra_info,
)


class Messages(Protocol):
    """Multicasts this node's extra information."""

    def has_room(self, count: int) -> bool: ...
    def send_extra_info(self) -> None: ...


class ExtraInfo:
    """Handles the calls and messages for extra information, which is stored in `Voter.extra_info`."""

    def __init__(
        self,
        context: Context,
        ballot: Ballot,
        trackers: Trackers,
        messages: Messages,
        device_can_operate: Callable[[], bool],
    ) -> None:
        self._context = context
        self._ballot = ballot
        self._trackers = trackers
        self._messages = messages
        self._device_can_operate = device_can_operate

    def requests(self) -> Mapping[int, Request]:
        handlers: dict[int, Callable[[Client, bytes], None]] = {
            VotequorumRequest.QDEVICE_SET_EXTRA_INFO: self._set,
            VotequorumRequest.QDEVICE_GET_EXTRA_INFO: self._get,
        }
        return request_table(handlers, CALLS)

    def received(self, sender: int, message: bytes) -> None:
        """Store a node's new extra information, which may be empty, and notify trackers."""
        node = self._ballot.voters.get(sender)
        size = VOTE_EXTRA_INFO.unpack(message).info_size
        if node is None or size > min(EXTRA_INFO_MAX, len(message) - VOTE_EXTRA_INFO.size):
            raise AnomalyError(f"{size} bytes of extra information in a message of {len(message)}")
        node.set_extra_info(message[VOTE_EXTRA_INFO.size :][:size])
        self._trackers.notify_extra_info(node)

    def _set(self, client: Client, message: bytes) -> None:
        self._trackers.understands_extra_info(client.id)
        size, info = SET_EXTRA_INFO_REQUEST.unpack(message).info_size, message[EXTRA_INFO_OFFSET:]
        error = CsError.OK
        if not self._device_can_operate():
            error = CsError.ACCESS
        elif size > min(EXTRA_INFO_MAX, len(info)):
            error = CsError.INVALID_PARAM
        elif not self._ballot.us.flags & Flag.QDEVICE_REGISTERED:
            error = CsError.NOT_EXIST
        elif not self._messages.has_room(1):
            error = CsError.NO_RESOURCES
        else:
            self._ballot.us.set_extra_info(info[:size])
            self._messages.send_extra_info()
        self._context.respond(client.id, pack_response(VotequorumResponse.STATUS, error))

    def _get(self, client: Client, message: bytes) -> None:
        self._trackers.understands_extra_info(client.id)
        node = self._ballot.voters.get(GET_EXTRA_INFO_REQUEST.unpack(message).nodeid)
        error, info = CsError.OK, b""
        if not self._device_can_operate():
            error = CsError.ACCESS
        elif node is None:
            error = CsError.NOT_EXIST
        else:
            info = node.known_extra_info
        self._context.respond(client.id, pack_extra_info(error, info))
