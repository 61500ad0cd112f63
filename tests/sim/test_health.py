"""The health model, and what `aisctl status` makes of it, in situations where a status could mislead."""

import json
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

import aisexec_tools.aisctl.service  # noqa: F401 - a late import would keep the mock of Handle
from aisexec.config.types.cluster import Kind
from aisexec.config.types.quorum import DeviceOptions, QuorumOptions
from aisexec.icmap import text, u16
from aisexec.services.failover.amf.admin.what_if import STOPS_FIRST
from aisexec.services.failover.amf.limits import HEALTH_UNITS_MAX, QUIET_TIME
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import ClusterHealth, Health, NodeState, Release
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.aisctl.main import main
from aisexec_tools.common.health import takeover_delay
from aisexec_tools.sim.cluster import programs
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.run import run as run_plan
from aisexec_tools.sim.plans.faults import make_plan
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import FENCE, TWO

WEB = "service web {\n run = /bin/web\n address = 192.0.2.10/24 eth1\n}\n"
DB = "service db {\n run = /bin/db\n check = /bin/ready\n every = 1s\n OPTION\n}\n"
PAIRED = WEB.replace("}", " nodes = alpha beta\n}")
DEVICE = QuorumOptions(device=DeviceOptions(votes=1, timeout=round(Arbiter.TRUST * 1000), sync_timeout=3000))


def started(conf=WEB, *arguments, **options):
    cluster = Failover(conf, *arguments, **options)
    for node in cluster.nodes.values():
        node.options = replace(node.options, names=dict(zip(cluster.nodes, NAMES, strict=False)))
    assert cluster.start().runs(conf.split()[1], "alpha")
    cluster.pass_time(2)
    return cluster


def service(cluster, at="alpha"):
    return cluster.health(at).services[0]


@pytest.fixture
def status(capsys, monkeypatch):
    """Return a function that runs `aisctl status`, or another query, on a simulated node."""

    def run(cluster, at="alpha", words="status"):
        amf = SimpleNamespace(entities=lambda **_: cluster.rows(at=at), health=lambda **_: cluster.health(at))
        monkeypatch.setattr("libais.amf_admin.Handle", lambda **_: nullcontext(amf))
        monkeypatch.setattr("aisexec_tools.aisctl.check_urls._text_in_use", bytes)
        return main(words.split()), capsys.readouterr().out

    return run


def places(status, cluster, at):
    """Return what `aisctl service show web` says about each node."""
    _, output = status(cluster, at, "service show web --json")
    return {one["node"]: one for one in json.loads(output)["nodes"]}


def test_healthy_cluster_looks_the_same_from_every_node(status):
    cluster = started()
    for name in NAMES[:3]:
        health = cluster.health(name)
        assert (health.here, health.state, health.summary) == (name, Health.HEALTHY, "healthy")
        assert (health.services[0].active, health.services[0].standby) == (("alpha",), ("beta",))
        assert ClusterHealth.from_json(json.loads(json.dumps(health.as_json()))) == health
    code, output = status(cluster, words="status --json")
    assert (code, json.loads(output)["state"]) == (0, "healthy")
    assert ClusterHealth.from_json(json.loads(output)) == cluster.health()


@pytest.mark.parametrize("rest", ["", "mount = /dev/sdb /srv\n"], ids=["program", "disk"])
def test_cluster_of_one_node_is_healthy(status, rest):
    cluster = started(WEB.replace("}", rest + "}"), 1)
    health = cluster.health("alpha")
    assert (health.summary, health.warnings, health.services[0].next_step) == ("healthy", (), "")
    assert status(cluster)[0] == 0
    assert [row.note for row in cluster.what_if("alpha")] == ["nobody: the cluster has only one node"]


def test_cluster_of_one_node_still_reports_faults():
    cluster = started(DB.replace("OPTION", "fall = 30"), 1)
    cluster.node("alpha").guard.inject("ill", "db", 15)
    cluster.pass_time(2)
    assert service(cluster).state is Health.DEGRADED


@pytest.mark.parametrize("conf", [WEB, WEB.replace("}", " nodes = alpha\n}")], ids=["both", "only alpha"])
def test_last_node_of_two_is_degraded(conf):
    cluster = started(conf, 2, quorum=QuorumOptions(two_node=True))
    cluster.node("beta").leave()
    cluster.pass_time(5)
    assert [node.name for node in cluster.health("alpha").nodes if node.is_member] == ["alpha"]
    assert service(cluster).state is Health.DEGRADED
    assert "no failover target" in service(cluster).reason


