"""Work queues on in-memory rings: holds across membership changes, the journal, and a million jobs."""

import random
import time
from functools import partial
from unittest import mock

import pytest

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.serials import Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.msg.items import IDENT
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.records import load_queues
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.work import messages as m
from aisexec.services.data.msg.work.holds import Holds
from aisexec.services.data.msg.work.jobs import PRIORITY, stored_jobs
from aisexec.services.data.msg.work.replica import Replica
from aisexec.services.data.msg.work.workers import EARLY_TIME, LOOP_MIN
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg_work as work
from aisexec_ipc.layouts.msg import MsgAttributes, MsgRequest
from aisexec_ipc.layouts.msg_work import WorkNotice, WorkOutcome, WorkRequest
from tests.harness.shared.unit.msg import Service, Worker, cluster, content
from tests.unit.services.data.msg.support import Node, Ring, split
from tests.unit.services.support import StageContext

pytestmark = pytest.mark.tier("test")


def test_hold_outlasts_a_ring_change_but_not_its_node():
    nodes, _ = cluster(3)
    stays, leaves, waits = Worker(nodes[0]), Worker(nodes[2]), Worker(nodes[1], prefetch=5)
    assert stays.push(b"a", b"b") == CsError.OK
    kept, lost = stays.take(), leaves.take()
    assert waits.take() == []
    split(nodes, (1, 2))
    assert [job[1:] for job in waits.jobs()] == [(b"b", 2)]
    ring = Ring(*nodes, Node(4))
    assert leaves.notices(WorkNotice.LOST)
    assert (leaves.settle(lost), stays.settle(kept)) == (1, 0)
    assert ring.agree()
    assert [node.waiting() for node in ring.nodes] == [[b"b"]] * 4


def test_prefetch_limits_a_worker_until_its_jobs_time_out():
    (node,), ring = cluster(1)
    worker = Worker(node, prefetch=2)
    worker.push(b"a", b"b", b"c")
    assert len(worker.take()) == 2
    assert worker.take() == []
    ring.pass_time(29)
    assert worker.jobs() == []
    ring.pass_time(2)
    assert [job[1:] for job in worker.jobs()] == [(b"a", 2), (b"b", 2)]
    assert node.msg.counters()["read"] == 4


def test_uncounted_job_stays_held_and_leaves_room_until_it_is_settled():
    (node,), _ = cluster(1)
    worker, other = Worker(node), Worker(node, prefetch=5)
    worker.push(b"a", b"b", b"c")
    first = worker.take()
    assert worker.take() == []
    worker.ask(WorkRequest.UNCOUNT, 0, work.pack_tags([first[0][0], first[0][0], 999]))
    assert [job[1:] for job in worker.jobs()] == [(b"b", 1)]
    assert worker.settle(first) == 0
    assert worker.take() == []
    assert [job[1:] for job in other.take()] == [(b"c", 1)]


def test_uncounted_jobs_are_limited_and_are_lost_in_notices_that_a_client_can_read():
    (node,), ring = cluster(1)
    worker = Worker(node, prefetch=work.PREFETCH_MAX)
    for _ in range(9):
        worker.push(*[b""] * work.PUT_JOBS_MAX)
    for _ in range(2):
        tags = [job[0] for job in worker.take()]
        assert len(tags) == work.PREFETCH_MAX
        worker.ask(WorkRequest.UNCOUNT, 0, work.pack_tags(tags))
    assert worker.take() == []
    ring.pass_time(31)
    lost = [work.unpack_tags(one[work.WORK_NOTICE.size :]) for one in worker.notices(WorkNotice.LOST)]
    assert sum(map(len, lost)) == work.PREFETCH_MAX + work.UNCOUNTED_MAX


def test_skipped_job_returns_without_becoming_a_dead_letter():
    (node,), _ = cluster(1)
    worker = Worker(node, most=2)
    worker.push(b"a")
    for delivery in (1, 2, 3):
        ((tag, _, deliveries),) = worker.take()
        assert deliveries == delivery
        worker.ask(WorkRequest.RETURN, 0, work.pack_tags([tag]))


def test_skipped_job_with_one_delivery_stays_with_its_worker_and_leaves_room():
    nodes, ring = cluster(2)
    worker = Worker(nodes[0], most=1)
    worker.push(b"a", b"b")
    first = worker.take()
    worker.ask(WorkRequest.RETURN, 0, work.pack_tags([first[0][0]]))
    assert [job[1:] for job in worker.take()] == [(b"b", 1)]
    assert Worker(nodes[1], most=1).take() == []
    assert worker.settle(first) == 0
    assert ring.agree()


def looping(node, **options):
    """Return a worker whose last ack has carried a request for the next job."""
    worker = Worker(node, **options)
    for _ in range(LOOP_MIN + 1):
        worker.push(b"warm up")
        assert worker.settle(worker.take()) == 0
    return worker


