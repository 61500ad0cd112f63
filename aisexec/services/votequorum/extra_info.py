"""Extra information: some bytes that a node's quorum device keeps with its votes, and all nodes know.

Programs learn of changes by an event that libraries before corosync's main branch take for an error: so it
goes to those only that have asked for such information, or set it.  docs/protocol/ipc.md 5.5, totem.md 13.5.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from aisexec.services.base import AnomalyError, Client, Context, Request
from aisexec.services.calls import request_table
from aisexec.services.messages import VOTE_EXTRA_INFO
from aisexec.services.votequorum.clients import Audience
from aisexec.services.votequorum.state import Ballot, Flag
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
    """How it reaches the other nodes."""

    def has_room(self, count: int) -> bool: ...
    def send_extra_info(self) -> None: ...


class ExtraInfo:
    """Requests and messages about it; the bytes are in `Voter.extra_info`."""

    def __init__(
        self,
        context: Context,
        ballot: Ballot,
        audience: Audience,
        messages: Messages,
        device_can_operate: Callable[[], bool],
    ) -> None:
        self._context = context
        self._ballot = ballot
        self._audience = audience
        self._messages = messages
        self._device_can_operate = device_can_operate

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        handlers: dict[int, Callable[[Client, bytes], None]] = {
            VotequorumRequest.QDEVICE_SET_EXTRA_INFO: self._set,
            VotequorumRequest.QDEVICE_GET_EXTRA_INFO: self._get,
        }
        return request_table(handlers, CALLS)

    def received(self, sender: int, message: bytes) -> None:
        """A node's device has others from now on, or none."""
        node = self._ballot.roll.get(sender)
        size = VOTE_EXTRA_INFO.unpack(message).info_size
        if node is None or size > min(EXTRA_INFO_MAX, len(message) - VOTE_EXTRA_INFO.size):
            raise AnomalyError(f"{size} bytes of extra information in a message of {len(message)}")
        node.set_extra_info(message[VOTE_EXTRA_INFO.size :][:size])
        self._audience.tell_extra_info(node)

    def _set(self, client: Client, message: bytes) -> None:
        self._audience.understands_extra_info(client.id)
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
        self._audience.understands_extra_info(client.id)
        node = self._ballot.roll.get(GET_EXTRA_INFO_REQUEST.unpack(message).nodeid)
        error, info = CsError.OK, b""
        if not self._device_can_operate():
            error = CsError.ACCESS
        elif node is None:
            error = CsError.NOT_EXIST
        else:
            info = node.known_extra_info
        self._context.respond(client.id, pack_extra_info(error, info))
