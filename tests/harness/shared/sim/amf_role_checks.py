"""A simulated cluster whose database follows an external leader election through node checks."""

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from tests.harness.failover import Failover
from tests.harness.shared.sim.nodes import software

READY = "node_check ready {\n run = /bin/ready\n every = 500ms\n timeout = 60s\n}\n"
ELECTED = READY + """
alert = /bin/page
node_check leader {
    run = /bin/leader
    every = 500ms
    fall = 2
}
service elector {
    run = /bin/elector
    copies = all
}
service db {
    address = 192.0.2.11/24
    with = elector
    leader_check = leader electorctl switchover
    takeover_check = ready
}
service app {
    run = /bin/app
    with = db
    after = db
}
"""


def two_servers(conf):
    return Failover(conf, 2, {"amf.fence": text("/bin/fence")}, quorum=QuorumOptions(two_node=True))


def elect(cluster, *leaders):
    for node in cluster.nodes.values():
        node.guard.software.failing_checks.add("leader")
    for name in leaders:
        software(cluster, name).failing_checks.remove("leader")


def led_by_beta(conf=ELECTED, nodes=2):
    cluster = two_servers(conf) if nodes == 2 else Failover(conf, nodes)
    elect(cluster, "beta")
    assert cluster.start().runs("app", "beta")
    cluster.pass_time(1)
    return cluster


def health(cluster, name="db"):
    return next(service for service in cluster.health().services if service.name == name)


def successors(cluster, node):
    return {row.label: row.note for row in cluster.what_if(node)}
