"""A node that its fence device reports off costs neither the consensus timeout nor `fence_delay`."""

from __future__ import annotations

import re

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text, u32
from aisexec.totem.settings import Settings
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.fence_devices import HANGS
from aisexec_tools.sim.rehearsal.failures import Failure
from aisexec_tools.sim.rehearsal.files import File, Files
from aisexec_tools.sim.rehearsal.scenario import Scenario, Setting, perform
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import TWO, WEB
from tests.harness.shared.sim.nodes import members
from tests.harness.shared.sim.rehearsal import cluster as rehearsed

DEFAULT = Settings()
BEFORE_CONSENSUS = DEFAULT.token + DEFAULT.consensus - DEFAULT.hold - 0.1
"""No consensus timeout has expired this long after a failure, even if the token was being held."""


def configured(count, fence="fence_ipmilan username=admin"):
    keys = {"amf.fence": text(fence)}
    for place in range(count):
        keys[f"nodelist.node.{place}.nodeid"] = u32(place + 1)
        keys[f"nodelist.node.{place}.fence"] = text(f"ip=192.0.2.10{place}")
    return Failover(WEB, count, keys, DEFAULT, TWO if count == 2 else QuorumOptions())


def running(cluster):
    assert cluster.start().runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def reports(cluster, nodeid):
    return [line for line in cluster.log(nodeid) if "fence device reports" in line]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, 3, 5])
def test_node_that_is_off_is_replaced_soon_after_the_token_timeout(count):
    cluster = running(configured(count))
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta", within=DEFAULT.token + 1)
    assert cluster.fence_devices.switched == [("alpha", "off")], "the report does not replace fencing"
    assert "left: 1 (no response, and its fence device reports it off)" in reports(cluster, 2)[-1]
    assert not any(reports(cluster, nodeid) for nodeid in range(3, count + 1)), "only one member asks"


@pytest.mark.tier("all")
@pytest.mark.parametrize("count", [2, 3])
def test_outage_that_ends_before_the_consensus_timeout_changes_nothing(count):
    cluster = running(configured(count))
    cluster.partition([1], range(2, count + 1))
    assert not cluster.wait(lambda: 1 not in members(cluster), BEFORE_CONSENSUS)
    cluster.heal()
    assert not cluster.wait(lambda: 1 not in members(cluster) or cluster.running("web") != ["alpha"], 15)
    assert cluster.fence_devices.switched == []


def test_report_is_no_proof():
    cluster = running(configured(2))
    cluster.node("alpha").power_off()
    assert cluster.wait(lambda: reports(cluster, 2), DEFAULT.token + 1)
    cluster.fence_devices.fails = True
    cluster.pass_time(20)
    assert cluster.running("web") == []


def test_report_does_not_decide_a_later_fence_race():
    cluster = running(configured(2))
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    cluster.node("alpha").power_on()
    cluster.settle(cluster.nodes)
    cluster.pass_time(0.5)
    assert cluster.order(Operation.SI_SWAP, "web", "alpha") == "OK"
    assert cluster.runs("web", "alpha")
    cluster.partition([1], [2])
    cluster.pass_time(20)
    assert cluster.fence_devices.switched == [("alpha", "off"), ("beta", "off")]


def test_ring_is_not_delayed_if_only_some_of_the_lost_nodes_are_off():
    cluster = running(configured(5))
    cluster.fence_devices.delay = 2.0
    cluster.node("delta").power_off()
    cluster.partition([1, 2, 3], [5])
    assert not cluster.wait(lambda: len(members(cluster)) < 5, BEFORE_CONSENSUS)
    assert cluster.wait(lambda: members(cluster) == [1, 2, 3], 1)
    assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 10)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("case", ["corosync", "command", "maintenance", "fails", "hangs"])
def test_consensus_timeout_applies_without_a_report(case):
    cluster = configured(3, "/usr/local/sbin/power-off") if case == "command" else configured(3)
    cluster.node("gamma").is_corosync = case == "corosync"
    running(cluster)
    if case == "maintenance":
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
        cluster.pass_time(1)
    cluster.fence_devices.fails = case == "fails"
    cluster.fence_devices.delay = HANGS if case == "hangs" else 0.2
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: 1 not in members(cluster), BEFORE_CONSENSUS)
    assert cluster.fence_devices.switched == []
    assert cluster.wait(lambda: members(cluster) == [2, 3], 1)


def test_rehearsal_tells_a_crash_from_a_reported_power_loss():
    fence = "amf {\n    fence: fence_virsh ip=192.0.2.9\n}\n"
    files = rehearsed("alpha beta", quorum="two_node: 1", totem="token: 3000", rest=fence)
    conf = re.sub(rb"name: (alpha|beta)", rb"\g<0>\n        fence: plug=\1", files.corosync.text)
    setting = Setting(Files(File("corosync.conf", conf), files.amf))
    (crash,), (off,) = (
        perform(setting, Scenario((Failure(kind, (1,)),))).effects for kind in ("node", "off")
    )
    assert crash.after == off.after == (2,)
    assert crash.downtime - off.downtime == pytest.approx(DEFAULT.consensus + 5, abs=1)
