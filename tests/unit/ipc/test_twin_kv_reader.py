"""The compiled reader decodes and refuses what its twin does, and short answers keep their encoding."""

import random
import struct

import pytest

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Reader, answer_pieces, pack_answer, pack_request, part_header, read_suffix
from tests.fuzz.targets import kv_answers, kv_requests
from tests.twins import kv_reader


def outcome(kind, method, data):
    """Return what was decoded, with the names of its types, or else how it was refused."""
    reader = kind(data)
    try:
        return repr(getattr(reader, method)()), reader.at
    except kv.RefusedError as refusal:
        return refusal.error
    except (ValueError, struct.error):
        return "malformed"


@pytest.mark.parametrize(("target", "method"), [(kv_requests, "request"), (kv_answers, "answer")])
def test_reader_agrees_with_its_twin(target, method):
    draw = random.Random(1)
    for seed in target.seeds():
        reader = Reader(seed)
        decoded = getattr(reader, method)()
        if rest := reader.rest():  # a ttl follows its request
            assert pack_request(read_suffix(decoded, rest)[0]) == seed
        cut = (seed[:size] for size in range(min(len(seed), 100)))
        for data in seed, *cut, *(target.mutate(seed, draw) for _ in range(40)):
            assert outcome(Reader, method, data) == outcome(kv_reader.Reader, method, data), data


@pytest.mark.parametrize(("at", "length"), [(-1, 1), (0, -1), (4, 0), (1, 3)])
def test_reader_stays_within_its_buffer(at, length):
    with pytest.raises(ValueError, match="bytes announced"):
        Reader(b"abc", at).take(length)


@pytest.mark.parametrize("result", [kv.Found(3, 1), *kv_answers.RESULTS])
def test_answer_in_one_event_is_encoded_like_a_long_one(result):
    answer = kv.Answer(9, kv.Header(1, 2, 3, 4), result)
    body = b"".join(answer_pieces(answer))
    assert pack_answer(answer) == part_header(len(body), has_more=False) + body
