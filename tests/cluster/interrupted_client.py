"""Interrupts each kind of call of `libais.connect()` at each of its points.  Usage: MODE STRIDE [CASE...]

A case is a generator.  It prepares a call, yields it, and then checks what the interruption has left.
"""

import sys

if __name__ == "__main__" and sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import contextlib
import functools
import itertools
import math
import os
import time
import traceback

from greenlet import GreenletExit

import libais
from aisexec_ipc import deadline, kv
from libais import cpg, lck, msg
from libais._common.gate import Gate
from libais.connection import session
from libais.kv._pipeline import _Call
from libais.limits import KV_ANSWER_RING, KV_REQUEST_RING
from tests.harness.tracing import Interrupter, untraced

TIMEOUT = 30.0
EXCEPTIONS = {"threads": KeyboardInterrupt, "alarm": TimeoutError, "gevent": GreenletExit}
"""TimeoutError is what most handlers of SIGALRM raise.  It is an OSError, like a broken connection."""
LONG = bytes(range(256)) * (max(KV_ANSWER_RING, KV_REQUEST_RING) // 256 + 1)

CASES = {}


def case(function):
    CASES[function.__name__] = function
    return function


class Client:
    """A connection that holds a lock and a job throughout, and a second connection that competes with it."""

    def __init__(self, name):
        self.name, self.losses, self._numbers = name, [], itertools.count()
        self.cluster = libais.connect(timeout=TIMEOUT, on_lost=self.losses.append)
        self.other = libais.connect(timeout=TIMEOUT)
        self.locks = self.cluster._session.locks.current()
        self.held_lock = self.cluster.lock(f"{name} held")
        self.held_job = None

    def unique(self):
        return f"{self.name} {next(self._numbers)}"

    @functools.cached_property
    def queue(self):
        queue = self.cluster.queue(self.name, durable=False, ack_timeout=None, prefetch=2)
        queue.put(b"held")
        self.held_job = queue.get(TIMEOUT)
        return queue

    @functools.cached_property
    def other_queue(self):
        return self.other.queue(self.name, durable=False, ack_timeout=None)

    @functools.cached_property
    def settings(self):
        settings = self.cluster.settings(self.name, durable=False)
        settings["fixed"] = b"value"
        return settings

    @functools.cached_property
    def store(self):
        self.cluster.kv.put(f"{self.name} long", LONG)
        self.cluster.kv.put(self.name, b"value")
        return self.cluster.kv

    @functools.cached_property
    def events(self):
        return self.cluster.events(self.name)

    @functools.cached_property
    def group(self):
        group = self.cluster.group(self.name)
        assert isinstance(group.get(TIMEOUT), cpg.ConfigChange)
        return group

    @functools.cached_property
    def watch(self):
        return self.store.watch(self.name)

    def assert_free(self, name):
        self.other.lock(name, TIMEOUT).release()
        self.cluster.lock(name, TIMEOUT).release()
        assert list(self.locks._locks.values()) == [self.held_lock._lock]

    def close(self):
        self.held_lock.check()
        if self.held_job is not None:
            self.held_job.ack()
        assert not self.losses
        self.cluster.close()
        self.other.close()


def block(open_, *arguments, **options):
    """Return a call that opens something in a `with` block."""

    def call():
        with open_(*arguments, **options):
            pass

    return call


def before_marker(send, receive):
    """Send a marker, and return what arrives before it."""
    send(b"marker")
    return list(iter(receive, b"marker"))


def finish_job(queue):
    job = queue.get(TIMEOUT)
    job.ack()
    assert job.deliveries == 1
    return job.data


@case
def lock(client):
    yield block(client.cluster.lock, client.name)
    client.assert_free(client.name)
    assert client.locks._idle._count == 1


@case
def lock_with_new_name(client):
    name = client.unique()
    yield lambda: client.cluster.lock(name, shared=True).release()
    client.assert_free(name)


@case
def lock_in_a_batch(client):
    name, client.locks._batcher._crowded_until = client.unique(), math.inf
    yield block(client.cluster.lock, name)
    client.assert_free(name)


@case
def lock_after_waiting(client):
    held, waiting = client.other.lock(client.name), client.locks._waiting

    def grant_and_wait(*arguments):
        untraced(held.release)
        return type(waiting).call(waiting, *arguments)

    waiting.call = grant_and_wait
    if client.locks._greenlets is not None:  # a greenlet waits at a gate instead

        class GrantingGate(Gate):
            def wait(self, seconds):
                untraced(held.release)
                return super().wait(seconds)

        lck._greenlets.Gate = GrantingGate
    yield block(client.cluster.lock, client.name)
    held.release()
    client.assert_free(client.name)


@case
def lock_that_is_refused(client):
    def call():
        try:
            client.cluster.lock(client.name, 0)
        except lck.LockedError:
            return
        raise AssertionError("the lock was granted twice")

    with client.other.lock(client.name):
        yield call
    client.assert_free(client.name)


@case
def lock_state(client):
    yield lambda: (client.held_lock.check(), client.held_lock.wait_lost(0.002))
    assert not client.held_lock.lost


@case
def leader(client):
    yield block(client.cluster.leader, client.name, "value")
    client.assert_free(client.name)


@case
def who_leads(client):
    name = client.unique()
    with client.cluster.leader(name, "value"):
        yield lambda: client.cluster.who_leads(name)
        assert client.cluster.who_leads(name).value == b"value"


@case
def members_and_quorum(client):
    def call():
        with libais.timeout(TIMEOUT):
            return client.cluster.members()[0].nodeid, client.cluster.has_quorum()

    yield call
    assert call() == (1, True)


@case
def queue_put(client):
    yield functools.partial(client.queue.put, b"job")
    assert before_marker(client.queue.put, lambda: finish_job(client.queue)) in ([], [b"job"])


@case
def queue_get(client):
    client.queue.put(b"job")
    jobs, iterator = [], iter(client.queue)
    yield lambda: jobs.append(next(iterator))
    if jobs:
        jobs[0].ack()
    else:
        assert finish_job(client.other_queue) == b"job"


@case
def job_keep_and_ack(client):
    client.queue.put(b"job")
    job = client.queue.get(TIMEOUT)
    yield lambda: (block(job.keep)(), job.ack())
    assert not job._job._queue._kept
    with contextlib.suppress(msg.JobLostError):
        job.ack()


@case
def job_nack(client):
    client.queue.put(b"job")
    job = client.queue.get(TIMEOUT)
    yield lambda: job.nack(delay=0)
    with contextlib.suppress(msg.JobLostError):
        job.nack(delay=0)
    again = client.queue.get(TIMEOUT)
    again.ack()
    assert (again.id, again.deliveries) == (job.id, 2)


@case
def settings_write(client):
    def call():
        client.settings["key"] = b"new"
        del client.settings["key"]

    yield call
    assert client.settings["fixed"] == b"value"
    assert client.settings.pop("key", b"new") == b"new"


@case
def settings_shared_write(client):
    """Another thread seems to be writing, so the call is queued.  It must not overtake the deletion."""
    settings = client.settings
    settings._link.call_thread._sharers.add("another")
    settings["key"] = b"old"
    yield functools.partial(settings.__setitem__, "key", b"new")
    del settings["key"]
    settings["fixed"] = b"value"
    assert settings.snapshot() == [("fixed", b"value")]
    assert settings._link.call_thread._sharers == {"another"}


@case
def settings_first_shared_write(client):
    """The call starts the thread."""
    with client.cluster.settings(client.name, durable=False) as settings:
        settings._link.call_thread._sharers.add("another")
        yield functools.partial(settings.__setitem__, "key", b"new")
        settings["key"] = b"last"
        assert settings["key"] == b"last"


@case
def settings_clear(client):
    client.settings.update(one=b"", two=b"")
    yield lambda: (client.settings.popitem(), client.settings.clear())
    client.settings.clear()
    assert not client.settings


@case
def settings_read(client):
    yield client.settings.snapshot
    assert client.settings.snapshot() == [("fixed", b"value")]


@case
def events(client):
    channel = client.events
    channel.publish(b"1")
    channel.publish(b"2")
    yield lambda: (channel.get(TIMEOUT), channel.publish(b"3"))
    assert b"".join(before_marker(channel.publish, lambda: channel.get(TIMEOUT).data)) in (b"12", b"2", b"23")


@case
def events_with_a_response(client):
    """The retained event takes a reserved id, or renews the reserve."""
    channel = client.events
    channel.publish(b"1")
    yield lambda: channel.publish(b"2", retention_time=0.001)
    channel.publish(b"3")
    assert b"".join(before_marker(channel.publish, lambda: channel.get(TIMEOUT).data)) in (b"13", b"123")


@case
def release_after_events(client):
    channel = client.events

    def call():
        with client.cluster.lock(client.name):
            channel.publish(b"1")

    yield call
    client.assert_free(client.name)
    assert before_marker(channel.publish, lambda: channel.get(TIMEOUT).data) in ([], [b"1"])


@case
def group(client):
    group = client.group
    group.send(b"1")
    group.send(b"2")
    yield lambda: (group.get(TIMEOUT), group.send(b"3"), group.members())
    messages = before_marker(group.send, lambda: group.get(TIMEOUT).message)
    assert b"".join(messages) in (b"12", b"2", b"23")
    assert [member.pid for member in group.members()] == [os.getpid()]


@case
def group_fragments(client):
    group, message = client.group, LONG * 3
    group.send(message)
    yield lambda: (group.get(TIMEOUT), group.send(message))
    assert before_marker(group.send, lambda: group.get(TIMEOUT).message) in ([], [message])


@case
def kv_put(client):
    store, key = client.store, client.unique()
    yield lambda: store.put(key, b"new")
    assert store.get(client.name).value == b"value"
    assert (entry := store.get(key)) is None or entry.version == 1


@case
def kv_put_with_ttl(client):
    """An interrupted call leaves no lease without a key."""
    store, key = client.store, client.unique()
    store.put(key, b"old", ttl=600)
    yield lambda: store.put(key, b"new", ttl=600)
    store.put(key, b"last", ttl=600)
    entry, leases = store.get(key), store.call(kv.ListLeases()).result.leases
    assert [lease for lease in leases if kv.is_own_lease(entry.key, lease)] == [entry.lease]
    store.call(kv.Revoke(entry.lease))


@case
def kv_long_request(client):
    call = functools.partial(client.store.compare_and_swap, client.name, LONG, b"new")
    yield call
    assert not call()


@case
def kv_reading_for_another_thread(client):
    """The call first reads an answer of several parts, for which another call waits."""
    calls, request = client.store._link.current(), kv.Range(f"{client.name} long".encode())
    waiting = calls._unanswered[calls.pipeline.send(request)] = _Call(calls._waiter.lock())
    yield lambda: client.store.get(client.name)
    assert calls._wait(waiting, request, time.monotonic() + TIMEOUT).result.entries[0].value == LONG


@case
def kv_lease(client):
    yield block(client.store.lease, 600)
    assert not client.store._background._members


@case
def kv_watch(client):
    watch, put = client.watch, functools.partial(client.store.put, client.name)
    put(b"1")
    yield lambda: (watch.get(TIMEOUT), block(client.store.watch, client.name)())
    assert before_marker(put, lambda: watch.get(TIMEOUT).entry.value) in ([], [b"1"])
    assert (watch._unread_bytes, list(client.store._background._members)) == (0, [watch])


@case
def open_queue(client):
    yield block(client.cluster.queue, client.name, durable=False)


@case
def close_dropped_queue(client):
    """The prefetched job returns, at the latest when the next object is opened."""
    dropped = client.cluster.queue(client.name, durable=False, ack_timeout=None, prefetch=2)
    dropped.put_many([b"done", b"prefetched"])
    assert (finish_job(dropped), dropped.prefetched) == (b"done", 1)
    del dropped
    yield client.cluster._session.close_unused
    with client.cluster.queue(client.name, durable=False) as queue:
        assert finish_job(queue) == b"prefetched"


@case
def first_call_after_fork(client):
    """A new session has no handles, like that of a forked child."""
    with contextlib.closing(session.Session(TIMEOUT, client.losses.append)) as unconnected:
        yield lambda: unconnected.locks.call("connecting", lambda _: None)
        libais.Connection(unconnected).lock(client.name, TIMEOUT).release()
    assert not client.losses


@case
def open_settings(client):
    yield block(client.cluster.settings, client.name, durable=False)


@case
def open_events(client):
    yield block(client.cluster.events, client.name)


@case
def open_group(client):
    """The next run would be refused if the process were still a member."""
    yield block(client.cluster.group, client.name)


@case
def connect_and_close(client):
    def call():
        with libais.connect(timeout=TIMEOUT) as cluster:
            cluster.lock(client.name)

    yield call
    client.assert_free(client.name)


@case
def close_with_a_job(client):
    client.other_queue.put(b"job")
    cluster = libais.connect(timeout=TIMEOUT)
    held = cluster.queue(client.name, durable=False, ack_timeout=None).get(TIMEOUT)
    yield block(lambda: cluster)
    job = client.other_queue.get(TIMEOUT)
    job.ack()
    assert job.id == held.id


def run(name, kind, stride):
    """Return the number of interruptions.  The first run has none, and imports and opens what is needed."""
    client, count = Client(f"{name} {os.getpid()}"), 0
    for interrupter in Interrupter(kind, math.inf), Interrupter(kind, stride):
        is_interrupted = True
        while is_interrupted:
            try:
                for call in CASES[name](client):
                    is_interrupted = interrupter.run(call)
                    assert deadline.current.get() is None
            except BaseException as error:
                error.add_note(f"{name} was interrupted at {interrupter.where}")
                raise
            count += is_interrupted
    client.close()
    return count


def main(mode, stride, *names):
    # A daemon on a busy machine must not count as one that hangs.
    msg._work_calls.ROUND_TRIP = session.ANSWER_MARGIN = TIMEOUT
    failures = 0
    for name in names or CASES:
        try:
            print(name, run(name, EXCEPTIONS[mode], int(stride)), flush=True)
        except Exception:
            traceback.print_exc()
            failures += 1
    return failures


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
