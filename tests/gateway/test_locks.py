"""The Lock service and gRPC's health check. A test with the fixture `server` must also pass on real etcd."""

import select
from contextlib import ExitStack, closing

import pytest

from aisexec_ipc import kv
from tests.gateway.clients import GrpcClient, JsonClient, encode
from tests.gateway.locks import Lock, revision
from tests.gateway.random_calls import b64
from tests.gateway.servers import TIMEOUT, etcd, need_program
from tests.harness.shared.gateway.etcdctl import Etcdctl
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("ci")

UNKNOWN = 2
KEY = {"key": b64(b"any")}


@pytest.fixture(scope="module", params=["etcd", "gateway"])
def server(request, tmp_path_factory):
    if request.param == "gateway":
        yield request.getfixturevalue("url")
    else:
        with etcd(tmp_path_factory.mktemp("etcd")) as served:
            yield served


@pytest.fixture(params=[JsonClient, GrpcClient])
def lock(request, server):
    with ExitStack() as cleanup:
        yield Lock(server, request.param, cleanup)


def test_waiters_get_the_lock_in_their_order(lock):
    holder = lock.take()
    waiters = {lease: lock.join(lease) for lease in [lock.lease() for _ in range(4)]}
    for lease, answer in waiters.items():
        released = lock.release(holder)
        granted = answer()
        assert (granted["key"], revision(granted)) == (lock.key(lease), released)
        holder = lease
    lock.release(holder)
    assert lock.queue() == []


def test_holder_gets_its_lock_again_and_keeps_its_place(lock):
    holder, waiter = lock.take(), lock.lease()
    lock.join(waiter)
    assert lock.call("lock/lock", lock.request(holder))["key"] == lock.key(holder)
    lock.wait_for_queue(holder, waiter)


def test_lock_passes_on_when_the_holders_lease_expires(lock):
    lock.take(ttl=kv.TTL_MIN)
    waiter = lock.lease()
    assert lock.join(waiter)()["key"] == lock.key(waiter)
    assert lock.queue() == [lock.key(waiter)]


def test_waiter_whose_lease_has_ended_never_gets_the_lock(lock, server, url):
    holder, lost, last = lock.take(), lock.lease(), lock.lease()
    lost_answer, last_answer = lock.join(lost), lock.join(last)
    lock.call("lease/revoke", {"ID": lost})
    released = lock.release(holder)
    answer = lost_answer()
    if server == url or "key" not in answer:  # etcd 3.4 grants the lock, although the key has gone
        assert (answer["code"], answer["message"]) == (UNKNOWN, "mutex: session is expired")
    assert revision(last_answer()) == released


def test_waiter_that_disconnects_leaves_the_queue(lock):
    holder, leaving, last = lock.take(), lock.lease(), lock.lease()
    client = lock.connect()
    lock.join(leaving, client)
    answer = lock.join(last)
    client.close()
    lock.wait_for_queue(holder, last)
    released = lock.release(holder)
    assert revision(answer()) == released


def test_holder_that_disconnects_keeps_the_lock(lock):
    holder, waiter, client = lock.lease(), lock.lease(), lock.connect()
    assert lock.join(holder, client)()["key"] == lock.key(holder)
    client.close()
    lock.join(waiter)
    assert lock.queue() == [lock.key(holder), lock.key(waiter)]


def test_waiter_leaves_the_queue_at_its_deadline(server):
    with ExitStack() as cleanup:
        lock = Lock(server, GrpcClient, cleanup)
        holder, request = lock.take(), lock.request(lock.lease())
        begin = {"key": lock.key(request["lease"]), "start_revision": revision(lock.call("kv/range", KEY))}
        lock.connect().begin("lock/lock", request, ("grpc-timeout", "1S"))
        for answer in lock.connect().watch({"create_request": begin}):
            if any(event.get("type") for event in answer.get("events", ())):
                break
        assert lock.queue() == [lock.key(holder)]


