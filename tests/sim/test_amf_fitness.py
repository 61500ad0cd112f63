"""Links, node checks, check options and missing systemd units."""

import pytest

from aisexec.services.failover.amf.runner.node_probes import MissingUnits
from aisexec_guard.core.events import AddressProbed
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.software import Software
from aisexec_tools.sim.guard.network import Network
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.nodes import software
from tests.harness.shared.sim.providers import has_provider as has_provider
from tests.harness.shared.sim.providers import needs_provider
from tests.harness.shared.sim.records import starts

WEB = """
service web {
    run = /bin/web
    address = 192.0.2.10/24 eth1
}
"""
CHECKED = """
node_check gateway {
    ping = 192.0.2.254
    every = 1s
    rise = 2
    OPTION
}
node_check disk {
    space = /srv 10%
    weight = 5
}
service web {
    run = /bin/web
    node_checks = gateway disk
}
"""
GATEWAY = CHECKED.replace("OPTION", "")


def started(text):
    cluster = Failover(text).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def test_address_moves_to_a_node_with_a_carrier_and_stays_there():
    cluster = started(WEB)
    software(cluster, "beta").kernel.set_carrier("eth1", is_up=False)
    cluster.pass_time(1)
    assert cluster.order(Operation.SI_SWAP, "web", "beta") == "eth1 has no carrier"
    assert [row.note for row in cluster.what_if("alpha")] == ["gamma"]
    software(cluster, "alpha").kernel.set_carrier("eth1", is_up=False)
    assert cluster.runs("web", "gamma", within=1)
    assert "alpha (first choice): eth1 has no carrier" in cluster.why("web")
    software(cluster, "alpha").kernel.set_carrier("eth1", is_up=True)
    cluster.pass_time(5)
    assert starts(cluster) == ["alpha", "gamma"]


def test_short_or_shared_loss_of_carrier_moves_nothing():
    cluster = started(WEB)
    for is_up in (False, True):
        software(cluster, "alpha").kernel.set_carrier("eth1", is_up=is_up)
        cluster.pass_time(0.3)
    for is_up, names in ((False, NAMES[:3]), (True, NAMES[2::-1])):
        for name in names:
            software(cluster, name).kernel.set_carrier("eth1", is_up=is_up)
            cluster.pass_time(0.2)
        cluster.pass_time(3)
    assert starts(cluster) == ["alpha"]


def test_dead_link_is_remembered_across_a_merge_and_a_daemon_restart():
    cluster = started(WEB)
    software(cluster, "beta").kernel.set_carrier("eth1", is_up=False)
    cluster.node("beta").guard.restart("kill")
    cluster.pass_time(5)
    cluster.node("gamma").guard.restart("kill")
    cluster.pass_time(5)
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "gamma")
    assert starts(cluster) == ["alpha", "gamma"]


def test_failed_node_check_moves_the_service_after_fall_without_a_restart():
    cluster = started(GATEWAY)
    software(cluster, "alpha").failing_checks.add("gateway")
    cluster.pass_time(1.9)
    assert starts(cluster) == ["alpha"]
    assert cluster.runs("web", "beta", within=1.5)
    assert starts(cluster) == ["alpha", "beta"]
    assert any("node check gateway fails" in line for line in cluster.why("web"))


@pytest.mark.tier("all")
@pytest.mark.parametrize("lag", [0.0, 0.4, 0.9])
def test_check_that_fails_and_recovers_everywhere_moves_nothing(lag):
    cluster = started(GATEWAY)
    for names in (NAMES[:3], NAMES[2::-1]):
        for name in names:
            software(cluster, name).failing_checks ^= {"gateway"}
            cluster.pass_time(lag / 2)
        cluster.pass_time(6)
        assert any("no other node is fitter" in line for line in cluster.why("web")) is (names[0] == "alpha")
    assert starts(cluster) == ["alpha"]


def test_service_starts_where_the_failing_checks_weigh_least():
    cluster = Failover(GATEWAY)
    for name, check in (("alpha", "disk"), ("beta", "disk"), ("gamma", "gateway")):
        software(cluster, name).failing_checks.add(check)
    assert cluster.start().runs("web", "gamma")
    assert starts(cluster) == ["gamma"]