def test_ack_of_a_worker_in_a_loop_carries_its_next_request():
    nodes, _ = cluster(2)
    worker, sent, multicast = looping(nodes[0]), [], nodes[0].context.multicast
    worker.push(b"a", b"b", b"c")

    def record(parts, **options):
        sent.append(m.unpack(m.Function(EXEC_HEADER.unpack(parts[0]).id & 0xFFFF), parts[0])[1])
        return multicast(parts, **options)

    nodes[0].context.multicast = record
    for data in (b"a", b"b", b"c"):
        jobs = worker.take()
        assert [job[1:] for job in jobs] == [(data, 1)]
        assert (worker.settle(jobs), worker.jobs()) == (0, [])
    assert [(type(one), one.most) for one in sent] == 3 * [(m.Settle, 1)]


@pytest.mark.parametrize("is_granted", [False, True])
@pytest.mark.parametrize("end", ["time", "exit", "ring"])
def test_job_that_a_worker_has_not_asked_for_goes_back_uncounted(end, is_granted):
    nodes, ring = cluster(2)
    other, worker = Worker(nodes[1]), looping(nodes[0])
    if is_granted:
        other.push(b"a")
        assert other.take() == []
    if end == "time":
        ring.pass_time(2 * EARLY_TIME)
    elif end == "exit":
        worker.exit()
    else:
        Ring(*nodes).run()
    if not is_granted:
        other.push(b"a")
    assert [job[1:] for job in other.jobs() or other.take()] == [(b"a", 1)]
    assert worker.jobs() == []


def test_reserved_job_is_not_delivered_after_a_purge():
    (node,), _ = cluster(1)
    worker = looping(node)
    worker.push(b"old")
    worker.about(MsgRequest.PURGE)
    worker.push(b"new")
    assert [job[1:] for job in worker.take()] == [(b"new", 1)]


def test_job_stays_in_its_queue_while_the_dead_letter_queue_is_full():
    (node,), _ = cluster(1)
    worker = Worker(node, most=1, size=4)
    for data in (b"1111", b"2222"):
        assert worker.push(data) == CsError.OK
        worker.settle(worker.take(), WorkOutcome.REJECTED)
    assert (node.waiting(b"dead"), node.waiting()) == ([b"1111"], [b"2222"])
    worker.about(MsgRequest.PURGE, b"dead")
    assert worker.take()[0][1:] == (b"2222", 2)
    worker.exit()
    assert (node.waiting(b"dead"), node.waiting()) == ([b"2222"], [])
    assert not node.msg.work.holds.lines


@pytest.mark.parametrize("call", [MsgRequest.PURGE, MsgRequest.QUEUE_UNLINK])
def test_ack_of_a_deleted_job_removes_no_other(call):
    (node,), _ = cluster(1)
    worker = Worker(node)
    worker.push(b"old")
    held = worker.take()
    worker.about(call)
    other = Worker(node)
    other.push(b"new")
    assert worker.settle(held) == 1
    assert other.take()[0][1:] == (b"new", 1)


def test_only_hellos_are_sent_while_a_member_does_not_know_work_queues():
    nodes, ring = cluster(2)
    seen = []
    for function in m.Function:
        nodes[1].handlers[function] = (
            nodes[1].handlers[function]._replace(handler=lambda *_, function=function: seen.append(function))
        )
    assert Worker(nodes[0]).opened == CsError.TRY_AGAIN
    assert seen == [m.Function.HELLO]
    assert ring.agree()


WORKER = m.Worker(Key(2, 9), b"q", 3, b"dead")


@pytest.mark.parametrize(
    "message",
    [
        m.Hello(m.Version(4, 7), None, [], []),
        m.Declare(9, 5, b"q", b"dead", 100, True),
        m.Put(9, 5, b"q", (2, 0), work.pack_batch([b"hi", b""])),
        m.Want(WORKER, 5),
        m.Settle(6, WORKER, WorkOutcome.REJECTED, [(b"i" * 12, 2)]),
        m.Settle(6, WORKER, WorkOutcome.DONE, [(b"i" * 12, 2)], 5),
        m.Put(9, 5, b"q", (2, 0), work.pack_batch([b"hi", b""]), 1500),
        m.Postpone(9, 1500, m.Settle(6, WORKER, WorkOutcome.REJECTED, [(b"i" * 12, 2)], 5)),
        m.Wake(b"q", [(b"i" * 12, 2)]),
        m.Requeue(9, b"q", b"dead", 7),
        m.Confirm(9),
        m.Hello(m.Version(4, 7), WORKER, [b"i" * 12], [1500]),
        m.Want(WORKER._replace(details=m.DETAILS.pack(4711, 0.5, 60)), 5),
        m.Fail(9, m.Settle(6, WORKER, WorkOutcome.ABANDONED, [(b"i" * 12, 2)], 5)),
        m.Begin(WORKER, [(b"i" * 12, 2)]),
    ],
)
def test_messages_decode_whole_and_not_truncated(message):
    packed = m.pack(8, message)
    function = m.Function(EXEC_HEADER.unpack(packed).id & 0xFFFF)
    assert m.unpack(function, packed) == (8, message)
    with pytest.raises(AnomalyError):
        m.unpack(function, packed[:-1])


