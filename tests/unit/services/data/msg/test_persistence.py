"""The journal always matches the durable queues, whatever happens to them."""

import random
import sys
from itertools import islice

import pytest

from aisexec.journal.journal import Journal
from aisexec.journal.steps import Commit
from aisexec.services.base.serials import Key
from aisexec.services.data.msg import written
from aisexec.services.data.msg.items import size_of
from aisexec.services.data.msg.limits import MSG_WRITTEN_MAX
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.records import load_queues
from aisexec.services.data.msg.table import Table
from aisexec_ipc.layouts.msg import PRIORITIES, MsgAttributes, MsgOpenFlag
from tests.harness.shared.unit.msg import Service, content, load, stored
from tests.unit.services.support import StageContext

pytestmark = pytest.mark.tier("test")


def new_queue(table, name, serial):
    attributes = MsgAttributes((100_000,) * PRIORITIES, 10**9, 1)
    queue = table.open(name, Key(1, serial), attributes, MsgOpenFlag.CREATE, 1, 1)[1]
    queue.durable = True
    return queue


def imitate_merge(draw, table):
    """Imitate a merge: remove some messages, insert others, and renumber the positions."""
    for queue in table.queues.values():
        for area in queue.areas:
            kept = [item for item in area.messages if draw.random() < 0.8]
            for _ in range(draw.choice((0, 0, 1, 3))):
                kept.insert(draw.randint(0, len(kept)), stored(draw.getrandbits(40)))
            area.messages, area.first = type(area.messages)(kept), 0


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(20))
def test_journal_matches_the_queues_after_random_changes(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(written, "MSG_DELETED_SINGLY_MAX", 2)
    draw, table, service = random.Random(seed), Table(), Service()
    persistence = Persistence(StageContext(), table, service, lambda: None)
    queues = [new_queue(table, name, serial) for serial, name in enumerate((b"a", b"b"), 1)]
    for queue in queues:
        persistence.changed(queue)
    for serial in range(10, 200):
        queue = draw.choice(queues)
        if queue.key not in table.queues:
            continue
        what = draw.random()
        if what < 0.6:
            table.add(queue, Key(1, serial), draw.randrange(PRIORITIES), stored(serial), 10)
        elif what < 0.9:
            table.take(queue, tuple(area.first + draw.randint(0, len(area.messages)) for area in queue.areas))
        elif what < 0.98:
            imitate_merge(draw, table)
            persistence.stop()
            for _ in persistence.compare():
                pass
        elif queue is queues[1]:
            table.unlink(queue)
            table.close(queue.opener.key, 1, 1.0) if queue.opener else None
        persistence.changed(queue)
        there = {one.key: content(one) for one in table.queues.values() if one.linked}
        assert {one.key: content(one) for one, _ in load_queues(service.entries)} == there
        assert all(persistence.value_of(key) == value for key, value in service.entries.items())
    again = Persistence(StageContext(), restored := Table(), service, lambda: None)
    load(again, service.entries)
    assert {one.key: content(one) for one in restored.queues.values()} == there
    assert all(again.value_of(key) == value for key, value in service.entries.items())


def long_queue(count):
    context, service = StageContext(), Service()
    table = Table(context.slices.free)
    persistence = Persistence(context, table, service, lambda: None)
    queue, item = new_queue(table, b"q", 1), stored(1)
    for _ in range(count):
        table.add(queue, Key(1, 1), 0, item, size_of(item))
    persistence.changed(queue)
    return context, table, service, persistence, queue


@pytest.mark.parametrize("count", [5000, 25_000])
def test_purge_is_one_write_and_frees_its_messages_in_slices(count):
    context, table, service, persistence, queue = long_queue(count)
    messages, service.writes = queue.areas[0].messages, 0
    assert table.purge(queue) == count
    persistence.changed(queue)
    assert (service.writes, table.messages, table.bytes, len(messages)) == (1, 0, 0, count)
    table.add(queue, Key(1, 2), 0, stored(2), 9)
    persistence.changed(queue)
    while not context.slices.is_idle:
        before = context.slices.total_cost
        context.pass_time(context.slices.pace.background_pause)
        assert context.slices.total_cost - before <= 2 * context.slices.pace.budget
    assert not messages
    assert [content(one)[2][0] for one, _ in load_queues(service.entries)] == [[stored(2)]]


def test_removed_queue_that_a_merge_restores_gets_new_records():
    _, table, service, persistence, queue = long_queue(5000)
    table.close(queue.opener.key, 1, 1.0)
    table.unlink(queue)
    persistence.changed(queue)
    assert not service.entries
    queue = new_queue(table, b"q", 1)
    table.add(queue, Key(1, 2), 0, stored(2), 9)
    persistence.changed(queue)
    assert [content(one) for one, _ in load_queues(service.entries)] == [content(queue)]


def calls_per_message(count):
    """Fill a durable queue and empty it. Return the number of function calls, which no load can change."""
    table, service, calls = Table(), Service(), 0
    persistence = Persistence(StageContext(), table, service, lambda: None)
    journal = service.journal = Journal(persistence.value_of)
    queue, batch = new_queue(table, b"q", 1), [stored(1) + bytes(100)] * 250
    area = queue.areas[0]

    def commit():
        persistence.changed(queue)
        while (step := journal.take()) is not None:
            journal.done()
            if isinstance(step, Commit):
                return

    def count_call(frame, event, argument):
        nonlocal calls
        calls += event in ("call", "c_call")

    sys.setprofile(count_call)
    try:
        while len(area.messages) < count:
            area.messages.extend(batch)
            commit()
        while area.take(area.first + len(batch)):
            commit()
    finally:
        sys.setprofile(None)
    assert journal.keys == 1
    return calls / count


@pytest.mark.tier("all")
def test_work_for_a_durable_queue_grows_in_proportion_to_its_length():
    """Only the long queue fills segments of the journal, whose compaction adds a bounded share."""
    assert calls_per_message(100_000) < 1.3 * calls_per_message(10_000)


@pytest.mark.tier("ci", from_seed=3)
@pytest.mark.parametrize("seed", range(20))
def test_comparison_takes_short_steps_while_queues_change_and_may_be_abandoned(seed):
    draw, table, service, serials = random.Random(seed), Table(), Service(), iter(range(10, 10**6))
    persistence = Persistence(StageContext(), table, service, lambda: None)

    def add(queue, count):
        for _ in range(count):
            table.add(queue, Key(1, 1), draw.randrange(2), stored(next(serials)), 10)
        persistence.changed(queue)

    for name in b"a", b"b", b"c":
        add(new_queue(table, name, next(serials)), 1500)
    for most_steps in draw.randrange(20), draw.randrange(20), None:
        persistence.stop()
        imitate_merge(draw, table)
        service.writes = 0
        for _ in islice(persistence.compare(), most_steps):
            assert service.writes <= 2 * MSG_WRITTEN_MAX + 50
            service.writes, queue = 0, draw.choice(list(table))
            area = queue.areas[draw.randrange(2)]
            area.take(area.first + draw.randrange(20))
            if area.messages:
                position = draw.randrange(area.first, area.end)
                queue.replace(queue.areas.index(area), position, stored(next(serials)))
            add(queue, draw.randrange(20))
            assert service.writes <= 40
            if draw.random() < 0.05:
                table.unlink(queue)
                persistence.changed(queue)
                add(new_queue(table, queue.name, next(serials)), 500)
            service.writes = 0
        assert all(persistence.value_of(key) == value for key, value in service.entries.items())
    assert sorted(content(queue) for queue, _ in load_queues(service.entries)) == sorted(map(content, table))
