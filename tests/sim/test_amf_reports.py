"""A reload or a new ring at every step of a takeover and of a shutdown. A step is one AMF message."""

from collections import defaultdict

import pytest

from aisexec import icmap
from aisexec.services.failover.amf.cluster.sync import FORCE_GATHER
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.messages import NodeLeaving, RenewLease
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.agents import notification_of, variables_of
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.configurations import ADDED, pair_service

DB = pair_service("db", "agent = ocf:heartbeat:pgsql", "standby = all", "timeouts = notify=60s")
WEB = pair_service("web", "run = /bin/web", "failback = yes")
MAIL = pair_service("mail", "run = /bin/mail")
SLOW = pair_service("slow", "run = /bin/slow", "stop = 40s")
NOTIFY_TIME = 0.2


class Scenario:
    """A running cluster that records beta's notifications, and can be disturbed at a given message."""

    def __init__(self, monkeypatch, conf, nodes):
        self.conf, self.notifications = conf, []
        self.step = self.held = None
        run, run_action, multicast = Software._run, SerialActions.run, Amf._multicast

        def run_slowly(software, process):
            if process.argv[-1] == "notify":
                process.after(NOTIFY_TIME, lambda: run(software, process))
            else:
                run(software, process)

        def record_action(actions, number, component, command, timeout):
            if command.argv[-1] == "notify" and "safSu=beta" in component:
                self.notifications.append(tuple(notification_of(variables_of(command)).split("-")))
            run_action(actions, number, component, command, timeout)

        def count_steps(engine, message):
            if self.step is type(message):
                self.step = 0
            if isinstance(self.step, int) and not isinstance(message, RenewLease):
                if self.step == 0:
                    self.held, engine._outbox.closed = (engine, message), True
                self.step -= 1
            return multicast(engine, message)

        monkeypatch.setattr(Software, "_run", run_slowly)
        monkeypatch.setattr(SerialActions, "run", record_action)
        monkeypatch.setattr(Amf, "_multicast", count_steps)
        self.cluster = Failover(conf, nodes).start()
        self.since, self.events = 0, defaultdict(list)
        assert self.cluster.wait(lambda: self.nodes_with("promoted", "db"), 10.0)
        self.cluster.pass_time(0.5)
        self.cluster.order(Operation.SI_SWAP, "db", "alpha")
        assert self.cluster.wait(lambda: self.nodes_with("promoted", "db")[-1] == "alpha", 10.0)
        self.cluster.pass_time(1)
        self.since = len(self.cluster.history.records)
        self.events.clear()
        self.notifications.clear()

    def disturb(self, disturbance, is_finished):
        """Apply the disturbance while the chosen message is in flight, unless the scenario ends before."""
        assert self.cluster.wait(lambda: self.held or is_finished(), 20.0)
        self.step = None
        if self.held:
            disturbance(self)

    def nodes_with(self, event, name):
        """Return the node of each such event of a service, in order."""
        records = self.cluster.history.records
        for record in records[self.since :]:
            if isinstance(record, Notified) and record.event in ("runs", "promoted"):
                key = record.event, record.content[0].rpartition("safApp=")[2]
                self.events[key].append(NAMES[record.incarnation[0] - 1])
        self.since = len(records)
        return self.events[event, name]


def reload(scenario):
    """Renumber all units."""
    cluster, engine = scenario.cluster, scenario.held[0]
    before = engine.table.cluster.digest
    cluster.reload(ADDED + scenario.conf, at="beta")
    assert cluster.wait(lambda: engine.table.cluster.digest != before, 1.0)
    engine._outbox.closed = False
    engine._outbox.flush()
    cluster.nodes[engine.context.nodeid].carry_out()


def force_new_ring(cluster):
    cluster.engine("beta").context.map.set(FORCE_GATHER, icmap.text("yes"))
    cluster.node("beta").carry_out()


def new_ring(scenario):
    force_new_ring(scenario.cluster)


def merge(scenario):
    scenario.cluster.node("gamma").guard.restart("kill")


def failed_primary(scenario, disturbance):
    cluster = scenario.cluster
    cluster.node("alpha").guard.kill("db")
    scenario.disturb(disturbance, lambda: scenario.nodes_with("promoted", "db"))
    assert cluster.wait(lambda: scenario.nodes_with("promoted", "db"), 6.0), "no notification times out"
    cluster.pass_time(3)
    assert scenario.nodes_with("promoted", "db") == ["beta"]
    for operation in ("demote", "stop", "promote"):
        kinds = [kind for kind, name in scenario.notifications if name == operation]
        # The stop of a failed replica may begin in mode HOLD, and is then not announced.
        assert kinds == ["pre", "post"] or (operation == "stop" and kinds in ([], ["post"])), operation


