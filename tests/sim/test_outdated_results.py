"""A check's result does not count once its situation has ended, and no event keeps a check from running."""

import re

import pytest

from aisexec.services.base.programs import Watched
from aisexec_guard.core.events import Observed
from aisexec_guard.protocol import WatchUnit
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.software import Software
from aisexec_tools.sim.guard.kernel import FakeKernel
from tests.harness.failover import Failover
from tests.harness.pages import ROOT
from tests.harness.shared.sim.amf_role_checks import ELECTED, elect, health, led_by_beta, two_servers
from tests.harness.shared.sim.event_history import commands
from tests.harness.shared.sim.nodes import software
from tests.harness.shared.sim.records import starts

__all__ = ["commands"]

(PUBLIC,) = re.findall(r"node_check public \{[^}]*\}\n", (ROOT / "docs/operating/patroni.md").read_text())
SERVICE = "service db {\n run = /bin/db\n node_checks = public\n %s\n}\n"
RECOVERY = 12.0
"""The seconds after which the failed check `public` has passed again."""


def without_standby(lines=""):
    """Return two servers whose router ignores pings. Beta is off, so alpha's check has failed."""
    cluster = two_servers(PUBLIC + SERVICE % lines).start()
    assert cluster.wait(lambda: "alpha" in cluster.running("db"), 10)
    cluster.node("beta").leave()
    software(cluster, "alpha").failing_checks.add("public")
    cluster.pass_time(5)
    assert not cluster.node("beta").up
    return cluster


def survives_the_return(cluster):
    software(cluster, "alpha").failing_checks.clear()
    cluster.node("beta").start()
    return not cluster.wait(lambda: "alpha" not in cluster.running("db"), RECOVERY)


@pytest.mark.parametrize("lines", ["", "copies = all"])
def test_old_failure_stops_nothing_for_a_node_that_joins(lines):
    cluster = without_standby(lines)
    assert survives_the_return(cluster)
    assert health(cluster).state is Health.HEALTHY
    assert not cluster.engine().table.rechecking


def test_failure_that_lasts_moves_the_service_to_a_node_that_joins():
    cluster = without_standby()
    cluster.node("beta").start()
    cluster.settle(cluster.nodes, 10)
    assert cluster.runs("db", "beta", within=2)


def test_failure_must_be_newer_than_the_first_result_of_a_node_that_joins(monkeypatch):
    """Beta joins through the direct cable. Its public port comes up while alpha waits for a lost ping."""
    cluster = without_standby()
    pings = {"alpha": [], "beta": []}
    with monkeypatch.context() as patch:
        names = {software(cluster, name): name for name in pings}
        patch.setattr(Software, "_check", lambda self, process, exit_at: pings[names[self]].append(process))
        cluster.node("beta").start()
        assert cluster.wait(lambda: 0 in cluster.engine().table.rechecking and pings["beta"], 5)
        cluster.pass_time(0.1)
    software(cluster, "alpha").failing_checks.clear()
    pings["beta"][-1].exit(0)
    pings["alpha"][-1].finish(0.2, 1)
    assert not cluster.wait(lambda: cluster.running("db") != ["alpha"], RECOVERY)


def test_unconfirmed_failure_does_not_delay_the_failover_from_a_crash():
    def failover_time(pause):
        cluster = without_standby()
        software(cluster, "alpha").failing_checks.clear()
        cluster.node("beta").start()
        cluster.pass_time(pause)
        assert bool(cluster.engine().table.rechecking) == (pause < RECOVERY)
        began = cluster.node("beta").guard.kernel.clock.now
        cluster.node("alpha").power_off()
        assert cluster.wait(lambda: "beta" in cluster.running("db"), 30)
        return cluster.node("beta").guard.kernel.clock.now - began

    assert failover_time(4) <= failover_time(RECOVERY) + 0.2


SLOW = ELECTED.replace("every = 500ms\n timeout", "every = 5s\n fall = 2\n timeout")
"""The takeover check has the interval and the `fall` of the Patroni page."""


def test_former_leader_is_no_target_until_its_check_has_passed_again():
    cluster = led_by_beta(SLOW)
    software(cluster, "beta").failing_checks.add("ready")
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=3)
    for _ in range(12):
        assert health(cluster).state is Health.DEGRADED
        assert "node check ready" in cluster.order(Operation.LOCK, "alpha")
        cluster.pass_time(1)
    software(cluster, "beta").failing_checks.remove("ready")
    cluster.pass_time(6)
    assert health(cluster).state is Health.HEALTHY
    assert cluster.order(Operation.LOCK, "alpha") == "OK"


def test_former_leader_that_is_ready_is_a_target_at_once():
    cluster = led_by_beta(SLOW)
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=3)
    cluster.pass_time(0.5)
    assert health(cluster).state is Health.HEALTHY


@pytest.mark.parametrize("line", ["", "node_checks = ready"], ids=["takeover check", "also a node check"])
def test_former_leaders_hung_check_delays_no_failover(line, monkeypatch):
    cluster = led_by_beta(SLOW.replace("copies = all", f"copies = all\n {line}"))
    check, former = Software._check, software(cluster, "beta")

    def hang(self, process, exit_at):
        if not (self is former and process.component.endswith("ready")):
            check(self, process, exit_at)

    monkeypatch.setattr(Software, "_check", hang)
    elect(cluster, "alpha")
    assert cluster.runs("app", "alpha", within=3)
    assert "ready has no result yet" in health(cluster).reason
    cluster.node("alpha").power_off()
    elect(cluster, "beta")
    assert cluster.wait(lambda: "beta" in cluster.running("app"), 20)


REPORTING = "check = /bin/fails\n if_check_fails = report"


@pytest.mark.parametrize("check", ["", "check = /bin/answers", REPORTING])
def test_killed_unit_restarts_without_dbus(check, monkeypatch, commands):
    commands["/bin/fails"] = 0.01, 1, ""
    observe = FakeKernel._observe

    def fail_to_connect(kernel, number):
        kernel.post(Observed(Watched(number, "No such file or directory")))
        kernel.later(1.0, lambda: fail_to_connect(kernel, number))

    def without_bus(kernel, effect):
        if isinstance(effect.request, WatchUnit):
            fail_to_connect(kernel, effect.request.number)
        else:
            observe(kernel, effect)

    monkeypatch.setattr(FakeKernel, "_observe", without_bus)
    conf = "".join(f"service {name} {{\n unit = {name}.service\n {check}\n}}\n" for name in ("db", "web"))
    cluster = Failover(conf, 1).start()
    cluster.pass_time(3)
    assert starts(cluster, "unit") == ["alpha"] * 2
    cluster.node("alpha").guard.kill("db")
    assert cluster.wait(lambda: len(starts(cluster, "unit")) == 3, 15)
    assert sum("through D-Bus (No such file" in line for line in cluster.log(1)) == 1
