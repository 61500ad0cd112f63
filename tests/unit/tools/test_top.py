"""The events and rates that aisexec-top derives from readings, and their display."""

from __future__ import annotations

import contextlib
import io
import json
import os
import pty
import signal
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest
from rich.console import Console

from aisexec.icmap import Icmap
from aisexec.services.corosync.cmap.runtime_keys import Members
from aisexec.totem.membership_report import Trigger
from aisexec_tools.common.health import ClusterHealth, DurableHealth, Health, ServiceHealth
from aisexec_tools.monitoring.top import command as top
from aisexec_tools.monitoring.top import state
from aisexec_tools.monitoring.top import text as top_text
from aisexec_tools.monitoring.top.fallback import node_by_membership, unknown_services
from aisexec_tools.monitoring.top.screen import picture
from aisexec_tools.monitoring.top.services import ServiceSnapshot
from aisexec_tools.monitoring.top.state import (
    COUNTERS,
    Client,
    Link,
    MembershipChange,
    Node,
    Paced,
    Reading,
    _membership_change,
)
from aisexec_tools.monitoring.top.timeline import EVENTS_MAX, REASON_WAIT, Timeline
from libais import lck
from libais.quorum import RingId
from tests.harness.shared.unit.totem import RING, running

pytestmark = pytest.mark.tier("test")

ONE = Node(1, "one", "joined", ("10.0.0.1",), 1, 1, local=True)
TWO = Node(2, "two", "joined", ("10.0.0.2", "10.1.0.2"), 1, 1)
TWO_LEFT = Node(2, "two", "left", ("10.0.0.2",), 1, 1)
THREE = Node(3, "", "never seen")


def reading(
    moment: float,
    *nodes: Node,
    quorate: bool = True,
    clients: tuple[Client, ...] = (),
    counters: dict[str, int] | None = None,
    links: tuple[Link, ...] = (),
) -> Reading:
    return Reading(
        moment=moment,
        clock=1_000_000 + moment,
        nodes=nodes,
        quorate=quorate,
        ring_id=RingId(1, 0x1F),
        cluster="lab",
        transport="udpu",
        counters=dict.fromkeys(COUNTERS, 0) | (counters or {}),
        links=links,
        clients=clients,
        clients_moment=moment,
        connections=len(clients),
        health=ClusterHealth(
            "lab",
            "one",
            quorate,
            tuple(node_by_membership(one.label, one.nodeid, one.status, quorate=quorate) for one in nodes),
        ),
    )


def timeline_of(*readings: Reading) -> Timeline:
    timeline = Timeline()
    for each in readings:
        timeline.take(each)
    return timeline


def texts(timeline: Timeline) -> list[str]:
    return [event.text for event in timeline.events]


@pytest.mark.parametrize(
    ("counters", "why"),
    [
        ({}, "reason unknown"),
        ({"operational_token_lost": 1}, "reason unknown"),
        ({"consensus_timeouts": 1}, "no response"),
        ({"consensus_timeouts": 1, "operational_token_lost": 1}, "token lost, no response"),
    ],
)
def test_reason_for_leaving_is_inferred_from_counters(counters: dict[str, int], why: str) -> None:
    timeline = timeline_of(reading(0, ONE, TWO), reading(1, ONE, TWO_LEFT, quorate=False, counters=counters))
    verb = "left" if why == "reason unknown" else "lost"
    assert texts(timeline)[1:] == [f"two {verb}: {why}", "quorum LOST: activity is blocked"]
    assert timeline.departures[2].reason == why
    timeline.take(reading(2, ONE, Node(2, "two", "joined", joins=2), counters=counters))
    assert texts(timeline)[3:] == ["two joined", "quorum regained"]
    assert timeline.departures == {}


SILENT = MembershipChange("ring 9", departures={2: ("no_response", "no response")})
SHUT_DOWN = MembershipChange("ring 5", departures={2: ("left", "")})
EARLIER = MembershipChange("ring 5")
UNKNOWN = "two left: reason unknown"


