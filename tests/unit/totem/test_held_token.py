"""Tests which node holds the token of an idle ring, and how it is released."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import pytest

from aisexec.totem import wire
from aisexec.totem._visit import note_rotation
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import Unicast
from tests.harness.shared.unit.totem import GROUP, NODES, Upper, sent_frames

REPRESENTATIVE = 1


class Ring:
    """An idle ring of three nodes on a network without latency."""

    def __init__(self, *, aisexec_members: bool = True, parking: tuple[int, ...] = ()) -> None:
        self.uppers = {node: Upper() for node in NODES}
        self.nodes = {
            node: Totem(Settings(parks_token=node in parking), node, 0, self.uppers[node]) for node in NODES
        }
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


@pytest.mark.parametrize("parking", [(), NODES])
def test_message_sent_with_a_reclaimed_token_is_not_safe_before_all_have_it(parking: tuple[int, ...]) -> None:
    """A reclaimed token looks as if it had completed a rotation, but has not."""
    ring = Ring(parking=parking)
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


def next_is_token_for(ring: Ring, node: int) -> bool:
    to, frame = ring.flights[0] if ring.flights else (0, b"")
    return to == node and frame[3] == wire.FrameType.ORF_TOKEN


def rotate(ring: Ring, node: int) -> None:
    """Run until the token is about to arrive at `node`, and has left every other member since."""
    ring.run_until(lambda: next_is_token_for(ring, NODES[node % len(NODES)]))
    ring.run_until(lambda: next_is_token_for(ring, node))


@pytest.mark.parametrize("aisexec_members", [True, False])
@pytest.mark.parametrize("deaf", [set(), {2}, {3}])
def test_sender_delivers_a_safe_message_after_one_rotation(aisexec_members: bool, deaf: set[int]) -> None:
    ring = Ring(aisexec_members=aisexec_members)
    ring.deaf = deaf
    ring.send(1, b"safe", safe=True)
    ring.run_until(lambda: ring.nodes[1].core.my_high_seq != ring.nodes[1].core.my_high_delivered)
    rotate(ring, 1)
    assert ring.delivered_at(b"safe") == []
    ring.step()
    assert ring.delivered_at(b"safe") == ([] if deaf else [1])


def test_aru_that_was_raised_during_the_rotation_makes_nothing_safe() -> None:
    """Node 2 lacks a message, but does not show it, because node 3 has lowered the aru even further."""
    ring = Ring()
    ring.deaf = {3}
    ring.send(1, b"first")
    rotate(ring, 1)
    ring.deaf = {2}
    ring.send(1, b"safe", safe=True)
    core = ring.nodes[1].core
    ring.nodes[3].receive([(core.regular_q.get(core.my_high_seq), "sender")], ring.now)
    rotate(ring, 1)
    assert wire.read_orf_token(ring.flights[0][1]).aru == core.my_high_seq
    ring.step()
    assert ring.delivered_at(b"safe") == []


def test_only_the_next_token_makes_a_message_safe_ahead_of_its_visit() -> None:
    ring = Ring()
    ring.send(1, b"safe", safe=True)
    rotate(ring, 1)
    sender = ring.nodes[1]
    for token, delivered_at in ((sender.core.last_token_frame, []), (ring.flights[0][1], [1])):
        note_rotation(sender.core, token)
        sender.deliver()
        assert ring.delivered_at(b"safe") == delivered_at
    assert sender.core.rotation_began_at == sender.core.last_token_at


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


def passes_until_idle(ring: Ring, sender: int, text: bytes, *, safe: bool = False) -> int:
    """Send a message, and return how often the token passes node 1 until it is held again."""
    stats, now = ring.nodes[1].stats, ring.now
    before = stats.orf_token_rx
    ring.send(sender, text, safe=safe)
    ring.run_until_idle()
    assert (ring.delivered_at(text), ring.holders(), ring.now) == (list(NODES), [sender], now)
    return stats.orf_token_rx - before


@pytest.mark.parametrize(("safe", "rotations"), [(False, 1), (True, 2)])
def test_token_is_parked_as_soon_as_all_have_delivered(safe: bool, rotations: int) -> None:
    ring = Ring(parking=NODES)
    for sender in (3, 2):
        passes_until_idle(ring, sender, b"fetches %d" % sender, safe=safe)
        assert passes_until_idle(ring, sender, b"again %d" % sender, safe=safe) == rotations


@pytest.mark.parametrize("parking", [(1, 2), (2, 3), (2,)])
def test_member_that_counts_rotations_prevents_parking(parking: tuple[int, ...]) -> None:
    """Release 1.4.0 clears the parking count, and so does a node with a configured seqno_unchanged_const."""
    ring = Ring(parking=parking)
    for number, sender in enumerate((2, 3, 1, 1, 2)):
        assert passes_until_idle(ring, sender, b"%d" % number) > Settings().seqno_unchanged_const


def test_parked_token_makes_one_rotation_for_each_hold_time() -> None:
    ring = Ring(parking=NODES)
    passes_until_idle(ring, 2, b"once")
    stats, holds = ring.nodes[1].stats, 2 * Settings().seqno_unchanged_const
    before, until = stats.orf_token_rx, ring.now + (holds - 0.5) * Settings().hold
    ring.run_until(lambda: ring.now >= until)
    ring.run_until_idle()
    assert (stats.orf_token_rx - before, ring.holders()) == (holds, [2])
    assert stats.memb_merge_detect_tx >= holds // 2


def test_token_that_is_lost_on_its_way_to_be_parked_is_soon_retransmitted() -> None:
    ring = Ring(parking=NODES)
    passes_until_idle(ring, 1, b"first")
    began = ring.now
    ring.send(1, b"second")
    ring.run_until(lambda: [(to, frame[3]) for to, frame in ring.flights] == [(3, wire.FrameType.ORF_TOKEN)])
    ring.flights.clear()
    ring.run_until_idle()
    assert 0 < ring.now - began < 0.05


@pytest.mark.parametrize("parking", [(), NODES])
def test_message_does_not_wait_after_its_node_has_used_a_held_token_for_nothing(parking):
    ring = Ring(parking=parking)
    ring.send(2, b"first")
    until = ring.now + 39.5 * Settings().hold
    ring.run_until(lambda: ring.now >= until)
    ring.run_until_idle()
    (holder,) = ring.holders()
    ring.nodes[holder].core.now = ring.now
    ring.nodes[holder].call_when_token_passed()
    ring.nodes[holder].handle_timer(ring.now)
    ring.carry_out(holder)
    while ring.flights:
        ring.step()
    began = ring.now
    ring.send(holder, b"second")
    ring.run_until(lambda: ring.delivered_at(b"second") == list(NODES))
    assert ring.now - began < Settings().hold / 10
