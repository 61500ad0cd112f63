"""Tests of knet links, failover, path MTU and malformed packets, on a virtual clock."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from aisexec.net._libcrypto import LibcryptoError
from aisexec.net.knet.core import Core
from aisexec.net.knet.keys import RETIRED_FOR
from aisexec.net.knet.settings import Crypto, KnetSettings, LinkMode
from aisexec.net.knet.wire import PacketType
from tests.unit.net.knet.simulated import CRYPTO, KEY, Wires, address, frame


def test_links_come_up_and_frames_of_all_sizes_pass() -> None:
    wires = Wires(nodes=3)
    wires.run(1.0)
    frames = [frame(bytes(size)) for size in (0, 1, 1383, 1384, 1385, 65478)]
    wires.send(1, frames)
    assert wires.received == {1: [], 2: frames, 3: frames}
    assert "rx: host: 2 link: 0 is up" in wires.log[1]
    assert "pmtud: Global data MTU changed to: 1397" in wires.log[1]


def test_token_reaches_only_its_target() -> None:
    wires = Wires(nodes=3)
    wires.run(1.0)
    wires.send(1, [frame()], 3)
    assert wires.received[2] == []
    assert wires.received[3][0][9:13] == b"\3\0\0\0"


def test_highest_priority_link_is_used_when_up() -> None:
    wires = Wires(links=2)
    wires.run(1.0)
    core = wires.cores[1]

    def used() -> list[int]:
        return [burst.link.number for burst in core.send([frame()], wires.now)]

    assert used() == [0]
    wires.drops = lambda link, *_: link == 0
    wires.run(0.8)
    assert used() == [1]
    assert core.topology.hosts[2].active
    wires.drops = lambda *_: False
    wires.run(1.5)
    assert used() == [0]
    assert [line for line in wires.log[1] if "best link" in line] == [
        "host: host: 2 (passive) best link: 0 (pri: 2)",
        "host: host: 2 (passive) best link: 1 (pri: 1)",
        "host: host: 2 (passive) best link: 0 (pri: 2)",
    ]


def test_one_way_link_goes_down_without_flapping() -> None:
    wires = Wires(links=2)
    wires.run(1.0)
    wires.drops = lambda link, sender, *_: link == 0 and sender == 1
    for _ in range(40):
        wires.run(0.1)
        wires.send(1, [frame(b"there")])
        wires.send(2, [frame(b"back")])
    assert len(wires.received[1]) == 40
    assert len(wires.received[2]) > 30
    for nodeid in 1, 2:
        assert sum("link: 0 is" in line for line in wires.log[nodeid]) == 2  # up once, down once


@pytest.mark.parametrize("lost", [1, 2])
def test_frames_are_accepted_on_link_marked_down(lost: int) -> None:
    """A corosync node keeps using a link for a long time after it came up."""
    wires = Wires(links=2)
    wires.run(1.0)
    for link in wires.cores[2].topology.links:
        link.heartbeat.settings = replace(link.heartbeat.settings, ping_timeout=20.0)
    wires.drops = lambda link, sender, *_: link == 0 and sender == 1
    if lost == 2:  # broken in both directions
        wires.drops = lambda link, *_: link == 0
    for _ in range(20):
        wires.run(0.25)
        wires.send(2, [frame(b"x")])
    assert len(wires.received[1]) == (20 if lost == 1 else 0)


def test_frames_from_unreachable_node_are_dropped() -> None:
    """They would start a ring that this node cannot take part in."""
    wires = Wires()
    wires.run(1.0)
    wires.drops = lambda _link, sender, *_: sender == 1
    (link,) = wires.cores[2].topology.links
    link.heartbeat.settings = replace(link.heartbeat.settings, ping_timeout=20.0)
    wires.run(1.0)
    wires.send(2, [frame()])
    assert wires.received[1] == []


def test_retransmitted_token_uses_all_links() -> None:
    wires = Wires(links=2)
    wires.run(1.0)
    wires.drops = lambda link, *_: link == 0
    token = frame(b"token")
    for _ in range(2):
        wires.send(1, [token], 2)
    assert [each[13:] for each in wires.received[2]] == [b"token"]
    wires.drops = lambda *_: False
    wires.send(1, [frame(b"next")], 2)
    wires.send(1, [frame(b"next")], 2)
    assert len(wires.received[2]) == 3, "a retransmission has its own number; Totem drops it"


@pytest.mark.parametrize(
    ("mode", "links"),
    [("passive", [[0] * 4]), ("active", [[0, 1] * 4]), ("rr", [[0, 1, 0, 1], [1, 0, 1, 0]])],
)
def test_link_selection_during_token_visit(mode: LinkMode, links: list[list[int]]) -> None:
    """The link changes per frame, so that frames are reassembled roughly in order. The token comes last."""
    wires = Wires(links=2, mode=mode)
    wires.run(1.0)
    core = wires.cores[1]
    bursts = core.send_and_pass([frame(b"message")] * 4, 2, frame(b"token"), wires.now)
    numbers = [burst.link.number for burst in bursts for _ in burst.datagrams]
    last = 2 if mode == "active" else 1
    assert numbers[:-last] in links
    wires.carry(1, bursts)
    assert [each[13:] for each in wires.received[2]] == [b"message"] * 4 + [b"token"]


def undelivered(wires: Wires, link: int, port: int = 5405) -> None:
    """Report to node 1 that a datagram to node 2 was undeliverable."""
    control = wires.cores[1].control
    control.undelivered((address(link, 1), port), (address(link, 2), port), wires.now)


def test_icmp_error_takes_link_down_only_without_pong() -> None:
    wires = Wires(links=2)
    wires.run(1.0)
    for _ in range(20):
        undelivered(wires, 0)
        wires.run(0.1)
    assert not [line for line in wires.log[1] if "is down" in line]
    wires.drops = lambda link, *_: link == 0
    undelivered(wires, 0, port=5406)  # a port that the link does not use
    wires.run(0.2)
    assert not [line for line in wires.log[1] if "is down" in line]
    undelivered(wires, 0)
    wires.run(0.2)
    assert [line for line in wires.log[1] if "is down" in line] == ["link: host: 2 link: 0 is down"]


def test_last_link_goes_down_only_by_timeout() -> None:
    wires = Wires()
    wires.run(1.0)
    wires.drops = lambda *_: True
    undelivered(wires, 0)
    (link,) = wires.cores[1].topology.links
    wires.cores[1].control.unreachable(link, wires.now)
    wires.run(0.3)
    assert link.heartbeat.up
    wires.run(0.5)
    assert not link.heartbeat.up


def test_frame_on_two_links_is_delivered_once() -> None:
    wires = Wires(links=2, mode="active")
    wires.run(1.0)
    frames = [frame(bytes(5000)), frame(b"x")]
    wires.send(1, frames)
    assert wires.received[2] == frames


def test_round_robin_alternates_links() -> None:
    wires = Wires(links=3, mode="rr")
    wires.run(1.0)
    used = [wires.cores[1].send([frame()], wires.now)[0].link.number for _ in range(6)]
    assert sorted(used[:3]) == [0, 1, 2]
    assert used[:3] == used[3:]


def test_lost_pings_do_not_take_link_down() -> None:
    wires = Wires(nodes=3)
    wires.run(1.0)
    chance = random.Random(1)
    wires.drops = lambda *_: chance.random() < 0.1
    wires.run(120.0)
    assert not [line for log in wires.log.values() for line in log if "is down" in line]


def test_local_pause_does_not_take_link_down() -> None:
    wires = Wires()
    wires.run(1.0)
    wires.now += 5
    for core in wires.cores.values():
        core.handle_timer(wires.now)
    assert wires.cores[1].topology.hosts[2].active
    wires.run(1.0)
    assert wires.cores[1].topology.hosts[2].active


@pytest.mark.parametrize("hole", [1300, 700, 1499])
def test_path_mtu_black_hole_limits_packet_size(hole: int) -> None:
    wires = Wires()
    wires.drops = lambda _link, _from, _to, size: size > hole
    wires.run(3.0)
    (burst,) = wires.cores[1].send([frame(bytes(20000))], wires.now)
    longest = max(map(len, burst.datagrams)) + 28
    assert hole - 16 < longest <= hole


def test_later_black_hole_is_detected_and_expires() -> None:
    wires = Wires()
    wires.run(2.0)
    wires.drops = lambda _link, _from, _to, size: size > 1300
    wires.run(3.0)
    wires.send(1, [frame(bytes(20000))])
    assert len(wires.received[2]) == 1
    assert wires.cores[1].topology.hosts[2].active
    wires.drops = lambda *_: False
    wires.run(31.0)
    assert wires.cores[1].topology.payload == 1397


def test_payload_size_is_kept_when_better_link_comes_up() -> None:
    wires = Wires(links=2)
    wires.drops = lambda link, *_: link == 0
    wires.run(2.0)
    wires.drops = lambda *_: False
    core = wires.cores[1]
    for _ in range(150):
        wires.run(0.01)
        assert core.topology.payload == 1397
    assert core.topology.hosts[2].active[0].number == 0


@pytest.mark.parametrize("crypto", [None, CRYPTO])
def test_loopback_mtu_above_maximum_packet_size_works(crypto: Crypto | None) -> None:
    wires = Wires(crypto=crypto, mtu=65536)
    wires.run(1.0)
    wires.send(1, [frame(bytes(65000))])
    assert len(wires.received[2]) == 1
    assert wires.cores[1].topology.payload > 65000


def test_emsgsize_lowers_path_mtu() -> None:
    wires = Wires()
    wires.run(1.0)
    (burst,) = wires.cores[1].send([frame(bytes(20000))], wires.now)
    wires.cores[1].control.refused(burst.link, len(burst.datagrams[0]), wires.now)
    (burst,) = wires.cores[1].send([frame(bytes(20000))], wires.now)
    assert len(burst.datagrams[0]) < 600


def core_of(wires: Wires) -> Core:
    wires.run(1.0)
    return wires.cores[1]


def test_malformed_packets_are_ignored() -> None:
    """Includes CVE-2026-15812 and CVE-2026-15813 of libknet."""
    core = core_of(Wires(crypto=None))
    head = b"\x01\x00\x00\x02\x00\x00"
    for packet in [
        b"", b"\x01", head, head + bytes(8),  # too short
        b"\x02" + head[1:] + b"\x00\x09\x00\x00\x01\x01\x00\x00" + frame(),  # another version
        head + b"\x00\x09\x00\x00\x01\x02\x03\x00" + frame(),  # fragment 3 of 2
        head + b"\x00\x09\x00\x00\x01\x02\x00\x00" + frame(),  # fragment 0 of 2
        head + b"\x00\x09\x00\x00\x01\x00\x00\x00" + frame(),  # zero fragments
        head + b"\x00\x09\x09\x00\x01\x01\x00\x00" + frame(),  # unknown compression
        head + b"\x00\x09\x00\x00\x01\x01\x00\x05" + frame(),  # another channel
        b"\x01\x81\x00\x02\x00\x00\xff" + bytes(19),  # a ping on link 255
        b"\x01\x81\x00\x02\x00\x00\x01" + bytes(19),  # a ping on an unconfigured link
        b"\x01\x81\x00\x02\x00\x00\x00",  # a truncated ping
        b"\x01\x83\x00\x02\x00\x00\x00",  # a truncated probe
    ]:  # fmt: skip
        assert core.receive(0, [(packet, address(0, 2))], 101.0) == []
    assert not core.packets


@pytest.mark.parametrize("block", [True, False])
def test_node_is_accepted_only_from_its_own_address(block: bool) -> None:
    """CVE-2026-15812 of libknet. The check applies regardless of block_unlisted_ips."""
    wires = Wires(nodes=3, crypto=None)
    wires.run(1.0)
    reconfigure(wires, 1, block_unlisted_ips=block)
    datagrams = wires.cores[2].send([frame()], wires.now)[0].datagrams
    assert wires.cores[1].receive(0, [(datagrams[0], address(0, 3))], wires.now) == []
    assert "Packet rejected from 10.0.0.3" in wires.cores[1].notes[-1].text
    ping = b"\x01\x81\x00\x02\x00\x00\x00" + bytes(19)
    for sender, answers in ((3, 0), (2, 1)):
        wires.cores[1].receive(0, [(ping, address(0, sender))], wires.now)
        sent = [burst.batches[0][0] for burst in wires.cores[1].packets]
        assert sum(packet[1] == PacketType.PONG for packet in sent) == answers


def test_wrong_key_is_logged() -> None:
    wires = Wires(crypto=CRYPTO)
    assert core_of(wires).receive(0, [(bytes(80), address(0, 2))], wires.now) == []
    wires.run(2.0)
    assert "Unable to decrypt packet from 10.0.0.2 (size 80)" in wires.log[1][-1]


def reconfigure(wires: Wires, nodeid: int, **changes: object) -> list[bytes]:
    core = wires.cores[nodeid]
    settings: KnetSettings = replace(core.settings, **changes)  # type: ignore[arg-type]
    return [each for each, _ in core.reconfigure(settings, dict.fromkeys(range(8), 1500), wires.now)]


@pytest.mark.parametrize(
    ("old", "new"),
    [(CRYPTO, Crypto("aes128", "sha512", bytes(256))), (CRYPTO, None), (None, CRYPTO),
     (CRYPTO, Crypto("aes256", "sha256", bytes(256)))],
    ids=["cipher", "to none", "from none", "key"],
)  # fmt: skip
def test_key_change_loses_no_frames(old: Crypto | None, new: Crypto | None) -> None:
    """The change follows corosync's three phases, which the nodes enter one at a time."""
    wires = Wires(nodes=3, crypto=old)
    wires.run(1.0)
    sent: list[bytes] = []

    def assert_all_connected() -> None:
        sent.append(frame(b"%d" % len(sent)))
        for nodeid, core in wires.cores.items():
            wires.received = {each: [] for each in wires.cores}
            wires.send(nodeid, [sent[-1]])
            assert sum(map(len, wires.received.values())) == 2
            assert core.topology.reachable

    for step in (
        lambda nodeid: reconfigure(wires, nodeid, crypto=new),
        lambda nodeid: wires.cores[nodeid].use_key(),
        lambda nodeid: wires.cores[nodeid].retire_key(wires.now),
    ):
        for nodeid in wires.cores:
            step(nodeid)
            assert_all_connected()
    wires.run(RETIRED_FOR + 1)
    assert [len(core.keys.opening) for core in wires.cores.values()] == [1, 1, 1]
    assert {core.keys.crypto for core in wires.cores.values()} == {new}
    assert_all_connected()


