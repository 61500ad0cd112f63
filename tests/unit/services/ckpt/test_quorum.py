"""Checkpoints when nodes meet of which some have had quorum."""

from __future__ import annotations

import pytest

from aisexec.services.options import ExecutiveOptions
from aisexec.services.precedence import NEVER
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_RETENTION_REQUEST,
    CKPT_UNLINK_REQUEST,
    CkptRequest,
    CkptRetentionRequest,
    CkptUnlinkRequest,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from tests.unit.services.ckpt.support import (
    CkptNode,
    FirstReleaseNode,
    Program,
    Ring,
    agree,
    overwrite_request,
)


def cluster(*nodeids: int) -> tuple[Ring, list[CkptNode]]:
    nodes = [CkptNode(nodeid, 10.0) for nodeid in nodeids]
    return Ring(*nodes, seq=4, quorate=True), nodes


def filled(ring: Ring, nodes: list[CkptNode]) -> list[tuple[Program, int]]:
    """A program on each node that has the checkpoint open, which all have."""
    users = [(program := Program(ring, node), program.open(b"c")) for node in nodes]
    users[0][0].create(users[0][1], b"s", b"old")
    ring.run()
    return users


def overwrite(ring: Ring, user: tuple[Program, int], data: bytes) -> None:
    program, number = user
    program.ring = ring
    assert program.overwrite(number, b"s", data) == CsError.OK


def meet(*nodes: CkptNode, seq: int, quorate: bool = True) -> Ring:
    ring = Ring(*nodes, seq=seq, quorate=quorate)
    ring.run()
    assert agree(nodes)
    return ring


def data(node: CkptNode) -> bytes:
    return node.content()[b"c"][b"s"]


def test_what_two_of_three_have_acknowledged_stays_when_all_have_been_alone() -> None:
    """The third, which has never seen it, has written last."""
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    one, two, three = nodes
    Ring(three, seq=8)
    overwrite(Ring(one, two, seq=8, quorate=True), users[0], b"acknowledged")
    alone = [Ring(node, seq=12) for node in nodes]
    overwrite(alone[0], users[0], b"acknowledged, and more")
    three.context.now += 5
    overwrite(alone[2], users[2], b"never heard of it")
    meet(*nodes, seq=16)
    assert data(one) == b"acknowledged, and more"
    assert any("kept that of node 1, dropped that of node 3" in line for line in two.context.lines)


def test_three_of_four_win_though_one_of_them_is_a_write_ahead() -> None:
    ring, nodes = cluster(1, 2, 3, 4)
    users = filled(ring, nodes)
    one, two, three, four = nodes
    overwrite(Ring(two, three, four, seq=8, quorate=True), users[1], b"acknowledged")
    overwrite(Ring(one, seq=8), users[0], b"not")
    Ring(two, three, seq=12)
    overwrite(Ring(four, seq=12), users[3], b"one ahead")
    meet(*nodes, seq=16)
    assert data(one) == b"one ahead"


def test_the_newest_quorum_counts_not_the_largest_side() -> None:
    ring, nodes = cluster(1, 2, 3, 4, 5)
    users = filled(ring, nodes)
    overwrite(Ring(*nodes[2:], seq=8, quorate=True), users[4], b"second")
    overwrite(Ring(*nodes[:2], seq=8), users[0], b"without quorum")
    # Only one of those who were there goes on with quorum, together with the others.
    overwrite(meet(*nodes[:3], seq=12), users[0], b"third")
    overwrite(Ring(*nodes[3:], seq=12), users[4], b"second, and more")
    meet(*nodes, seq=16)
    assert data(nodes[0]) == b"third"


def test_a_side_that_alone_has_written_wins_without_quorum_too() -> None:
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    Ring(*nodes[:2], seq=8, quorate=True)
    overwrite(Ring(nodes[2], seq=8), users[2], b"only change")
    meet(*nodes, seq=12)
    assert data(nodes[0]) == b"only change"


def test_changes_without_quorum_on_the_same_ground_are_equals() -> None:
    """A later quorum in which nothing was changed gives no side precedence: the larger one counts."""
    ring, nodes = cluster(1, 2, 3, 4, 5)
    users = filled(ring, nodes)
    Ring(*nodes[2:], seq=8, quorate=True)
    Ring(*nodes[:2], seq=8)
    overwrite(Ring(*nodes[:2], seq=12), users[0], b"of two")
    overwrite(Ring(nodes[4], seq=12), users[4], b"of one")
    Ring(*nodes[2:4], seq=12)
    meet(nodes[0], nodes[1], nodes[4], seq=16, quorate=False)
    assert data(nodes[4]) == b"of two"


