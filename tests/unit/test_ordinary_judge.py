"""The judge of the ordinary programs finds each planted fault, and accepts what a failure makes necessary."""

import pytest

from tests.ordinary import judge, report
from tests.ordinary.builds import SOURCES
from tests.ordinary.catalogue import EVENTS, JOBS, LED, MESSAGES, PROGRAMS, TOTAL
from tests.ordinary.facts import Fact, History, Outage
from tests.ordinary.judge import FAILS, HANGS, LOST, SPINS, TWICE, WRONG
from tests.ordinary.runner import NOT_AVAILABLE, RIGHT, Verdict
from tests.ordinary.runner import WRONG as IS_WRONG

OUTAGE = Outage(node=2, begin=20.0, end=30.0)
BEFORE = 10.0
DURING = 25.0
AFTER = 40.0


def started(*processes):
    return [Fact(0.0, process, kind) for process in processes for kind in ("start", "ready")]


def request(key, *, at=BEFORE):
    return [Fact(at, "shop@1", "offered", key), Fact(at, "shop@1", "accepted", key)]


def done(key, *, by="worker@2", at=BEFORE):
    return [Fact(at, by, "attempt", key), Fact(at, by, "done", key)]


def shown(state, *, by):
    return [*started(by), Fact(AFTER, by, "shown", detail=str(state))]


def kinds(facts, checks=(), scenario="dependency"):
    """Return the kinds of the faults, for a program whose shop has finished."""
    history = History(scenario, [OUTAGE] if scenario in ("restart", "cut") else [], stopped=AFTER)
    for fact in [*started("shop@1"), *facts, Fact(AFTER, "shop@1", "finished")]:
        history.add(fact)
    return [fault.kind for fault in judge.judge(history, checks)]


def test_job_must_be_done_or_become_a_dead_letter():
    dead = [*request("1"), Fact(AFTER, "operator@3", "dead", "1")]
    assert kinds(request("1") + done("1"), JOBS) == []
    assert kinds(request("1"), JOBS) == [LOST]
    assert kinds(dead, (*JOBS, judge.no_dead_letters("burst"))) == []
    assert kinds(dead, (*JOBS, judge.no_dead_letters("dependency"))) == [WRONG]


def test_request_that_was_not_accepted_may_be_lost():
    assert kinds([Fact(DURING, "shop@1", "offered", "1")], JOBS, "cut") == []


@pytest.mark.parametrize(
    ("scenario", "by", "at", "expected"),
    [
        ("dependency", "worker@2", DURING, [TWICE]),
        ("restart", "worker@2", DURING, []),
        ("restart", "worker@2", BEFORE, [TWICE]),
        ("restart", "worker@3", DURING, [TWICE]),
        ("restart", "worker@3", OUTAGE.begin, [TWICE]),
        ("cut", "worker@3", OUTAGE.begin, []),
        ("cut", "worker@3", DURING, [TWICE]),
    ],
)
def test_job_runs_again_only_after_an_outage(scenario, by, at, expected):
    facts = request("1") + done("1", by=by, at=at) + done("1", by="worker@3", at=AFTER)
    assert kinds(facts, JOBS, scenario) == expected


@pytest.mark.parametrize(("first", "expected"), [(DURING, []), (BEFORE, [TWICE])])
def test_worker_that_has_lost_its_job_may_finish_last(first, expected):
    facts = request("1") + done("1", by="worker@3", at=first) + done("1", by="worker@2", at=OUTAGE.end)
    assert kinds(facts, JOBS, "restart") == expected


def test_job_may_run_again_if_its_worker_failed_before_the_acknowledgement():
    error = Fact(BEFORE + 0.1, "worker@2", "error", "DatabaseError")
    assert kinds([*request("1"), *done("1"), error, *done("1", at=AFTER)], JOBS) == []


