"""Mistakes warn and keep their results. Elsewhere, the suite turns the warning into an error."""

from __future__ import annotations

import copy
import json
import logging
import pickle
import pprint

import pytest

from aisexec_ipc.kv import Changes, Leases
from libais import MisuseWarning, cmap, evs
from libais.kv import Branch, Compare, Entry, Found, Relation, Target
from libais.kv._operations import swap_request, transaction_request

EMPTY = Found(7, 0)
FAILED = Branch(False, ())
ENTRY = Entry(b"k", b"", 1, 1, 1, 0)
VALUE = cmap.Value(cmap.ValueType.STRING, "", b"\0")
MEMBERSHIP = evs.Membership(1, (1,))

MISTAKES = [
    (lambda: bool(FAILED), True, "result.succeeded"),
    (lambda: not EMPTY, False, "result.entries"),
    (lambda: 1 if Leases(()) else 0, 1, "result.leases"),
    (lambda: len(EMPTY), 3, "result.entries"),
    (lambda: len(FAILED), 2, "result.results"),
    (lambda: len(ENTRY), 6, "entry.value"),
    (lambda: len(Changes(())), 1, "result.events"),
    (lambda: len(VALUE), 3, "value.plain"),
    (lambda: len(MEMBERSHIP), 2, "membership.members"),
    (lambda: b"k" in Found(7, 1, (ENTRY,)), False, "result.entries"),
    (lambda: Compare("k", Target.VERSION, 1)[2:4], (1, 0), "third argument .* number="),
    (lambda: Compare("k", Target.VALUE, "v").relation, "v", "third argument .* value="),
    (lambda: Compare("k", Target.VERSION, value="1")[3:5], (0, "1"), "ignores `value` .* number="),
    (lambda: Compare("k", Target.VALUE, number=1)[3:5], (1, b""), "ignores `number` .* value="),
    (lambda: Compare("k", Target.VALUE, Relation.LESS, "v").number, "v", "ignores `number` .* value="),
]


@pytest.mark.parametrize(("mistake", "released", "advice"), MISTAKES)
def test_mistake_warns_at_its_line_and_keeps_its_result(mistake, released, advice):
    repeats = 100  # the interpreter specialises a call that it has often made
    with pytest.warns(MisuseWarning, match=advice) as caught:
        assert [mistake() for _ in range(repeats)] == [released] * repeats
    assert [(one.filename, one.lineno) for one in caught] == [
        (__file__, mistake.__code__.co_firstlineno)
    ] * repeats


@pytest.mark.parametrize("result", [EMPTY, FAILED, ENTRY, VALUE, MEMBERSHIP, Leases(())], ids=repr)
def test_use_as_a_tuple_is_silent(result, caplog):
    first, *rest = result
    fields = (first, *rest)
    assert len(list(result)) == len([*result]) == len(tuple(result)) == len(fields)
    assert (lambda *all: all)(*result) == result[:] == tuple(reversed(result))[::-1] == fields
    assert result[-1] in fields
    assert hash(result) == hash(fields)
    assert result._replace() == copy.deepcopy(result) == pickle.loads(pickle.dumps(result)) == result
    assert json.dumps(result, default=repr) == json.dumps(fields, default=repr)
    match result:
        case [head, *_]:
            assert head == first
    logging.getLogger(__name__).warning("%s", result)
    assert caplog.messages == [f"{result}"] == [pprint.pformat(result, width=200)]


def test_truth_of_a_result_that_can_be_none_is_silent():
    assert all([ENTRY, VALUE])


def test_correct_comparisons_are_silent():
    compares = [
        Compare("k", Target.VERSION),
        Compare("k", Target.VERSION, 0),
        Compare("k", Target.VERSION, Relation.GREATER),
        Compare("k", Target.VERSION, relation=1),
        Compare("k", Target.VERSION, 1, 0),
        Compare("k", Target.MOD, 2, number=5),
        Compare("k", Target.VALUE, value="v"),
        swap_request("k", "v", "w", 0).compares[0],
    ]
    assert copy.deepcopy(compares) == compares
    assert transaction_request(compares, (), ()).compares[2] == (b"k", 0, 1, 0, b"", b"")
