"""Many watches get their events in short steps and few answers, and delay no call."""

import tracemalloc

import pytest

from aisexec.services.base.service import Client
from aisexec.services.base.slices import Pace
from aisexec.services.data.kv import answers
from aisexec.services.data.kv.bulk_events import BulkEvents, Deletions
from aisexec.services.data.kv.clients import Clients
from aisexec.services.data.kv.entries import Chunk
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.replica import Outcome
from aisexec.services.data.kv.sender import Sender
from aisexec.services.data.kv.store import Store
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv
from tests.unit.services.data.kv.support import received_answers
from tests.unit.services.support import StageContext

WATCHER, BYSTANDER = 1, 2
PREFIX = kv.Watch(b"a", b"b")
CALL = 10**6


class Node:
    """The clients of one node. Each call is committed at once."""

    def __init__(self):
        self.context, self.store = StageContext(), Store()
        self.context.slices.pace = Pace(pause=0.001)
        self.clients = Clients(self.context)
        for client in WATCHER, BYSTANDER:
            self.clients.add(Client(client, client, 0, 0)._replace(event_size=1 << 20))

    def commit(self, result, events=(), call=None):
        self.clients.hold(0, kv.Header(1, 1, self.store.revision, 1), Outcome(result, events), call, 0)
        self.clients.release(0)

    def submit(self, client, number, request, *, is_application=False):
        calls = self.clients.calls
        calls.add(Caller(client, number), request, Function.READ, b"", is_application)
        return calls.get(calls._serial)

    def call(self, client, number, request, result=kv.Done(), **options):  # noqa: B008
        self.commit(result, (), self.submit(client, number, request, **options))

    def watch(self, count, request=PREFIX):
        for number in range(count):
            self.call(WATCHER, number, request)
        received_answers(self.context)

    def put(self, *keys):
        for key in keys:
            self.store.put(key, b"value", 0)
        self.commit(kv.Done(), self.store.commit())


def revisions_by_watch(received):
    found = {}
    for answer in received:
        if isinstance(answer.result, kv.Changes):
            found.setdefault(answer.call, []).extend(one.entry.mod_revision for one in answer.result.events)
    return found


@pytest.mark.parametrize("watches", [300, 1200])
def test_burst_takes_short_steps_and_a_few_answers_for_each_watch(watches):
    node = Node()
    node.watch(watches)
    slices = node.context.slices
    node.context.now += 1
    before = slices.total_cost
    for number in range(100):
        node.put(b"a%d" % number)
    while not slices.is_idle:
        assert slices.total_cost - before < 1.2 * slices.pace.budget
        before = slices.total_cost
        node.context.pass_time(0.001)
    received = received_answers(node.context)
    assert len(received) <= 3 * watches
    assert revisions_by_watch(received) == {number: list(range(2, 102)) for number in range(watches)}


@pytest.mark.parametrize("client", [WATCHER, BYSTANDER])
def test_call_does_not_wait_for_the_events_of_many_watches(client):
    node = Node()
    node.watch(2000)
    node.put(*(b"a%d" % number for number in range(20)))
    node.call(client, CALL, kv.Range(b"x", b"y"), kv.Found(2, 2, (kv.Entry(b"x", b"", 2, 2, 1, 0),) * 2))
    node.context.pass_time(0.002)
    assert not node.context.slices.is_idle
    node.clients.watches.forget(WATCHER)
    sent = [event for receiver, event in node.context.events if receiver == client]
    assert any(CALL.to_bytes(8, "little") in event[:40] for event in sent)


def test_events_precede_the_answer_to_their_write_while_the_watches_keep_up():
    node = Node()
    node.watch(2)
    node.store.put(b"a", b"value", 0)
    node.commit(kv.Done(), node.store.commit(), node.submit(WATCHER, CALL, kv.Put(b"a", b"value")))
    assert [answer.call for answer in received_answers(node.context)] == [0, 1, CALL]


def test_status_and_the_end_of_a_watch_keep_their_places_among_the_events():
    node = Node()
    node.watch(1000)
    node.put(b"a1")
    node.call(WATCHER, CALL, kv.Status(), kv.Size(0, 0, 0, 0, 0))
    node.put(b"a2")
    node.clients.end_watches(kv.Error.NO_QUORUM)
    received = received_answers(node.context)
    place = [answer.call for answer in received].index(CALL)
    assert revisions_by_watch(received[:place]) == {number: [2] for number in range(1000)}
    assert revisions_by_watch(received[place:]) == {number: [3] for number in range(1000)}
    assert {type(answer.result) for answer in received[-1000:]} == {kv.Failure}


def test_watch_gets_no_events_from_before_its_start_or_after_its_cancellation():
    node = Node()
    node.watch(1000)
    node.put(b"a1")
    node.put(b"a2")
    node.call(WATCHER, CALL, PREFIX)
    node.call(WATCHER, CALL + 1, PREFIX._replace(revision=5))
    node.clients.cancel(Caller(WATCHER, CALL + 2), 999)
    node.put(b"a3")
    node.put(b"a4")
    revisions = revisions_by_watch(received_answers(node.context))
    assert (revisions[998], revisions[CALL], revisions[CALL + 1]) == ([2, 3, 4, 5], [4, 5], [5])
    assert 999 not in revisions


