"""Services that follow an elected leader, and checks of whether a node can take over."""

import pytest

from aisexec.services.configuration.definitions.document import document_of, unpack_document
from aisexec.services.failover.amf.health.role_checks import ELECTION_TIME
from aisexec_ipc.layouts.amf import HaState, Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.alerts import sent
from tests.harness.shared.sim.amf_promotion import DB
from tests.harness.shared.sim.amf_role_checks import (
    ELECTED,
    READY,
    elect,
    health,
    led_by_beta,
    successors,
    two_servers,
)
from tests.harness.shared.sim.nodes import software
from tests.harness.shared.sim.records import starts
from tests.harness.shared.sim.replicated_database import Database

WEB = READY + "service web {\n run = /bin/web\n takeover_check = ready\n %s\n}\n"


def test_service_follows_the_leader_and_is_healthy():
    cluster = led_by_beta()
    assert {service.state for service in cluster.health().services} == {Health.HEALTHY}
    assert health(cluster).standby == ("alpha",)
    moves = {row.label: (row.note, row.role) for row in cluster.what_if("beta")}
    assert moves["db"] == moves["app"] == ("alpha", HaState.STANDBY)
    assert "db" not in successors(cluster, "alpha")
    for service in ("db", "app"):
        assert cluster.order(Operation.SI_SWAP, service).endswith("run: electorctl switchover")
    elect(cluster)
    cluster.pass_time(4)
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=1)
    cluster.pass_time(4)
    assert starts(cluster, "address") == ["beta", "alpha"]
    assert {kind for _, kind, _ in sent(cluster)} == {"service_moved"}


def test_service_without_a_leader_has_failed():
    cluster = led_by_beta()
    elect(cluster)
    assert cluster.runs("app", within=2)
    cluster.pass_time(ELECTION_TIME + 4)
    assert (health(cluster).state, health(cluster).in_transition) == (Health.FAILED, False)
    assert "no node is the leader (alpha: node check leader fails" in health(cluster).reason
    assert [kind for _, kind, _ in sent(cluster)] == ["service_failed"] * 2


def test_status_names_the_maintenance_that_keeps_a_service_from_its_leader():
    cluster = led_by_beta()
    assert cluster.order(Operation.MAINTENANCE_ON, "app") == "OK"
    elect(cluster, "alpha")
    cluster.pass_time(2)
    assert (health(cluster).state, health(cluster).in_transition) == (Health.FAILED, False)
    assert "aisctl maintenance off --service app" in health(cluster).next_step
    assert cluster.order(Operation.MAINTENANCE_OFF, "app") == "OK"
    assert cluster.runs("app", "alpha")


def test_second_leader_moves_nothing():
    cluster = led_by_beta()
    elect(cluster, "alpha", "beta")
    cluster.pass_time(2)
    assert health(cluster).reason == "Several nodes claim to be the leader: alpha, beta."
    assert starts(cluster, "address") == ["beta"]


@pytest.mark.parametrize("keeps_claiming", [False, True])
def test_last_result_of_an_elector_that_stops_slowly_is_no_claim(keeps_claiming):
    cluster = led_by_beta(ELECTED.replace("copies = all", "copies = all\nstop = 15s"))
    cluster.node("beta").guard.inject("stuck", "elector", 10)
    assert cluster.order(Operation.LOCK, "beta") == "OK"
    elect(cluster, "alpha", "beta")
    assert cluster.runs("app", "alpha", within=2)
    for _ in range(8):
        assert "Several" not in health(cluster).reason
        cluster.pass_time(1)
    alerts = sent(cluster)
    assert cluster.runs("elector", "alpha", within=20)
    if not keeps_claiming:
        elect(cluster, "alpha")
    cluster.pass_time(6)
    assert ("Several" in health(cluster).reason) == keeps_claiming
    assert keeps_claiming or sent(cluster) == alerts


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("order", ["", "after = elector"])
@pytest.mark.parametrize("act", ["standby", "shutdown", "power"])
def test_leaders_node_leaves_before_another_is_elected(act, order):
    cluster = led_by_beta(ELECTED.replace("with = elector", f"with = elector\n{order}"))
    if act == "standby":
        assert cluster.order(Operation.LOCK, "beta") == "OK"
    elif act == "shutdown":
        cluster.node("beta").leave()
    else:
        cluster.node("beta").power_off()
    assert cluster.runs("elector", "alpha", within=1)
    cluster.pass_time(1)
    assert not cluster.running("db", "address")
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=20 if act == "power" else 1)


