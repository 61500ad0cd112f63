"""A daemon that restarts cleanly hands over what it knew, and warns where that does not suffice."""

from __future__ import annotations

import json
from unittest.mock import patch

import pytest

from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec.icmap import text
from aisexec.services.failover.alerts.engine import Alerts
from aisexec.services.failover.alerts.limits import TRANSITION_TIME
from aisexec.services.failover.amf.cluster.restarts import INTERRUPTS
from aisexec.services.ledger import terms
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.stack import Totem
from aisexec_guard.protocol import HANDOVER_TIMEOUT
from aisexec_ipc.layouts.amf import AmfRequest, Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import Failover
from tests.harness.shared.sim.alerts import sent
from tests.harness.shared.sim.amf_two_servers import KEYS
from tests.harness.shared.sim.configurations import TWO, WEB

FENCE = {"amf.fence": text("/sbin/fence --off")}


def started(count, keys=(), quorum=QuorumOptions(), conf=WEB):  # noqa: B008
    cluster = Failover(conf, count, dict(keys), quorum=quorum).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def survivor(conf=WEB):
    """Return a `two_node` cluster in which alpha has fenced beta."""
    cluster = started(2, {**KEYS, **FENCE}, TWO, conf)
    cluster.node("beta").power_off()
    absent = ledger(cluster).fences.absent
    assert cluster.wait(lambda: absent.select(lambda node: node.is_confirmed_off) == [2], 20.0)
    cluster.pass_time(1)
    return cluster


def ledger(cluster, name="alpha"):
    return cluster.node(name).executive.services[Ledger.id]


def interruptions(cluster, during, seconds=12.0):
    since = len(cluster.history.records)
    during()
    cluster.pass_time(seconds)
    return [one for one in cluster.history.records[since:] if getattr(one, "event", "") == "ended"]


def test_survivor_serves_as_before_its_restart():
    cluster = survivor()
    cluster.node("alpha").guard.software.break_fence_devices("fails", 1000)
    for _ in range(2):
        assert not interruptions(cluster, lambda: cluster.node("alpha").restart(0.3), 5.0)
        assert cluster.health().quorate
        assert ledger(cluster).decision.is_sole
        assert "fenced" in cluster.health().nodes[1].reason
        assert "confirmed" not in cluster.health().nodes[1].reason
    assert cluster.order(Operation.RESTART, "web") == "OK"
    cluster.pass_time(1)
    cluster.node("alpha").guard.kill("web")
    assert cluster.runs("web", "alpha", within=2.0)
    cluster.node("beta").start()
    cluster.settle(cluster.nodes)
    assert cluster.running("web") == ["alpha"]


def test_survivor_still_awaits_a_peer_that_was_not_proven_off():
    cluster = started(2, KEYS, TWO)
    cluster.partition([1], [2])
    cluster.pass_time(5)
    assert not interruptions(cluster, lambda: cluster.node("beta").restart(0.3))
    assert cluster.health("beta").quorate
    assert not ledger(cluster, "beta").decision.clear
    assert cluster.running("web") == ["alpha"]


def test_two_of_three_nodes_continue_their_term():
    cluster = started(3)
    cluster.node("gamma").power_off()
    cluster.pass_time(8)
    assert not interruptions(cluster, lambda: cluster.node("alpha").restart(0.3))


def crash(node):
    node.guard.restart("kill")


def late(node):
    node.restart(HANDOVER_TIMEOUT + 1)


def crash_of_the_successor(node):
    node.restart(0.3)
    node.world.later(0.5, lambda: crash(node))


def behind(node):
    with patch.object(Totem, "is_up_to_date", False):
        node.restart(0.3)
        node.world.pass_time(0.25)


def damaged(change):
    def restart(node):
        keep = node.guard.hand_over
        node.guard.hand_over = lambda text: keep(change(text))
        node.restart(0.3)

    return restart


FALLBACKS = {
    "crash": crash,
    "late": late,
    "given out once": crash_of_the_successor,
    "behind": behind,
    "cut short": damaged(lambda text: text[:-9]),
    "other format": damaged(lambda text: text.replace(f'"{Ledger.id}":[', f'"{Ledger.id}":[1,')),
    "other ring": damaged(lambda text: json.dumps({**json.loads(text), "ring": 1})),
}


