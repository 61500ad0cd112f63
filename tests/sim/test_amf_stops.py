"""Slow and failed stops: the wait for stop timeouts, fencing of a member, and self-fencing by watchdog."""

from __future__ import annotations

from math import inf
from types import SimpleNamespace

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.exit_limits import PROGRAMS_END_TIMEOUT
from aisexec.icmap import text
from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.ledger.charter import Charter, Charters, Voters
from aisexec.services.ledger.facts import Facts, Memory, Ring
from aisexec.services.ledger.failed_stops import FailedStops
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.world import draw_world
from aisexec_tools.sim.rehearsal.failures import Failure, single
from aisexec_tools.sim.rehearsal.model import read
from aisexec_tools.sim.rehearsal.scenario import Scenario, Setting, perform
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_stops import SERVICES, WATCHDOG, started, where
from tests.harness.shared.sim.configurations import FENCE
from tests.harness.shared.sim.fencing import levels
from tests.harness.shared.sim.rehearsal import cluster as files_of


def seconds_until_taken_over(cluster, service, since):
    assert cluster.wait(lambda: "beta" in where(cluster, service), 60)
    assert where(cluster, service) == ["beta"]
    return cluster.now - since


def fail_to_stop(cluster, seconds=1000):
    cluster.node("alpha").guard.inject("stuck", "db", seconds)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"


@pytest.mark.tier("all")
def test_each_service_waits_for_its_own_stop_timeout():
    cluster = started(nodes=5)
    expected = {row.label: row.after / 1000 for row in cluster.what_if("alpha")}
    assert (expected["db"] - expected["web"], expected["vm"] - expected["web"]) == pytest.approx((3, 15))
    for service in ("db", "vm"):
        cluster.node("alpha").guard.inject("slow", service, 1000)
    cluster.partition([1], [2, 3, 4, 5])
    cut = cluster.now
    for service in ("web", "db"):
        assert seconds_until_taken_over(cluster, service, cut) == pytest.approx(expected[service], abs=0.5)
    assert "the stop timeouts of alpha" in cluster.why("vm", at="beta")[-1]
    cluster.node("gamma").leave()  # the time that has passed must count in the terms that follow
    assert seconds_until_taken_over(cluster, "vm", cut) < expected["vm"] + 1


@pytest.mark.tier("all")
def test_node_that_rejoins_during_a_slow_stop_keeps_the_service_until_it_has_stopped():
    cluster = started()
    cluster.node("alpha").guard.inject("slow", "vm", 1000)
    cluster.partition([1], [2, 3])
    cluster.pass_time(8)
    cluster.heal()
    assert not cluster.wait(lambda: where(cluster, "vm") != ["alpha"], 8)
    assert not cluster.wait(lambda: len(where(cluster, "vm")) > 1, 8)
    assert len(where(cluster, "vm")) == 1


@pytest.mark.parametrize("nodes", [2, 3])
def test_member_that_cannot_stop_is_fenced_once(nodes):
    cluster = started(FENCE, nodes, quorum=QuorumOptions(two_node=nodes == 2))
    fail_to_stop(cluster)
    assert seconds_until_taken_over(cluster, "db", cluster.now) < 5
    assert cluster.fence_devices.switched == [("alpha", "off")]


def test_member_that_cannot_stop_is_fenced_if_the_third_vote_is_that_of_corosync():
    cluster = Failover(SERVICES, 3, FENCE)
    cluster.node("gamma").is_corosync = True
    assert cluster.start().wait(lambda: where(cluster, "db") == ["alpha"], 20)
    cluster.pass_time(1)
    fail_to_stop(cluster)
    assert cluster.wait(lambda: where(cluster, "db") == ["beta"], 5)
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all")
def test_fencing_of_a_member_is_retried_and_ends_when_the_stop_succeeds():
    cluster = started(FENCE)
    cluster.fence_devices.fails = True
    fail_to_stop(cluster, 12)
    cluster.pass_time(2)
    assert cluster.why("db", at="gamma")[-1] == "Waiting for fencing of alpha (it cannot stop a service)."
    seconds_until_taken_over(cluster, "db", cluster.now)
    cluster.fence_devices.fails = False
    cluster.pass_time(15)
    assert cluster.fence_devices.switched == []
    cluster.fence_devices.fails = True
    cluster.node("beta").guard.inject("stuck", "db", 1000)
    assert cluster.order(Operation.SI_SWAP, "db", "alpha") == "OK"
    cluster.pass_time(2)
    cluster.fence_devices.fails = False
    assert cluster.wait(lambda: cluster.fence_devices.switched == [("beta", "off")], 12)


