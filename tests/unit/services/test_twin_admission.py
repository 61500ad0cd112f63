"""Batched admission must give the same packets, effects and counts as handling requests one by one."""

from __future__ import annotations

import random
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import pytest

from aisexec.node.effects import ExecutiveEffect
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.messages import CPG_MCAST
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.totem.settings import Settings
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX
from aisexec.totem.types import Configuration, RingId, Unicast
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.cpg import MCAST_REQUEST, CpgRequest, Guarantee
from aisexec_ipc.layouts.evs import MESSAGE_MAX, EvsRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from tests.harness.requests import (
    Memory,
    fragment_request,
    join_request,
    mcast_request,
)
from tests.harness.shared.unit.evs_requests import groups_request, to_joined
from tests.harness.simulated import FAST

pytestmark = pytest.mark.tier("test")

CLIENT = 7
OTHER = 8


class Alone:
    """A daemon in a ring of one, whose token arrives on demand."""

    def __init__(self, settings: Settings) -> None:
        self.executive = Executive(settings, 1, 0, ExecutiveOptions(), Memory())
        self.executive.core.take_loopback = None
        self.effects: list[ExecutiveEffect] = []
        self.now = 0.0
        self.executive.start(self.now)
        self.turns(until=lambda: self.executive.ready)
        for client in (CLIENT, OTHER):
            self.executive.connections.open(client, "cpg", 100 + client, 0, 0)
            self.requests(client, [join_request(b"a group", 100 + client)])
        self.turns(until=lambda: len(self.cpg.processes) == 2)
        self.effects.clear()

    @property
    def cpg(self) -> Cpg:
        service = self.executive.services[Cpg.id]
        assert isinstance(service, Cpg)
        return service

    def turns(self, until: Callable[[], object]) -> None:
        for _ in range(200):
            self.token()
            if until():
                return
        raise AssertionError("never came")

    def token(self) -> None:
        """Process our own pending packets, or else the next timer."""
        effects = self.executive.take_effects()
        self.effects += effects
        frames = [effect.frame for effect in effects if isinstance(effect, Unicast)]
        if frames:
            self.executive.receive([(frame, "self") for frame in frames], self.now)
            return
        due = self.executive.next_timer()
        assert due is not None
        self.now = max(self.now, due)
        self.executive.handle_timer(self.now)

    def requests(self, client: int, messages: list[bytes]) -> int:
        taken = 0
        while taken < len(messages):
            some = self.executive.intake.take(client, messages, taken)
            if not some:
                break
            taken += some
        return taken

    def waiting(self) -> list[tuple[bytes, int]]:
        """The packets waiting to be sent, staged ones included."""
        totem = self.executive.totem
        totem.packer.flush()
        return [*totem.core.q_new, *totem.core.q_trans]


class Pair:
    """Feeds the same requests to a batching and a non-batching daemon."""

    def __init__(self, settings: Settings = FAST) -> None:
        self.together = Alone(settings)
        self.apart = Alone(settings)
        self.apart.executive.intake.take_multicasts = lambda *_: 0  # type: ignore[method-assign, assignment]

    def both(self, act: Callable[[Alone], object]) -> Any:
        """Return the result, which must be the same for both daemons."""
        results = [act(side) for side in (self.together, self.apart)]
        assert results[0] == results[1]
        return results[0]

    def requests(self, messages: Sequence[bytes], client: int = CLIENT) -> int:
        taken: int = self.both(lambda side: side.requests(client, list(messages)))
        return taken

    def compare(self) -> list[tuple[bytes, int]]:
        """Assert that both daemons have sent, answered and queued the same."""
        packets: list[tuple[bytes, int]] = self.both(Alone.waiting)
        self.both(lambda side: plain(side.executive.take_effects()))
        self.both(lambda side: plain(side.effects))
        self.both(lambda side: side.executive.totem.stats)
        self.both(lambda side: side.executive.flow_level())
        return packets


def plain(effects: Sequence[ExecutiveEffect]) -> list[object]:
    """Return the effects in a comparable form."""
    return [_events(effect) if isinstance(effect, EventBatch) else effect for effect in effects]


def _events(batch: EventBatch) -> list[tuple[tuple[int, ...], bytes]]:
    return [
        (clients, bytes(batch.event(index)))
        for clients, first, last in batch.runs()
        for index in range(first, last)
    ]