def test_daemon_restarts_and_a_changed_check_stop_nothing():
    cluster = led_by_beta(nodes=3)
    for name in ("alpha", "beta"):
        cluster.node(name).guard.restart("kill")
        cluster.pass_time(4)
    cluster.reload(ELECTED.replace("fall = 2", "fall = 3"))
    cluster.pass_time(2)
    assert starts(cluster, "address") == cluster.running("db", "address") == ["beta"]


def test_restart_of_both_daemons_stops_nothing():
    cluster = led_by_beta()
    for node in cluster.nodes.values():
        node.guard.restart("kill")
    cluster.pass_time(8)
    assert starts(cluster, "address") == cluster.running("db", "address") == ["beta"]


def test_daemon_restart_during_the_stop_starts_nothing_on_the_former_leader():
    cluster = led_by_beta(ELECTED.replace("fall = 2", "fall = 6"))
    before, plan = starts(cluster), dict(cluster.engine().table.plan)
    elect(cluster)
    assert cluster.wait(lambda: cluster.engine().table.plan != plan, 5)
    assert cluster.running("db", "address") == ["beta"]
    cluster.node("beta").guard.restart("kill")
    cluster.pass_time(8)
    assert (starts(cluster), cluster.running("db", "address")) == (before, [])


@pytest.mark.parametrize("line", ["with = elector", "with = db"])
def test_failed_node_check_takes_no_needed_service_from_the_leader(line):
    files = "node_check disk {\n space = /srv 1G\n}\nservice files {\n run = /bin/files\n}\n"
    cluster = led_by_beta(files + ELECTED.replace(line, f"{line} files\n node_checks = disk"))
    software(cluster, "beta").failing_checks.add("disk")
    assert not cluster.wait(lambda: cluster.running("app") != ["beta"], 4)


def test_result_from_before_a_reboot_does_not_count():
    cluster = led_by_beta()
    cluster.node("beta").power_off()
    cluster.pass_time(10)
    elect(cluster)
    cluster.node("beta").start()
    assert cluster.runs("elector", "alpha", "beta")
    cluster.pass_time(2)
    assert starts(cluster, "address") == ["beta"]


def test_failing_takeover_check_refuses_standby_but_not_the_election():
    cluster = led_by_beta()
    software(cluster, "alpha").failing_checks.add("ready")
    cluster.pass_time(4)
    assert "no failover target (alpha: node check ready fails" in health(cluster).reason
    assert "service_degraded" in {kind for _, kind, _ in sent(cluster)}
    assert successors(cluster, "beta")["app"].startswith("nobody: alpha cannot take db over")
    for entity in ("beta", "elector/beta"):
        assert "aisctl service stop db" in cluster.order(Operation.LOCK, entity)
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=2)
    cluster.pass_time(1)
    assert health(cluster).state is Health.HEALTHY
    assert cluster.order(Operation.LOCK, "beta") == "OK"


def test_history_has_the_start_and_the_end_of_a_failing_takeover_check():
    cluster = led_by_beta()
    software(cluster, "alpha").failing_checks.add("ready")
    cluster.pass_time(3)
    software(cluster, "alpha").failing_checks.remove("ready")
    cluster.pass_time(3)
    start, end = (line for line in cluster.log(2) if "db on alpha: node check ready" in line)
    assert "fails" in start
    assert "passes again" in end


def test_one_ready_standby_is_enough_for_an_election():
    cluster = led_by_beta(nodes=3)
    software(cluster, "alpha").failing_checks.add("ready")
    cluster.pass_time(1)
    assert (health(cluster).state, successors(cluster, "beta")["db"]) == (Health.HEALTHY, "gamma")
    assert cluster.order(Operation.LOCK, "beta") == "OK"


@pytest.mark.parametrize("act", ["power_off", "leave"])
def test_takeover_check_of_a_replica_blocks_only_planned_moves(act):
    database = Database("fenced", READY + DB.replace("standby =", "takeover_check = ready\nstandby ="))
    cluster, first, [other] = database.cluster, database.first, database.others
    before = starts(cluster, "pgsql")
    for name in (first, other):
        software(cluster, name).failing_checks.add("ready")
    cluster.pass_time(2)
    assert health(cluster).state is Health.DEGRADED
    refusals = cluster.order(Operation.SI_SWAP, "db"), cluster.order(Operation.LOCK, first)
    for words in (health(cluster).reason, successors(cluster, first)["db"], *refusals):
        assert "node check ready fails" in words
    assert (database.primaries, starts(cluster, "pgsql")) == ([first], before)
    getattr(cluster.node(first), act)()
    assert cluster.wait(lambda: database.primaries == [other], 30)


