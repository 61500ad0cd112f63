"""The status of redundant links as reported to corosync-cfgtool."""

from __future__ import annotations

from aisexec.net.knet.view import KnetLinks
from aisexec.services.corosync.cfg.links import node_status, ring_status
from aisexec_ipc.layouts.cfg import unpack_node_status
from tests.unit.net.knet.simulated import Wires


def test_status_of_a_disconnected_link() -> None:
    wires = Wires(nodes=3, links=2)
    wires.run(1.0)
    wires.drops = lambda link, sender, target, _: link == 1 and 3 in (sender, target)
    wires.run(1.0)
    links = KnetLinks(lambda: wires.cores[2], lambda: wires.now)
    assert ring_status(links, 2) == [(b"0 10.0.0.2", b"3n3"), (b"1 10.1.0.2", b"3n1")]
    status = unpack_node_status(node_status(links, 3))
    assert [(link.connected, link.dst_ipaddr) for link in status.links[:2]] == [
        (1, b"10.0.0.3"),
        (0, b"10.1.0.3"),
    ]
    counters = dict(links.counters())
    assert counters["stats.knet.node3.link0.connected"] == 1
    assert counters["stats.knet.node3.link1.down_count"] == 1