def test_reader_may_lose_one_message_with_each_error_of_an_outage():
    error = Fact(DURING, "reader@2", "error", "LibraryError")
    assert kinds([*request("1"), error], MESSAGES, "restart") == []
    assert kinds([*request("1"), *request("2"), error], MESSAGES, "restart") == [LOST]
    assert kinds([*request("1"), error], MESSAGES, "dependency") == [LOST]


@pytest.mark.parametrize("last", ["start", "begun", "offered"])
def test_process_that_does_not_finish_hangs(last):
    ready = [] if last == "start" else started("script@2")
    assert kinds([*ready, Fact(BEFORE, "script@2", last, "1")]) == [HANGS]


@pytest.mark.parametrize(
    ("kind", "limit"),
    [
        ("attempt", judge.ATTEMPTS_MAX),
        ("failed duty", judge.FAILED_DUTIES_MAX),
        ("warning", judge.WARNINGS_MAX),
    ],
)
def test_repetitions_spin(kind, limit):
    fact = Fact(BEFORE, "worker@2", kind, "1")
    assert kinds([fact] * limit) == []
    assert kinds([fact] * (limit + 1)) == [SPINS]


def test_cpu_time_without_work_spins():
    cpu = Fact(AFTER, "worker@2", "cpu", "5.0")
    assert kinds([cpu]) == [SPINS]
    assert kinds([cpu, *(fact for key in range(500) for fact in done(str(key)))]) == []


def test_only_a_clear_error_after_a_failure_may_end_a_process():
    error = Fact(BEFORE, "worker@2", "error", "JobLostError")
    failure = Fact(BEFORE, "worker@2", "exit", "1")
    assert kinds([error, failure]) == []
    assert kinds([error, failure], scenario="burst") == [FAILS]
    assert kinds([error, failure], scenario="reload") == [FAILS]
    assert kinds([error, failure], [judge.survives("worker")]) == [FAILS]
    assert kinds([error._replace(kind="crash", key="KeyError"), failure]) == [FAILS]
    assert kinds([failure._replace(key="-11")]) == [FAILS]
    assert kinds([failure._replace(key="0")]) == [FAILS]


@pytest.mark.parametrize(
    ("scenario", "is_short", "error", "expected"),
    [
        ("reload", True, "TimedOutError", []),
        ("reload", True, "LibraryError", [FAILS]),
        ("reload", False, "TimedOutError", [FAILS]),
        ("burst", True, "TimedOutError", [FAILS]),
    ],
)
def test_only_a_short_timeout_may_expire_among_the_programs_of_a_reload(scenario, is_short, error, expected):
    history = History(scenario, has_short_timeout=is_short)
    history.add(Fact(BEFORE, "camera@1", "error", error))
    assert [fault.kind for fault in judge.errors_are_clear(history)] == expected


@pytest.mark.parametrize(
    ("sent", "told", "expected"),
    [
        (DURING, "subscriber@2", []),
        (DURING, "shop@1", []),
        (DURING, "subscriber@3", [LOST]),
        (BEFORE, "subscriber@2", [LOST]),
        (AFTER, "subscriber@2", [LOST]),
    ],
)
def test_event_may_be_lost_only_in_an_outage_and_with_a_notice(sent, told, expected):
    facts = [*started("subscriber@2"), *request("1", at=sent), Fact(DURING, told, "warning")]
    assert kinds(facts, EVENTS, "cut") == expected


@pytest.mark.parametrize("is_told", [True, False])
def test_subscriber_may_lose_no_event_of_a_burst(is_told):
    facts = started("subscriber@2") + request("lost") + request("1") + done("1", by="subscriber@2")
    facts += [Fact(AFTER, "subscriber@2", "warning")] * is_told
    assert kinds(facts, EVENTS, "burst") == [LOST]


def test_event_must_not_arrive_twice():
    facts = started("subscriber@2") + request("1") + done("1", by="subscriber@2") * 2
    assert kinds(facts, EVENTS) == [TWICE]


