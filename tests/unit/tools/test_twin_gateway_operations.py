"""The compiled translation of etcd's operations agrees with its twin, on random and damaged requests."""

import json
import random

import pytest
from google.protobuf.message import DecodeError

from aisexec_ipc import kv
from aisexec_ipc.kv_filters import Filtered
from aisexec_tools.gateway import _operations, json_codec
from aisexec_tools.gateway.errors import CallError
from aisexec_tools.gateway.messages import CLASSES
from tests.fuzz.flat import mutate_binary
from tests.gateway.clients import METHODS
from tests.gateway.random_calls import KEYS, VALUES, RandomCalls
from tests.twins import gateway_operations

FUNCTIONS = {
    "kv/range": "translate_range", "kv/put": "translate_put", "kv/deleterange": "translate_delete",
    "kv/txn": "translate_txn",
}  # fmt: skip


def random_result(request, draw):
    if isinstance(request, kv.Txn):
        succeeded = draw.random() < 0.5
        operations = request.success if succeeded else request.failure
        return kv.Branch(succeeded, tuple(random_result(one, draw) for one in operations))
    keys = sorted(draw.sample(KEYS, draw.randint(0, 6)))
    entries = tuple(kv.Entry(key, draw.choice(VALUES), *draw.choices(range(40), k=4)) for key in keys)
    return kv.Found(draw.randint(1, 40), draw.randint(0, 9), entries)


def outcome(module, path, request, seed):
    """Return the store's request with the names of its types and an answer, or else the refusal."""
    try:
        asked, respond = getattr(module, FUNCTIONS[path])(request)
    except CallError as error:
        return error.status
    operation = asked.operation if isinstance(asked, Filtered) else asked
    return repr(asked), respond(random_result(operation, random.Random(seed)))


@pytest.mark.parametrize("seed", range(10))
def test_translation_agrees_with_its_twin(seed):
    draw, calls = random.Random(seed), RandomCalls(seed)
    calls.revision = 30
    for number in range(300):
        path, fields = calls.call()
        if path not in FUNCTIONS:
            continue
        request = next(json_codec.requests(METHODS[path].request, json.dumps(fields).encode()))
        if number % 2 and request.ByteSize():
            try:
                request = request.FromString(mutate_binary(request.SerializeToString(), draw))
            except DecodeError:
                continue
        compiled = outcome(_operations, path, request, number)
        assert compiled == outcome(gateway_operations, path, request, number)


def nested(levels):
    return {"success": [{"request_txn": nested(levels - 1)}]} if levels > 1 else {}


@pytest.mark.parametrize(
    ("fields", "is_refused"),
    [
        (nested(kv.DEPTH_MAX), False),
        (nested(kv.DEPTH_MAX + 1), True),
        ({"compare": [{}] * kv.ITEMS_MAX}, False),
        ({"compare": [{}] * (kv.ITEMS_MAX - 1), "failure": [{"request_txn": {"compare": [{}]}}]}, True),
        *(({"compare": [{name: value}]}, True) for name in ("target", "result") for value in (-1, 5)),
        *(({"success": [{"request_range": {"limit": limit}}]}, False) for limit in (-(2**63), 2**63 - 1)),
        *(({"success": [{"request_range": {"sort_target": value}}]}, True) for value in (-(2**31), 5)),
    ],
)
def test_both_have_the_same_limits(fields, is_refused):
    request = CLASSES["TxnRequest"](**fields)
    compiled = outcome(_operations, "kv/txn", request, 0)
    assert compiled == outcome(gateway_operations, "kv/txn", request, 0)
    assert hasattr(compiled, "code") == is_refused
