"""Read-only requests about queues, groups and messages, answered from the local replica."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, repeat
from typing import Final, TypeVar

from aisexec.services.base.listings import LISTINGS_MAX, Listings, Page
from aisexec.services.base.service import Context
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.items import MSG_STORED, content_of
from aisexec.services.data.msg.limits import MSG_BROWSED_BYTES_MAX, MSG_BROWSED_MAX, MSG_LISTED_MAX
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import listing_number, pack_response
from aisexec_ipc.layouts.msg import (
    MSG_BROWSE_REQUEST,
    MSG_BROWSED,
    MSG_LIST_REQUEST,
    MSG_LIST_RESPONSE,
    MSG_LISTED,
    MSG_MEMBER,
    MSG_STATUS_RESPONSE,
    MsgListed,
    MsgListResponse,
    MsgMember,
    MsgRequest,
    MsgStatusResponse,
)
from aisexec_ipc.layouts.sa import pack_name

T = TypeVar("T")

_RUN_MESSAGES: Final = 64
"""The messages that a listing takes from a queue at a time, and keeps until its client has read them."""


class Queries:
    """Builds and sends the responses to status, list and browse requests."""

    def __init__(self, context: Context, table: Table, waiting: Callable[[Queue], int]) -> None:
        """Create the handlers. `waiting` returns how many local calls are waiting to read from a queue."""
        self._context = context
        self._table = table
        self._waiting = waiting
        self._listings: defaultdict[int, Listings] = defaultdict(Listings)

    def status(self, client: int, queue: Queue) -> None:
        answer = MsgStatusResponse(
            id=MsgRequest.STATUS_GET,
            size=MSG_STATUS_RESPONSE.size,
            error=CsError.OK,
            retention_time=queue.retention,
            close_time=_close_time(queue),
            usage=queue.usage,
            creation_flags=queue.flags,
        )
        self._context.respond(client, MSG_STATUS_RESPONSE.pack(answer))

    def forget(self, client: int) -> None:
        """End the listings of a client that has disconnected."""
        self._listings.pop(client, None)

    def list_entries(self, client: int, message: bytes) -> None:
        """Send a client the next page of the list of queues, or of group members."""
        request = MSG_LIST_REQUEST.unpack(message)
        page = Page(listing_number(message, MSG_LIST_REQUEST.size), request.id, request.skip, MSG_LISTED_MAX)
        if request.id == MsgRequest.LIST:
            self._send_page(client, MsgRequest.LIST, page, self._queues, self._listed)
        else:
            self._send_page(client, MsgRequest.LIST_GROUPS, page, self._members, MSG_MEMBER.pack)

    def _queues(self) -> Iterator[Queue]:
        for name in list(self._table.names):
            if (queue := self._table.names.get(name)) is not None:
                yield queue

    def _members(self) -> Iterator[MsgMember]:
        for name in list(self._table.groups):
            if (group := self._table.groups.get(name)) is not None:
                for member in [queue.name for queue in group.queues] or [b""]:
                    yield MsgMember(group.policy, pack_name(name), pack_name(member))

    def browse(self, client: int, queue: Queue, message: bytes) -> None:
        """Send a client the next page of a queue's messages without removing them."""
        request, name = MSG_BROWSE_REQUEST.unpack(message), queue.name
        listing = listing_number(message, MSG_BROWSE_REQUEST.size)
        self._send_page(
            client,
            MsgRequest.BROWSE,
            Page(listing, name, request.skip, MSG_BROWSED_MAX, MSG_BROWSED_BYTES_MAX),
            lambda: chain.from_iterable(self._runs(name)),
            lambda entry: _browsed(*entry, request.data_bytes),
        )

    def _runs(self, name: bytes) -> Iterator[Iterable[tuple[bytes, int]]]:
        """Yield short runs of a queue's messages, each with its priority, until all have been yielded.

        A message only ever moves to a later position, or to the end of another area. So the place in each
        area is kept, and each run is the most urgent one that is left.
        """
        places: dict[int, tuple[MessageList, int]] = {}
        while (queue := self._table.names.get(name)) is not None:
            for priority, area in enumerate(queue.areas):
                messages, position = places.get(priority, (None, 0))
                # A merge makes a new list, whose positions are unrelated.
                start = max(position - area.first, 0) if messages is area.messages else 0
                if run := area.messages.between(start, start + _RUN_MESSAGES):
                    places[priority] = area.messages, area.first + start + len(run)
                    yield zip(run, repeat(priority))
                    break
            else:
                return

    def _send_page(
        self,
        client: int,
        request: MsgRequest,
        page: Page,
        entries: Callable[[], Iterator[T]],
        pack: Callable[[T], bytes],
    ) -> None:
        if page.listing > LISTINGS_MAX:
            self._context.respond(client, pack_response(request, CsError.NO_RESOURCES))
        else:
            self._respond(client, request, self._listings[client].read(page, entries, pack))

    def _respond(self, client: int, request: MsgRequest, items: list[bytes]) -> None:
        size = MSG_LIST_RESPONSE.size + sum(map(len, items))
        head = MsgListResponse(request, size, CsError.OK, len(items))
        self._context.respond(client, MSG_LIST_RESPONSE.pack(head) + b"".join(items))

    def _listed(self, queue: Queue) -> bytes:
        opener = queue.opener
        listed = MsgListed(
            retention_time=queue.retention,
            close_time=_close_time(queue),
            oldest=oldest(queue),
            usage=queue.usage,
            creation_flags=queue.flags,
            nodeid=0 if opener is None else opener.key.nodeid,
            pid=0 if opener is None else opener.pid,
            waiting=self._waiting(queue),
            name=pack_name(queue.name),
        )
        return MSG_LISTED.pack(listed)


def oldest(queue: Queue) -> int:
    """Return the send time of a queue's oldest message, or 0 if there is none or its content is missing.

    Delayed jobs do not count, because they are no sign of slow workers.
    """
    areas = queue.areas[:DELAYED] if queue.is_work_queue else queue.areas
    firsts = [content_of(area.messages[0]) for area in areas if area.messages]
    return min((MSG_STORED.unpack(stored).sent for stored in firsts if stored), default=0)


def _close_time(queue: Queue) -> int:
    return 0 if queue.opener is not None else queue.close_time


def _browsed(item: bytes, priority: int, limit: int) -> bytes:
    """Encode a message for BROWSE with at most `limit` bytes of data. Missing contents appear as zeros."""
    stored = content_of(item) or bytes(MSG_STORED.size)
    # Named tuples would multiply the time, and a queue can have millions of messages.
    fields = MSG_STORED.struct.unpack_from(stored)
    sender_id, sent, serial, nodeid, kind, version, size, sender_size, _priority, _copies = fields
    data_at = MSG_STORED.size + sender_size
    data = stored[data_at : data_at + limit]
    message = kind, version, size, sender_size, priority  # the stored priority differs for a delayed job
    head = MSG_BROWSED.struct.pack(sender_id, sent, serial, nodeid, len(data), *message)
    return head + stored[MSG_STORED.size : data_at] + data