def test_lock_without_a_lease_gets_one_of_60_seconds(lock):
    key = lock.call("lock/lock", {"name": b64(lock.name)})["key"]
    lease = int(lock.call("kv/range", {"key": key})["kvs"][0]["lease"])
    assert key == lock.key(lease)
    assert lock.call("lease/timetolive", {"ID": lease})["grantedTTL"] == "60"


@pytest.mark.parametrize(
    ("path", "fields", "text"),
    [("lock/lock", {"lease": 1}, "requested lease not found"), ("lock/unlock", {}, "key is not provided")],
)
def test_errors(lock, path, fields, text):
    failure = lock.call(path, fields)
    assert {"http": 500} | failure == {"code": UNKNOWN, "message": f"etcdserver: {text}", "http": 500}


def test_locks_of_etcdctl_and_of_the_service_exclude_each_other(lock, server):
    need_program("etcdctl", "etcd-client")
    holder, waiter = lock.take(), lock.lease()
    with Etcdctl(server).running("lock", "--ttl=600", lock.name.decode()) as etcdctl:
        wait_until(lambda: len(lock.queue()) == 2, TIMEOUT, "the key of etcdctl")
        answer = lock.join(waiter)
        assert select.select([etcdctl.stdout], [], [], 0)[0] == []
        released = lock.release(holder)
        assert lock.queue() == [b64(etcdctl.stdout.readline().strip().encode()), lock.key(waiter)]
        etcdctl.terminate()
        assert revision(answer()) > released


@pytest.mark.parametrize("is_last_cancelled", [True, False])
def test_cancelled_call_does_not_take_the_lock_from_another_with_its_lease(url, is_last_cancelled):
    with ExitStack() as cleanup:
        lock = Lock(url, GrpcClient, cleanup)
        lease, client = lock.lease(), lock.connect()
        # In one write, so that the gateway sees the cancellation before any answer of the store.
        streams = []
        for _ in range(2):
            streams.append(client.open("lock/lock"))
            client.h2.send_data(streams[-1], encode("lock/lock", lock.request(lease)), end_stream=True)
        kept, cancelled = streams if is_last_cancelled else reversed(streams)
        client.h2.reset_stream(cancelled)
        assert client.read(kept, "lock/lock")["key"] == lock.key(lease)
        for _ in range(3):  # a deletion would be ordered before the last of these reads
            assert lock.queue() == [lock.key(lease)]


def test_two_waiters_with_one_lease_both_get_the_lock(lock):
    holder, shared = lock.take(), lock.lease()
    answers = [lock.join(shared), lock.join(shared)]
    lock.release(holder)
    assert [answer()["key"] for answer in answers] == [lock.key(shared)] * 2


def test_waiter_whose_key_was_created_again_waits_at_its_new_place(url):
    with ExitStack() as cleanup:
        lock = Lock(url, GrpcClient, cleanup)
        holder, moved, other = lock.take(), lock.lease(), lock.lease()
        moved_answer, other_answer = lock.join(moved), lock.join(other)
        lock.release(moved)
        lock.call("kv/put", {"key": lock.key(moved), "lease": moved})
        lock.release(holder)
        assert other_answer()["key"] == lock.key(other)
        lock.wait_for_queue(other, moved)
        released = lock.release(other)
        assert revision(moved_answer()) >= released


def test_health_check(server):
    with closing(GrpcClient(server)) as client:
        assert client.call("health", {}) == {"status": 1}
        assert client.call("health", {"service": "other"}) == {"code": 5, "message": "unknown service"}


@pytest.mark.parametrize("size", [kv.KEY_BYTES_MAX, kv.KEY_BYTES_MAX + 1])
def test_name_has_the_limit_of_keys(url, size):
    with closing(GrpcClient(url)) as client:
        assert client.call("lock/lock", {"name": b64(bytes(size))})["message"].endswith("is too large")
