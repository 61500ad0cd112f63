"""Read-only requests about queues, groups and messages, answered from the local replica."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain, islice, repeat

from aisexec.services.base.service import Context
from aisexec.services.data.msg.items import MSG_STORED, content_of
from aisexec.services.data.msg.limits import MSG_BROWSED_BYTES_MAX, MSG_BROWSED_MAX, MSG_LISTED_MAX
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import (
    MSG_BROWSED,
    MSG_LIST_RESPONSE,
    MSG_LISTED,
    MSG_MEMBER,
    MSG_STATUS_RESPONSE,
    MsgBrowsed,
    MsgBrowseRequest,
    MsgListed,
    MsgListResponse,
    MsgMember,
    MsgRequest,
    MsgStatusResponse,
)
from aisexec_ipc.layouts.sa import pack_name


class Queries:
    """Builds and sends the responses to status, list and browse requests."""

    def __init__(self, context: Context, table: Table, waiting: Callable[[Queue], int]) -> None:
        """Create the handlers. `waiting` returns how many local calls are waiting to read from a queue."""
        self._context = context
        self._table = table
        self._waiting = waiting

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

    def list_queues(self, client: int, skip: int) -> None:
        """Send a client one page of the list of queues, omitting the first `skip`."""
        queues = islice(self._table.names.values(), skip, skip + MSG_LISTED_MAX)
        self._respond(client, MsgRequest.LIST, [MSG_LISTED.pack(self._listed(queue)) for queue in queues])

    def list_groups(self, client: int, skip: int) -> None:
        """Send a client one page of the list of group members, omitting the first `skip`."""
        members = [
            MSG_MEMBER.pack(MsgMember(policy, pack_name(group), pack_name(queue)))
            for policy, group, queue in islice(self._members(), skip, skip + MSG_LISTED_MAX)
        ]
        self._respond(client, MsgRequest.LIST_GROUPS, members)

    def _members(self) -> Iterator[tuple[int, bytes, bytes]]:
        for name, group in self._table.groups.items():
            for member in [queue.name for queue in group.queues] or [b""]:
                yield group.policy, name, member

    def browse(self, client: int, queue: Queue, request: MsgBrowseRequest) -> None:
        """Send a client one page of a queue's messages without removing them."""
        shown: list[bytes] = []
        size = 0
        messages = chain.from_iterable(zip(repeat(at), area.messages) for at, area in enumerate(queue.areas))
        for priority, item in islice(messages, request.skip, request.skip + MSG_BROWSED_MAX):
            shown.append(_browsed(item, priority, request.data_bytes))
            size += len(shown[-1])
            if size >= MSG_BROWSED_BYTES_MAX:
                break
        self._respond(client, MsgRequest.BROWSE, shown)

    def _respond(self, client: int, request: MsgRequest, items: list[bytes]) -> None:
        size = MSG_LIST_RESPONSE.size + sum(map(len, items))
        head = MsgListResponse(request, size, CsError.OK, len(items))
        self._context.respond(client, MSG_LIST_RESPONSE.pack(head) + b"".join(items))

    def _listed(self, queue: Queue) -> MsgListed:
        opener = queue.opener
        return MsgListed(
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
    head = MSG_STORED.unpack(stored)
    data_at = MSG_STORED.size + head.message.sender_size
    data = stored[data_at : data_at + limit]
    message = head.message._replace(priority=priority)  # it differs for a delayed job
    shown = MsgBrowsed(head.sender_id, head.sent, head.serial, head.nodeid, len(data), message)
    return MSG_BROWSED.pack(shown) + stored[MSG_STORED.size : data_at] + data
