"""With whom the token of an idle ring rests, and how it goes on."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

import pytest

from aisexec.totem import wire
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import Unicast
from tests.unit.totem.test_twin_visit import GROUP, NODES, Upper, under_way

REPRESENTATIVE = 1


class Ring:
    """Three executives on a network that takes no time; up and idle."""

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
        self.go_on(lambda: all(node.core.memb == NODES for node in self.nodes.values()))
        for node in self.nodes.values():
            node.core.widen(aisexec_members)
        self.rest()

    def carry_out(self, node: int) -> None:
        self.flights.extend(under_way(node, self.nodes[node].take_effects()))

    def step(self) -> None:
        """The next frame, or the next timer."""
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

    def go_on(self, until: Callable[[], bool]) -> None:
        for _ in range(20_000):
            if until():
                return
            self.step()
        raise AssertionError("never came")

    def keepers(self) -> list[int]:
        return [node for node, totem in self.nodes.items() if totem.core.rests_here]

    def rest(self) -> None:
        self.go_on(lambda: not self.flights and bool(self.keepers()))

    def say(self, node: int, text: bytes, *, safe: bool = False) -> None:
        assert self.nodes[node].submit(GROUP, [text], safe=safe)
        self.carry_out(node)

    def heard(self, text: bytes) -> list[int]:
        return [node for node, upper in self.uppers.items() if text in upper.delivered]

    def asked(self) -> int:
        return sum(totem.stats.token_hold_cancel_tx for totem in self.nodes.values())


@pytest.mark.parametrize("speaker", NODES)
def test_it_rests_with_who_spoke_last(speaker: int) -> None:
    ring = Ring()
    assert ring.keepers() == [REPRESENTATIVE]
    ring.say(speaker, b"once")
    ring.go_on(lambda: ring.heard(b"once") == list(NODES))
    for _ in range(5):  # hold times
        ring.rest()
        assert ring.keepers() == [speaker]
        until = ring.now + Settings().hold
        ring.go_on(lambda until=until: ring.now >= until)  # type: ignore[misc]


def test_who_has_it_speaks_at_once() -> None:
    ring = Ring()
    for number in range(5):
        ring.rest()
        asked, now = ring.asked(), ring.now
        ring.say(2, b"again %d" % number)
        ring.go_on(lambda number=number: ring.heard(b"again %d" % number) == list(NODES))  # type: ignore[misc]
        assert ring.now == now
        assert ring.asked() - asked == (number == 0)  # the first time it rests elsewhere


def test_who_has_it_not_asks_for_it() -> None:
    ring = Ring()
    for number in range(6):
        speaker = NODES[(1 + number) % 3]
        ring.rest()
        asked, now = ring.asked(), ring.now
        ring.say(speaker, b"in turn %d" % number)
        ring.go_on(lambda number=number: ring.heard(b"in turn %d" % number) == list(NODES))  # type: ignore[misc]
        assert (ring.asked() - asked, ring.now) == (1, now)


def test_beside_corosync_it_rests_with_the_representative() -> None:
    ring = Ring(aisexec_members=False)
    for number in range(3):
        ring.say(2, b"now and then %d" % number)
        ring.rest()
        assert ring.keepers() == [REPRESENTATIVE]
        assert ring.asked() == number + 1


def test_what_is_said_at_once_is_not_safe_before_all_have_it() -> None:
    """The token has not gone round, though it came as if it had."""
    ring = Ring()
    ring.say(2, b"first")
    ring.rest()
    ring.deaf = {3}
    for number in range(3):
        ring.say(2, b"safe %d" % number, safe=True)
        for _ in range(200):
            ring.step()
        assert ring.heard(b"safe %d" % number) == []
    ring.deaf = set()
    ring.go_on(lambda: ring.heard(b"safe 2") == list(NODES))


def test_a_token_that_was_taken_up_is_not_sent_again_by_who_waits_for_it() -> None:
    """There would be two of them."""
    ring = Ring()
    ring.say(2, b"first")
    ring.rest()
    holder = ring.nodes[2]
    assert holder.submit(GROUP, [b"second"])
    head = wire.header(wire.FrameType.HOLD_CANCEL, 3)
    ask = wire.HOLD_CANCEL.pack(wire.HoldCancelFrame(head, holder.core.ring_id))
    holder.receive([(ask, "sender")] * 2, ring.now)
    sent = [effect for effect in holder.take_effects() if isinstance(effect, Unicast)]
    assert [effect.nodeid for effect in sent] == [2]