def test_members_must_agree_on_the_order():
    first = done("1", by="member@1") + done("2", by="member@1") + done("3", by="member@1")
    assert kinds(first + done("1", by="member@2") + done("3", by="member@2"), [judge.same_order]) == []
    assert kinds(first + done("3", by="member@2") + done("1", by="member@2"), [judge.same_order]) == [WRONG]


@pytest.mark.parametrize(
    ("total", "expected"), [(0, [LOST]), (1, []), (2, []), (3, [TWICE]), ("null", [HANGS])]
)
def test_total_counts_each_accepted_request_and_perhaps_a_failed_one(total, expected):
    failed = Fact(DURING, "shop@1", "offered", "2")
    assert kinds([*request("1"), failed, *shown(total, by="auditor@3")], TOTAL) == expected


def test_final_state_must_be_complete():
    requests = request("1") + request("2")
    assert kinds(requests + shown([2, 1], by="cache@2"), [judge.shows_all_requests("cache")]) == []
    assert kinds(requests + shown([2], by="cache@2"), [judge.shows_all_requests("cache")]) == [LOST]
    assert kinds(shown([2, 1], by="tracker@2"), [judge.shows("tracker", [1, 2])]) == []
    assert kinds(shown([2], by="tracker@2"), [judge.shows("tracker", [1, 2])]) == [LOST]


@pytest.mark.parametrize(("life", "expected"), [(5.9, [WRONG]), (6.1, []), (12.0, [WRONG])])
def test_key_must_expire_on_time(life, expected):
    facts = request("1") + done("1", at=BEFORE + life)
    assert kinds(facts, [judge.not_before(6), judge.not_after(6)]) == expected


def test_pause_of_the_store_may_prolong_a_key():
    facts = request("1") + request("2", at=BEFORE + 6) + done("1", at=BEFORE + 12)
    assert kinds(facts, [judge.not_after(6)]) == []


@pytest.mark.parametrize(
    ("node", "at", "expected"),
    [(2, DURING, []), (2, BEFORE, [WRONG]), (1, DURING, [WRONG]), (1, AFTER + 3, [])],
)
def test_heartbeat_expires_only_when_its_server_is_away(node, at, expected):
    assert kinds([Fact(at, "monitor@3", "expired", str(node))], [judge.no_false_alarm], "cut") == expected


def test_leaders_must_not_overlap_and_one_must_remain():
    old = Fact(BEFORE, "candidate@2", "duty", "9")
    new = Fact(DURING, "candidate@3", "duty", "10")
    last = new._replace(time=AFTER + 1)
    assert kinds([old, new, last], LED) == []
    assert kinds([old, new], LED) == [HANGS]
    assert kinds([old, new, old._replace(time=DURING + 1), last], LED) == [TWICE]


def test_history_waits_for_the_end_of_a_line(tmp_path):
    path = tmp_path / "facts"
    history = History("burst")
    path.write_text("1.0\tworker@2\tdone\t1\t\n2.0\twor")
    history.read(path)
    path.write_text("1.0\tworker@2\tdone\t1\t\n2.0\tworker@2\tdone\t2\t\n")
    history.read(path)
    assert [fact.key for fact in history.of("done")] == ["1", "2"]


def test_regression_is_a_program_that_was_right():
    right = Verdict(RIGHT)
    wrong = Verdict(IS_WRONG, (judge.Fault(LOST, "one job"),))
    absent = Verdict(NOT_AVAILABLE)
    before = {"cut": {"kept": right, "broken": right, "removed": right, "old fault": wrong, "new": absent}}
    now = {"cut": {"kept": right, "broken": wrong, "removed": absent, "old fault": wrong, "new": wrong}}
    assert report.regressions(before, now) == [("cut", "broken"), ("cut", "removed")]
    assert "broken, cut: loses: one job" in report.table(now)


def test_catalogue_lists_every_program():
    assert {path.stem for path in SOURCES.iterdir() if path.suffix in (".py", ".c")} == {*PROGRAMS, "world"}
