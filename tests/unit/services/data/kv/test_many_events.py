"""Many events at once: those that watches have missed, and those of a deletion that includes its own puts."""


import pytest

from aisexec.services.data.kv import entries, store
from aisexec.services.data.kv.bulk_events import BulkEvents
from aisexec.services.data.kv.clients import Clients
from aisexec.services.data.kv.history import size_of
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv
from tests.unit.services.data.kv.support import received_answers
from tests.unit.services.support import StageContext


def filled(keys):
    made = store.Store()
    for number in range(keys):
        made.put(b"a%04d" % number, b"old", 0)
        made.commit()
    return made


@pytest.mark.parametrize(
    ("watch", "revisions", "answers"),
    [
        (kv.Watch(b"a", b"b"), range(2, 2502), 2),
        (kv.Watch(b"a", b"b", 2400), range(2400, 2502), 1),
        (kv.Watch(b"a0005", b"", 7), [7], 1),
        (kv.Watch(b"a0005", b"", 8), [], 0),
    ],
)
def test_watch_gets_what_it_has_missed_in_few_answers(watch, revisions, answers):
    context = StageContext()
    clients = Clients(context)
    clients._header = kv.Header(0, 1, 1, 0)
    clients.watches.add(Caller(1, 1), watch, (), clients._header)
    clients.catch_up(filled(2500), 5, 1)
    assert not context.events
    clients.release(5)
    sent = [answer.result for answer in received_answers(context)]
    assert len(sent) == answers
    assert [event.entry.mod_revision for one in sent for event in one.events] == list(revisions)


@pytest.mark.parametrize("deletes_first", [False, True])
def test_deletion_of_its_own_puts_stays_a_bulk_deletion_with_the_same_events(monkeypatch, deletes_first):
    monkeypatch.setattr(entries, "CHUNK_KEYS_MAX", 8)

    def changed(built_max):
        monkeypatch.setattr(store, "BUILT_EVENTS_MAX", built_max)
        made = filled(50)
        if deletes_first:
            made.delete(b"a0010", b"a0030")
        for key in b"a0000", b"a0020", b"a0021", b"a0040x", b"z":
            made.put(key, b"new", 0)
        made.delete(b"a", b"\0")
        events = made.commit()
        assert made.history._bytes == sum(map(size_of, made.history))
        return events

    bulk, built = changed(10), changed(100)
    assert isinstance(bulk, BulkEvents)
    assert sum(isinstance(part, kv.Event) for part in bulk.parts) == 10 + 2 * deletes_first
    assert list(bulk) == built
    assert {event.previous.value for event in bulk if event.previous} == {b"old"}