def test_if_all_fail_stop_leaves_the_service_stopped_until_a_node_recovers():
    cluster = started(CHECKED.replace("OPTION", "if_all_fail = stop"))
    for name in NAMES[:3]:
        software(cluster, name).failing_checks.add("gateway")
    cluster.pass_time(5)
    assert cluster.running("web") == []
    software(cluster, "gamma").failing_checks.clear()
    assert cluster.runs("web", "gamma", within=3)


@needs_provider
def test_check_of_a_follower_moves_the_service_that_it_runs_with():
    cluster = started(
        GATEWAY.replace("node_checks", "with = db\n node_checks") + "service db { run = /bin/db }"
    )
    software(cluster, "alpha").failing_checks.add("disk")
    assert cluster.runs("db", "beta", within=5)
    assert cluster.runs("web", "beta", within=1)


def test_copy_on_every_node_stops_only_on_the_unfit_one():
    cluster = Failover(GATEWAY.replace("node_checks", "copies = all\n node_checks")).start()
    assert cluster.runs("web", *NAMES[:3])
    software(cluster, "beta").failing_checks.add("disk")
    assert cluster.runs("web", "alpha", "gamma", within=3)
    software(cluster, "beta").failing_checks.clear()
    assert cluster.runs("web", *NAMES[:3], within=3)
    assert len(starts(cluster)) == 4


def test_nothing_moves_to_or_from_a_node_in_maintenance():
    cluster = started(WEB)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    software(cluster, "alpha").kernel.set_carrier("eth1", is_up=False)
    cluster.pass_time(3)
    assert cluster.running("web") == ["alpha"]
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.runs("web", "gamma", within=3)


def test_changed_checks_apply_without_a_restart():
    text = "service web {\n mount = /dev/sda1 /srv\n run = /bin/web\n OPTIONS\n}\n"
    cluster = started(text.replace("OPTIONS", "check = /bin/check\n every = 1h"))
    guard = cluster.node("alpha").guard
    cluster.reload(text.replace("OPTIONS", "check = /bin/other\n every = 1s\n fall = 4\n check_timeout = 2s"))
    guard.inject("ill", "web", 3.1)
    cluster.pass_time(5)
    assert starts(cluster) == ["alpha"], "three failures are tolerated"
    guard.inject("ill", "web", 4.2)
    assert cluster.wait(lambda: starts(cluster) == ["alpha", "alpha"], 6)


def test_check_that_changes_during_a_daemon_restart_restarts_nothing():
    text = "service web {\n run = /bin/web\n check = /bin/check\n every = 9s\n nodes = alpha\n}\n"
    cluster = Failover(text, nodes=1).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    cluster.conf(text.replace("9s", "2s"))
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(10)
    assert cluster.engine().table.cluster.units[0].components[0].check.period == 2
    assert starts(cluster) == ["alpha"]


def test_step_has_started_only_after_rise_passes():
    cluster = Failover(
        "service web {\n run = /bin/web\n check = /bin/check\n every = 1s\n rise = 3\n}"
    ).start()
    assert cluster.runs("web", "alpha")
    began = cluster.now
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 5)
    assert 1.9 < cluster.now - began < 2.5


def test_node_without_the_unit_is_no_target_until_it_is_installed():
    cluster = Failover("service web {\n unit = nginx.service\n nodes = alpha beta\n}")
    software(cluster, "alpha").kernel.systemd.missing.add("nginx.service")
    cluster.start()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["beta"], 20)
    assert "alpha (first choice): nginx.service is not installed" in cluster.why("web")
    cluster.node("beta").leave()
    cluster.pass_time(5)
    assert cluster.running("web", "unit") == []
    software(cluster, "alpha").kernel.systemd.missing.clear()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["alpha"], 11)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("delay", [0.001, 0.004, 0.008])
