"""A lost lock is noticed, whichever thread reads the daemon's notice and whenever it does."""

from __future__ import annotations

import math
import select

import pytest

from aisexec.services.data.lck.requests import _outcome
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.lck import LCK_LOST_NOTICE, LckLostNotice, LckNotice, LckRequest, LckStatus
from libais import lck
from tests.unit.libais.scripted_executive import TIMEOUT, ScriptedExecutive


@pytest.fixture
def executive():
    executive = ScriptedExecutive()
    yield executive
    executive.close()


@pytest.fixture
def handle(executive, monkeypatch):
    monkeypatch.setattr(lck, "SERVICE_NAME", executive.service)
    with executive.serving(executive.answer):
        handle = lck.Handle()
    monkeypatch.setattr(handle, "_query_lease", lambda on_answer: on_answer(math.inf))
    with handle:
        yield handle


def take(executive, handle, name):
    assert executive.rings[1].write(_outcome(LckRequest.LOCK, CsError.OK, LckStatus.GRANTED, number=7))
    return handle.exclusive(name)


def lose(executive, number):
    notice = LckLostNotice(LckNotice.LOST, LCK_LOST_NOTICE.size, CsError.OK, number)
    executive.event(LCK_LOST_NOTICE.pack(notice))


def readable(*locks):
    return select.select(locks, [], [], 0)[0]


def test_notice_that_is_read_before_the_grant_counts(executive, handle, monkeypatch):
    resolve, events = handle._resolve, []

    def overtaken(*arguments):
        lose(executive, 1)
        events.extend(handle.events(0))
        return resolve(*arguments)

    monkeypatch.setattr(handle, "_resolve", overtaken)
    lock = take(executive, handle, "job")
    assert (lock.id, lock.number, lock.lost, events) == (1, 7, True, [lck.Lost(lock)])


@pytest.mark.parametrize("is_watched_before", [False, True])
def test_lost_lock_stays_readable_when_another_lock_reads_its_notice(executive, handle, is_watched_before):
    kept, lost = take(executive, handle, "a"), take(executive, handle, "b")
    if is_watched_before:
        assert not readable(kept, lost)
    lose(executive, lost.id)
    assert not kept.lost
    assert readable(kept, lost) == [lost]
    handle.close()
    assert kept.lost


def test_waiting_thread_gets_an_event_that_a_lock_has_read(executive, handle, monkeypatch):
    lock, poll = take(executive, handle, "a"), handle._waiter.poll

    def overtaken(descriptor, events, timeout):
        if timeout:
            lose(executive, lock.id)
            assert lock.lost
        return poll(descriptor, events, 0.0)

    monkeypatch.setattr(handle._waiter, "poll", overtaken)
    assert next(handle.events(TIMEOUT), None) == lck.Lost(lock)
