"""What tests/sim/test_ledger.py shares with other tests."""

from contextlib import suppress

from aisexec.services.ledger.codec import decode_file
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.storage import LEDGER_FILE
from tests.harness.failover import Failover
from tests.harness.shared.sim.common import WEB


def running(nodes=3, keys=(), **more):
    cluster = Failover(WEB, nodes, keys, **more).start()
    assert cluster.runs("web", "alpha")
    cluster.pass_time(1)
    return cluster


def ledger(cluster, name):
    return cluster.node(name).executive.services[Ledger.id]


def stored(node):
    with suppress(ValueError):
        return decode_file(node.disk.load(LEDGER_FILE), node.nodeid)[0]


def power_off(cluster, *names):
    for name in names:
        cluster.node(name).power_off()
