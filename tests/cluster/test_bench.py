"""The benchmark client, command and profiler on real clusters."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec_tools.bench.build import client_command
from aisexec_tools.bench.figures import BenchError
from aisexec_tools.bench.member import Member
from aisexec_tools.bench.wire import Mode, Senders
from libais import kv
from tests.bench import floor, grpc_calls, report, ring, systems
from tests.bench.plan import FLOOR, OURS, QUICK, STOCK, STREAMS, Effort, Part
from tests.bench.ring import CLIENTS
from tests.bench.rounds import Bench
from tests.conftest import need, need_nghttp2, variant
from tests.harness.inside import inside_namespace
from tests.harness.node import TIMEOUT, Node
from tests.harness.rings import Rings
from tests.harness.stalls import STALL
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

SECONDS = 0.3 + STALL
"""The length of a run, of which a stall leaves enough to measure."""


def member(node: Node, group: str, *, preferred: bool = False) -> Member:
    """Start a client on a node. `preferred` gives it priority over other processes."""
    command = client_command(group, CLIENTS)
    if preferred:
        command = ["setsid", "nice", "-n", str(ring.CLIENT_NICE), *command]
    started = Member(node.popen(command, stdin=subprocess.PIPE))
    started.wait_ready()
    if preferred:
        ring.prefer(started.pid)
    return started


@pytest.mark.parametrize("mode", list(Mode))
def test_all_members_report_the_same_run(mode: Mode, rings: Rings) -> None:
    need("aaa")
    cluster = rings.get("aaa", "udpu")
    members = [member(cluster[nodeid], "agree") for nodeid in (1, 2, 3)]
    for each in members:
        each.wait_members(3)
    for leader in members[:2]:
        result = leader.run(mode, 700, SECONDS, interval=0.002, senders=Senders.ALL)
        assert result.problems() == []
        assert {each.node for each in result.members} == {1, 2, 3}
        assert result.messages > 3
        if mode != Mode.FLOOD:
            assert result.same_clock(leader.node)
            assert all(0 < each.seen.p50 <= each.seen.longest for each in result.members)
    for each in members:
        each.quit()


def test_run_fails_when_a_member_leaves(rings: Rings) -> None:
    need("aaa")
    cluster = rings.get("aaa", "udpu")
    leader, other = member(cluster[1], "leaves"), member(cluster[2], "leaves")
    leader.wait_members(2)
    since = leader.mark()
    leader.command("run flood 64 30 0 0 one")
    leader.wait(lambda event: event["event"] == "started", "start", 10, since)
    other.process.kill()
    with pytest.raises(BenchError, match="a member left during the run"):
        leader.wait(lambda event: event["event"] == "result", "result", 20, since)


def tokens(node: Node) -> int:
    command = [
        sys.executable, "-m", "aisexec_tools.corosync.cmapctl", "-m", "stats", "-g", "stats.srp.orf_token_rx",
    ]
    return int(node.run(command).rpartition(" = ")[2])


@pytest.mark.parametrize("transport", ["udpu", variant("udp")])
def test_token_is_held_for_a_client_that_sends_back_to_back(transport: str, rings: Rings) -> None:
    need("aaa")
    cluster = rings.get("aaa", transport)
    asking = member(cluster[2], "stays", preferred=True)

    def several_at_a_visit() -> bool:
        before = tokens(cluster[2])
        result = asking.run(Mode.PING, 700, SECONDS)
        assert result.problems() == []
        return result.messages > 1.5 * (tokens(cluster[2]) - before)

    wait_until(several_at_a_visit, TIMEOUT, "more messages than visits of the token")


def test_cpg_benchmark_and_profile_print_results(rings: Rings, tmp_path: Path) -> None:
    need("aaa")
    node = rings.get("aaa", "udpu")[2]
    folded = tmp_path / "folded"
    output = node.run(
        [
            *(sys.executable, "-m", "aisexec_tools.bench", "cpg", "--json", "--size", "320"),
            *("--seconds", str(SECONDS), "--warmup", "0", "--rate", "100"),
            *("--profile", str(node.pid), "--folded", folded),
        ]
    )
    flood, ping, rate, profile = map(json.loads, output.splitlines())
    assert [run["mode"] for run in (flood, ping, rate)] == ["flood", "ping", "rate"]
    assert flood["rate"] > 0
    assert any("aisexec.loop" in line for line in profile["profile"])
    assert "gevent.hub:Hub.run;" in folded.read_text()


@pytest.mark.parametrize("service", ["ckpt", "evt", "evs", "msg"])
def test_calls_of_ais_services(service: str, rings: Rings) -> None:
    need("aaa")
    output = rings.get("aaa", "udpu")[2].run(
        [
            *(sys.executable, "-m", "aisexec_tools.bench", service, "--json", "--size", "320"),
            *("--seconds", str(SECONDS), "--warmup", "0"),
        ]
    )
    results = [json.loads(line) for line in output.splitlines()]
    assert results
    for result in results:
        assert result["calls"] > 0
        assert 0 < result["p50"] <= result["p99"] <= result["longest"]


def test_lock_handover_is_measured_with_a_listening_peer(rings: Rings) -> None:
    need("aaa")
    cluster = rings.get("aaa", "udpu")
    command = [sys.executable, "-m", "aisexec_tools.bench", "lck"]
    other = cluster[2].popen([*command, "--listen"], stdout=subprocess.PIPE)
    assert other.stdout is not None
    assert "listening" in other.stdout.readline()

    def calls() -> list[str]:
        output = cluster[1].run([*command, "--json", "--seconds", str(SECONDS), "--warmup", "0"])
        return [json.loads(line)["call"] for line in output.splitlines()]

    wait_until(lambda: calls() == ["lock and unlock", "hand over"], TIMEOUT, "the other node's lock")
    other.terminate()
    other.wait(TIMEOUT)


@pytest.mark.executed
@pytest.mark.tier("all")
def test_one_round_measures_both_daemons(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a small part of `make bench` and write its reports."""
    need("sa")
    # Halve the time needed to detect the node failure.
    monkeypatch.setattr(ring, "TOKEN", 500)
    effort = Effort(SECONDS, 0.0, rounds=1, parts=frozenset({Part.ALL, Part.FAILOVER}))
    measured = Bench(effort).run()
    assert measured.problems == []
    assert [(r.ring, r.part) for r in measured.records if r.part == Part.FAILOVER] == [
        (STOCK, Part.FAILOVER),
        (OURS, Part.FAILOVER),
    ]
    assert all(r.figures["rate"] > 0 and r.figures["cpu"] > 0 for r in measured.records if r.part == Part.ALL)
    report.write(tmp_path, measured, QUICK, report.machine())