def raw(number: int, size: int, guarantee: int, msglen: int, body: bytes) -> bytes:
    """Return a multicast request with arbitrary, possibly inconsistent fields."""
    fields = cpg.McastRequest(number, size, 0, guarantee, msglen)
    return MCAST_REQUEST.pack(fields) + body


def ordinary(draw: random.Random) -> bytes:
    size = draw.choice((0, 1, draw.randrange(200), draw.randrange(200), 1000, draw.randrange(9000)))
    return mcast_request(draw.randbytes(size), draw.choice((2, 2, 2, 2, 2, 2, 0, 1, 3, 9)))


def strange(draw: random.Random) -> bytes:
    """Return a random unusual or malformed request."""
    body = draw.randbytes(draw.randrange(300))
    right = MCAST_REQUEST.size + len(body)
    number = int(CpgRequest.MCAST)
    return draw.choice((
        raw(number, right + draw.choice((-1, 1, 1 << 20)), 2, len(body), body),
        raw(number, right, 2, len(body) + draw.choice((1, 1 << 31)), body),
        raw(number, right, 2, max(0, len(body) - 5), body),  # longer than its declared size
        raw(number, right, 2, 0xFFFFFFFF, body),
        raw(draw.choice((-1, 3, 12, 99, 1 << 30)), right, 2, len(body), body),
        raw(number, right, 2, len(body), body)[: draw.randrange(16, MCAST_REQUEST.size)],
        REQUEST_HEADER.pack(RequestHeader(CpgRequest.MCAST, 16)),
        REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, 16)),
        fragment_request(1, body, 10_000),
        join_request(b"another", 5),
        draw.randbytes(draw.randrange(60)),
        b"",
    ))  # fmt: skip


def batch(draw: random.Random, odd: float) -> list[bytes]:
    return [strange(draw) if draw.random() < odd else ordinary(draw) for _ in range(draw.randint(1, 60))]


@pytest.mark.tier("ci", from_seed=1)
@pytest.mark.tier("ci", from_seed=5)
@pytest.mark.parametrize("seed", range(30))
def test_random_requests_behave_the_same(seed: int) -> None:
    draw = random.Random(seed)
    settings = replace(FAST, net_mtu=draw.choice((500, 1410, 8910)), max_messages=draw.choice((1, 5, 17)))
    pair = Pair(settings)
    odd = draw.choice((0.0, 0.02, 0.2))
    packets = 0
    for _ in range(30):
        messages = batch(draw, odd)
        pair.requests(messages, draw.choice((CLIENT, CLIENT, OTHER)))
        if draw.random() < 0.5:
            packets += len(pair.compare())
        for _ in range(draw.randrange(4)):
            pair.both(Alone.token)
    assert packets


@pytest.mark.tier("ci")
def test_both_run_out_of_room_at_the_same_message() -> None:
    """Check all sizes against both limits: waiting frames, and room in the queue."""
    for admission in (68, 1 << 20):
        for size in (0, 100, 1399, 5000, 200_000):
            pair = Pair()
            for side in (pair.together, pair.apart):
                side.executive.admission.waiting_max = admission
            taken = 0
            while some := pair.requests([mcast_request(bytes(size))] * 50):
                taken += some
            assert taken
            assert pair.compare()


def test_largest_deliverable_message() -> None:
    for size in (cpg.DELIVER_MAX - 1, cpg.DELIVER_MAX, cpg.DELIVER_MAX + 1, EXECUTIVE_MESSAGE_MAX):
        pair = Pair()
        assert pair.requests([mcast_request(b"before"), mcast_request(bytes(size)), mcast_request(b"behind")])
        assert (len(pair.compare()) > 700) == (size <= cpg.DELIVER_MAX)


def test_long_request_with_a_short_payload() -> None:
    for size in (EXECUTIVE_MESSAGE_MAX - 1, EXECUTIVE_MESSAGE_MAX):
        pair = Pair()
        assert pair.requests([raw(CpgRequest.MCAST, size, 2, 5, bytes(size - MCAST_REQUEST.size))]) == 1
        assert len(pair.compare()) == (size < EXECUTIVE_MESSAGE_MAX)


