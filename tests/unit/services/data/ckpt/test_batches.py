"""A batch is one operation, and has the results of its single operations, into which 2.1.0 needs it split."""

from __future__ import annotations

import random

import pytest

from aisexec.services.base.messages import LEVEL_2_1_0, LEVEL_2_2_0
from aisexec.services.data.ckpt.batches import BATCHES
from aisexec.services.data.ckpt.codec import AT
from aisexec_ipc.layouts.ckpt import STORE_SECTIONS_MAX, CkptRequest, pack_sections_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import ATTRIBUTES, CkptNode, Program, Ring, agree

STORE, DELETE = CkptRequest.STORE_SECTIONS, CkptRequest.DELETE_SECTIONS
SMALL = ATTRIBUTES._replace(checkpoint_size=9000, max_section_size=4000, max_sections=6)
KEYS = [b"", b"too long" * 5, *(b"%d" % number for number in range(9))]

CHANGES = {
    STORE: (pack_sections_request(STORE, 1, [b"a", b"", b"c", b"d"], [b"1", b"2", b"3", b"4"]), [1, 0, 1, 1]),
    DELETE: (pack_sections_request(DELETE, 1, [b"a", b"missing", b"c", b"d"]), [1, 1, 1, 1]),
}
"""A request of each kind, and its answer."""
CONTENTS = {STORE: {b"a": b"1", b"b": b"old", b"c": b"3", b"d": b"4"}, DELETE: {b"b": b"old"}}


def results(answer):
    return list(answer[RESPONSE_HEADER.size :])


def writer(*nodes):
    """Return a client of the first node, whose checkpoint has two sections."""
    program = Program(Ring(*nodes, seq=4), nodes[0])
    for key in b"a", b"b":
        program.create(program.last or program.open(b"state"), key, b"old")
    program.node.context.answers.clear()
    return program


def older(nodeid):
    """Return a node that drops batches, as 2.1.0 does."""
    node = CkptNode(nodeid)
    node.handlers |= {one: node.handlers[one]._replace(handler=lambda *message: None) for one in BATCHES}
    return node


def ring_with_older(*nodes, seq):
    for node in nodes:
        node.context.protocol_level = LEVEL_2_1_0
    return Ring(*nodes, seq=seq)


def run_workload(seed, level):
    """Run random batches near all limits, and return the answer and the state after each."""
    draw, nodes = random.Random(seed), (CkptNode(1, 5.0), CkptNode(2, 5.0))
    program = Program(Ring(*nodes, seq=4), nodes[0])
    program.node.context.protocol_level = level
    program.open(b"small", attributes=SMALL)
    program.open(b"wide")
    program.open(b"one", attributes=ATTRIBUTES._replace(max_sections=1))
    requests, registry = program.node.ckpt._requests, nodes[1].ckpt.registry
    requests.limits = requests.limits._replace(sections=14, bytes=18_000)
    states = []
    for _ in range(150):
        function, keys = draw.choice((STORE, STORE, DELETE)), draw.sample(KEYS, draw.randrange(9))
        values = [draw.randbytes(draw.choice((0, 9, 900, 3000, 4001))) for _ in keys if function == STORE]
        versions = [dict(one.version) for one in registry.table]
        answer = program.call(function, pack_sections_request(function, draw.randint(1, 3), keys, values))
        has_changed = versions != [one.version for one in registry.table]
        assert agree(nodes)
        states.append((answer, has_changed, nodes[1].content(), registry.bytes, registry.sections))
    return states


@pytest.mark.tier("ci", from_seed=2)
@pytest.mark.parametrize("seed", range(10))
def test_batch_has_the_results_of_its_single_operations(seed):
    whole = run_workload(seed, LEVEL_2_2_0)
    assert whole == run_workload(seed, LEVEL_2_1_0)
    assert any(set(results(answer)) == {0, 1} for answer, *_ in whole)


@pytest.mark.parametrize("function", CHANGES)
def test_batch_is_one_operation(function):
    program = writer(CkptNode(1), CkptNode(2))
    request, answer = CHANGES[function]
    before = program.ring.delivered
    assert results(program.call(function, request)) == answer
    assert program.ring.delivered == before + 1


def test_last_of_equal_ids_wins():
    program = writer(CkptNode(1), CkptNode(2))
    request = pack_sections_request(STORE, 1, [b"c"] * 4, [b"first", b"", b"third", b"last"])
    assert results(program.call(STORE, request)) == [1, 1, 1, 1]
    assert program.value(1, b"c") == b"last"
    assert program.status(1).memory_used == len(b"old" + b"old" + b"last")