@pytest.mark.parametrize(
    ("steps", "events"),
    [
        ([(TWO, EARLIER), (TWO_LEFT, EARLIER), (TWO_LEFT, SILENT)], ["two lost: no response"]),
        ([(TWO, EARLIER), (TWO, MembershipChange("ring 9")), (TWO_LEFT, SILENT)], ["two lost: no response"]),
        ([(TWO, EARLIER), (TWO_LEFT, EARLIER), (TWO_LEFT, EARLIER)], [UNKNOWN]),
        ([(TWO, EARLIER), (TWO_LEFT, EARLIER), (TWO, EARLIER)], [UNKNOWN, "two joined"]),
        ([(TWO_LEFT, SHUT_DOWN), (TWO, EARLIER), *[(TWO_LEFT, SHUT_DOWN)] * 2], ["two joined", UNKNOWN]),
    ],
    ids=["reason is late", "node list is late", "no reason", "node returns first", "reason is an old one"],
)
def test_departure_has_the_reason_of_aisexec_or_none(steps, events) -> None:
    readings = (
        replace(reading(number * REASON_WAIT, ONE, two), change=change, version="2.2.0")
        for number, (two, change) in enumerate(steps)
    )
    assert texts(timeline_of(*readings))[1:] == events


def test_rejoin_between_two_readings_is_reported() -> None:
    timeline = timeline_of(reading(0, ONE, TWO), reading(1, ONE, Node(2, "two", "joined", joins=2)))
    assert texts(timeline)[1:] == ["two left and rejoined"]


def test_rates_are_computed_between_periodic_readings() -> None:
    clients = tuple(Client("cpg", pid, "p", requests=10) for pid in (5, 5, 6))
    now = ((5, 20), (5, 30), (6, 10), (7, 99))
    later = tuple(Client("cpg", pid, "p", requests=number) for pid, number in now)
    counters = {"orf_token_rx": 100, "mcast_rx": 30}
    timeline = timeline_of(
        reading(10, ONE, clients=clients), reading(12, ONE, clients=later, counters=counters)
    )
    rates = timeline.rates()
    assert rates is not None
    assert (rates.rotation, rates.received, rates.sent) == (20.0, 15.0, 0.0)
    # A process's connections are added up, and a new process has no rate yet.
    assert [(client.pid, rate) for client, rate in timeline.busiest()] == [(5, 15.0), (6, 0.0), (7, 0.0)]
    timeline.take(
        replace(reading(12.5, ONE, counters={"orf_token_rx": 101}), clients_moment=12), periodic=False
    )
    assert timeline.rates() == rates
    assert [client.pid for client, _ in timeline.busiest()] == [5, 6, 7]
    # Cleared counters must not give a negative rate.
    timeline.take(reading(13, ONE))
    cleared = timeline.rates()
    assert cleared is not None
    assert (cleared.rotation, cleared.received) == (None, 0.0)


