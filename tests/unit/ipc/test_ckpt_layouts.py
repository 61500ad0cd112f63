"""Tests the variable parts of the checkpoint service's IPC messages, including malformed ones."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec_ipc.layout import ShortBufferError
from aisexec_ipc.layouts import ckpt
from aisexec_ipc.layouts.calls import BadMessageError

LONG = st.integers(0, 2**64 - 1)
KEY = st.binary(max_size=20)
VECTORS = st.lists(st.builds(ckpt.Vector, KEY, LONG, LONG, LONG, st.binary(max_size=20)), max_size=5)
SECTION = st.builds(ckpt.CkptSection, st.integers(0, 9), st.integers(0, 9), LONG, st.just(1), st.just(0))


@given(VECTORS)
def test_vectors_ids_and_data_round_trip(vectors: list[ckpt.Vector]) -> None:
    parts = ckpt.pack_vectors(ckpt.CkptRequest.WRITE, 7, vectors)
    message = b"".join(parts)
    head = ckpt.CKPT_VECTORS_REQUEST.unpack(message)
    assert (head.size, head.checkpoint, head.vector_count) == (len(message), 7, len(vectors))
    found, data_at = ckpt.unpack_vectors(message, ckpt.CKPT_VECTORS_REQUEST.size, len(vectors))
    assert [(key, v.data_offset, v.data_size, v.total_size) for v, key in found] == [v[:4] for v in vectors]
    assert message[data_at:] == b"".join(bytes(v.data) for v in vectors)


@given(st.lists(st.tuples(SECTION, KEY), max_size=5), st.data())
def test_sections_round_trip_and_truncation_is_rejected(
    listed: list[tuple[ckpt.CkptSection, bytes]], data: st.DataObject
) -> None:
    sections = [(section._replace(section_id_size=len(key)), key) for section, key in listed]
    message = ckpt.pack_sections(sections)
    assert len(message) % 8 == 0
    assert list(ckpt.unpack_sections(message)) == sections
    assert ckpt.unpack_section_ids(message) == [key for _, key in sections]
    if sections:
        cut = data.draw(st.integers(0, len(message) - 8))
        with pytest.raises((BadMessageError, ShortBufferError)):
            list(ckpt.unpack_sections(message[:cut]))
        with pytest.raises((BadMessageError, ShortBufferError)):
            ckpt.unpack_section_ids(message[:cut])


@given(st.binary(max_size=200), st.integers(0, 2**32 - 1))
def test_wrong_vector_count_is_detected(noise: bytes, count: int) -> None:
    try:
        found, data_at = ckpt.unpack_vectors(noise, 0, count)
    except BadMessageError:
        return
    assert len(found) == count
    assert data_at <= len(noise)
