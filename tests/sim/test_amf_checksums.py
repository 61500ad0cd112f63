"""Members notice when their tables make different assignments, and only then."""

from unittest.mock import patch

import pytest

from aisexec.services.failover.amf.cluster.checksums import Checksums
from aisexec.services.failover.amf.table import scheduler
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from tests.harness.failover import Failover

WEB = "service web {\n run = /bin/web\n}\n"
MAIL = "service mail {\n run = /bin/mail\n}\n"
NAMES = ("alpha", "beta", "gamma")


def start_with_other_placement(nodes, deviant, change=lambda units: units[::-1]):
    cluster, usual = Failover(WEB, nodes), scheduler.candidates

    def candidates(table, group):
        return change(usual(table, group)) if table is cluster.engine(deviant).table else usual(table, group)

    with patch.object(scheduler, "candidates", candidates):
        cluster.start().pass_time(5)
    return cluster


def alarmed(cluster, names=NAMES):
    return tuple(name for name in names if "disagree" in cluster.health(name).services[0].reason)


@pytest.mark.parametrize("names", [NAMES[:2], NAMES], ids=len)
def test_planted_placement_difference_fails_the_status_until_the_advice_is_followed(names):
    deviant = names[-1]
    cluster = start_with_other_placement(len(names), deviant)
    assert cluster.running("web") == ["alpha", deviant]
    assert alarmed(cluster, names) == names
    for name in names:
        (web,) = cluster.health(name).services
        assert web.state is Health.FAILED
        (step,) = web.advice.steps
        assert (step.argv, step.nodes) == (("systemctl", "restart", "corosync"), (deviant,))
    assert sum("disagree" in line for line in cluster.log(1)) == 1
    cluster.node(deviant).guard.restart("upgrade")
    cluster.pass_time(15)
    assert cluster.running("web") == ["alpha"]
    assert not alarmed(cluster, names)


def test_member_that_has_assigned_nothing_is_noticed():
    assert alarmed(start_with_other_placement(3, "gamma", lambda units: [])) == NAMES


def test_difference_outlasts_a_reload_and_a_merge_that_do_not_repair_it():
    cluster = start_with_other_placement(3, "gamma")
    cluster.reload(WEB + MAIL)
    cluster.pass_time(3)
    assert alarmed(cluster) == NAMES
    cluster.node("beta").guard.restart("kill")
    cluster.pass_time(10)
    assert cluster.running("web") == ["alpha", "gamma"]
    assert alarmed(cluster) == NAMES


@pytest.mark.parametrize("silent", [None, 2], ids=["one release", "a member without checksums"])
def test_equal_tables_raise_no_alarm_and_an_idle_cluster_sends_no_checksum(monkeypatch, silent):
    senders, on_checksum, update = [], Checksums.on_checksum, Checksums.update

    def counting(self, sender, message):
        senders.append(sender)
        on_checksum(self, sender, message)

    monkeypatch.setattr(Checksums, "on_checksum", counting)
    monkeypatch.setattr(Checksums, "update", lambda self: self._status.nodeid == silent or update(self))
    cluster = Failover(WEB).start()
    cluster.pass_time(3)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    cluster.pass_time(1)
    cluster.reload(MAIL + WEB)
    cluster.pass_time(1)
    cluster.node("gamma").guard.restart("kill")
    cluster.pass_time(10)
    assert set(senders) == {1, 2, 3} - {silent}
    senders.clear()
    cluster.pass_time(20)
    assert not senders
    assert not any(cluster.engine(name).checksums.differences for name in NAMES)
