"""The metrics, alerts, history, report and HTTP server of aisexec-exporter."""

from __future__ import annotations

import http.client
import json
import re
import shutil
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from aisexec.services.corosync.cmap.stats_map import SERVICE_IDS
from aisexec.services.registry import SERVICES
from aisexec_ipc.status.health import Notice, NoticeKind
from aisexec_tools.common.health import ClusterHealth, Health, NodeHealth, NodeState, ServiceHealth
from aisexec_tools.monitoring.exporter import command as exporter
from aisexec_tools.monitoring.exporter import document, page_data
from aisexec_tools.monitoring.exporter.active import Active
from aisexec_tools.monitoring.exporter.history import History
from aisexec_tools.monitoring.exporter.metrics import FACTS, OTHERS, PROGRAMS_MAX, of_reading
from aisexec_tools.monitoring.exporter.report import moment
from aisexec_tools.monitoring.exporter.server import Answer, Server
from aisexec_tools.monitoring.exporter.statistics import STATISTICS
from aisexec_tools.monitoring.exporter.watcher import STALE_AFTER, Watcher
from aisexec_tools.monitoring.top import state
from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.state import COUNTERS, Client, Node, Reading
from aisexec_tools.monitoring.top.timeline import Event, Timeline
from libais.quorum import RingId

pytestmark = pytest.mark.tier("test")

ONE = Node(1, "one", "joined", ("10.0.0.1",), 1, 1, local=True)
TWO = Node(2, "two", "left", ("10.0.0.2",), 3, 1)
UGLY = '<b onclick="x">\\\n"quoted" \udcff'
"""A hostile name. Its last character is how cmap represents a byte that is not UTF-8."""
HEALTH = ClusterHealth(
    "lab",
    "one",
    True,
    (NodeHealth("one", 1, NodeState.ONLINE), NodeHealth("two", 2, NodeState.LOST)),
    (
        ServiceHealth("web", Health.HEALTHY, active=("one",), standby=("three",)),
        ServiceHealth("old", Health.STOPPED),
        ServiceHealth("mail", Health.DEGRADED, lag={"three": {"received": 0, "applied": 7}}),
        ServiceHealth("vm", Health.UNKNOWN),
        ServiceHealth("db", Health.FAILED, UGLY, "Promote it.", may_lose_data=True),
    ),
)


def reading(*nodes: Node, clients: tuple[Client, ...] = ()) -> Reading:
    return Reading(
        1.0, 1e6, nodes, quorate=True, ring_id=RingId(1, 7), cluster="lab", clients=clients, health=HEALTH
    )


class Collector:
    def __init__(self, reading: Reading | None, figures: Mapping[str, float]) -> None:
        self.collect = lambda: of_reading(reading, figures)


def scraped(reading: Reading | None, figures: Mapping[str, float] | None = None) -> str:
    registry = CollectorRegistry()
    registry.register(Collector(reading, figures or {}))
    return generate_latest(registry).decode()


