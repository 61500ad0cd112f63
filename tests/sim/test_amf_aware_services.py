"""A `service` block with `amf_aware`: its roles, its refusals, and its move before a daemon restart."""

from __future__ import annotations

from itertools import count

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.node.exit.transfers import Transfers
from aisexec.services.failover.amf.cluster.exit import restart_moves
from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.services.amf import program
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.amf_aware_services import (
    AWAY,
    BOTH,
    INTERRUPTIONS,
    PLAIN,
    SHOP,
    kill,
    roles,
    serving,
    started,
)

FOLLOWER = "service follower {\n run = /bin/follower\n with = shop\n after = shop\n}\n"


def restart(cluster, name="alpha", within=1):
    """Ask for a restart, and run until the old daemon has exited."""
    cluster.node(name).restart(AWAY)
    assert cluster.wait(lambda: not cluster.node(name).up, within)


def has_begun_move(cluster):
    return any("Moving shop" in line for line in cluster.log(1))


def test_crash_hands_over_to_the_standby():
    cluster = started()
    assert {service.state.value for service in cluster.health().services} == {"healthy"}
    for _ in range(3):
        before = roles(cluster)
        kill(cluster, before["active"])
        cluster.pass_time(0.3)
        assert serving(cluster) == before["standby"]
        cluster.pass_time(1)


@pytest.mark.parametrize("destination", ["", "beta"])
def test_move_to_a_program_that_is_restarting_is_refused(destination, monkeypatch):
    monkeypatch.setattr(program, "SLOW", 0.0)  # a simulated program's late exit would end its successor
    cluster, register = started(), program.AmfProgram.want_register

    def load_and_register(client):
        cluster.later(3, lambda: register(client))

    monkeypatch.setattr(program.AmfProgram, "want_register", load_and_register)
    assert cluster.order(Operation.RESTART, "safSu=beta,safSg=shop,safApp=shop") == "OK"
    cluster.pass_time(1)
    assert "it is restarting on beta" in cluster.order(Operation.SI_SWAP, "shop", destination)
    cluster.pass_time(3)
    assert serving(cluster) == "alpha"
    assert cluster.order(Operation.SI_SWAP, "shop", destination) == "OK"
    cluster.pass_time(0.3)
    assert serving(cluster) == "beta"


def test_disabled_service_runs_no_program():
    cluster = started()
    cluster.reload(SHOP % "enabled = no")
    assert cluster.runs("shop")
    cluster.reload(BOTH)
    cluster.pass_time(2)
    assert serving(cluster)


def test_option_can_be_added_to_a_running_service_and_removed():
    ordinary = BOTH.replace("yes", "no").replace("member", "shop")
    cluster = Failover(ordinary).start()
    assert cluster.runs("shop", "alpha")
    cluster.reload(BOTH)
    cluster.pass_time(2)
    assert serving(cluster)
    assert "standby" in roles(cluster)
    cluster.reload(ordinary)
    cluster.pass_time(2)
    (node,) = cluster.running("shop")
    assert (cluster.running("shop", "address"), roles(cluster)) == ([node], {})


@pytest.mark.parametrize(
    "line",
    [
        "run = /bin/other", "unit = a.service", "agent = ocf:heartbeat:Dummy", "mount = /dev/sdb /srv",
        "copies = 2", "cleanup = /bin/true", "with = plain", "after = plain", "apart = plain",
        "prefer_apart = plain", "migration_threshold = 2", "failure_timeout = 1s", "leader_check = a",
    ],
)  # fmt: skip
def test_other_steps_and_ignored_keys_are_refused(line):
    with pytest.raises(AssertionError, match="an AMF-aware service"):
        described(SHOP % line + PLAIN, 3)


def test_option_needs_a_program():
    with pytest.raises(AssertionError, match="without a 'run'"):
        described(BOTH.replace("run = /bin/member", ""), 3)


@pytest.mark.parametrize("options", [{}, {"nodes": 2, "quorum": QuorumOptions(two_node=True)}])
def test_restart_moves_only_the_service_and_its_followers(options):
    cluster = started(BOTH + FOLLOWER, **options)
    plain = cluster.running("plain")
    for _ in range(2):
        before = roles(cluster)
        restart(cluster, before["active"])
        for seconds in (0, 3):
            cluster.pass_time(seconds)
            assert [serving(cluster)] == cluster.running("follower") == [before["standby"]]
            assert cluster.running("plain") == plain


