"""A simulated client of the event service. It opens one channel at a time and subscribes to everything."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtEvent, EvtFilterType, EvtNotice, EvtOpenFlag, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import REQUESTS_AT_ONCE, Pending, Recorder, pack

EVENTS_AT_ONCE = 16
"""Maximum number of events that the client fetches with one call."""

BYTES_AT_ONCE = 100_000
"""Maximum bytes of events that the client fetches with one call."""

UNANSWERED_BYTES_MAX = 256 * 1024
"""The bytes of events that the client sends before it waits for a response, as the libraries do."""


class EvtProgram(Caller):
    """A simulated client that records its calls for the checkers.

    The `about` of unlink is the channel's name. For other calls it is the handle number and name, then:
    * publish: the message and retention time; the result is the event id
    * clear: the event id
    * subscribe, unsubscribe: the subscription number

    The result of take is, for each event: handle number, subscription, event id, publishing node, message.
    """

    service: ClassVar[str] = evt.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME: open a channel, creating it if necessary",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "publish": "NODE PID COUNT SIZE TIME: publish COUNT events that are retained for TIME seconds",
        "clear": "NODE PID: clear the retention time of the client's oldest retained event",
        "subscribe": "NODE PID: subscribe to all events of the open channel",
        "unsubscribe": "NODE PID",
        "work": "NODE PID TIME: need TIME seconds for each event from now on",
    }

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._number = 0
        self._name = ""
        """Name of the channel that will be open once all queued calls have finished."""
        self._refused = 0
        """Handle number of the last channel that could not be opened."""
        self._subscription = 0
        self._subscribed = False
        self._retained: list[tuple[int, int]] = []
        """The handle number and event id of each retained event that this client has published."""
        self._ids: Iterator[int] = iter(())
        """The event ids that the daemon has reserved for this client."""
        self._published_on = 0
        """Handle number of the last channel on which the daemon has accepted an event."""
        self._unanswered = 0
        """The bytes of events that the client has sent since the last response to a publish."""
        self._event_time = 0.0
        self._works_until = 0.0

    # Plan verbs.

    def want_open(self, name: str) -> None:
        """Open a channel for publishing and subscribing, creating it if necessary."""
        if self._name:
            return
        self._number += 1
        self._name = name
        flags = EvtOpenFlag.PUBLISHER | EvtOpenFlag.SUBSCRIBER | EvtOpenFlag.CREATE
        layout, what = evt.EVT_OPEN_REQUEST, EvtRequest.CHANNEL_OPEN
        request = pack(layout, what, layout.size, self._number, 0, flags, pack_name(name.encode()))
        self._with("open", request)

    def want_close(self) -> None:
        """Close the open channel, and keep the connection."""
        layout = evt.EVT_CHANNEL_REQUEST
        self._with("close", pack(layout, EvtRequest.CHANNEL_CLOSE, layout.size, self._number))
        self._name, self._subscribed = "", False

    def want_unlink(self, name: str) -> None:
        """Unlink a channel, whether or not this client has it open."""
        layout = evt.EVT_UNLINK_REQUEST
        request = pack(layout, EvtRequest.CHANNEL_UNLINK, layout.size, pack_name(name.encode()))
        self.call("unlink", request, name)

    def want_publish(self, count: str, size: str, time: str) -> None:
        """Publish `count` events that are retained for `time` seconds."""
        layout, retention = evt.EVT_PUBLISH_REQUEST, int(float(time) * 1e9)
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            tail = evt.pack_event_tail((), b"", data)
            event = EvtEvent(0, 0, retention, 0, 0, 0, len(data), 0, 0)
            head = pack(layout, EvtRequest.PUBLISH, layout.size + len(tail), self._number, event)
            self._with("publish", head + tail, self.recorder.intern(data), retention)

    def want_clear(self) -> None:
        """Clear the retention time of the oldest retained event that this client has published."""
        self._with("clear", b"", 0)

    def want_subscribe(self) -> None:
        """Subscribe to all events of the open channel."""
        if self._subscribed or not self._name:
            return
        self._subscription += 1
        self._subscribed = True
        layout, filters = evt.EVT_SUBSCRIBE_REQUEST, evt.pack_filters([(EvtFilterType.PASS_ALL, b"")])
        size = layout.size + len(filters)
        head = pack(layout, EvtRequest.SUBSCRIBE, size, self._number, self._subscription, 1)
        self._with("subscribe", head + filters, self._subscription)

    def want_unsubscribe(self) -> None:
        """Cancel the subscription, if there is one."""
        if self._subscribed:
            self._subscribed = False
            layout, what = evt.EVT_UNSUBSCRIBE_REQUEST, EvtRequest.UNSUBSCRIBE
            request = pack(layout, what, layout.size, self._number, self._subscription)
            self._with("unsubscribe", request, self._subscription)

    def want_work(self, time: str) -> None:
        """Fetch the next events only when those of the last fetch have taken `time` seconds each."""
        self._event_time = float(time)

    def _with(self, what: str, request: bytes, *about: Any) -> None:
        """Queue a call on the open channel, if there is one."""
        if self._name:
            self.call(what, request, self._number, self._name, *about)

    # Interaction with the executive.

    def next_requests(self) -> list[bytes]:
        """Send the leading events without a response where the libraries do: see `_silently`."""
        if self.can_send:
            for place in range(min(len(self.todo), REQUESTS_AT_ONCE)):
                if self.todo[place].answered:
                    if (silent := self._silently(self.todo[place])) is None:
                        break
                    self.todo[place] = silent
        return super().next_requests()

    def _silently(self, pending: Pending) -> Pending | None:
        """Return a publish as PUBLISH_SILENTLY, or None if it is retained or has no reserved id."""
        about = pending.about.about
        if pending.what != "publish" or about[-1] or about[0] != self._published_on:
            return None
        if self._unanswered + len(pending.request) > UNANSWERED_BYTES_MAX:
            return None
        if not (event_id := next(self._ids, 0)):
            return None
        self._unanswered += len(pending.request)
        layout = evt.EVT_PUBLISH_REQUEST
        head = layout.unpack(pending.request)
        head = head._replace(id=EvtRequest.PUBLISH_SILENTLY, event=head.event._replace(event_id=event_id))
        return pending._replace(request=layout.pack(head) + pending.request[layout.size :], answered=False)

    def on_request_read(self, pending: Pending) -> None:
        """Record the call.  One without a response has succeeded, and its result is its reserved id."""
        super().on_request_read(pending)
        if not pending.answered:
            event_id = evt.EVT_PUBLISH_REQUEST.unpack(pending.request).event.event_id
            self._record(pending.about.number, CsError.OK, (event_id,))

    def answer(self, message: bytes) -> None:
        """Handle a response.  Any response to a publish replaces the reserve of ids."""
        if self.awaited is not None and self.awaited.what == "publish":
            self._ids = iter(())
            self._unanswered = 0
        super().answer(message)

    def ready(self, pending: Pending) -> Pending | None:
        """Skip calls on a channel that could not be opened, and fill in the event id of a clear."""
        about = pending.about.about
        if about and about[0] == self._refused:
            return None
        if pending.what != "clear" or pending.request:
            return pending
        known = [event for channel, event in self._retained if channel == about[0]]
        if not known:
            return None
        self._retained.remove((about[0], known[0]))
        layout = evt.EVT_CLEAR_REQUEST
        request = pack(layout, EvtRequest.RETENTION_TIME_CLEAR, layout.size, about[0], known[0])
        about = (*about[:2], known[0])
        return pending._replace(request=request, about=pending.about._replace(about=about))

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Handle a response: note a failed open, the reserved ids, and the id of a retained event."""
        super().answered(pending, error, answer)
        about = pending.about.about
        if pending.what == "open" and error != CsError.OK:
            self._refused = about[0]
            if self._refused == self._number:
                self._name, self._subscribed = "", False
        elif pending.what == "take" and error == CsError.OK:
            events = evt.EVT_TAKE_RESPONSE.unpack(answer).events
            self._works_until = self.recorder.now + events * self._event_time
        elif pending.what == "publish" and error == CsError.OK:
            response = evt.EVT_PUBLISH_RESPONSE.unpack(answer)
            self._ids = iter(range(response.event_id + 1, response.event_id + 1 + response.reserved))
            self._published_on = about[0]
            if about[-1]:
                self._retained.append((about[0], response.event_id))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return the event id of a publish, or the events of a take."""
        if error == CsError.OK and pending.what == "publish":
            return (evt.EVT_PUBLISH_RESPONSE.unpack(answer).event_id,)
        if error == CsError.OK and pending.what == "take":
            return tuple(self._taken(answer))
        return ()

    def _taken(self, answer: bytes) -> list[tuple[int, int, int, int, int]]:
        taken = []
        for delivery, event in evt.unpack_taken(answer):
            head = evt.EVT_EVENT.unpack(event)
            message = self.recorder.intern(evt.unpack_data(event, head))
            taken.append(
                (delivery.channel, delivery.subscription, head.event_id, head.publisher_node, message)
            )
        return taken

    def event(self, event: bytes) -> None:
        """Fetch the queued events when notified, as a client's dispatch function does."""
        if RESPONSE_HEADER.unpack(event).id != EvtNotice.AVAILABLE:
            return
        if self._event_time:
            # The notification can precede the response that says how many events there are to work on.
            self.recorder.later(0.0, self._take_after_work)
        else:
            self._take()

    def _take_after_work(self) -> None:
        self.recorder.later(max(0.0, self._works_until - self.recorder.now), self._take)

    def _take(self) -> None:
        layout = evt.EVT_TAKE_REQUEST
        self.call("take", pack(layout, EvtRequest.EVENTS_TAKE, layout.size, EVENTS_AT_ONCE, BYTES_AT_ONCE))
