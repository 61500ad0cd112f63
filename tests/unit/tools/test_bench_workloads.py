"""The benchmark's runs with Python clients: their selection, the summary, and the length of a pause."""

from __future__ import annotations

import contextlib
import itertools
import json
from types import SimpleNamespace

import pytest

from aisexec_tools.bench.figures import BenchError
from libais.errors import TryAgainError
from tests.bench import check_perf, everyday, pause, report, systems, workloads
from tests.bench.__main__ import parse
from tests.bench.library_rows import everyday_rows
from tests.bench.plan import (
    BEFORE,
    CHECKS,
    ETCD,
    NATS,
    OURS,
    PREVIOUS,
    PYTHON_PARTS,
    REDIS,
    SUMMARY,
    Effort,
    Part,
)
from tests.bench.rounds import Bench, Measured, Record
from tests.bench.rows import change_rows
from tests.bench.trips.tables import tables

pytestmark = pytest.mark.tier("test")


@pytest.fixture
def started(monkeypatch):
    """Replace the clusters, and return the list of those that start. aisexec's rates are 100, 900 and 200."""
    kinds = []
    rates = itertools.cycle((100.0, 900.0, 200.0))

    def start(kind, directory, defaults, checkout, single, encrypted):
        kinds.append(kind)
        return contextlib.nullcontext(kind)

    def measure(kind, seconds):
        if kind != OURS:
            return {"rate": 100.0, "median": 2.0, "store": 2.0, "daemons_cpu": 1.0}
        counts = {"rotations": 8.0, "datagrams": 25.0, "daemons_wakeups": 30.0, "clients_wakeups": 1.0}
        pauses = {"store": 1.0, "queue": 2.0, "group": 3.0}
        return {"rate": next(rates), "median": 1.0, "daemons_cpu": 700.0, **counts, **pauses}

    monkeypatch.setattr(systems, "missing", lambda kind: "")
    monkeypatch.setattr(systems, "start", start)
    monkeypatch.setattr("tests.bench.rounds.LOADS", {})
    monkeypatch.setattr("tests.bench.trips.calls.CALLS", ())
    monkeypatch.setattr("tests.harness.released.optimised", lambda: None)
    replaced = [one._replace(measure=measure) for one in workloads.WORKLOADS]
    monkeypatch.setattr(workloads, "WORKLOADS", replaced)
    return kinds


def run(*words):
    effort, _ = parse(["--rounds", "1", *words])
    return Bench(effort, make_ring=None).run(), effort


def test_the_summary_selects_exactly_the_runs_of_its_targets():
    effort, _ = parse(["--summary"])
    ours = (workloads.selected(effort, part).get(OURS, ()) for part in PYTHON_PARTS)
    runs = {(one.part, one.name) for one in itertools.chain(*ours)}
    runs |= {(part, point.name) for part in effort.parts for point in effort.points(part)}
    assert runs == {(target.part, target.run) for target in SUMMARY}


@pytest.mark.parametrize(
    ("words", "kinds", "records"),
    [
        (["--named", "store, 1 client"], [ETCD, OURS], 2),
        (["--named", "a lock each, 16", "a queue, 1 sender"], [REDIS, OURS], 4),
        (["--named", "gateway", "--alone"], [OURS], 2),
        (["--named", "gRPC"], [ETCD, PREVIOUS, OURS], 30),
        (["--only", "others"], [REDIS, NATS, OURS, ETCD, PREVIOUS], 26),
    ],
)
def test_only_the_clusters_of_the_selected_runs_start(started, words, kinds, records):
    measured, _ = run(*words)
    assert (started, len(measured.records), measured.problems) == (kinds, records, [])


def test_another_checkout_runs_the_workloads_too(started, tmp_path):
    measured = Bench(Effort(rounds=1, named=("store, 16",), beside=tmp_path), make_ring=None).run()
    assert started == [ETCD, BEFORE, OURS]
    assert "aisexec/before" in report.markdown(measured, {}, brief=True)


def test_reused_clusters_start_once_and_each_run_is_compared_with_the_other_checkout(started, tmp_path):
    effort = Effort(rounds=3, named=("store, 16", "a queue, 16"), alone=True, beside=tmp_path, reuse=True)
    measured = Bench(effort, make_ring=None).run()
    assert started == [BEFORE, OURS]
    rows = [(row.name, row.ratio, row.verdict) for row in change_rows(measured)]
    assert rows == [("store: store, 16 clients", 2.0, "yes"), ("others: a queue, 16 senders", 2.0, "yes")]


def test_the_table_of_trips_judges_each_goal():
    figures = {
        OURS: {"rate": 1290.0, "cpu": 1234.0, "rotations": 2.24, "messages": 2.0},
        PREVIOUS: {"rate": 1500.0, "cpu": 2220.0, "rotations": 4.3, "messages": 2.3},
        REDIS: {"rate": 2010.0, "cpu": 770.0},
    }
    name = "lock on a new name"
    measured = Measured([Record(1, kind, 3, Part.TRIPS, name, 0, one) for kind, one in figures.items()])
    assert [line for line in tables(measured) if name in line] == [
        f"| {name} | Redis | 1,290 / 1,500 / 2,010 | 1,230 / 2,220 / 770 | 2.2 / 4.3 | 2.0 / 2.3"
        " | ≤ 2 messages; rate ≥ 1 of Redis | 2.0, reached; 0.64, **missed** |"
    ]