@pytest.mark.executed
@pytest.mark.tier("all")
def test_the_work_of_a_write_through_the_gateway_is_counted() -> None:
    need("aaa")
    measured = Bench(Effort(1.0, rounds=1, named=("gateway, 1 client",), alone=True)).run()
    assert measured.problems == []
    [record] = measured.records
    for columns in report.COUNTS.values():
        assert all(record.figures[name] > 0 for name in columns), record
    # Each of the three nodes passes the token on. A few rotations fall between the two kinds of readings.
    assert record.figures["datagrams"] > 2 * record.figures["rotations"]


@pytest.mark.executed
@pytest.mark.tier("all")
def test_the_ordered_messages_of_single_calls_are_counted() -> None:
    need("aaa")
    named = tuple(f"{name}, 100 bytes" for name in ("`saMsgMessageSendReceive`", "its reader", "`cmap_get`"))
    effort = Effort(SECONDS, 0.0, rounds=1, parts=frozenset({Part.TRIPS}), named=named, alone=True)
    measured = Bench(effort).run()
    assert measured.problems == []
    asked, streamed, local = (record.figures["messages"] for record in measured.records)
    assert (asked >= 2, streamed >= 1, local < 0.1) == (True, True, True), measured.records


@pytest.mark.tier("all")
def test_the_floor_moves_plain_and_encrypted_datagrams() -> None:
    need("aaa")
    if lacking := systems.missing(FLOOR):
        pytest.skip(f"install {lacking}")
    for point in (STREAMS[0], STREAMS[-1]):
        assert all(value > 0 for value in floor.measure(point, 0.2).values())


def test_the_grpc_client_counts_only_calls_that_succeed(tmp_path: Path) -> None:
    need("aaa")
    need_nghttp2()
    if not Path("/usr/include/nghttp2/nghttp2.h").exists():
        pytest.skip("install libnghttp2-dev")
    with systems.start(OURS, tmp_path) as started, systems.with_gateways(started) as system:
        with pytest.raises(BenchError, match="a call has ended with status 0"):  # the key is missing
            grpc_calls.run_on_each_node(system, grpc_calls.Load(grpc_calls.GET), 0.1)
        loads = grpc_calls.Load(grpc_calls.PUT, 16, keys=10), grpc_calls.Load(grpc_calls.TXN, 16)
        calls = sum(grpc_calls.run_on_each_node(system, load, 0.1)[0] for load in loads)
        with inside_namespace(system.network.hosts[1].name), kv.Handle(retry_for=TIMEOUT) as store:
            assert sum(entry.version for entry in store.list(b"/").entries) == calls
