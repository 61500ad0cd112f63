"""Node attributes and promotion scores."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.table.attributes import (
    AttributeKey,
    Attributes,
    pack_persistent,
    parse_score,
    unpack_attributes,
)


@pytest.mark.parametrize(
    ("text", "score"),
    [("5", 5), ("-1000", -1000), ("INFINITY", 1000000), ("-INFINITY", -1000000), ("+7", 7), ("x", 0),
     ("99999999", 1000000)],
)  # fmt: skip
def test_scores_are_parsed_as_in_pacemaker(text: str, score: int) -> None:
    assert parse_score(text) == score


def test_persistent_attributes_and_tombstones_survive_their_node() -> None:
    known = Attributes()
    known.put(AttributeKey(1, "a"), "x", 10)
    known.put(AttributeKey(1, "b", persistent=True), "y", 10)
    known.put(AttributeKey(2, "b", persistent=True), "z", 10)
    known.put(AttributeKey(2, "b", persistent=True), None, 5)
    known.drop(1)
    assert known.value(AttributeKey(1, "a")) is None
    again = unpack_attributes(pack_persistent(known))
    assert again == known
    assert not again.put(AttributeKey(2, "b", persistent=True), "z", 10, if_newer=True)
    assert again.value(AttributeKey(2, "b", persistent=True)) is None
    assert again.value(AttributeKey(1, "b", persistent=True)) == "y"


@pytest.mark.parametrize("content", [b"", b"{", b"[1]", b"[[1]]", b'{"a": 1}'])
def test_malformed_file_yields_no_attributes(content: bytes) -> None:
    assert unpack_attributes(content) == {}
