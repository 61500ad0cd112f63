"""When a program considers its lease expired, on a virtual clock."""

import math
from types import SimpleNamespace

import pytest

from aisexec.config.types.lease_length import STOPPING
from aisexec_ipc import deadline
from libais.lck import _lease
from libais.lck._lease import IDLE_POLLS, POLL_INTERVAL, LeaseWatch

LEASE = 3.0


class World:
    """A handle with one lock, its daemon, and their clocks.  `run` plays the watch's thread."""

    def __init__(self, monkeypatch):
        self.now, self.suspended = 100.0, 0.0
        self.lease = LEASE
        self.ends = None
        """The end of a lease that is not being renewed, on the daemon's clock."""
        self.hangs = False
        self.locks, self.lost_at, self.queries, self.threads = [], None, 0, 0
        monkeypatch.setattr(_lease, "now", lambda: self.now)
        monkeypatch.setattr(_lease, "time_suspended", lambda: self.suspended)
        monkeypatch.setattr(deadline, "time", SimpleNamespace(monotonic=lambda: self.now - self.suspended))
        monkeypatch.setattr(LeaseWatch, "_start", lambda _: setattr(self, "threads", self.threads + 1))
        self.watch = LeaseWatch(self, None)

    def _query_lease(self, on_answer):
        self.queries += 1
        while self.hangs:
            self.now += deadline.current.get().check() + 1e-9
        on_answer(self.lease if self.ends is None else max(0.0, self.ends - (self.now - self.suspended)))

    def _held(self):
        return list(self.locks)

    def _expire(self, ids):
        if ids:
            self.locks, self.lost_at = [], self.now

    def lock(self):
        self.locks = [1]
        if self.watch.on_granted():
            self.watch.settle()

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end and (pause := self.watch._poll()) is not None:
            self.now += pause

    def isolate(self):
        self.ends = self.now - self.suspended + LEASE

    def suspend(self, seconds):
        self.now += seconds
        self.suspended += seconds


@pytest.fixture
def world(monkeypatch):
    world = World(monkeypatch)
    world.lock()
    return world


def test_library_knows_how_long_other_nodes_wait():
    assert _lease.TAKEOVER_DELAY == STOPPING


@pytest.mark.parametrize("lease", [1.3, 3.0, 3.07, 6.5])
def test_hung_daemon_costs_the_lock_just_after_the_lease(monkeypatch, lease):
    world = World(monkeypatch)
    world.lease = lease
    world.lock()
    world.hangs, end = True, world.now + lease
    world.run(10)
    assert end <= world.lost_at <= end + 0.25


def test_daemon_that_resumes_within_the_lease_keeps_the_lock(world):
    world.hangs = True
    world.run(LEASE - 0.3)
    world.hangs = False
    world.run(10)
    assert world.lost_at is None


def test_hung_daemon_without_a_lease_keeps_the_lock(world):
    world.lease = math.inf
    world.run(1)
    world.hangs = True
    world.suspend(60)
    world.run(60)
    assert world.lost_at is None


@pytest.mark.parametrize(("pause", "wait"), [(LEASE + 0.5, 0.2), (60, 1.0)])
@pytest.mark.parametrize("hangs", [False, True])
def test_paused_program_asks_before_it_trusts_or_loses_its_lock(world, hangs, pause, wait):
    world.hangs = hangs
    resumed = world.now = world.now + pause
    assert world.watch.is_in_doubt
    world.watch.settle()
    assert world.lost_at == (pytest.approx(resumed + wait) if hangs else None)


def test_timeout_of_the_caller_does_not_cost_the_lock(world):
    world.now += 60
    with deadline.Deadline(0):
        world.hangs = True
        began = world.now
        world.watch.settle()
    assert world.lost_at == pytest.approx(began + 1.0)


@pytest.mark.parametrize("seconds", [1.0, 2.5, 60.0])
def test_suspend_counts_although_the_daemon_does_not_see_it(world, seconds):
    world.isolate()
    end = world.now + max(LEASE, seconds)
    world.suspend(seconds)
    world.run(10)
    assert world.lost_at == pytest.approx(end, abs=0.05)


def test_suspend_stops_counting_once_the_lease_is_renewed(world):
    world.suspend(1.0)
    world.run(2 * LEASE)
    world.isolate()
    end = world.now + LEASE
    world.run(10)
    assert world.lost_at == pytest.approx(end, abs=0.05)


def test_lock_that_is_granted_without_a_lease_is_lost_at_once(monkeypatch):
    world = World(monkeypatch)
    world.lease = 0.0
    world.lock()
    assert world.lost_at == 100.0


def test_further_locks_need_no_query_and_an_idle_handle_no_thread(world):
    for _ in range(100):
        world.lock()
    assert (world.queries, world.threads) == (1, 1)
    world.locks, began = [], world.now
    world.run(60)
    assert world.now == pytest.approx(began + IDLE_POLLS * POLL_INTERVAL)
    world.suspend(3600)
    world.lock()
    assert (world.threads, world.lost_at) == (2, None)
