"""The manual's example of rotated `nodes` lines spreads the services before and after a patch day."""

import re

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.pages import ROOT, blocks

NODES = NAMES[:3]


def test_services_are_spread_again_after_a_patch_day():
    pages = [ROOT / "docs/operating/placement.md"]
    (example,) = (block.text for block in blocks(pages) if "nodes = gamma alpha beta" in block.text)
    homes = dict(re.findall(r"service (\w+) \{[^}]*nodes = (\w+)", example))
    assert sorted(homes.values()) == sorted(NODES)
    cluster = Failover(re.sub(r"run = .*", "run = /bin/program", example)).start()

    def places():
        return {service: cluster.running(service) for service in homes}

    def is_spread():
        return places() == {service: [home] for service, home in homes.items()}

    def is_served_without(name):
        return all(len(nodes) == 1 and nodes != [name] for nodes in places().values())

    assert cluster.wait(is_spread, 20), places()
    for name in NODES:
        assert cluster.order(Operation.LOCK, name) == "OK"
        assert cluster.wait(lambda name=name: is_served_without(name), 20)
        node = cluster.node(name)
        node.leave()
        cluster.pass_time(30)
        node.start()
        cluster.settle(cluster.nodes, 30)
        assert cluster.order(Operation.UNLOCK, name) == "OK"
    assert cluster.wait(is_spread, 150), places()