def test_checkers_accept_a_healthy_cluster_of_one_node():
    assert not run_plan(make_plan(7, nodes=1, profile="amf")).failed


def test_unreachable_virtual_ip_is_a_failure(status):
    cluster = started()
    for name in NAMES[:3]:
        cluster.node(name).guard.kernel.set_carrier("eth1", is_up=False)
    cluster.pass_time(3)
    assert cluster.running("web") == ["alpha"]
    assert service(cluster, "gamma").reason == "Its virtual IP on alpha is unreachable: eth1 has no carrier."
    assert status(cluster, "gamma")[0] == 2


@pytest.mark.tier("all")
def test_virtual_ip_on_no_node_is_a_failure(status):
    cluster = started()
    for name in NAMES[:3]:
        cluster.node(name).guard.inject("fail", "web", 100)
    cluster.node("alpha").guard.kill("web")
    assert cluster.wait(lambda: all(unit.fault for unit in cluster.engine().table.units), 90.0)
    assert cluster.running("web", "address") == []
    assert "no node can run it" in service(cluster).reason
    assert status(cluster)[0] == 2


def test_failing_check_degrades_the_service_on_all_nodes_until_it_passes(status):
    cluster = started(DB.replace("OPTION", "fall = 30"))
    cluster.node("alpha").guard.inject("ill", "db", 15)
    cluster.pass_time(2)
    assert service(cluster, "beta").state is Health.DEGRADED
    cluster.node("gamma").guard.restart("kill")
    cluster.pass_time(6)
    assert "check" in service(cluster, "gamma").reason
    assert status(cluster, "gamma")[0] == 1
    cluster.pass_time(10)
    assert status(cluster, "gamma")[0] == 0


@pytest.mark.tier("all")
@pytest.mark.parametrize("obstacle", ["maintenance", "stuck"])
def test_failed_check_is_a_failure_even_if_the_service_cannot_be_restarted(status, obstacle):
    cluster = started(DB.replace("OPTION", ""))
    if obstacle == "maintenance":
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
        assert service(cluster).state is Health.DEGRADED
    else:
        cluster.node("alpha").guard.inject("stuck", "db", 4)
    cluster.node("alpha").guard.inject("ill", "db", 3)
    cluster.pass_time(3)
    assert service(cluster, "beta").state is Health.FAILED
    assert status(cluster, "beta")[0] == 2
    cluster.order(Operation.MAINTENANCE_OFF, "cluster")
    cluster.pass_time(10)
    assert status(cluster, "beta")[0] == 0


def test_service_that_runs_twice_is_a_failure(status):
    cluster = Failover("service vm {\n unit = vm.service\n}\n").start()
    assert cluster.engine().table.cluster.units[0].components[0].kind is Kind.COMMANDS
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 20.0)
    cluster.node("beta").power_off()
    cluster.settle([1, 3])
    cluster.node("beta").guard.kernel.systemd.start_at_boot("vm.service", can_stop=False)
    cluster.node("beta").start()
    cluster.settle([1, 2, 3])
    cluster.pass_time(5)
    vm = service(cluster, "gamma")
    assert vm.reason.startswith("It may be running twice, on alpha, beta")
    assert vm.next_step == "Stop vm by hand on beta."
    assert status(cluster)[0] == 2


def test_cut_off_node_claims_nothing_about_the_others(status):
    cluster = started()
    cluster.pass_time(5)
    cut_at = cluster.engine().context.wall_time / 1e9
    cluster.partition([1], [2, 3])
    assert cluster.runs("web", "beta")
    cluster.pass_time(1)
    health = cluster.health()
    web = health.services[0]
    assert (web.state, web.active, health.exit_status) == (Health.UNKNOWN, (), 3)
    assert web.next_step.startswith("Do not start it by hand.")
    assert web.since == pytest.approx(cut_at, abs=1)
    assert [node.state for node in health.nodes[1:]] == [NodeState.UNKNOWN] * 2
    assert (health.durable.state, "no quorum" in health.durable.reason) == (Health.FAILED, True)
    code, output = status(cluster)
    assert (code, "nowhere" in output, "state on beta, gamma unknown" in output) == (3, False, True)
    assert "web is not active on any node." not in cluster.why("web")
    assert [row.note for row in cluster.what_if("beta")] == ["unknown: this node has no quorum"]
    assert service(cluster, "beta").active == ("beta",)


