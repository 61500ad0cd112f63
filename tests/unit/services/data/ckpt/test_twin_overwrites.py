"""The compiled overwrite and read paths give the same responses and state as the Python handlers."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from aisexec.services.data.ckpt import batches
from aisexec.services.data.ckpt import engine as ckpt
from aisexec.services.data.ckpt._overwrites import OverwriteMessages
from aisexec_ipc.layouts import ckpt as layouts
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptOpenFlag, CkptRequest, Vector, pack_sections_request
from tests.unit.services.data.ckpt.support import ATTRIBUTES, EVERYTHING, CkptNode, Program, Ring

pytestmark = pytest.mark.tier("test")

KEYS = (b"", b"a", b"another", b"missing")
SMALL = ATTRIBUTES._replace(checkpoint_size=9000, max_section_size=6000)
ONE = ATTRIBUTES._replace(max_sections=1)


def request(draw: random.Random, checkpoint: int) -> bytes:
    """Return a random overwrite request, which is usually valid."""
    key = draw.choice(KEYS[1:3] if draw.random() < 0.8 else KEYS)
    data = bytes(draw.choice((0, 1, 100, 2048, 2049, 5900, 6001)))
    total = draw.choice((0, len(data), len(data), len(data), 5950, 1 << 63))
    size = layouts.CKPT_OVERWRITE_REQUEST.size + len(key) + len(data)
    said = len(data) + draw.choice((0,) * 30 + (1, -1, 1 << 31))
    head = layouts.CkptOverwriteRequest(
        CkptRequest.OVERWRITE, size, total, checkpoint, len(key), max(0, said) & 0xFFFFFFFF
    )
    return layouts.CKPT_OVERWRITE_REQUEST.pack(head) + key + data


def store_request(draw: random.Random, checkpoint: int) -> bytes:
    """Return a random STORE_SECTIONS request, which is usually valid and has one section."""
    keys = draw.choices((*KEYS[:3], b"%d" % draw.randrange(9)), k=draw.choice((1, 1, 1, 1, 0, 2, 5)))
    values = [draw.randbytes(draw.choice((0, 1, 100, 2049, 6001))) for _ in keys]
    message = pack_sections_request(CkptRequest.STORE_SECTIONS, checkpoint, keys, values)
    return draw.choices((message, message + b"x", message[:-1] if keys else message), (100, 5, 1))[0]


def read_request(draw: random.Random, checkpoint: int) -> bytes:
    """Return a random read request, usually for existing bytes of one section."""
    vectors = [
        Vector(draw.choice(KEYS), draw.choice((0, 0, 0, 1, 99, 101, 7000)), size, size)
        for size in draw.choices((0, 1, 50, 6000, 1 << 63), k=draw.choice((1, 1, 1, 1, 0, 2)))
    ]
    message = b"".join(layouts.pack_vectors(CkptRequest.READ, checkpoint, vectors))
    return message if draw.random() < 0.98 else message[:-1]


def run_workload(seed: int) -> list[object]:
    """Run random requests on two nodes, and return all responses and the final state."""
    draw = random.Random(seed)
    nodes = (CkptNode(1, 5.0), CkptNode(2, 5.0))
    ring = Ring(*nodes, seq=4)
    programs = [Program(ring, node) for node in nodes]
    plan: list[tuple[bytes, int, CkptAttributes]] = [
        (b"wide", EVERYTHING, ATTRIBUTES),
        (b"small", EVERYTHING, SMALL),
        (b"one", EVERYTHING, ONE),
        (b"wide", CkptOpenFlag.READ, ATTRIBUTES),
    ]
    for program in programs:
        for name, flags, attributes in plan:
            program.open(name, flags, attributes)
    for number in (1, 2):
        for key in KEYS[1:3]:
            programs[0].create(number, key, b"begin")
    for _ in range(200):
        program = draw.choice(programs)
        if program.node.context.closed:
            program = programs[0]
        program.send(CkptRequest.OVERWRITE, request(draw, draw.choice((1, 1, 2, 2, 3, 4, 9))))
        if draw.random() < 0.5:
            program.send(CkptRequest.STORE_SECTIONS, store_request(draw, draw.choice((1, 1, 2, 2, 3, 4, 9))))
        if draw.random() < 0.3:
            program.send(CkptRequest.READ, read_request(draw, draw.choice((1, 1, 2, 2, 3, 4, 9))))
        if draw.random() < 0.7:
            ring.run()
        if draw.random() < 0.05:
            programs[1].node.context.room = draw.choice((0, 1000))
    nodes[1].context.room = 1000
    ring.run()
    results: list[object] = [(node.context.answers, node.context.closed, node.anomalies) for node in nodes]
    for node in nodes:
        registry = node.ckpt.registry
        results += [node.content(), registry.bytes, node.ckpt.counters()]
        results += [
            (one.used, one.version, one.last_update, key, section.size, section.revision, section.last_update)
            for one in registry.table
            for key, section in one.sections.items()
        ]
    return results


@pytest.mark.tier("ci", from_seed=1)
@pytest.mark.parametrize("seed", range(15))
def test_compiled_and_python_handlers_agree(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    ours = run_workload(seed)
    monkeypatch.setattr(ckpt, "OverwriteRequests", lambda *parts: parts[-1])
    monkeypatch.setattr(ckpt, "OverwriteMessages", lambda *parts: parts[-1])
    monkeypatch.setattr(ckpt, "ReadRequests", lambda *parts: parts[-1])
    theirs = run_workload(seed)
    for mine, other in zip(ours, theirs, strict=True):
        assert mine == other


def test_ordinary_overwrites_take_the_compiled_path(monkeypatch: pytest.MonkeyPatch) -> None:
    left: list[bytes] = []

    def watched(*parts: object) -> Callable[[int, bytes], None]:
        return OverwriteMessages(*parts[:-1], lambda nodeid, message: left.append(message))  # type: ignore

    monkeypatch.setattr(ckpt, "OverwriteMessages", watched)
    ring = Ring(CkptNode(1), CkptNode(2), seq=4)
    program = Program(ring, ring.nodes[0])
    number = program.open(b"one", EVERYTHING, ONE)
    for size in (1, 5000):
        assert program.overwrite(number, b"", bytes(size)) == 1
    assert left == []
    assert ring.nodes[1].content()[b"one"] == {b"": bytes(5000)}


def test_assignment_of_an_existing_key_takes_the_compiled_path(monkeypatch: pytest.MonkeyPatch) -> None:
    ring = Ring(CkptNode(1, 5.0), CkptNode(2, 5.0), seq=4)
    program = Program(ring, ring.nodes[0])
    number = program.open(b"state")
    program.create(number, b"key")
    monkeypatch.delattr(batches, "unpack_store")
    monkeypatch.delattr(batches, "has_succeeded")
    request = pack_sections_request(CkptRequest.STORE_SECTIONS, number, [b"key"], [b"value"])
    assert program.call(CkptRequest.STORE_SECTIONS, request).endswith(b"\x01")
    assert ring.nodes[1].content()[b"state"] == {b"key": b"value"}
