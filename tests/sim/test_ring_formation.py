"""An attempt to form a ring that fails costs far less than a token timeout, and few rounds synchronise it."""

from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

import pytest

from aisexec.services.base.messages import BARRIER, GROUP_SYNC
from aisexec.totem import commit, consensus, wire
from aisexec.totem.core import State
from aisexec.totem.limits import RESEND_FORMING
from aisexec_tools.sim.cluster.history import Regular
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.simulated import EVENTS_MAX, FAST, formed

ALL = (1, 2, 3, 4)
LONG = replace(FAST, token=22.5, consensus=27.0, token_retransmit=5.3, hold=0.2, join=0.05)
"""The timeouts of 32 nodes."""
SOON = 1.0


def apart():
    """Return a cluster in which each node has a ring of its own."""
    cluster = formed(ALL, settings=LONG)
    cluster.partition(*([nodeid] for nodeid in ALL))
    for nodeid in ALL:
        cluster.settle([nodeid], within=60)
    cluster.pass_time(1)
    return cluster


def is_commit_token(frame):
    return frame[3] == wire.FrameType.COMMIT_TOKEN


def stop_in_commit(cluster):
    """Let 1, 2 and 3 agree on a ring, whose commit token does not reach 3."""

    def drop(source, target, frame):
        return target == 3 and is_commit_token(frame)

    cluster.drop = drop
    second = cluster.totem(2).core
    assert cluster.wait(lambda: second.state is State.COMMIT and second.new_memb == (1, 2, 3), SOON)


@pytest.mark.tier("all")
def test_member_that_hears_of_another_node_ends_the_attempt():
    cluster = apart()
    cluster.partition([1, 2, 3], [4])
    stop_in_commit(cluster)
    cluster.faults.clear()
    assert cluster.wait(lambda: 4 in cluster.totem(3).core.proc, SOON)
    cluster.heal()
    cluster.settle(ALL, within=SOON)


def test_member_that_leaves_ends_the_attempt():
    cluster = formed(ALL, settings=LONG)
    cluster.nodes[4].leave()
    stop_in_commit(cluster)
    cluster.nodes[3].leave()
    cluster.settle([1, 2], within=SOON)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("token_seq", range(1, 2 * len(ALL) + 1))
def test_commit_token_is_retransmitted_soon_wherever_it_is_lost(token_seq):
    cluster = apart()
    cluster.heal()
    lost = []

    def drop(source, target, frame):
        token = wire.read_commit_token(frame) if is_commit_token(frame) else None
        if token is None or (token.addr, token.token_seq) != (ALL, token_seq) or len(lost) == 2:
            return False
        lost.append(token)
        return True

    cluster.drop = drop
    cluster.settle(ALL, within=SOON)
    assert len(lost) == 2


def resend_intervals(is_wanted):
    """Let 4 leave, and lose the first token to 3 that is wanted five times. Return the times between them."""
    cluster = formed(ALL, settings=LONG)
    copies, times = [], []

    def drop(source, target, frame):
        if target != 3 or len(times) == 5:
            return False
        is_lost = frame in copies if copies else is_wanted(cluster.totem(source).core, frame)
        if is_lost:
            copies.append(frame)
            times.append(cluster.now)
        return is_lost

    cluster.drop = drop
    cluster.nodes[4].leave()
    cluster.settle([1, 2, 3])
    return [later - earlier for earlier, later in pairwise(times)]


def is_new_token(core, frame):
    return frame[3] == wire.FrameType.ORF_TOKEN and len(core.new_memb) == 3


PHASES = {
    "commit": lambda core, frame: is_commit_token(frame),
    "recovery": lambda core, frame: is_new_token(core, frame) and core.state is State.RECOVERY,
    "synchronisation": lambda core, frame: is_new_token(core, frame) and core.state is State.OPERATIONAL,
}


@pytest.mark.parametrize("phase", PHASES)
def test_token_is_retransmitted_at_a_steady_pace_while_the_ring_forms(phase):
    assert resend_intervals(PHASES[phase]) == pytest.approx([RESEND_FORMING] * 4, abs=0.002)


@pytest.mark.parametrize("phase", ["commit", "recovery"])
def test_interval_doubles_if_the_representative_may_run_corosync(phase):
    def without_mark(core):
        return commit.create_commit_token(core)._replace(retrans_flg=0)

    with patch.object(consensus, "create_commit_token", without_mark):
        assert resend_intervals(PHASES[phase]) == pytest.approx([0.05, 0.1, 0.2, 0.4], abs=0.002)


def test_new_ring_is_synchronised_with_four_barriers():
    cluster = formed(ALL)
    totem = cluster.totem(1)
    with patch.object(totem, "submit", wraps=totem.submit) as submit:
        cluster.nodes[4].leave()
        cluster.settle([1, 2, 3])
    sent = [call.args[1][0] for call in submit.call_args_list if call.args[0] == GROUP_SYNC]
    assert [len(message) for message in sent[1:]] == [BARRIER.size] * 4


def test_few_joins_are_sent_while_early_consensus_collects_evidence():
    plan = parse("""
        seed 1
        nodes 1 2 3
        quorum provider=1
        timeouts token=22.5 consensus=27 token_retransmit=5.3 hold=4.2 join=0.05 early_consensus=1
        heal 30
        0 start 1
        0 start 2
        0 start 3
        3 crash 3
    """)
    network = Simulation(plan, trace=False).network
    network.run(3, EVENTS_MAX)
    totem = network.nodes[1].executive.totem
    before = totem.stats.memb_join_tx
    network.run(27, EVENTS_MAX)
    assert totem.members == (1, 2)
    assert totem.stats.memb_join_tx - before <= 10  # one every 50 ms would be about 20


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(1, 4))
def test_rings_merge_soon_after_a_switch_restart(seed):
    nodes = range(1, 9)
    plan = parse(f"""
        seed {seed}
        nodes {" ".join(map(str, nodes))}
        network knet=1 latency=0.001 spread=0.02
        timeouts token=22.5 consensus=27 token_retransmit=5.3 hold=4.2 join=0.05 early_consensus=1
        heal 30
        3 partition {"/".join(map(str, nodes))} 27
    """ + "\n".join(f"0 start {nodeid}" for nodeid in nodes))  # fmt: skip
    result = run(plan)
    assert not result.failed, result.what
    merged = max(record.at for record in result.history.records if isinstance(record, Regular))
    assert 30 < merged < 33


def test_three_rings_merge_as_soon_as_their_failed_attempts_have_ended():
    plan = parse(Path(__file__).with_name("found").joinpath("queues-930342.plan").read_text())
    rings = [one for one in run(plan, trace=False).history.records if isinstance(one, Regular)]
    assert len(rings[-1].members) == 5
    assert rings[-1].at - plan.heal < 3 * plan.timeouts["consensus"]
