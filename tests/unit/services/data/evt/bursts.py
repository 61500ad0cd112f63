"""Publishers that send as the libraries do, and subscribers that need time, on the engines' virtual clock."""

from __future__ import annotations

import math

from aisexec.icmap import u32
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.evt.support import EVERYTHING, Cluster, pack, publish_request

STEP = 0.002
"""The seconds of one step, and so the time that a message needs to the other nodes."""

WINDOW = 256 * 1024
"""The bytes that a library sends before it waits for a response."""


class Program:
    """One connection with an open channel."""

    def __init__(self, stage, nodeid, name):
        self.client = stage.cluster[nodeid].client()
        self.context = self.client.node.context
        self.handlers = self.client.node.evt.requests()
        assert self.client.open(1, name) is CsError.OK
        stage.programs.append(self)

    def send(self, call, request):
        self.handlers[call].handler(self.client.client, request)

    def response(self):
        for place, (client, answer) in enumerate(self.context.answers):
            if client == self.client.client.id:
                del self.context.answers[place]
                return answer
        return None


class Publisher(Program):
    """Publishes `count` events as fast as it may, up to `per_step` in a step."""

    def __init__(self, stage, nodeid, count, *, size=100, name=b"news", patterns=()):
        super().__init__(stage, nodeid, name)
        self.context.answers.clear()
        self.left = count
        self.per_step = min(200, 2**20 // (size + 1))
        self.data = bytes(size)
        self.patterns = patterns
        self.ids = iter(())
        self.unconfirmed = 0
        self.waits_since = None
        self.waited = 0.0

    @property
    def is_busy(self):
        return self.left > 0 or self.waits_since is not None

    def step(self):
        for _ in range(self.per_step):
            if not (self.may_continue() and self.left):
                return
            self.publish()

    def may_continue(self):
        if self.waits_since is None:
            return True
        if (answer := self.response()) is None:
            return False
        self.waited += self.context.now - self.waits_since
        self.waits_since = None
        self.unconfirmed = 0
        head = RESPONSE_HEADER.unpack(answer)
        assert head.error == CsError.OK
        if (response := evt.EVT_PUBLISH_RESPONSE.unpack(answer)).reserved:
            self.ids = iter(range(response.event_id + 1, response.event_id + 1 + response.reserved))
        return True

    def publish(self):
        self.unconfirmed += evt.EVT_PUBLISH_REQUEST.size + len(self.data)
        event_id = next(self.ids, 0)
        call = EvtRequest.PUBLISH_SILENTLY
        if not event_id or self.unconfirmed > WINDOW:
            call = EvtRequest.PUBLISH
            self.waits_since = self.context.now
        self.left -= 1
        self.send(call, publish_request(1, self.data, self.patterns, event_id=event_id, call=call))
        self.may_continue()


class Subscriber(Program):
    """Needs `seconds` for each event. With `has_read`, it has fetched once before."""

    is_busy = False

    def __init__(self, stage, nodeid, seconds, *, name=b"news", filters=EVERYTHING, has_read=True):
        super().__init__(stage, nodeid, name)
        assert self.client.subscribe(1, 1, filters) is CsError.OK
        if has_read:
            self.client.take()
        self.context.answers.clear()
        self.seconds = seconds
        self.free_at = self.context.now
        self.received = 0
        self.notices = 0
        self.replies = None
        """A publisher that this program's loop calls for each event."""

    def step(self):
        now = self.context.now
        self.free_at = max(self.free_at, now - STEP)
        while self.seconds < math.inf and self.free_at <= now and not (self.replies and self.replies.left):
            request = pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, 64, 128 * 1024)
            self.send(EvtRequest.EVENTS_TAKE, request)
            ids = [evt.EVT_EVENT.unpack(event).event_id for _, event in evt.unpack_taken(self.response())]
            if not ids:
                return
            notices = ids.count(evt.EVENT_ID_LOST)
            self.notices += notices
            self.received += len(ids) - notices
            self.free_at += len(ids) * self.seconds
            if self.replies:
                self.replies.left += len(ids) - notices


class Stage:
    """Three nodes and their programs."""

    def __init__(self, **limits):
        self.cluster = Cluster(1, 2, 3, **{key: u32(value) for key, value in limits.items()})
        self.programs = []

    def counter(self, name):
        return sum(node.evt.counters()[name] for node in self.cluster.nodes.values())

    def run(self, until, within=300.0):
        """Run until a condition holds, and return the seconds that this took."""
        began = self.cluster.now
        while not until():
            assert self.cluster.now - began < within
            for node in self.cluster.nodes.values():
                node.context.room = 1_000_000
                del node.context.sent[: node.read]
                node.read = 0
            for program in self.programs:
                program.step()
            self.cluster.pass_time(STEP)
            assert not any(node.context.closed for node in self.cluster.nodes.values())
        return self.cluster.now - began

    def publish_all(self):
        return self.run(lambda: not any(program.is_busy for program in self.programs))

    def finish(self):
        """Run until all events are published and fetched."""
        self.publish_all()
        self.run(lambda: not self.counter("waiting_events"))

    def kill(self, program):
        self.programs.remove(program)
        program.client.exit()
