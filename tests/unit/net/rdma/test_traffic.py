"""Tests of the RDMA transport that run on the fake network, and in tests/vm on the real libraries."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator

import pytest

from aisexec.net.rdma.limits import RECEIVE_SLOTS, SEND_SLOTS
from aisexec.net.settings import Security
from tests.unit.net.rdma.fake import three_nodes, use_any_network
from tests.unit.net.support import Node, frame

TOKEN, MCAST, JOIN, COMMIT = 0, 1, 3, 4
HELLO = frame(TOKEN, b"hello")
NODES_MAX = 384


@pytest.fixture(params=["multicast", "nodelist sealed"])
def nodes(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[int, Node]]:
    use_any_network(monkeypatch)
    security = Security("aes256", bytes(range(200)), "a file") if "sealed" in request.param else None
    settings = three_nodes(multicast=request.param == "multicast", security=security)
    made = {nodeid: Node(each).start() for nodeid, each in settings.items()}
    for other in (2, 3):
        connect(made[1], made[other])
    yield made
    for node in made.values():
        node.transport.close()


def connect(source: Node, target: Node) -> None:
    def has_arrived() -> bool:
        source.transport.unicast(target.settings.nodeid, [HELLO])
        return HELLO in target.frames

    target.wait(has_arrived)


def payloads(node: Node) -> list[bytes]:
    return [each for each in node.frames if each != HELLO]


def test_join_and_commit_token_of_the_largest_ring_arrive(nodes: dict[int, Node]) -> None:
    draw = random.Random(1)
    join = frame(JOIN, draw.randbytes(2 * 4 * NODES_MAX + 20))
    commit = frame(COMMIT, draw.randbytes(28 * NODES_MAX + 28))
    nodes[1].transport.broadcast_and_pass([join], 2, commit)
    nodes[2].wait(lambda: payloads(nodes[2]) == [join, commit])
    nodes[3].wait(lambda: payloads(nodes[3]) == [join])
    assert nodes[3].received[-1][1] == nodes[1].settings.local_address


def test_buffers_are_reused(nodes: dict[int, Node]) -> None:
    sent: list[bytes] = []
    while len(sent) <= max(SEND_SLOTS, RECEIVE_SLOTS):
        burst = [frame(MCAST, b"%d" % number) for number in range(len(sent), len(sent) + 150)]
        sent.extend(burst)
        nodes[1].transport.broadcast(burst)
        nodes[3].wait(lambda: payloads(nodes[3]) == sent)
    assert nodes[1].transport.stats.send_dropped == 0


def test_restarted_node_is_reached_again_and_leaks_no_descriptor(nodes: dict[int, Node]) -> None:
    before = len(os.listdir("/proc/self/fd"))
    nodes[2].transport.close()
    nodes[2] = Node(nodes[2].settings).start()
    connect(nodes[1], nodes[2])
    assert len(os.listdir("/proc/self/fd")) <= before
