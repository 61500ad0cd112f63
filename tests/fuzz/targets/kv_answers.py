"""Fuzz the decoder of the key-value store's answers, which libais and the gateway use."""

from __future__ import annotations

import random
import struct
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Assembler, answer_pieces, part_header
from tests.fuzz.flat import mutate_binary

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0

ENTRY: Final = kv.Entry(b"key", b"value", 2, 3, 2, -1)
RESULTS: Final = (
    kv.Found(3, 9, (ENTRY, ENTRY)),
    kv.Branch(True, (kv.Found(3, 0), kv.Branch(False, (kv.Found(3, 1, (ENTRY,)),)))),
    kv.Changes((kv.Event(ENTRY, None), kv.Event(ENTRY, ENTRY))),
    kv.Lease(1, -1, 5, (b"a", b"")), kv.Leases((1, -2)), kv.Size(1, 2, 3, 4, 5), kv.Done(),
    kv.Failure(kv.Error.COMPACTED, 7),
)  # fmt: skip
MALFORMED: Final = (ValueError, struct.error)


def _decode(assembler: Assembler, data: bytes, part_size: int) -> kv.Answer | None:
    parts = [data[at : at + part_size] for at in range(0, len(data) + 1, part_size)]
    for part in parts[:-1]:
        assert assembler.feed(part_header(len(part), has_more=True) + part) is None
    try:
        answer = assembler.feed(part_header(len(parts[-1]), has_more=False) + parts[-1])
    except MALFORMED:
        return None
    assert answer is not None
    return answer


def fuzz(data: bytes) -> None:
    """Check that an answer does not depend on its parts or on the one before, and survives being encoded."""
    assembler = Assembler()
    answer = _decode(assembler, data, len(data) + 1)
    assert _decode(assembler, data, 37) == answer
    if answer is not None:
        packed = b"".join(answer_pieces(answer))
        assert len(packed) <= len(data)
        assert _decode(assembler, packed, 64) == answer


def seeds() -> Sequence[bytes]:
    """Return an answer with each kind of result."""
    return [b"".join(answer_pieces(kv.Answer(9, kv.Header(1, 2, 3, 4), one))) for one in RESULTS]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Corrupt tags, lengths and numbers."""
    return mutate_binary(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged answers and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