def test_the_whole_check_runs_by_default_but_not_in_a_quick_run():
    def names(*words):
        return [one.name for one in workloads.selected(parse(words)[0], Part.CHECK).get(ETCD, ())]

    assert names() == names("--quick", "--only", "check") == list(CHECKS.values())
    assert names("--named", "load l") == [CHECKS["l"]]
    assert names("--quick") == names("--summary") == []


def test_each_everyday_load_is_compared_with_one_that_is_measured():
    assert len({load.name for load in everyday.LOADS}) == len(everyday.LOADS)
    assert {everyday.comparison(load).load for load in everyday.LOADS} <= {*everyday.LOADS}


def test_an_everyday_row_has_the_base_that_its_goal_names():
    times = {(OURS, "put"): 100.0, (OURS, "put_ttl"): 140.0, (PREVIOUS, "put"): 95.0}
    measured = Measured()
    for (kind, operation), cpu in times.items():
        name = everyday.Load(operation, everyday.THREADS, 1, 100).name
        measured.records.append(Record(1, kind, 3, Part.EVERYDAY, name, 0, {"cpu": cpu}))
    rows = [(row.base.median, row.ours.median, row.verdict) for row in everyday_rows(measured)]
    assert rows == [(95.0, 100.0, "yes"), (100.0, 140.0, "no")]


@pytest.mark.parametrize(("version", "is_accepted"), [("3.4.23", False), ("3.5.16", True), ("3.10.0", True)])
def test_the_peer_is_etcd_3_5_or_later(version, is_accepted, tmp_path, monkeypatch):
    program = tmp_path / "etcd"
    program.write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("AISEXEC_ETCD", str(program))
    assert (systems.missing(ETCD) == "") == is_accepted


PASSED = "PASS: Throughput is 957 writes/s\nPASS: Slowest request took 0.25s\nPASS: Stddev is 0.01s\nPASS\n"
FAILED = (
    "FAIL: too many errors\nFAIL: ERROR(timed out) -> 3\nFAIL: ERROR(no space (1)) -> 4\n"
    "FAIL: Throughput too low: 606 writes/s\nSlowest request took too long: 1.5s\n"
    "Stddev too high: 0.2s\nFAIL\n"
)


def test_the_report_begins_with_the_verdict_of_most_rounds():
    outputs = {ETCD: (PASSED, FAILED, PASSED), OURS: (FAILED, FAILED, PASSED)}
    records = [
        Record(number, kind, 3, Part.CHECK, "m", 0, check_perf.results(output))
        for kind in outputs
        for number, output in enumerate(outputs[kind])
    ]
    rows = [line for line in report.markdown(Measured(records), {}).splitlines() if line.startswith("|")]
    assert rows[2:4] == [
        "| m | etcd | PASS (2 of 3 passed) | 957 (606-957) | 0.25 (0.25-1.5) | 0.01 (0.01-0.2) | 0 (0-7) |",
        "| m | aisexec | FAIL (1 of 3 passed) | 606 (606-957) | 1.5 (0.25-1.5) | 0.2 (0.01-0.2) | 7 (0-7) |",
    ]


def test_a_check_without_a_verdict_is_an_error():
    with pytest.raises(BenchError, match="deadline exceeded"):
        check_perf.results("Error: context deadline exceeded\n")


def test_a_name_that_selects_nothing_is_a_problem(started):
    assert "no run is selected" in run("--named", "stroe")[0].problems[0]


def test_the_summary_has_the_ratio_of_the_medians_and_the_counts(started, tmp_path):
    text = report.write(tmp_path, *run("--summary", "--rounds", "3", "--named", "store, 16"), {})
    _heading, _rule, row = (line for line in text.splitlines() if line.startswith("|"))
    assert row == (
        "| store, 16 clients | per second | etcd | 100 (100-100) | 200 (100-900) | 2.00 | ≥ 3 | no"
        " | 8 | 25 | 30 / - / 1 | 700 / - / - |"
    )


def test_each_pause_is_compared_with_that_of_etcd(started, tmp_path):
    report.write(tmp_path, *run("--only", "pause"), {})
    rows = json.loads((tmp_path / "bench.json").read_text())["summary"]
    assert [(row["ratio"], row["reached"]) for row in rows] == [(0.5, "yes"), (1.0, "yes"), (1.5, "no")]


@pytest.mark.parametrize("outage", [3.0, 20.0])
@pytest.mark.parametrize("blocks", [False, True])
def test_the_gap_covers_failed_attempts_and_may_outlast_the_run(monkeypatch, outage, blocks):
    now = 0.0

    def sleep(seconds):
        nonlocal now
        now += seconds

    def act(data):
        if 2 <= now < 2 + outage:
            if not blocks:
                raise TryAgainError("no ring")
            sleep(2 + outage - now)

    monkeypatch.setattr(pause, "time", SimpleNamespace(monotonic=lambda: now, sleep=sleep))
    assert pause.longest_gap(act, 12.0) == pytest.approx(outage, abs=3 * pause.INTERVAL)
