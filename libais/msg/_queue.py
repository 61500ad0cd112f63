"""The `Queue` class, which receives messages from an open queue."""

from __future__ import annotations

import contextlib
import functools
import math
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from itertools import islice, takewhile
from typing import Any, Final

from aisexec_ipc._cleanup import Finally
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import (
    ANY_NUMBER,
    ANY_SIZE,
    MSG_GET_MANY_REQUEST,
    MSG_GET_REQUEST,
    MSG_MESSAGE,
    MSG_QUEUE_REQUEST,
    MSG_RECEIVED_RESPONSE,
    MSG_RETENTION_REQUEST,
    MSG_THRESHOLDS_REQUEST,
    MSG_THRESHOLDS_RESPONSE,
    MSG_TIMEOUT,
    MSG_WAIT_REQUEST,
    MsgQueueRequest,
    MsgRequest,
    MsgRetentionRequest,
    MsgThresholds,
    MsgThresholdsRequest,
    MsgWaitRequest,
    parts_of,
    split_responses,
)
from libais._common.changes import change, run_change, with_callers_locks
from libais._common.closing import Closing
from libais._common.finalizers import postponable_ending
from libais._common.sa_types import Name, to_time
from libais._common.threads import cancellable, threaded
from libais._common.waiting_calls import WaitingHandle
from libais.errors import (
    BadHandleError,
    InterruptError,
    InvalidParamError,
    LibraryError,
    NoQuorumError,
    NotExistError,
    TimedOutError,
    TryAgainError,
)
from libais.msg._types import UNAVAILABLE, CancelledError, Data, EmptyError, Message, to_message

QUORUM_PAUSE: Final = 0.1
"""The seconds between two attempts to receive while the daemon refuses that for lack of quorum."""

Reply = Callable[[int, Data, int, int, Name], bool]
"""A function that sends a reply: (sender id, data, type, version, sender name) -> whether it was awaited."""

PAYLOAD_SIZE_OFFSETS: dict[int, int] = dict.fromkeys(
    (MsgRequest.GET, MsgRequest.WAIT),
    MSG_RECEIVED_RESPONSE.offset_of("message") + MSG_MESSAGE.offset_of("data_size"),
)


def wait_for(ticket: int) -> bytes:
    """Build the request that blocks until the message for `ticket` arrives."""
    return MSG_WAIT_REQUEST.struct.pack(MsgRequest.WAIT, MSG_WAIT_REQUEST.size, ticket)


def received(what: str, answer: bytes, reply: Reply) -> Message:
    """Decode the message in a response."""
    head = MSG_RECEIVED_RESPONSE.unpack(answer)
    try:
        sender, data = parts_of(answer, MSG_RECEIVED_RESPONSE.size, head.message)
    except ValueError as error:
        raise LibraryError(f"{what}: {error}") from None
    return to_message(head, sender, data, head.sender_id != 0, functools.partial(reply, head.sender_id))


class _Retry:
    """A receiving call that is repeated until quorum returns."""

    is_cancelled = False


class _RefusedError(Exception):
    """The daemon has ended a wait for a message, because it lacks quorum or durable state."""


def _has_message(answer: bytes) -> bool:
    error, ticket = MSG_RECEIVED_RESPONSE.struct.unpack_from(answer)[2:4]
    return error == CsError.OK and not ticket