def test_without_a_provider_nobody_knows_of_quorum() -> None:
    nodes = [CkptNode(nodeid, 10.0) for nodeid in (1, 2)]
    users = filled(Ring(*nodes, seq=4), nodes)
    overwrite(Ring(nodes[0], seq=8), users[0], b"one")
    meet(*nodes, seq=12, quorate=False)
    assert all(one.quorate_change == NEVER for node in nodes for one in node.ckpt.registry.table)


def test_deleted_under_quorum_is_deleted_whatever_others_write() -> None:
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    majority, alone = Ring(*nodes[:2], seq=8, quorate=True), Ring(nodes[2], seq=8)
    overwrite(alone, users[2], b"without quorum")
    for program, number in users:
        program.ring = alone if program.node is nodes[2] else majority
        assert program.close(number) == CsError.OK
    assert users[0][0].unlink(b"c") == CsError.OK
    meet(*nodes, seq=12)
    assert not nodes[0].content()
    assert any("was deleted under quorum" in line for line in nodes[0].context.lines)


def test_deleted_without_quorum_is_not_deleted_if_a_majority_has_written() -> None:
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    overwrite(Ring(*nodes[:2], seq=8, quorate=True), users[0], b"acknowledged")
    users[2][0].ring = Ring(nodes[2], seq=8)
    assert users[2][0].unlink(b"c") == CsError.OK  # the program still has it open
    meet(*nodes, seq=12)
    assert data(nodes[2]) == b"acknowledged"
    assert not next(iter(nodes[2].ckpt.registry.table)).unlinked


@pytest.mark.parametrize("lost", ["overwrite", "unlink", "delete"])
def test_what_lost_to_a_quorum_is_no_change(lost: str) -> None:
    """Who was away when it lost has written last, and nobody else since."""
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    one, two, three = nodes
    program, number = users[2]
    program.ring = Ring(three, seq=8)
    if lost == "overwrite":
        overwrite(program.ring, users[2], b"never heard of it")
    else:
        assert lost == "unlink" or program.close(number) == CsError.OK
        assert program.unlink(b"c") == CsError.OK
    overwrite(Ring(one, two, seq=8, quorate=True), users[1], b"acknowledged")
    alone = Ring(two, seq=12)
    assert data(meet(one, three, seq=12).nodes[1]) == b"acknowledged"
    overwrite(alone, users[1], b"acknowledged, and more")
    meet(*nodes, seq=16)
    assert data(three) == b"acknowledged, and more"


@pytest.mark.parametrize(("kind", "last"), [(CkptNode, b"and more"), (FirstReleaseNode, b"written")])
def test_a_deletion_in_vain_is_no_change(kind: type[CkptNode], last: bytes) -> None:
    """Without quorum too; nodes of version 0.1.0 take it for one, and all have to decide the same."""
    nodes = [kind(1, 10.0), CkptNode(2, 10.0), CkptNode(3, 10.0)]
    users = filled(Ring(*nodes, seq=4), nodes)
    one, two, three = nodes
    program, number = users[2]
    program.ring = Ring(three, seq=8)
    assert (program.close(number), program.unlink(b"c")) == (CsError.OK, CsError.OK)
    overwrite(Ring(one, two, seq=8), users[1], b"written")
    alone = Ring(two, seq=12)
    meet(one, three, seq=12, quorate=False)
    overwrite(alone, users[1], b"and more")
    meet(*nodes, seq=16, quorate=False)
    assert data(three) == last


def test_of_two_checkpoints_of_one_name_that_written_under_quorum_stays() -> None:
    nodes = [CkptNode(nodeid, 10.0) for nodeid in (1, 2, 3, 4, 5)]
    majority, minority = Ring(*nodes[2:], seq=4, quorate=True), Ring(*nodes[:2], seq=4)
    filled(minority, nodes[:2])
    nodes[2].context.now += 60  # created later
    users = filled(majority, nodes[2:])
    overwrite(majority, users[0], b"acknowledged")
    for node in nodes[3:]:
        Ring(node, seq=8)
    meet(*nodes[:3], seq=12)
    assert data(nodes[0]) == b"acknowledged"


