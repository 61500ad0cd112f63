"""Tests of the behaviour common to all transports, with and without encryption, on loopback sockets.

The iba transport runs on a fake network here, and on the real libraries in tests/vm/test_rdma.py.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

import pytest

from aisexec.net.base import LinkChange
from aisexec.net.knet.settings import Crypto, KnetSettings, LinkMode, LinkSettings
from aisexec.net.settings import NetworkSettings, Security
from tests.unit.net.rdma.fake import three_nodes, use_any_network
from tests.unit.net.support import Node, frame, free_port

pytestmark = pytest.mark.tier("ci")

TOKEN, MCAST, JOIN = 0, 1, 3
KEY = bytes(range(200))
SIZES = (1, 1300, 1400)


def udp(transport: str, *, sealed: bool) -> dict[int, NetworkSettings]:
    """Return settings for three nodes."""
    members = {nodeid: f"127.0.0.{10 + nodeid}" for nodeid in (1, 2, 3)}
    security = Security("aes256", KEY, "a file") if sealed else None
    base = NetworkSettings(
        "udp" if transport == "udp" else "udpu", 1, "", free_port(), mcast_address="239.192.77.2",
        members=members, security=security, dscp=46,
    )  # fmt: skip
    return {nodeid: replace(base, nodeid=nodeid, local_address=at) for nodeid, at in members.items()}


def knet(mode: LinkMode, *, sealed: bool) -> dict[int, KnetSettings]:
    """Return settings for three nodes with two links."""
    port = free_port()
    links = tuple(
        LinkSettings(
            number, {nodeid: f"127.0.{number}.{10 + nodeid}" for nodeid in (1, 2, 3)}, port,
            ping_interval=0.25, ping_timeout=5.0,
        )
        for number in (0, 1)
    )  # fmt: skip
    crypto = Crypto("aes256", "sha256", KEY) if sealed else None
    return {nodeid: KnetSettings(nodeid, links, mode, crypto, small_buffers=True) for nodeid in (1, 2, 3)}


def iba(*, multicast: bool, sealed: bool) -> dict[int, NetworkSettings]:
    """Return settings for three nodes."""
    return three_nodes(multicast=multicast, security=Security("aes256", KEY, "a file") if sealed else None)


KINDS = {
    "udp": lambda: udp("udp", sealed=False),
    "udp sealed": lambda: udp("udp", sealed=True),
    "udpu": lambda: udp("udpu", sealed=False),
    "udpu sealed": lambda: udp("udpu", sealed=True),
    "knet": lambda: knet("passive", sealed=False),
    "knet sealed": lambda: knet("passive", sealed=True),
    "knet active": lambda: knet("active", sealed=True),
    "knet rr": lambda: knet("rr", sealed=True),
    "iba": lambda: iba(multicast=False, sealed=False),
    "iba sealed": lambda: iba(multicast=False, sealed=True),
    "iba multicast": lambda: iba(multicast=True, sealed=False),
    "iba multicast sealed": lambda: iba(multicast=True, sealed=True),
}

Nodes = Mapping[int, Node]


@pytest.fixture(params=KINDS)
def nodes(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Nodes]:
    """Three connected nodes with empty lists of received frames."""
    use_any_network(monkeypatch)
    settings: Mapping[int, NetworkSettings | KnetSettings] = KINDS[request.param]()  # type: ignore[assignment]
    made = {nodeid: Node(each) for nodeid, each in settings.items()}  # type: ignore[arg-type]
    for node in made.values():
        node.start()
    for nodeid, node in made.items():
        for other, target in made.items():
            if other != nodeid:
                connect(node, nodeid, target, other)
    for node in made.values():
        node.received.clear()
    yield made
    for node in made.values():
        node.transport.close()
        node.transport.close()


def connect(source: Node, nodeid: int, target: Node, other: int) -> None:
    hello = frame(JOIN, b"hello", nodeid)

    def heard() -> bool:
        source.transport.unicast(other, [hello])
        return hello in contents(target)

    target.wait(heard)


def contents(node: Node) -> list[bytes]:
    """Return the received frames without the target nodeid that knet writes into their header."""
    return [each[:9] + bytes(4) + each[13:] for each in node.frames]


def new_frames(node: Node) -> list[bytes]:
    return [each for each in contents(node) if b"hello" not in each]


def receives_own_multicasts(node: Node) -> bool:
    """Return whether the node gets its own multicasts, which loopback returns regardless of socket options.
    """
    return isinstance(node.settings, NetworkSettings) and node.settings.transport == "udp"


def test_messages_reach_all_and_token_reaches_target_last(nodes: Nodes) -> None:
    messages = [frame(MCAST, bytes([number]) * SIZES[number % 3]) for number in range(1, 40)]
    token = frame(TOKEN, b"token")
    nodes[1].transport.broadcast_and_pass(messages, 2, token)
    nodes[2].wait(lambda: len(new_frames(nodes[2])) == 40)
    nodes[3].wait(lambda: len(new_frames(nodes[3])) == 39)
    assert sorted(new_frames(nodes[2])[:-1]) == sorted(new_frames(nodes[3])) == sorted(messages)
    assert new_frames(nodes[2])[-1] == token
    if not receives_own_multicasts(nodes[1]):
        assert new_frames(nodes[1]) == []
    assert nodes[1].transport.stats.sent_frames >= 40
    assert nodes[2].transport.stats.received_bytes > sum(map(len, messages))


def test_frames_to_self_are_looped_back(nodes: Nodes) -> None:
    transport = nodes[1].transport
    transport.broadcast_and_pass([frame(MCAST)], 1, frame(TOKEN))
    assert [each for each, _ in transport.take_own()] == [frame(TOKEN)]
    transport.unicast(1, [frame(TOKEN, b"later")])
    nodes[1].wait(lambda: frame(TOKEN, b"later") in new_frames(nodes[1]))
    nodes[2].wait(lambda: new_frames(nodes[2]) == [frame(MCAST)])


def test_node_can_be_removed_and_added_again(nodes: Nodes) -> None:
    transport = nodes[1].transport
    before = nodes[1].settings
    assert transport.reconfigure(without_third(before)) == []
    transport.broadcast([frame(MCAST, b"for two")])
    transport.unicast(3, [frame(TOKEN, b"for nobody")])
    nodes[2].wait(lambda: new_frames(nodes[2]) == [frame(MCAST, b"for two")])
    assert transport.reconfigure(before) == []
    connect(nodes[1], 1, nodes[3], 3)
    assert frame(TOKEN, b"for nobody") not in new_frames(nodes[3])


def without_third(settings: NetworkSettings | KnetSettings) -> NetworkSettings | KnetSettings:
    if isinstance(settings, NetworkSettings):
        return replace(settings, members={1: settings.members[1], 2: settings.members[2]})
    links = [
        replace(link, addresses={nodeid: link.addresses[nodeid] for nodeid in (1, 2)})
        for link in settings.links
    ]
    return replace(settings, links=tuple(links))


def test_check_descriptor_links_and_close(nodes: Nodes) -> None:
    transport = nodes[1].transport
    assert transport.check() is LinkChange.NONE
    transport.check_path(2)
    assert transport.descriptor >= 0
    assert (transport.links is None) == isinstance(nodes[1].settings, NetworkSettings)
    transport.close()
    transport.broadcast([frame(MCAST)])
    transport.unicast(2, [frame(TOKEN)])
    assert transport.receive() == []
