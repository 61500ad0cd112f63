"""One edit renames a service and runs its server by another kind of step."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.conftest import variant
from tests.harness.shared.sim.amf_edits import order, slow_down, started
from tests.harness.shared.sim.configurations import FENCE, service

OLD = service("old", "run = /bin/server", "stop = /bin/stop-server")
AGENT = service("old", "agent = ocf:sim:Database")


def renamed(name="new", step="unit = server.service"):
    return service(name, "nodes = beta gamma alpha", step)


def assert_starts_after_the_stop(cluster, name="new"):
    assert cluster.wait(lambda: cluster.running(name, "unit"), 40), cluster.why(name, "gamma")
    assert not cluster.running("old")


@pytest.fixture
def cluster():
    cluster = started(OLD, FENCE)
    slow_down(cluster, "/bin/stop-server")
    return cluster


def test_unit_waits_for_the_program_through_a_second_rename(cluster):
    cluster.reload(renamed())
    assert not cluster.wait(lambda: cluster.running("new", "unit"), 2)
    assert "to stop /bin/server, which old had" in str(cluster.why("new"))
    cluster.reload(renamed("newer"))
    assert_starts_after_the_stop(cluster, "newer")


def test_unit_waits_for_a_program_whose_command_another_service_runs_too():
    other = service("other", "nodes = gamma", "run = /bin/server")
    cluster = started(OLD + other, FENCE)
    assert cluster.running("old") == ["alpha"]
    slow_down(cluster, "/bin/stop-server")
    cluster.reload(renamed() + other)
    assert_starts_after_the_stop(cluster)


def test_program_waits_for_the_agent_but_other_services_do_not():
    cluster = started(AGENT + renamed("web", "unit = web.service"), FENCE)
    order(cluster, Operation.MAINTENANCE_ON, "alpha")
    text = renamed(step="run = /bin/server") + renamed("web", "run = /bin/web")
    cluster.reload(text)
    assert cluster.runs("web", "beta")
    cluster.reload(text + renamed("later", "run = /bin/later"))
    assert cluster.runs("later", "beta")
    cluster.node("alpha").guard.restart("upgrade")
    assert not cluster.wait(lambda: cluster.running("new"), 8)
    order(cluster, Operation.MAINTENANCE_OFF, "alpha")
    assert cluster.runs("new", "beta")
    assert not cluster.running("old", "Database")


@pytest.mark.parametrize("delay", [0, variant(0.002), variant(0.02), variant(1)])
@pytest.mark.parametrize("fault", ["alpha", variant("beta"), variant("alpha beta gamma"), variant("cut")])
def test_interrupted_edit(cluster, fault, delay):
    cluster.reload(renamed())
    cluster.pass_time(delay)
    if fault == "cut":
        cluster.partition([1], [2, 3])
    else:
        for name in fault.split():
            cluster.node(name).guard.restart("kill")
    assert_starts_after_the_stop(cluster)