def test_failback_waits_for_the_new_daemon():
    cluster = started(SHOP % "failback = yes")
    restart(cluster)
    assert serving(cluster) == "beta"
    cluster.pass_time(4)
    assert serving(cluster) == "alpha"


def test_restart_of_the_standby_leaves_the_active_program_alone():
    cluster = started()
    restart(cluster, "beta")
    cluster.pass_time(3)
    assert roles(cluster) == {"active": "alpha", "standby": "gamma"}


@pytest.mark.parametrize(
    "command",
    [(Operation.LOCK, "beta"), *((Operation.MAINTENANCE_ON, name) for name in ("alpha", "beta", "follower"))],
)
def test_restart_moves_nothing_in_maintenance_or_without_a_standby(command):
    cluster = started(SHOP % "nodes = alpha beta" + FOLLOWER)
    assert cluster.order(*command) == "OK"
    cluster.pass_time(0.5)
    restart(cluster)
    assert not has_begun_move(cluster)
    assert cluster.running("shop", "address") == ["alpha"]


def test_restart_moves_nothing_without_quorum():
    cluster = started()
    cluster.partition([1], [2, 3])
    cluster.settle([1])
    restart(cluster)
    assert not has_begun_move(cluster)


def test_move_follows_the_wait_for_a_transfer(monkeypatch):
    cluster = started()
    with monkeypatch.context() as patch:
        patch.setattr(Transfers, "must_wait", lambda *_: True)
        cluster.node("alpha").restart(AWAY)
        cluster.pass_time(1)
        assert serving(cluster) == "alpha"
    assert cluster.wait(lambda: not cluster.node("alpha").up, 1)
    assert serving(cluster) == "beta"


def test_restart_does_not_wait_for_ever_for_a_hung_standby(monkeypatch):
    cluster = started()
    monkeypatch.setattr(restart_moves, "HANDOVER_WAIT_MAX", 2)
    cluster.node("beta").guard.software.has_fault = lambda what, _: what == "hang active"
    restart(cluster, within=3)
    assert any("have not moved" in line for line in cluster.log(1))


@pytest.mark.tier("all")
@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_move_can_be_interrupted_after_each_message(interruption, monkeypatch):
    delivered, apply = [], Amf._apply

    def record(engine, sender, message, time):
        if engine.context.nodeid == 1:
            delivered.append(message)
        apply(engine, sender, message, time)

    monkeypatch.setattr(Amf, "_apply", record)

    def interrupt_after(messages):
        cluster = started()
        alpha, old_daemon = cluster.node("alpha"), cluster.engine()
        delivered.clear()
        alpha.restart(AWAY)
        assert cluster.wait(lambda: len(delivered) >= messages or not alpha.up, 1)
        if not alpha.up:
            return False
        INTERRUPTIONS[interruption](cluster)
        assert cluster.wait(lambda: not alpha.up or cluster.engine() is not old_daemon, 5), delivered
        if interruption == "maintenance":
            cluster.pass_time(2)
            assert cluster.order(Operation.MAINTENANCE_OFF, "beta", at="beta") == "OK"
        cluster.pass_time(10)
        assert serving(cluster), (messages, cluster.log(3))
        assert "standby" in roles(cluster), (messages, cluster.log(3))
        assert len(cluster.running("plain")) == 1
        return True

    assert next(messages for messages in count() if not interrupt_after(messages)) > 4


def test_status_says_that_a_program_has_not_registered():
    cluster = Failover("service shop {\n run = /bin/plain\n amf_aware = yes\n}\n", 2).start()
    assert cluster.runs("shop", "alpha", "beta")
    for seconds in (0, 10, 55):  # during the cluster's startup, after it, and after the last attempt
        cluster.pass_time(seconds)
        assert "has not registered" in cluster.health().services[0].reason
        assert "has not registered" in next(line for line in cluster.why("shop") if "first choice" in line)
