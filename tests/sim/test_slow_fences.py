"""Fence devices that need seconds: a fence outlasts the lease, and a cancelled reboot leaves no node off."""

from dataclasses import replace
from math import inf

import pytest

from aisexec.config.types.failover_time import FENCE_DELAY_MS
from aisexec.icmap import text
from aisexec.services.fencing.power_restore import RESTORE_TIMEOUT, RETRY_INTERVAL, SETTLE_TIME
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.fence_hardware import FenceHardware
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import PlanError, parse
from aisexec_tools.sim.plans.slow_fences import FIRST_SEED
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB
from tests.harness.simulated import FAST

OPTIONAL = {"amf.fence_required": text("no")}
BOARD = device_keys({"board": "fence_ipmilan"}, "board")
CLOUD = device_keys({"cloud": "fence_aws action=reboot"}, "cloud")
TWO_LEVELS = device_keys(
    {"board": "fence_ipmilan ip=board action=reboot", "pdu": "fence_apc ip=pdu"}, "board, pdu"
)
SECONDS = 12.0


def started(keys, nodes=3, services=WEB, **hardware):
    cluster = Failover(services, nodes, keys, replace(FAST, seqno_unchanged_const=3)).start()
    cluster.fence_devices.hardware = FenceHardware(SECONDS, **hardware)
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def fences(cluster, name="beta"):
    return cluster.node(name).executive.services[Ledger.id].fences


def has_logged(cluster, words):
    return any(words in line for line in cluster.log(2))


def actions(cluster):
    return [action for _, action in cluster.fence_devices.switched]


def past_the_lease(keys=BOARD, nodes=3):
    """Return a cluster in which beta has taken over from alpha, and the `off` that it still runs."""
    cluster = started({**keys, **OPTIONAL}, nodes)
    cluster.partition([1], list(range(2, nodes + 1)))
    assert cluster.runs("web", "beta")
    assert cluster.wait(lambda: has_logged(cluster, "Fencing alpha continues after its lease"), 1)
    (off,) = cluster.fence_devices.slow_offs
    assert off.agent_ended_at == inf
    assert cluster.node("alpha").powered
    return cluster, off


def gets_proof(cluster, within=SECONDS + 1):
    return cluster.wait(lambda: fences(cluster, "gamma").absent.get(1).is_confirmed_off, within)


def assert_cancelled(cluster, off):
    assert cluster.wait(lambda: off.agent_ended_at < off.acts_at, 3)
    cluster.pass_time(off.acts_at + 0.5 - cluster.now)
    assert not has_logged(cluster, "Fenced alpha")


def test_takeover_does_not_wait_and_the_proof_follows():
    cluster, _ = past_the_lease()
    assert has_logged(cluster, "takeover follows when fencing succeeds or its lease expires")
    assert cluster.health("beta").nodes[0].reason.endswith("holds no services. It is being fenced.")
    assert gets_proof(cluster)
    assert cluster.health("beta").nodes[0].reason == "It has been fenced."


def test_level_switches_its_second_power_supply_after_the_lease():
    cluster, _ = past_the_lease(device_keys({"a": "fence_apc supply=a", "b": "fence_apc supply=b"}, "a + b"))
    assert gets_proof(cluster, 2 * SECONDS)
    assert not cluster.node("alpha").powered


def test_level_that_fails_after_the_lease_is_the_last_and_restores_the_power():
    cluster, _ = past_the_lease(TWO_LEVELS)
    cluster.fence_devices.unreachable = {"board"}
    assert cluster.wait(lambda: not fences(cluster).fencing.progress(1), 2 * SECONDS)
    assert has_logged(cluster, "Not retrying, because its lease has expired")
    cluster.fence_devices.unreachable = set()
    assert not gets_proof(cluster)
    assert actions(cluster) == ["off", "on"]


@pytest.mark.tier("all")
def test_request_that_joins_after_the_lease_gets_all_levels():
    cluster, _ = past_the_lease(TWO_LEVELS)
    cluster.fence_devices.unreachable = {"board"}
    assert cluster.order(Operation.FENCE, "alpha", at="beta") == "OK"
    assert gets_proof(cluster, 3 * SECONDS)


def test_lease_ends_a_fence_that_waits_for_its_retry():
    cluster = started({**BOARD, **OPTIONAL})
    cluster.fence_devices.fails = True
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.pass_time(0.5)
    cluster.fence_devices.fails = False
    cluster.pass_time(10)
    assert has_logged(cluster, "Retrying in")
    assert not cluster.fence_devices.slow_offs


def test_fresh_term_cancels_and_needs_a_new_off():
    cluster, first = past_the_lease()
    lineage = fences(cluster).decision.lineage
    cluster.node("gamma").end("crash")
    cluster.node("gamma").start()
    assert gets_proof(cluster)
    assert fences(cluster).decision.lineage > lineage
    last = cluster.fence_devices.slow_offs[-1]
    assert first.agent_ended_at < first.acts_at <= last.agent_ended_at


def confirm_off(cluster):
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"


