"""When `aisctl lock run` considers its lease expired if the daemon does not answer."""

from types import SimpleNamespace

import pytest

from aisexec_tools.common import lck_lease

pytestmark = pytest.mark.tier("test")


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=100.0)
    monkeypatch.setattr(lck_lease, "time", SimpleNamespace(monotonic=lambda: clock.now))
    return clock


def given_up_at(watch, clock):
    while next_check := watch.next_check():
        clock.now += next_check
    return clock.now


def test_lease_is_given_up_shortly_after_its_end(clock):
    watch = lck_lease.LeaseWatch(lambda: 3.0)
    assert watch.ask()
    assert given_up_at(watch, clock) == pytest.approx(103.0 + lck_lease.ANSWER_TIME)


def test_paused_wrapper_waits_longer_for_an_answer(clock):
    watch = lck_lease.LeaseWatch(lambda: 3.0)
    watch.ask()
    for _ in range(2):
        assert watch.next_check()
        clock.now += 60
    assert given_up_at(watch, clock) == pytest.approx(220.0 + lck_lease.WAKING_TIME)


def test_command_does_not_start_without_a_lease(clock):
    assert not lck_lease.LeaseWatch(lambda: 0.0).ask()