def test_attempt_to_start_a_missing_unit_does_not_make_the_node_fit(delay, monkeypatch):
    query = MissingUnits.query

    def late(self, units):
        self._host.dispatcher.call_later(lambda timer: query(self, units), delay)

    monkeypatch.setattr(MissingUnits, "query", late)
    cluster = Failover("service web {\n unit = nginx.service\n nodes = alpha beta\n}")
    software(cluster, "alpha").kernel.systemd.missing.add("nginx.service")
    cluster.start()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["beta"], 20)
    cluster.pass_time(1)
    assert "alpha (first choice): nginx.service is not installed" in cluster.why("web")
    assert not [line for line in cluster.log(1) if "fit again" in line]


@pytest.mark.parametrize("options", ["", "--quiet"])
def test_check_that_asks_systemd_about_another_unit_runs(options):
    check = f"check = systemctl is-active {options} other.service\n every = 1s\n start = 2s"
    cluster = Failover(f"service web {{\n unit = nginx.service\n {check}\n}}", 2)
    for name in NAMES[:2]:
        software(cluster, name).kernel.systemd.start("other.service")
    cluster.start()
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["alpha"], 20)
    cluster.pass_time(3)
    software(cluster, "alpha").kernel.systemd.stop("other.service")
    assert cluster.wait(lambda: cluster.running("web", "unit") == ["beta"], 20)


def without_device(monkeypatch, is_missing, text=WEB):
    """Start nodes whose link is down, and whose device is missing while `is_missing(machine)`."""
    usual = Network.probe

    def probe(network, effect):
        if is_missing(network._machine):
            problem = "there is no network device eth1"
            network._post(AddressProbed(effect.resource, interface=0, problem=problem, lacks_device=True))
        else:
            usual(network, effect)

    monkeypatch.setattr(Network, "probe", probe)
    cluster = Failover(text)
    for name in NAMES[:3]:
        software(cluster, name).kernel.set_carrier("eth1", is_up=False)
    return cluster.start()


@pytest.mark.tier("all")
@pytest.mark.parametrize("delay", [60, 4.5])
def test_service_starts_and_is_healthy_when_its_device_appears_late(delay, monkeypatch):
    cluster = without_device(monkeypatch, lambda machine: machine.dead_links)
    cluster.pass_time(delay)
    assert cluster.health().services[0].state is Health.FAILED
    assert any("no network device" in line for line in cluster.why("web"))
    for name in NAMES[:3]:
        software(cluster, name).kernel.set_carrier("eth1", is_up=True)
    cluster.pass_time(3)
    assert cluster.health().services[0].state is Health.HEALTHY
    assert not any(cluster.engine().table.failures.values())


def test_earlier_step_may_create_the_device(monkeypatch):
    text = "service web {\n unit = vpn.service\n address = 192.0.2.10/24 eth1\n run = /bin/web\n}"
    cluster = without_device(monkeypatch, lambda machine: not any(machine.holdings.values()), text)
    assert cluster.wait(lambda: software(cluster, "alpha").kernel.network.has("192.0.2.10/24"), 20)


@pytest.mark.tier("all")
@pytest.mark.parametrize("repair", ["script", "amf.conf"])
def test_status_warns_while_a_check_keeps_leaving_processes(repair, monkeypatch):
    usual, leaves = Software._find, []

    def check(process):
        if leaves:
            process.fork(leaves.pop())
        process.exit(0)

    def find(software, process):
        return check if "gateway" in process.component else usual(software, process)

    monkeypatch.setattr(Software, "_find", find)
    cluster = started(GATEWAY)
    leaves.append("sleep")
    assert not cluster.wait(lambda: cluster.engine().table.troubles, 4)
    leaves += ["nginx"] * 100
    cluster.pass_time(6)
    (status,) = cluster.health().services
    assert status.state is Health.DEGRADED
    assert "node check gateway starts processes, which are killed" in status.reason
    assert "'unit' or 'run' step" in str(status)
    if repair == "script":
        leaves.clear()
    else:
        cluster.reload("service web {\n run = /bin/web\n}")
    cluster.pass_time(3)
    assert cluster.health().services[0].state is Health.HEALTHY
    assert starts(cluster) == ["alpha"]
