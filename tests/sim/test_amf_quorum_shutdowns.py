"""A shutdown that takes quorum away keeps its vote until all services have stopped in order."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise, permutations

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.exit_limits import COMMIT_MARGIN, HANDOVER_WAIT_MAX
from aisexec.host import qdevice_unit
from aisexec.icmap import u8, u32
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.failover.amf.admin.what_if import STOPS_FIRST
from aisexec.services.failover.amf.cluster.exit import last_vote as vote_wait
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import SLOW_ACTION_TIME
from aisexec.services.ledger import changes
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health, NodeState
from aisexec_tools.sim.checkers import last_vote
from aisexec_tools.sim.cluster.history import Notified, Violation
from aisexec_tools.sim.cluster.node import DEVICE_PID
from aisexec_tools.sim.programs.device import QuorumDevice
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover, described
from tests.harness.shared.sim import amf_aware_services
from tests.harness.shared.sim.clusters import three
from tests.harness.shared.sim.configurations import FENCE, TWO, service
from tests.harness.shared.sim.nodes import ledger_of
from tests.harness.shared.sim.replicated_database import DEVICE, Database

SAVE_TIME = 12.0
"""The seconds that the database needs to stop, which is several leases."""

THREE = NAMES[:3]
DB = service("db", "unit = db.service")
SHOP = service("shop", "unit = shop.service", "nodes = gamma", "after = db")
SLOW_CALLBACKS = """
safAmfCluster = demo {
    safApp = server {
        safSg = server {
            saAmfCompInstantiateCmd = /opt/server
            safSu = x {
                saAmfSUHostedByNode = alpha
                safComp = program {
                    saAmfCompDefaultCallbackTimeOut = 120s
                }
            }
        }
    }
}
"""
PAIR_KEYS = {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)}
NO_QUORUM = "nobody: there is no quorum"

fencing = pytest.mark.parametrize("keys", [{}, FENCE], ids=["unfenced", "fenced"])


class Servers(Failover):
    """A cluster with systemd units that stop slowly. The database runs on alpha."""

    def __init__(self, text=DB, nodes=3, keys=(), *, needs=SAVE_TIME, shop_needs=0.0, **more):
        super().__init__(text, nodes, keys, **more)
        self.hosts = NAMES[:nodes]
        for name in self.hosts:
            self.node(name).stop_scale = 1.0
            self.unit(name).stop_time = needs
            self.unit(name, "shop").stop_time = shop_needs
            self.unit(name).stop_timeout = self.unit(name, "shop").stop_timeout = "15min"
        assert self.start().wait(lambda: self.active() == ["alpha"], 30)
        self.pass_time(2)
        self.db = self.unit("alpha")
        self._began = len(self.history.records)

    def unit(self, node, name="db"):
        return self.node(node).guard.kernel.systemd.unit(f"{name}.service")

    def active(self, name="db"):
        return [node for node in self.hosts if self.unit(node, name).state == "active"]

    def shut_down(self, *names):
        """Shut down these nodes together, and wait until they have left."""
        for name in names:
            self.node(name).leave()
        assert self.exits(*names, within=2)
        self.pass_time(2)

    def exits(self, *names, within):
        return self.wait(lambda: not any(self.node(name).up for name in names), within)

    def begin_wait(self, *absent, waiting="beta"):
        self.shut_down(*absent)
        self.node(waiting).leave()
        self.pass_time(3)
        assert self.node(waiting).up

    def starts(self):
        """Return the nodes on which anything has started since the cluster was set up."""
        records = self.history.records[self._began :]
        starts = (one for one in records if isinstance(one, Notified) and one.event == "runs")
        return [NAMES[one.incarnation[0] - 1] for one in starts]

    def logged(self, text):
        return [name for name in self.hosts if any(text in line for line in self.log(NAMES.index(name) + 1))]

    def assert_no_harm(self, fenced=()):
        self.pass_time(5)
        last_vote.check(self.history)
        assert not any(self.unit(node, name).kills for node in self.hosts for name in ("db", "shop"))
        assert not self.logged("lease expired")
        assert bool(self.fence_devices.switched) == bool(fenced)


# The rows of a UPS or a hypervisor.


@fencing
@pytest.mark.parametrize("gap", [0.0, variant(0.002), variant(0.02), 3.0, variant(10.0)])
@pytest.mark.parametrize("order", list(permutations(THREE)), ids="-".join)
@pytest.mark.tier("all", after=4)
def test_all_nodes_shut_down_and_come_back(order, gap, keys):
    cluster = Servers(keys=keys)
    for name in order:
        cluster.node(name).leave()
        cluster.pass_time(gap)
    assert cluster.exits(*THREE, within=2 * SAVE_TIME)
    cluster.assert_no_harm()
    assert gap == 10.0 or not cluster.starts()
    for name in order:
        cluster.node(name).start()
        cluster.pass_time(gap)
    assert cluster.wait(cluster.active, 20)
    cluster.assert_no_harm()


@pytest.mark.tier("all")
@pytest.mark.parametrize("needs", [SAVE_TIME, 150.0])
@pytest.mark.parametrize("together", [True, variant(False)])
def test_idle_nodes_wait_for_a_planned_stop(needs, together):
    cluster = Servers(needs=needs)
    if together:
        cluster.node("gamma").leave()
    else:
        cluster.shut_down("gamma")
    cluster.node("beta").leave()
    assert not cluster.exits("beta", "gamma", within=needs - 1)
    assert cluster.exits("beta", "gamma", within=2)
    assert cluster.db.state == "inactive"
    cluster.assert_no_harm()
    assert not cluster.starts()


def with_voter(**options):
    """Return two servers with a third node, gamma, that has no amf.conf."""
    cluster = Servers(service("db", "unit = db.service", "nodes = alpha beta"), keys=FENCE, **options)
    cluster.shut_down("gamma")
    voter = cluster.node("gamma")
    voter.options = replace(voter.options, amf=ExecutiveOptions().amf)
    voter.start()
    assert cluster.wait(lambda: cluster.engine().table.mismatched, 5)
    cluster.pass_time(2)
    return cluster


@pytest.mark.parametrize("gap", [0.0, 3.0])
@pytest.mark.parametrize("order", list(permutations(THREE)), ids="-".join)
@pytest.mark.tier("all", after=2)
def test_all_nodes_shut_down_with_a_voter_without_amf_conf(order, gap):
    cluster = with_voter()
    for name in order:
        cluster.node(name).leave()
        cluster.pass_time(gap)
    assert cluster.exits(*THREE, within=SAVE_TIME + 2)
    cluster.assert_no_harm()
    assert not cluster.starts()


@pytest.mark.parametrize("needs", [SAVE_TIME, variant(150.0)])
def test_voter_without_amf_conf_waits_for_a_planned_stop(needs):
    cluster = with_voter(needs=needs)
    cluster.begin_wait("beta", waiting="gamma")
    assert cluster.health("gamma").quorate
    assert "no quorum after the shutdown of" in cluster.health().services[0].reason
    assert not cluster.exits("gamma", within=needs - 4)
    assert cluster.exits("gamma", within=2)
    cluster.assert_no_harm()
    cluster.node("beta").start()
    assert cluster.wait(cluster.active, 20)


def test_voter_without_amf_conf_stops_nothing_otherwise():
    cluster = with_voter()
    cluster.shut_down("gamma")
    cluster.node("gamma").start()
    cluster.pass_time(3)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.pass_time(2)
    cluster.shut_down("beta")
    cluster.shut_down("gamma")
    assert_undisturbed(cluster)


def test_node_that_returns_ends_the_wait_of_a_voter_without_amf_conf():
    cluster = with_voter()
    cluster.begin_wait("beta", waiting="gamma")
    cluster.node("beta").start()
    assert cluster.exits("gamma", within=3)
    assert cluster.wait(cluster.active, SAVE_TIME)
    cluster.assert_no_harm()


@pytest.mark.tier("all")
def test_services_stop_in_order_across_the_leaving_and_staying_nodes():
    cluster = Servers(DB + SHOP, nodes=4, shop_needs=HANDOVER_WAIT_MAX + 10)
    shop = cluster.unit("gamma", "shop")
    cluster.shut_down("delta")
    cluster.node("gamma").leave()
    cluster.pass_time(shop.stop_time - 1)
    assert (shop.state, cluster.db.state) == ("deactivating", "active")
    assert not cluster.exits("gamma", within=SAVE_TIME)
    assert cluster.exits("gamma", within=2)
    cluster.assert_no_harm()


def test_shutdown_during_the_ring_change_of_another_keeps_the_order():
    cluster = Servers(DB + SHOP, shop_needs=5.0)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: cluster.node("alpha").executive.sync.running, 2)
    cluster.node("alpha").leave()
    cluster.pass_time(4)
    assert cluster.db.state == "active"
    assert cluster.exits("alpha", within=SAVE_TIME + 2)
    cluster.assert_no_harm()


def test_amf_aware_programs_are_terminated():
    cluster = amf_aware_services.started()
    for name in ("gamma", "beta"):
        cluster.node(name).leave()
    assert cluster.wait(lambda: not (cluster.node("beta").up or cluster.node("gamma").up), 3)
    assert not cluster.running("shop")
    last_vote.check(cluster.history)


@pytest.mark.tier("all")
def test_wait_lasts_while_a_callback_is_within_its_timeout():
    cluster = Failover(SLOW_CALLBACKS).start()
    assert cluster.runs("server", "alpha")
    component = cluster.component("safComp=program,safSu=x,safSg=server,safApp=server", "alpha")
    cluster.pass_time(2)
    component.hangs = True
    for name in ("gamma", "beta"):
        cluster.node(name).stop_scale = 1.0
        cluster.node(name).leave()
    assert not cluster.wait(lambda: not cluster.running("server"), HANDOVER_WAIT_MAX + 15)
    component.hangs = False
    component.finish_answer()
    assert cluster.wait(lambda: not (cluster.node("beta").up or cluster.node("gamma").up), 15)
    last_vote.check(cluster.history)


@pytest.mark.tier("all")
def test_wait_lasts_through_stops_that_are_too_short_to_be_reported(monkeypatch):
    monkeypatch.setattr(vote_wait, "HANDOVER_WAIT_MAX", 3.0)
    names = [f"link{number}" for number in range(10)]
    pairs = pairwise(["db", *names])
    chain = (service(name, f"unit = {name}.service", f"after = {ahead}") for ahead, name in pairs)
    cluster = Failover(DB + "".join(chain))
    managers = [node.guard.kernel.systemd for node in cluster.nodes.values()]
    units = [systemd.unit(f"{name}.service") for systemd in managers for name in names]
    for unit in units:
        unit.stop_time = SLOW_ACTION_TIME * 0.7
    assert cluster.start().wait(lambda: sum(unit.state == "active" for unit in units) == len(names), 30)
    cluster.pass_time(2)
    for name in ("gamma", "beta"):
        cluster.node(name).leave()
    assert cluster.wait(lambda: not (cluster.node("beta").up or cluster.node("gamma").up), 15)
    assert all(unit.state == "inactive" for unit in units)
    last_vote.check(cluster.history)


@pytest.mark.parametrize("gap", [0, variant(1), variant(3)])
@pytest.mark.parametrize("order", list(permutations(THREE)), ids="-".join)
@pytest.mark.tier("all", after=2)
def test_replicated_database_loses_no_row(order, gap):
    database = Database("three")
    cluster = database.cluster
    for name in order:
        cluster.node(name).leave()
        database.work(gap)
    assert cluster.wait(lambda: not any(node.up for node in cluster.nodes.values()), 10)
    last_vote.check(cluster.history)
    for name in order:
        cluster.node(name).start()
    assert cluster.wait(lambda: database.primaries, 20)
    rows = len(database.acknowledged)
    database.work(3)
    assert len(database.acknowledged) > rows


# The status.


def test_status_before_during_and_after():
    cluster = Servers()
    assert STOPS_FIRST not in cluster.what_if("alpha")[0].note
    cluster.shut_down("gamma")
    (before,) = cluster.health().services
    assert before.state is Health.DEGRADED
    assert before.reason.endswith("The loss or shutdown of beta would stop it, because quorum would be gone.")
    assert [row.note for row in cluster.what_if("beta")] == [f"{NO_QUORUM}; {STOPS_FIRST}"]

    cluster.node("beta").leave()
    cluster.pass_time(5)
    for at in ("alpha", "beta"):
        during = cluster.health(at)
        assert during.nodes[1].reason == (
            "It is shutting down, and keeps its vote until all services have stopped."
            " It waits for the stop of db on alpha."
        )
        assert during.services[0].reason == (
            "It is stopping on alpha, because the cluster has no quorum after the shutdown of beta."
        )
    assert cluster.logged("Shutdown waits for all services to stop") == ["beta"]

    assert cluster.exits("beta", within=SAVE_TIME)
    cluster.pass_time(5)
    after = cluster.health()
    assert after.summary == "no quorum on this node; beta, gamma: off"
    assert [(node.state, node.reason) for node in after.nodes[1:]] == [
        (NodeState.OFF, "It has left cleanly.")
    ] * 2
    assert after.services[0].reason == (
        "This node has no quorum since the shutdown of beta, gamma. The service is not running here."
    )
    for advice in (after.services[0].advice, after.problems[0].advice):
        assert "Start beta, gamma or their daemon" in advice.text
        assert "quorumtool" not in advice.text


def test_status_still_offers_an_override_after_crashes():
    cluster = Servers()
    cluster.node("gamma").power_off()
    cluster.node("beta").power_off()
    cluster.pass_time(10)
    assert "corosync-quorumtool -e 1" in cluster.health().problems[0].advice.text


def test_status_offers_an_override_once_the_time_to_boot_after_a_shutdown_is_over():
    cluster = three({"amf.boot_time": u32(20_000)})
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.node("beta").leave()
    assert cluster.wait(lambda: not cluster.node("beta").up, 10)
    cluster.pass_time(19)
    assert cluster.health().problems[0].advice.text == "Start beta or its daemon."
    cluster.pass_time(2)
    assert "corosync-quorumtool -e 1" in cluster.health().problems[0].advice.text


# The services start again.


@fencing
@pytest.mark.parametrize("returning", ["beta", variant("gamma")])
def test_services_start_when_a_node_is_started_again(returning, keys):
    cluster = Servers(keys=keys)
    cluster.begin_wait("gamma")
    assert cluster.exits("beta", within=SAVE_TIME)
    cluster.node(returning).start()
    if keys:  # a fresh term needs proof about the third node
        cluster.pass_time(10)
        cluster.node({"beta": "gamma", "gamma": "beta"}[returning]).start()
    assert cluster.wait(cluster.active, 60)
    cluster.assert_no_harm()


@fencing
def test_node_that_returns_during_the_wait_ends_it(keys):
    cluster = Servers(keys=keys)
    cluster.begin_wait("gamma")
    cluster.node("gamma").start()
    assert cluster.exits("beta", within=3)
    assert cluster.db.state == "deactivating"
    assert cluster.wait(cluster.active, SAVE_TIME)
    cluster.assert_no_harm()


# Interruptions of the wait.


@fencing
def test_power_cut_of_the_waiting_node_stops_the_services_by_their_lease(keys):
    cluster = Servers(keys=keys, needs=150.0)
    cluster.begin_wait("gamma")
    cluster.node("beta").power_off()
    assert cluster.wait(lambda: cluster.db.main is None, 5), "no lease is extended"
    cluster.node("beta").power_on()
    cluster.node("gamma").start()
    assert cluster.wait(cluster.active, 20)
    assert not cluster.fence_devices.switched


@pytest.mark.tier("all", after=1)
@fencing
@pytest.mark.parametrize("fault", ["power cut", "partition", "daemon crash"])
def test_wait_ends_when_quorum_is_gone(fault, keys):
    cluster = Servers(keys=keys, needs=150.0)
    cluster.begin_wait("gamma")
    if fault == "power cut":
        cluster.node("alpha").power_off()
    elif fault == "partition":
        cluster.partition([1], [2])
    else:
        cluster.node("alpha").end("crash")
    assert cluster.exits("beta", within=3)
    assert not cluster.fence_devices.switched


@pytest.mark.tier("all")
@fencing
@pytest.mark.parametrize("lost", ["gamma", "delta"])
def test_lost_member_ends_the_wait_only_for_its_services(lost, keys):
    cluster = Servers(DB + SHOP, nodes=5, keys=keys, shop_needs=100.0 if lost == "gamma" else 5.0)
    for name in cluster.hosts:
        cluster.node(name).leave()
    cluster.pass_time(2)
    waiting = [name for name in cluster.hosts if cluster.node(name).up and name != lost]
    assert len(waiting) >= 3
    cluster.node(lost).power_off()
    assert cluster.wait(lambda: cluster.db.state == "inactive", SAVE_TIME + 6)
    assert cluster.exits(*waiting, within=2)
    assert not cluster.db.kills
    assert not cluster.starts()


@fencing
def test_lost_peer_makes_a_running_shutdown_wait(keys):
    """The database is on its way to beta, which would lose quorum when alpha leaves."""
    cluster = Servers(keys=keys)
    cluster.node("alpha").leave()
    cluster.pass_time(2)
    cluster.node("gamma").power_off()
    assert cluster.exits("alpha", within=SAVE_TIME)
    cluster.assert_no_harm(fenced=keys)
    assert not cluster.starts()


@pytest.mark.tier("all")
@fencing
@pytest.mark.parametrize("where", ["alpha", "beta"])
@pytest.mark.parametrize("is_dependent", [False, True])
def test_failed_stop_ends_the_wait_only_for_its_service(is_dependent, where, keys):
    bad = service("bad", "agent = ocf:sim:App", "stop = 2s", f"nodes = {where}", "after = db" * is_dependent)
    cluster = Servers(DB + bad, keys=keys, needs=80.0)
    cluster.node(where).guard.inject("stuck", "bad", 1000)
    cluster.begin_wait("gamma")
    assert cluster.wait(lambda: cluster.db.main is None, 100)
    assert cluster.exits("beta", within=2)
    assert not cluster.db.kills
    assert not cluster.fence_devices.switched
    last_vote.check(cluster.history)


def test_failed_stop_gets_no_node_fenced_for_members_that_are_leaving():
    cluster = Servers(DB + service("bad", "agent = ocf:sim:App", "stop = 2s"), keys=FENCE, needs=20.0)
    cluster.node("alpha").guard.inject("stuck", "bad", 1000)
    for name in ("beta", "gamma"):
        cluster.node(name).leave()
    assert cluster.exits("beta", "gamma", within=22)
    assert cluster.logged("to stop a service, which has failed so far")
    assert not cluster.fence_devices.switched
    assert not cluster.db.kills


@pytest.mark.tier("all")
def test_wait_ends_with_the_timeout_of_a_stop_that_hangs():
    cluster = Servers(needs=1000.0)
    cluster.db.stop_timeout = "45s"
    cluster.begin_wait("gamma")
    assert not cluster.exits("beta", within=40)
    assert cluster.exits("beta", within=20)


@pytest.mark.tier("all", after=1)
@fencing
@pytest.mark.parametrize("edit", ["add", "change", "remove"])
def test_wait_outlasts_a_change_of_amf_conf(edit, keys):
    added = service("added", "run = /bin/added")
    edited = {"add": added + DB, "change": DB.replace("db.service", "new.service"), "remove": added}[edit]
    cluster = Servers(keys=keys, needs=HANDOVER_WAIT_MAX + 15)
    cluster.begin_wait("gamma")
    cluster.reload(edited, "alpha", "beta")
    assert cluster.wait(lambda: cluster.db.main is None, 60)
    assert cluster.exits("beta", within=2)
    cluster.assert_no_harm()
    assert not cluster.starts()


@fencing
def test_wait_outlasts_a_ring_change(keys):
    cluster = Servers(DB + service("quick", "run = /bin/quick"), keys=keys)
    cluster.begin_wait("gamma")
    ring = cluster.totem(2).ring_id
    cluster.partition([1], [2])
    assert cluster.wait(lambda: cluster.engine("alpha").health.is_ring_lost, 2)
    cluster.heal()
    assert cluster.wait(lambda: cluster.totem(2).ring_id != ring, SAVE_TIME)
    assert cluster.exits("beta", within=SAVE_TIME)
    cluster.assert_no_harm()
    assert not cluster.starts()


def test_shutdown_waits_through_a_slow_synchronisation(monkeypatch):
    cluster = Servers()
    ends_at = cluster.now + 1.3
    process = Ckpt.sync_process
    monkeypatch.setattr(Ckpt, "sync_process", lambda self: cluster.now > ends_at and process(self))
    cluster.node("gamma").leave()
    assert cluster.wait(lambda: cluster.node("beta").executive.sync.running, 1)
    cluster.node("beta").leave()
    assert not cluster.exits("beta", within=SAVE_TIME)
    assert cluster.exits("beta", within=3)
    cluster.assert_no_harm()


@pytest.mark.tier("all")
def test_wait_does_not_outlast_an_endless_synchronisation(monkeypatch):
    monkeypatch.setattr(vote_wait, "SYNC_WAIT_MAX", 4.0)
    monkeypatch.setattr(vote_wait, "HANDOVER_WAIT_MAX", 3.0)
    cluster = Servers(needs=150.0)
    cluster.begin_wait("gamma")
    cluster.node("alpha").slow_sync.hold(Ckpt.id, 100)
    cluster.engine("alpha").context.form_new_ring()
    assert not cluster.exits("beta", within=5)
    assert cluster.exits("beta", within=4)
    assert cluster.logged("Shutdown continues, because no service has made progress") == ["beta"]


# Where nothing changes.


def assert_undisturbed(cluster):
    cluster.assert_no_harm()
    assert cluster.active() == ["alpha"]
    assert not cluster.starts()


def test_restart_of_the_daemon_stops_nothing():
    cluster = Servers()
    cluster.shut_down("gamma")
    cluster.node("beta").restart(away=0.2)
    assert cluster.exits("beta", within=1)
    assert_undisturbed(cluster)


@pytest.mark.parametrize("scope", ["cluster", "alpha"])
def test_service_in_maintenance_keeps_running(scope):
    cluster = Servers()
    assert cluster.order(Operation.MAINTENANCE_ON, scope) == "OK"
    cluster.pass_time(2)
    cluster.shut_down("gamma")
    assert STOPS_FIRST not in cluster.what_if("beta")[0].note
    cluster.shut_down("beta")
    assert_undisturbed(cluster)


def stop_device(cluster, name):
    cluster.node(name).clients.run_on_program(DEVICE_PID, QuorumDevice.service, QuorumDevice.stop)
    cluster.pass_time(DEVICE.timeout / 1000 + 1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("gap", [0.0, 3.0, variant(0.02), variant(2 * SAVE_TIME)])
@pytest.mark.parametrize("step", [1, -1], ids=["active-first", "active-last"])
@pytest.mark.parametrize("nodes", [2, 4])
def test_last_nodes_keep_their_quorum_device(nodes, step, gap):
    cluster = Servers(nodes=nodes, quorum=QuorumOptions(device=DEVICE))
    for name in cluster.hosts[::step]:
        cluster.node(name).leave()
        cluster.pass_time(gap)
    assert cluster.exits(*cluster.hosts, within=2 * SAVE_TIME)
    cluster.assert_no_harm()


def test_simulated_device_outlasts_the_same_jobs_as_the_real_one():
    assert QuorumDevice.outlasts == qdevice_unit.SIGNALS.keys()


def test_last_node_kills_its_unit_if_systemd_stops_the_device_first(monkeypatch):
    monkeypatch.setattr(QuorumDevice, "outlasts", frozenset())
    cluster = Servers(nodes=2, quorum=QuorumOptions(device=DEVICE))
    cluster.shut_down("beta")
    cluster.node("alpha").leave()
    assert cluster.exits("alpha", within=2 * SAVE_TIME)
    assert cluster.db.kills
    with pytest.raises(Violation, match="took quorum away"):
        last_vote.check(cluster.history)


def test_standby_waits_if_the_active_node_has_no_device():
    cluster = Servers(nodes=2, quorum=QuorumOptions(device=DEVICE))
    stop_device(cluster, "alpha")
    cluster.begin_wait()
    assert cluster.exits("beta", within=SAVE_TIME)
    cluster.assert_no_harm()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("quorum", [TWO, QuorumOptions(device=DEVICE)], ids=["two_node", "device"])
@pytest.mark.parametrize("both", [False, True])
def test_pair_that_keeps_quorum_does_not_wait(quorum, both):
    cluster = Servers(nodes=2, keys=FENCE, quorum=quorum)
    # An operator has stopped beta's corosync-qdevice.
    stop_device(cluster, "beta")
    if both:
        cluster.node("alpha").leave()
        cluster.pass_time(1)
    cluster.shut_down("beta")
    if both:
        assert cluster.exits("alpha", within=SAVE_TIME)
        cluster.assert_no_harm()
    else:
        assert_undisturbed(cluster)


def shrunk_to_a_pair(text=DB, **times):
    """Remove gamma and shorten the lease, as `aisctl node remove` does. That delays the commit."""
    cluster = Servers(text, keys={"runtime.config.totem.lease": u32(9000)}, **times)
    cluster.shut_down("gamma")
    for name in ("alpha", "beta"):
        node = cluster.node(name)
        keys = {**node.options.keys, "runtime.config.totem.lease": u32(7000), **PAIR_KEYS}
        addresses = {nodeid: node.options.addresses[nodeid] for nodeid in (1, 2)}
        quorum = replace(TWO, expected_votes=2)
        amf = described(text, 3, without="gamma")
        node.options = replace(node.options, keys=keys, addresses=addresses, quorum=quorum, amf=amf)
    cluster.node("alpha").reload()
    cluster.pass_time(1)
    assert ledger_of(cluster, 1).facts.memory.charters.is_changing
    return cluster


def test_shutdown_awaits_the_commit_that_makes_its_vote_unnecessary():
    cluster = shrunk_to_a_pair()
    cluster.begin_wait()
    assert cluster.exits("beta", within=10)
    cluster.pass_time(20)
    assert_undisturbed(cluster)


def test_service_moves_while_its_node_awaits_a_commit():
    cluster = shrunk_to_a_pair()
    cluster.begin_wait(waiting="alpha")
    assert cluster.exits("alpha", within=SAVE_TIME)
    cluster.pass_time(20)
    cluster.assert_no_harm()
    assert cluster.starts() == cluster.active() == ["beta"]


def test_dependent_stops_first_if_the_wait_for_a_commit_begins_during_a_reload():
    text = DB + service("shop", "unit = shop.service", "nodes = beta", "after = db")
    cluster = shrunk_to_a_pair(text, needs=1.0, shop_needs=4.0)
    amf = described(text + service("other", "run = /bin/other"), 3, without="gamma")
    for node in map(cluster.node, ("alpha", "beta")):
        node.options = replace(node.options, amf=amf)
    cluster.node("alpha").reload()
    assert cluster.wait(lambda: cluster.engine("alpha")._supervisor._local.host.mode is Mode.HOLD, 3)
    cluster.node("alpha").leave()
    assert cluster.wait(lambda: cluster.db.state != "active", 20)
    assert cluster.unit("beta", "shop").state == "inactive"
    assert cluster.exits("alpha", within=SAVE_TIME)
    cluster.assert_no_harm()


@pytest.mark.tier("all")
def test_services_stop_in_order_if_the_awaited_commit_does_not_come(monkeypatch):
    cluster = shrunk_to_a_pair()
    monkeypatch.setattr(changes, "is_stored", lambda *_: False)
    cluster.begin_wait()
    assert cluster.exits("beta", within=10 + COMMIT_MARGIN + SAVE_TIME)
    cluster.assert_no_harm()
    assert not cluster.active()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("event", ["leave", "power_off", "reload"])
def test_wait_for_a_commit_ends_whatever_happens_to_the_peer(event):
    cluster = shrunk_to_a_pair()
    cluster.begin_wait()
    getattr(cluster.node("alpha"), event)()
    assert cluster.exits("beta", within=2 * SAVE_TIME)
    assert not cluster.starts()
    if event != "power_off":
        cluster.assert_no_harm()