def test_dead_node_is_not_called_active_and_is_lost_since_it_died(status):
    cluster = started(WEB, 2, quorum=TWO)
    assert "fail over only after" in cluster.health().warnings[0]
    cluster.pass_time(5)
    died_at = cluster.engine().context.wall_time / 1e9
    cluster.node("alpha").power_off()
    cluster.settle([2])
    cluster.pass_time(5)
    assert "alpha (first choice): active" not in cluster.why("web", at="beta")
    web = service(cluster, "beta")
    assert (web.state, web.active, web.may_lose_data) == (Health.UNKNOWN, (), True)
    assert "confirm-off alpha" in web.next_step
    assert "data can be lost" in web.next_step
    row = places(status, cluster, "beta")["alpha"]
    assert (row["role"], row["since"]) == ("unknown", pytest.approx(died_at, abs=1))
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.runs("web", "beta")
    cluster.pass_time(1)
    assert cluster.health("beta").summary == "web: degraded; alpha: off"


@pytest.mark.parametrize("hosts", ["alpha gamma", "alpha beta"])
def test_stopped_service_says_that_its_start_waits_for_a_lost_node(hosts):
    spare = "service spare {\n run = /bin/spare\n}\n"
    cluster = started(f"service db {{\n run = /bin/db\n nodes = {hosts}\n}}\n" + spare, 3, FENCE)
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.runs("db")
    cluster.pass_time(1)
    cluster.fence_devices.fails = True
    cluster.node("gamma").power_off()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    assert service(cluster).state is Health.STOPPED
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert not cluster.runs("db", "alpha", within=4.0)
    db = service(cluster)
    assert db.state is (Health.UNKNOWN if "gamma" in hosts else Health.FAILED)
    assert "waits for fencing of gamma" in db.reason
    assert "confirm-off gamma" in db.next_step
    assert "Waiting for fencing of gamma" in cluster.why("db")[-1]
    assert cluster.order(Operation.GONE, "gamma") == "OK"
    assert cluster.runs("db", "alpha", within=1.0)


def test_takeover_names_the_absent_node_that_blocks_it_although_another_ran_the_service():
    cluster = started(WEB, 5)
    assert cluster.order(Operation.MAINTENANCE_ON, "epsilon") == "OK"
    cluster.node("epsilon").power_off()
    cluster.settle([1, 2, 3, 4])
    cluster.pass_time(0.5)
    (row,) = cluster.what_if("alpha")
    assert row.note == "nobody until epsilon is confirmed off; then beta"
    cluster.node("alpha").power_off()
    for _ in ("before alpha's lease has expired", "and after that"):
        cluster.pass_time(3)
        assert cluster.running("web") == []
        assert "confirm-off epsilon" in service(cluster, "beta").next_step
    assert cluster.order(Operation.GONE, "epsilon", at="beta") == "OK"
    assert cluster.runs("web", "beta", within=1.0)


def tie_breaker(which):
    return QuorumOptions(tie_breaker=which, configured_tie_breaker=which)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("nodes", "keys", "quorum", "note", "release"),
    [
        (2, FENCE, TWO, "beta", Release.FENCE),
        (2, {}, TWO, "nobody until alpha is confirmed off; then beta", Release.OPERATOR),
        (2, {"amf.two_node_takeover": text("yes")}, TWO, "beta", Release.TIME),
        (2, {}, QuorumOptions(), f"nobody: there is no quorum; {STOPS_FIRST}", Release.TIME),
        (2, {}, tie_breaker(TieBreaker.HIGHEST), "beta", Release.TIME),
        (2, {}, tie_breaker(TieBreaker.LOWEST), f"nobody: there is no quorum; {STOPS_FIRST}", Release.TIME),
        (3, {}, None, "beta", Release.TIME),
    ],
)
def test_what_if_predicts_what_then_happens(nodes, keys, quorum, note, release):
    cluster = started(WEB, nodes, keys, quorum=quorum)
    (row,) = cluster.what_if("alpha")
    assert (row.note, row.presence) == (note, release)
    assert ("fencing" in takeover_delay(row)) is (release is Release.FENCE)
    assert ("no quorum" in service(cluster).reason) is ("no quorum" in note)
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta", within=15) is bool(row.nodeid)


def test_what_if_knows_of_maintenance():
    cluster = started(PAIRED)
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    assert [row.note for row in cluster.what_if("alpha")] == ["nobody: beta is in maintenance"]


def test_locked_standby_is_listed_and_degrades_the_service(status):
    cluster = started(PAIRED)
    assert "healthy (3 of 3 nodes, seen from alpha)\n" in status(cluster)[1]
    assert cluster.order(Operation.LOCK, "beta") == "OK"
    cluster.pass_time(1)
    web = service(cluster)
    assert web.reason == "It has no failover target (beta is on standby)."
    assert web.next_step == "Run: aisctl node unstandby beta"
    code, output = status(cluster)
    assert (code, ["beta", "standby", "2"] in map(str.split, output.splitlines())) == (1, True)


