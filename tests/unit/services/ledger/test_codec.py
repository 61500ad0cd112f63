"""The ledger's messages and its file."""

import json
from dataclasses import replace

import pytest

from aisexec.services.base.service import AnomalyError
from aisexec.services.ledger import codec
from aisexec.services.ledger.charter import Charters, FenceScope, Use
from aisexec.services.ledger.facts import BeginTerm, Change, ConfirmOff, Status
from tests.unit.services.ledger.support import (
    CHANGING,
    IN_MAINTENANCE,
    LEASED,
    MESSAGES,
    TERM,
    THREE,
    absent,
    both,
    witness,
)

FORMAT_2 = (
    b'{"format": 2, "charters": [{"voters": {"votes": [[1, 1], [2, 1]], "tie_breaker": 0, "device": 0, '
    b'"is_proof_only": true, "stands_alone": true}, "lease_ms": 2000, "device_ms": 0, '
    b'"requires_fence": false, "takeover": 1, "unleased": []}, '
    b'{"voters": {"votes": [[1, 1], [2, 1], [3, 1]], "tie_breaker": 0, "device": 0, '
    b'"is_proof_only": false, "stands_alone": false}, "lease_ms": 2000, "device_ms": 0, '
    b'"requires_fence": false, "takeover": 0, "unleased": [2]}], '
    b'"is_doubted": true, "stop_ms": [[2, 5000]]}\n'
)


@pytest.mark.parametrize("message", MESSAGES, ids=lambda one: type(one).__name__)
def test_message_round_trips_and_is_an_anomaly_if_it_is_truncated(message):
    data = codec.encode(12, message)
    ring_seq, decoded = codec.decode(data)
    assert (ring_seq, type(decoded), decoded) == (12, type(message), message)
    for size in range(len(data) - 1, 0, -7):
        with pytest.raises(AnomalyError):
            codec.decode(data[:size])


@pytest.mark.parametrize(
    "message",
    [
        Status(None),
        Status(THREE, stored=-1),
        Change(Charters(())),
        BeginTerm(witness(THREE, absent(3, float("nan"))), TERM),
        BeginTerm(witness(THREE, absent(3, float("inf"))), TERM),
        BeginTerm(witness(THREE, absent(3, proven=Use.LOCKS)), TERM),
        BeginTerm(witness(THREE, absent(3).with_proof(Use(256))), TERM),
        BeginTerm(witness(THREE, absent(2**32)), TERM),
        ConfirmOff(TERM, 2**32),
    ],
)
def test_message_that_no_node_can_have_sent_is_an_anomaly(message):
    with pytest.raises(AnomalyError):
        codec.decode(codec.encode(12, message))


@pytest.mark.parametrize("rest", [b"\x09[]", b"\x03[1]", b"\x03\xff", b"\x03" + b"[" * 5000], ids=range(4))
def test_unknown_type_or_body_is_an_anomaly(rest):
    with pytest.raises(AnomalyError):
        codec.decode(bytes(codec.MESSAGE_SIZE - 1) + rest)


def test_file_of_format_2_opens():
    charters = CHANGING._replace(each=()).with_charters(
        replace(charter, scope=FenceScope(), removed=()) for charter in CHANGING.each
    )
    assert codec.decode_file(FORMAT_2, 1) == (charters, {2: 5000}, ())


@pytest.mark.parametrize(
    ("content", "nodeid", "unleased"),
    [(LEASED, 1, ()), (IN_MAINTENANCE, 1, (1,)), (IN_MAINTENANCE, 2, (1,)), (IN_MAINTENANCE, 9, (1,))],
    ids=["leased", "maintenance", "other node", "unknown node"],
)
def test_file_of_format_1_has_no_charter_but_keeps_maintenance(content, nodeid, unleased):
    assert codec.decode_file(content, nodeid) == (None, {1: 0, 2: 0, 3: 0}, unleased)


def test_file_of_format_1_keeps_the_longer_of_stop_time_and_watchdog():
    content = LEASED.replace(b'"2": {', b'"2": {"stop_ms": 4000, "reset_ms": 9000, ')
    assert codec.decode_file(content, 1)[1][2] == 9000


def test_file_of_a_later_format_is_refused_with_the_reason():
    with pytest.raises(ValueError, match=r"^it has format 4, and this release reads formats 1 to 3"):
        codec.decode_file(FORMAT_2.replace(b'"format": 2', b'"format": 4'), 1)


@pytest.mark.parametrize("more", [{}, {"removed": (4,)}, {"scope": FenceScope(True, (1, 2), (1,))}])
def test_file_has_the_format_that_the_previous_release_reads(more):
    charters = both(replace(THREE, **more))
    content = codec.encode_file(charters, {})
    assert (json.loads(content)["format"], codec.decode_file(content, 1)[0]) == (3, charters)


@pytest.mark.parametrize("content", [LEASED, FORMAT_2], ids=["1", "2"])
def test_truncated_file_is_refused(content):
    for size in range(len(content) - 2, 0, -7):
        with pytest.raises(ValueError, match=r"."):
            codec.decode_file(content[:size], 1)


@pytest.mark.parametrize("value", [b"-1", b"0", b'"2000"', b"null", b"[]", b"1e99", b"NaN", b"9" * 30])
def test_file_with_an_invalid_lease_is_refused(value):
    with pytest.raises(ValueError, match=r"."):
        codec.decode_file(FORMAT_2.replace(b"2000", value), 1)


@pytest.mark.parametrize("number", [b"[3, 1]", b"[2, 5000]"], ids=["node id", "stop time"])
def test_file_with_a_number_that_no_message_could_carry_is_refused(number):
    with pytest.raises(ValueError, match="4294967296 is too large"):
        codec.decode_file(FORMAT_2.replace(number, b"[4294967296, 4294967296]"), 1)
