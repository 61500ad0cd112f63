"""The fragments of a frame's retransmissions add up, except towards corosync."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from aisexec.net.knet.core import Burst
from aisexec.net.knet.limits import KEPT_BYTES_MAX, REPEATS_FIRST, WINDOW
from aisexec.net.knet.retransmission import RetransmissionDetector
from aisexec.net.knet.settings import Crypto
from aisexec.net.knet.wire import DATA, PING, SEQ_MAX, VERSION, Header, PacketType, Ping
from aisexec.totem.types import RingId
from aisexec.totem.wire import HEADER, MCAST, FrameType, McastHeader
from tests.unit.net.knet.simulated import Wires, address, frame


def mcast(seq=1, size=59_000, originator=2, ring=4):
    """Return an mcast frame. By default it is node 2's, so node 1 can only retransmit it."""
    header = HEADER.unpack(frame(b""))._replace(type=FrameType.MCAST)
    head = MCAST.pack(McastHeader(header, originator, seq, 0, RingId(1, ring), originator, 0))
    return head + random.Random(seq).randbytes(size)


LONG = mcast()


def connected(**options):
    wires = Wires(**options)
    wires.run(2)
    return wires


def retransmit(wires):
    return wires.cores[1].send([LONG], wires.now)


def datagrams(bursts, nodeid=2):
    return {each for burst in bursts if burst.link.nodeid == nodeid for each in burst.datagrams}


def test_only_repeated_and_foreign_mcast_frames_are_retransmissions():
    detector = RetransmissionDetector(1)
    own = [mcast(seq, 10, originator=1) for seq in (2**32 - 1, 0, 5)]
    assert detector.find([*own, frame(), frame(bytes(100))]) == []
    assert detector.find([*own, LONG, mcast(6, originator=1)]) == [*own, LONG]
    assert detector.find([mcast(1, originator=1, ring=8)]) == []


@pytest.mark.parametrize("mode", ["passive", "active", "rr"])
@pytest.mark.parametrize("mtu", [600, 1500, 9000])
def test_fragments_add_up_on_a_lossy_line(mode, mtu):
    wires, chance = connected(mode=mode, mtu=mtu), random.Random(1)
    wires.drops = lambda *_: chance.random() < 0.3
    for _ in range(3 * REPEATS_FIRST):
        wires.send(1, [LONG])
    assert set(wires.received[2]) == {LONG}


@pytest.mark.parametrize(("queue", "visits"), [(32, 12), (13, 28), (4, 124)])
def test_all_nodes_get_a_frame_through_the_senders_short_queue(queue, visits):
    wires = connected(nodes=3)
    for _ in range(visits):
        bursts = wires.cores[1].send_and_pass([LONG], 2, frame(), wires.now)
        single = [Burst(burst.link, [(each, len(each))]) for burst in bursts for each in burst.datagrams]
        wires.carry(1, single[:queue])
    assert set(wires.received[2]) == set(wires.received[3]) == {LONG}


def test_frame_that_totem_has_dropped_arrives_again():
    wires = connected()
    for _ in range(REPEATS_FIRST + 1):
        wires.send(1, [LONG])
    assert wires.received[2] == [LONG, LONG]


@pytest.mark.parametrize("size", [10, 59_000])
@pytest.mark.parametrize(("mode", "links"), [("passive", [0]), ("active", [0, 1]), ("rr", [0, 1])])
def test_retransmission_uses_only_the_active_links(mode, links, size):
    wires = connected(links=2, mode=mode)
    bursts = wires.cores[1].send([mcast(size=size)], wires.now)
    assert [burst.link.number for burst in bursts] == links


@pytest.mark.parametrize("size", [10, 59_000])
def test_retransmission_fits_the_link_that_has_taken_over(size):
    wires, own = Wires(links=2), mcast(size=size, originator=1)
    wires.drops = lambda link, _from, _to, length: link == 1 and length > 1300
    wires.run(10)
    wires.drops = lambda link, _from, _to, length: link == 0 or length > 1300
    for _ in range(2):
        wires.send(1, [own])
    assert wires.received[2] == []
    wires.run(1)
    wires.send(1, [own])
    assert wires.received[2] == [own]


@pytest.mark.parametrize("evidence", ["ping", "synchronisation"])
def test_corosync_gets_a_retransmission_like_a_new_frame(evidence):
    wires = connected(nodes=3, links=2, crypto=None)
    if evidence == "ping":
        ping = PING.pack(Ping(Header(VERSION, PacketType.PING, 3, 0), 0, bytes(16), 0, 1))
        wires.cores[1].receive(0, [(ping, address(0, 3))], wires.now)
    else:
        wires.cores[1].corosync_members = frozenset({3})
    first, second = retransmit(wires), retransmit(wires)
    assert datagrams(first) == datagrams(second)
    bursts = [burst for burst in first + second if burst.link.nodeid == 3]
    assert [burst.link.number for burst in bursts] == [0, 0]
    heads = [DATA.unpack(each[: DATA.size]) for burst in bursts for each in burst.datagrams]
    order = [(head.seq, head.piece) for head in heads]
    assert order == sorted(set(order))


def test_key_change_drops_the_kept_datagrams():
    wires = connected()
    core, before = wires.cores[1], datagrams(retransmit(wires))
    core.reconfigure(replace(core.settings, crypto=Crypto("aes256", "sha256", bytes(256))), {}, wires.now)
    core.use_key()
    assert core.kept.size == 0
    assert before.isdisjoint(datagrams(retransmit(wires)))


def test_mtu_change_drops_the_kept_datagrams():
    wires = connected()
    core = wires.cores[1]
    retransmit(wires)
    core.reconfigure(replace(core.settings, mtu=1000), {}, wires.now)
    assert max(map(len, datagrams(retransmit(wires)))) < 1000


@pytest.mark.parametrize("frames", [WINDOW, SEQ_MAX + 1])
def test_number_outside_the_receivers_window_is_not_repeated(frames):
    wires = connected(crypto=None)
    before = datagrams(retransmit(wires))
    for _ in range(frames // 256):
        wires.cores[1].send([frame()] * 256, wires.now)
    assert before.isdisjoint(datagrams(retransmit(wires)))


def test_kept_datagrams_have_a_memory_limit():
    wires = connected(crypto=None)
    wires.cores[1].send([mcast(seq) for seq in range(100)], wires.now)
    assert KEPT_BYTES_MAX / 2 < wires.cores[1].kept.size <= KEPT_BYTES_MAX