def test_slow_reads_are_repeated_less_often(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0

    def read() -> float:
        nonlocal now
        now += 0.5
        return now

    monkeypatch.setattr("time.monotonic", lambda: now)
    paced = Paced(read)
    assert paced.get() == 100.5
    now += 4
    assert (paced.get(), paced.moment) == (100.5, 100.5)
    assert paced.get(changed=True) == 105.0
    now += 4.6
    assert (paced.get(), paced.moment) == (110.1, 110.1)


def test_idle_reader_reuses_its_lists_until_a_service_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    for name in ("cmap", "quorum", "votequorum", "Services"):
        monkeypatch.setattr(state, name, MagicMock())
    monkeypatch.setattr("time.monotonic", lambda: now)
    reader = state.Reader()
    services = state.Services.return_value

    def seconds_with_reads(count: int) -> list[int]:
        nonlocal now
        found = []
        for second in range(count):
            now += 1
            services.reset_mock()
            reader.read()
            assert services.history.called
            assert services.read.called == services.health.called
            found += [second] * services.read.called
        return found

    services.history.return_value = ("started",)
    reader.idle_age = 3.0
    assert seconds_with_reads(11) == [0, 1, 2, 3, 6, 9]
    services.history.return_value = ("failed", "started")
    assert seconds_with_reads(7) == [0, 1, 2, 3, 6]
    reader.idle_age = 0.0
    assert seconds_with_reads(3) == [0, 1, 2]


def test_counters_read_before_the_membership_change_still_give_the_reason() -> None:
    counters = {"consensus_timeouts": 1}
    between = reading(1, ONE, TWO, counters=counters)
    timeline = timeline_of(reading(0, ONE, TWO), between, reading(2, ONE, TWO_LEFT, counters=counters))
    assert texts(timeline)[1:] == ["two lost: no response"]


def test_consecutive_retransmits_are_one_event() -> None:
    timeline = timeline_of(*(reading(n, ONE, TWO, counters={"mcast_retx": 3 * n}) for n in range(5)))
    assert texts(timeline)[1:] == ["12 messages retransmitted"]
    timeline.take(reading(6, ONE, TWO_LEFT, counters={"mcast_retx": 13}))
    assert texts(timeline)[1:] == [
        "12 messages retransmitted",
        "two left: reason unknown",
        "1 messages retransmitted",
    ]


def link(pings: int, pongs: int, *, connected: bool = True) -> Link:
    return Link(2, 1, "10.1.0.2", connected, 0.25, 1397, 3, pings, pongs)


def test_lost_pings_are_those_of_the_last_minute() -> None:
    timeline = timeline_of(*(reading(n, links=(link(100 + n, 50 + n - n // 40),)) for n in range(101)))
    assert timeline.losses(link(200, 148)) == (1, 60)
    timeline.take(reading(101, links=(link(1, 0),)))
    timeline.take(reading(102, links=(link(3, 2),)))
    assert timeline.losses(link(3, 2)) == (0, 2)


def test_failed_links_are_reported_and_listed_first() -> None:
    other = Link(3, 1, "10.1.0.3", connected=True)
    timeline = timeline_of(
        reading(0, ONE, TWO, links=(other, link(1, 1))),
        reading(1, ONE, TWO, links=(other, link(5, 2, connected=False))),
    )
    assert texts(timeline)[1:] == ["link 1 to two is DOWN"]
    assert top_text.link_rows(timeline)[0] == ("1", "two", "10.1.0.2", "down", "0.25", "3 of 4", "3", "1397")
    assert "   1  two     10.1.0.2  down              0.25      3 of 4" in top_text.plain(timeline)
    assert json.loads(json.dumps(top_text.as_json(timeline)))["links"][1]["pings_lost"] == 3


def test_number_of_events_is_bounded() -> None:
    timeline = timeline_of(*(reading(n, ONE, TWO if n % 2 else TWO_LEFT) for n in range(3 * EVENTS_MAX)))
    assert len(timeline.events) == EVENTS_MAX


def test_daemon_restart_resets_the_timeline() -> None:
    timeline = timeline_of(reading(0, ONE, TWO))
    timeline.lost(1_000_001)
    assert timeline.rates() is None
    assert top_text.as_json(timeline)["executive"] is False
    assert "the daemon is not running" in top_text.plain(timeline)
    # The new daemon's counters start at zero.
    timeline.take(reading(2, ONE, TWO_LEFT))
    assert texts(timeline)[2:] == ["monitoring started; members: one; missing: two"]


def full() -> Timeline:
    client = Client("cmap", 77, "program\x1b[31m", requests=5)
    counters = {"consensus_timeouts": 1, "orf_token_rx": 50}
    return timeline_of(
        reading(0, ONE, TWO, THREE, clients=(client,)),
        reading(
            1, ONE, TWO_LEFT, THREE, quorate=False, clients=(client,), counters=counters, links=(link(1, 0),)
        ),
    )


def test_plain_text() -> None:
    text = top_text.plain(full())
    assert text.startswith("lab (udpu)  ring 1.1f  1 of 3 nodes  ")
    for line in (
        "quorate:     NO, activity is blocked",
        "token:       rotation time 20.00 ms",
        " 1  one (local)  online   joined          1      1  10.0.0.1",
        " 3  node 3       unknown  never seen",
        "clients: 1 connections",
    ):
        assert line in text
    assert "two lost: no response" in text


def test_json() -> None:
    document = json.loads(json.dumps(top_text.as_json(full())))
    assert document["nodes"][1]["left"] == {"time": 1_000_001, "why": "no response"}
    assert document["rates"]["token_rotation_ms"] == 20.0
    assert document["clients"][0]["service"] == "cmap"
    assert [event["grave"] for event in document["events"]] == [False, True, True]
    assert json.loads(json.dumps(top_text.as_json(timeline_of(reading(0, ONE)))))["rates"] is None


def with_services(*services: ServiceHealth) -> Reading:
    now = reading(0, ONE, TWO)
    return replace(now, health=replace(now.health, services=services))


def test_a_failed_service_among_a_thousand_comes_first_with_its_advice() -> None:
    failed = ServiceHealth("db", Health.FAILED, "Its check said [red]\x1b[2J.", "Promote two.", True)
    fine = (ServiceHealth(f"web{n}", Health.HEALTHY, active=("one",), standby=("two",)) for n in range(999))
    timeline = timeline_of(with_services(*fine, failed))
    console = Console(width=100, height=40, record=True, file=io.StringIO())
    console.print(picture(timeline, 40))
    screen = console.export_text()
    assert len(screen.splitlines()) <= 40
    for text in (top_text.plain(timeline), screen):
        parts = ("db: failed", "1 failed, 999 healthy", "web0", "one (local)", "last received")
        assert sorted(parts, key=text.index) == list(parts)
        assert "db: Its check said [red]?[2J." in text
        assert "Next step (this can lose data): Promote two." in text
    document = json.loads(json.dumps(top_text.as_json(timeline)))
    assert document["state"] == {"level": "bad", "text": "db: failed"}
    assert document["health"]["services"][-1]["next_step"] == "Promote two."


def test_node_states_are_readable_in_80_columns() -> None:
    console = Console(width=80, height=24, record=True, file=io.StringIO())
    console.print(picture(timeline_of(reading(0, ONE, TWO_LEFT)), 24))
    assert "one (local)  online  joined" in console.export_text()


@pytest.mark.parametrize("names", [[], ["web"]])
def test_services_without_a_health_report_are_unknown(names: list[str]) -> None:
    assert with_services(*unknown_services(names)).health.state is Health.UNKNOWN


def test_blocked_durable_state_and_failed_links_are_warnings() -> None:
    now = reading(0, ONE, TWO, links=(link(1, 0, connected=False),))
    durable = DurableHealth(Health.FAILED, "It waits.", "Go on.", may_lose_data=True)
    now = replace(now, health=replace(now.health, durable=durable, warnings=("Files differ.",)))
    expected = ["It waits. Next step (this can lose data): Go on.", "Link down: 1 to two", "Files differ."]
    assert top_text.notes(now) == expected
    assert top_text.state(now) == ("warning", "durable state: failed")


def test_json_keeps_the_released_lock_states() -> None:
    states = [(False, False), (True, False), (False, True)]
    locks = tuple(
        Mock(lck.Taken, node=1, pid=7, since=0.0, waits=waits, left_behind=orphaned)
        for waits, orphaned in states
    )
    for lock in locks:
        lock.name, lock.mode.name = b"job", "EXCLUSIVE"
    now = replace(reading(0, ONE), waiting=ServiceSnapshot(locks))
    assert [row[4] for row in top_text.lock_rows(now)] == ["held", "waiting", "orphan"]
    document = json.loads(json.dumps(top_text.as_json(timeline_of(now))))
    assert [row["state"] for row in document["locks"]] == ["has it", "waits", "left it behind"]


@pytest.mark.parametrize("height", [8, 25, 60])
def test_screen_shows_the_essentials_at_any_height(height: int) -> None:
    """Control characters in client names must not reach the terminal."""
    recorder = Console(width=120, height=height, record=True, file=io.StringIO())
    recorder.print(picture(full(), height))
    text = recorder.export_text()
    for words in ("1 of 3 nodes", "NO, activity is blocked", "time 20.00 ms", "one (local)", "10.1.0.2"):
        assert words in text
    assert "\x1b" not in text
    recorder.print(picture(Timeline(), height))
    assert "daemon not running" in recorder.export_text()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_terminal_is_restored_on_a_signal(number: signal.Signals) -> None:
    """This must work with or without a running daemon."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(Path(__file__).parents[3])
        os.environ["TERM"] = "xterm"
        os.execv(sys.executable, [sys.executable, "-m", "aisexec_tools.monitoring.top.command"])
    shown = b""
    while b"monitoring" not in shown and b"daemon not running" not in shown:
        shown += os.read(terminal, 65536)
    assert b"\x1b[?1049h" in shown
    os.kill(pid, number)
    with contextlib.suppress(OSError):  # reading a closed terminal gives EIO
        while part := os.read(terminal, 65536):
            shown += part
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
    assert b"\x1b[?1049l" in shown
    assert shown.rfind(b"\x1b[?25h") > shown.rfind(b"\x1b[?25l")


@pytest.mark.parametrize("wrong", [["-i", "0"], ["-i", "x"], ["-n", "0"], ["operand"]])
def test_invalid_options_exit_with_2(wrong: list[str]) -> None:
    with pytest.raises(SystemExit) as end:
        top.command(wrong)
    assert end.value.code == 2


def test_reasons_and_pause_are_taken_from_the_membership_report() -> None:
    """The report goes from Totem through cmap to the timeline."""
    report, keys = running(1, 2, 3, 4), Icmap()
    report.on_ring_lost(Trigger.TOKEN_LOST, 20.0, 0.5, 21.0)
    report.on_leave(2)
    report.on_kill_request(3, "node 1 (root; pid 7)")
    report.on_consensus_timeout([4], (), 1.2)
    report.on_installed((1,), (2, 3, 4), 22.2)
    Members(keys, None).publish_change(report.finish(RING, 22.213))

    def get(key):
        return SimpleNamespace(plain=keys.number(key) if key.endswith("pause") else keys.text(key))

    three, four = Node(3, "three", "joined"), Node(4, "four", "joined")
    gone = [replace(node, status="left") for node in (TWO, three, four)]
    change = _membership_change(SimpleNamespace(get=get), gone)
    timeline = timeline_of(reading(0, ONE, TWO, three, four), replace(reading(1, ONE, *gone), change=change))
    assert texts(timeline)[1:] == [
        "two left: clean shutdown",
        "three left: killed by order of node 1 (root; pid 7)",
        "four lost: no response within 1.20 s: crashed, stopped or unreachable",
        "message delivery paused for 2.2 s since the token was lost",
    ]
    assert [event.critical for event in timeline.events] == [False, False, False, True, False]
    Members(keys, None).publish_change(report.finish(RING, 30.0))
    assert not keys.keys("runtime.aisexec.membership_left.")


def test_nodes_that_durable_state_waits_for_are_shown() -> None:
    waits = replace(reading(1, ONE, TWO_LEFT), awaited="2")
    timeline = timeline_of(reading(0, ONE, TWO_LEFT), waits)
    assert texts(timeline)[1:] == ["durable state is waiting for node 2"]
    timeline.take(reading(2, ONE, TWO_LEFT))
    assert texts(timeline)[2:] == ["durable state is available again"]
