"""A key finds the watched ranges that it is in, and does not look at the other prefixes."""

import random

import pytest

from aisexec.services.data.kv import range_index
from aisexec.services.data.kv.range_index import RangeIndex
from aisexec_ipc.kv import TO_THE_END, is_in_range, prefix_end


@pytest.mark.parametrize("stem_bytes", [2, range_index.STEM_BYTES_MAX])
def test_candidates_have_each_range_of_a_key_once(monkeypatch, stem_bytes):
    monkeypatch.setattr(range_index, "STEM_BYTES_MAX", stem_bytes)
    draw, index, ranges = random.Random(1), RangeIndex(), set()

    def key():
        return bytes(draw.choices(b"\0ab\xff", k=draw.randint(1, 4)))

    for _ in range(500):
        first = key()
        bounds = first, draw.choice((prefix_end(first), key(), TO_THE_END))
        (index.remove if bounds in ranges else index.add)(bounds)
        ranges ^= {bounds}
        keys = [key(), key()]
        found = list(index.candidates(keys))
        assert len(found) == len(set(found))
        holding = {one for one in ranges if any(is_in_range(name, *one) for name in keys)}
        assert holding <= set(found) <= ranges


def test_other_prefixes_are_no_candidates():
    index = RangeIndex()
    for number in range(5000):
        index.add((b"user/%d/" % number, b"user/%d0" % number))
    assert list(index.candidates([b"user/42/name"])) == [(b"user/42/", b"user/420")]
