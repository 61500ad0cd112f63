"""The profile `world` draws the clusters that people run, and its plan steps do what they say."""

from __future__ import annotations

import pytest

from aisexec.services.data.msg.engine import Msg
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.checkers.standing import must_serve
from aisexec_tools.sim.cluster.history import Notified, QuorumState, Regular, Started, Stored, Violation
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import PlanError, parse
from aisexec_tools.sim.services.lck import jobs_once


def text(nodes: int, steps: str, *, before: str = "", quorum: str = "", heal: float = 12) -> str:
    """Return a plan whose nodes all start at once, after the steps `before`."""
    ids = range(1, nodes + 1)
    head = f"seed 1\nnodes {' '.join(map(str, ids))}\nquorum provider=1 {quorum}\nheal {heal}\n{before}\n"
    return head + "".join(f"0 start {nodeid}\n" for nodeid in ids) + steps


def simulated(plan: str) -> Simulation:
    simulation = Simulation(parse(plan), trace=False)
    result = simulation.run()
    assert not result.failed, result.what
    return simulation


def quorate_rings(simulation: Simulation) -> set[tuple[int, ...]]:
    records = simulation.network.history.records
    return {one.members for one in records if isinstance(one, QuorumState) and one.quorate}


def test_seeds_draw_every_kind_of_cluster_and_event() -> None:
    plans = [make_plan(seed, profile="world") for seed in range(200)]
    verbs = {step.verb for plan in plans for step in plan.steps}
    assert verbs >= {
        "corosync",
        "votes",
        "token",
        "rewind",
        "lose",
        "pause",
        "amf.gone",
        "amf.order",
        "lck.job",
    }
    used = {name for plan in plans for name, value in vars(plan.votes).items() if value}
    assert used == {"provider", "two_node", "wait_for_all", "device", "qnetd", "tie_breaker"}
    for plan in plans:
        assert parse(plan.text()) == plan
        assert len({step.arguments for step in plan.steps if step.verb == "lose"}) <= 1


def test_corosync_node_votes_but_is_not_taken_for_aisexec() -> None:
    simulation = simulated(text(3, "3 crash 2", before="0 corosync 3"))
    assert (1, 3) in quorate_rings(simulation)
    assert simulation.network.nodes[1].executive.sync.aisexec_members == {1}
    assert Msg.id not in simulation.network.nodes[3].executive.services


@pytest.mark.parametrize(("restart", "is_due"), [("", True), ("5 crash 1\n6 start 1", False)])
def test_takeover_with_a_corosync_voter_is_due_only_in_a_continued_term(restart: str, is_due: bool) -> None:
    simulation = simulated(text(3, f"4.9 crash 2\n{restart}", before="0 corosync 3"))
    history = simulation.network.history
    assert set(history.alive) == {1, 3}
    assert must_serve(history) is is_due
    ledger = simulation.network.nodes[1].executive.services[Ledger.id]
    assert bool(ledger.decision.clear) is is_due


@pytest.mark.parametrize(
    ("quorum", "is_due"), [("", False), ("tie_breaker=1", True), ("tie_breaker=2", False)]
)
def test_takeover_with_half_of_the_votes_on_corosync_needs_the_tie_breaker(quorum, is_due):
    simulation = simulated(text(3, "5 crash 2", before="0 corosync 3\n0 votes 3 2", quorum=quorum))
    assert (1, 3) in quorate_rings(simulation)
    assert must_serve(simulation.network.history) is is_due
    ledger = simulation.network.nodes[1].executive.services[Ledger.id]
    assert bool(ledger.decision.clear) is is_due


@pytest.mark.parametrize(
    ("before", "quorum", "winner"),
    [("", "tie_breaker=1", 1), ("", "tie_breaker=2", 2), ("0 votes 2 2", "", 2)],
)
def test_one_half_wins_an_even_split(before: str, quorum: str, winner: int) -> None:
    simulation = simulated(text(2, "3 partition 1/2 6", before=before, quorum=quorum))
    assert quorate_rings(simulation) == {(1, 2), (winner,)}


def test_node_with_a_longer_token_timeout_notices_a_partition_later() -> None:
    records = simulated(text(2, "3 partition 1/2 12", before="0 token 2 4", heal=15)).network.history.records
    alone = {one.members: one.at for one in records if isinstance(one, Regular) and one.at > 3}
    assert alone[1,] + 3 < alone[2,]


@pytest.mark.tier("all")
def test_power_cut_takes_ring_ids_back_but_keeps_stored_files() -> None:
    plan = parse(text(2, "3 leave 2\n5 rewind 1 2\n6 start 1\n7 lose 1\n8 start 1"))
    assert not run(plan).failed
    simulation = Simulation(plan, trace=False)
    network, machine = simulation.network, simulation.network.nodes[1].machine
    network.run(4.0, simulation.events_max)
    machine.store("file", b"content")
    network.run(6.5, simulation.events_max)
    own = [one for one in network.history.records if one.incarnation[0] == 1]
    highest = max(one.ring_seq for one in own if isinstance(one, Stored) and one.at < 5)
    assert [one.ring_seq for one in own if isinstance(one, Started)][-1] < highest
    assert (machine.is_first_start, machine.load("file")) == (False, b"content")
    network.run(8.5, simulation.events_max)
    assert (machine.is_first_start, machine.load("file")) == (True, b"")


def test_job_that_runs_nowhere_is_a_violation() -> None:
    history = run(parse(text(2, "9 use 1 11 lck\n9 lck.open 1 11 report\n10 lck.job 1 11 1"))).history
    jobs_once.check(history)
    (ran,) = (one for one in history.records if isinstance(one, Notified) and one.event == "job")
    history.records[history.records.index(ran)] = ran._replace(event="job skipped", content=(1, 10.0))
    history.index = None
    with pytest.raises(Violation, match="runs on no node"):
        jobs_once.check(history)


@pytest.mark.parametrize("step", ["token 1 11", "corosync 9", "votes 1 -1"])
def test_invalid_step_is_refused(step: str) -> None:
    with pytest.raises(PlanError):
        Simulation(parse(text(2, f"0 {step}")), trace=False)


@pytest.mark.tier("all")
def test_watchdog_that_is_lost_without_quorum_is_known_when_the_ring_regains_it() -> None:
    plan = text(3, "3 unplug 3\n8 unvoted 1 8\n8 unvoted 2 8\n", quorum="device=1", heal=24)
    simulation = Simulation(parse(plan), trace=False)
    nodes, seen = simulation.network.nodes, []

    def announce(seconds: float) -> None:
        nodes[2].executive.services[Amf.id]._takeover.set_reset_time(seconds)
        nodes[2].carry_out()

    def look() -> None:
        ledger = nodes[1].executive.services[Ledger.id]
        seen.append((ledger.decision.term is not None, ledger.facts.times[2].reset_ms))

    for at, action in ((2, lambda: announce(12)), (12, look), (13, lambda: announce(0)), (23, look)):
        simulation.network.at(at, action)
    simulation.run()
    assert seen == [(False, 12000), (True, 0)]
