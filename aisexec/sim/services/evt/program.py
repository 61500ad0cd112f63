"""A program that uses the event service: one channel at a time, and one subscription to all of its events."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.sim.cluster.history import Life
from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, Recorder, pack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtEvent, EvtFilterType, EvtNotice, EvtOpenFlag, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name

EVENTS_AT_ONCE = 16
"""Events that it takes with one call ..."""

BYTES_AT_ONCE = 100_000
"""... and their bytes."""


class EvtProgram(Caller):
    """Calls are about the program's number for the open channel and its name, and then

    publish: message, retention time, with the event's id for a result; clear: event id;
    subscribe, unsubscribe: number of the subscription.  unlink is about the name alone.
    take has what it took for a result: channel's number, subscription, event's id, publishing node and
    message of each.
    """

    service: ClassVar[str] = evt.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME: a channel",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "publish": "NODE PID COUNT SIZE TIME: events that are retained for TIME seconds",
        "clear": "NODE PID: the oldest event that it has published to be retained",
        "subscribe": "NODE PID: to all events of its channel",
        "unsubscribe": "NODE PID",
    }

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        self._number = 0
        self._name = ""
        """Of the channel that will be open when all that is to do is done."""
        self._refused = 0
        """Number of the last channel that could not be opened."""
        self._subscription = 0
        self._subscribed = False
        self._retained: list[tuple[int, int]] = []
        """Channel's number and id of events that it has published to be retained."""

    # What the plan wants of it.

    def want_open(self, name: str) -> None:
        """To publish and to subscribe, created if it is not there."""
        if self._name:
            return
        self._number += 1
        self._name = name
        flags = EvtOpenFlag.PUBLISHER | EvtOpenFlag.SUBSCRIBER | EvtOpenFlag.CREATE
        layout, what = evt.EVT_OPEN_REQUEST, EvtRequest.CHANNEL_OPEN
        request = pack(layout, what, layout.size, self._number, 0, flags, pack_name(name.encode()))
        self._with("open", request)

    def want_close(self) -> None:
        """The channel, not the connection."""
        layout = evt.EVT_CHANNEL_REQUEST
        self._with("close", pack(layout, EvtRequest.CHANNEL_CLOSE, layout.size, self._number))
        self._name, self._subscribed = "", False

    def want_unlink(self, name: str) -> None:
        """Whether or not it has it open."""
        layout = evt.EVT_UNLINK_REQUEST
        request = pack(layout, EvtRequest.CHANNEL_UNLINK, layout.size, pack_name(name.encode()))
        self.call("unlink", request, name)

    def want_publish(self, count: str, size: str, time: str) -> None:
        """Events that are retained for `time`; 0: not at all."""
        layout, retention = evt.EVT_PUBLISH_REQUEST, int(float(time) * 1e9)
        for _ in range(int(count)):
            data = self.recorder.new_message(int(size))
            tail = evt.pack_event_tail((), b"", data)
            event = EvtEvent(0, 0, retention, 0, 0, 0, len(data), 0, 0)
            head = pack(layout, EvtRequest.PUBLISH, layout.size + len(tail), self._number, event)
            self._with("publish", head + tail, self.recorder.intern(data), retention)

    def want_clear(self) -> None:
        """The oldest of the events that it has published to be retained."""
        self._with("clear", b"", 0)

    def want_subscribe(self) -> None:
        """To everything."""
        if self._subscribed or not self._name:
            return
        self._subscription += 1
        self._subscribed = True
        layout, filters = evt.EVT_SUBSCRIBE_REQUEST, evt.pack_filters([(EvtFilterType.PASS_ALL, b"")])
        size = layout.size + len(filters)
        head = pack(layout, EvtRequest.SUBSCRIBE, size, self._number, self._subscription, 1)
        self._with("subscribe", head + filters, self._subscription)

    def want_unsubscribe(self) -> None:
        """Hear no more."""
        if self._subscribed:
            self._subscribed = False
            layout, what = evt.EVT_UNSUBSCRIBE_REQUEST, EvtRequest.UNSUBSCRIBE
            request = pack(layout, what, layout.size, self._number, self._subscription)
            self._with("unsubscribe", request, self._subscription)

    def _with(self, what: str, request: bytes, *about: Any) -> None:
        """A call with the open channel."""
        if self._name:
            self.call(what, request, self._number, self._name, *about)

    # Between it and the executive.

    def ready(self, pending: Pending) -> Pending | None:
        """Nothing can be done with what could not be opened, and cleared only what has an id."""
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
        """A call has come back."""
        super().answered(pending, error, answer)
        about = pending.about.about
        if pending.what == "open" and error != CsError.OK:
            self._refused = about[0]
            if self._refused == self._number:
                self._name, self._subscribed = "", False
        elif pending.what == "publish" and error == CsError.OK and about[-1]:
            self._retained.append((about[0], evt.EVT_PUBLISH_RESPONSE.unpack(answer).event_id))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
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
        """Events wait: take them next, as a program in its dispatch function does."""
        if RESPONSE_HEADER.unpack(event).id == EvtNotice.AVAILABLE:
            layout = evt.EVT_TAKE_REQUEST
            request = pack(layout, EvtRequest.EVENTS_TAKE, layout.size, EVENTS_AT_ONCE, BYTES_AT_ONCE)
            self.call("take", request)
