"""A long answer is encoded while it is sent. It equals the short form, and the gateway holds it once."""

import json
import re
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from aisexec_tools.gateway import limits, long_answers
from aisexec_tools.gateway.limits import Budget
from aisexec_tools.gateway.unsent import Unsent
from tests.gateway.clients import GrpcClient, JsonClient
from tests.gateway.random_calls import b64
from tests.gateway.servers import gateway, gateway_process

pytestmark = pytest.mark.tier("ci")

BOTH = pytest.mark.parametrize("kind", [JsonClient, GrpcClient])
ALL = {"key": b64(b"long/"), "range_end": b64(b"long0")}
READS = [
    ALL,
    {**ALL, "limit": 150},
    {**ALL, "sort_order": "DESCEND", "limit": 7},
    {**ALL, "sort_order": "ASCEND", "sort_target": "VALUE", "keys_only": True},
    {**ALL, "min_mod_revision": 10**9},
]


def fill(url, keys, size, lease=0):
    pairs = [(b64(b"long/%0999d" % key), b64(bytes([key % 7]) * size)) for key in range(keys)]
    puts = [{"request_put": {"key": key, "value": value, "lease": lease}} for key, value in pairs]
    with closing(JsonClient(url)) as client:
        for first in range(0, keys, 100):
            assert client.call("kv/txn", {"success": puts[first : first + 100]})["succeeded"]


@pytest.fixture(scope="module")
def streaming_url(node, tmp_path_factory):
    with gateway(node, tmp_path_factory.mktemp("streaming"), LONG_BYTES=0) as served:
        yield served


@BOTH
def test_streamed_answers_equal_those_encoded_at_once(url, streaming_url, kind):
    with closing(kind(url)) as plain, closing(kind(streaming_url)) as streamed:
        lease = plain.call("lease/grant", {"TTL": 600})["ID"]
        fill(url, 200, 500, lease)
        ranges = [{"request_range": one} for one in READS[1:]]
        txn = {"success": [{"request_range": {"key": "YQ=="}}, {"request_txn": {"success": ranges}}]}
        txn["success"] += [{"request_txn": {}}]
        for path, request in [*(("kv/range", one) for one in READS), ("kv/txn", txn)]:
            expected = plain.call(path, request)
            assert "header" in expected
            assert len(json.dumps(expected)) < 1024 * 1024
            assert streamed.call(path, request) == expected
        before = plain.call("kv/range", ALL)["kvs"]
        keys = streamed.call("lease/timetolive", {"ID": lease, "keys": True})["keys"]
        assert sorted(keys) == sorted(one["key"] for one in before)
        create = {"create_request": {**ALL, "prev_kv": True, "filters": ["NODELETE"]}}
        creates = [{"create_request": {**ALL, "prev_kv": True, "filters": ["NOPUT"]}}, create]
        with closing(plain.watch(*creates)) as first, closing(streamed.watch(*creates)) as second:
            assert all(next(watch)["created"] for watch in (first, first, second, second))
            with closing(kind(streaming_url)) as other:
                assert other.call("kv/deleterange", {**ALL, "prev_kv": True})["prev_kvs"] == before
                other.call("kv/put", {"key": ALL["key"]})
            deletions = next(first)
            assert [one["prev_kv"] for one in deletions["events"]] == before
            assert [next(second), next(second)] == [deletions, next(first)]
        plain.call("kv/deleterange", ALL)


def peak(process):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) * 1024


def test_gateway_holds_a_long_answer_only_once(node, url, tmp_path):
    keys, size = 2000, 9000
    fill(url, keys, size)
    with gateway_process(node, tmp_path) as (own_url, process):
        before = peak(process)
        for kind in (GrpcClient, JsonClient):
            with closing(kind(own_url)) as client:
                assert len(client.call("kv/range", ALL)["kvs"]) == keys
        assert peak(process) - before < 1.5 * keys * (size + 1000)
    with closing(JsonClient(url)) as client:
        client.call("kv/deleterange", ALL)


@pytest.mark.parametrize(("room", "encodings"), [(5, 1), (4, 2)])
def test_answer_is_encoded_once_if_there_is_room(monkeypatch, room, encodings):
    monkeypatch.setattr(limits, "KEPT_BYTES_MAX", room)
    source = Mock(side_effect=lambda: iter([b"ab", b"cde"]))
    abandoned = long_answers.framed(long_answers._measured(lambda: iter([b"ab"]), 2), b"%d:".__mod__)
    next(abandoned)
    del abandoned
    for _ in range(2):
        assert b"".join(long_answers.framed(long_answers._measured(source, 2), b"%d:".__mod__)) == b"5:abcde"
    assert source.call_count == 2 * encodings


def test_unsent_answers_keep_their_order_and_give_their_memory_back():
    budget = Budget()
    unsent, taken = Unsent(budget), b""
    assert all([unsent.add(b"ab"), unsent.add_long(iter([b"", b"cde", b"f"]), 1000), unsent.add(b"g")])
    assert budget.used == 1003
    while unsent:
        taken += unsent.take(2)
    assert (taken, budget.used) == (b"abcdefg", 0)
    assert unsent.add_long(iter([b"abc"]), 1000)
    assert unsent.take(1) == b"a"
    unsent.clear()
    assert (bool(unsent), budget.used) == (False, 0)


@pytest.mark.parametrize("size", [100, 300, 5000])
def test_shared_events_never_count_for_more_than_their_encoded_size(size):
    budget = Budget()
    unsent, head = Unsent(budget), bytes(30)
    for tail in (bytes(size), bytes(size)):
        assert unsent.add_shared(head, tail)
    assert budget.used == 2 * (len(head) + size)