@pytest.mark.tier("all")
@pytest.mark.parametrize("case", ["no fence", "switched off", "needed for quorum"])
def test_member_that_is_not_fenced_blocks_its_service_and_says_why(case):
    keys = {"no fence": {}, "switched off": {**FENCE, "amf.fence_failed_stop": text("no")}}.get(case, FENCE)
    cluster = started(keys)
    if case == "needed for quorum":
        cluster.node("gamma").leave()
        cluster.settle([1, 2])
    fail_to_stop(cluster)
    cluster.pass_time(12)
    assert (where(cluster, "db"), cluster.fence_devices.switched) == (["alpha"], [])
    wait = cluster.why("db", at="beta")[-1]
    assert "Remove the cause on alpha" in wait
    # Without alpha there would be no quorum, so confirm-off would be refused.
    assert ("power alpha off, and run: aisctl node confirm-off alpha" in wait) is (
        case != "needed for quorum"
    )


@pytest.mark.parametrize(("breaker", "is_fenced"), [(TieBreaker.LOWEST, False), (TieBreaker.HIGHEST, True)])
def test_member_that_breaks_the_tie_is_not_fenced(breaker, is_fenced):
    cluster = started(FENCE, 2, quorum=QuorumOptions(tie_breaker=breaker, configured_tie_breaker=breaker))
    fail_to_stop(cluster)
    assert cluster.wait(lambda: where(cluster, "db") == ["beta"], 6) is is_fenced
    assert where(cluster, "web") == ["beta" if is_fenced else "alpha"]


def test_member_is_not_dispensable_on_votes_that_may_be_missing():
    def is_dispensable(voters, voted_since=inf):
        memory = Memory(Charters((Charter(voters, 3200),)), has_had_state=True)
        facts = Facts(1, memory, Ring(members=frozenset((1, 2))), voted_since=voted_since)
        context = SimpleNamespace(protocol_level=PROTOCOL_LEVEL)
        return FailedStops._is_dispensable(SimpleNamespace(_context=context, _facts=facts, members={2}), 2)

    pair = Voters(((1, 1), (2, 1)), device=1)
    assert is_dispensable(pair, voted_since=0.0)
    assert not is_dispensable(pair)
    last_man_standing = Voters(((1, 1), (2, 1), (3, 1)), is_proof_only=True)
    assert not is_dispensable(last_man_standing)


@pytest.mark.tier("all")
def test_storage_fencing_is_not_used_for_a_member_that_cannot_stop():
    cluster = started(levels("disk"))
    fail_to_stop(cluster)
    cluster.pass_time(12)
    assert cluster.fence_devices.registered == {1, 2, 3}
    assert where(cluster, "web") == ["alpha"]
    for name in NAMES[:3]:
        assert "only cut off storage" in cluster.why("db", at=name)[-1]
        assert "power alpha off" in cluster.why("db", at=name)[-1].lower()
    cluster.node("alpha").power_off()
    seconds_until_taken_over(cluster, "db", cluster.now)


def test_member_that_cannot_stop_is_powered_off_by_a_later_level():
    cluster = started(levels("disk, board"))
    fail_to_stop(cluster)
    assert seconds_until_taken_over(cluster, "db", cluster.now) < 6


