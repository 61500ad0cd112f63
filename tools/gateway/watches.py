"""A watch stream, on which a client creates and cancels any number of watches."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

import gevent

from aisexec_ipc import kv
from aisexec_ipc.kv import Answer, Error, Failure
from aisexec_tools.gateway._operations import entry_fields
from aisexec_tools.gateway.calls import Client
from aisexec_tools.gateway.errors import OF_STORE, TOO_LARGE, TOO_MANY_REQUESTS, CallError, Status
from aisexec_tools.gateway.limits import BODY_BYTES_MAX, STREAM_REQUESTS_MAX, STREAM_WATCHES_MAX
from aisexec_tools.gateway.long_answers import SharedEvents, pick, rows
from aisexec_tools.gateway.messages import ONEOF, Fields
from aisexec_tools.gateway.store import Store

NO_WATCH: Final = -1
PROGRESS_INTERVAL: Final = 5.0
RETRY_PAUSE: Final = 0.5
"""Go's client opens a failed stream again at once, so the failure waits this long."""


class Watcher(NamedTuple):
    """A watch: the number of its call in the store, and its WatchCreateRequest."""

    call: int
    request: Any
    is_created: bool = False


class WatchStream:
    """Handles one request at a time, because clients match the answers to their requests by order."""

    def __init__(self, store: Store, client: Client) -> None:
        self._channel, self._client = store.watches, client
        self._requests: deque[Any] = deque()
        self._request_bytes = 0
        self._is_busy = False
        self._repeats_until = 0.0
        """Until then, the current request is repeated while the store is paused."""
        self._is_closed = False
        self._watchers: dict[int, Watcher] = {}
        self._next_id = 0
        self._notifier: gevent.Greenlet[[], None] | None = None

    def on_request(self, request: Any) -> None:
        self._request_bytes += request.ByteSize()
        if len(self._requests) >= STREAM_REQUESTS_MAX or self._request_bytes > BODY_BYTES_MAX:
            raise CallError(TOO_MANY_REQUESTS)
        self._requests.append(request)
        self._handle_requests()

    def on_last_request(self) -> None:
        """Do nothing: the watches last until the client goes."""

    def close(self) -> None:
        self._is_closed = True
        for watcher in self._watchers.values():
            self._channel.cancel(watcher.call)
        self._watchers.clear()
        if self._notifier is not None:
            self._notifier.kill(block=False)

    def _fail(self, status: Status) -> None:
        """End the whole stream, so that the client resumes its watches or reads again."""
        self.close()
        if self._client.needs_leader:
            self._client.end(status)
            return
        # Go's client gives up its watches after `no leader`, which etcd sends only on request.
        if status == OF_STORE[Error.NO_QUORUM]:
            status = OF_STORE[Error.TIMEOUT]
        gevent.spawn_later(RETRY_PAUSE, self._client.end, status)

    def _handle_requests(self) -> None:
        while self._requests and not self._is_busy and not self._is_closed:
            request = self._requests.popleft()
            self._request_bytes -= request.ByteSize()
            self._repeats_until = time.monotonic() + kv.WATCH_TIMEOUT
            try:
                match request.WhichOneof(ONEOF):
                    case "create_request":
                        self._create(request.create_request)
                    case "cancel_request":
                        self._cancel(request.cancel_request.watch_id)
                    case "progress_request":
                        self._reply({"watch_id": NO_WATCH})
            except CallError as error:
                self._fail(error.status)

    def _send(self, answer: Answer, fields: Fields) -> None:
        self._client.send(fields, answer.header)

    def _reply(self, fields: Fields) -> None:
        """Answer the current request with the store's newest header, behind all events up to its revision."""
        self._channel.call(kv.Status(), partial(self._on_reply, fields))
        self._is_busy = True

    def _on_reply(self, fields: Fields, answer: Answer) -> None:
        if self._is_closed:
            return
        if not isinstance(answer.result, Failure):
            self._finish_request(answer, fields)
        elif not self._repeat(answer.result, partial(self._reply, fields)):
            self._fail(OF_STORE[answer.result.error])

    def _repeat(self, failure: Failure, call: Callable[[], None]) -> bool:
        """Repeat a call that a pause has outlasted, because its failure would end all watches."""
        if failure.error is not Error.TIMEOUT or time.monotonic() >= self._repeats_until:
            return False
        try:
            call()
        except CallError:
            return False
        return True

    def _finish_request(self, answer: Answer, fields: Fields) -> None:
        self._send(answer, fields)
        self._is_busy = False
        self._handle_requests()

    def _refusal(self, request: Any, key: bytes) -> str:
        if request.range_end not in (b"", kv.TO_THE_END) and key >= request.range_end:
            return "mvcc: watcher range is empty"
        if request.watch_id and request.watch_id in self._watchers:
            return "mvcc: duplicate watch ID provided on the WatchStream"
        if request.ByteSize() > kv.KEY_BYTES_MAX:
            return TOO_LARGE.text
        return TOO_MANY_REQUESTS.text if len(self._watchers) >= STREAM_WATCHES_MAX else ""

    def _create(self, request: Any) -> None:
        key = request.key or b"\0"
        if reason := self._refusal(request, key):
            self._reply(_refused(reason))
            return
        watch_id = request.watch_id
        if not watch_id:
            while self._next_id in self._watchers:
                self._next_id += 1
            watch_id, self._next_id = self._next_id, self._next_id + 1
        self._begin(watch_id, request)
        if request.progress_notify and self._notifier is None:
            self._notifier = gevent.spawn(self._notify)

    def _begin(self, watch_id: int, request: Any) -> None:
        watch = kv.Watch(request.key or b"\0", request.range_end, request.start_revision, request.prev_kv)
        call = self._channel.call(watch, partial(self._on_answer, watch_id))
        self._watchers[watch_id], self._is_busy = Watcher(call, request), True

    def _cancel(self, watch_id: int) -> None:
        watcher = self._watchers.pop(watch_id, None)
        if watcher is not None:
            self._channel.cancel(watcher.call)
            self._reply({"watch_id": watch_id, "canceled": True})

    def _on_answer(self, watch_id: int, answer: Answer) -> None:
        result = answer.result
        if self._is_closed:
            return
        if isinstance(result, kv.Changes):
            # The number of a filter is that of the event type which it drops.
            events, dropped = result.events, set(self._watchers[watch_id].request.filters)
            if dropped:
                kept = [place for place, one in enumerate(events) if int(one.is_deletion) not in dropped]
                events = pick(events, kept)
            if events:
                converted = _shared_events(events) if type(events) is tuple else rows(_event_fields, events)
                self._send(answer, {"watch_id": watch_id, "events": converted})
        elif not isinstance(result, Failure):
            self._watchers[watch_id] = self._watchers[watch_id]._replace(is_created=True)
            self._finish_request(answer, {"watch_id": watch_id, "created": True})
        elif result.error is Error.TOO_MANY_REQUESTS:  # this comes only in place of the first answer
            del self._watchers[watch_id]
            self._finish_request(answer, _refused(TOO_MANY_REQUESTS.text))
        elif result.error is Error.COMPACTED:
            del self._watchers[watch_id]
            self._send(answer, {"watch_id": watch_id, "canceled": True, "compact_revision": result.compacted})
        else:
            watcher = self._watchers[watch_id]
            if watcher.is_created or not self._repeat(result, lambda: self._begin(watch_id, watcher.request)):
                # A store that has paused for too long counts as leaderless.
                self._fail(OF_STORE[Error.NO_QUORUM if result.error is Error.TIMEOUT else result.error])

    def _notify(self) -> None:
        while True:
            gevent.sleep(PROGRESS_INTERVAL)
            wanting = {key: one for key, one in self._watchers.items() if one.request.progress_notify}
            try:
                self._channel.call(kv.Status(), partial(self._on_progress, wanting))
            except CallError:
                continue  # the next round makes up for it

    def _on_progress(self, wanting: dict[int, Watcher], answer: Answer) -> None:
        if isinstance(answer.result, Failure):
            return
        for watch_id, watcher in wanting.items():
            has_begun = watcher.request.start_revision <= answer.header.revision + 1
            if has_begun and self._watchers.get(watch_id) is watcher:
                self._send(answer, {"watch_id": watch_id})


def _refused(reason: str) -> Fields:
    return {"watch_id": NO_WATCH, "created": True, "canceled": True, "cancel_reason": reason}


@lru_cache(maxsize=1)
def _shared_events(events: tuple[kv.Event, ...]) -> SharedEvents:
    """Convert events once for all watches of a range, whose answers the daemon sends in a row."""
    return SharedEvents(map(_event_fields, events))


def _event_fields(event: kv.Event) -> Fields:
    fields = {"type": int(event.is_deletion), "kv": entry_fields(event.entry)}
    if event.previous is not None:
        fields["prev_kv"] = entry_fields(event.previous)
    return fields