def samples(text: str) -> dict[tuple[str, tuple[str, ...]], float]:
    return {
        (sample.name.removeprefix("aisexec_"), tuple(value for _, value in sorted(sample.labels.items()))): (
            sample.value
        )
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def test_membership_and_figures_have_units_and_labels() -> None:
    figures = {
        "stats.srp.mcast_retx": 4,
        "stats.srp.time_since_token_last_received": 250,
        "stats.srp.operational_token_lost": 2,
        "stats.knet.node2.link1.latency_ave": 378,
        "stats.knet.node1.link0.latency_ave": 0,
        "stats.srp.token_hold_us_longest.slow_handler": 1500,
        "stats.new.key": 1,
    }
    found = samples(scraped(reading(ONE, TWO), figures))
    assert found["up", ()] == found["quorate", ()] == found["ring_members", ()] == 1
    assert (found["node_joined", ("one", "1")], found["node_joined", ("two", "2")]) == (1, 0)
    assert found["node_joins_total", ("two", "2")] == 3
    assert found["totem_retransmitted_frames_total", ()] == 4
    assert found["totem_token_age_seconds", ()] == 0.25
    assert found["totem_token_losses_total", ("operational",)] == 2
    assert found["totem_token_hold_longest_seconds", ("slow_handler",)] == 0.0015
    # A node has no link to itself.
    assert {key: value for key, value in found.items() if key[0].startswith("link_")} == {
        ("link_latency_seconds", ("1", "two", "2")): 0.000378
    }


def test_health_metrics_repeat_the_model() -> None:
    found = samples(scraped(reading(ONE, TWO)))

    def current(metric: str) -> set[tuple[str, ...]]:
        return {labels for (name, labels), value in found.items() if name == metric and value == 1}

    assert current("cluster_health") == {("failed",)}
    assert current("durable_health") == {("healthy",)}
    assert current("node_state") == {("one", "1", "online"), ("two", "2", "lost")}
    assert current("service_health") == {(each.name, each.state) for each in HEALTH.services}
    assert found["service_health", ("web", "failed")] == 0
    assert current("service_role") == {("one", "active", "web"), ("three", "standby", "web")}
    assert found["service_replica_lag_seconds", ("three", "mail", "applied")] == 7
    assert [found["service_state", (each.name,)] for each in HEALTH.services] == [0, 0, 1, 2, 2]


def test_each_notice_has_a_series_that_never_disappears() -> None:
    notices = Notice(NoticeKind.STORE_FULL, "", ""), Notice(NoticeKind.DISK_SLOW, "one", "")
    found = samples(scraped(replace(reading(ONE, TWO), health=replace(HEALTH, notices=notices))))
    series = {labels: value for (name, labels), value in found.items() if name == "notice"}
    assert {labels for labels, value in series.items() if value} == {("store_full", ""), ("disk_slow", "one")}
    assert series["disk_slow", "two"] == series["queue_nearly_full", ""] == 0


def test_page_data_is_marked_stale_without_a_current_reading(tmp_path: Path) -> None:
    watcher, timeline = Watcher(History(tmp_path / "history")), Timeline()

    def new_page() -> dict[str, Any]:
        batch = next(watcher.changes(0))
        assert list(batch)[-1] == "stale", "the page draws the health when this arrives"
        return {name: json.loads(text) for name, text in batch.items()}

    assert new_page() == {"stale": "waiting for the daemon's first response"}
    timeline.take(replace(reading(ONE, TWO), counters=dict.fromkeys(COUNTERS, 0)))
    watcher._take(timeline)
    watcher._read_at += 3600  # a slow test must not make the reading stale
    page = new_page()
    assert page["stale"] == ""
    assert [each["name"] for each in page["health"]["services"]] == ["db", "vm", "mail", "web", "old"]
    assert page["health"]["services"][0]["may_lose_data"]
    watcher._read_at = time.monotonic() - STALE_AFTER - 1
    assert new_page()["stale"] == "the daemon is not responding"
    timeline.lost(time.time())
    watcher._take(timeline)
    assert new_page()["stale"] == "the daemon is not running on this node"
    assert new_page()["health"] == page["health"]


def test_page_shows_virtual_ips_and_each_node_and_program_once() -> None:
    clients = tuple(Client(service, 7, "exporter", requests=2) for service in ("cmap", "amf", "quorum"))
    web = replace(HEALTH.services[0], addresses=("192.0.2.10/24",))
    now = replace(reading(ONE, TWO, clients=clients), counters=dict.fromkeys(COUNTERS, 0))
    now, timeline = replace(now, health=replace(HEALTH, services=(web,))), Timeline()
    timeline.take(now)
    health = json.loads(page_data.of_health(now))
    assert health["services"][0]["place"] == "192.0.2.10/24 · active on one · standby on three"
    assert [node["place"] for node in health["nodes"]] == ["this node · id 1 · 10.0.0.1", "id 2 · 10.0.0.2"]
    tables = {one["title"]: one["rows"] for one in json.loads(page_data.of_cluster(timeline, now))["tables"]}
    assert tables.pop("programs") == [["exporter", "7", "amf, cmap, quorum", "0", "6", "0", "0", "0"]]
    assert tables == {"links": []}


def test_histograms_always_have_the_same_buckets() -> None:
    """The bound 8 means up to 7 for integers, and up to 8 microseconds for times."""
    key = "stats.loop.frames_per_receive_below_"
    figures = {f"{key}2": 5, f"{key}8": 3, "stats.loop.gap_us_below_8": 1, "stats.loop.gap_us_sum": 7}
    found = samples(scraped(reading(ONE), figures))
    buckets = {
        labels[0]: value
        for (name, labels), value in found.items()
        if name == "loop_frames_per_receive_bucket"
    }
    assert [buckets[bound] for bound in ("0.0", "1.0", "3.0", "7.0", "+Inf")] == [0, 5, 5, 8, 8]
    assert found["loop_gap_seconds_bucket", ("8e-06",)] == 1
    assert found["loop_gap_seconds_bucket", ("4e-06",)] == 0
    assert (found["loop_gap_seconds_count", ()], found["loop_gap_seconds_sum", ()]) == (1, 7e-06)
    # A daemon of version 1.0.0 publishes no sum.
    assert found["loop_frames_per_receive_count", ()] == 8
    assert ("loop_frames_per_receive_sum", ()) not in found


def test_only_up_is_exported_without_a_daemon() -> None:
    assert samples(scraped(None, {"stats.srp.mcast_retx": 4})) == {("up", ()): 0}


def test_hostile_names_are_escaped_in_labels() -> None:
    node = Node(2, UGLY, "joined")
    found = samples(scraped(reading(ONE, node, clients=(Client("cpg", 1, UGLY, queued=3),))))
    shown = UGLY.replace("\udcff", "\ufffd")
    assert found["node_joined", (shown, "2")] == 1
    assert found["program_waiting_events", (shown, "cpg")] == 3


def test_programs_beyond_the_limit_are_counted_together() -> None:
    often = (Client("cpg", 1, "often"), Client("cpg", 2, "often"))
    clients = (*(Client("cpg", pid, f"p{pid}") for pid in range(100, 100 + 2 * PROGRAMS_MAX)), *often)
    found = samples(scraped(reading(ONE, clients=clients)))
    connections = {labels[0]: n for (name, labels), n in found.items() if name == "program_connections"}
    assert len(connections) == PROGRAMS_MAX + 1
    assert connections["often"] == 2
    assert connections[OTHERS] == PROGRAMS_MAX + 1


def test_promtool_accepts_the_metrics() -> None:
    if shutil.which("promtool") is None:
        pytest.skip("needs package: prometheus")
    figures = {}
    for statistic in STATISTICS:
        key = re.sub(r"{(.*?),.*?}", r"\1", statistic.written)
        figures[key.replace("nodeN.linkL", "node2.link0").replace("below_N", "below_8")] = 1
    text = scraped(reading(ONE, TWO, clients=(Client("cpg", 1, UGLY),)), figures)
    names = {name for name, _ in samples(text)}
    missing = {each.metric for each in STATISTICS if each.metric} - {f"aisexec_{name}" for name in names}
    assert {each.metric for each in STATISTICS if each.is_histogram} == missing
    check = ["promtool", "check", "metrics"]
    done = subprocess.run(check, input=text, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


MONITORING = Path(__file__).parents[3] / "etc" / "monitoring"


def check_rules(path: Path) -> None:
    """Assert that promtool accepts a rules file, and that it uses only exported metrics."""
    if shutil.which("promtool") is None:
        pytest.skip("needs package: prometheus")
    done = subprocess.run(["promtool", "check", "rules", path], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    known = {each.metric for each in STATISTICS} | {fact.metric for fact in FACTS} | {"aisexec_up"}
    asked = set(re.findall(r"aisexec_\w+", path.read_text()))
    assert len(asked) > 10
    assert asked <= known


def test_alerts_use_only_exported_metrics() -> None:
    check_rules(MONITORING / "aisexec.rules.yml")


ILL: dict[str, str] = {
    'quorate{instance="a"}': "0x80",
    'quorate{instance="b"}': "1x80",
    'votes{instance="b"}': "2x80",
    "quorum_device_voting": "0x80",
    'votes_needed{instance="b"}': "2x80",
    'votes_expected{instance="b"}': "3x80",
    'cluster_info{instance="a",cluster="shop"}': "1x80",
    'cluster_info{instance="b",cluster="shop"}': "1x80",
    'service_health{instance="b",service="db",state="failed"}': "1x80",
    'service_health{instance="b",service="web",state="degraded"}': "1x80",
    'service_health{instance="a",service="mail",state="unknown"}': "1x80",
    'service_health{instance="b",service="mail",state="unknown"}': "1x80",
    # Another node knows the state of this service.
    'service_health{instance="a",service="web",state="unknown"}': "1x80",
    'service_health{instance="b",service="web",state="unknown"}': "0x80",
    'cluster_health{instance="b",state="degraded"}': "1x40 0x39",
    'cluster_health{instance="b",state="failed"}': "0x40 1x39",
    "up": "0x80",
    'up{instance="c"}': "1x20 _x60",
    'node_state{instance="b",node="2",state="lost"}': "1x80",
    'node_state{instance="b",node="3",state="lost"}': "0x80",
    'node_joined{instance="b",node="3"}': "1x80",
    # This instance is itself partitioned.
    'node_state{instance="a",node="3",state="unknown"}': "1x80",
    'link_up{instance="b",node="3",link="1"}': "0x80",
    'link_changes_total{node="3",link="1",state="down"}': "0+1x80",
    'totem_token_losses_total{state="operational"}': "0+1x80",
    "not_scheduled_timestamp_seconds": "1000x80",
    "totem_retransmitted_frames_total": "0+150x80",
    'totem_message_frames_total{direction="tx"}': "0+1500x80",
    "program_waiting_events": "2000x80",
    'msg_oldest_message_seconds{instance="b"}': "700x80",
    'durable_waits_for_nodes{instance="b"}': "1x80",
    "durable_disk_failing": "1x80",
    'notice{instance="b",kind="store_nearly_full"}': "1x80",
    'notice{instance="b",kind="store_full"}': "1x80",
    'notice{instance="b",kind="delivery_stalled",name="beta"}': "1x80",
    'notice{instance="b",kind="queue_nearly_full"}': "1x80",
    'notice{instance="b",kind="disk_nearly_full",name="beta"}': "1x80",
    'notice{instance="b",kind="disk_slow",name="beta"}': "1x80",
    'notice{instance="b",kind="certificate_expiring",name="beta"}': "1x80",
    'notice{instance="b",kind="certificate_expired",name="beta"}': "1x80",
}
"""Metric series, sampled every 15 seconds, that trigger every alert."""


@pytest.mark.tier("ci")
def test_each_alert_fires(tmp_path: Path) -> None:
    if shutil.which("promtool") is None:
        pytest.skip("needs package: prometheus")
    rules = MONITORING / "aisexec.rules.yml"
    alerts = re.findall(r"- alert: (\w+)", rules.read_text())
    firing = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": "20m",
        "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
    }
    series = [{"series": f"aisexec_{name}", "values": values} for name, values in ILL.items()]
    test = {"interval": "15s", "input_series": series, "promql_expr_test": [firing]}
    path = tmp_path / "test.yml"
    path.write_text(json.dumps({"rule_files": [str(rules)], "evaluation_interval": "15s", "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_dashboard_uses_only_exported_metrics(tmp_path: Path) -> None:
    text = (MONITORING / "grafana.json").read_text().replace("$__rate_interval", "5m")
    queries = [target["expr"] for panel in json.loads(text)["panels"] for target in panel["targets"]]
    rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(queries)]
    path = tmp_path / "queries.yml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    check_rules(path)


def test_help_texts_give_times_in_seconds() -> None:
    helps = [each.help for each in STATISTICS if each.metric]
    assert [text for text in helps if re.search("(milli|micro)seconds", text, re.I)] == []


def test_metric_names_are_unique() -> None:
    names = [each.metric for each in STATISTICS if each.metric]
    assert len(set(names)) == len(names)


@pytest.mark.parametrize("table", document.TABLES)
def test_generated_tables_in_the_manual_are_current(table: str) -> None:
    file, make = document.TABLES[table]
    text = (document.MANUAL / file).read_text("utf-8")
    assert document.page_with(text, table, make()) == text, f"run: python -m {document.__name__}"


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--address", "192.0.2.1"], "cannot listen on 192.0.2.1 port 9674"),
        (["--key", "/nowhere"], "--certificate"),
        (["--certificate", "/nowhere"], "cannot use /nowhere for TLS"),
        (["--port", "0", "--state-dir", "/nowhere"], "cannot write the event history"),
    ],
)
def test_startup_errors_are_reported_without_a_traceback(arguments: list[str], words: str) -> None:
    command = [sys.executable, "-m", "aisexec_tools.monitoring.exporter.command", *arguments]
    root = Path(__file__).parents[3]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert words in done.stderr
    assert "Traceback" not in done.stderr


def test_service_ids_match_the_registry() -> None:
    numbers = {kind.socket: kind.id for kind in SERVICES if kind.socket}
    assert numbers == SERVICE_IDS
    assert {str(number): name for name, number in numbers.items()} == state.SERVICES


def test_history_survives_a_restart_and_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aisexec_tools.monitoring.exporter.history.BYTES_MAX", 4000)
    path = tmp_path / "history"
    history = History(path)
    for number in range(100):
        history.add([Event(1000.0 + number, f"{UGLY} {number}", Kind.LOST)])
        assert path.stat().st_size < 4200
    with path.open("a") as file:
        file.write('{"time": 5, "text": "cut o')  # a line truncated by a crash
    again = History(path)
    again.add([Event(2000.0, "after", Kind.JOINED)])
    kept = list(History(path).latest)
    assert 10 < len(kept) < 60
    assert kept[-1] == Event(2000.0, "after", Kind.JOINED)
    assert kept[-2] == Event(1099.0, f"{UGLY} 99", Kind.LOST)


def test_each_event_is_recorded_once(tmp_path: Path) -> None:
    """Consecutive retransmits form one entry whose count grows."""
    watcher = Watcher(History(tmp_path / "history"))
    timeline = Timeline()
    counters = dict.fromkeys(COUNTERS, 0)
    nodes = [(ONE,), (ONE,), (ONE,), (ONE, TWO), (ONE, replace(TWO, status="joined"))]
    for number, present in enumerate(nodes):
        resent = counters | {"mcast_retx": min(number, 2)}
        timeline.take(replace(reading(*present), moment=number, clock=time.time(), counters=resent))
        watcher._take(timeline)
    shown = json.loads(next(watcher.changes(0))["events"])
    texts = [event["text"] for event in shown["events"]]
    assert texts == ["two joined", "2 messages retransmitted", "monitoring started; members: one"]
    assert [each.text for each in History(tmp_path / "history").latest] == texts[::-1]


NOON = datetime(2026, 12, 20, 12, 0).timestamp()


@pytest.mark.parametrize(
    ("text", "hours"),
    [
        ("today", 12), ("yesterday", 36), ("2h", 2), ("3 d", 72), ("30min", 0.5), ("9:30", 2.5),
        ("2026-12-18", 60), ("2026-12-18 06:00", 54),
    ],
)  # fmt: skip
def test_since_accepts_days_durations_and_dates(text: str, hours: float) -> None:
    assert NOON - moment(text, NOON) == 3600 * hours


def test_report_prints_and_explains_recent_events(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    now = time.time()
    history = History(tmp_path / "exporter-history")
    history.add(
        [
            Event(now - 3 * 86400, "long ago", Kind.JOINED),
            Event(now - 60, f"{UGLY} lost: no response", Kind.LOST),
            Event(now - 50, "two lost: no response", Kind.LOST),
        ]
    )
    begin = ["--state-dir", str(tmp_path), "report", "--since"]
    assert exporter.command([*begin, "1h"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == 4, "explained once"
    assert lines[0].endswith('  ! <b onclick="x">\\?"quoted" ? lost: no response')
    assert lines[1].strip() == Kind.LOST.meaning
    assert exporter.command([*begin, "4d", "--json"]) == 0
    events = json.loads(capsys.readouterr().out)
    assert [each["kind"] for each in events] == ["joined", "lost", "lost"]
    assert events[1]["text"].startswith(UGLY)
    with pytest.raises(SystemExit):
        exporter.command([*begin, "whenever"])
    assert "invalid time 'whenever'; use a form such as yesterday, today" in capsys.readouterr().err
    assert exporter.main(["--state-dir", "/nowhere", "report"]) == 1
    assert "to record events, run" in capsys.readouterr().err


@pytest.fixture
def serving() -> Iterator[Callable[..., Server]]:
    servers = []

    def serve(context: ssl.SSLContext | None = None, names: tuple[str, ...] = ()) -> Server:
        server = Server("127.0.0.1", 0, {"/": lambda request: Answer(b"hello")}, context, names)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        servers.append(server)
        return server

    yield serve
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize(
    ("host", "status"),
    [("localhost:9674", 200), ("127.0.0.1", 200), ("[::1]:1", 200), ("elsewhere.example", 403), ("[", 403)],
)
def test_unknown_host_name_is_refused(serving, host: str, status: int) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", serving().server_port, timeout=10)
    connection.request("GET", "/", headers={"Host": host})
    answer = connection.getresponse()
    assert answer.status == status
    assert (answer.read() == b"hello") == (status == 200)


def ask(port: int, request: str) -> bytes:
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        connection.sendall(f"{request}\r\n\r\n".encode())
        return connection.makefile("rb").read()


def test_only_the_answer_for_an_active_service_has_that_word(serving) -> None:
    server, active = serving(), Active()
    server.routes = {"/active/": active.answer}
    active._thread = threading.current_thread()  # it must not connect
    active._has_tried.set()
    answers = [ask(server.server_port, "GET /active/web HTTP/1.0")]
    active._on_notice(True, {"web": True, "db": False}, time.monotonic() + 3600, False)
    assert ask(server.server_port, "GET /active/web HTTP/1.0").endswith(b"\r\n\r\nactive\n")
    requests = ["GET /active/db", "GET /active/inactive", "GET /active", "PUT /active/web", "GET /active/ x"]
    answers += [ask(server.server_port, f"{request} HTTP/1.0") for request in requests]
    answers.append(ask(server.server_port, "GET /active/web HTTP/1.0\r\nHost: active.example"))
    assert [int(answer.split()[1]) for answer in answers] == [503, 503, 404, 404, 501, 400, 403]
    assert not [answer for answer in answers if b"active" in answer.lower()]


def test_simultaneous_pollers_wait_in_the_backlog() -> None:
    """The server accepts nothing here, so a connection beyond the backlog would never be established."""
    with Server("127.0.0.1", 0, {}) as server, ExitStack() as stack:
        address = "127.0.0.1", server.server_port
        pollers = [stack.enter_context(socket.create_connection(address, timeout=5)) for _ in range(100)]
        assert all(poller.getpeername() == address for poller in pollers)


def test_configured_host_name_is_accepted_for_get_and_head(serving) -> None:
    connection = http.client.HTTPConnection(
        "127.0.0.1", serving(names=("Proxy.example",)).server_port, timeout=10
    )
    for method, content in (("GET", b"hello"), ("HEAD", b"")):
        connection.request(method, "/", headers={"Host": "proxy.example"})
        answer = connection.getresponse()
        assert (answer.status, answer.read(), answer.headers["Content-Length"]) == (200, content, "5")
        connection.close()


def test_host_name_is_checked_on_public_addresses_except_for_metrics(serving) -> None:
    server = serving()
    server.is_loopback = False
    server.routes = {"/": lambda request: Answer(b""), "/metrics": lambda request: Answer(b"")}
    asked = {
        ("/", "elsewhere.example"): 403,
        ("/metrics", "elsewhere.example"): 200,
        ("/", socket.gethostname()): 200,
    }
    for (path, host), status in asked.items():
        connection = http.client.HTTPConnection("127.0.0.1", server.server_port, timeout=10)
        connection.request("GET", path, headers={"Host": host})
        assert connection.getresponse().status == status
        connection.close()


@pytest.mark.tier("ci")
def test_tls_server_refuses_plain_http(serving, tmp_path: Path) -> None:
    if shutil.which("openssl") is None:
        pytest.skip("needs package: openssl")
    file = tmp_path / "both.pem"
    make = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost"]
    make += ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", file, "-out", tmp_path / "certificate"]
    subprocess.run(make, check=True, capture_output=True, timeout=60)
    file.write_text(file.read_text() + (tmp_path / "certificate").read_text())
    server = serving(exporter._context(str(file), None))
    assert server.url.startswith("https://127.0.0.1:")
    trusting = ssl.create_default_context(cafile=str(tmp_path / "certificate"))
    with urllib.request.urlopen(server.url, timeout=10, context=trusting) as answer:
        assert answer.read() == b"hello"
    with pytest.raises(OSError, match=r"reset|closed|Remote"):
        urllib.request.urlopen(server.url.replace("https", "http"), timeout=10)