def test_retired_keys_are_wiped() -> None:
    wires = Wires(nodes=2, crypto=CRYPTO)
    wires.run(1.0)
    contents = [b"1" * 256, b"1" * 256, b"2" * 256, b"3" * 256]
    keys = [Crypto("aes256", "sha256", bytearray(content)) for content in contents]
    for key in keys[:3]:  # the second is the first key, read again
        for step in (
            lambda nodeid, key=key: reconfigure(wires, nodeid, crypto=key),
            lambda nodeid: wires.cores[nodeid].use_key(),
            lambda nodeid: wires.cores[nodeid].retire_key(wires.now),
        ):
            for nodeid in wires.cores:
                step(nodeid)
        wires.send(1, [frame()])
    assert len(wires.received[2]) == 3
    assert [any(key.key) for key in keys] == [False, True, True, True]
    wires.run(RETIRED_FOR + 1)
    assert [any(key.key) for key in keys] == [False, False, True, True]
    reconfigure(wires, 1, crypto=keys[3])
    reconfigure(wires, 1, crypto=replace(keys[3], key=keys[3].key[:]))
    assert [any(key.key) for key in keys] == [False, False, True, False]


def test_unusable_key_changes_nothing() -> None:
    wires = Wires(nodes=2, crypto=CRYPTO)
    wires.run(1.0)
    before = wires.cores[1].settings
    with pytest.raises(LibcryptoError, match="sha3"):
        reconfigure(wires, 1, crypto=Crypto("aes256", "sha3", KEY), mtu=1200)
    assert wires.cores[1].settings == before
    wires.send(1, [frame()])
    wires.send(2, [frame()])
    assert len(wires.received[1]) == len(wires.received[2]) == 1