def answer_with(monkeypatch, program):
    find = Software._find
    monkeypatch.setattr(
        Software, "_find", lambda self, run: program if run.argv[0] == "/bin/ready" else find(self, run)
    )


def test_hung_takeover_check_delays_no_start_or_failover(monkeypatch):
    answer_with(monkeypatch, lambda process: None)
    cluster = two_servers("node_check disk {\n space = /srv 1G\n}\n" + WEB % "node_checks = disk").start()
    assert cluster.runs("web", "alpha", within=5)
    software(cluster, "alpha").failing_checks.add("disk")
    assert cluster.runs("web", "beta", within=3)


def test_running_check_delays_no_daemon_restart_or_shutdown(monkeypatch):
    runs = []
    answer_with(monkeypatch, runs.append)
    cluster = led_by_beta()
    node, before = cluster.node("beta"), len(runs)
    node.restart(0.1)
    cluster.pass_time(3)
    assert (len(runs), starts(cluster, "address")) == (before + 1, ["beta"])
    node.leave()
    cluster.pass_time(3)
    assert not node.up


def test_status_has_the_takeover_check_of_a_node_whose_elector_is_down():
    cluster = led_by_beta()
    assert cluster.order(Operation.LOCK, "elector/alpha") == "OK"
    software(cluster, "alpha").failing_checks.add("ready")
    cluster.pass_time(2)
    assert "alpha: node check ready fails" in health(cluster).reason


def test_check_learns_its_last_result_unless_a_new_one_is_awaited(monkeypatch):
    statuses, seen = [0, 0, 1, 1, 1, 0, 0], []

    def answer(process):
        seen.append(process.env.get("AISEXEC_CHECK_FAILURE"))
        process.exit(statuses.pop(0) if statuses else 0, "be\0hind")

    answer_with(monkeypatch, answer)
    Failover(WEB.replace("every", "fall = 2\n every") % "", 1).start().pass_time(5)
    assert [failure and failure[-6:] for failure in seen[:7]] == [None, "", "", None, "behind", "behind", ""]


def test_status_has_the_latest_output_and_the_advice_permits_standby(monkeypatch):
    outputs = ["not running"]
    answer_with(monkeypatch, lambda process: process.exit(1, outputs[-1]))
    cluster = two_servers(WEB % "").start()
    assert cluster.runs("web", "alpha")
    outputs.append("replay is paused " + "é" * 300)
    cluster.pass_time(1)
    assert "replay is paused" in health(cluster, "web").reason
    assert [cluster.order(Operation.LOCK, entity) for entity in ("web", "alpha")] == ["OK", "OK"]


def test_takeover_verdict_during_a_shared_fault_moves_nothing():
    gateway = "node_check gateway {\n ping = 192.0.2.254\n every = 1s\n fall = 4\n}\n"
    cluster = two_servers(gateway + WEB % "node_checks = gateway").start()
    assert cluster.runs("web", "alpha")
    software(cluster, "alpha").failing_checks.add("gateway")
    cluster.pass_time(2.5)
    software(cluster, "beta").failing_checks.add("gateway")
    assert cluster.wait(lambda: cluster.engine().table.rechecking, 3)
    software(cluster, "beta").failing_checks.add("ready")
    cluster.pass_time(5)
    assert starts(cluster) == ["alpha"]
    assert "node check ready fails" in cluster.engine().table.fitness[1].not_ready
    assert "node check gateway fails" in successors(cluster, "alpha")["web"]


def test_failback_waits_for_the_takeover_check():
    cluster = Failover(WEB % "failback = yes").start()
    assert cluster.runs("web", "alpha")
    software(cluster, "alpha").failing_checks.add("ready")
    for operation in (Operation.LOCK, Operation.UNLOCK):
        assert cluster.order(operation, "alpha") == "OK"
        cluster.pass_time(2)
    assert cluster.running("web") == ["beta"]
    assert health(cluster, "web").reason.startswith("alpha cannot take over")
    software(cluster, "alpha").failing_checks.clear()
    assert cluster.runs("web", "alpha", within=2)


def test_definitions_with_the_options_can_be_sent():
    cluster, fingerprint, data = document_of(described(ELECTED, 2))
    assert unpack_document(data, fingerprint)[0] == cluster


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("leader_check =", "there is no node_check"),
        ("leader_check = ready", "for another purpose"),
        ("node_checks = ready", "for another purpose"),
        ("copies = all", "active on one node"),
        ("leader_check = ready\nfailback = yes", "both choose"),
        ("leader_check = ready " + "x" * 201, "longer than 200"),
    ],
)
def test_contradictory_options_are_refused(lines, error):
    with pytest.raises(AssertionError, match=error):
        described(WEB % lines, 2)