def test_loss_of_a_node_that_only_votes_is_shown(status):
    cluster = started(PAIRED)
    cluster.node("gamma").power_off()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    assert service(cluster).next_step == "Bring gamma back into the cluster."
    code, output = status(cluster)
    assert (code, "(2 of 3 nodes, seen from alpha)" in output) == (1, True)


def test_failure_notes_disappear_after_recovery(status):
    cluster = started()
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(2)
    assert [row.note for row in cluster.rows() if row.note] == []
    assert "alpha (first choice): active" in cluster.why("web")
    assert status(cluster)[0] == 0


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", [2, 3])
def test_restart_loop_is_never_healthy_and_ends_after_a_quiet_time(nodes):
    """nginx runs for 2.5 s before it gives up on a port that is in use. That is so on every node."""
    cluster, seen = started(WEB, nodes, quorum=TWO if nodes == 2 else QuorumOptions()), set()
    for crashes in range(1, 15):
        for name in cluster.running("web"):
            seen.add(name)
            cluster.node(name).guard.kill("web")
        for _ in range(5):
            cluster.pass_time(0.5)
            assert crashes == 1 or service(cluster, "beta").state in (Health.DEGRADED, Health.FAILED)
    assert len(seen) > 1
    cluster.pass_time(QUIET_TIME - 5)
    web = service(cluster, "beta")
    assert (web.state, "it has failed repeatedly (last: program" in web.reason) == (Health.DEGRADED, True)
    cluster.pass_time(5)
    assert "has reached its migration_threshold" in service(cluster, "beta").reason
    assert cluster.order(Operation.REPAIRED, "web", at="beta") == "OK"
    assert cluster.wait(lambda: service(cluster, "beta").state is Health.HEALTHY, 1)


def test_service_that_has_stopped_for_a_shutdown_is_not_shown_as_running():
    cluster = started(WEB + "service slow {\n run = /bin/slow\n}\n", 2, quorum=TWO)
    cluster.node("alpha").guard.inject("stuck", "slow", 4)
    cluster.node("alpha").leave(4)
    cluster.pass_time(1)
    assert "alpha" not in cluster.running("web")
    for name in ("alpha", "beta"):
        web = service(cluster, name)
        assert "alpha" not in web.active
        assert web.state is not Health.HEALTHY


def test_service_that_waits_for_its_dependency_is_not_shown_as_running(status):
    app = "service app {\n run = /bin/app\n with = db\n after = db\n}\n"
    cluster = started(app + "service db {\n run = /bin/db\n}\n")
    cluster.node("alpha").guard.inject("stuck", "db", 4)
    assert cluster.order(Operation.RESTART, "db") == "OK"
    cluster.pass_time(1)
    assert cluster.running("app") == []
    app = service(cluster, "beta")
    assert (app.state, app.active) == (Health.FAILED, ())
    assert app.reason == "On alpha, program is not running. It waits for db."
    assert "alpha (first choice): should be active (program is not running)" in cluster.why("app")


def test_service_is_unknown_until_a_new_guard_has_reported(status, monkeypatch):
    cluster = started(WEB, 2, quorum=TWO)
    monkeypatch.setattr(programs, "START_TIME", 2.0)
    cluster.node("alpha").guard.kill_guard()
    cluster.pass_time(1)
    for name in ("alpha", "beta"):
        web = service(cluster, name)
        assert (web.state, web.active) == (Health.UNKNOWN, ())
        assert web.reason == "It may be running on alpha, where the guard has not reported what runs."
        assert places(status, cluster, name)["alpha"]["role"] == "unknown"
    cluster.pass_time(3)
    assert service(cluster).state is Health.HEALTHY


def test_node_without_quorum_says_of_its_own_service_only_what_the_guard_reports(status, monkeypatch):
    cluster = started(WEB, 2, quorum=TWO)
    cluster.node("beta").power_off()
    cluster.settle([1])
    monkeypatch.setattr(programs, "START_TIME", 3.0)
    cluster.node("alpha").guard.restart("kill")
    cluster.pass_time(2.5)
    assert "The service may be running here" in service(cluster).reason
    cluster.pass_time(2)
    web = service(cluster)
    assert (web.active, "The service still runs here" in web.reason) == (("alpha",), True)
    cluster.node("alpha").guard.inject("fail", "web", 10)
    cluster.node("alpha").guard.kill("web")
    cluster.pass_time(2)
    web = service(cluster)
    assert (web.state, web.active, "still runs" in web.reason) == (Health.UNKNOWN, (), False)


