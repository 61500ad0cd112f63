"""The gateway and Debian's etcd 3.4 or 3.5 give the same answers to the same random calls.

For more seeds: AISEXEC_ETCD_SEEDS=100 pytest tests/gateway/test_like_etcd.py
"""

import os
from collections import defaultdict
from contextlib import ExitStack, closing

import pytest

from aisexec_ipc.kv import REQUEST_BYTES_MAX
from tests.gateway.clients import GrpcClient, JsonClient
from tests.gateway.random_calls import KEYS, RandomCalls, b64
from tests.gateway.servers import etcd

pytestmark = pytest.mark.tier("ci")

SEEDS = int(os.environ.get("AISEXEC_ETCD_SEEDS", "2"))
CALLS = 250
WATCHES = 6
FAILED_PRECONDITION = 9
OF_THE_SERVER = ("cluster_id", "member_id", "raft_term")


@pytest.fixture(scope="module")
def etcd_url(tmp_path_factory):
    with etcd(tmp_path_factory.mktemp("etcd")) as served:
        yield served


def comparable(path, answer):
    """Remove what differs between any two servers: ids, the order of Go's maps, and the time that is left."""
    for name in OF_THE_SERVER:
        answer.get("header", {}).pop(name, None)
    if path == "maintenance/alarm":
        answer.pop("header", None)  # etcd 3.4 leaves it out
    if path == "lease/timetolive":
        answer["TTL"] = min(int(answer["TTL"]), 1)
        answer.get("keys", []).sort()
    answer.get("leases", []).sort(key=str)
    return answer


class Pair:
    """Sends each call to etcd and to the gateway."""

    def __init__(self, clients, calls):
        self.clients, self._calls = clients, calls

    def call(self, path, request):
        expected, answer = (comparable(path, client.call(path, request)) for client in self.clients)
        if (expected.get("code"), expected.get("http")) == (FAILED_PRECONDITION, 400):
            expected["http"] = 412  # etcd 3.5 has changed this status, and the gateway has that of 3.4.
        assert answer == expected, (path, request)
        self._calls.revision = int(answer.get("header", {}).get("revision", self._calls.revision))
        return answer

    def touch_all_keys(self):
        """Put and then delete all keys, so that every watch gets an event. Return the first revision."""
        puts = [{"request_put": {"key": b64(key)}} for key in KEYS]
        revision = int(self.call("kv/txn", {"success": puts})["header"]["revision"])
        self.call("kv/deleterange", {"key": b64(b"\0"), "range_end": b64(b"\0")})
        return revision


class Stream:
    """A watch stream, read up to the point at which all its watches are created."""

    def __init__(self, answers, count):
        self._answers = answers
        self.created, self.events, self.compacted = [], defaultdict(list), {}
        while len(self.created) < count:
            self._read()

    def _read(self):
        answer = comparable("watch", next(self._answers))
        watch = answer.get("watch_id", "0")
        if answer.get("created"):
            self.created.append(answer)
        elif answer.get("canceled"):
            self.compacted[watch] = answer["compact_revision"]
        else:
            self.events[watch] += answer["events"]

    def outcome(self, requests, last):
        """Read until each watch has ended or has seen revision `last`, and return all that came before."""
        for request, created in zip(requests, self.created, strict=True):
            watch = created.get("watch_id", "0")
            if not created.get("canceled") and can_match(request["create_request"]):
                while watch not in self.compacted and len(self._before(watch, last)) == len(
                    self.events[watch]
                ):
                    self._read()
        events = {watch: before for watch in self.events if (before := self._before(watch, last))}
        return self.created, events

    def _before(self, watch, last):
        return [one for one in self.events[watch] if int(one["kv"]["mod_revision"]) < last]


def can_match(watch):
    return "key" in watch or watch.get("range_end", b64(b"a")) != b64(b"a")


