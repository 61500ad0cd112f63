"""The compiled list of messages agrees with its plain twin."""

import random

import pytest

from aisexec.services.data.msg import _message_list as compiled
from aisexec.services.data.msg.items import IDENT_SIZE, as_copy, head_of
from tests.harness.shared.unit.msg import stored
from tests.twins import message_list as plain

pytestmark = pytest.mark.tier("test")


def results(module, seed):
    draw, messages = random.Random(seed), module.MessageList()
    pool = [stored(draw.getrandbits(63)) for _ in range(300)]
    pool += [*map(head_of, pool[: 20 * seed]), *map(as_copy, pool[:20])]
    for _ in range(1500):
        start, stop = (draw.randint(-5, len(messages) + 5) for _ in range(2))
        items = draw.sample(pool, 4)
        name, *arguments = draw.choice([
            ("append", items[0]), ("extend", items), ("pop",), *[("popleft",)] * 3, ("__getitem__", start),
            ("__setitem__", start, items[0]), ("between", start, stop), ("split", start, stop),
            ("find", {head_of(item)[:IDENT_SIZE] for item in items}, start, stop),
            ("count_identical", module.MessageList([*list(messages)[:9], *items]), start, stop),
            ("block", start, draw.getrandbits(64)),
        ])  # fmt: skip
        try:
            yield name, getattr(messages, name)(*arguments)
        except IndexError:
            yield name, IndexError
        yield list(messages), module.split_heads(messages.heads(start, stop))


@pytest.mark.parametrize("seed", range(3))
def test_random_calls_have_the_same_results(seed):
    for found, expected in zip(results(compiled, seed), results(plain, seed), strict=True):
        assert found == expected


def test_truncated_message_is_refused():
    with pytest.raises(ValueError, match="neither a message nor a placeholder"):
        compiled.MessageList([bytes(20)]).block(0, 0)
