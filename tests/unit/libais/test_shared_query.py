"""Callers share one query, and none of them depends on the fate of the caller that asks."""

import gevent
import pytest
from gevent.event import Event

from aisexec_ipc.waiting import GeventWaiter
from libais._common import shared_query
from libais._common.shared_query import SharedQuery

TIMEOUT = 60.0


class Daemon:
    def __init__(self, max_age=0.0):
        self.query = SharedQuery(max_age, "unknown")
        self.may_answer = Event()
        self.asked = 0

    def ask(self):
        self.asked += 1
        self.may_answer.wait()
        return self.asked

    def get(self, timeout=TIMEOUT):
        return self.query.get(self.ask, GeventWaiter(), timeout)

    def waiting(self, count):
        callers = [gevent.spawn(self.get) for _ in range(count)]
        gevent.idle()
        return callers


def test_concurrent_callers_share_one_answer():
    daemon = Daemon()
    callers = daemon.waiting(100)
    daemon.may_answer.set()
    assert [caller.get() for caller in callers] == [1] * 100


def test_another_caller_asks_if_the_first_is_interrupted():
    daemon = Daemon()
    first, *others = daemon.waiting(3)
    first.kill()
    gevent.idle()
    daemon.may_answer.set()
    assert [caller.get() for caller in others] == [2, 2]


def test_caller_waits_no_longer_than_its_timeout():
    daemon = Daemon()
    (first,) = daemon.waiting(1)
    assert daemon.get(timeout=0.01) == "unknown"
    first.kill()


@pytest.mark.parametrize(("age", "answer"), [(0.9, 1), (1.1, 2)])
def test_answer_is_reused_until_it_is_too_old(monkeypatch, age, answer):
    daemon = Daemon(max_age=1.0)
    daemon.may_answer.set()
    monkeypatch.setattr(shared_query.time, "monotonic", lambda: 0.0)
    assert daemon.get() == 1
    monkeypatch.setattr(shared_query.time, "monotonic", lambda: age)
    assert daemon.get() == answer
