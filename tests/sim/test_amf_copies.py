"""Copies of units and OCF resources that are found after the guard's start, and units that group others."""

from __future__ import annotations

import pytest

from aisexec.services.base.programs import Clean
from aisexec.services.failover.amf.drivers.systemd import SHOW_ACTIVE_STATE
from aisexec.services.failover.amf.limits import PROBE_INTERVAL, PROBES_AT_ONCE_MAX
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.notifier import BEGINS
from tests.harness.failover import Failover

WEB = "service web {\n run = /bin/web\n}\n"
UNIT = "service db {\n unit = db.service\n}\n"
AGENT = "service db {\n agent = ocf:sim:Database\n}\n"
RESOURCE = "safComp=Database,safSu={},safSg=db,safApp=db"
KINDS = pytest.mark.parametrize("conf", [UNIT, AGENT], ids=["unit", "agent"])


def started(conf):
    cluster = Failover(conf).start()
    table = cluster.engine().table
    assert cluster.wait(lambda: table.actives(0), 20)
    cluster.pass_time(1)
    return cluster


def systemd(cluster, name):
    return cluster.node(name).guard.kernel.systemd


def start_by_hand(cluster, name, conf=UNIT):
    """Start a copy, and return a function that says whether it still runs."""
    kernel = cluster.node(name).guard.kernel
    if conf == UNIT:
        main = kernel.systemd.start_at_boot("db.service").main
        return lambda: main.is_alive
    kernel.start_workload(RESOURCE.format(name), "")
    copy = kernel.workloads[RESOURCE.format(name)]
    return lambda: kernel.workloads.get(RESOURCE.format(name)) is copy


def places(cluster):
    return cluster.running("db", "unit") + cluster.running("db", "Database")


def health(cluster, at="alpha"):
    return next(one for one in cluster.health(at).services if one.name == "db")


def requests(cluster, name, monkeypatch):
    """Return a list that collects the commands of a node's probes."""
    guard, found = cluster.node(name).guard, []

    def run(number, component, command, timeout, run=guard.run):
        if component.startswith("copies="):
            found.append(command.argv)
        run(number, component, command, timeout)

    monkeypatch.setattr(guard, "run", run)
    return found


def answer(cluster, name, monkeypatch, **statuses):
    """Make a node's agents exit with these statuses, by action. Return the list of their actions."""
    agents, actions = cluster.node(name).guard.software.agents, []

    def act(component, action, env, act=agents.act):
        actions.append(action)
        is_scripted = action in statuses and "OCF_RESKEY_ok" not in env
        return (statuses[action], "") if is_scripted else act(component, action, env)

    monkeypatch.setattr(agents, "act", act)
    return actions


# The first start.


@KINDS
def test_copies_are_stopped_before_an_added_service_starts(conf):
    cluster = started(WEB)
    copies = [start_by_hand(cluster, name, conf) for name in ("alpha", "gamma")]
    systemd(cluster, "gamma").stall(3)
    cluster.reload(WEB + conf)
    assert cluster.wait(lambda: places(cluster), 10)
    assert not any(runs() for runs in copies)


@pytest.mark.parametrize("before", ["run = /bin/first", "unit = old.service"])
def test_copy_is_stopped_before_an_added_or_changed_step_starts(before):
    cluster = started(f"service db {{\n {before}\n}}\n")
    systemd(cluster, "gamma").unit("db.service").stop_time = 3.0
    runs = start_by_hand(cluster, "gamma")
    cluster.reload("service db {\n run = /bin/first\n unit = db.service\n}\n")
    assert cluster.wait(lambda: systemd(cluster, "alpha").unit("db.service").state == "active", 10)
    assert not runs()


def test_second_step_of_the_same_agent_starts_beside_the_first():
    cluster = started(AGENT.replace("Database", "Database n=1"))
    cluster.reload("service db {\n agent = ocf:sim:Database n=1\n agent = ocf:sim:Database n=2\n}\n")
    assert cluster.wait(lambda: len(cluster.node("alpha").guard.kernel.workloads) == 2, 5)