class Queue(Closing):
    """An open queue, returned by `Handle.open`.  Close it with `close`, a `with` block or its handle.

    `for message in queue` receives messages until the queue is closed or `cancel` is called.  So does
    `async for`, and the blocking methods have an asyncio form with the prefix `a`.
    """

    def __init__(self, handle: WaitingHandle[Any], reply: Reply, number: int, name: bytes) -> None:
        self.name = name
        self.number = number
        """The number that identifies the queue on this connection."""
        self._handle = handle
        self._reply = reply
        self._late: deque[bytes] = deque()
        """Responses not yet returned to the program.  Their messages have already left the daemon's queue."""
        self._closed = False
        self._open_queues: dict[int, Queue] = {}
        """The handle's queues by their number, which this one leaves when it is closed."""
        self._retries: set[_Retry] = set()

    @property
    def closed(self) -> bool:
        """True if the queue or its handle has been closed."""
        return self._closed or self._handle.closed

    def get(self, timeout: float | None = None) -> Message:
        """Remove and return the oldest message of the highest priority (saMsgMessageGet).

        timeout: seconds to wait for a message; None waits indefinitely, and 0 does not wait.
        On timeout, raises EmptyError, or TimedOutError if the queue waits for durable state or for quorum.
        Raises CancelledError if the queue is closed or `cancel` is called meanwhile.
        With `retry_for=0`, raises NoQuorumError instead of waiting beyond the node's lease for quorum.
        """
        return received("saMsgMessageGet", self._get(timeout), self._reply)

    @with_callers_locks
    async def aget(self, timeout: float | None = None) -> Message:
        """The asyncio form of `get`.  A message that arrives for a cancelled task goes to the next call."""
        answer = await cancellable(lambda: self._get(timeout), self._late.appendleft)
        return received("saMsgMessageGet", answer, self._reply)

    def _get(self, timeout: float | None) -> bytes:
        what = "saMsgMessageGet"
        self._check_open(what)
        self._handle._settle(what)  # the response to an interrupted `get` may have the message
        answer = self._take_buffered()
        return self._next_in_order(what, timeout) if answer is None else answer

    def _next_in_order(self, what: str, timeout: float | None, ticket: int = 0) -> bytes:
        answer = self._next(what, timeout, ticket)
        if self._late:
            self._late.append(answer)  # store it first: the next step can be interrupted too
            answer = self._take_buffered() or self._next(what, timeout)
        return answer

    def get_many(self, most: int = 100, timeout: float | None = None) -> list[Message]:
        """Wait for a message as `get` does, and return up to `most` messages with one call.

        All returned messages have left the queue, so they are lost if the program dies before processing
        them.
        With `msg.removal: first` in corosync.conf, the call returns only one message.
        """
        return self._get_many(most, timeout)[0]

    @with_callers_locks
    async def aget_many(self, most: int = 100, timeout: float | None = None) -> list[Message]:
        """The asyncio form of `get_many`.  Messages that arrive for a cancelled task go to the next call."""
        messages, _ = await cancellable(
            lambda: self._get_many(most, timeout), lambda taken: self._late.extendleft(reversed(taken[1]))
        )
        return messages

    def _get_many(self, most: int, timeout: float | None) -> tuple[list[Message], list[bytes]]:
        """Return the messages, and the responses that contained them."""
        what = "get_many"
        self._check_open(what)
        if most < 1:
            raise InvalidParamError(f"{what}: most is {most}; it must be at least 1")
        ticket = 0 if self._late else self._fetch(what, most, timeout)
        answers = [] if ticket else list(takewhile(_has_message, islice(self._late, most)))
        if not answers:
            answer = self._next_in_order(what, timeout, ticket) if ticket else self._get(timeout)
            return [received(what, answer, self._reply)], [answer]
        messages = [received(what, answer, self._reply) for answer in answers]
        for _ in answers:
            self._late.popleft()
        return messages, answers

    def _fetch(self, what: str, most: int, timeout: float | None) -> int:
        """Append the available messages to `_late`, where an interruption cannot lose them.

        Return the ticket that the daemon may give if there are none, or 0.
        """

        def keep(answer: bytes) -> None:
            self._late.extend(split_responses(answer))

        size = MSG_GET_MANY_REQUEST.size + MSG_TIMEOUT.size
        head = MSG_GET_MANY_REQUEST.struct.pack(MsgRequest.GET_MANY, size, self.number, min(most, ANY_NUMBER))
        answer = self._handle._request(what, head + MSG_TIMEOUT.pack(to_time(timeout)), late=keep)
        if len(answer) == RESPONSE_HEADER.size + MSG_RECEIVED_RESPONSE.size and not self._late:
            ticket = MSG_RECEIVED_RESPONSE.unpack(answer, RESPONSE_HEADER.size).ticket
            if ticket:
                return ticket
        keep(answer)
        return 0

    def _next(self, what: str, timeout: float | None, ticket: int = 0) -> bytes:
        began = time.monotonic()
        try:
            return self._attempt(what, timeout, ticket)
        except _RefusedError:
            pass
        call = _Retry()
        with Finally(self._retries.discard, call):
            self._retries.add(call)
            return self._retry(what, timeout, began, call)

    def _retry(self, what: str, timeout: float | None, began: float, call: _Retry) -> bytes:
        """Repeat a refused call until its timeout, so that a reader outlasts a loss of quorum."""
        handle, failure = self._handle, f"{what}: cannot read {self.name!r}"
        end = math.inf if timeout is None else began + timeout
        while (left := end - time.monotonic()) > 0:
            if not handle.retry_for:
                raise (NoQuorumError if handle._lacks_quorum() else TryAgainError)(failure)
            handle._waiter.sleep(min(QUORUM_PAUSE, left))
            if self.closed or call.is_cancelled:
                raise CancelledError(f"{what}: {self.name!r}")
            run_change(what, lambda: None)  # after a lost lock, the message belongs to the next holder
            with contextlib.suppress(_RefusedError):
                rest = None if timeout is None else max(0.0, end - time.monotonic())
                return self._attempt(what, rest, 0, call)
        raise TimedOutError(failure, advice=NoQuorumError.advice if handle._lacks_quorum() else UNAVAILABLE)

    def _attempt(self, what: str, timeout: float | None, ticket: int, call: _Retry | None = None) -> bytes:
        layout, has_waited = MSG_RECEIVED_RESPONSE, False

        def wait(ticket: int) -> bytes:
            nonlocal has_waited
            has_waited = True
            if call is not None and call.is_cancelled:  # `cancel` may have come just before this attempt
                self.cancel()
            return wait_for(ticket)

        try:
            if ticket:
                return self._handle._redeem(what, ticket, wait, self._late.append, self._cancel)
            fields = MsgRequest.GET, MSG_GET_REQUEST.size, self.number, to_time(timeout), ANY_SIZE
            request = MSG_GET_REQUEST.struct.pack(*fields)
            return self._handle._resolve(what, request, layout, wait, self._late.append, self._cancel)[1]
        except TimedOutError:
            raise EmptyError(f"{what}: no message in {self.name!r} within {timeout} s") from None
        except TryAgainError:
            if not has_waited:  # the daemon is only busy
                raise
            raise _RefusedError from None
        except InterruptError:
            raise CancelledError(f"{what}: {self.name!r}") from None

    def _take_buffered(self) -> bytes | None:
        """Return the first buffered response with a message, cancelling any interrupted waits before it."""
        while self._late:
            answer = self._late.popleft()
            head = MSG_RECEIVED_RESPONSE.unpack(answer)
            if head.ticket:
                try:
                    self._cancel(head.ticket)
                except BaseException:
                    self._late.appendleft(answer)
                    raise
            elif head.error == CsError.OK:
                return answer
        return None

    def _cancel(self, ticket: int) -> None:
        """Cancel an interrupted wait, so that it takes no message unless one is already in flight."""
        request = MsgWaitRequest(MsgRequest.GIVE_UP, MSG_WAIT_REQUEST.size, ticket)
        with contextlib.suppress(NotExistError):
            self._handle._request("saMsgMessageGet", MSG_WAIT_REQUEST.pack(request))

    def __iter__(self) -> Iterator[Message]:
        self._handle._check_owner("saMsgMessageGet")
        while not self.closed:
            try:
                message = self.get()
            except CancelledError:
                return
            except BadHandleError:
                if not self._handle.closed:
                    raise
                return
            yield message

    async def __aiter__(self) -> AsyncIterator[Message]:
        self._handle._check_owner("saMsgMessageGet")
        while not self.closed:
            try:
                message = await self.aget()
            except CancelledError:
                return
            except BadHandleError:
                if not self._handle.closed:
                    raise
                return
            yield message

    def cancel(self) -> None:
        """Wake calls that wait for a message (saMsgMessageCancel). Raises NotExistError if none waits."""
        retries = self._retries.copy()
        for retry in retries:
            retry.is_cancelled = True
        try:
            self._ask("saMsgMessageCancel", MsgRequest.CANCEL)
        except NotExistError:
            if not retries:
                raise

    @change
    def retention_time_set(self, seconds: float) -> None:
        """Set how long the queue is kept after it is closed (saMsgQueueRetentionTimeSet).

        Raises BadOperationError if the queue is persistent or unlinked.
        """
        request = MsgRetentionRequest(
            MsgRequest.RETENTION_TIME_SET, MSG_RETENTION_REQUEST.size, self.number, to_time(seconds)
        )
        self._request("saMsgQueueRetentionTimeSet", MSG_RETENTION_REQUEST.pack(request))

    def thresholds_set(self, reached: tuple[int, ...], available: tuple[int, ...]) -> None:
        """Set the queue's capacity thresholds, in bytes per priority (saMsgQueueCapacityThresholdsSet).

        The queue counts as full from `reached` upwards, and as available again below `available`.  Both
        transitions are published on the event channel `msg`.
        """
        thresholds = MsgThresholds(reached, available)
        request = MsgThresholdsRequest(
            MsgRequest.THRESHOLDS_SET, MSG_THRESHOLDS_REQUEST.size, self.number, thresholds
        )
        self._request("saMsgQueueCapacityThresholdsSet", MSG_THRESHOLDS_REQUEST.pack(request))

    def thresholds_get(self) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Return the thresholds (reached, available) that `thresholds_set` has set."""
        what = "saMsgQueueCapacityThresholdsGet"
        answer = self._ask(what, MsgRequest.THRESHOLDS_GET)
        thresholds = self._handle._unpack(what, MSG_THRESHOLDS_RESPONSE, answer).thresholds
        return thresholds.reached, thresholds.available

    @postponable_ending
    def close(self) -> None:
        """Close the queue so that another program can open it (saMsgQueueClose).

        Pending messages are kept.  Closing the queue again has no effect.
        """
        if not self.closed:
            self._ask("saMsgQueueClose", MsgRequest.QUEUE_CLOSE)
            self._closed = True
            self._open_queues.pop(self.number, None)

    acancel = threaded(cancel)
    aretention_time_set = change(threaded(retention_time_set))
    athresholds_set = threaded(thresholds_set)
    athresholds_get = threaded(thresholds_get)

    def _ask(self, what: str, request: MsgRequest) -> bytes:
        return self._request(
            what, MSG_QUEUE_REQUEST.pack(MsgQueueRequest(request, MSG_QUEUE_REQUEST.size, self.number))
        )

    def _request(self, what: str, request: bytes) -> bytes:
        self._check_open(what)
        return self._handle._request(what, request)

    def _check_open(self, what: str) -> None:
        if self._closed:
            raise BadHandleError(f"{what}: the queue is closed")

    def __repr__(self) -> str:
        return f"<libais.msg.Queue {self.name!r}{' closed' if self.closed else ''}>"
