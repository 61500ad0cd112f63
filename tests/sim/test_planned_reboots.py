"""The shipped Prometheus rules tell a planned reboot from a failure, by a simulated cluster's metrics."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
from prometheus_client import generate_latest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.monitoring.exporter.metrics import of_reading
from aisexec_tools.monitoring.top.state import Reading
from aisexec_tools.sim.services.amf.fenced import device_keys
from libais.votequorum import InfoFlag
from tests.harness.failover import NAMES, Failover
from tests.harness.prometheus import fired_alerts, need_promtool

SERVICES = """
node_check uplink {
    run = /usr/bin/uplink
}
service web {
    run = /usr/sbin/nginx
    node_checks = uplink
}
service app {
    run = /usr/bin/app
    copies = all
}
"""
INTERVAL = 30
"""The seconds between two scrapes."""
SETTLE_TIME = 4
ABSENCE = {"NodeMissing": 1, "NoSpareVote": 1, "ExporterGone": 2, "ServiceDegraded": 5}
"""The alerts for an absent node, with their delays in minutes."""


class Monitored(Failover):
    """A fenced cluster whose settled states are scraped repeatedly, which saves simulating the minutes."""

    def __init__(self, nodes, services=SERVICES):
        quorum = QuorumOptions(two_node=nodes == 2, wait_for_all=nodes == 2)
        super().__init__(services, nodes, device_keys({"board": "fence_ipmilan"}, "board"), quorum=quorum)
        self.scrapes = []
        self._skipped = 0
        """The seconds since the last shutdown that were not simulated."""

    def shut_down(self, name):
        self.node(name).leave()
        assert self.wait(lambda: not self.node(name).up, 20)
        self._skipped = 0

    def standby(self, name):
        assert self.order(Operation.LOCK, name) == "OK"
        assert self.wait(lambda: name not in self.running("web") + self.running("app"), 20)

    def watch(self, minutes, only_exporter=()):
        self.pass_time(SETTLE_TIME)
        readings = {name: self._reading(name) for name in NAMES[: self.count] if self.node(name).up}
        for _ in range(minutes * 60 // INTERVAL):
            texts = dict.fromkeys(only_exporter, rendered(None, {}))
            for name, reading in readings.items():
                losses = self.node(name).executive.totem.stats.operational_token_lost
                later = replace(reading, clock=reading.clock + self._skipped)
                texts[name] = rendered(later, {"stats.srp.operational_token_lost": losses})
            self.scrapes.append(texts)
            self._skipped += INTERVAL

    def alerts(self, since=0):
        """Return how many minutes after the minute `since` each alert first fires."""
        fired = fired_alerts(self.scrapes, INTERVAL)
        return {name.removeprefix("Aisexec"): second / 60 - since for name, second in fired.items()}

    def _reading(self, name):
        node = self.node(name)
        # A simulated client of votequorum would register as a quorum device.
        ballot = node.executive.services[VoteQuorum.id].ballot
        votes = SimpleNamespace(
            total_votes=sum(member.votes for member in ballot.voters.members),
            expected_votes=ballot.us.expected_votes,
            quorum=ballot.quorum,
            flags=InfoFlag(0),
        )
        health = self.health(name)
        now = self.engine(name).context.wall_time / 1e9
        return Reading(now, now, quorate=health.quorate, votes=votes, cluster=health.name, health=health)


def rendered(reading, figures):
    return generate_latest(SimpleNamespace(collect=lambda: of_reading(reading, figures))).decode()


@pytest.fixture(params=[2, 3])
def cluster(request):
    """A cluster that has been healthy for one minute."""
    need_promtool()
    cluster = Monitored(request.param).start()
    assert cluster.runs("web", "alpha")
    cluster.watch(1)
    return cluster


@pytest.mark.tier("all")
def test_reboots_of_all_nodes_in_turn_raise_no_alert(cluster):
    for name in NAMES[: cluster.count]:
        cluster.standby(name)
        cluster.watch(2)
        cluster.shut_down(name)
        cluster.watch(2, only_exporter=[name])
        cluster.watch(13)
        cluster.node(name).start()
        cluster.watch(2)
        assert cluster.order(Operation.UNLOCK, name) == "OK"
        cluster.watch(1)
    assert cluster.alerts() == {}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_clean", [True, False])
def test_node_that_can_run_no_service_needs_no_standby(is_clean):
    need_promtool()
    services = SERVICES.replace("node_checks =", "nodes = alpha beta\nnode_checks =")
    cluster = Monitored(3, services.replace("copies =", "nodes = alpha beta\ncopies =")).start()
    assert cluster.runs("web", "alpha")
    cluster.watch(1)
    if is_clean:
        cluster.shut_down("gamma")
    else:
        cluster.node("gamma").power_off()
    cluster.watch(14)
    assert cluster.alerts(since=1) == ({} if is_clean else ABSENCE)


@pytest.mark.tier("all", after=1)
def test_alerts_fire_if_the_node_stays_away(cluster):
    cluster.standby("alpha")
    cluster.shut_down("alpha")
    cluster.watch(31)
    assert cluster.alerts(since=1 + 15) == {**ABSENCE, "ClusterNotHealthy": 15}


def test_crash_in_standby_is_not_planned(cluster):
    cluster.standby("alpha")
    cluster.node("alpha").power_off()
    cluster.watch(6)
    assert cluster.alerts(since=1) == ABSENCE


def test_crash_after_a_planned_reboot_is_not_planned(cluster):
    cluster.standby("alpha")
    cluster.shut_down("alpha")
    cluster.watch(3)
    cluster.node("alpha").start()
    cluster.pass_time(SETTLE_TIME)
    cluster.node("alpha").power_off()
    cluster.watch(6)
    assert cluster.alerts(since=4) == ABSENCE


def test_shutdown_without_standby_is_not_planned(cluster):
    cluster.shut_down("alpha")
    cluster.watch(6)
    assert cluster.alerts(since=1) == ABSENCE


def test_crash_of_another_node_ends_the_silence(cluster):
    cluster.standby("alpha")
    cluster.shut_down("alpha")
    cluster.watch(3)
    cluster.node("beta").power_off()
    cluster.watch(3)
    of_survivor = {"NotQuorate": 0.5, "ServiceUnknown": 0.5} if cluster.count == 3 else {}
    assert cluster.alerts(since=4) == {"ExporterGone": 2, **of_survivor}


@pytest.mark.tier("all")
def test_fault_of_an_already_degraded_service_ends_the_silence(cluster):
    cluster.standby("alpha")
    cluster.shut_down("alpha")
    cluster.watch(3)
    cluster.nodes[cluster.count].guard.software.failing_checks.add("uplink")
    status = cluster.engine("beta").status
    assert cluster.wait(lambda: any(one.reason for one in status.table.fitness.values()), 60)
    cluster.watch(6)
    assert cluster.alerts(since=4) == ABSENCE


def test_stalled_delivery_raises_its_alert():
    need_promtool()
    cluster = Monitored(2).start()
    cluster.watch(1)
    cluster.drop = lambda source, target, frame: len(frame) > 900
    cluster.say(1, bytes(900))
    cluster.pass_time(8)
    cluster.watch(2)
    assert fired_alerts(cluster.scrapes, INTERVAL) == {"AisexecDeliveryStalled": 60}
