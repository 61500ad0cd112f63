"""Quorum epochs order rings by when they were quorate."""

from __future__ import annotations

from aisexec.services.base.newest_quorum import AHEAD_MAX, NewestQuorum


class Node:
    def __init__(self, uptime: float, *, device: bool = True) -> None:
        self.now = uptime
        self.quorum = NewestQuorum(lambda: self.now, lambda: device)

    def has_quorum(self, *rings: int) -> int:
        """A node in a ring of its own with the given sequence number."""
        for ring_seq in rings:
            self.quorum.on_offset(ring_seq, self.quorum.epoch_offset(ring_seq))
        return self.quorum.of(rings[-1])


def together(*nodes: Node) -> None:
    for node in nodes:
        node.quorum.on_offset(100, nodes[0].quorum.epoch_offset(100))


def test_later_device_vote_gives_a_higher_epoch() -> None:
    one, other = Node(5.0), Node(70_000.0)
    together(one, other)
    one.now += 10
    other.now += 12
    assert one.has_quorum(104, 108, 112) < other.has_quorum(104)
    one.now += 4
    assert one.has_quorum(116) > other.quorum.of(104)


def test_epoch_is_the_ring_sequence_without_a_device() -> None:
    one = Node(5.0, device=False)
    together(one)
    one.now += 1000
    assert one.has_quorum(104) == 104


def test_epoch_is_the_ring_sequence_without_quorum() -> None:
    one = Node(5.0)
    together(one)
    assert one.quorum.of(104) == 104


def test_offset_fits_its_field_after_years() -> None:
    one = Node(5.0)
    together(one)
    one.now += 1e12
    assert one.quorum.epoch_offset(104) == AHEAD_MAX + 1