@pytest.mark.tier("all", after=2)
@pytest.mark.parametrize("restart", FALLBACKS.values(), ids=FALLBACKS)
def test_survivor_without_a_handover_needs_the_operator(restart):
    cluster = survivor()
    assert not interruptions(cluster, lambda: restart(cluster.node("alpha")), HANDOVER_TIMEOUT + 6)
    assert not cluster.health().quorate
    assert "run: aisctl node confirm-off beta" in cluster.health().problems[0].next_step
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.wait(lambda: ledger(cluster).decision.is_sole, 5.0)


def test_restart_does_not_report_the_fence_again():
    cluster = survivor("alert a {\n run = /bin/page\n events = node quorum\n}\n" + WEB)
    cluster.pass_time(5)
    before = sent(cluster, "a")
    assert ("alpha", "node_fenced", "beta") in before
    cluster.node("alpha").restart(0.3)
    cluster.pass_time(8)
    assert sent(cluster, "a") == before


def test_alert_asks_for_confirm_off_after_a_crash():
    cluster = survivor("alert a {\n run = /bin/page\n events = quorum\n}\n" + WEB)
    crash(cluster.node("alpha"))
    assert cluster.wait(lambda: sent(cluster, "a"), TRANSITION_TIME + 10)
    assert sent(cluster, "a") == [("alpha", "quorum_lost", "alpha")]
    ((event, _),) = cluster.node("alpha").executive.services[Alerts.id].history.pending.values()
    assert "run: aisctl node confirm-off beta" in event.text


@pytest.mark.parametrize("how", ["upgrade", "kill"])
def test_history_survives_on_a_lone_node(how):
    cluster = survivor()
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(3)
    before = cluster.rows(AmfRequest.HISTORY)
    cluster.node("alpha").guard.restart(how)
    cluster.pass_time(5)
    assert len(before) > 1
    assert [one for one in cluster.rows(AmfRequest.HISTORY) if one in before] == before
    assert [one.node for one in ledger(cluster).fences.monitor.history.actions] == ["beta"]


def restart_warning(cluster, at="alpha"):
    return "".join(one for one in cluster.health(at).warnings if one.startswith(INTERRUPTS))


def test_lone_survivor_with_a_quorum_device_is_warned():
    cluster = started(2, quorum=QuorumOptions(device=DeviceOptions(votes=1, timeout=2000, sync_timeout=6000)))
    assert not restart_warning(cluster)
    assert not interruptions(cluster, lambda: cluster.node("alpha").restart(0.3), 8.0)
    cluster.node("beta").power_off()
    cluster.pass_time(12)
    assert "without beta. Bring beta back first" in restart_warning(cluster)
    assert interruptions(cluster, lambda: cluster.node("alpha").restart(0.3), 0.2), "it stops cleanly"
    assert cluster.runs("web", "alpha", within=30.0)


def test_self_fence_is_warned_of_outside_maintenance():
    cluster = started(3, {"amf.self_fence": text("yes"), "resources.watchdog_device": text("/dev/watchdog")})
    assert "self_fence" in restart_warning(cluster)
    assert not restart_warning(cluster, "gamma"), "it runs nothing"
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(1)
    assert not restart_warning(cluster)


def test_status_names_an_older_guard():
    cluster = started(3)
    cluster.node("gamma").power_off()
    cluster.pass_time(8)
    assert not cluster.health().warnings
    cluster.node("alpha").guard.release = "1.13.0"
    assert "The guard on alpha is still of release 1.13.0" in cluster.health().warnings[-1]


BOTH_LEAVE = """
seed 1
nodes 1 2
quorum provider=1 two_node=1
heal 14
0 start 1
0 start 2
3 restart 1 1
3 restart 2 1
3.5 partition 1/2 10
7 use 1 11 lck
7 lck.open 1 11 one
7 lck.hold 1 11 1000
7 use 2 12 lck
7 lck.open 2 12 one
7 lck.hold 2 12 1000
"""


def test_two_nodes_with_proof_of_each_other_are_no_witnesses():
    assert not run(parse(BOTH_LEAVE)).what
    with patch.object(terms, "stays_witness", lambda charters, has_left_others: True):
        assert "lock exclusion" in run(parse(BOTH_LEAVE)).what