def watch_both(pair, cleanup, requests):
    """Return the requests of each stream, with that stream of etcd and of the gateway."""
    # Over JSON, etcd can drop the rest of a body once it has begun to answer.
    groups = [[one] for one in requests] if isinstance(pair.clients[0], JsonClient) else [requests]

    def begin(client, group):
        return Stream(cleanup.enter_context(closing(client.watch(*group))), len(group))

    return [(group, [begin(client, group) for client in pair.clients]) for group in groups]


def compare_watches(watched, last):
    for requests, streams in watched:
        expected, outcome = (stream.outcome(requests, last) for stream in streams)
        assert outcome == expected, requests


@pytest.mark.parametrize("kind", [JsonClient, GrpcClient])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_calls_get_the_answers_of_etcd(url, etcd_url, kind, seed):
    calls = RandomCalls(f"{kind.__name__} {seed}")
    with ExitStack() as cleanup:
        pair = Pair([cleanup.enter_context(closing(kind(one))) for one in (etcd_url, url)], calls)
        pair.touch_all_keys()
        for _ in range(2):
            begin = calls.revision + 1
            live = [calls.watch(0) for _ in range(WATCHES)]
            streams = watch_both(pair, cleanup, live)
            # etcd looks up the previous key when it sends an event, so a compaction would race with it.
            for path, request in (calls.call() for _ in range(CALLS // 4)):
                if path != "kv/compaction":
                    pair.call(path, request)
            last = pair.touch_all_keys()
            compare_watches(streams, last)
            late = [calls.watch(min(begin + 3 * number, last)) for number in range(WATCHES)]
            compare_watches(watch_both(pair, cleanup, late), last)
            for _ in range(CALLS // 4):
                pair.call(*calls.call())


@pytest.mark.parametrize("kind", [JsonClient, GrpcClient])
def test_watch_of_a_compacted_revision_is_cancelled_as_in_etcd(url, etcd_url, kind):
    with ExitStack() as cleanup:
        pair = Pair([cleanup.enter_context(closing(kind(one))) for one in (etcd_url, url)], RandomCalls(0))
        revision = pair.touch_all_keys()
        pair.call("kv/compaction", {"revision": revision})
        request = {"create_request": {"key": b64(b"a"), "start_revision": revision - 1}}
        [(_, streams)] = watch_both(pair, cleanup, [request])
        for stream in streams:
            stream.outcome([request], revision)
            assert stream.compacted == {"0": str(revision)}


def test_watch_ids_cancellation_and_progress_are_as_in_etcd(url, etcd_url):
    key = {"key": b64(b"a")}
    requests = [
        {"create_request": {**key, "watch_id": 1}},
        {"create_request": key},
        {"create_request": key},
        {"create_request": {**key, "watch_id": 1}},
        {"cancel_request": {"watch_id": 77}},
        {"cancel_request": {"watch_id": 1}},
        {"progress_request": {}},
    ]
    seen = []
    for one in (etcd_url, url):
        with closing(GrpcClient(one)) as client, closing(client.watch(*requests)) as answers:
            seen.append([comparable("watch", next(answers)) for _ in range(6)])
    # In etcd 3.5, the progress notification can overtake the other answers.
    assert seen[1] == sorted(seen[0], key=lambda answer: answer.keys() == {"header", "watch_id"})


@pytest.mark.parametrize("kind", [JsonClient, GrpcClient])
@pytest.mark.parametrize(("short_by", "error"), [(64, None), (0, "etcdserver: request is too large")])
def test_requests_have_the_size_limit_of_etcd(url, etcd_url, kind, short_by, error):
    key = {"key": b64(b"a")}
    put = {**key, "value": b64(bytes(REQUEST_BYTES_MAX - short_by))}
    txn = {"compare": [key], "success": [{"request_put": put}], "failure": [{"request_range": key}]}
    with ExitStack() as cleanup:
        pair = Pair([cleanup.enter_context(closing(kind(one))) for one in (etcd_url, url)], RandomCalls(0))
        pair.touch_all_keys()
        assert pair.call("kv/txn", txn).get("message") == error
        assert pair.call("kv/put", put).get("message") == error
        pair.call("kv/deleterange", {**key, "prev_kv": True})
