"""The compiled fast path and the Python handlers give the same responses, notifications and queues."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from aisexec.icmap import u32
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.evt import engine
from aisexec.services.data.evt._events import EventMessages, EventRequests
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtFilterType, EvtOpenFlag, EvtRequest
from tests.unit.services.data.evt.support import BOTH, EVERYTHING, Cluster, FakeClient, pack, publish_request

pytestmark = pytest.mark.tier("test")

PATTERNS = (b"", b"a", b"ab", b"b")
FAST_PATHS = ("EventMessages", "EventRequests", "EventTaking")
LIMITS = {"queue_events": u32(12), "queue_bytes": u32(20_000), "clients_bytes": u32(40_000)}


def corrupted(draw: random.Random, request: bytes) -> bytes:
    """Return the request with one byte corrupted."""
    place = draw.randrange(16, min(len(request), 96))
    return request[:place] + bytes([draw.randrange(256)]) + request[place + 1 :]


def reserved(client: FakeClient) -> int:
    """Return the client's next reserved event id, or 0 if it has none."""
    left = client.node.evt.connections[client.client.id].ids.left
    return left.start if left else 0


def publish(draw: random.Random, client: FakeClient) -> None:
    call = draw.choice((EvtRequest.PUBLISH, *[EvtRequest.PUBLISH_SILENTLY] * 3))
    event_id = reserved(client)
    if not event_id:
        call = EvtRequest.PUBLISH
    request = publish_request(
        draw.choice((1, 1, 1, 2, 3, 9)),
        bytes(draw.choice((0, 1, 7, 8, 1000, 7000))),
        draw.choices(PATTERNS, k=draw.choice((0, 1, 1, 2))),
        priority=draw.choice((0, 1, 2, 3, 3, 3, 3)),
        retention=draw.choice((0,) * 9 + (10**9,)) if call == EvtRequest.PUBLISH else 0,
        publisher=draw.choice((b"", b"somebody")),
        event_id=draw.choice((event_id,) * 40 + (event_id + 1, 5)) if event_id else 0,
        call=call,
    )
    client.send(corrupted(draw, request) if draw.random() < 0.02 else request)


def take(draw: random.Random, client: FakeClient) -> None:
    numbers = (draw.choice((0, 1, 3, 64)), draw.choice((0, 1000, 100_000, 2**32 - 1)))
    client.send(pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, *numbers))


def subscribe(draw: random.Random, client: FakeClient) -> None:
    filters = [
        (draw.choice(tuple(EvtFilterType)), draw.choice(PATTERNS)) for _ in range(draw.choice((0, 1, 1, 2)))
    ]
    client.subscribe(draw.choice((1, 2)), draw.choice((1, 2, 3)), filters)


def run_workload(seed: int) -> list[object]:
    """Run a random workload on two nodes, and return all output and the final state."""
    draw = random.Random(seed)
    cluster = Cluster(1, 2, **LIMITS)
    programs = [cluster[nodeid].client() for nodeid in (1, 1, 2)]
    output: list[object] = []
    for client in programs:
        assert client.open(1, b"news", BOTH) is CsError.OK
        assert client.open(2, b"other", BOTH) is CsError.OK
        client.open(3, b"news", EvtOpenFlag.SUBSCRIBER)
        client.subscribe(1, 1, EVERYTHING)
    for _ in range(400):
        client = draw.choice(programs)
        client.node.context.room = draw.choice((0, *[1000] * 20))
        what = draw.choices((publish, take, subscribe), (20, 6, 1))[0]
        what(draw, client)
        client.node.context.room = 1000
        if draw.random() < 0.03:
            cluster.pass_time(draw.choice((0.1, 0.1, 70.0)))
            client.unsubscribe(1, draw.choice((1, 2)))
        if draw.random() < 0.7:
            try:
                cluster.run()
            except AnomalyError as error:
                output.append(str(error))
    cluster.run()
    for node in cluster.nodes.values():
        context = node.context
        output += [context.answers, context.events, context.closed, context.sent, node.evt.counters()]
        output += [(c.notified, c.lost, c.queue.events, c.queue.bytes) for c in node.evt.connections]
    return output


@pytest.mark.tier("all", after=1)
@pytest.mark.tier("all", from_seed=1)
@pytest.mark.parametrize("seed", range(20))
def test_fast_path_matches_the_python_handlers(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    ours = run_workload(seed)
    for name in FAST_PATHS:
        monkeypatch.setattr(engine, name, lambda *parts: parts[-1])
    theirs = run_workload(seed)
    for mine, other in zip(ours, theirs, strict=True):
        assert mine == other


def test_ordinary_events_stay_on_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    left: list[object] = []

    def watched(quick: Callable[..., object]) -> Callable[..., object]:
        return lambda *parts: quick(*parts[:-1], lambda source, message: left.append(message))

    cluster = Cluster(1, 2)
    programs = [cluster[nodeid].client() for nodeid in (1, 2)]
    for client in programs:
        client.open(1)
        client.subscribe(1)
    for _ in range(2):
        programs[0].publish(1)
    for name, quick in (("EventMessages", EventMessages), ("EventRequests", EventRequests)):
        monkeypatch.setattr(engine, name, watched(quick))
    programs[0].send(
        publish_request(1, b"news", event_id=reserved(programs[0]), call=EvtRequest.PUBLISH_SILENTLY)
    )
    cluster.run()
    assert left == []
    assert [client.data() for client in programs] == [[b"", b"", b"news"]] * 2