def test_quorum_that_comes_and_goes_without_a_ring_change() -> None:
    """As a quorum device or an operator brings it about; all nodes mean the same changes."""
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    for quorate, text in ((False, b"without"), (True, b"with"), (False, b"without again")):
        for node in nodes:
            node.context.quorate = quorate
            node.ckpt.quorum_changed()
        ring.run()
        overwrite(ring, users[0], text)
        changes = {one.quorate_change for node in nodes for one in node.ckpt.registry.table}
        assert len(changes) == 1
    (change,) = changes
    assert change.ring_seq == 4
    (checkpoint,) = nodes[0].ckpt.registry.table
    assert change.progress < sum(checkpoint.version.values())


def test_a_verdict_that_found_no_room_is_told_later() -> None:
    ring, nodes = cluster(1, 2)
    nodes[0].context.room = 0
    for node in nodes:
        node.context.quorate = False
        node.ckpt.quorum_changed()
    assert nodes[0].ckpt.wants_token
    nodes[0].context.room = 1000
    ring.run()
    assert not nodes[0].ckpt.wants_token


@pytest.mark.parametrize("old", [1, 2, 3])
def test_with_a_node_of_the_first_release_its_rules_count(old: int) -> None:
    """All decide the same, and what was done under quorum meanwhile counts when it has gone."""
    nodes = [(FirstReleaseNode if nodeid == old else CkptNode)(nodeid, 10.0) for nodeid in (1, 2, 3)]
    users = filled(Ring(*nodes, seq=4, quorate=True), nodes)
    Ring(nodes[2], seq=8)
    overwrite(Ring(*nodes[:2], seq=8, quorate=True), users[0], b"acknowledged")
    alone = [Ring(node, seq=12) for node in nodes]
    overwrite(alone[0], users[0], b"more")
    nodes[2].context.now += 5
    overwrite(alone[2], users[2], b"latest")
    meet(*nodes, seq=16)
    assert data(nodes[0]) == b"latest"


def test_after_an_upgrade_the_last_quorum_with_an_old_node_counts() -> None:
    one, two, three = CkptNode(1, 10.0), CkptNode(2, 10.0), FirstReleaseNode(3, 10.0)
    nodes = [one, two, three]
    users = filled(Ring(*nodes, seq=4, quorate=True), nodes)
    overwrite(Ring(two, three, seq=8, quorate=True), users[1], b"acknowledged")
    one.context.now += 5
    overwrite(Ring(one, seq=8), users[0], b"not")
    Ring(three, seq=12)
    meet(one, two, seq=12)
    assert data(one) == b"acknowledged"


def break_ring(ring: Ring, *sides: tuple[CkptNode, ...]) -> None:
    """Each side gets what its own nodes have sent, in a transitional configuration."""
    sent = {node: node.context.ordinary.popleft() for node in ring.nodes if node.context.ordinary}
    for side in sides:
        members = tuple(node.nodeid for node in side)
        for node in side:
            node.ckpt.configuration(Configuration(True, members, (), (), RingId(members[0], ring.seq + 4)))
        for sender, message in sent.items():
            for node in side if sender in side else ():
                node.deliver(sender.nodeid, message)


def test_a_change_in_the_moment_of_the_break_is_answered_when_it_is_sure_to_stay() -> None:
    """Two sides have got different changes at the end of one ring; in the next both are done."""
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    before = [len(program.answers()) for program, _ in users]
    for (program, number), data_sent in zip(users[::2], (b"one", b"three"), strict=True):
        program.send(CkptRequest.OVERWRITE, overwrite_request(number, b"s", data_sent))
    break_ring(ring, (nodes[0], nodes[1]), (nodes[2],))
    assert [len(program.answers()) for program, _ in users] == before
    assert (data(nodes[0]), data(nodes[2])) == (b"one", b"three")
    meet(*nodes, seq=12)
    assert [len(program.answers()) for program, _ in users] == [before[0] + 1, before[1], before[2] + 1]
    assert data(nodes[0]) == b"three"  # that of the smaller side was done once more, after the other


def test_a_change_in_the_moment_of_the_break_that_stays_is_not_done_again() -> None:
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    program, number = users[0]
    program.send(CkptRequest.OVERWRITE, overwrite_request(number, b"s", b"one"))
    break_ring(ring, (nodes[0], nodes[1]), (nodes[2],))
    meet(*nodes, seq=12)
    assert data(nodes[2]) == b"one"
    assert nodes[0].ckpt.counters()["operations_repeated"] == 0


