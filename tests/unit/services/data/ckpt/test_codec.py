"""The checkpoint codec against bytes that release 1.3.4 produced."""

import pytest

from aisexec.services.base.precedence import QuorateChange
from aisexec.services.data.ckpt import codec
from aisexec.services.data.ckpt import messages as m
from aisexec.totem.types import RingId
from aisexec_ipc.layouts.ckpt import CkptAttributes

pytestmark = pytest.mark.tier("test")

ID = m.CheckpointId(1, 2)
TAG = (3, 4)
COMMON = "01000000 03000000 0200000000000000 0400000000000000"
"""The fields that most messages share: the checkpoint's node, the epoch or requester, and two serials."""


def test_operation_round_trip() -> None:
    wire = bytes.fromhex(
        f"2000130000000000 3d00000000000000 {COMMON} 0500000000000000 0600000000000000 01000000 61"
    )
    body = codec.pack_expired([(6, b"a")])
    assert codec.pack_operation(m.Function.EXPIRE_SECTIONS, ID, 3, 4, 5, len(body)) + body == wire
    assert codec.unpack_operation(wire) == m.OperationHeader(ID, epoch=3, serial=4, time=5)
    assert list(codec.unpack_expired(wire)) == [(6, b"a")]


def test_idle_mark_round_trip() -> None:
    body = bytes.fromhex("0700000000000000")
    assert codec.pack_idle_mark(7) == body
    assert codec.unpack_idle_mark(bytes(codec.AT) + body) == 7


SYNC_PART = "2200130000000000 2900000000000000 01000000 0800000000000000 01000000 01000000 00000000 78"
DIGEST = f"{'68' * 16} 0400000000000000 02000000 01000000 01000000 02000000 01000000 0200000000000000"
DIGEST += f"03000000 01 {'63' * 16} 03 00 00000000"
CASES = [
    (m.QuorumReport(3, True), codec.pack_quorum, codec.unpack_quorum,
     "2800130000000000 1800000000000000 03000000 01000000"),
    (m.SyncPart(RingId(1, 8), m.SyncKind.HEADS, True, b"x"), codec.pack_sync_part, codec.unpack_sync_part,
     SYNC_PART),
    (m.Digest(b"h" * 16, 4, frozenset({1, 2}), {ID: 3}, True, b"c" * 16), codec.pack_digest,
     codec.unpack_digest, DIGEST),
    (m.Digest(b"h" * 16, 4, frozenset({1, 2}), {ID: 3}, True, b"c" * 16,
              (m.Absence(ID, b"n", False, True, 2.0, frozenset({3})),)), codec.pack_digest,
     codec.unpack_digest, f"{DIGEST} 01000000 0200000000000000 00 01 0000000000000040 0100 0100 6e 03000000"),
    (m.FetchIndex(ID, 3, 4), codec.pack_fetch, codec.unpack_fetch_index,
     f"2300130000000000 2800000000000000 {COMMON}"),
    (m.FetchData(ID, 3, 4, [b"a", b"bc"]), codec.pack_fetch, codec.unpack_fetch_data,
     f"2500130000000000 3300000000000000 {COMMON} 02000000 0100 0200 616263"),
    (m.Complete(ID, 3), codec.pack_fetch, codec.unpack_complete,
     "2700130000000000 2800000000000000 01000000 03000000 0200000000000000 0000000000000000"),
]  # fmt: skip


@pytest.mark.parametrize(("message", "pack", "unpack", "wire"), CASES)
def test_message_round_trip(message, pack, unpack, wire: str) -> None:
    assert pack(message) == bytes.fromhex(wire)
    assert unpack(bytes.fromhex(wire)) == message


def test_heads_round_trip() -> None:
    wire = bytes.fromhex(
        "0100000002000000000000000900000000000000000000000000000005000000000000000600000000000000"
        "000000000000f0bf070000000000000001000000010000000000000002000000000000000300000000000000"
        "04000000000000000100000006000000010001006e01000000040000000000000008000000000000000400000000000000"
    )
    attributes, flags = CkptAttributes(1, 2, 3, 4, 1, 6), m.COMPLETE | m.DURABLE
    head = m.Head(ID, flags, m.NO_CHECKPOINT, 5, 6, -1.0, 7, 1, attributes, b"n", {1: 4}, QuorateChange(8, 4))
    assert codec.pack_heads([head]) == wire
    assert list(codec.unpack_heads(wire)) == [head]


def answer(function: m.Function, body: bytes, *, last: bool) -> bytes:
    return b"".join(codec.pack_answer(function, ID, TAG, body, last=last))


def test_index_part_round_trip() -> None:
    wire = bytes.fromhex(
        f"2400130000000000 5300000000000000 {COMMON} 0000000000000000"
        "0200000000000000 0600000000000000 0000000000000000 0000000000000000 0100 61"
    )
    entry = m.Entry(b"a", size=2, expiration=6, last_update=0, revision=0)
    assert answer(m.Function.INDEX, codec.pack_entry(entry), last=False) == wire
    ident, tag, entries = codec.unpack_index(wire)
    assert (ident, tag, list(entries)) == (ID, TAG, [entry])


def test_index_end_round_trip() -> None:
    wire = bytes.fromhex(
        f"2400130000000000 5000000000000000 {COMMON} 0100000000000000"
        "0100000000000000 0500000000000000 01000000 01000000 0400000000000000"
    )
    summary = m.Summary(next_section=1, last_update=5, version={1: 4})
    assert answer(m.Function.INDEX, codec.pack_summary(summary), last=True) == wire
    assert codec.unpack_index(wire) == m.IndexEnd(ID, TAG, summary)


def test_data_part_round_trip() -> None:
    wire = bytes.fromhex(
        f"2600130000000000 4a00000000000000 {COMMON} 0000000000000000"
        "00000000 0200000000000000 0000000000000000 02000000 7879"
    )
    piece = m.Piece(ordinal=0, total=2, offset=0, data=b"xy")
    assert answer(m.Function.DATA, b"".join(codec.pack_piece(piece)), last=False) == wire
    ident, tag, last, pieces = codec.unpack_data(wire)
    assert (ident, tag, last, list(pieces)) == (ID, TAG, False, [piece])
