"""The ledger's rules, as an operator sees them. The plans `found/ledger-*` and `found/world-*` add to these.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.types.lease_length import takeover_time
from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text, u8, u32
from aisexec.services.corosync.votequorum.config import TWO_NODE_KEY
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.explanations import LEVEL_KEY, WAITING_KEY
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Answered, Notified
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import Failover
from tests.harness.shared.sim.clusters import power_off, running
from tests.harness.shared.sim.configurations import WEB
from tests.harness.shared.sim.nodes import ledger, stored
from tests.unit.services.ledger.support import IN_MAINTENANCE

NO_QUORUM = "this node has no quorum; run the command on a node that has"


def test_two_survivors_of_three_keep_their_locks_and_grant_others_once_the_third_is_released():
    cluster = running()
    beta = ledger(cluster, "beta")
    lineage = beta.decision.lineage
    power_off(cluster, "alpha")
    cluster.settle([2, 3])
    assert cluster.wait(lambda: beta.decision.term, 0.1)
    assert (beta.decision.lineage, beta.decision.claim(Use.LOCKS)) == (lineage, Claim.OWN)
    assert not beta.decision.is_released(1, Use.LOCKS)
    within = takeover_time(beta.decision.lease)
    assert cluster.wait(lambda: beta.decision.claim(Use.LOCKS) is Claim.EVERYTHING, within)


def test_cluster_that_starts_without_a_node_waits_one_lease_and_says_so():
    cluster = Failover(WEB, 3)
    for name in ("alpha", "beta"):
        cluster.node(name).start()
    alpha = ledger(cluster, "alpha")
    assert cluster.wait(lambda: alpha.decision.term, 10)
    assert alpha.decision.claim(Use.LOCKS) is Claim.NOTHING
    assert alpha.explain.waiting_for(Use.LOCKS)[0].startswith("the lease of gamma to expire, in ")
    assert alpha.context.map.text(WAITING_KEY) == "gamma"
    within = takeover_time(alpha.decision.lease) + 0.1
    assert cluster.wait(lambda: alpha.decision.claim(Use.LOCKS) is Claim.EVERYTHING, within)
    assert alpha.context.map.text(WAITING_KEY) == ""


@pytest.mark.parametrize(("operation", "entity"), [(Operation.LOCK, "gamma"), (Operation.GONE, "alpha")])
def test_node_without_quorum_refuses_commands(operation, entity):
    cluster = running()
    cluster.partition([1, 2], [3])
    cluster.settle([3])
    assert cluster.order(operation, entity, at="gamma") == NO_QUORUM


def test_maintenance_survives_a_restart_of_all_other_nodes():
    cluster = running()
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.partition([1], [2, 3])
    power_off(cluster, "beta", "gamma")
    for name in ("beta", "gamma"):
        cluster.node(name).start()
    cluster.pass_time(30)
    assert cluster.running("web") == ["alpha"]
    assert "alpha to rejoin. Bring alpha back" in cluster.why("web", at="beta")[-1]


def test_damaged_ledger_file_is_replaced_from_the_other_nodes():
    cluster = running()
    gamma = cluster.node("gamma")
    power_off(cluster, "gamma")
    gamma.disk.store(LEDGER_FILE, b"\0" * 40)
    gamma.start()
    cluster.settle([1, 2, 3])
    assert cluster.wait(lambda: stored(gamma) == stored(cluster.node("alpha")), 1)
    assert not stored(gamma).is_changing
    assert any("Ignoring the file ledger" in line for line in map(str, cluster.log(3)))


def test_cluster_publishes_its_protocol_level():
    cluster = running()
    assert ledger(cluster, "beta").context.map.number(LEVEL_KEY) == 13
    node = cluster.node("alpha")
    for is_previous, level in (True, 12), (False, 13):
        node.is_previous_release = is_previous
        node.end("crash")
        node.start()
        cluster.pass_time(10.0)
        assert ledger(cluster, "beta").context.map.number(LEVEL_KEY) == level
        assert {cluster.engine(name).table.protocol_level for name in ("alpha", "beta")} == {level}


def test_cron_job_runs_on_the_survivor_of_two_nodes_after_fencing():
    result = run(
        parse(Path(__file__).with_name("found").joinpath("ledger-cron-on-two-nodes.plan").read_text())
    )
    jobs = [one for one in result.history.records if isinstance(one, Notified) and one.event == "job"]
    assert [job.content[0] for job in jobs] == [1, 3]


def test_node_that_is_absent_at_the_start_is_fenced_after_one_lease_without_a_boot_time():
    cluster = Failover(WEB, 3, {"amf.fence": text("/usr/local/sbin/power-off"), "amf.boot_time": u32(0)})
    for name in ("alpha", "beta"):
        cluster.node(name).start()
    alpha = ledger(cluster, "alpha")
    assert cluster.wait(lambda: alpha.decision.term, 10)
    lease = alpha.decision.lease
    assert not cluster.wait(lambda: cluster.fence_devices.switched or cluster.running("web"), lease)
    assert cluster.runs("web", "alpha")
    assert cluster.fence_devices.switched == [("gamma", "off")]


def test_two_node_takeover_does_not_apply_to_a_peer_that_is_already_lost():
    cluster = running(2, quorum=QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True))
    cluster.partition([1], [2])
    cluster.settle([2])
    beta = cluster.node("beta")
    beta.executive.map.set("amf.two_node_takeover", text("yes"))
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 20)


def test_absent_voter_without_a_fence_device_blocks_nothing():
    cluster = Failover(WEB.replace("}", " nodes = alpha beta\n}"), 3, {"amf.fence": text("fence_ipmilan")})
    for name in ("alpha", "beta"):
        cluster.node(name).start()
    assert cluster.runs("web", "alpha")
    assert ledger(cluster, "alpha").decision.claim(Use.LOCKS) is Claim.EVERYTHING


def test_node_that_is_cut_off_cannot_lift_its_own_lease_with_two_node():
    cluster = running(2)
    cluster.partition([1], [2])
    cluster.settle([1])
    cluster.node("alpha").executive.map.set(TWO_NODE_KEY, u8(1))
    assert ledger(cluster, "alpha").fences.is_two_node
    assert ledger(cluster, "alpha").decision.may_be_replaced(Use.SERVICES)


def test_node_that_is_upgraded_in_maintenance_starts_without_a_lease():
    cluster = running()
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    alpha = cluster.node("alpha")
    alpha.leave()
    cluster.settle([2, 3])
    alpha.disk.store(LEDGER_FILE, IN_MAINTENANCE)
    alpha.start()
    assert Use.SERVICES in ledger(cluster, "alpha").facts.memory.charters.unleased_for(1)


DEVICE = "seed 1\nnodes 1 2\nquorum provider=1 device=1\nheal 60\n0 start 1\n0 start 2\n1 use 1 10 amf\n"


def records_of(plan):
    result = run(parse(plan))
    assert not result.failed, result.what
    return result.history.records


@pytest.mark.tier("all")
def test_majority_that_waits_for_all_nodes_accepts_proof_despite_a_tie_breaker():
    plan = "seed 1\nnodes 1 2 3\nquorum provider=1 wait_for_all=1 tie_breaker=1\nheal 20\n"
    plan += "".join(f"0 start {nodeid}\n2 unplug {nodeid}\n" for nodeid in (1, 2, 3))
    plan += "3 start 1\n3 start 2\n5 use 1 10 amf\n6 amf.gone 1 10 3\n"
    plan += "7 use 2 12 lck\n7 lck.open 2 12 one\n7 lck.hold 2 12 1000\n"
    assert any(isinstance(one, Notified) and one.event == "works" for one in records_of(plan))


def test_maintenance_is_acknowledged_only_when_the_node_needs_no_lease():
    cluster = running()
    cluster.profile = replace(cluster.profile, latency=0.02)  # its announcement is in flight for a while
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    assert ledger(cluster, "alpha").explain.is_unleased(1)


@pytest.mark.tier("all")
def test_maintenance_is_refused_while_the_peer_could_boot_without_knowing_of_it():
    records = records_of(DEVICE + "8 leave 2\n12 use 1 11 amf\n12 amf.order 1 11 maintenance_on cluster\n")
    errors = [one.error for one in records if isinstance(one, Answered) and 12 <= one.at < 13]
    assert CsError.BAD_OPERATION in errors


@pytest.mark.tier("all")
@pytest.mark.parametrize(("fault", "takes_over"), [("unplug", True), ("lose", False)])
def test_node_with_a_new_disk_does_not_take_over_on_the_vote_of_the_device(fault, takes_over):
    records = records_of(DEVICE + f"8 unplug 1\n8 {fault} 2\n10 start 2\n1 use 1 10 amf\n")
    starts = [
        one for one in records if isinstance(one, Notified) and one.event == "runs" and 10 < one.at < 60
    ]
    assert bool(starts) == takes_over


CONFIRMED = "15 use 1 10 amf\n16 amf.gone 1 10 4\n16 amf.gone 1 10 5\n"


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("more", "claim"),
    [("", Claim.NOTHING), (CONFIRMED, Claim.EVERYTHING), ("12 start 4\n", Claim.EVERYTHING)],
)
def test_missing_nodes_need_proof_unless_the_intact_disks_are_a_majority(more, claim):
    plan = "seed 1\nnodes 1 2 3 4 5\nquorum provider=1\nheal 25\n"
    plan += "".join(f"0 start {nodeid}\n" for nodeid in range(1, 6))
    plan += "5 unplug 1\n5 unplug 2\n5 lose 3\n5 unplug 4\n5 unplug 5\n6 start 1\n6 start 2\n6 start 3\n"
    simulation = Simulation(parse(plan + more), trace=False)
    assert not simulation.run().what
    decision = simulation.network.nodes[1].executive.services[Ledger.id].decision
    assert decision.claim(Use.LOCKS) is claim