def test_copy_that_cannot_be_stopped_delays_only_its_own_service():
    cluster = started(WEB)
    copy = systemd(cluster, "beta").start_at_boot("db.service", can_stop=False)
    cluster.reload(WEB + UNIT + UNIT.replace("db", "mail"))
    assert cluster.wait(lambda: cluster.running("mail", "unit"), 10)
    for name in ("gamma", "alpha"):
        cluster.node(name).guard.restart("upgrade")
        assert not cluster.wait(lambda: places(cluster), 8)
    assert "A copy may be running on beta" in health(cluster).reason
    assert health(cluster).advice.steps[0].act is Act.STOP_BY_HAND
    copy.main.exit()
    assert cluster.wait(lambda: places(cluster), 10)


def test_copy_on_a_node_in_maintenance_is_left_alone_and_delays_the_start():
    cluster = started(WEB)
    assert cluster.order(Operation.MAINTENANCE_ON, "gamma") == "OK"
    runs = start_by_hand(cluster, "gamma")
    cluster.reload(WEB + UNIT)
    assert not cluster.wait(lambda: places(cluster) or not runs(), 8)
    assert "maintenance suspends its stop" in health(cluster).reason
    assert cluster.order(Operation.MAINTENANCE_OFF, "gamma") == "OK"
    assert cluster.wait(lambda: places(cluster), 10)
    assert not runs()


@KINDS
def test_renamed_service_is_not_taken_for_a_copy(conf, monkeypatch):
    cluster = started(conf.replace("service db", "service old"))
    if conf == UNIT:
        systemd(cluster, "alpha").unit("db.service").main.stop_time = 2.0
    probes = requests(cluster, "alpha", monkeypatch)
    cluster.reload(conf)
    assert cluster.wait(lambda: places(cluster), 10)
    assert probes
    assert not any("stop" in argv for argv in probes)


@pytest.mark.parametrize("is_alone", [True, False], ids=["second program", "lone program"])
def test_step_that_has_kept_its_old_name_is_no_copy_for_the_next_daemon(is_alone):
    confs = UNIT, UNIT.replace("}", " run = /bin/web\n}")
    old, new = confs if is_alone else reversed(confs)
    cluster = started(old)
    main = systemd(cluster, "alpha").unit("db.service").main
    cluster.reload(new)
    cluster.pass_time(2)
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(PROBE_INTERVAL + 5)
    assert main.is_alive
    assert health(cluster).state is Health.HEALTHY


def test_unit_that_another_service_runs_is_no_copy():
    cluster = started(UNIT)
    main = systemd(cluster, "alpha").unit("db.service").main
    cluster.reload(UNIT + "service other {\n unit = db.service\n nodes = beta alpha\n}\n")
    cluster.pass_time(PROBE_INTERVAL + 2)
    assert main.is_alive
    assert [one.state for one in cluster.health().services] == [Health.HEALTHY] * 2


@pytest.mark.parametrize("is_added", [False, True], ids=["at start", "added"])
@pytest.mark.parametrize("status", [1, 2, 3, 4, 5, 6, 7])
def test_only_2_5_and_7_mean_that_a_probed_resource_does_not_run(status, is_added, monkeypatch):
    cluster = started(WEB) if is_added else Failover(AGENT)
    actions = answer(cluster, "beta", monkeypatch, monitor=status)
    cluster.reload(WEB + AGENT) if is_added else cluster.start()
    assert cluster.wait(lambda: places(cluster), 10)
    assert ("stop" in actions) == (status not in (2, 5, 7))


@pytest.mark.parametrize("status", [2, 3, 4, 5, 6])
def test_start_stops_a_resource_whose_probe_is_unclear(status, monkeypatch):
    cluster = started(AGENT)
    actions = answer(cluster, "beta", monkeypatch, monitor=status)
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.wait(lambda: places(cluster) == ["gamma"], 20)
    assert ("stop" in actions) == (status not in (2, 5))