def lost_node(scenario, disturbance):
    cluster = scenario.cluster
    cluster.node("alpha").power_off()
    scenario.disturb(disturbance, lambda: scenario.nodes_with("promoted", "db"))
    assert cluster.wait(lambda: scenario.nodes_with("promoted", "db"), 20.0)
    cluster.pass_time(2)
    assert scenario.nodes_with("promoted", "db") == scenario.nodes_with("runs", "web") == ["beta"]


def shutdown(scenario, disturbance):
    cluster, alpha = scenario.cluster, scenario.cluster.node("alpha")
    began, alpha.stop_scale = cluster.now, 1.0
    alpha.guard.inject("stuck", "mail", 1)
    alpha.guard.inject("stuck", "slow", 7)
    alpha.leave()
    scenario.disturb(disturbance, lambda: "beta" in cluster.running("slow"))
    cluster.pass_time(max(0.0, began + 6 - cluster.now))
    assert cluster.running("web") == cluster.running("mail") == ["beta"], "neither waits for the slow stop"
    assert cluster.runs("slow", "beta", within=6.0)
    assert cluster.wait(lambda: 1 not in cluster.engine("beta").table.present, 5.0)
    assert scenario.nodes_with("promoted", "db") == ["beta"]
    for name in ("web", "mail", "slow"):
        assert scenario.nodes_with("runs", name) == ["beta"], f"{name} moves once"
    assert "alpha" not in scenario.nodes_with("runs", "added") + scenario.nodes_with("runs", "db")


CONFS = {failed_primary: DB, lost_node: DB + WEB, shutdown: DB + WEB + MAIL + SLOW}


def run_scenario(transition, disturbance, nodes, step):
    """Run a transition with a disturbance at a step, given by its number or by its message's type.

    Return False if the transition has no such step.
    """
    with pytest.MonkeyPatch.context() as monkeypatch:
        scenario = Scenario(monkeypatch, CONFS[transition], nodes)
        scenario.step = step
        try:
            transition(scenario, disturbance)
            assert "forming a new ring to compare" not in str(scenario.cluster.log(2))
        except AssertionError as error:
            raise AssertionError(f"disturbed at step {step}: {scenario.held}") from error
    return scenario.held is not None


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("transition", "disturbance", "nodes"),
    [
        (failed_primary, reload, 2),
        (failed_primary, new_ring, 2),
        (failed_primary, merge, 3),
        (lost_node, reload, 3),
        (lost_node, new_ring, 3),
        (shutdown, reload, 3),
        (shutdown, new_ring, 3),
        (shutdown, merge, 3),
    ],
)
def test_transition_survives_a_disturbance_at_every_step(transition, disturbance, nodes):
    step = 0
    while run_scenario(transition, disturbance, nodes, step):
        step += 1
    assert step > 5


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("disturbance", [reload, new_ring])
@pytest.mark.parametrize(
    ("transition", "nodes", "step"),
    [
        (failed_primary, 2, 1),
        (failed_primary, 2, 2),
        (shutdown, 3, 0),
        (shutdown, 3, 12),
        (shutdown, 3, NodeLeaving),
    ],
)
def test_transition_survives_a_disturbance(transition, disturbance, nodes, step):
    assert run_scenario(transition, disturbance, nodes, step)


@pytest.mark.parametrize("reloader", [*NAMES[:2], pytest.param(None, id="new ring")])
def test_service_does_not_fail_back_to_a_node_that_is_shutting_down(reloader):
    web = pair_service("web", "run = /bin/web", "failback = yes", nodes="gamma beta")
    conf = web + pair_service("slow", "run = /bin/slow", "stop = 40s", nodes="gamma beta")
    cluster = Failover(conf).start()
    assert cluster.runs("slow", "gamma")
    assert cluster.runs("web", "gamma")
    gamma = cluster.node("gamma")
    gamma.stop_scale = 1.0
    gamma.guard.inject("stuck", "slow", 5)
    gamma.leave()
    assert cluster.runs("web", "beta", within=0.5)
    cluster.pass_time(1)
    since = len(cluster.history.records)
    if reloader:
        cluster.reload(ADDED + conf, at=reloader)
    else:
        force_new_ring(cluster)
    assert cluster.runs("slow", "beta", within=6.0)
    ended = [record for record in cluster.history.records[since:] if getattr(record, "event", "") == "ended"]
    assert [record.content[0].rpartition("=")[2] for record in ended] == ["slow"]