def test_watchdog_resets_a_member_that_cannot_stop():
    cluster = started(WATCHDOG)
    fail_to_stop(cluster)
    cluster.pass_time(1)
    assert "the watchdog to reset alpha" in cluster.why("db", at="beta")[-1]
    seconds_until_taken_over(cluster, "db", cluster.now)
    assert cluster.node("alpha").incarnation[1] == 1


@pytest.mark.tier("all")
@pytest.mark.parametrize("keys", [{}, FENCE], ids=["alone", "beside a broken fence"])
def test_watchdog_is_proof_after_twice_its_timeout(keys):
    cluster = started({**WATCHDOG, **keys})
    cluster.fence_devices.fails = True
    cluster.node("alpha").guard.inject("wedged", "vm", 1000)
    cluster.partition([1], [2, 3])
    assert 12 < seconds_until_taken_over(cluster, "vm", cluster.now) < 18


def test_isolated_node_that_stops_in_time_is_not_reset():
    cluster = started(WATCHDOG)
    cluster.partition([1], [2, 3])
    seconds_until_taken_over(cluster, "vm", cluster.now)
    assert cluster.node("alpha").up
    assert cluster.node("alpha").incarnation[1] == 0


def test_watchdog_that_was_not_armed_is_no_proof():
    cluster = started({**WATCHDOG, **FENCE}, without_watchdog="alpha")
    cluster.fence_devices.fails = True
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: where(cluster, "web"), 18)


def test_watchdog_is_no_proof_after_a_blind_term():
    cluster = started({**WATCHDOG, **FENCE})
    cluster.fence_devices.fails = True
    for node in cluster.nodes.values():
        node.power_off()
    for name in ("beta", "gamma"):
        cluster.node(name).start()
    assert not cluster.wait(lambda: where(cluster, "web"), 18)


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["upgrade", "kill"])
def test_daemon_restart_with_a_watchdog_never_leaves_services_unwatched(how):
    cluster = started(WATCHDOG)
    alpha = cluster.node("alpha")
    alpha.guard.restart(how)
    assert not cluster.wait(lambda: len(where(cluster, "db")) > 1 or not alpha.powered, 10)
    assert where(cluster, "db") == ["beta" if how == "upgrade" else "alpha"]
    assert alpha.incarnation[1] == 1
    alpha.pause()
    assert cluster.wait(lambda: not alpha.powered, 7), "the new daemon has armed the watchdog"


SLOW_SERVICES = """
service db {
    run = /usr/bin/postgres
    stop = 100s
}
service shop {
    run = /usr/bin/shop
    stop = 100s
    with = db
    after = db
}
"""


@pytest.mark.tier("all")
@pytest.mark.parametrize(("is_stuck", "duration"), [(False, 180), (True, PROGRAMS_END_TIMEOUT)])
def test_shutdown_waits_for_stop_timeouts_but_not_for_a_failed_stop(monkeypatch, is_stuck, duration):
    """The stop of an agent can fail at once, whereas that of a process fails only after its timeout."""
    cluster = Failover(SLOW_SERVICES.replace("run = /usr/bin/shop", "agent = ocf:sim:Shop"), 1)
    cluster.start()
    assert cluster.wait(lambda: cluster.running("shop", "Shop"), 20)
    cluster.pass_time(1)
    alpha, began = cluster.node("alpha"), cluster.now
    alpha.stop_scale = 1.0
    if is_stuck:
        alpha.guard.inject("stuck", "shop", 1000)
    else:
        stop = alpha.guard.stop
        monkeypatch.setattr(alpha.guard, "stop", lambda *a, **k: alpha.guard.later(90, lambda: stop(*a, **k)))
    alpha.leave()
    while alpha.up and cluster.now < began + 400:
        cluster.pass_time(1)
    assert cluster.now - began == pytest.approx(duration, abs=3)


