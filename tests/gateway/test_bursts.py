"""Bursts of answers that exceed the daemon's queue for one client. The gateway stays connected."""

import json
from contextlib import ExitStack, closing

import pytest

from aisexec.services.data.kv.answers import ANSWER_BYTES_MAX
from aisexec_ipc.limits import EVENT_QUEUE_BYTES_MAX
from aisexec_tools.gateway.limits import STREAM_BYTES_MAX
from tests.gateway.clients import JsonClient, watch_burst
from tests.gateway.random_calls import b64

pytestmark = pytest.mark.tier("ci")

SIZE = 900_000
PUT = {"key": b64(b"large"), "value": b64(bytes(SIZE))}


@pytest.fixture
def client(url):
    """Provide a client, and check that a watch of another key outlasts the test."""
    other = {"key": b64(b"other")}
    with closing(JsonClient(url)) as client, closing(client.watch({"create_request": other})) as bystander:
        assert next(bystander)["created"]
        yield client
        client.call("kv/put", other)
        assert "events" in next(bystander)


def test_every_watcher_gets_a_large_event(client):
    request = {"create_request": {"key": PUT["key"]}}
    with ExitStack() as stack:
        count = 2 * EVENT_QUEUE_BYTES_MAX // SIZE
        watches = [stack.enter_context(closing(client.watch(request))) for _ in range(count)]
        assert all(next(watch)["created"] for watch in watches)
        assert "header" in client.call("kv/put", PUT)
        assert all(next(watch)["events"][0]["kv"]["value"] == PUT["value"] for watch in watches)


@pytest.mark.usefixtures("client")
def test_many_watches_get_every_put_of_a_burst(url):
    revisions = watch_burst(url, watches=500, puts=300).revisions
    assert len(revisions) == 500
    assert all(own == list(range(own[0], own[0] + 300)) for own in revisions.values())


def test_oversized_answer_fails_alone(client):
    keys = ANSWER_BYTES_MAX // SIZE // 100 + 1
    for number in range(keys):
        client.call("kv/put", {**PUT, "key": b64(b"k%d" % number)})
    reads = [{"request_range": {"key": b64(b"k"), "range_end": b64(b"l")}}] * 100
    assert "too large" in json.dumps(client.call("kv/txn", {"success": reads}))
    written = {"key": b64(b"written")}
    assert "too large" in json.dumps(client.call("kv/txn", {"success": [{"request_put": written}, *reads]}))
    assert "kvs" not in client.call("kv/range", written)
    assert len(client.call("kv/txn", {"success": reads[:2]})["responses"]) == 2


@pytest.mark.usefixtures("client")
def test_events_that_watches_share_count_once_against_their_stream(url):
    watches = 2 * STREAM_BYTES_MAX // SIZE
    burst = watch_burst(url, watches=watches, puts=2, value=bytes(SIZE))
    assert [len(revisions) for revisions in burst.revisions.values()] == [2] * watches
