"""The answers of joined calls keep their order and the budget, whichever of them are sent at once."""

import pytest

from aisexec.services.base.service import Client
from aisexec.services.base.slices import Pace
from aisexec.services.data.kv.answers import BYTES_PER_COST, SMALL_ANSWER_BYTES, Answers
from aisexec_ipc import kv
from tests.unit.services.data.kv.support import received_answers
from tests.unit.services.support import StageContext

CLIENT = 1
HEADER = kv.Header(7, 1, 999, 3)


def found(size):
    return kv.Found(5, 1, (kv.Entry(b"key", bytes(size), 1, 1, 1, 0),))


SHORT, SMALL, LONG = kv.Found(5, 0), kv.Branch(False, (found(100),)), found(2_000_000)


def sent_in_batches(*batches):
    """Return the context after each batch of results was sent, and the answers that the client must get."""
    context, expected = StageContext(), []
    context.slices.pace = Pace(pause=0.001)
    answers = Answers(context)
    answers.add(Client(CLIENT, CLIENT, 0, 0)._replace(event_size=1 << 20))
    for results in batches:
        calls = range(len(expected), len(expected) + len(results))
        each = [(100 + call, result) for call, result in zip(calls, results, strict=True)]
        expected += (kv.Answer(at - 100, HEADER._replace(revision=at), result) for at, result in each)
        answers.send_each(CLIENT, calls, HEADER, each)
    return context, expected


def test_small_answers_are_sent_at_once():
    context, expected = sent_in_batches([SHORT, SMALL, kv.Failure(kv.Error.NO_SPACE), found(4096)])
    assert len(context.events) == len(expected)
    assert received_answers(context) == expected


@pytest.mark.parametrize(
    "batches",
    [[[SHORT, LONG, SHORT, SMALL]], [[LONG], [SHORT, SMALL]], [[SMALL, found(SMALL_ANSWER_BYTES), SHORT]]],
    ids=["same batch", "earlier batch", "just too large"],
)
def test_no_answer_overtakes_a_long_one(batches):
    context, expected = sent_in_batches(*batches)
    assert received_answers(context) == expected


def test_answers_beyond_the_budget_wait_for_later_turns():
    context, expected = sent_in_batches([found(4000)] * 128, [SHORT])
    sent = sum(len(event) for _, event in context.events)
    assert sent <= Pace().budget * BYTES_PER_COST + SMALL_ANSWER_BYTES
    assert received_answers(context) == expected
