"""The checkpoint service's limits, and its handling of malformed requests and messages."""

from __future__ import annotations

import random
from typing import Any

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text, u32, u64
from aisexec.services.base.messages import ExecHeader, exec_id
from aisexec.services.data.ckpt import limits
from aisexec.services.data.ckpt.codec import (
    CKPT_ANSWER,
    CKPT_OP,
    CkptAnswer,
    CkptOp,
    pack_heads,
    unpack_heads,
)
from aisexec.services.data.ckpt.heads import all_heads
from aisexec.services.data.ckpt.messages import Function
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.ckpt import CkptRequest, pack_sections_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import (
    ATTRIBUTES,
    CkptNode,
    Program,
    Ring,
    agree,
    checkpoint_request,
    create_request,
    overwrite_request,
    take_request,
)

pytestmark = pytest.mark.tier("test")


@pytest.fixture
def ring() -> Ring:
    return Ring(CkptNode(1), CkptNode(2), seq=4)


def configure(node: CkptNode, **values: int) -> None:
    for name, value in values.items():
        node.context.map.set(f"ckpt.{name}", u64(value) if name == "bytes" else u32(value))
    node.ckpt.on_reconfigured(ExecutiveOptions(), ExecutiveOptions())


def test_configured_limits_are_enforced(ring: Ring) -> None:
    node = ring.nodes[0]
    configure(node, checkpoints=2, sections=3, bytes=100, opens=3)
    program = Program(ring, node)
    create = CkptRequest.CHECKPOINT_OPEN
    first = program.open(b"a")
    program.open(b"b")
    assert program.error(create, program.open_request(b"c")) == CsError.NO_RESOURCES
    program.open(b"b")
    assert program.error(create, program.open_request(b"b")) == CsError.NO_RESOURCES
    assert program.create(first, b"1", bytes(101))[0] == CsError.NO_RESOURCES
    for key in (b"1", b"2", b"3"):
        assert program.create(first, key, bytes(30))[0] == CsError.OK
    assert program.create(first, b"4")[0] == CsError.NO_RESOURCES
    assert program.overwrite(first, b"1", bytes(41)) == CsError.NO_RESOURCES
    assert program.write(first, (b"2", 0, b"x"), (b"1", 35, bytes(6))) == (CsError.NO_RESOURCES, 1)
    assert program.overwrite(first, b"1", bytes(40)) == CsError.OK
    assert program.overwrite(first, b"1", bytes(10)) == CsError.OK
    assert program.status(first).memory_used == 70
    assert agree(ring.nodes)


