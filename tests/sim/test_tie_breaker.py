"""Under `auto_tie_breaker`, at most one half of the cluster acts."""

from pathlib import Path

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.corosync.votequorum import tie_breaker
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.ledger.charter import Voters
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB

LOWEST = TieBreaker.LOWEST


def running():
    quorum = QuorumOptions(expected_votes=4, tie_breaker=LOWEST, configured_tie_breaker=LOWEST)
    cluster = Failover(WEB, 4, quorum=quorum).start()
    assert cluster.runs("web", "alpha")
    return cluster


@pytest.mark.tier("all")
def test_without_the_rule_both_halves_grant_one_lock(monkeypatch):
    plan = parse(Path(__file__).with_name("found").joinpath("ledger-two-tie-breakers.plan").read_text())
    assert not run(plan).failed
    monkeypatch.setattr(Voters, "has_most_votes", lambda self, nodes, with_device: len(nodes) >= 2)
    assert "lock" in run(plan).violation.property


@pytest.mark.parametrize("winners", [{1, 2, 3, 4}, {1}])
def test_checker_finds_a_wrong_verdict_among_nodes_of_one_majority(monkeypatch, winners):
    starts = "".join(f"0 start {nodeid}\n" for nodeid in range(1, 5))
    head = "seed 1\nnodes 1 2 3 4\nquorum provider=1 tie_breaker=1\nheal 20\n"
    plan = parse(f"{head}{starts}8 partition 1,2/3,4 12\n")
    monkeypatch.setattr(tie_breaker, "has_tie_breaker", lambda ballot: ballot.us.nodeid in winners)
    assert run(plan).violation.property == "quorum"


def test_half_with_the_tie_breaker_of_the_nodelist_takes_over():
    cluster = running()
    cluster.partition([1], [2, 3, 4])
    cluster.settle([2, 3, 4])
    cluster.pass_time(1)
    cluster.partition([1, 4], [2, 3])
    cluster.pass_time(30)
    assert cluster.node("alpha").executive.quorate
    assert cluster.node("beta").executive.quorate
    assert cluster.running("web") == ["alpha"]


@pytest.mark.parametrize(("restarted", "other"), [("alpha", "beta"), ("beta", "alpha")])
def test_half_with_a_restarted_node_waits_until_the_expected_votes_are_lowered(restarted, other):
    cluster = running()
    cluster.partition([1, 2], [3, 4])
    cluster.settle([1, 2])
    cluster.node(restarted).power_off()
    cluster.node(restarted).start()
    cluster.pass_time(30)
    executive = cluster.node(other).executive
    assert executive.quorate
    assert not cluster.node(restarted).executive.quorate
    assert cluster.running("web") == []
    wait = cluster.why("web", at=restarted)[-1]
    assert wait.startswith("Waiting for quorum.")
    assert "run: corosync-quorumtool -e 2 " in wait
    if restarted == "alpha":  # it is the coordinator
        assert cluster.why("web", at=other)[-1].startswith("Waiting for quorum on alpha. Bring gamma, delta")
    executive.services[VoteQuorum.id].send_expected_votes(2)
    assert cluster.wait(lambda: cluster.running("web"), 30)
