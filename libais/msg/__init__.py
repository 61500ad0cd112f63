"""The message service: cluster-wide message queues (SA Forum B.03.01).

    with msg.Handle() as messages:
        messages.send("orders", b"17 apples", priority=1)                 # on any node

        with messages.open("orders", create=True) as queue:               # the one reader
            for message in queue:
                message.reply(handle(message.data))                       # if sent with messages.ask()

A queue has one reader at a time.  Its messages are replicated on all nodes, so if the reader dies, the next
reader receives the remaining ones.  A message is lost if its reader dies after receiving it.
For several workers and at-least-once delivery, use `Handle.work_queue`.
Errors are raised as exceptions from `libais.errors`, one class per SaAisErrorT.

The blocking calls have an asyncio form with the prefix `a`, such as `asend` and `Queue.aget`.
For threads, greenlets and fork, see `libais.cpg`.  A thread that waits for a message blocks no other thread.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple, TypeVar

from aisexec_ipc._cleanup import contextmanager
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import (
    ANY_NUMBER,
    ANY_SIZE,
    DATA_MAX,
    MSG_BROWSE_REQUEST,
    MSG_GROUP_CHANGED_NOTICE,
    MSG_GROUP_CREATE_REQUEST,
    MSG_LIMIT_REQUEST,
    MSG_LIST_REQUEST,
    MSG_LIST_RESPONSE,
    MSG_LISTED,
    MSG_MEMBER,
    MSG_MEMBER_REQUEST,
    MSG_NAME_REQUEST,
    MSG_NUMBER_RESPONSE,
    MSG_OPEN_REQUEST,
    MSG_QUEUE_REQUEST,
    MSG_RECEIVED_NOTICE,
    MSG_RECEIVED_RESPONSE,
    MSG_REPLY_REQUEST,
    MSG_SEND_REQUEST,
    MSG_STATUS_RESPONSE,
    MSG_TRACK_REQUEST,
    MSG_TRACK_RESPONSE,
    PRIORITIES,
    SERVICE_NAME,
    MsgAttributes,
    MsgBrowsed,
    MsgBrowseRequest,
    MsgChange,
    MsgCreationFlag,
    MsgGroupCreateRequest,
    MsgLimit,
    MsgLimitRequest,
    MsgListRequest,
    MsgMemberRequest,
    MsgMessage,
    MsgNameRequest,
    MsgNotice,
    MsgOpenFlag,
    MsgOpenRequest,
    MsgPolicy,
    MsgQueueRequest,
    MsgReplyRequest,
    MsgRequest,
    MsgTrackRequest,
    unpack_browsed,
)
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_ipc.waiting import Waiter
from libais._common import set_public_module, timeouts
from libais._common.changes import change
from libais._common.finalizers import postponable_ending, postponable_write
from libais._common.listings import Listings
from libais._common.sa_types import NANOSECONDS, Name, decode, encode, packed_name, to_time
from libais._common.threads import threaded, threaded_list, threaded_open
from libais._common.types import Dispatch
from libais._common.waiting_calls import WaitingHandle
from libais.errors import (
    BadOperationError,
    BusyError,
    CsException,
    ExistError,
    LibraryError,
    NotExistError,
    TimedOutError,
)
from libais.msg._backoff import DEFAULT_BACKOFF, to_backoff
from libais.msg._job import Job
from libais.msg._queue import PAYLOAD_SIZE_OFFSETS, Queue, received, wait_for
from libais.msg._types import (
    AREA_BYTES,
    NORMAL,
    RETENTION,
    Area,
    CancelledError,
    Data,
    EmptyError,
    Group,
    GroupView,
    InUseError,
    Listed,
    Message,
    MessageId,
    Status,
    as_data,
    message_head,
    to_message,
    to_notifications,
    to_retention,
    to_status,
)
from libais.msg._work import RING_SIZES, JobCounts, JobLostError, WorkQueue
from libais.msg._work_calls import ROUND_TRIP, open_request

__all__ = [
    "DATA_MAX",
    "PRIORITIES",
    "Area",
    "CancelledError",
    "Change",
    "Dispatch",
    "EmptyError",
    "Group",
    "GroupView",
    "Handle",
    "InUseError",
    "Job",
    "JobCounts",
    "JobLostError",
    "Limit",
    "Listed",
    "Message",
    "MessageId",
    "Policy",
    "Queue",
    "Received",
    "Status",
    "Track",
    "WorkQueue",
]
set_public_module(__name__)

Change = MsgChange
Limit = MsgLimit
Policy = MsgPolicy

BROWSED_BYTES: Final = 1000
"""The default number of bytes that `browse` returns of each message."""


class Received(NamedTuple):
    """An event that reports a new message in a queue that was opened with `notify`."""

    queue: Queue


Event = Received | GroupView
EventCallback = Callable[["Handle", Event], object]
T = TypeVar("T")


class Handle(WaitingHandle[Event]):
    """A connection to the message service (saMsgInitialize).

    callback: called by `dispatch` with the handle and a `Received` or `GroupView`.  `events` needs no
    callback.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises LibraryError if the daemon is not running, NotSupportedError if it has no message service,
    TryAgainError if it is not ready, and AccessError if the user may not connect.
    """

    _prefix = "saMsg"
    _needs_quorum = True
    _split_responses = PAYLOAD_SIZE_OFFSETS

    def __init__(
        self,
        callback: EventCallback | None = None,
        *,
        retry_for: float = 10.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self.callback = callback
        self._numbers = itertools.count(1)
        self._listings = Listings()
        self._queues: dict[int, Queue] = {}
        self._work_queues: set[WorkQueue] = set()
        self._abandoned: list[int] = []
        self._stopped_at: dict[bytes, int] = {}
        """For each group, the last change number before tracking stopped. Events up to it are dropped."""
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)

    # --- messages ------------------------------------------------------------------------------

    @postponable_write
    @change
    def send(
        self,
        destination: Name,
        data: Data = b"",
        *,
        priority: int = NORMAL,
        type: int = 0,
        version: int = 0,
        sender: Name = b"",
    ) -> None:
        """Send a message to a queue or a queue group (saMsgMessageSend).

        When the call returns, the message is queued on all nodes.
        data: at most 1,000,000 bytes.  Text is encoded as UTF-8.
        priority: 0 (delivered first) to 3 (delivered last).
        type, version, sender: values that are passed on to the reader.
        Raises NotExistError, QueueFullError, TooBigError, and QueueNotAvailableError for an empty group.
        Raises NoQuorumError if nothing was sent, and TimedOutError if the message may still arrive.
        """
        what = f"saMsgMessageSend to {encode(destination)!r}"
        name, data = encode(sender), as_data(data, what)
        head = message_head(what, data, priority, type, version, name)
        try:
            self._request(what, (_send_request(what, MsgRequest.SEND, destination, head), name, data))
        except NotExistError:
            raise _no_such_queue(what, destination) from None

    @change
    def ask(
        self,
        destination: Name,
        data: Data = b"",
        timeout: float | None = None,
        *,
        priority: int = NORMAL,
        type: int = 0,
        version: int = 0,
        sender: Name = b"",
    ) -> Message:
        """Send a message and return the reply to it (saMsgMessageSendReceive).

        timeout: seconds to wait for the reply; None waits indefinitely.
        Raises EmptyError on timeout, and the errors of `send`.
        """
        what = f"saMsgMessageSendReceive to {encode(destination)!r}"
        name, data = encode(sender), as_data(data, what)
        head = message_head(what, data, priority, type, version, name)
        request = _send_request(what, MsgRequest.SEND_RECEIVE, destination, head, to_time(timeout))
        try:
            _, answer = self._resolve(what, (request, name, data), MSG_RECEIVED_RESPONSE, wait_for)
        except TimedOutError:
            raise EmptyError(f"{what}: no reply in {timeout} s") from None
        except NotExistError:
            raise _no_such_queue(what, destination) from None
        return received(what, answer, self._reply)

    def _reply(self, sender_id: int, data: Data, type: int, version: int, sender: Name) -> bool:
        what = "saMsgMessageReply"
        name, data = encode(sender), as_data(data, what)
        head = message_head(what, data, 0, type, version, name)
        size = MSG_REPLY_REQUEST.size + len(name) + head.data_size
        request = MsgReplyRequest(MsgRequest.REPLY, size, 0, sender_id, 0, head)
        try:
            self._request(what, (MSG_REPLY_REQUEST.pack(request), name, data))
        except NotExistError:
            return False
        return True

    # --- queues --------------------------------------------------------------------------------

    def open(
        self,
        name: Name,
        *,
        create: bool = False,
        sizes: Sequence[int] = (AREA_BYTES,) * PRIORITIES,
        persistent: bool = False,
        durable: bool = False,
        retention_time: float | None = RETENTION,
        empty: bool = False,
        notify: bool = False,
    ) -> Queue:
        """Open a queue as its only reader (saMsgQueueOpen).

        create: create the queue if it does not exist.  The next three arguments apply only to a new queue.
        sizes: the capacity in bytes for each priority; 0 rejects messages of that priority.
        persistent: keep the queue until it is unlinked.
        retention_time: seconds for which a non-persistent queue is kept after it is closed; None means
        indefinitely.  By default, a queue is kept for an hour, and for as long as it has unread messages.
        durable: store the queue and its messages on disk from now on, so that they survive a power failure of
        all nodes.  Senders then wait for the disks.
        empty: discard the pending messages.
        notify: send a `Received` event for each message.
        Raises NotExistError, or InUseError if another reader has the queue open.
        """
        flags = MsgOpenFlag.EMPTY * empty | MsgOpenFlag.RECEIVE_CALLBACK * notify
        flags |= MsgOpenFlag.DURABLE * durable
        areas = (*sizes, 0, 0, 0, 0)[:PRIORITIES]
        retention = to_retention(retention_time)
        attributes = MsgAttributes(areas, retention, MsgCreationFlag.PERSISTENT * persistent)
        while True:
            try:
                return self._open(name, flags, attributes)
            except NotExistError as error:
                if not create:
                    raise _no_such_queue(error.what, name) from None
            try:
                return self._open(name, flags | MsgOpenFlag.CREATE, attributes)
            except ExistError:
                continue  # another program has just created it with different attributes

    def _open(self, name: Name, flags: int, attributes: MsgAttributes) -> Queue:
        what = f"saMsgQueueOpen of {encode(name)!r}"
        while self._abandoned:
            undo = MsgQueueRequest(MsgRequest.QUEUE_CLOSE, MSG_QUEUE_REQUEST.size, self._abandoned.pop())
            with contextlib.suppress(CsException):
                self._request("saMsgQueueClose", MSG_QUEUE_REQUEST.pack(undo))
        number = next(self._numbers)
        request = MsgOpenRequest(
            MsgRequest.QUEUE_OPEN, MSG_OPEN_REQUEST.size, number, attributes, flags, packed_name(what, name)
        )
        queue = self._queues[number] = Queue(self, self._reply, number, encode(name))
        queue._open_queues = self._queues
        try:
            self._request(what, MSG_OPEN_REQUEST.pack(request))
        except BaseException as error:
            del self._queues[number]
            if isinstance(error, BadOperationError):
                raise BadOperationError(what, advice="open a work queue with work_queue()") from None
            if isinstance(error, BusyError):
                raise InUseError(f"{what}: another reader has the queue open") from None
            if not isinstance(error, CsException):
                self._abandoned.append(number)  # the call was interrupted, but the open may still succeed
            raise
        return queue

    def work_queue(
        self,
        name: Name,
        *,
        durable: bool = True,
        size: int | None = None,
        ack_timeout: float | None = None,
        max_deliveries: int | None = None,
        dead_letter: Name | None = None,
        prefetch: int = 1,
        backoff: float | None = DEFAULT_BACKOFF,
        max_backoff: float = 3600.0,
        timeout: float | None = None,
    ) -> WorkQueue:
        """Open a work queue as a sender, a worker or both, and create the queue if it does not exist.

        durable: store the queue on disk from now on.  This needs a quorum provider.
        size: the capacity of a new queue in bytes of data; None means msg.area_bytes of corosync.conf.
        timeout: seconds to wait for the cluster; None means `retry_for`.
        The other arguments apply to the jobs that this worker gets:
        ack_timeout: seconds after which an unacknowledged job is delivered again; None means never.
        max_deliveries: move a job to the work queue `dead_letter` when this many deliveries have failed.
        dead_letter: by default the queue's name followed by ".dead".
        prefetch: the most unacknowledged jobs that the worker has at a time.
        backoff: seconds for which `nack` delays a job after its first delivery.  Each further delivery
        doubles the delay, up to `max_backoff`.  From the second delivery on, any failure gets this delay.
        By default, the delays double from 1 up to at most 60 seconds, but a `nack` after the first delivery
        has none.  None and 0 turn them off.
        Raises NoQuorumError, or ExistError if an ordinary queue has this name.
        """
        request = open_request(
            name, durable=durable, size=size, ack_timeout=ack_timeout, max_deliveries=max_deliveries,
            dead_letter=dead_letter, prefetch=prefetch,
        )  # fmt: skip
        delays = to_backoff(backoff, max_backoff)
        with self._new_work_queue(name, timeout) as queue:
            queue._run(queue._open(request, delays, timeout))
        return queue

    async def awork_queue(
        self,
        name: Name,
        *,
        durable: bool = True,
        size: int | None = None,
        ack_timeout: float | None = None,
        max_deliveries: int | None = None,
        dead_letter: Name | None = None,
        prefetch: int = 1,
        backoff: float | None = DEFAULT_BACKOFF,
        max_backoff: float = 3600.0,
        timeout: float | None = None,
    ) -> WorkQueue:
        """The asyncio form of `work_queue`.  It blocks the event loop while it connects to the daemon."""
        request = open_request(
            name, durable=durable, size=size, ack_timeout=ack_timeout, max_deliveries=max_deliveries,
            dead_letter=dead_letter, prefetch=prefetch,
        )  # fmt: skip
        delays = to_backoff(backoff, max_backoff)
        with self._new_work_queue(name, timeout) as queue:
            await queue._arun(queue._open(request, delays, timeout))
        return queue

    @contextmanager
    def _new_work_queue(self, name: Name, timeout: float | None) -> Iterator[WorkQueue]:
        """Yield a work queue with a connection of its own, which is closed if the block fails."""
        self._check_open("work_queue")
        # The operation keeps its own timeout. This one ends the calls that block if the daemon hangs.
        with timeouts.timeout((self.retry_for if timeout is None else timeout) + 2 * ROUND_TRIP):
            connection = self._connect(SERVICE_NAME, None, self._waiter, MESSAGE_SIZE, RING_SIZES)
            queue = WorkQueue(connection, encode(name), self.retry_for)
            self._work_queues.difference_update(
                [work_queue for work_queue in list(self._work_queues) if work_queue.closed]
            )
            self._work_queues.add(queue)
            try:
                yield queue
            except BaseException:
                connection.close()
                raise

    @postponable_ending
    def close(self) -> None:
        """Close the work queues and disconnect. Blocked calls raise an error. It is safe to repeat."""
        for queue in list(self._work_queues):
            queue.close()
        super().close()

    @change
    def unlink(self, name: Name) -> None:
        """Delete a queue (saMsgQueueUnlink).  An open queue is deleted when it is closed.

        Raises NotExistError if there is no such queue.
        """
        self._named("saMsgQueueUnlink", MsgRequest.QUEUE_UNLINK, name)

    @change
    def purge(self, name: Name) -> int:
        """Discard all messages in a queue, and return their number.  Raises NotExistError."""
        return self._unpack("purge", MSG_NUMBER_RESPONSE, self._named("purge", MsgRequest.PURGE, name)).number

    def status(self, name: Name) -> Status:
        """Return a queue's usage and retention settings (saMsgQueueStatusGet).  Raises NotExistError."""
        what = "saMsgQueueStatusGet"
        answer = self._named(what, MsgRequest.STATUS_GET, name)
        return to_status(self._unpack(what, MSG_STATUS_RESPONSE, answer))

    def browse(self, name: Name, data_bytes: int = BROWSED_BYTES) -> Iterator[Message]:
        """Iterate over a queue's messages in delivery order, without removing them.

        Each message's data is cut to `data_bytes`, and it cannot be replied to.  Raises NotExistError.
        No message that stays in the queue is left out.  One may appear again if it is a job that moves in
        its queue, or if a node joins meanwhile.
        """
        what = "browse"
        key = packed_name(what, name)

        def page(skip: int, listing: bytes) -> list[tuple[MsgBrowsed, bytes, bytes]]:
            size = MSG_BROWSE_REQUEST.size + len(listing)
            request = MsgBrowseRequest(MsgRequest.BROWSE, size, skip, data_bytes, key)
            return list(unpack_browsed(self._request(what, MSG_BROWSE_REQUEST.pack(request) + listing)))

        for head, sender, data in self._listings.read(page):
            yield to_message(head, sender, data, False, _no_reply)

    def queues(self) -> Iterator[Listed]:
        """Iterate over all queues in the cluster."""
        for found in self._list(MsgRequest.LIST, MSG_LISTED):
            oldest = found.oldest / NANOSECONDS if found.oldest else None
            yield Listed(name_of(found.name), to_status(found), found.nodeid, found.pid, oldest)

    def limit(self, limit: MsgLimit) -> int:
        """Return a limit from the msg section of corosync.conf (saMsgLimitGet)."""
        what = "saMsgLimitGet"
        request = MSG_LIMIT_REQUEST.pack(MsgLimitRequest(MsgRequest.LIMIT_GET, MSG_LIMIT_REQUEST.size, limit))
        return self._unpack(what, MSG_NUMBER_RESPONSE, self._request(what, request)).number

    # --- groups of queues ----------------------------------------------------------------------

    @change
    def group_create(self, name: Name, policy: MsgPolicy = Policy.ROUND_ROBIN) -> None:
        """Create a queue group (saMsgQueueGroupCreate).  `policy` selects the queues that receive a message.

        Raises ExistError if the name is in use.
        """
        what = "saMsgQueueGroupCreate"
        request = MsgGroupCreateRequest(
            MsgRequest.GROUP_CREATE, MSG_GROUP_CREATE_REQUEST.size, policy, packed_name(what, name)
        )
        self._request(what, MSG_GROUP_CREATE_REQUEST.pack(request))

    @change
    def group_insert(self, group: Name, queue: Name) -> None:
        """Add a queue to a group (saMsgQueueGroupInsert).  Raises NotExistError or ExistError."""
        self._change_group("saMsgQueueGroupInsert", MsgRequest.GROUP_INSERT, group, queue)

    @change
    def group_remove(self, group: Name, queue: Name) -> None:
        """Remove a queue from a group (saMsgQueueGroupRemove).  Raises NotExistError."""
        self._change_group("saMsgQueueGroupRemove", MsgRequest.GROUP_REMOVE, group, queue)

    @change
    def group_delete(self, name: Name) -> None:
        """Delete a group but not its queues (saMsgQueueGroupDelete).  Raises NotExistError."""
        self._named("saMsgQueueGroupDelete", MsgRequest.GROUP_DELETE, name)

    def group_track(self, name: Name, flags: Track = Track.CURRENT) -> GroupView:
        """Return a group's current queues, subscribe to its changes, or both (saMsgQueueGroupTrack).

        For `flags`, see `libais.clm.Handle.cluster_track`.  Raises NotExistError or BadFlagsError.
        An event is sent when a queue is added, removed, opened or closed.  For a program that is far behind,
        one event has the net changes of several queues.  If the group is deleted, a last event has `deleted`
        set.
        """
        what = "saMsgQueueGroupTrack"
        request = MsgTrackRequest(
            MsgRequest.GROUP_TRACK, MSG_TRACK_REQUEST.size, flags, ANY_NUMBER, packed_name(what, name)
        )
        answer = self._request(what, MSG_TRACK_REQUEST.pack(request))
        head = self._unpack(what, MSG_TRACK_RESPONSE, answer)
        try:
            listed = to_notifications(answer, MSG_TRACK_RESPONSE.size, head.notification_count)
            return GroupView(encode(name), MsgPolicy(head.policy), head.member_count, listed)
        except ValueError as error:
            raise LibraryError(f"{what}: {error}") from None

    def group_track_stop(self, name: Name) -> None:
        """Stop tracking a group and drop its pending events (saMsgQueueGroupTrackStop).

        Raises NotExistError if the group is not being tracked.
        """
        what = "saMsgQueueGroupTrackStop"
        answer = self._named(what, MsgRequest.GROUP_TRACK_STOP, name)
        self._stopped_at[encode(name)] = self._unpack(what, MSG_NUMBER_RESPONSE, answer).number

    def groups(self) -> Iterator[Group]:
        """Iterate over all queue groups in the cluster."""
        members = self._list(MsgRequest.LIST_GROUPS, MSG_MEMBER)
        for (name, policy), found in groupby(members, lambda member: (name_of(member.group), member.policy)):
            queues = tuple(filter(None, (name_of(member.queue) for member in found)))
            yield Group(name, MsgPolicy(policy), queues)

    # --- for asyncio ---------------------------------------------------------------------------

    async def aclose(self) -> None:
        """The asyncio form of `close`."""
        try:
            for queue in list(self._work_queues):
                await queue.aclose()
        finally:
            await super().aclose()

    aopen = threaded_open(open)
    asend = change(threaded(send))
    aask = change(threaded(ask))
    aunlink = change(threaded(unlink))
    apurge = change(threaded(purge))
    astatus = threaded(status)
    alimit = threaded(limit)
    agroup_create = change(threaded(group_create))
    agroup_insert = change(threaded(group_insert))
    agroup_remove = change(threaded(group_remove))
    agroup_delete = change(threaded(group_delete))
    agroup_track = threaded(group_track)
    agroup_track_stop = threaded(group_track_stop)
    abrowse = threaded_list(browse)
    aqueues = threaded_list(queues)
    agroups = threaded_list(groups)

    # --- requests ------------------------------------------------------------------------------

    def _named(self, what: str, request: MsgRequest, name: Name) -> bytes:
        head = MsgNameRequest(request, MSG_NAME_REQUEST.size, packed_name(what, name))
        return self._request(f"{what} of {encode(name)!r}", MSG_NAME_REQUEST.pack(head))

    def _change_group(self, what: str, request: MsgRequest, group: Name, queue: Name) -> None:
        head = MsgMemberRequest(
            request, MSG_MEMBER_REQUEST.size, packed_name(what, group), packed_name(what, queue)
        )
        self._request(what, MSG_MEMBER_REQUEST.pack(head))

    def _list(self, request: MsgRequest, layout: Layout[T]) -> Iterator[T]:
        def page(skip: int, listing: bytes) -> list[T]:
            head = MsgListRequest(request, MSG_LIST_REQUEST.size + len(listing), skip)
            answer = self._request("list", MSG_LIST_REQUEST.pack(head) + listing)
            count = self._unpack("list", MSG_LIST_RESPONSE, answer).listed
            return [layout.unpack(answer, MSG_LIST_RESPONSE.size + at * layout.size) for at in range(count)]

        return self._listings.read(page)

    # --- events --------------------------------------------------------------------------------

    def _decode(self, message: bytes) -> Event | None:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == MsgNotice.RECEIVED:
            queue = self._queues.get(MSG_RECEIVED_NOTICE.unpack(message).queue)
            return Received(queue) if queue is not None and not queue.closed else None
        if identifier not in (MsgNotice.GROUP_CHANGED, MsgNotice.GROUP_DELETED):
            return None
        head = MSG_GROUP_CHANGED_NOTICE.unpack(message)
        group = name_of(head.group)
        if head.number <= self._stopped_at.get(group, 0):
            return None
        listed = to_notifications(message, MSG_GROUP_CHANGED_NOTICE.size, head.notification_count)
        deleted = identifier == MsgNotice.GROUP_DELETED
        return GroupView(group, MsgPolicy(head.policy), head.member_count, listed, deleted)

    def _call_back(self, event: Event) -> None:
        if self.callback is not None:
            self.callback(self, event)


def _no_such_queue(what: str, name: Name) -> NotExistError:
    shown = repr(decode(encode(name)))
    advice = f"queue {shown} does not exist; create it with open({shown}, create=True)"
    return NotExistError(what, advice=advice)


def _send_request(
    what: str, request: MsgRequest, destination: Name, message: MsgMessage, timeout: int = 0
) -> bytes:
    size = MSG_SEND_REQUEST.size + message.sender_size + message.data_size
    place = packed_name(what, destination)
    return MSG_SEND_REQUEST.struct.pack(request, size, 0, timeout, ANY_SIZE, 0, *message, *place)


def _no_reply(data: Data, type: int, version: int, sender: Name) -> bool:
    return False
