"""The requests behind a dictionary's `clear` and `popitem`."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt.limits import CKPT_FRONT_KEYS_MAX
from aisexec.services.data.ckpt.messages import CheckpointId
from aisexec.services.data.ckpt.state import Checkpoint, Section
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import CkptCreationFlag, CkptOpenFlag, CkptRequest, pack_sections_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.unit.services.data.ckpt.support import (
    ATTRIBUTES,
    CkptNode,
    Program,
    Ring,
    agree,
    checkpoint_request,
)

DELETE, FIRST = CkptRequest.DELETE_SECTIONS, CkptRequest.FIRST_SECTION


@pytest.fixture
def program():
    ring = Ring(CkptNode(1), CkptNode(2), seq=4)
    program = Program(ring, ring.nodes[0])
    number = program.open(b"state")
    for key in b"a", b"b", b"c":
        program.create(number, key)
    return program


def deletion(program, *keys):
    return pack_sections_request(DELETE, program.last, keys)


def first(program):
    return program.call(FIRST, checkpoint_request(FIRST, program.last))[RESPONSE_HEADER.size :]


@pytest.mark.parametrize("delivered", range(4))
def test_deletions_are_in_flight_together_and_answered_once_across_a_ring_change(program, delivered):
    nodes, before = program.ring.nodes, len(program.answers())
    program.send(DELETE, deletion(program, b"a", b"missing", b"c"))
    assert len(program.node.context.ordinary) == 3
    for _ in range(delivered):
        program.ring.step()
    Ring(*nodes, seq=8).run()
    assert [list(answer[RESPONSE_HEADER.size :]) for answer in program.answers()[before:]] == [[1, 1, 1]]
    assert program.node.content() == {b"state": {b"b": b""}}
    assert agree(nodes)


def test_deletions_need_the_right_to_write(program):
    program.open(b"state", CkptOpenFlag.READ)
    assert program.error(DELETE, deletion(program, b"a")) == CsError.ACCESS
    assert first(program) == b"a"


def test_checkpoint_without_an_active_replica_does_not_seem_empty(program):
    flags = CkptCreationFlag.WR_ACTIVE_REPLICA | CkptCreationFlag.COLLOCATED
    number = program.open(b"collocated", attributes=ATTRIBUTES._replace(creation_flags=flags))
    assert program.call(DELETE, deletion(program, b"a"))[RESPONSE_HEADER.size :] == b"\x00"
    assert program.numbered(FIRST, number) == CsError.NOT_EXIST


def test_first_section_is_the_oldest_that_exists(program):
    assert first(program) == b"a"
    program.create(program.last, b"d")
    program.call(DELETE, deletion(program, b"a", b"b"))
    assert first(program) == b"c"
    program.call(DELETE, deletion(program, b"c"))
    assert first(program) == b"d"
    program.call(DELETE, deletion(program, b"d"))
    assert program.numbered(FIRST, program.last) == CsError.NO_SECTIONS


def test_one_search_of_the_sections_serves_many_calls(monkeypatch):
    searches = []

    def search(sections, count):
        searches.append(len(sections))
        return list(sections)[:count]

    monkeypatch.setattr("aisexec.services.data.ckpt.state.islice", search)
    checkpoint = Checkpoint(CheckpointId(1, 1), b"state", ATTRIBUTES)
    keys = [b"%d" % number for number in range(3 * CKPT_FRONT_KEYS_MAX)]
    checkpoint.sections.update(dict.fromkeys(keys, Section(b"", 0, 0)))
    for key in keys:
        assert checkpoint.first_key() == key
        del checkpoint.sections[key]
    assert len(searches) == 3