def test_same_key_can_be_expected_repeatedly() -> None:
    """Concurrent reloads read the key file several times, and none of the copies may be wiped early."""
    wires = Wires(nodes=2, crypto=Crypto("aes256", "sha256", bytearray(KEY)))
    wires.run(1.0)
    for content in KEY, b"2" * 256:
        read = [Crypto("aes256", "sha256", bytearray(content)) for _ in range(3)]
        keys = wires.cores[1].keys
        for each in read:
            keys.expect(each)
        assert all(each.key == content for each in read)
        reconfigure(wires, 2, crypto=read[0])
        wires.cores[2].use_key()
        wires.send(2, [frame()])
        reconfigure(wires, 1, crypto=read[1])
        wires.cores[1].use_key()
        assert keys.crypto is read[1]
        wires.send(1, [frame()])
    assert len(wires.received[1]) == len(wires.received[2]) == 2


def test_loading_expected_key_reports_it_as_new() -> None:
    """The caller then retries the packets that arrived before the key."""
    keys = Wires(nodes=2, crypto=Crypto("aes256", "sha256", bytearray(KEY))).cores[1].keys
    new = [Crypto("aes256", "sha256", bytearray(b"2" * 256)) for _ in range(3)]
    keys.expect(new[0])
    assert [keys.load(each) for each in new] == [True, False, False]


