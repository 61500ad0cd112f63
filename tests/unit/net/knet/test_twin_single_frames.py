"""The compiled path for single frames gives the same datagrams, frames and counters as the general one."""

from __future__ import annotations

import errno
import random
from contextlib import ExitStack
from dataclasses import replace

import pytest

from aisexec.net._datagrams import send_batches
from aisexec.net.knet import _single_frames, transport
from aisexec.net.knet.core import split
from aisexec.net.knet.limits import PING_EVERY_FRAMES
from aisexec.net.knet.settings import Compression, Crypto, KnetSettings, LinkSettings
from aisexec.net.knet.transport import KnetTransport
from aisexec.net.knet.wire import DATA, SEQ_MAX, PacketType
from aisexec.totem.types import RingId
from aisexec.totem.wire import HEADER, MCAST, FrameType, McastHeader
from tests.unit.net.support import Node, frame, free_port

pytestmark = pytest.mark.tier("ci")

STEPS = 300
CYCLE = DATA.offset_of("cycle")
SEALED = Crypto("aes256", "sha256", bytes(range(200)))
SETUPS = {
    "clear": {},
    "sealed": {"crypto": SEALED},
    "two links": {"crypto": SEALED, "links": 2},
    "active": {"mode": "active"},
    "compressed": {"compression": Compression("zlib")},
}
SHORT_PATH = ("clear", "sealed", "two links")


class Twin(KnetTransport):
    """The transport without the compiled path."""

    def receive(self, until_token=False, wait=False):
        return self.receive_any(until_token, wait)

    broadcast = KnetTransport.broadcast_any
    unicast = KnetTransport.unicast_any
    broadcast_and_pass = KnetTransport.broadcast_and_pass_any


def connected(kind, stack, links=1, **options):
    port, nodes = free_port(), {}
    addresses = [{nodeid: f"127.0.{link}.{10 + nodeid}" for nodeid in (1, 2, 3)} for link in range(links)]
    each_link = tuple(LinkSettings(link, at, port, 0.1, 30.0) for link, at in enumerate(addresses))
    for nodeid in 1, 2, 3:
        settings = KnetSettings(nodeid, each_link, small_buffers=True, mtu=1500, **options)
        node = nodes[nodeid] = Node(settings)
        node.transport = kind(settings, print, print)
        stack.callback(node.start().transport.close)
    cores = [node.transport.core for node in nodes.values()]
    nodes[1].wait(lambda: all(link.heartbeat.up for core in cores for link in core.topology.links))
    return nodes


def calls(draw):
    """Yield new and repeated messages and tokens, alone and together, of one datagram or several."""
    seq, token = 0, b""

    def message():
        nonlocal seq
        seq += draw.random() < 0.9
        header = HEADER.unpack(frame(FrameType.MCAST))
        head = MCAST.pack(McastHeader(header, 1, seq, 0, RingId(1, 4), 1, 0))
        return head + bytes(draw.choice((10, 10, 1200, 5000)))

    for step in range(STEPS):
        if not token or draw.random() < 0.9:
            token = frame(FrameType.ORF_TOKEN, b"%d" % step)
        messages, target = [message() for _ in range(draw.choice((1, 1, 1, 2)))], draw.choice((2, 2, 2, 3, 1))
        both = "broadcast_and_pass", messages, target, token
        yield draw.choice([("broadcast", messages), ("unicast", target, [token]), both])


def play(kind, setup, first_seq, monkeypatch):
    """Return what can be observed of a run, and how many calls the compiled path has made to the kernel."""
    sent, short_calls, draw = [], [], random.Random(first_seq)

    def recorded(fd, batches, address):
        packets = [nodes[1].transport.core.keys.sealing.open(datagram) for datagram in split(batches)]
        if packets[0][1] == PacketType.DATA:
            sent.append((address[4:8], [one[:CYCLE] + one[CYCLE + 1 :] for one in packets]))
            if len(sent) % 50 == 0:
                return 0, 0, 0, errno.ENOBUFS  # the error handling then sends the datagrams
        return send_batches(fd, batches, address)

    with ExitStack() as stack, monkeypatch.context() as patch:
        nodes = connected(kind, stack, **SETUPS[setup])
        sender = nodes[1].transport
        sender.core.outgoing.batches([b""] * first_seq, 0, 100, sender.core.keys.sealing)
        patch.setattr(transport, "send_batches", recorded)
        patch.setattr(_single_frames, "send_batches", lambda *call: short_calls.append(1) or recorded(*call))
        for method, *arguments in calls(draw):
            getattr(sender, method)(*arguments)
            for node in nodes.values():
                node.received += node.transport.receive()
        end = frame(FrameType.JOIN, b"end")
        sender.broadcast([end])
        for node in nodes[2], nodes[3]:
            node.wait(lambda node=node: end in node.frames)
            statistics = node.transport.core.stats
            opened = node.transport.stats.received_frames if "crypto" in SETUPS[setup] else 0
            assert statistics.rx_crypt_packets == statistics.rx_crypt.packets == opened
        links = [(one.stats.tx_data_packets, one.stats.tx_data_bytes) for one in sender.core.topology.links]
        counters = links, sender.core.stats.tx_crypt.packets, sender.core.outgoing.seq
        return (sent, [node.received for node in nodes.values()], counters), len(short_calls)


@pytest.mark.parametrize("first_seq", [0, PING_EVERY_FRAMES - 100, SEQ_MAX - 100])
@pytest.mark.parametrize("setup", SETUPS)
def test_compiled_path_equals_its_twin(setup, first_seq, monkeypatch):
    compiled, short_calls = play(KnetTransport, setup, first_seq, monkeypatch)
    assert (compiled, 0) == play(Twin, setup, first_seq, monkeypatch)
    assert short_calls > STEPS / 2 if setup in SHORT_PATH else short_calls == 0


def test_reload_that_turns_compression_on_ends_the_compiled_path():
    with ExitStack() as stack:
        nodes = connected(KnetTransport, stack)
        sender = nodes[1].transport
        sender.unicast(2, [frame(FrameType.JOIN, b"first")])
        assert sender.routes
        assert sender.reconfigure(replace(sender.settings, compression=Compression("zlib"))) == []
        sender.unicast(2, [frame(FrameType.JOIN, bytes(1000))])
        assert sender.core.stats.tx_compressed_packets == 1


def test_wait_on_the_only_link_ends_without_a_frame():
    with ExitStack() as stack:
        nodes = connected(KnetTransport, stack)
        assert nodes[2].transport.receive(True, True) == []
        token = frame(FrameType.ORF_TOKEN, b"token")
        nodes[1].transport.unicast(2, [token])
        received = [found for _ in range(10) for found, _ in nodes[2].transport.receive(True, True)]
        assert [found[13:] for found in received] == [b"token"]
