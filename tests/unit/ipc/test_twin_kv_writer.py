"""The compiled encoder writes the bytes, and raises the errors, that its twin does."""

import random
import struct
import tracemalloc
from array import array

import pytest

from aisexec_ipc import _kv_writer, kv
from tests.fuzz.targets import kv_answers
from tests.twins import kv_writer

NUMBERS = 0, 1, -1, 255, 256, 2**32 - 1, 2**32, 2**63 - 1, -(2**63)


class Index:
    def __index__(self):
        return 3


class Undecided:
    def __bool__(self):
        raise ArithmeticError


UNUSUAL = (
    *NUMBERS, 2**63, 2**64 - 1, 2**64, -(2**63) - 1, True, 1.0, Index(), Undecided(), None, "", "text",
    b"bytes", bytearray(b"array"), memoryview(b"view"), memoryview(b"strided")[::2], array("I", [1, 2]),
    (), [], [1], (b"a", b"b"), kv.Grant(5), [kv.Put(b"k")],
)  # fmt: skip
"""What a program may put into any field."""


def data(draw):
    return draw.randbytes(draw.choice((0, 1, 5, 30, 30, 30, 400, 5000)))


def number(draw):
    return draw.choice((*NUMBERS, draw.getrandbits(63)))


def flag(draw):
    return draw.random() < 0.5


def some(draw, make, *arguments):
    return tuple(make(draw, *arguments) for _ in range(draw.choice((0, 1, 1, 2, 4))))


def compare(draw):
    target, relation = draw.choice(list(kv.Target)), draw.choice(list(kv.Relation))
    return kv.Compare(data(draw), target, relation, number(draw), data(draw), data(draw))


def operation(draw, depth=0):
    match draw.randrange(4 if depth < 2 else 3):
        case 0:
            return kv.Put(data(draw), data(draw), number(draw), flag(draw), flag(draw), flag(draw))
        case 1:
            return kv.Range(data(draw), data(draw), number(draw), number(draw), flag(draw), flag(draw))
        case 2:
            return kv.Delete(data(draw), data(draw), flag(draw))
    return kv.Txn(some(draw, compare), some(draw, operation, depth + 1), some(draw, operation, depth + 1))


def request(draw):
    if draw.random() < 0.6:
        return operation(draw)
    key, one, other = data(draw), number(draw), number(draw)
    put = kv.Put(key, data(draw), kv.own_lease(key, 7))
    return draw.choice((
        kv.PutWithTtl(put, one, some(draw, compare)), kv.Watch(key, data(draw), one, flag(draw)),
        kv.Compact(one), kv.Advance(one), kv.Grant(one, other), kv.Revoke(one), kv.Renew(one),
        kv.TimeToLive(one, flag(draw)), kv.ListLeases(), kv.Status(), kv.Cancel(draw.getrandbits(64)),
    ))  # fmt: skip


def entry(draw):
    return kv.Entry(data(draw), data(draw), *(number(draw) for _ in range(4)))


def event(draw):
    return kv.Event(entry(draw), entry(draw) if flag(draw) else None)


def result(draw, depth=0):
    if depth < 2 and draw.random() < 0.3:
        return kv.Branch(flag(draw), some(draw, result, depth + 1))
    if depth or flag(draw):
        return kv.Found(number(draw), number(draw), some(draw, entry) * draw.choice((1, 1, 1, 20)))
    return draw.choice((
        kv.Changes(list(some(draw, event))), kv.Leases(some(draw, number)), kv.Done(),
        kv.Lease(number(draw), number(draw), number(draw), some(draw, data)),
        kv.Size(*(draw.getrandbits(bits) for bits in (64, 64, 64, 63, 32))),
        kv.Failure(draw.choice(list(kv.Error)), number(draw)),
    ))  # fmt: skip


def header(draw):
    return kv.Header(draw.getrandbits(64), draw.getrandbits(32), number(draw), draw.getrandbits(64))