def test_late_key_load_loses_no_frames() -> None:
    wires = Wires(crypto=CRYPTO)
    wires.run(1.0)
    new = Crypto("aes256", "sha256", bytes(256))
    reconfigure(wires, 2, crypto=new)
    wires.cores[2].use_key()
    wires.send(2, [frame(b"early")])
    assert wires.received[1] == []
    assert reconfigure(wires, 1, crypto=new) == [frame(b"early")]


def test_link_can_be_replaced_at_run_time() -> None:
    wires = Wires(nodes=2, links=2)
    first, second = wires.settings
    for nodeid in wires.cores:
        reconfigure(wires, nodeid, links=(first,))
    wires.run(1.0)
    assert list(wires.cores[1].topology.hosts[2].links) == [0]
    for links in ((first, second), (second,)):
        for nodeid in wires.cores:
            reconfigure(wires, nodeid, links=links)
        assert wires.cores[1].topology.reachable
        wires.run(1.0)
    wires.send(1, [frame()])
    assert wires.received[2] == [frame()]
    assert list(wires.cores[1].topology.hosts[2].links) == [1]


def test_removed_node_is_cut_off() -> None:
    wires = Wires(nodes=3)
    wires.run(1.0)
    addresses = {nodeid: address(0, nodeid) for nodeid in (1, 2)}
    reconfigure(wires, 1, links=(replace(wires.settings[0], addresses=addresses),))
    wires.send(1, [frame()])
    wires.send(3, [frame()])
    assert (len(wires.received[1]), len(wires.received[2]), len(wires.received[3])) == (0, 2, 0)


