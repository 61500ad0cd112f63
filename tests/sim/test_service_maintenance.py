"""Maintenance for one service: its owner stops and starts it, and the lease still applies."""

import json

import pytest

from aisexec.services.failover.amf.admin import commands
from aisexec.services.failover.amf.admin.operations import Verdict
from aisexec.services.failover.amf.table.admin_state import pack_admin_state
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import Failover

CONF = """
service base {
    run = /bin/base
}
service web {
    unit = nginx.service
    with = base
    after = base
}
service app {
    run = /bin/app
    with = web
    after = web
}
"""
COMPONENT = "safComp=unit,safSu=alpha,safSg=web,safApp=web"
REPLICAS = "service db {\n agent = ocf:heartbeat:pgsql\n standby = all\n}\n"


def maintained(text=CONF, service="web"):
    cluster = Failover(text).start()
    assert cluster.wait(lambda: all(one.state is Health.HEALTHY for one in services(cluster)), 20)
    assert cluster.order(Operation.MAINTENANCE_ON, service, at="beta") == "OK"
    cluster.pass_time(0.5)
    cluster.since = len(cluster.history.records)
    return cluster


def services(cluster):
    return cluster.engine("beta").health.cluster(cluster.engine("beta").table.cluster.instances).services


def events(cluster):
    """Return each start and stop since maintenance began, as (event, service, node id)."""
    records = (one for one in cluster.history.records[cluster.since :] if isinstance(one, Notified))
    changes = (one for one in records if one.event in ("runs", "ended"))
    return [(one.event, one.content[0].rpartition("=")[2], one.incarnation[0]) for one in changes]


def stop_by_hand(cluster):
    cluster.node("alpha").guard.kernel.systemd.stop("nginx.service")
    cluster.pass_time(3)


def start_by_hand(cluster):
    cluster.node("alpha").guard.kernel.systemd.start("nginx.service", COMPONENT)
    cluster.pass_time(1)


STOPPED, STARTED = ("ended", "web", 1), ("runs", "web", 1)


@pytest.mark.tier("all")
def test_owner_stops_and_starts_the_unit_undisturbed():
    cluster = maintained()
    stop_by_hand(cluster)
    assert events(cluster) == [STOPPED]
    web = next(one for one in cluster.health().services if one.name == "web")
    assert web.state is Health.UNKNOWN
    assert [step.argv for step in web.advice.steps] == [("aisctl", "maintenance", "off", "--service", "web")]
    start_by_hand(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, "web") == "OK"
    cluster.pass_time(3)
    assert events(cluster) == [STOPPED, STARTED]
    assert {one.state for one in cluster.health().services} == {Health.HEALTHY}
    cluster.node("alpha").guard.kill("web")
    assert cluster.wait(lambda: events(cluster).count(STARTED) == 2, 3)


def test_unit_that_is_left_stopped_starts_when_maintenance_ends():
    cluster = maintained()
    stop_by_hand(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, "web") == "OK"
    assert cluster.wait(lambda: STARTED in events(cluster), 3)


@pytest.mark.tier("all")
def test_cut_off_node_stops_what_the_owner_has_restarted_before_another_node_starts_it():
    cluster = maintained()
    stop_by_hand(cluster)
    start_by_hand(cluster)
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: ("runs", "web", 2) in events(cluster), 20)
    own = [one for one in events(cluster) if one[1] == "web"]
    assert own == [STOPPED, STARTED, STOPPED, ("runs", "web", 2)]
    assert cluster.order(Operation.MAINTENANCE_OFF, "web", at="beta") == "OK"


def test_commands_that_could_stop_it_are_refused():
    cluster = maintained()
    refused = [(Operation.LOCK, one) for one in ("web", "base", "alpha", "web/alpha", "cluster")]
    refused += [(Operation.RESTART, "web"), (Operation.RESTART, "base"), (Operation.SI_SWAP, "base")]
    for operation, entity in refused:
        assert "aisctl maintenance off --service web" in cluster.order(operation, entity), (operation, entity)
    assert cluster.order(Operation.LOCK, "beta") == cluster.order(Operation.LOCK, "app") == "OK"
    cluster.pass_time(1)
    assert events(cluster) == [("ended", "app", 1)]
    assert "it is not running" in cluster.order(Operation.MAINTENANCE_ON, "app")


