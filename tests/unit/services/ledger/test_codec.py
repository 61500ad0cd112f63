"""The ledger's file and messages."""

import pytest
from aisexec.services.ledger.messages import (
    Absence,
    AnnounceLease,
    BeginTerm,
    ConfirmOff,
    EndTerm,
    Hello,
    LastRing,
    LedgerFile,
    Record,
    Stored,
    TermId,
    Use,
)
from hypothesis import given
from hypothesis import strategies as st

from aisexec.services.base.service import AnomalyError
from aisexec.services.durable.voters import VoterSet
from aisexec.services.ledger import codec
from aisexec.services.ledger.codec import Function

FORMAT_1 = (
    b'{"format": 1, "new_disk": false, "relied": {"lease_ms": 3200, "unleased": [], "needed": 2, "level": 1, '
    b'"disk": 7, "version": 0}, '
    b'"confirmed_by": {"votes": [[1, 1], [2, 1]], "expected": 3, "needed": 2, "device": 1, '
    b'"two_node": false}, '
    b'"nodes": {"2": {"lease_ms": 23000, "unleased": ["services"], "needed": 2, '
    b'"level": 1, "disk": 9, "version": 4}}}\n'
)
RECORD = Record(23000, Use.SERVICES, 2, 1, 9, 4)
PAIR = VoterSet(((1, 1), (2, 1)), 3, 2, 1)
CONTENTS = LedgerFile({2: RECORD}, Record(3200, Use.NONE, 2, 1, 7, 0), confirmed_by=PAIR)
TERM = TermId(12, 1_800_000_000_000_000_000)
HELLO = Hello(
    16, TERM, frozenset({3}), True, {2: RECORD}, {2: Absence(900, Use.LOCKS, True, False)},
    voters=VoterSet(((1, 2), (2, 1)), 4, 3, 1, True, 77), last_ring=LastRing(12, frozenset({1, 2})),
)  # fmt: skip


def test_file_of_format_1_opens_and_is_written_unchanged():
    assert codec.decode_file(FORMAT_1) == CONTENTS
    assert codec.encode_file(CONTENTS) == FORMAT_1


def test_file_of_a_later_format_is_refused_with_the_reason():
    with pytest.raises(ValueError, match="it has format 2, and this release reads format 1"):
        codec.decode_file(FORMAT_1.replace(b'"format": 1', b'"format": 2'))


def test_truncated_file_is_refused():
    for size in range(len(FORMAT_1) - 1):
        with pytest.raises(ValueError, match=r"."):
            codec.decode_file(FORMAT_1[:size])


@pytest.mark.parametrize("value", [b"-1", b'"23000"', b"null", b"[]", b"1e99", b"4294967296"])
def test_file_with_an_invalid_lease_is_refused(value):
    with pytest.raises(ValueError, match="is not a number"):
        codec.decode_file(FORMAT_1.replace(b"23000", value))


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (Function.BEGIN_TERM, BeginTerm(TERM, kept_device_vote=False, kept_lease=True)),
        (Function.END_TERM, EndTerm(TERM)),
        (Function.CONFIRM_OFF, ConfirmOff(TERM, 2**32 - 1)),
        (Function.ANNOUNCE_LEASE, AnnounceLease(TERM, RECORD)),
        (Function.STORED, Stored(TERM, 3)),
    ],
)
def test_message_round_trips(function, message):
    decoded = codec.decode(function, codec.encode(message))
    assert (type(decoded), decoded) == (type(message), message)


@given(st.binary(max_size=64))
def test_hello_ignores_what_a_later_release_appends(more):
    assert codec.decode_hello(codec.encode_hello(HELLO) + more) == HELLO


def test_truncated_hello_is_an_anomaly():
    with pytest.raises(AnomalyError, match="announces 2 entries"):
        codec.decode_hello(codec.encode_hello(HELLO)[:-1])