def test_pings_share_one_timer_wakeup() -> None:
    """An idle node wakes up once per ping interval, not once per link."""
    wires = Wires(nodes=3, links=2)
    wires.run(3.0)
    core, pings = wires.cores[1], []
    handle_timer = core.control.handle_timer

    def counted(now: float) -> None:
        before = sum(link.stats.tx_ping_packets for link in core.topology.links)
        handle_timer(now)
        pings.append(sum(link.stats.tx_ping_packets for link in core.topology.links) - before)

    core.control.handle_timer = counted  # type: ignore[method-assign]
    before = sum(link.stats.tx_ping_packets for link in core.topology.links)
    wires.run(10.0)
    sent = sum(link.stats.tx_ping_packets for link in core.topology.links) - before
    intervals = 10.0 / wires.settings[0].ping_interval
    assert 4 * intervals <= sent <= 4 * intervals * 1.2
    assert len(pings) <= 1.1 * intervals


def test_pings_are_sent_with_idle_token() -> None:
    """The pings then need no wakeups of their own."""
    wires = Wires(nodes=3)
    wires.run(3.0)

    def token_passes() -> None:
        wires.run(0.75 * wires.settings[0].ping_interval)
        wires.send(1, [frame()], 2)
        wires.run(0.001)

    token_passes()
    token_passes()
    core, timers = wires.cores[1], []
    core.control.handle_timer = timers.append  # type: ignore[method-assign]
    links = list(core.topology.links)
    before = sum(link.stats.tx_ping_packets for link in links)
    for _ in range(20):
        token_passes()
    assert not timers
    assert sum(link.stats.tx_ping_packets for link in links) - before == 20 * len(links)
    assert all(link.heartbeat.up for link in links)


def test_pong_with_future_timestamp_does_not_delay_ping() -> None:
    wires = Wires(crypto=None)
    wires.run(2.0)
    link = next(iter(wires.cores[1].topology.links))
    before = link.heartbeat.next_ping
    assert not link.heartbeat.pong(wires.now + 1e9, wires.now)
    assert link.heartbeat.next_ping == before
