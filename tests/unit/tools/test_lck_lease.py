"""When `aisexec-lck run` gives up a lease of which it hears nothing."""

from types import SimpleNamespace

import pytest

from tools import lck_lease


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=100.0)
    monkeypatch.setattr(lck_lease, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


def given_up_at(watch, clock):
    while patience := watch.patience():
        clock.now += patience
    return clock.now


def test_a_moment_after_its_end(clock):
    watch = lck_lease.LeaseWatch(lambda: 3.0)
    assert watch.ask()
    assert given_up_at(watch, clock) == pytest.approx(103.0 + lck_lease.ANSWER_TIME)


def test_who_has_stood_still_himself_waits_longer_for_an_answer(clock):
    watch = lck_lease.LeaseWatch(lambda: 3.0)
    watch.ask()
    for _ in range(2):
        assert watch.patience()
        clock.now += 60
    assert given_up_at(watch, clock) == pytest.approx(220.0 + lck_lease.WAKING_TIME)


def test_nothing_begins_without_one(clock):
    assert not lck_lease.LeaseWatch(lambda: 0.0).ask()