def unlink_request(name: bytes) -> bytes:
    return CKPT_UNLINK_REQUEST.pack(CkptUnlinkRequest(CkptRequest.CHECKPOINT_UNLINK, 0, pack_name(name)))


def retention_request(number: int) -> bytes:
    return CKPT_RETENTION_REQUEST.pack(
        CkptRetentionRequest(CkptRequest.RETENTION_DURATION_SET, 0, 7, number)
    )


def test_names_and_retention_in_the_moment_of_the_break_follow_the_same_rule() -> None:
    """The others have written under quorum meanwhile: so both are done once more, and only then answered."""
    ring, nodes = cluster(1, 2, 3)
    users = filled(ring, nodes)
    (first, number), (second, _), _ = users
    other = Program(ring, nodes[0])
    before = len(first.answers()), len(other.answers())
    first.send(CkptRequest.RETENTION_DURATION_SET, retention_request(number))
    break_ring(ring, (nodes[0],), nodes[1:])
    other.send(CkptRequest.CHECKPOINT_UNLINK, unlink_request(b"c"))
    break_ring(ring, (nodes[0],), nodes[1:])
    assert (len(first.answers()), len(other.answers())) == before
    overwrite(Ring(*nodes[1:], seq=8, quorate=True), users[1], b"acknowledged")
    assert second.status(users[1][1]).attributes.retention_duration == TIME_END
    meet(*nodes, seq=12)
    assert (len(first.answers()), len(other.answers())) == (before[0] + 1, before[1] + 1)
    (checkpoint,) = nodes[2].ckpt.registry.table
    assert checkpoint.unlinked
    assert checkpoint.attributes.retention_duration == 7
    assert data(nodes[2]) == b"acknowledged"


def test_an_unlink_that_ended_a_checkpoint_in_the_moment_of_the_break_is_done() -> None:
    ring, nodes = cluster(1, 2, 3)
    for program, number in filled(ring, nodes):
        program.close(number)
    program = Program(ring, nodes[0])
    program.send(CkptRequest.CHECKPOINT_UNLINK, unlink_request(b"c"))
    break_ring(ring, (nodes[0],), nodes[1:])
    assert not program.answers()
    meet(*nodes, seq=12)
    assert not nodes[2].content()
    assert RESPONSE_HEADER.unpack(program.answers()[0]).error == CsError.OK


def test_what_others_may_have_open_does_not_end_without_quorum() -> None:
    """A node that is alone has no program that uses it, and then meets one that has missed the last write."""
    nodes = [CkptNode(nodeid, 10.0) for nodeid in (1, 2, 3)]
    for node in nodes:
        node.context.options = ExecutiveOptions(votequorum=True)
    ring = Ring(*nodes, seq=4, quorate=True)
    users = filled(ring, nodes)
    users[0][0].close(users[0][1])
    assert users[1][0].unlink(b"c") == CsError.OK
    overwrite(Ring(*nodes[:2], seq=8, quorate=True), users[1], b"acknowledged")
    Ring(nodes[0], seq=12)
    meet(nodes[0], nodes[2], seq=16)
    assert data(nodes[2]) == b"acknowledged"
    users[2][0].ring = Ring(nodes[2], seq=20)
    assert users[2][0].close(users[2][1]) == CsError.OK
    assert nodes[2].content(), "node 2 may have it open"
    Ring(nodes[2], nodes[0], seq=24, quorate=True)
    assert not nodes[2].content()


def test_sections_end_at_their_time_without_quorum() -> None:
    """Though the checkpoint, which nobody here has open, has to stay."""
    nodes = [CkptNode(nodeid, 10.0) for nodeid in (1, 2, 3)]
    for node in nodes:
        node.context.options = ExecutiveOptions(votequorum=True)
    users = filled(Ring(*nodes, seq=4, quorate=True), nodes)
    end = int(nodes[0].context.wall_time + 5e9)
    users[0][0].create(users[0][1], b"short", b"x", expiration=end)
    users[0][0].close(users[0][1])
    assert users[1][0].unlink(b"c") == CsError.OK
    alone = Ring(nodes[0], seq=8)
    for _ in range(20):
        alone.pass_time(1.0)
    assert nodes[0].content() == {b"c": {b"s": b"old"}}
