"""Tests which node holds the token of an idle ring, and how it is released."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import pytest

from aisexec.totem import wire
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import Unicast
from tests.unit.totem.test_twin_visit import GROUP, NODES, Upper, sent_frames

REPRESENTATIVE = 1


class Ring:
    """An idle ring of three nodes on a network without latency."""

    def __init__(self, *, aisexec_members: bool = True) -> None:
        self.uppers = {node: Upper() for node in NODES}
        self.nodes = {node: Totem(Settings(), node, 0, self.uppers[node]) for node in NODES}
        self.flights: deque[tuple[int, bytes]] = deque()
        self.deaf: set[int] = set()
        self.now = 0.0
        for node, upper in self.uppers.items():
            upper.totem = self.nodes[node]
            self.nodes[node].start(0.0)
            self.carry_out(node)
        self.run_until(lambda: all(node.core.memb == NODES for node in self.nodes.values()))
        for node in self.nodes.values():
            node.core.widen(aisexec_members)
        self.run_until_idle()

    def carry_out(self, node: int) -> None:
        self.flights.extend(sent_frames(node, self.nodes[node].take_effects()))

    def step(self) -> None:
        """Deliver the next frame or, if there is none, run the next timer."""
        if self.flights:
            to, frame = self.flights.popleft()
            if to not in self.deaf or frame[3] != wire.FrameType.MCAST:
                self.nodes[to].receive([(frame, "sender")], self.now)
                self.carry_out(to)
            return
        self.now = min(node.next_timer() or self.now + 1 for node in self.nodes.values())
        for node, totem in self.nodes.items():
            if (totem.next_timer() or self.now + 1) <= self.now:
                totem.handle_timer(self.now)
                self.carry_out(node)

    def run_until(self, until: Callable[[], bool]) -> None:
        for _ in range(20_000):
            if until():
                return
            self.step()
        raise AssertionError("the condition was never met")

    def holders(self) -> list[int]:
        return [node for node, totem in self.nodes.items() if totem.core.held_here]

    def run_until_idle(self) -> None:
        self.run_until(lambda: not self.flights and bool(self.holders()))

    def send(self, node: int, text: bytes, *, safe: bool = False) -> None:
        assert self.nodes[node].submit(GROUP, [text], safe=safe)
        self.carry_out(node)

    def delivered_at(self, text: bytes) -> list[int]:
        return [node for node, upper in self.uppers.items() if text in upper.delivered]

    def hold_cancels(self) -> int:
        return sum(totem.stats.token_hold_cancel_tx for totem in self.nodes.values())


@pytest.mark.parametrize("sender", NODES)
def test_last_sender_holds_the_token(sender: int) -> None:
    ring = Ring()
    assert ring.holders() == [REPRESENTATIVE]
    ring.send(sender, b"once")
    ring.run_until(lambda: ring.delivered_at(b"once") == list(NODES))
    for _ in range(5):  # hold times
        ring.run_until_idle()
        assert ring.holders() == [sender]
        until = ring.now + Settings().hold
        ring.run_until(lambda until=until: ring.now >= until)  # type: ignore[misc]


def test_holder_sends_without_requesting_the_token() -> None:
    ring = Ring()
    for number in range(5):
        ring.run_until_idle()
        asked, now = ring.hold_cancels(), ring.now
        ring.send(2, b"again %d" % number)
        ring.run_until(lambda number=number: ring.delivered_at(b"again %d" % number) == list(NODES))  # type: ignore[misc]
        assert ring.now == now
        assert ring.hold_cancels() - asked == (number == 0)  # another node holds it at first


def test_other_nodes_request_the_token() -> None:
    ring = Ring()
    for number in range(6):
        sender = NODES[(1 + number) % 3]
        ring.run_until_idle()
        asked, now = ring.hold_cancels(), ring.now
        ring.send(sender, b"in turn %d" % number)
        ring.run_until(lambda number=number: ring.delivered_at(b"in turn %d" % number) == list(NODES))  # type: ignore[misc]
        assert (ring.hold_cancels() - asked, ring.now) == (1, now)


def test_representative_holds_the_token_on_a_ring_with_corosync() -> None:
    ring = Ring(aisexec_members=False)
    for number in range(3):
        ring.send(2, b"now and then %d" % number)
        ring.run_until_idle()
        assert ring.holders() == [REPRESENTATIVE]
        assert ring.hold_cancels() == number + 1


def test_message_sent_with_a_reclaimed_token_is_not_safe_before_all_have_it() -> None:
    """A reclaimed token looks as if it had completed a rotation, but has not."""
    ring = Ring()
    ring.send(2, b"first")
    ring.run_until_idle()
    ring.deaf = {3}
    for number in range(3):
        ring.send(2, b"safe %d" % number, safe=True)
        for _ in range(200):
            ring.step()
        assert ring.delivered_at(b"safe %d" % number) == []
    ring.deaf = set()
    ring.run_until(lambda: ring.delivered_at(b"safe 2") == list(NODES))


def test_hold_cancel_does_not_retransmit_a_reclaimed_token() -> None:
    """A retransmission would create a second token."""
    ring = Ring()
    ring.send(2, b"first")
    ring.run_until_idle()
    holder = ring.nodes[2]
    assert holder.submit(GROUP, [b"second"])
    head = wire.header(wire.FrameType.HOLD_CANCEL, 3)
    ask = wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(head, holder.core.ring_id))
    holder.receive([(ask, "sender")] * 2, ring.now)
    sent = [effect for effect in holder.take_effects() if isinstance(effect, Unicast)]
    assert [effect.nodeid for effect in sent] == [2]
