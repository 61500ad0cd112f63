"""The compiled calls of a gRPC connection do what their twins do, on random and damaged requests."""

import random
from types import SimpleNamespace

import pytest

from aisexec_ipc import kv
from aisexec_tools.gateway import _grpc_call, limits
from aisexec_tools.gateway._http2 import DATA, END, PING, REQUEST
from aisexec_tools.gateway.errors import DEADLINE_EXCEEDED, TOO_MANY_REQUESTS
from tests.fuzz.flat import mutate_binary
from tests.gateway.clients import encode, request_headers
from tests.gateway.offline import result_for
from tests.gateway.random_calls import RandomCalls
from tests.twins import grpc_call

TIMEOUTS = (
    b"", b"S", b"5", b"0n", b"30S", b"7H", b"2M", b"99999999m", b"100000000m", b"4999832u", b"5s", b"-5S",
    b"/S", b":S", b"5\0", b"5SS", b"\xff5S",
)  # fmt: skip
CONTENT_TYPES = (b"application/grpc",) * 20 + (b"application/grpc+proto", b"application/grp", b"")


class Owner:
    """Plays the connection and the store, and records all that the calls do."""

    def __init__(self, module, seed):
        self._module, self._draw = module, random.Random(seed)
        self.peer = SimpleNamespace(store=self, budget=limits.Budget(), refusal=None, is_local=bool(seed % 2))
        self.calls, self.log, self._unanswered = {}, [], []

    def call(self, request, callback, is_local=False):
        self.log.append((request, is_local))
        self._unanswered.append((request, callback))

    def finish_at_once(self, stream, answer):
        self.log.append((stream, answer))
        return self._draw.random() < 0.5

    def schedule(self, call):
        self.log.append(call.stream)

    def on_event(self, *event):
        self.log.append(event)

    def step(self, events):
        """Handle one read, end some calls early, and answer the others. Return what has happened."""
        draw, self.log = self._draw, []
        self.peer.refusal = TOO_MANY_REQUESTS if draw.random() < 0.03 else None
        self._module.dispatch(events, self, self.calls, 1000.0)
        for call in self.calls.values():
            if draw.random() < 0.01:
                draw.choice((call.abandon, call.close, lambda call=call: call.end(DEADLINE_EXCEEDED)))()
        while self._unanswered and draw.random() < 0.9:
            request, callback = self._unanswered.pop(0)
            header = kv.Header(*(draw.choice((0, *[usual] * 9)) for usual in (2**64 - 1, 3, 200, 7)))
            header = header._replace(revision=header.revision * draw.randint(1, 2))
            result = result_for(request)
            callback(kv.Answer(1, header, kv.Failure(kv.Error.TIMEOUT) if result is None else result))
        return self.log, self.peer.budget.used, list(map(state_of, self.calls.values()))


def state_of(call):
    unsent = call.unsent.take(40) if call.unsent else b""
    return call.deadline, call.send_deadline, call.needs_leader, call.has_ended, call.status, unsent


def events_of(stream, calls, draw):
    path, request = calls.call()
    data = encode(path, request) * draw.choice((0, 2, 3, *[1] * 12))
    data = mutate_binary(data, draw) if data and draw.random() < 0.2 else data
    grpc_path = dict(request_headers(path if draw.random() < 0.97 else "KV/Unknown"))[":path"].encode()
    headers = grpc_path, draw.choice(CONTENT_TYPES), draw.choice(TIMEOUTS), draw.choice((b"", b"true", b"t"))
    cuts = [0, *sorted(draw.randint(0, len(data)) for _ in range(draw.choice((0, 0, 1, 5)))), len(data)]
    parts = [(DATA, stream, data[cuts[place] : cuts[place + 1]]) for place in range(len(cuts) - 1)]
    return [(REQUEST, stream, headers), *parts, draw.choice([(END, stream, None)] * 9 + [(PING, 0, b"")])]


@pytest.mark.parametrize("seed", range(20))
def test_calls_agree_with_their_twins(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(limits, "SMALL_BYTES", 10)
        monkeypatch.setattr(limits, "BUFFERED_BYTES_MAX", 10 * seed)
        monkeypatch.setattr(limits, "BODY_BYTES_MAX", 200)
    draw, calls = random.Random(seed), RandomCalls(seed)
    compiled, plain = Owner(_grpc_call, seed), Owner(grpc_call, seed)
    streams = [events_of(stream, calls, draw) for stream in range(1, 120, 2)]
    events = []
    while streams:
        own = draw.choice(streams[:3])
        events.append(own.pop(0))
        streams = list(filter(None, streams))
        if draw.random() < 0.2 or not streams:
            assert compiled.step(events) == plain.step(events)
            events = []
    for call in compiled.calls.values():
        call.close()
    assert compiled.peer.budget.used == 0