def test_client_that_does_not_read_has_one_entry_for_all_its_events():
    node = Node()
    node.watch(100)
    node.context.queued_bytes = lambda client: answers.AHEAD_BYTES
    for number in range(200):
        node.put(b"a%d" % number)
    assert len(node.clients._answers._backlogs[WATCHER].of_watches) == 1
    node.context.queued_bytes = lambda client: 0
    node.context.pass_time(1.0)
    assert len(received_answers(node.context)) == 100


def test_overlapping_ranges_share_the_memory_of_an_unread_event():
    node = Node()
    for number in range(200):
        node.call(WATCHER, number, kv.Watch(b"a", b"b%d" % number))
    received_answers(node.context)
    node.context.queued_bytes = lambda client: answers.AHEAD_BYTES
    tracemalloc.start()
    try:
        for number in range(100):
            node.put(b"a%d" % number)
        assert tracemalloc.get_traced_memory()[0] < 200 * 100 * 30
    finally:
        tracemalloc.stop()
    node.context.queued_bytes = lambda client: 0
    node.context.pass_time(1.0)
    revisions = revisions_by_watch(received_answers(node.context))
    assert revisions == {number: list(range(2, 102)) for number in range(200)}


def test_client_is_disconnected_if_its_unread_events_take_too_much_memory(monkeypatch):
    monkeypatch.setattr(answers, "DELIVERY_BYTES_MAX", 100_000)
    node = Node()
    node.watch(1)

    def put_unread(count):
        node.context.queued_bytes = lambda client: answers.AHEAD_BYTES
        for _ in range(count):
            node.put(b"a")
        node.context.pass_time(0.1)

    for _ in range(5):
        put_unread(100)
        node.context.queued_bytes = lambda client: 0
        node.context.pass_time(0.1)
    assert not node.context.closed
    put_unread(500)
    assert node.context.closed[0][0] == WATCHER


def test_bulk_deletion_is_not_kept_for_the_watches_of_other_keys():
    node = Node()
    inside = kv.Watch(b"b1"), kv.Watch(b"b3"), kv.Watch(b"a", b"b1\0"), kv.Watch(b"b3", kv.TO_THE_END)
    for number, request in enumerate(inside):
        node.call(WATCHER, number, request)
    outside = kv.Watch(b"b"), kv.Watch(b"b4"), kv.Watch(b"a", b"b1"), kv.Watch(b"b4", kv.TO_THE_END)
    for number, request in enumerate(outside):
        node.call(BYSTANDER, number, request)
    received_answers(node.context)
    node.context.queued_bytes = lambda client: answers.AHEAD_BYTES * (client == BYSTANDER)
    chunk = Chunk([kv.Entry(key, b"", 1, 1, 1, 0) for key in (b"b1", b"b2", b"b3")])
    node.commit(kv.Done(), BulkEvents([Deletions(2, [chunk])]))
    assert revisions_by_watch(received_answers(node.context)) == {number: [2] for number in range(4)}
    assert not node.clients._answers._backlogs


def test_applications_leave_a_reserve_of_watches(monkeypatch):
    monkeypatch.setattr(kv, "WATCHES_MAX", 3)
    node = Node()
    node.watch(3)
    node.call(BYSTANDER, 1, PREFIX, is_application=True)
    node.call(BYSTANDER, 2, PREFIX)
    results = [answer.result for answer in received_answers(node.context, BYSTANDER)]
    assert results == [kv.Failure(kv.Error.TOO_MANY_REQUESTS), kv.Done()]


def test_renewal_passes_a_full_backlog_but_not_the_revocation_of_its_lease():
    node = Node()
    for number in range(kv.CALLS_MAX - 1):
        node.submit(WATCHER, number, kv.Range(b"a"))
    node.submit(WATCHER, CALL, kv.Revoke(1))
    renewals = [node.submit(BYSTANDER, lease, kv.Renew(lease)) for lease in (1, 2)]
    Sender(node.context, node.clients, 4).send_calls(node.store)
    assert [call.is_sent for call in renewals] == [False, True]


def test_padded_renewals_cannot_exceed_the_size_of_the_unanswered_calls():
    calls, body = Node().clients.calls, bytes(kv.CALL_BYTES_MAX // 64)
    for number in range(64):
        calls.add(Caller(WATCHER, number), kv.Renew(1), Function.RENEW, body)
    with pytest.raises(kv.RefusedError):
        calls.add(Caller(WATCHER, CALL), kv.Renew(1), Function.RENEW, body)
    calls.add(Caller(BYSTANDER, CALL), kv.Renew(2), Function.RENEW, bytes(10))
