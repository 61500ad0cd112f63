"""What the exporters would answer at /active/SERVICE, judged after every event of the simulation."""

import json

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.failover.amf.api.active_services import REVIEWED_MAX
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from aisexec_tools.monitoring.exporter.active import Active
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_promotion import DB, promoted
from tests.harness.shared.sim.configurations import TWO, service
from tests.harness.simulated import Client

SUBSCRIBE = REQUEST_HEADER.pack(RequestHeader(amf.AmfRequest.TRACK_ACTIVE, REQUEST_HEADER.size))
PLAIN = service("db", "address = 192.0.2.10/24", "run = /bin/db", "check = /bin/true")
KINDS = {"plain": PLAIN, "replicas": DB, "aware": service("db", "run = /bin/member", "amf_aware = yes")}

pytestmark = pytest.mark.tier("all")


class Subscriber(Client):
    def event(self, event):
        self.exporter._on_notice(*json.loads(event[amf.AMF_TEXT_RESPONSE.size :]))


class Balancer:
    def __init__(self, text, nodes=3, quorum=QuorumOptions()):  # noqa: B008
        self.cluster = Failover(text, nodes, quorum=quorum).start()
        self.exporters = {name: Active() for name in NAMES[:nodes]}
        for name in self.exporters:
            self.connect(name)
        self.cluster.pass_time(5)

    def connect(self, name):
        node = self.cluster.node(name)
        assert self.cluster.wait(lambda: node.executive.ready, 10)
        client = self.cluster.admit(node, 4100, amf.SERVICE_NAME, Subscriber)
        client.exporter = self.exporters[name]
        client.send(SUBSCRIBE)

    def up(self, service="db"):
        return [
            name
            for name, exporter in self.exporters.items()
            if (exporter._services or {}).get(service)
            and self.cluster.node(name).local(self.cluster.now) < exporter._lease_end
        ]

    def watch(self, seconds):
        """Return the successive sets of nodes that answer 200."""
        seen = [self.up()]
        self.cluster.wait(lambda: self.up() != seen[-1] and seen.append(self.up()), seconds)
        return seen

    def other(self):
        return next(name for name in self.exporters if name not in self.up())


@pytest.mark.parametrize("kind", KINDS)
def test_move_withdraws_the_old_node_first(kind):
    balancer = Balancer(KINDS[kind])
    old, new = balancer.up(), balancer.other()
    assert len(old) == 1
    assert kind != "replicas" or old == promoted(balancer.cluster)
    seen, exporter = [], balancer.exporters[new]
    on_notice = exporter._on_notice
    exporter._on_notice = lambda *notice: (on_notice(*notice), seen.append(balancer.up()))
    assert balancer.cluster.order(Operation.SI_SWAP, "db", new) == "OK"
    balancer.cluster.pass_time(5)
    assert seen[-1] == [new]
    assert all(len(nodes) <= 1 for nodes in seen)


FAULTS = {
    "cut": lambda cluster, node: cluster.partition([node.nodeid], sorted({1, 2, 3} - {node.nodeid})),
    "pause": lambda cluster, node: node.pause(),
    "crash": lambda cluster, node: node.end("crash"),
    "shutdown": lambda cluster, node: node.leave(),
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("fault", FAULTS)
def test_failover_never_has_two_active_nodes(kind, fault):
    balancer = Balancer(KINDS[kind])
    cluster, (old,) = balancer.cluster, balancer.up()
    FAULTS[fault](cluster, cluster.node(old))
    *before, (new,) = balancer.watch(15)
    assert before in ([[old], []], [[]])
    assert new != old
    cluster.heal()
    if fault == "pause":
        cluster.node(old).resume()
    assert balancer.watch(10) == [[new]]


@pytest.mark.parametrize("kind", ["plain", "replicas"])
@pytest.mark.parametrize("is_crash", [False, True])
def test_restart_of_the_daemon_changes_no_answer(kind, is_crash):
    balancer = Balancer(KINDS[kind])
    cluster, (name,) = balancer.cluster, balancer.up()
    node = cluster.node(name)
    if is_crash:
        node.end("crash")
    else:
        node.restart(100)
    assert balancer.watch(0.3) == [[name]]
    node.start()
    balancer.connect(name)
    assert balancer.watch(10) == [[name]]


def test_answer_stands_throughout_maintenance_and_no_longer():
    balancer = Balancer(PLAIN)
    cluster, (name,) = balancer.cluster, balancer.up()
    node, other = cluster.node(name), balancer.other()
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    assert balancer.watch(1) == [[name]]
    node.leave()
    assert balancer.watch(30) == [[name]]
    node.start()
    balancer.connect(name)
    assert balancer.watch(10) == [[name]]
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster", at=other) == "OK"
    assert cluster.wait(lambda: not cluster.engine(other).table.unleased, 5)
    node.pause()
    assert balancer.watch(15)[:2] == [[name], []]


def test_pair_without_fencing_keeps_its_answer_as_it_keeps_its_service():
    balancer = Balancer(PLAIN, 2, TWO)
    (name,) = balancer.up()
    balancer.cluster.node(name).pause()
    assert balancer.watch(30) == [[name]]
    assert balancer.cluster.running("db") == [name]


@pytest.mark.tier("ci")
def test_copies_answer_by_the_service_and_by_their_numbers():
    own = service("dns", "copies = 2", "address = 192.0.2.10/24 192.0.2.11/24", "run = /bin/dns")
    balancer = Balancer(own + service("web", "copies = 2", "run = /bin/web"))
    cluster = balancer.cluster
    assert balancer.up("web") == sorted(cluster.running("web"))
    assert balancer.up("dns") == sorted(balancer.up("dns-1") + balancer.up("dns-2"))
    assert len(balancer.up("dns")) == len(balancer.up("web")) == 2
    addresses = {each.name: each.addresses for each in cluster.health().services}
    assert addresses == {"dns-1": ("192.0.2.10/24",), "dns-2": ("192.0.2.11/24",), "web": ()}


def test_failure_that_changes_no_assignment_is_found_among_many_services():
    others = "".join(service(f"web{number}", "run = /bin/web") for number in range(2 * REVIEWED_MAX))
    balancer = Balancer(others + PLAIN, 1)
    assert balancer.cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    assert balancer.watch(1) == [["alpha"]]
    balancer.cluster.node("alpha").guard.software.kill("db", "program")
    assert balancer.watch(1.5) == [["alpha"], []]


def test_reload_adds_and_removes_names():
    balancer = Balancer(PLAIN)
    balancer.cluster.reload(service("web", "run = /bin/web"))
    balancer.cluster.pass_time(5)
    assert [list(exporter._services) for exporter in balancer.exporters.values()] == [["web"]] * 3
    assert balancer.up("web") == balancer.cluster.running("web") != []