def test_client_without_a_group_sends_nothing() -> None:
    pair = Pair()
    pair.both(lambda side: side.executive.connections.open(9, "cpg", 109, 0, 0))
    assert pair.requests([mcast_request(b"x")] * 10, 9) == 10
    assert pair.compare() == []


def test_messages_go_to_the_clients_current_group() -> None:
    pair = Pair()
    assert pair.requests([mcast_request(b"first")])
    leave = cpg.LEAVE_REQUEST.pack(
        cpg.LeaveRequest(CpgRequest.LEAVE, cpg.LEAVE_REQUEST.size, 7, b"a group", 107)
    )
    assert pair.requests([leave])
    pair.both(lambda side: side.turns(until=lambda: len(side.cpg.processes) == 1))
    assert pair.requests([mcast_request(b"dropped")])
    assert pair.compare() == []
    assert pair.requests([join_request(b"second group", 4711), mcast_request(b"second")]) == 2
    ((packet, _),) = pair.compare()
    at = packet.index(b"second group", packet.index(b"second group") + 1)
    mcast = CPG_MCAST.unpack(packet, at - CPG_MCAST.offset_of("group") - 8)
    assert (mcast.group.value.rstrip(b"\0"), mcast.pid, mcast.source.conn) == (b"second group", 4711, CLIENT)


def test_nothing_is_admitted_during_synchronisation() -> None:
    pair = Pair()
    pair.both(
        lambda side: side.executive.configuration(Configuration(True, (1,), (), (), RingId(1, 1 << 20)))
    )
    local_get = REQUEST_HEADER.pack(RequestHeader(CpgRequest.LOCAL_GET, 16))
    assert pair.requests([local_get, mcast_request(b"x"), local_get]) == 1


def test_held_token_is_woken_once() -> None:
    pair = Pair()
    pair.both(lambda side: side.turns(until=lambda: side.executive.totem.core.token_held))
    pair.both(lambda side: plain(side.executive.take_effects()))
    pair.requests([mcast_request(b"x")] * 20)
    effects = pair.both(lambda side: plain(side.executive.take_effects()))
    assert [type(effect) for effect in effects] == [Unicast]
    assert pair.both(lambda side: side.executive.totem.stats.token_hold_cancel_tx) == 0
    pair.compare()


def test_requested_guarantee_is_kept() -> None:
    pair = Pair()
    kinds = [Guarantee.AGREED, Guarantee.SAFE, Guarantee.SAFE, Guarantee.FIFO, Guarantee.UNORDERED, 99]
    pair.requests([mcast_request(b"x", kind) for kind in kinds])
    assert [guarantee for _, guarantee in pair.compare()] == [0, 1, 0]


@pytest.mark.parametrize("count", [1, 5, 60])
def test_evs_clients(count: int) -> None:
    """With five groups, the EVS header has the same size as that of CPG."""
    draw, pair = random.Random(count), Pair()
    pair.both(lambda side: side.executive.connections.open(9, "evs", 109, 0, 0))
    join = groups_request(EvsRequest.JOIN, [str(number) for number in range(count)])
    assert pair.requests([join], 9) == 1
    for size in (0, 100, 5000, MESSAGE_MAX, MESSAGE_MAX + 1):
        assert pair.requests([to_joined(draw.randbytes(size), kind) for kind in (2, 3)], 9)
        pair.compare()
        pair.both(lambda side: side.turns(until=lambda: not side.waiting()))


def test_header_of_the_wrong_size_is_rejected() -> None:
    executive = Alone(FAST).executive
    with pytest.raises(ValueError, match="head of 3 bytes"):
        executive.intake.take_multicasts(b"abc", [mcast_request(b"x")], 0)


@pytest.mark.parametrize(("padding", "is_kept"), [(0, True), (500_000, False)])
def test_send_queue_keeps_no_padding_that_it_does_not_count(padding, is_kept):
    daemon = Alone(replace(FAST, net_mtu=65_000))
    body = bytes(300_000 + padding)
    request = raw(CpgRequest.MCAST, MCAST_REQUEST.size + len(body), 2, 300_000, body)
    references = sys.getrefcount(request)
    assert daemon.requests(CLIENT, [request]) == 1
    assert daemon.waiting()
    assert (sys.getrefcount(request) > references) == is_kept
