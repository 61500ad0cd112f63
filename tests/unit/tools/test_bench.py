"""The benchmark's calculations, reports, charts, profiler output and command line."""

from __future__ import annotations

import json
import re
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec_tools.bench import wire
from aisexec_tools.bench.build import SOURCES, c_client
from aisexec_tools.bench.command import parse
from aisexec_tools.bench.executives import kind_of
from aisexec_tools.bench.figures import (
    BenchError,
    MemberReport,
    Result,
    Spread,
    parse_result,
    ratio,
)
from aisexec_tools.bench.profiling import by_function, by_package, parse_folded, summary
from aisexec_tools.bench.wire import Mode, Report, Senders
from tests.bench import hot_standby, library_rows, plan, report, systems
from tests.bench.charts import picture
from tests.bench.plan import BEFORE, OURS, STOCK, Goal, Part, points
from tests.bench.ring import figures_of
from tests.bench.rounds import Bench, Measured, Record
from tests.bench.rows import knet_rows, rows, sealed_rows
from tests.bench.svg import Chart, Line, decades, document, panel, short, steps

pytestmark = pytest.mark.tier("test")

SECOND = 1_000_000_000
GOOD = Report(messages=1500, window_messages=1000, window_time=2 * SECOND, digest=7, cpu=SECOND // 2)


def result(*reports: Report, mode: Mode = Mode.FLOOD) -> Result:
    members = tuple(MemberReport(node, 100 + node, seen) for node, seen in enumerate(reports, start=1))
    return Result(mode, Senders.ONE, 8000, members)


class TestFigures:
    def test_rate_is_that_of_the_slowest_member(self) -> None:
        found = result(GOOD, GOOD._replace(window_time=4 * SECOND))
        assert found.rate == 250
        assert found.megabytes == 2.0
        assert found.client_cpu == 1.0
        assert found.problems() == []

    @pytest.mark.parametrize(
        ("damage", "expected"),
        [
            ({"lost": 2}, "node 2: 2 messages lost"),
            ({"duplicated": 1}, "node 2: 1 messages duplicated"),
            ({"corrupt": 1}, "node 2: 1 messages corrupt"),
            ({"digest": 8}, "same order"),
            ({"messages": 1499}, "same order"),
            ({"window_messages": 0}, "fewer than two"),
        ],
    )
    def test_delivery_errors_are_reported(self, damage: dict[str, int], expected: str) -> None:
        (problem,) = result(GOOD, GOOD._replace(**damage)).problems()
        assert expected in problem

    def test_same_clock_lists_only_members_with_the_same_boot_id(self) -> None:
        found = result(GOOD._replace(boot=1), GOOD._replace(boot=1), GOOD._replace(boot=2))
        assert found.same_clock(2) == [1]

    def test_latencies_are_microseconds(self) -> None:
        found = result(*(Report(p50=node * 3000, boot=1) for node in (1, 2, 3)), mode=Mode.PING)
        figures = figures_of(found)
        assert figures["self_p50"] == 6
        assert (figures["node1_p50"], figures["node3_p50"], figures["remote_p50"]) == (3, 9, 9)

    def test_client_result_is_parsed(self) -> None:
        event = {
            "event": "result",
            "mode": "flood",
            "senders": "all",
            "size": 64,
            "members": [{"node": 1, "pid": 5, **GOOD._asdict()}],
        }
        found = parse_result(json.loads(json.dumps(event)))
        assert (found.mode, found.senders, found.size) == (Mode.FLOOD, Senders.ALL, 64)
        assert found.member(1).seen == GOOD

    @pytest.mark.parametrize("event", [{}, {"mode": "x", "senders": "one", "size": 1, "members": []}])
    def test_malformed_result_is_refused(self, event: dict[str, object]) -> None:
        with pytest.raises(BenchError, match="not understood"):
            parse_result(event)

    def test_ratio_of_medians(self) -> None:
        assert ratio(Spread((1, 9, 4)), Spread((2, 2, 100))) == 2
        assert ratio(Spread((1.0,)), Spread((0.0,))) is None


class TestWire:
    def test_reports_have_the_same_fields_in_c(self) -> None:
        text = (SOURCES / "wire.h").read_text()
        block = text[text.index("#define REPORT_FIELDS") : text.index("struct report {")]
        assert tuple(re.findall(r"FIELD\((\w+)\)", block)) == Report._fields

    def test_size_limit_matches_the_c_header(self) -> None:
        assert f"BENCH_SIZE_MAX {wire.SIZE_MAX}u" in (SOURCES / "wire.h").read_text()


AMF_PARTS = (Part.SERVICES, Part.UNITS, Part.DEPLOYMENT, Part.SESSIONS, Part.ADDRESSES, Part.PATRONI)
OWN_RUNS = (Part.COPIES, Part.LINES, Part.TRIPS, Part.BYSTANDERS)
NO_RUNS = (*plan.PYTHON_PARTS, *AMF_PARTS, *OWN_RUNS, Part.FAILOVER, Part.IDLE, Part.MEMORY)


@pytest.fixture(autouse=True, scope="module")
def no_others() -> Iterator[None]:
    """Skip the comparisons with other systems, which would start real clusters."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(systems, "missing", lambda kind: "a real cluster")
        patch.setattr("tests.bench.services.KINDS", {})
        patch.setattr("tests.bench.copies.RUNS", [])
        patch.setattr("tests.bench.rounds.LOADS", {})
        patch.setattr("tests.bench.lines.LINES", {})
        patch.setattr("tests.bench.trips.calls.CALLS", ())
        patch.setattr("tests.bench.rounds.MOVES", {})
        patch.setattr("tests.bench.rounds.Bench._deployment", lambda bench: None)
        patch.setattr("tests.bench.rounds.Bench._sessions", lambda bench: None)
        yield


class FakeRing:
    """A Ring that returns fixed figures, with twice the rate for aisexec."""

    def __init__(self, kind: str, nodes: int, directory: Path, **more: object) -> None:
        if more["limited"]:
            raise AssertionError("does not form")
        self.kind, self.nodes = kind, nodes

    def __enter__(self) -> FakeRing:
        return self

    def __exit__(self, *error: object) -> None:
        return None

    def measure(
        self, point: plan.Point, seconds: float, warmup: float, interval: float
    ) -> tuple[dict[str, float], list[str]]:
        factor = 2.0 if self.kind == OURS else 1.0
        shares = {"executives_share": 0.5, "clients_share": 0.2, "machine_share": 0.9}
        if point.mode == Mode.FLOOD:
            rate = factor * 1000
            return {"rate": rate, "megabytes": rate * point.size / 1e6, "cpu": 10 / factor, **shares}, []
        names = ("p50", "p99", "p999")
        latency = {f"{where}_{name}": 100.0 for where in ("self", "remote") for name in names}
        return {**latency, "interval": interval, **shares}, ["node 1: 1 messages lost"]

    def resident(self) -> float:
        return 30.0

    def lose(self, percent: int) -> None: ...

    def idle(self, seconds: float) -> float:
        return 0.4

    def failover(self) -> float:
        return 2.0


@pytest.fixture(scope="module")
def measured() -> Measured:
    effort = plan.Effort(rounds=2, curve=(2, 4), curve_rounds=1)
    return Bench(effort, FakeRing).run()  # type: ignore[arg-type]


class TestRounds:
    def test_rings_take_turns(self, measured: Measured) -> None:
        turns = [r.ring for r in measured.records if r.part == Part.MEMORY]
        assert turns == [STOCK, OURS, STOCK, OURS]

    def test_half_load_is_half_of_stock_for_both(self, measured: Measured) -> None:
        half = {r.figures["interval"] for r in measured.records if "half load" in r.point}
        assert half == {1 / 500}

    def test_failures_are_recorded_as_problems(self, measured: Measured) -> None:
        assert any("does not form" in problem for problem in measured.problems)
        assert any("1 messages lost" in problem for problem in measured.problems)

    def test_rows_have_ratios_and_verdicts(self, measured: Measured) -> None:
        found = {row.name: row for row in rows(measured)}
        assert found["throughput, one sending, 64 bytes"].ratio == 2
        assert found["throughput, one sending, 64 bytes"].verdict == "no"
        assert found["throughput, one sending, 64 bytes, beside 2 busy programs"].verdict == "yes"
        assert found["CPU of executives, all sending, 64 bytes"].verdict == "no"
        assert found["resident memory (goal: MB)"].verdict == "yes"
        assert found["processor of an idle node, token 3000 ms (goal: %)"].verdict == "no"
        assert found["kept from 2 to 4 nodes: throughput, all sending, 64 bytes"].ratio == 1

    def test_encrypted_knet_is_on_both_sides(self, measured: Measured) -> None:
        found = {row.name: row for row in knet_rows(measured)}
        assert found["throughput, one sending, 64 bytes"].ratio == 2
        assert found["throughput, one sending, 64 bytes"].verdict == "no"
        assert found["latency, one at a time, 64 bytes, slowest other, median"].verdict == "no"

    def test_another_checkout_is_compared(self) -> None:
        effort = plan.Effort(rounds=1, parts=frozenset({Part.ONE, Part.SECAUTH}), beside=Path("there"))
        measured = Bench(effort, FakeRing).run()  # type: ignore[arg-type]
        assert list(dict.fromkeys(r.ring for r in measured.records if r.part == Part.ONE)) == [
            STOCK,
            BEFORE,
            OURS,
        ]
        assert {row.change for row in rows(measured)} == {2, 0.5}
        found = {row.name: row for row in sealed_rows(measured)}
        assert found["throughput, one sending, 64 bytes"].ratio == 0.5
        assert found["before: throughput, one sending, 64 bytes"].ratio == 1
        assert "aisexec/before" in report.markdown(measured, {})

    def test_named_selects_a_single_run(self) -> None:
        effort = plan.Effort(rounds=1, named=("half load, 64",))
        measured = Bench(effort, FakeRing).run()  # type: ignore[arg-type]
        assert [(r.ring, r.point.split(",")[0]) for r in measured.records] == [
            (STOCK, "throughput"),
            (STOCK, "latency"),
            (OURS, "latency"),
        ]

    @pytest.mark.parametrize("part", [part for part in Part if part not in NO_RUNS])
    def test_points_of_a_part_have_different_names(self, part: Part) -> None:
        names = [point.name for point in points(part)]
        assert len(set(names)) == len(names) > 0

    def test_goals_compare_the_rounded_ratio(self) -> None:
        assert Goal(2.0).reached(1.996)
        assert not Goal(2.0).reached(1.99)
        assert Goal(1.2, at_least=False).reached(1.2)
        assert not Goal(1.2, at_least=False).reached(1.21)


class TestReport:
    def test_markdown_json_and_svg_are_written(self, measured: Measured, tmp_path: Path) -> None:
        text = report.write(tmp_path, measured, plan.QUICK, {"machine": "a test"})
        assert (tmp_path / "bench.md").read_text() == text
        columns = {line.count("|") for line in text.splitlines() if line.startswith("| throughput, all")}
        assert columns == {8, 4}
        assert "50% / 20% / 20% / 10%" in text
        stored = json.loads((tmp_path / "bench.json").read_text())
        assert {row["name"] for row in stored["table"]} == {row.name for row in rows(measured)}
        assert Record(**stored["records"][0]) == measured.records[0]
        ElementTree.parse(tmp_path / "bench.svg")

    def test_library_and_fixed_cost_rows_compare_the_right_figures(self) -> None:
        put = "gRPC put, 16 calls in flight"
        calls = {"aset": 80.0, "aput": 100.0, "threads": 9.0, "get": 20.0, "aget": 30.0}
        runs = [
            (OURS, Part.LIBRARY, "asyncio calls", calls),
            (plan.PREVIOUS, Part.STORE, put, {"rate": 100.0, "all_cpu": 400.0}),
            *((OURS, Part.STORE, put, {"rate": rate, "all_cpu": 100.0}) for rate in (60.0, 100.0, 110.0)),
        ]
        measured = Measured([Record(1, kind, 3, part, name, 0, found) for kind, part, name, found in runs])
        tables = library_rows.asyncio_rows, library_rows.fixed_cost_rows, library_rows.slowest_cluster_rows
        found = [(row.ratio, row.verdict) for table in tables for row in table(measured)]
        assert found == [(0.8, "yes"), (9, "no"), (1.5, "yes"), (0.25, "yes"), (0.6, "no")]

    def test_session_rows_compare_the_right_figures(self) -> None:
        event, writes = next(iter(hot_standby.EVENTS)), next(iter(hot_standby.WRITES))
        runs = [
            (OURS, event, {"100": 0.1, "100000": 0.2}),
            (plan.PREVIOUS, writes, {"rate": 100.0}),
            (OURS, writes, {"rate": 90.0, hot_standby.FOLLOWED: 80.0}),
        ]
        records = [Record(1, kind, 3, Part.SESSIONS, name, 0, figures) for kind, name, figures in runs]
        text = report.markdown(Measured(records), {})
        assert f"| {event} | s | 0.1 | 0.2 | 2.00 | ≤ 1.5 | no |" in text
        assert f"| {writes} | per second | 100 | 90 | 0.90 | ≥ 0.95 | no |" in text
        assert f"| {writes}, two followers | per second | 100 | 80 | 0.80 | ≥ 0.75 | yes |" in text

    def test_empty_charts_say_not_measured(self) -> None:
        assert picture(Measured()).count("not measured") == 4


class TestSvg:
    def test_points_lie_inside_the_chart(self) -> None:
        line = Line("a <line>", [(64, 2.0), (1000, 80.0)], [(1.5, 3.0), (70.0, 95.0)])
        root = ElementTree.fromstring(document("t", [Chart("c", "x", "y", [line])]))
        circles = [element for element in root.iter() if element.tag.endswith("circle")]
        (left, low), (right, high) = ((float(c.get("cx", 0)), float(c.get("cy", 0))) for c in circles)
        assert 0 < left < right < 460
        assert 320 > low > high > 0
        assert any(element.text == "a <line>" for element in root.iter())

    def test_zero_on_a_logarithmic_axis_is_not_drawn(self) -> None:
        assert "not measured" in panel(Chart("c", "x", "y", [Line("a", [(1, 0.0)])]))

    @given(st.floats(1e-3, 1e9), st.floats(1, 1e6))
    def test_ticks_enclose_the_values(self, least: float, span: float) -> None:
        most = least * span
        log, linear = decades(least, most), steps(most)
        assert log[0] <= least * 1.001
        assert most <= log[-1] * 1.001
        assert len(log) <= 24
        assert linear[0] == 0
        assert most <= linear[-1] * 1.001
        assert len(linear) <= 7

    def test_short_numbers(self) -> None:
        shown = [short(number) for number in (0.5, 64, 1600, 40_000, 1e6)]
        assert shown == ["0.5", "64", "1.6k", "40k", "1M"]


FOLDED = """\
gevent.hub:Hub.run;aisexec.loop.driver:Driver._turn;aisexec.totem.ring:Ring.receive 6
gevent.hub:Hub.run;aisexec.loop.driver:Driver._turn;socket:socket.recvmsg 3
gevent.hub:Hub.run 1
"""


class TestProfile:
    def test_library_calls_are_charged_to_the_calling_package(self) -> None:
        assert by_package(parse_folded(FOLDED)) == {"aisexec.totem": 6, "aisexec.loop": 3, "gevent.hub": 1}

    def test_functions_have_self_and_total_counts(self) -> None:
        own, total = by_function(parse_folded(FOLDED))
        assert own["aisexec.loop.driver:Driver._turn"] == 0
        assert total["aisexec.loop.driver:Driver._turn"] == 9
        assert total["gevent.hub:Hub.run"] == 10

    def test_summary_shows_percentages(self) -> None:
        lines = [line.split() for line in summary(parse_folded(FOLDED))]
        assert ["60.0%", "60.0%", "aisexec.totem.ring:Ring.receive"] in lines
        assert "No samples" in summary(parse_folded(""))[0]

    @pytest.mark.parametrize("text", ["a;b", "a;b x", " 3"])
    def test_malformed_stack_line_is_refused(self, text: str) -> None:
        with pytest.raises(BenchError, match=":1 "):
            parse_folded(text)


@pytest.mark.parametrize(
    ("command", "kind"),
    [
        ("corosync -f", "corosync"),
        ("/usr/sbin/corosync", "corosync"),
        ("/opt/aisexec/bin/python3 /opt/aisexec/bin/aisexec -f", "aisexec"),
        ("python -m aisexec.main -f", "aisexec"),
        ("/usr/bin/python3 /usr/bin/aisexec-bench cpg", ""),
        ("vi corosync.conf aisexec", ""),
        ("", ""),
    ],
)
def test_daemons_are_recognised_by_their_command_line(command: str, kind: str) -> None:
    assert kind_of(command.split(" "), "/usr/sbin/corosync") == kind


def test_aisexec_is_recognised_under_the_process_name_corosync() -> None:
    assert kind_of(["corosync", "-m", "aisexec.main"], "/usr/bin/python3.11") == "aisexec"


def test_command_line_has_defaults_and_rejects_invalid_combinations() -> None:
    assert parse(["cpg", "--profile"]).profile == "auto"
    assert parse(["--profile", "12"]).profile == "12"
    assert parse(["ckpt", "--size", "8"]).size == [8]
    assert 8000 in parse(["cpg"]).size
    for wrong in ("cpg --size 8", "--profile cpg", "quorum", "", "ckpt --listen", "evt --size 65537"):
        with pytest.raises(SystemExit):
            parse(wrong.split())


def test_python_client_option_is_accepted_with_a_notice(capsys: pytest.CaptureFixture[str]) -> None:
    assert parse(["cpg", "--client", "python"]).service == "cpg"
    [notice] = capsys.readouterr().err.splitlines()
    assert notice.endswith("using the C client")


def test_missing_compiler_error_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(BenchError, match="apt-get install gcc libc6-dev libcpg-dev"):
        c_client(tmp_path)