@pytest.mark.parametrize("is_added", [False, True], ids=["at start", "added"])
def test_corrected_parameter_ends_the_failure_of_probe_and_stop(is_added, monkeypatch):
    cluster = started(WEB) if is_added else Failover(WEB + AGENT)
    for name in ("alpha", "beta", "gamma"):
        answer(cluster, name, monkeypatch, monitor=6, stop=6)
    cluster.reload(WEB + AGENT) if is_added else cluster.start()
    assert not cluster.wait(lambda: places(cluster), 8)
    cluster.reload(WEB + AGENT.replace("Database", "Database ok=1"))
    assert cluster.wait(lambda: places(cluster), 20)


# The periodic probes.


@KINDS
def test_second_copy_is_reported_and_left_running(conf):
    cluster = started("alert = /bin/page\n" + conf)
    failures = cluster.engine("beta").counters()["commands_failed"]
    runs = start_by_hand(cluster, "beta", conf)
    cluster.pass_time(PROBE_INTERVAL + 5)
    for name in ("alpha", "beta", "gamma"):
        assert health(cluster, name).state is Health.FAILED
    (step,) = health(cluster).advice.steps
    assert (step.act, step.nodes, step.subject) == (Act.STOP_BY_HAND, ("beta",), "db")
    begun = (one for one in cluster.history.records if isinstance(one, Notified) and one.event == BEGINS)
    assert [one.content[2] for one in begun].count("service_failed") == 1
    assert runs()
    assert places(cluster) == ["alpha"]
    systemd(cluster, "beta").stop("db.service")
    cluster.node("beta").guard.kernel.stop_workload(RESOURCE.format("beta"))
    cluster.pass_time(6)
    assert health(cluster).state is Health.HEALTHY
    assert cluster.engine("beta").counters()["commands_failed"] == failures


def test_failed_periodic_probe_has_no_effect(monkeypatch):
    cluster = started(AGENT)
    actions = answer(cluster, "beta", monkeypatch, monitor=1)
    cluster.pass_time(PROBE_INTERVAL + 2)
    assert actions == ["monitor"]
    assert health(cluster).state is Health.HEALTHY


@pytest.mark.parametrize(("entity", "counts"), [("beta", (0, 1)), ("db", (0, 0))])
def test_nothing_in_maintenance_is_probed(entity, counts, monkeypatch):
    cluster = started(UNIT)
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    beta, gamma = (requests(cluster, name, monkeypatch) for name in ("beta", "gamma"))
    cluster.pass_time(PROBE_INTERVAL + 2)
    assert (len(beta), len(gamma)) == counts


def is_probe(command):
    return SHOW_ACTIVE_STATE[-1] in command.argv


def test_result_is_discarded_if_the_service_has_come_and_gone(monkeypatch):
    cluster = started(UNIT)
    guard, held = cluster.node("beta").guard, []
    run = guard.run
    monkeypatch.setattr(guard, "run", lambda *ask: held.append(ask) if is_probe(ask[2]) else run(*ask))
    assert cluster.wait(lambda: held, PROBE_INTERVAL + 2)
    for name in ("beta", "alpha"):
        assert cluster.order(Operation.SI_SWAP, "db", name) == "OK"
        assert cluster.wait(lambda: places(cluster) == [name], 10)  # noqa: B023
        cluster.pass_time(1)
    start_by_hand(cluster, "beta")  # so the late answer is "active"
    run(*held[0])
    cluster.pass_time(2)
    assert health(cluster).state is Health.HEALTHY


@pytest.mark.tier("all")
def test_many_services_need_few_commands_at_a_time(monkeypatch):
    units = "".join(UNIT.replace("db", f"db{n}") for n in range(51))
    agents = "".join(f"service a{n} {{\n agent = ocf:sim:A n={n}\n every = 100s\n}}\n" for n in range(10))
    cluster = Failover(units + agents).start()
    cluster.pass_time(10)
    probes, prober, peak = requests(cluster, "gamma", monkeypatch), cluster.engine("gamma").local._prober, [0]
    cluster.wait(lambda: peak.append(len(prober.unanswered)), PROBE_INTERVAL)
    assert sum(argv[0] == "systemctl" for argv in probes) == 2
    assert len(probes) == 2 + 10
    assert max(peak) == PROBES_AT_ONCE_MAX


