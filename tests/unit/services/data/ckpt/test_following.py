"""The limits of followers, and batches of sections."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt import follower, following
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptOpenFlag, CkptRequest, pack_sections_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import CkptNode, Program, Ring, agree, checkpoint_request


class Standby(Program):
    def __init__(self, ring, node):
        super().__init__(ring, node)
        self.number = self.open(b"state")
        response = self.call(CkptRequest.FOLLOW, checkpoint_request(CkptRequest.FOLLOW, self.number))
        self.ticket, self.sequence = layouts.CKPT_FOLLOW_RESPONSE.unpack(response).ticket, 0

    def request(self, timeout=0):
        fields = layouts.CkptChangesRequest(CkptRequest.CHANGES, 0, self.ticket, self.sequence, timeout)
        return layouts.CKPT_CHANGES_REQUEST.pack(fields)

    def changes(self):
        self.sequence, keys = layouts.unpack_changes(self.call(CkptRequest.CHANGES, self.request()))
        return keys


@pytest.fixture
def ring():
    return Ring(CkptNode(1), CkptNode(2), seq=4)


@pytest.mark.parametrize(("limit", "value"), [("CKPT_FOLLOWED_IDS_MAX", 2), ("DATA_MAX", 10)])
def test_overflow_is_a_reset(ring, monkeypatch, limit, value):
    monkeypatch.setattr(follower, limit, value)
    standby = Standby(ring, ring.nodes[1])
    assert standby.changes() is None
    for keys, expected in (([b"a", b"b"], [b"a", b"b"]), ([b"c", b"d", b"e"], None), ([b"f"], [b"f"])):
        for key in keys:
            standby.create(standby.number, key)
            standby.overwrite(standby.number, key, b"again")
        assert standby.changes() == expected


def test_missed_report_is_a_reset(ring):
    standby = Standby(ring, ring.nodes[1])
    standby.changes()
    standby.create(standby.number, b"a")
    standby.call(CkptRequest.CHANGES, standby.request())
    assert standby.changes() is None


def test_only_a_merge_that_replaces_the_copy_is_a_reset(ring):
    one, two = ring.nodes
    standby, active = Standby(ring, two), Program(ring, one)
    number = active.open(b"state")
    standby.changes()
    active.create(number, b"a")
    standby.ring = Ring(one, two, seq=8)
    assert standby.changes() == [b"a"]
    active.ring = Ring(one, seq=12)
    Ring(two, seq=12)
    active.create(number, b"b")
    standby.ring = active.ring = Ring(one, two, seq=16)
    assert standby.changes() is None
    active.overwrite(number, b"a", b"new")
    assert standby.changes() == [b"a"]


def test_followers_are_limited_and_end_with_their_client(ring, monkeypatch):
    monkeypatch.setattr(following, "CKPT_FOLLOWERS_MAX", 1)
    node = ring.nodes[0]
    standby, other, waiter = Standby(ring, node), Program(ring, node), Program(ring, node)
    assert other.numbered(CkptRequest.FOLLOW, other.open(b"state")) == CsError.NO_RESOURCES
    standby.changes()
    waiter.send(CkptRequest.CHANGES, standby.request(10**9))
    assert not waiter.answers()
    standby.die()
    assert RESPONSE_HEADER.unpack(waiter.answers()[0]).error == CsError.BAD_HANDLE
    assert not node.ckpt.registry.table.named(b"state").followers
    assert other.numbered(CkptRequest.FOLLOW, other.last) == CsError.OK
    write_only = other.open(b"state", CkptOpenFlag.WRITE)
    assert other.numbered(CkptRequest.FOLLOW, write_only) == CsError.ACCESS


def test_batch_is_one_operation_and_keeps_the_configured_limits(ring):
    node = ring.nodes[0]
    program = Program(ring, node)
    number = program.open(b"state")
    program.create(number, b"old")
    node.ckpt._requests.limits = node.ckpt._requests.limits._replace(sections=3, bytes=10)
    keys, values = [b"a", b"old", b"", b"large", b"b", b"c"], [b"1", b"2", b"3", bytes(9), b"4", b"5"]
    request = pack_sections_request(CkptRequest.STORE_SECTIONS, number, keys, values)
    program.send(CkptRequest.STORE_SECTIONS, request)
    assert len(node.context.ordinary) == 1
    ring.run()
    assert list(program.answers()[-1][RESPONSE_HEADER.size :]) == [1, 1, 0, 0, 1, 0]
    assert node.content() == {b"state": {b"old": b"2", b"a": b"1", b"b": b"4"}}
    assert agree(ring.nodes)


@pytest.mark.parametrize("delivered", range(4))
def test_batch_is_answered_once_across_a_ring_change(ring, delivered):
    one, two = ring.nodes
    program, standby = Program(ring, one), Standby(ring, two)
    number = program.open(b"state")
    program.create(number, b"a")
    standby.changes()
    before, sections = len(program.answers()), {b"a": b"1", b"b": b"2", b"c": b"3"}
    request = pack_sections_request(CkptRequest.STORE_SECTIONS, number, [*sections], [*sections.values()])
    program.send(CkptRequest.STORE_SECTIONS, request)
    for _ in range(delivered):
        ring.step()
    standby.ring = Ring(one, two, seq=8)
    standby.ring.run()
    assert [list(answer[RESPONSE_HEADER.size :]) for answer in program.answers()[before:]] == [[1, 1, 1]]
    assert two.content() == {b"state": sections}
    assert standby.changes() == [*sections]


def test_only_the_sections_that_a_batch_has_changed_are_reported(ring):
    program, standby = Program(ring, ring.nodes[0]), Standby(ring, ring.nodes[1])
    number = program.open(b"state")
    standby.changes()
    store, delete = CkptRequest.STORE_SECTIONS, CkptRequest.DELETE_SECTIONS
    program.call(store, pack_sections_request(store, number, [b"a", b"too long" * 5, b"b", b"c"], [b""] * 4))
    assert standby.changes() == [b"a", b"b", b"c"]
    program.call(delete, pack_sections_request(delete, number, [b"missing", b"b", b"c", b"d"]))
    assert standby.changes() == [b"b", b"c"]
