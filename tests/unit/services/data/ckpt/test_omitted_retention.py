"""A checkpoint whose creator has chosen no retention outlasts the daemons of its programs."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.ckpt import (
    CKPT_RETENTION_REQUEST,
    OPEN_OMITS_RETENTION,
    CkptRequest,
    CkptRetentionRequest,
)
from tests.unit.services.data.ckpt.support import ATTRIBUTES, EVERYTHING, CkptNode, Program, Ring, agree

ZERO = ATTRIBUTES._replace(retention_duration=0)
OMITTED = EVERYTHING | OPEN_OMITS_RETENTION
KEPT = {b"calls": {b"1": b"ringing"}}


def created(flags=OMITTED):
    """Return three nodes, and the program on the first that has the only handle."""
    nodes = [CkptNode(nodeid) for nodeid in (1, 2, 3)]
    program = Program(Ring(*nodes, seq=4), nodes[0])
    program.create(program.open(b"calls", flags, ZERO), b"1", b"ringing")
    return nodes, program


def ring_of(nodes, seq):
    ring = Ring(*nodes, seq=seq)
    ring.run()
    return ring


def content(nodes):
    assert agree(nodes)
    return nodes[0].content()


def restart(nodes, index, seq):
    ring_of(nodes[:index] + nodes[index + 1 :], seq)
    nodes[index] = CkptNode(index + 1, nodes[index].context.now)
    return ring_of(nodes, seq + 4)


def test_it_is_kept_for_a_minute_through_a_rolling_restart():
    nodes, _ = created()
    for index in range(3):
        ring = restart(nodes, index, 8 + 8 * index)
        ring.pass_time(19)
        assert content(nodes) == KEPT
    ring.pass_time(4)
    assert content(nodes) == {}


@pytest.mark.parametrize("end", [lambda program: program.close(1), Program.die], ids=["close", "exit"])
def test_it_stays_once_it_is_reopened_and_ends_with_the_last_close(end):
    nodes, _ = created()
    ring = restart(nodes, 0, 8)
    program = Program(ring, nodes[0])
    program.open(b"calls", OMITTED, ZERO)
    ring.pass_time(100)
    assert content(nodes) == KEPT
    end(program)
    ring.run()
    assert content(nodes) == {}


@pytest.mark.parametrize("standby", ["idle", "reopens", "was only cut off"])
def test_close_is_the_last_only_if_no_other_program_has_lost_its_handle(standby):
    nodes, program = created()
    other = Program(program.ring, nodes[1])
    other.open(b"calls", OMITTED, ZERO)
    if standby == "was only cut off":
        ring_of(nodes[1:2], 8)
        ring_of(nodes[::2], 8)
        program.ring = other.ring = ring_of(nodes, 12)
    else:
        program.ring = restart(nodes, 1, 8)
    program.ring.pass_time(3600)
    if standby == "reopens":
        other = Program(program.ring, nodes[1])
        other.open(b"calls", OMITTED, ZERO)
    if standby != "idle":
        other.close(1)
    program.close(1)
    assert content(nodes) == (KEPT if standby == "idle" else {})
    program.ring.pass_time(61)
    assert content(nodes) == {}


def test_program_that_never_returns_delays_only_one_deletion():
    nodes, program = created()
    Program(program.ring, nodes[1]).open(b"calls", OMITTED, ZERO)
    program.ring = restart(nodes, 1, 8)
    program.close(1)
    program.close(program.open(b"calls", OMITTED, ZERO))
    assert content(nodes) == {}


def test_retention_of_0_from_the_creator_ends_it_with_the_daemon():
    nodes, program = created(EVERYTHING)
    program.open(b"calls", OMITTED, ZERO)
    ring_of(nodes[1:], 8)
    assert content(nodes[1:]) == {}


def test_retention_of_0_that_is_set_later_ends_it_with_the_daemon():
    nodes, program = created()
    request = CkptRetentionRequest(CkptRequest.RETENTION_DURATION_SET, 0, 0, 1)
    assert program.error(request.id, CKPT_RETENTION_REQUEST.pack(request)) == CsError.OK
    ring_of(nodes[1:], 8)
    assert content(nodes[1:]) == {}


def test_unlinked_one_ends_with_the_daemon():
    nodes, program = created()
    program.unlink(b"calls")
    ring_of(nodes[1:], 8)
    assert content(nodes[1:]) == {}
