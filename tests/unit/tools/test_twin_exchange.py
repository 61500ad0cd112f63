"""The gateway's compiled exchange does what its twin does, in any order of requests, answers and ends."""

import random
from unittest.mock import Mock

import pytest

from aisexec_ipc import kv
from aisexec_tools.gateway import _exchange, limits
from aisexec_tools.gateway.errors import OF_LOCK, CallError, invalid
from tests.twins import exchange


def translate(request):
    if request % 7 == 0:
        raise invalid("no translation")
    return kv.Renew(request), lambda result: {"request": request, "result": result}


def history(module, seed):
    draw, unanswered, client = random.Random(seed), [], Mock(is_local=bool(seed % 2))

    def call(request, callback, *, is_local):
        client.on_store_call(request, is_local)
        if request.lease % 5 == 0:
            raise invalid("no room")
        unanswered.append(callback)

    own = module.Exchange(translate, OF_LOCK, Mock(call=call), client)
    for number in range(40):
        step = draw.choices(("request", "answer", "last", "close"), (20, 15, 2, 1))[0]
        if step == "request":
            try:
                own.on_request(number)
            except CallError as error:
                client.on_refusal(error.status)
        elif step == "answer" and unanswered:
            result = kv.Failure(kv.Error.COMPACTED) if draw.random() < 0.1 else kv.Lease(number, 1)
            unanswered.pop(draw.randrange(len(unanswered)))(kv.Answer(1, kv.Header(1, 2, number, 3), result))
        elif step == "last":
            own.on_last_request()
        elif step == "close":
            own.close()
    return client.mock_calls


@pytest.mark.parametrize("seed", range(20))
def test_exchange_agrees_with_its_twin(seed, monkeypatch):
    monkeypatch.setattr(limits, "STREAM_REQUESTS_MAX", 3)
    assert history(_exchange, seed) == history(exchange, seed)
