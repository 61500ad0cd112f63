"""Each wait of a daemon's exit ends at its limit, even if what it waits for never happens."""


import pytest

from aisexec.node.outgoing import Outgoing
from aisexec.services.base.exit import Reason
from aisexec.services.base.replicas import Replicas
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.amf.cluster.exit import handover, waits
from aisexec.services.failover.amf.engine import Amf
from aisexec.totem.stack import Totem
from tests.harness.shared.sim.alerts import sent, started
from tests.harness.shared.sim.configurations import WEB_WITH

WEB = WEB_WITH % ""
SLACK = 0.25
"""The seconds for the rest of an exit."""


def assert_exits_after(cluster, name, seconds):
    began = cluster.now
    assert cluster.wait(lambda: not cluster.node(name).up, seconds + SLACK)
    assert cluster.now - began > 0.95 * seconds


def share_a_checkpoint(monkeypatch):
    monkeypatch.setattr(Ckpt, "replicas", lambda _: iter([Replicas("checkpoints", {1, 2, 3}, set())]))


def test_exit_waits_a_second_for_the_token(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(Outgoing, "has_unsent", True)
    cluster.node("gamma").leave()
    assert_exits_after(cluster, "gamma", 1.0)


def test_wait_is_published_and_its_beginning_and_expiry_are_logged_once(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(Durable, "is_writing_unawaited", True)
    gamma = cluster.node("gamma")
    gamma.leave()
    cluster.pass_time(0.5)
    (wait,) = gamma.executive.exit_status.waits
    assert wait.reason is Reason.JOURNAL
    assert wait.until - gamma.process.now() == pytest.approx(0.5, abs=SLACK)
    assert cluster.wait(lambda: not gamma.up, 1)
    lines = [line.partition("The exit ")[2] for line in cluster.log(3) if line.endswith("for the journal")]
    assert lines == ["waits for the journal", "no longer waits for the journal"]


def test_exit_waits_a_second_for_the_journal(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(Durable, "is_writing_unawaited", True)
    cluster.node("gamma").leave()
    assert_exits_after(cluster, "gamma", 1.0)


def test_exit_gives_the_journal_its_time_again_after_a_late_transfer(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(Durable, "is_writing_unawaited", True)
    cluster.node("gamma").leave()
    cluster.pass_time(0.5)
    with monkeypatch.context() as patch:
        patch.setattr(Ckpt, "replicas", lambda _: iter([Replicas("checkpoints", {3}, {1})]))
        assert not cluster.wait(lambda: not cluster.node("gamma").up, 3)
    assert_exits_after(cluster, "gamma", 1.0)


def test_exit_for_a_restart_waits_briefly_for_undelivered_messages(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(Totem, "is_up_to_date", False)
    cluster.node("gamma").restart(away=1.0)
    assert_exits_after(cluster, "gamma", 0.1)


def test_exit_for_a_restart_waits_five_seconds_for_work_that_does_not_begin(monkeypatch):
    cluster = started(WEB)
    monkeypatch.setattr(waits, "_has_work_ahead", lambda _: True)
    cluster.node("alpha").restart(away=0.3)
    assert_exits_after(cluster, "alpha", 5.0)


def test_exit_waits_two_seconds_for_a_view_that_is_not_committed(monkeypatch):
    cluster = started(WEB)
    share_a_checkpoint(monkeypatch)
    monkeypatch.setattr(Durable, "is_settling", True)
    cluster.node("gamma").leave()
    assert_exits_after(cluster, "gamma", 2.0)


def test_exit_waits_two_seconds_for_an_alert_that_hangs():
    cluster = started("alert a {\n run = /bin/hang\n events = node_left\n timeout = 8s\n}\n" + WEB)
    cluster.node("gamma").leave()
    assert cluster.wait(lambda: sent(cluster, "a"), 10)
    ((sender, _, _),) = sent(cluster, "a")
    cluster.node(sender).leave()
    assert_exits_after(cluster, sender, 2.0)


@pytest.mark.tier("all")
def test_exit_waits_half_a_minute_for_a_synchronisation_to_show_who_lacks_data(monkeypatch):
    cluster = started(WEB)
    share_a_checkpoint(monkeypatch)
    gamma = cluster.node("gamma")
    gamma.slow_sync.hold(Ckpt.id, 100)
    gamma.executive.services[Amf.id].context.form_new_ring()
    assert cluster.wait(lambda: gamma.executive.sync.running, 1)
    gamma.leave()
    status = cluster.engine("gamma").status
    assert not cluster.wait(lambda: status.is_leaving, 30 - SLACK)
    assert cluster.wait(lambda: status.is_leaving, 2 * SLACK)


def test_exit_waits_half_a_minute_for_a_dependent_that_makes_no_progress(monkeypatch):
    cluster = started(WEB + "service shop {\n run = /bin/shop\n after = web\n nodes = beta\n stop = 90s\n}\n")
    monkeypatch.setattr(handover, "awaited_actions", lambda *_: ())
    cluster.node("beta").guard.inject("stuck", "shop", 1000)
    alpha = cluster.node("alpha")
    alpha.stop_scale = 1.0
    alpha.leave()
    assert_exits_after(cluster, "alpha", 30.0)