def test_section_size_has_a_hard_limit(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    huge = 1 << 50
    configure(program.node, bytes=1 << 60)
    mine = program.open(b"c", attributes=ATTRIBUTES._replace(checkpoint_size=huge, max_section_size=huge))
    program.create(mine, b"a")
    too_far = (b"a", limits.CKPT_SECTION_BYTES_MAX, b"x")
    assert program.write(mine, too_far) == (CsError.NO_RESOURCES, 0)


def test_section_id_length_has_a_hard_limit(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    mine = program.open(b"c", attributes=ATTRIBUTES._replace(max_section_id_size=1 << 20))
    assert program.create(mine, b"x" * layouts.SECTION_ID_MAX)[0] == CsError.OK
    assert program.create(mine, b"x" * (layouts.SECTION_ID_MAX + 1))[0] == CsError.NO_RESOURCES


@pytest.mark.parametrize(
    "changes", [{"idle": float("nan")}, {"idle": -2.0}, {"version": {2: 1 << 63}}, {"name": bytes(257)}]
)
def test_heads_with_out_of_range_fields_are_refused(ring: Ring, changes: dict[str, Any]) -> None:
    program = Program(ring, ring.nodes[0])
    program.open(b"c")
    (head,) = all_heads(ring.nodes[0].ckpt.registry.table, (), 0.0)
    assert list(unpack_heads(pack_heads([head]))) == [head]
    with pytest.raises(BadMessageError):
        list(unpack_heads(pack_heads([head._replace(**changes)])))


def test_guarantee_is_safe_until_a_reload_changes_it(ring: Ring) -> None:
    node = ring.nodes[0]
    guarantees: list[bool] = []
    multicast = node.context.multicast
    node.context.multicast = (  # type: ignore[method-assign]
        lambda parts, *, safe=False: guarantees.append(safe) or multicast(parts)  # type: ignore[func-returns-value]
    )
    program = Program(ring, node)
    program.open(b"a")
    node.context.map.set("ckpt.guarantee", text("agreed"))
    configure(node)
    program.create(1, b"a")
    assert guarantees == [True, False]


def test_client_with_too_many_queued_requests_is_disconnected(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    program.open(b"c")
    for _ in range(limits.CKPT_QUEUE_MAX + 2):
        program.send(CkptRequest.OVERWRITE, overwrite_request(1, b"a", b""))
    assert [client for client, _ in program.node.context.closed] == [program.client.id]


def test_iterations_are_limited(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    program.open(b"c")
    request = CkptRequest.ITERATION_INITIALIZE
    head = layouts.CkptIterationInitializeRequest(request, 0, 0, 1, 5)
    message = layouts.CKPT_ITERATION_INITIALIZE_REQUEST.pack(head)
    errors = [program.error(request, message) for _ in range(limits.CKPT_ITERATIONS_PER_CLIENT_MAX + 1)]
    assert errors == [CsError.OK] * limits.CKPT_ITERATIONS_PER_CLIENT_MAX + [CsError.NO_RESOURCES]
    assert program.close(1) == CsError.OK
    program.open(b"c")


REQUESTS = [
    checkpoint_request(CkptRequest.STATUS_GET, 1),
    checkpoint_request(CkptRequest.SYNCHRONIZE, 1),
    create_request(1, b"new", b"data"),
    overwrite_request(1, b"a", b"data"),
    b"".join(layouts.pack_vectors(CkptRequest.WRITE, 1, [layouts.Vector(b"a", 3, 4, 4, b"data")])),
    b"".join(layouts.pack_vectors(CkptRequest.READ, 1, [layouts.Vector(b"a", 3, 4, 4)] * 3)),
    checkpoint_request(CkptRequest.FOLLOW, 1),
    layouts.CKPT_CHANGES_REQUEST.pack(layouts.CkptChangesRequest(CkptRequest.CHANGES, 0, 0, 0, 0)),
    pack_sections_request(CkptRequest.READ_SECTIONS, 1, [b"a", b"new"]),
    pack_sections_request(CkptRequest.STORE_SECTIONS, 1, [b"a", b"b", b"b"], [b"data", b"", b"x"]),
    pack_sections_request(CkptRequest.STORE_SECTIONS, 1, [b"a"], [b"data"]),
    pack_sections_request(CkptRequest.DELETE_SECTIONS, 1, [b"b", b"", b"new"]),
    pack_sections_request(CkptRequest.STORE_SECTIONS, 1, [b"a", b"b", b"", b"c"], [b"data", b"", b"x", b"y"]),
    pack_sections_request(CkptRequest.DELETE_SECTIONS, 1, [b"b", b"", b"new", b"c"]),
    checkpoint_request(CkptRequest.FIRST_SECTION, 1),
    take_request(1, b"a"),
]


def broken(message: bytes, chance: random.Random) -> bytes:
    """Return the message with a few bytes changed, and sometimes truncated."""
    mutable = bytearray(message)
    for _ in range(chance.randint(1, 4)):
        mutable[chance.randrange(len(mutable))] = chance.choice(
            (0, 1, 2, 127, 128, 255, chance.randrange(256))
        )
    return bytes(mutable[: chance.randint(0, len(mutable))] if chance.random() < 0.3 else mutable)


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(6))
def test_malformed_request_is_answered_or_closes_the_connection(ring: Ring, seed: int) -> None:
    chance = random.Random(seed)
    node = ring.nodes[0]
    program = Program(ring, node)
    program.open(b"c")
    program.create(1, b"a", b"0123456789")
    for _ in range(700):
        message = broken(chance.choice(REQUESTS), chance)
        number = int.from_bytes(message[:4], "little")
        if number not in node.requests or len(message) < node.requests[number].size:
            continue  # the dispatcher rejects these
        before = len(node.context.answers), len(node.context.closed)
        node.requests[number].handler(program.client, message)
        ring.run()
        assert (len(node.context.answers), len(node.context.closed)) != before
    assert program.node.ckpt.counters()["operations_under_way"] == 0
    assert agree(ring.nodes)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("seed", range(6))
def test_malformed_messages_leave_all_nodes_in_agreement(ring: Ring, seed: int) -> None:
    chance = random.Random(seed)
    writer, joined = ring.nodes[0], CkptNode(3, 9.0)
    program = Program(ring, writer)
    program.open(b"c")
    for key in (b"a", b"b", b"d"):
        program.create(1, key, chance.randbytes(9000))
    seen: list[bytes] = []
    deliver_to_all = ring.deliver_to_all

    def listen(nodeid: int, message: bytes) -> None:
        seen.append(message)
        deliver_to_all(nodeid, message)

    ring = program.ring = Ring(*ring.nodes, joined, seq=8, synchronise=False)
    deliver_to_all, ring.deliver_to_all = ring.deliver_to_all, listen  # type: ignore[method-assign]
    ring.synchronise()
    ring.run()
    for message in REQUESTS:
        program.send(CkptRequest(int.from_bytes(message[:4], "little")), message)
        ring.run()
    for _ in range(600):
        message = broken(chance.choice(seen), chance)
        function = int.from_bytes(message[:2], "little")
        if function in writer.handlers and len(message) >= writer.handlers[function].size:
            deliver_to_all(chance.choice((1, 2, 3, 77)), message)
    ring.run()
    contents = [node.content() for node in ring.nodes]
    assert contents[0] == contents[1] == contents[2]
    program = Program(ring, ring.nodes[1])
    request = program.open_request(b"after")
    assert program.error(CkptRequest.CHECKPOINT_OPEN, request) == CsError.OK
    assert program.create(1, b"all", b"well")[0] == CsError.OK


def test_unrequested_transfer_answers_are_ignored(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    program.open(b"c")
    ident = ring.nodes[0].ckpt.registry.table.named(b"c").id  # type: ignore[union-attr]
    header = ExecHeader(exec_id(19, Function.DATA), CKPT_ANSWER.size)
    answer = CKPT_ANSWER.pack(CkptAnswer(header, ident.nodeid, 1, ident.serial, 5, True))
    ring.deliver_to_all(2, answer)
    ring.deliver_to_all(2, answer[:2] + bytes([Function.INDEX]) + answer[3:])
    assert program.create(1, b"a")[0] == CsError.OK
    assert agree(ring.nodes)


def test_an_operation_on_an_unknown_checkpoint_changes_nothing(ring: Ring) -> None:
    head = CkptOp(ExecHeader(exec_id(19, CkptRequest.OVERWRITE), 0), 5, 0, 5, 5, 5)
    ring.deliver_to_all(2, CKPT_OP.pack(head) + overwrite_request(1, b"a", b"x"))
    assert agree(ring.nodes)
    assert ring.nodes[0].content() == {}


def test_node_with_a_malformed_digest_counts_as_empty(ring: Ring) -> None:
    one, two = ring.nodes
    program = Program(ring, one)
    program.open(b"c")
    program.create(1, b"a", b"x")
    ring = Ring(one, two, seq=8, synchronise=False)
    while not one.ckpt.sync_process():
        if one.context.urgent:
            ring.deliver_to_all(1, one.context.urgent.popleft())
        if not two.ckpt.sync_process() and two.context.urgent:
            message = two.context.urgent.popleft()
            ring.deliver_to_all(2, message[:48])
    ring.synchronise()
    ring.run()
    assert any("announced" in text for text in one.anomalies)
    one.anomalies.clear()
    two.anomalies.clear()
    program.ring = ring
    assert program.value(1, b"a") == b"x"
    assert agree(ring.nodes)


def test_error_response_has_a_header(ring: Ring) -> None:
    program = Program(ring, ring.nodes[0])
    answer = program.call(CkptRequest.STATUS_GET, checkpoint_request(CkptRequest.STATUS_GET, 9))
    assert RESPONSE_HEADER.unpack(answer).error == CsError.BAD_HANDLE