def test_changed_timeouts_of_an_agent_apply_without_a_restart():
    cluster = started()
    before = len(cluster.history.records)
    cluster.reload(SERVICES.replace("stop = 3s", "stop = 3s\n timeouts = notify=7s"))
    cluster.pass_time(3)
    events = {one.event for one in cluster.history.records[before:] if isinstance(one, Notified)}
    assert events.isdisjoint(("runs", "ended"))
    units = (runner.unit for runner in cluster.engine("alpha").local.runners.values())
    assert [one.timeouts for unit in units for one in unit.components if one.timeouts] == [(("notify", 7.0),)]


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", [65, 78, 177, 216])
def test_world_recovers_from_failed_stops_at_its_last_fault(seed):
    plan = draw_world(seed)
    assert plan.keys["amf.self_fence"] == "yes"
    assert run(plan).what == ""


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("protection", ["none", "fence", "watchdog"])
def test_rehearsed_failed_stop_runs_a_service_twice_only_without_protection(protection):
    sections = {
        "fence": "amf {\nfence: /usr/local/sbin/power-off\n}\n",
        "watchdog": "amf {\nself_fence: yes\n}\nresources {\nwatchdog_device: /dev/watchdog\n}\n",
    }
    service = "service db {\nagent = ocf:heartbeat:Dummy\nstop = 3s\n}\n"
    files = files_of("alpha beta gamma", service, rest=sections.get(protection, ""))
    failed_stop = Failure("failed stop", service="db")
    assert failed_stop in single(read(files)[1], ())
    effect = perform(Setting(files), Scenario((failed_stop, Failure("cable", (1,))))).effect("db")
    assert (effect.twice > 0, effect.dead) == (protection == "none", False)


def test_agent_that_is_moved_while_it_waits_to_restart_does_not_start():
    cluster = started({})
    for _ in range(3):  # each failure lengthens the wait
        assert cluster.wait(lambda: where(cluster, "db") == ["alpha"], 10)
        cluster.pass_time(0.1)
        cluster.node("alpha").guard.kill("db", "Database")
    unit = next(one.unit for one in cluster.engine().local.runners.values() if one.unit.group.label == "db")
    assert cluster.wait(lambda: unit.starting and not unit.running, 10)
    begin = len(cluster.history.records)
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    cluster.pass_time(3)
    later = (one for one in cluster.history.records[begin:] if isinstance(one, Notified))
    assert [one.incarnation[0] for one in later if one.event == "runs" and "=db" in one.content[0]] == [2]


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_step_that_moves_into_a_new_service_stops_before_it_starts_there(is_cut_off):
    old = "service web {\n nodes = beta\n run = /bin/web\n run = /bin/cache\n}\n"
    new = old.replace(" run = /bin/cache\n", "") + "service cache {\n nodes = alpha\n run = /bin/cache\n}\n"
    cluster = Failover(old).start()
    cluster.pass_time(2)
    assert cluster.node("beta").guard.kernel.holdings
    cluster.node("beta").guard.inject("stuck", "web", 8)
    cluster.reload(new)
    if is_cut_off:
        cluster.pass_time(0.2)
        cluster.partition([1, 3], [2])
    assert cluster.runs("cache", "alpha")
    events = (one for one in cluster.history.records if isinstance(one, Notified))
    held = [(one.event, one.content[0]) for one in events if one.event in ("runs", "ended")]
    moved = [name for event, name in held if event == "runs" and "=web" in name][1]
    assert held.index(("ended", moved)) < next(at for at, one in enumerate(held) if "Sg=cache" in one[1])


def test_agent_that_another_service_runs_after_is_awaited_for_both_stop_timeouts():
    volume = "service lv {\n agent = ocf:sim:Volume\n stop = 2s\n}\n"
    cluster = Failover(volume + "service fs {\n after = lv\n agent = ocf:sim:Files\n stop = 3s\n}\n").start()
    times, units = cluster.engine()._takeover.stop_times, cluster.engine().table.cluster.units
    assert [times.of_unit(unit) for unit in units if unit.nodeid == 1] == [None, 3]
    assert times.of_node(1) == 5