# Triggers.


def with_sockets(conf):
    """Return a cluster whose nodes have started db.socket at boot."""
    cluster = Failover(conf)
    for name in ("alpha", "beta", "gamma"):
        systemd(cluster, name).start_at_boot("db.socket").triggers = "db.service"
        systemd(cluster, name).unit("db.service").wants = ("db.socket",)
    cluster.start().pass_time(3)
    assert places(cluster) == ["alpha"]
    return cluster


def serves_a_client(cluster, name):
    systemd(cluster, name).fire("db.socket")
    return systemd(cluster, name).unit("db.service").state == "active"


@pytest.mark.parametrize("named", ["db.service", "db.socket"])
def test_socket_starts_nothing_on_a_standby_or_a_lost_node(named):
    cluster = with_sockets(UNIT.replace("db.service", f"{named}\n stop = 3s"))
    assert [serves_a_client(cluster, name) for name in ("alpha", "beta")] == [True, False]
    assert cluster.engine("beta")._takeover.stop_times.of_node(1) == 3
    cluster.partition([1], [2, 3])
    assert cluster.wait(lambda: "beta" in places(cluster), 60)
    assert [serves_a_client(cluster, name) for name in ("alpha", "beta")] == [False, True]


def test_status_names_a_socket_that_listens_on_a_standby():
    cluster = with_sockets(UNIT)
    systemd(cluster, "beta").start("db.socket")
    cluster.pass_time(PROBE_INTERVAL)
    assert health(cluster).state is Health.FAILED
    assert health(cluster).reason.endswith("On beta, these of its systemd units are active: db.socket.")
    systemd(cluster, "beta").stop("db.socket")
    cluster.pass_time(6)
    assert health(cluster).state is Health.HEALTHY


def test_stop_of_a_socket_spares_the_unit_of_another_service():
    cluster = with_sockets(UNIT.replace("db.service", "db.socket"))
    other = "service own {\n unit = db\n nodes = alpha\n}\n"
    cluster.reload(UNIT.replace("db.service", "db.socket") + other)
    assert cluster.wait(lambda: cluster.running("own", "unit"), 20)
    main = systemd(cluster, "alpha").unit("db").main
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.wait(lambda: not places(cluster), 20)
    cluster.pass_time(1)
    assert main.is_alive


# Units that only group others.


def test_unit_that_only_groups_others_is_never_healthy():
    cluster = Failover(UNIT)
    for name in ("alpha", "beta", "gamma"):
        unit = systemd(cluster, name).unit("db.service")
        unit.has_processes, unit.parts = False, ("db@main.service",)
    cluster.start().pass_time(10)
    assert places(cluster) == ["alpha"]
    assert health(cluster).state is Health.DEGRADED
    assert "db@main.service" in health(cluster).reason
    assert health(cluster).advice.steps[0].act is Act.CONFIGURE
    cluster.reload(UNIT.replace("db.service", "db@main.service"))
    cluster.pass_time(3)
    assert health(cluster).state is Health.HEALTHY


def test_first_probe_is_repeated_at_once_if_the_guard_has_dropped_it(monkeypatch):
    cluster = started("service web {\n run = /bin/web\n}\n")
    guard, dropped = cluster.node("beta").guard, []
    with monkeypatch.context() as patch:
        patch.setattr(guard, "run", lambda *ask: dropped.append(ask))
        cluster.reload("service web {\n run = /bin/web\n}\n" + AGENT)
        assert not cluster.wait(lambda: places(cluster), 2)
    assert dropped
    cluster.node("beta").program_event(Clean("the lease expired"), cluster.node("beta").incarnation)
    assert cluster.wait(lambda: places(cluster), 5)