@pytest.mark.parametrize("names", [["alpha"], ["alpha", "beta", "gamma"]])
def test_restarted_daemons_leave_it_stopped(names):
    cluster = maintained()
    stop_by_hand(cluster)
    for name in names:
        cluster.node(name).guard.restart("kill")
    cluster.pass_time(8)
    assert events(cluster) == [STOPPED]
    assert cluster.order(Operation.MAINTENANCE_OFF, "web") == "OK"
    assert cluster.wait(lambda: STARTED in events(cluster), 3)


def test_status_does_not_list_it_as_active_once_it_has_stopped():
    cluster = maintained()
    stop_by_hand(cluster)
    cluster.pass_time(1)
    (web,) = (one for one in cluster.health(at="beta").services if one.name == "web")
    assert (web.state, web.active) == ("unknown", ())
    assert "in maintenance on alpha" in web.reason


def test_changed_definition_waits_for_the_end_of_maintenance():
    cluster = maintained()
    cluster.reload("service first {\n run = /bin/x\n enabled = no\n}\n" + CONF.replace("nginx", "httpd"))
    cluster.pass_time(3)
    assert events(cluster) == []
    assert cluster.order(Operation.MAINTENANCE_OFF, "web") == "OK"
    assert cluster.wait(lambda: STARTED in events(cluster), 5)


def test_it_moves_when_its_node_shuts_down():
    cluster = maintained()
    stop_by_hand(cluster)
    cluster.node("alpha").leave()
    assert cluster.wait(lambda: ("runs", "app", 2) in events(cluster), 10)


@pytest.mark.tier("all")
def test_it_is_stopped_and_started_with_a_service_that_it_needs():
    cluster = maintained()
    for _ in range(12):  # until the restarts are used up
        cluster.node("alpha").guard.kill("base")
        cluster.pass_time(2)
        if STOPPED in events(cluster):
            break
    assert cluster.wait(lambda: any(one[:2] == ("runs", "web") for one in events(cluster)), 10)
    assert cluster.running("web", "unit") == cluster.running("base")


@pytest.mark.tier("all")
def test_replicas_are_not_checked_but_a_standby_is_promoted_if_the_primary_is_lost():
    cluster = maintained(REPLICAS, "db")
    (primary,) = services(cluster)[0].active
    cluster.node(primary).guard.kill("db")
    cluster.pass_time(15)
    assert [one[0] for one in events(cluster)] == ["ended"]
    others = [name for name in ("alpha", "beta", "gamma") if name != primary]
    cluster.node(primary).power_off()
    table = cluster.engine(others[0]).table
    units = table.cluster.units
    assert cluster.wait(lambda: any(units[n].node in others for n in table.actives(0)), 120)


@pytest.mark.tier("all")
def test_state_file_keeps_the_service_out_of_the_list_of_nodes():
    saved = json.loads(pack_admin_state(maintained().engine().table))
    assert (saved["maintenance"], saved["maintained"]) == ([], ["safSg=web,safApp=web"])


@pytest.mark.tier("all")
def test_command_that_is_invalid_when_it_is_delivered_is_not_acknowledged(monkeypatch):
    cluster = maintained()
    assert cluster.order(Operation.LOCK, "app") == "OK"
    cluster.pass_time(1)
    monkeypatch.setattr(commands, "validate_request", lambda table, command: Verdict(CsError.OK))
    assert "it is not running" in cluster.order(Operation.MAINTENANCE_ON, "app")


@pytest.mark.tier("all")
def test_failed_node_check_does_not_move_the_service_that_it_runs_with():
    check = "node_check disk {\n space = /srv 10%\n every = 1s\n}\n"
    cluster = Failover(check + CONF.replace("with = base", "with = base\n node_checks = disk"))
    cluster.start().pass_time(8)
    assert cluster.order(Operation.MAINTENANCE_ON, "web") == "OK"
    stop_by_hand(cluster)
    cluster.node("alpha").guard.software.failing_checks.add("disk")
    cluster.pass_time(15)
    assert (cluster.running("base"), cluster.running("web", "unit")) == (["alpha"], [])
    assert cluster.order(Operation.MAINTENANCE_OFF, "web") == "OK"
    assert cluster.runs("base", "beta")