def test_section_does_not_keep_its_batch_in_memory():
    program = writer(CkptNode(1))
    program.call(STORE, pack_sections_request(STORE, 1, [b"a", b"b", b"c", b"d"], [bytes(50_000)] * 4))
    sections = program.node.ckpt.registry.table.named(b"state").sections
    assert {type(section.data) for section in sections.values()} == {bytes}


@pytest.mark.parametrize("function", CHANGES)
@pytest.mark.parametrize("stage", ["unsent", "sent", "applied"])
@pytest.mark.parametrize("room", [1, 1000])
def test_batch_is_split_if_the_level_falls_before_it_takes_effect(function, stage, room):
    one, two, three = CkptNode(1), CkptNode(2), CkptNode(3)
    program = writer(one, two, three)
    request, answer = CHANGES[function]
    one.context.room = 0 if stage == "unsent" else 1
    program.send(function, request)
    if stage == "applied":
        program.ring.step()
    one.context.room = room
    ring = ring_with_older(one, two, three, older(4), seq=8)
    ring.run()
    assert list(map(results, program.answers())) == [answer]
    assert ring.nodes[3].content() == {b"state": CONTENTS[function]}
    assert agree(ring.nodes)


@pytest.mark.parametrize("function", CHANGES)
def test_batch_that_a_merge_rolls_back_is_split(function):
    one, two, three = CkptNode(1), CkptNode(2), CkptNode(3)
    program = writer(one, two, three)
    program.send(function, CHANGES[function][0])
    one.ckpt._outbox.transitional = True  # only the sender delivers the batch, as the ring breaks
    one.deliver(1, one.context.ordinary.popleft())
    other = Program(Ring(two, three, seq=6), two)
    other.overwrite(other.open(b"state"), b"b", b"old")
    ring = program.ring = ring_with_older(one, two, three, older(4), seq=8)
    ring.run()
    (answer,) = map(results, program.answers())
    if function == STORE:  # the sender has no list of sections yet, so the library has to repeat an overwrite
        assert answer == [0, 0, 1, 1]
        program.overwrite(1, b"a", b"1")
    else:
        assert answer == [1, 1, 1, 1]
    assert ring.nodes[3].content() == {b"state": CONTENTS[function]}
    assert agree(ring.nodes)


@pytest.mark.parametrize("function", CHANGES)
def test_resend_is_split_when_the_older_node_has_a_complete_copy(function):
    one, old = CkptNode(1), older(2)
    program = writer(one, old)  # it stands for a node that has restarted as 2.1.0, with its journal
    request, answer = CHANGES[function]
    program.send(function, request)
    ring_with_older(one, old, seq=8).run()
    assert list(map(results, program.answers())) == [answer]
    assert old.content() == {b"state": CONTENTS[function]}


@pytest.mark.parametrize("function", CHANGES)
@pytest.mark.parametrize("delivered", range(3))
def test_split_batch_is_answered_once_if_the_level_rises(function, delivered):
    one, two = CkptNode(1), CkptNode(2)
    program = writer(one, two)
    request, answer = CHANGES[function]
    one.context.protocol_level = LEVEL_2_1_0
    program.send(function, request)
    assert len(one.context.ordinary) == sum(answer)
    for _ in range(delivered):
        program.ring.step()
    one.context.protocol_level = LEVEL_2_2_0
    Ring(one, two, seq=8).run()
    assert list(map(results, program.answers())) == [answer]
    assert two.content() == {b"state": CONTENTS[function]}


@pytest.mark.parametrize("function", CHANGES)
@pytest.mark.parametrize("steps", range(6))
def test_joining_node_applies_a_batch_and_drops_a_malformed_one_in_each_phase(function, steps):
    one, joining = CkptNode(2), CkptNode(1)
    program = writer(one)
    ring = Ring(one, joining, seq=8)
    for _ in range(steps):
        ring.step()
    program.send(function, CHANGES[function][0])
    message = one.context.ordinary.pop()
    ring.deliver_to_all(2, message[:-1])
    ring.deliver_to_all(2, message)
    ring.run()
    assert joining.content() == one.content() == {b"state": CONTENTS[function]}


@pytest.mark.parametrize("function", CHANGES)
def test_malformed_batch_changes_nothing(function):
    node = CkptNode(1)
    program = writer(node)
    before = node.content()
    program.send(function, CHANGES[function][0])
    message, many = node.context.ordinary.pop(), [b"a"] * (STORE_SECTIONS_MAX + 1)
    malformed = [message[:end] for end in range(node.handlers[function].size, len(message))]
    malformed.append(message[:AT] + pack_sections_request(function, 1, many, many))
    for one in malformed:
        node.deliver(2, one)
    assert len(node.anomalies) == len(malformed)
    assert node.content() == before