def test_message_without_the_details_of_its_worker_is_decoded():
    packed = m.pack(0, m.Want(WORKER._replace(details=b""), 0))
    assert m.unpack(m.Function.WANT, packed) == (0, m.Want(WORKER, 0))


@pytest.mark.parametrize(
    ("first", "longest", "delays"),
    [(0.5, 3, [1000, 2000, 3000]), (0, 0, [0] * 3), (float("nan"), 1, [0] * 3), (1, float("inf"), [0] * 3)],
)
def test_backoff_in_a_message_doubles_or_is_ignored(first, longest, delays):
    worker = WORKER._replace(details=m.DETAILS.pack(1, first, longest))
    assert [worker.backoff(deliveries) for deliveries in (2, 3, 2**31)] == delays


@pytest.mark.tier("ci", after=1)
@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(10))
def test_journal_matches_the_queue_whatever_the_order_of_acks(seed):
    draw, table, service = random.Random(seed), Table(), Service()
    persistence = Persistence(StageContext(), table, service, lambda: None)
    queue = table.declare(b"q", Key(1, 1), MsgAttributes((0, 0, 10**6, 0), 0, 1 | 1 << 16), 1)
    queue.durable = True
    acknowledged = partial(persistence.area_changed, priority=PRIORITY, is_awaited=False)
    holds, held, unfinished = Holds(table, persistence.changed, acknowledged), [], set()
    for serial in range(10, 200):
        size = draw.randrange(9)
        (job,) = stored_jobs(Key(1, serial), 0, [size], work.pack_batch([bytes(size)]))
        table.add(queue, Key(1, serial), PRIORITY, job, size)
        unfinished.add(job[IDENT])
        service.journal = None if draw.random() < 0.2 else service  # writing pauses now and then
        holds.want(WORKER, draw.randint(1, 3))
        held += [job[IDENT] for _, jobs in holds.grant(queue) for job in jobs]
        assert len(set(held)) == len(held)
        if draw.random() < 0.8:
            ident, outcome = held.pop(draw.randrange(len(held))), draw.choice(list(WorkOutcome))
            assert holds.settle(m.Settle(1, WORKER, outcome, [(ident, serial)])) == 0
            unfinished -= {ident} if outcome is WorkOutcome.DONE else set()
        persistence.changed(queue)
        assert sorted(job[IDENT] for job in queue.areas[PRIORITY].messages) == sorted(unfinished)
        if service.journal is not None:
            assert [content(one) for one, _ in load_queues(service.entries)] == [content(queue)]
            assert all(persistence.value_of(key) == value for key, value in service.entries.items())


@pytest.mark.tier("all")
def test_a_million_jobs_stay_within_the_size_and_cost_no_more_each():
    (node,), _ = cluster(1)
    batch = [b"8 bytes."] * 250
    worker, slow = Worker(node, prefetch=250, size=8_000_000), Worker(node)

    def cost():
        """Return the least CPU time for a batch, which other load on the machine hardly affects."""
        times = []
        for _ in range(20):
            begin = time.thread_time()
            assert worker.settle(worker.take()) == 0
            assert worker.push(*batch) == CsError.OK
            times.append(time.thread_time() - begin)
        return min(times)

    for _ in range(4):
        worker.push(*batch)
    assert slow.take()  # an unacknowledged job at the front must not keep the space of later ones
    short = cost()
    while worker.push(*batch) == CsError.OK:
        pass
    assert worker.push(b"x") == CsError.QUEUE_FULL
    assert cost() < 5 * short
    assert (node.msg.table.messages, node.msg.table.bytes) == (1_000_000, 8_000_000)


def test_job_with_a_single_delivery_is_not_reserved():
    nodes, _ = cluster(2)
    other, worker = Worker(nodes[1], most=1), looping(nodes[0], most=1)
    other.push(b"a")
    assert [job[1:] for job in other.take()] == [(b"a", 1)]
    assert worker.jobs() == []


@pytest.mark.parametrize("outcome", [WorkOutcome.DONE, WorkOutcome.REJECTED])
def test_late_settle_of_a_lost_job_does_not_end_its_next_delivery(outcome):
    nodes, _ = cluster(3)
    worker, other = Worker(nodes[0]), Worker(nodes[1])
    worker.push(b"a")
    ((tag, _, _),) = worker.take()
    with mock.patch.object(Replica, "has_quorum", property(lambda replica: replica._context.nodeid != 1)):
        split(nodes, (1,), (2, 3))
        worker.ask(WorkRequest.SETTLE, outcome, work.pack_tags([tag]))
        assert worker.take() == []
    # Durable state pauses the queue until after the worker's request has been delivered.
    with mock.patch.object(Replica, "is_paused", return_value=True):
        ring = Ring(*nodes)
    for node in nodes:
        node.msg.work.on_supplied(b"q")
    ring.run()
    again = worker.jobs()
    assert [job[1] for job in again] == [b"a"]
    assert other.take() == []
    assert worker.result().number == 1
    assert worker.settle(again) == 0
    assert ring.agree()
