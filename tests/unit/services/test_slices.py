"""Long work runs in slices with one budget, and its owners take turns."""

import pytest

from aisexec.services.base.slices import BACKGROUND_JOBS_MAX, FREED_PER_PIECE, Pace
from tests.unit.services.support import StageContext


@pytest.fixture
def context():
    context = StageContext()
    context.slices.pace = Pace(budget=8, pause=1.0)
    return context


def appending(done, name, count):
    for _ in range(count):
        done.append(name)
        yield 1


@pytest.mark.parametrize("owners", [1, 100])
def test_all_owners_share_the_budget_of_a_slice(context, owners):
    done = []
    for owner in range(owners):
        context.slices.start(owner, appending(done, owner, 1000))
    assert not done
    context.pass_time(1.0)
    assert len(done) == 8


def test_backlog_delays_another_owner_by_one_turn(context):
    done = []
    context.slices.start("busy", appending(done, "busy", 1000))
    context.slices.start("other", appending(done, "other", 1))
    context.pass_time(1.0)
    assert done[:3] == ["busy", "busy", "other"]


def test_jobs_of_one_owner_run_in_order(context):
    done = []
    for name in "abc":
        context.slices.run("owner", appending(done, name, 10))
    context.pass_time(10.0)
    assert "".join(done) == "a" * 10 + "b" * 10 + "c" * 10
    assert context.slices.is_idle


def test_short_work_runs_at_once_until_the_input_has_used_its_budget(context):
    done = []
    jobs = [context.slices.run(owner, appending(done, owner, 1)) for owner in range(100)]
    assert [job.pending for job in jobs] == [False] * 4 + [True] * 96
    context.now += 0.1
    assert not context.slices.run("later", appending(done, "later", 1)).pending


def test_cancelled_job_does_nothing_more(context):
    done = []
    job = context.slices.run("owner", appending(done, "first", 100))
    context.slices.run("owner", appending(done, "second", 1))
    job.cancel()
    context.pass_time(10.0)
    assert done == ["first"] * 8 + ["second"]


def test_work_can_start_more_work_of_its_owner(context):
    done = []

    def first():
        context.slices.run("owner", appending(done, "second", 1))
        done.append("first")
        yield 1

    context.slices.run("owner", first())
    context.pass_time(10.0)
    assert done == ["first", "second"]


def test_background_work_pauses_longer_unless_a_client_waits_or_it_piles_up(context):
    done = []
    context.slices.pace = Pace(budget=8, pause=1.0, background_pause=10.0)
    context.slices.start_in_background(appending(done, "background", 1000))
    context.pass_time(5.0)
    assert not done
    context.slices.start("client", appending(done, "client", 1))
    context.pass_time(1.0)
    assert "client" in done
    done.clear()
    for _ in range(BACKGROUND_JOBS_MAX):
        context.slices.start_in_background(appending(done, "background", 1))
    context.pass_time(2.0)
    assert len(done) == 16


@pytest.mark.parametrize("kind", [list, set, dict.fromkeys])
def test_long_container_is_freed_in_pieces(context, kind):
    garbage = kind(range(3 * FREED_PER_PIECE))
    context.slices.free(garbage)
    for pieces_left in 2, 1, 0:
        context.pass_time(context.slices.pace.background_pause)
        assert len(garbage) == pieces_left * FREED_PER_PIECE