def with_unusual_field(draw, item):
    """Replace one field at any level."""
    if not (isinstance(item, tuple) and item) or (type(item) is tuple and draw.random() < 0.2):
        return draw.choice(UNUSUAL)
    fields, place = list(item), draw.randrange(len(item))
    is_whole = draw.random() < 0.1
    fields[place] = draw.choice(UNUSUAL) if is_whole else with_unusual_field(draw, fields[place])
    return tuple.__new__(type(item), fields)


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except (struct.error, kv.RefusedError) as error:  # libais passes their text on
        return type(error), str(error)
    except (TypeError, AttributeError, KeyError, ArithmeticError, BufferError) as error:
        return type(error)


def test_requests_agree_with_the_twin():
    draw = random.Random(1)
    for _ in range(3000):
        one = request(draw)
        assert _kv_writer.pack_request(one) == kv_writer.pack_request(one)


def test_unusual_requests_get_the_bytes_or_the_error_of_the_twin():
    draw, errors = random.Random(2), set()
    for _ in range(10_000):
        one = with_unusual_field(draw, request(draw))
        expected = outcome(kv_writer.pack_request, one)
        assert outcome(_kv_writer.pack_request, one) == expected, one
        errors.add(expected[0] if isinstance(expected, tuple) else expected)
    assert {struct.error, TypeError, kv.RefusedError} <= errors


def test_endless_nesting_is_an_error_and_no_crash():
    txn, branch = kv.Txn(), kv.Branch(True, ())
    for _ in range(200_000):
        txn, branch = kv.Txn((), (txn,)), kv.Branch(True, (branch,))
    with pytest.raises(RecursionError):
        _kv_writer.pack_request(txn)
    with pytest.raises(RecursionError):
        _kv_writer.pack_answer(kv.Answer(1, kv.Header(1, 2, 3, 4), branch))


def test_entries_and_events_agree_with_the_twin():
    draw = random.Random(3)
    for _ in range(1000):
        one = event(draw)
        assert _kv_writer.pack_event(one) == kv_writer.pack_event(one)
        assert _kv_writer.pack_entry(one.entry) == kv_writer.pack_entry(one.entry)
        too_large = one.entry._replace(**{draw.choice(kv.Entry._fields[2:]): 2**63})
        assert outcome(_kv_writer.pack_entry, too_large) == outcome(kv_writer.pack_entry, too_large)


def test_answers_agree_with_the_twin():
    draw = random.Random(4)
    for one in *kv_answers.RESULTS, *(result(draw) for _ in range(1500)):
        answer = kv.Answer(draw.getrandbits(64), header(draw), one)
        whole = kv_writer.pack_answer(answer)
        assert _kv_writer.pack_answer(answer) == _kv_writer.pack_answer(answer, len(whole)) == whole
        assert _kv_writer.pack_answer(answer, len(whole) - 1) is None
        assert _kv_writer.pack_answer(answer, draw.randrange(len(whole))) is None
        assert _kv_writer.answer_head(*answer[:2]) == kv_writer.answer_head(*answer[:2])
        assert b"".join(_kv_writer.result_pieces(one)) == b"".join(kv_writer.result_pieces(one))


def test_joined_answers_agree_with_the_twin():
    draw = random.Random(5)
    for _ in range(300):
        each = [(number(draw), result(draw)) for _ in range(draw.randrange(8))]
        arguments = [draw.getrandbits(64) for _ in each], header(draw), each, draw.choice((100, 4000, 10**6))
        assert _kv_writer.pack_answers(*arguments) == kv_writer.pack_answers(*arguments)


def test_value_that_exceeds_the_limit_is_not_copied():
    entry = kv.Entry(b"key", bytes(1_000_000), 1, 1, 1, 0)
    answer = kv.Answer(1, kv.Header(1, 1, 1, 1), kv.Found(1, 1, (entry,)))
    tracemalloc.start()
    try:
        assert _kv_writer.pack_answer(answer, 4096) is None
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(entry.value) / 10


def test_long_result_is_encoded_in_short_pieces():
    found = kv.Found(1, 1, (kv.Entry(b"key", bytes(100), 1, 1, 1, 0),) * 10_000)
    assert max(map(len, _kv_writer.result_pieces(kv.Branch(True, (found,))))) < 17 * 1024