def test_missing_quorum_device_is_named():
    cluster = started(WEB, 2, quorum=DEVICE)
    assert (service(cluster).state, cluster.health().warnings) == (Health.HEALTHY, ())
    for nodeid in (1, 2):
        cluster.arbiter.cut_off(nodeid, cluster.now + 4)
    cluster.pass_time(2)
    web = service(cluster)
    assert (web.state, "device does not vote for beta." in web.reason) == (Health.DEGRADED, True)
    assert web.next_step.startswith("Check that corosync-qdevice runs on beta")
    assert cluster.health().warnings[0] == "The quorum device does not vote for alpha, beta."
    cluster.pass_time(4)
    assert (service(cluster).state, cluster.health().warnings) == (Health.HEALTHY, ())


def test_vote_of_the_device_is_shown_again_after_a_pause():
    """The device withdraws its vote in the old ring. The news of its vote in the new ring overtakes that."""
    cluster = started(WEB, 2, quorum=DEVICE)
    cluster.arbiter.cut_off(2, cluster.now + 4.02)
    cluster.node("beta").pause()
    cluster.pass_time(4)
    cluster.node("beta").resume()
    cluster.settle([1, 2])
    cluster.pass_time(4)
    web = service(cluster)
    for name in ("alpha", "beta"):
        assert (service(cluster, name).state, cluster.health(name).warnings) == (Health.HEALTHY, ())
    assert [row.note for row in cluster.what_if(*web.active)] == list(web.standby)


def test_member_without_quorum_is_named_as_the_cause():
    db = "service db {\n run = /bin/db\n nodes = beta\n}\n"
    cluster = started(PAIRED + db, 4, quorum=DEVICE)
    for name in ("gamma", "delta"):
        cluster.node(name).leave()
    cluster.settle([1, 2])
    cluster.pass_time(3)
    cluster.arbiter.cut_off(2, cluster.now + 100)
    cluster.pass_time(8)
    assert (cluster.health("alpha").quorate, cluster.health("beta").quorate) == (True, False)
    cause = "the node has no quorum, because the quorum device does not vote for it"
    assert f"Health: failed. It cannot run on beta: {cause}." in cluster.why("db")
    assert service(cluster).reason.startswith(f"It has no failover target (beta: {cause}).")
    cluster.arbiter.heal()
    assert cluster.runs("db", "beta")


def test_services_that_are_stopped_on_purpose_need_no_attention():
    app = "service app {\n run = /bin/app\n with = web\n}\n"
    cluster = started(WEB + app + "service old {\n run = /bin/old\n enabled = no\n}\n")
    assert [one.state for one in cluster.health().services] == [Health.HEALTHY] * 2 + [Health.STOPPED]
    assert cluster.order(Operation.LOCK, "web") == "OK"
    cluster.pass_time(1)
    health = cluster.health()
    assert (health.summary, health.exit_status) == ("healthy; web, app, old: stopped", 0)


def test_many_services_are_judged_in_bounded_pages(monkeypatch):
    names = [f"s{number}" for number in range(100)]
    cluster = Failover("".join(f"service {name} {{\n run = /bin/true\n}}\n" for name in names)).start()
    observer, pages = cluster.engine().health, []
    judge = observer.cluster
    monkeypatch.setattr(observer, "cluster", lambda page: pages.append(len(page)) or judge(page))
    assert [one.name for one in cluster.health().services] == names
    assert max(pages) <= HEALTH_UNITS_MAX // 3 + 1


@pytest.mark.parametrize(("has_left", "port"), [(True, 0), (False, 7000)])
def test_advice_for_an_unreachable_node_names_its_address_and_port(has_left, port):
    keys = {"totem.interface.0.mcastport": u16(port)} if port else {}
    cluster = Failover("service web {\n run = /bin/web\n}\n", keys=keys).start()
    assert cluster.runs("web", "alpha")
    if has_left:
        cluster.node("gamma").leave()
        assert cluster.wait(lambda: not cluster.node("gamma").up, 10)
    cluster.partition([1, 2], [3])
    if has_left:
        cluster.node("gamma").start()
    cluster.settle([1, 2])
    cluster.pass_time(1)
    step = "Start gamma or its daemon" if has_left else "Bring gamma back into the cluster"
    hint = f"if it is running, check that no firewall blocks UDP port {port or 5405} of 192.0.2.3"
    assert cluster.health().nodes[2].next_step.startswith(f"{step} ({hint})")