CANCELLATIONS = {
    "return": lambda cluster: cluster.partition([1, 2, 3]),
    "maintenance": lambda cluster: cluster.order(Operation.MAINTENANCE_ON, "cluster", at="gamma"),
    "confirm-off": confirm_off,
    "no-quorum": lambda cluster: cluster.partition([1], [2], [3]),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("cause", CANCELLATIONS)
def test_everything_but_the_lease_cancels(cause):
    cluster, off = past_the_lease()
    CANCELLATIONS[cause](cluster)
    assert_cancelled(cluster, off)


def test_stop_that_succeeds_cancels():
    database = "service db {\n agent = ocf:sim:Database\n nodes = alpha beta\n}\n"
    cluster = started({**BOARD, **OPTIONAL}, services=WEB + database)
    cluster.node("alpha").guard.inject("stuck", "db", 2)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db", "Database") == ["beta"], SECONDS)
    assert_cancelled(cluster, *cluster.fence_devices.slow_offs)


def test_node_that_returns_and_is_lost_again_needs_a_new_off():
    cluster, first = past_the_lease()
    cluster.partition([1, 2, 3])
    cluster.settle([1, 2, 3])
    cluster.pass_time(0.5)
    cluster.partition([1], [2, 3])
    assert gets_proof(cluster)
    _, second = cluster.fence_devices.slow_offs
    assert first.agent_ended_at < second.at


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("event", ["reload", "continued-term"])
def test_fence_outlasts(event):
    cluster, off = past_the_lease(nodes=5)
    if event == "reload":
        cluster.reload(WEB, at="beta")
    else:
        cluster.node("epsilon").leave()
    assert gets_proof(cluster)
    assert cluster.fence_devices.slow_offs == [off]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("how", ["restart", "leave", "power"])
def test_fencer_that_ends_waits_for_nothing_and_leaves_no_proof(how):
    cluster, off = past_the_lease(nodes=5)
    beta = cluster.node("beta")
    {"restart": lambda: beta.restart(0.2), "leave": beta.leave, "power": beta.power_off}[how]()
    assert cluster.wait(lambda: not beta.up, 2)
    assert not gets_proof(cluster, off.acts_at + 1 - cluster.now)
    assert len(cluster.running("web")) == 1


def stopped_by_the_cloud():
    """Return a cluster in which the paused alpha has returned, and has then obeyed the cancelled `off`."""
    cluster = started(CLOUD, graceful=1)
    alpha = cluster.node("alpha")
    alpha.pause()
    assert cluster.wait(lambda: cluster.fence_devices.stopping, 5)
    alpha.resume()
    cluster.settle([1, 2, 3])
    assert cluster.wait(lambda: not alpha.powered, SECONDS)
    assert cluster.health("beta").nodes[0].reason == "It has left cleanly."
    assert has_logged(cluster, "Could not power alpha on after an unfinished fence")
    return cluster


@pytest.mark.parametrize("reloads", [False, True])
def test_cloud_node_whose_fence_was_cancelled_is_started_again(reloads):
    cluster = stopped_by_the_cloud()
    if reloads:
        cluster.reload(WEB, at="beta")
    assert cluster.wait(lambda: cluster.node("alpha").up, RETRY_INTERVAL + 1)
    cluster.settle([1, 2, 3])
    cluster.node("alpha").leave()  # an operator's shutdown, which has to last
    cluster.pass_time(RETRY_INTERVAL + 1)
    assert actions(cluster) == ["off", "on"]


OBSTACLES = {
    "confirm-off": confirm_off,
    "no-quorum": CANCELLATIONS["no-quorum"],
    "restart": lambda cluster: cluster.node("beta").restart(0.2),
    "power": lambda cluster: cluster.node("beta").power_off(),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_on_is_not_repeated_after(obstacle):
    cluster = stopped_by_the_cloud()
    OBSTACLES[obstacle](cluster)
    cluster.pass_time(RETRY_INTERVAL + 1)
    assert actions(cluster) == ["off"]


@pytest.mark.tier("all")
def test_on_is_repeated_for_five_minutes_only():
    cluster = stopped_by_the_cloud()
    cluster.fence_devices.fails = True
    cluster.pass_time(RESTORE_TIMEOUT)
    cluster.fence_devices.fails = False
    cluster.pass_time(RETRY_INTERVAL + SETTLE_TIME)
    assert has_logged(cluster, "may have left alpha powered off")
    assert actions(cluster) == ["off"]


@pytest.mark.parametrize("profile", ["world", "operator"])
def test_share_of_the_plans_has_a_slow_device_and_a_delay_that_fits(profile):
    plans = [make_plan(seed, profile=profile) for seed in range(2 * FIRST_SEED)]
    slow = [plan for plan in plans if plan.fence.seconds]
    assert 5 < len(slow) < FIRST_SEED / 2
    for plan in slow:
        assert plan.seed >= FIRST_SEED
        assert 1 <= plan.fence.seconds <= 30
        assert len(plan.nodes) > 2 or (plan.fence.delay or FENCE_DELAY_MS / 1000) > plan.fence.seconds
        assert parse(plan.text()).fence == plan.fence


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("fault", "seed"),
    [("fence-ends-with-lease", 297), ("fence-leaver-stays-off", 3159), ("fence-one-on", 3159)],
)
def test_generated_plan_finds_the_planted_fault(fault, seed):
    assert run(make_plan(seed, profile="world"), mutation=fault).violation.property == "slow fences"


@pytest.mark.parametrize("setting", ["speed=1", "seconds=-1", "seconds=nan", "delay=inf", "seconds"])
def test_invalid_fence_line_is_refused(setting):
    with pytest.raises(PlanError):
        parse(f"seed 1\nnodes 1\nfence {setting}\nheal 1\n")
