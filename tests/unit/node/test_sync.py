"""Tests that all members synchronise their services in the same order."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

import pytest

from aisexec.node.sync import Sync
from aisexec.services.base.messages import (
    AISEXEC_MARK,
    BARRIER,
    HAS_CHARTERS,
    SERVICE_BUILD,
    Barrier,
    ExecHeader,
    ServiceBuild,
    SyncMessage,
)
from aisexec.services.base.service import Service
from aisexec.totem.types import Configuration, RingId
from tests.unit.services.support import StageContext

RING = RingId(1, 5)
NEXT = RingId(1, 9)


class Recorder(Service):
    syncs: ClassVar[bool] = True

    def __init__(self, number: int, calls: list[tuple[object, ...]], steps: int = 1) -> None:
        super().__init__(StageContext())
        self.number = number
        self.calls = calls
        self.steps = steps

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self.calls.append(("init", self.number, tuple(trans), tuple(members)))
        self.left = self.steps

    def sync_process(self) -> bool:
        self.left -= 1
        self.calls.append(("process", self.number))
        return self.left <= 0

    def sync_activate(self) -> None:
        self.calls.append(("activate", self.number))

    def sync_abort(self) -> None:
        self.calls.append(("abort", self.number))


class FakeHost:
    """A fake executive for the `Sync` of node 1."""

    def __init__(self, *numbers: int, steps: int = 1) -> None:
        self.calls: list[tuple[object, ...]] = []
        self.sent: list[bytes] = []
        self.room = self.ready = True
        self.wanted = False
        self.done = 0
        self.anomalies: list[str] = []
        services = []
        for number in numbers:
            kind = type(f"Service{number}", (Recorder,), {"id": number})
            services.append(kind(number, self.calls, steps))
        self.sync = Sync(self, services)

    def multicast_sync(self, message: bytes) -> bool:
        if self.room:
            self.sent.append(message)
        return self.room

    def call_when_token_passed(self) -> None:
        self.wanted = True

    def on_synchronised(self) -> None:
        self.done += 1

    def anomaly(self, nodeid: int, text: str) -> None:
        self.anomalies.append(text)

    def token(self) -> None:
        assert self.wanted
        self.wanted = False
        self.sync.token_passed()

    def ring(self, members: tuple[int, ...], trans: tuple[int, ...], ring: RingId = RING) -> None:
        self.sync.configuration(Configuration(True, trans, (), (), ring))
        self.sync.configuration(Configuration(False, members, (), (), ring))

    def build(self, nodeid: int, *numbers: int, ring: RingId = RING, entries: int | None = None) -> None:
        header = ExecHeader(SyncMessage.SERVICE_BUILD, SERVICE_BUILD.size)
        count = len(numbers) if entries is None else entries
        self.sync.deliver(nodeid, SERVICE_BUILD.pack(ServiceBuild(header, ring, count, numbers)))

    def barrier(self, *nodeids: int, ring: RingId = RING) -> None:
        header = ExecHeader(SyncMessage.BARRIER, BARRIER.size)
        for nodeid in nodeids:
            self.sync.deliver(nodeid, BARRIER.pack(Barrier(header, ring)))

    def barriers_sent(self) -> int:
        return sum(len(message) == BARRIER.size for message in self.sent)


def test_services_run_one_after_the_other_in_the_order_of_their_ids() -> None:
    host = FakeHost(2, 0)
    host.ring((1, 2), (1,))
    assert SERVICE_BUILD.unpack(host.sent[0]).service_list[:3] == (0, 2, 0)
    assert [c[1] for c in host.calls if c[0] == "init"] == [0, 2]
    host.build(1, 0, 2)
    assert not host.wanted  # Node 2 has not sent its list.
    host.build(2, 0, 2)
    host.token()
    assert host.calls[-1] == ("process", 0)
    assert host.barriers_sent() == 1
    host.barrier(1)
    assert ("activate", 0) not in host.calls
    host.barrier(2)
    assert host.calls[-1] == ("activate", 0)
    host.token()
    host.barrier(2, 1)
    assert host.calls[-2:] == [("process", 2), ("activate", 2)]
    assert host.done == 1
    assert not host.sync.running


def test_service_that_this_node_lacks_gets_only_a_barrier() -> None:
    host = FakeHost(0)
    host.ring((1, 2), (1,))
    host.build(2, 0, 5, 40)
    host.build(1, 0)
    for _ in range(3):
        assert host.done == 0
        host.token()
        host.barrier(1, 2)
    assert host.done == 1
    assert host.barriers_sent() == 3


def test_unfinished_step_continues_at_the_next_token() -> None:
    host = FakeHost(0, steps=3)
    host.ring((1,), ())
    host.build(1, 0)
    for _ in range(2):
        host.token()
        assert host.barriers_sent() == 0
    host.token()
    assert host.barriers_sent() == 1


def test_full_queue_delays_list_and_barrier() -> None:
    host = FakeHost(0)
    host.room = False
    host.ring((1,), ())
    host.token()
    assert host.sent == []
    host.room = True
    host.token()
    assert len(host.sent) == 1
    host.build(1, 0)
    host.room = False
    host.token()
    host.token()
    host.room = True
    host.token()
    assert host.barriers_sent() == 1
    assert host.calls.count(("process", 0)) == 1


def test_change_in_the_middle_aborts_the_service_and_starts_over() -> None:
    host = FakeHost(0, 2)
    host.ring((1, 2), (1,))
    host.build(1, 0, 2)
    host.build(2, 0, 2)
    host.token()
    host.ring((1,), (1,), NEXT)
    assert ("abort", 0) in host.calls
    assert ("abort", 2) not in host.calls
    host.barrier(1, 2)  # These barriers belong to the old ring.
    host.build(1, 0, 2)
    assert ("activate", 0) not in host.calls
    host.build(1, 0, 2, ring=NEXT)
    for _ in range(2):
        host.token()
        host.barrier(1, ring=NEXT)
    assert host.done == 1


def test_nodes_outside_the_ring_do_not_count() -> None:
    host = FakeHost(0)
    host.ring((1, 2), (1,))
    host.build(1, 0)
    host.build(9, 0)
    assert not host.wanted
    host.build(2, 0)
    host.token()
    host.barrier(1, 9, 9)
    assert host.done == 0
    host.barrier(2)
    assert host.done == 1


@pytest.mark.parametrize("entries", [-1, 129, 1 << 30])
def test_list_of_impossible_length_is_dropped(entries: int) -> None:
    host = FakeHost(0)
    host.ring((1,), ())
    host.build(1, 0, entries=entries)
    assert host.anomalies
    assert not host.wanted


def test_impossible_services_and_short_messages_are_dropped() -> None:
    host = FakeHost(0)
    host.ring((1,), ())
    for message in (b"", bytes(7), bytes(15), bytes(16), b"\1" + bytes(100), b"\7" + bytes(600)):
        host.sync.deliver(1, message)
    assert len(host.anomalies) == 6
    host.build(1, 0, 64, -5, 1 << 30)
    host.token()
    host.barrier(1)
    assert host.done == 1


def test_member_that_was_away_is_not_in_the_transitional_set() -> None:
    """Service 0 completes its synchronisation in the middle ring, and service 2 does not."""
    host = FakeHost(0, 2)
    host.ring((1, 2), ())
    host.build(1, 0, 2)
    host.build(2, 0, 2)
    for _ in range(2):
        host.token()
        host.barrier(1, 2)
    assert host.done == 1
    middle = RingId(1, 9)
    host.ring((1,), (1,), middle)
    host.build(1, 0, 2, ring=middle)
    host.token()
    host.barrier(1, ring=middle)
    host.ring((1, 2), (1,), RingId(1, 13))
    host.ring((1, 2), (1, 2), RingId(1, 17))
    inits = [call[1:3] for call in host.calls if call[0] == "init"]
    assert inits[-2:] == [(0, (1,)), (2, (1,))]
    host.ring((1, 2, 3), (1, 2), RingId(1, 21))
    inits = [call[1:3] for call in host.calls if call[0] == "init"]
    assert inits[-2:] == [(0, (1,)), (2, (1,))]
    last = RingId(1, 25)
    host.ring((1, 2), (1, 2), last)
    host.build(1, 0, 2, ring=last)
    host.build(2, 0, 2, ring=last)
    host.token()
    host.barrier(1, 2, ring=last)
    host.ring((1, 2), (1, 2), RingId(1, 29))
    inits = [call[1:3] for call in host.calls if call[0] == "init"]
    assert inits[-2:] == [(0, (1, 2)), (2, (1,))]


def test_service_list_marks_aisexec_nodes_in_unused_entries() -> None:
    host = FakeHost(0, 2, 14)
    host.ring((1, 2, 3), (1,))
    ours = host.sent[0]
    assert SERVICE_BUILD.unpack(ours).service_list_entries == 3
    host.sync.deliver(1, ours)
    host.sync.deliver(3, ours)
    host.build(2, 0, 2)
    assert host.sync.aisexec_members == host.sync.members_with(2) == {1, 3}
    assert host.sync.members_with(5) == frozenset()
    host.ring((1, 2), (1,), NEXT)
    assert host.sync.aisexec_members == frozenset()


@pytest.mark.parametrize(
    ("sent", "level", "refused"), [(11, 12, [2]), (12, 12, []), (13, 13, []), (14, 13, [])]
)
def test_ring_has_the_lowest_level_once_all_lists_have_arrived(sent, level, refused):
    host, found = FakeHost(0, 14), []
    host.refuse_outdated = found.append
    host.ring((1, 2, 3), (1,))
    build = SERVICE_BUILD.unpack(host.sent[0])
    tail = sent, HAS_CHARTERS, 0, *AISEXEC_MARK
    other = build._replace(service_list=build.service_list[: -len(tail)] + tail)
    host.sync.deliver(1, host.sent[0])
    host.sync.deliver(2, SERVICE_BUILD.pack(other))
    assert host.sync.protocol_level == 12
    host.build(3, 0)  # corosync has no level
    assert (host.sync.aisexec_members, host.sync.protocol_level, found) == ({1, 2}, level, refused)
    host.ring((1, 3), (1,), NEXT)
    assert host.sync.protocol_level == 12


def test_services_of_a_round_send_together_and_are_activated_in_order() -> None:
    host = FakeHost(2, 5, 14)
    host.ring((1, 2), (1,))
    for nodeid in (1, 2):
        host.sync.deliver(nodeid, host.sent[0])
    host.sync._own[2].left = 2  # type: ignore[attr-defined]
    del host.calls[:]
    host.token()
    assert host.barriers_sent() == 0
    host.token()
    host.barrier(1, 2)
    assert host.calls == [("process", 2), ("process", 5), ("process", 2), ("activate", 2), ("activate", 5)]
    assert (host.barriers_sent(), host.done) == (1, 0)


def test_change_in_the_middle_aborts_all_services_of_the_round() -> None:
    host = FakeHost(2, 5, 14)
    host.ring((1,), ())
    host.sync.deliver(1, host.sent[0])
    host.ring((1, 2), (1,), NEXT)
    assert [call[1] for call in host.calls if call[0] == "abort"] == [2, 5]


@pytest.mark.parametrize(
    ("tail", "rounds"),
    [
        pytest.param((HAS_CHARTERS, 0, *AISEXEC_MARK), 4, id="aisexec"),
        pytest.param((12, HAS_CHARTERS, 0, *AISEXEC_MARK), 4, id="2.1.0"),
        pytest.param((0, 0, 0, 0), 13, id="corosync"),
    ],
)
def test_services_share_rounds_only_if_all_members_do(tail: tuple[int, ...], rounds: int) -> None:
    host = FakeHost(0, 2, 3, 5, 13, 14, 15, *range(18, 24))
    host.ring((1, 2), (1,))
    build = SERVICE_BUILD.unpack(host.sent[0])
    other = build._replace(service_list=build.service_list[: -len(tail)] + tail)
    host.sync.deliver(1, host.sent[0])
    host.sync.deliver(2, SERVICE_BUILD.pack(other))
    while not host.done:
        host.token()
        host.barrier(1, 2)
    assert host.barriers_sent() == rounds
