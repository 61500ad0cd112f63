"""Regression tests with the inputs that triggered known vulnerabilities, mostly in corosync and libqb.

The descriptions come from the commits that fixed them, or from the reports.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from aisexec.config.grammar import parse
from aisexec.config.load import load
from aisexec.config.model import Destinations, Logging
from aisexec.diagnostics.log import Logger
from aisexec.diagnostics.log_outputs import LINE_MAX
from aisexec.net.crypto import Verdict
from aisexec.net.crypto_models import ALGORITHMS
from aisexec.net.sealed_frame import OVERHEAD
from aisexec.services.base.messages import GROUP_SERVICES
from aisexec.totem import wire
from aisexec.totem.core import State
from aisexec.totem.limits import PROCESSOR_COUNT_MAX, RETRANSMIT_ENTRIES_MAX
from aisexec.totem.packing import PACKET_HEAD
from aisexec.totem.types import RingId
from aisexec.totem.wire import FrameError, FrameType
from aisexec_ipc._ring import Ring, RingError
from aisexec_ipc.handshake import CREDENTIALS, Handshake, HandshakeError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.headers import (
    CONNECT_ID,
    CONNECT_REQUEST,
    CONNECT_RESPONSE,
    REQUEST_HEADER,
    ConnectRequest,
)
from aisexec_ipc.layouts.headers import RequestHeader as Head
from aisexec_ipc.limits import MESSAGE_SIZE_MAX
from aisexec_ipc.ringset import create_ring
from tests.fuzz import ring
from tests.fuzz.executive import Stage, fragment_message, member_of_group
from tests.fuzz.records import Step, join
from tests.fuzz.targets import ipc_ring, ipc_server
from tests.harness.simulated import formed
from tests.unit.net.crypto_support import Nodes, keys

NON_MEMBER = 77


def refused(frame: bytes, kind: str) -> None:
    """Assert that every node drops the frame, counts it under `kind` and keeps its ring."""
    net = formed(ring.MEMBERS)
    rings = [net.totem(n).ring_id for n in ring.MEMBERS]
    for n in ring.MEMBERS:
        dropped = net.totem(n).stats.dropped
        before = dropped[kind]
        net.hear(n, frame)
        assert dropped[kind] == before + 1
    net.pass_time(1.0)
    assert rings == [net.totem(n).ring_id for n in ring.MEMBERS]
    for state in (ring.gather, ring.commit, ring.recovery):
        ring.attack(state, join([Step(0, 0, frame)]))


# corosync, totemsrp.


def commit_token(entries: int) -> bytes:
    head = wire.header(FrameType.COMMIT_TOKEN, NON_MEMBER)
    return wire.COMMIT_TOKEN.pack(wire.CommitTokenFixed(head, 1, RingId(NON_MEMBER, 8), 0, 0, entries))


@pytest.mark.parametrize("size", range(wire.HEADER.size, wire.COMMIT_TOKEN.size))
def test_cve_2026_35091_commit_token_shorter_than_its_fixed_part(size: int) -> None:
    """corosync's length check reported success (a16614ac), so it read fields past the end of the frame."""
    with pytest.raises(FrameError, match="needs"):
        wire.read_commit_token(commit_token(3)[:size])


@pytest.mark.tier("ci")
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("frame", "kind"),
    [
        (commit_token(3)[:30], "truncated"),
        (commit_token(3), "truncated"),
        (commit_token(PROCESSOR_COUNT_MAX) + bytes(200), "truncated"),
        (commit_token(0xFFFFFFFF), "limit"),
        (commit_token(0x24924925), "limit"),  # at 28 bytes per entry, the size wraps to 12 in 32 bits
    ],
)
def test_cve_2026_35091_in_a_ring(frame: bytes, kind: str) -> None:
    refused(frame, kind)


@pytest.mark.tier("ci")
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("proc", "failed"),
    [
        (0x80000000, 0x80000000),
        (0xFFFFFFFF, 1),
        (1, 0xFFFFFFFF),
        (0xFFFFFFFF, 0xFFFFFFFF),
        (0x40000000, 0),
        (0x20000000, 0x20000000),
        (PROCESSOR_COUNT_MAX + 1, 0),
        (0, PROCESSOR_COUNT_MAX + 1),
    ],
)
def test_cve_2026_35092_counts_of_a_join_that_wrap_around(proc: int, failed: int) -> None:
    """corosync added the counts in 32 bits (4082294f), so a JOIN with huge lists passed its length check."""
    head = wire.header(FrameType.JOIN, NON_MEMBER)
    refused(wire.JOIN.pack(wire.JoinFixed(head, NON_MEMBER, proc, failed, 8)) + bytes(64), "limit")


def token(entries: int) -> bytes:
    item = wire.RtrItem(RingId(1, 8), 1)
    head = wire.header(FrameType.ORF_TOKEN, NON_MEMBER)
    return wire.OrfToken(head, 1, 1, 0, 0, RingId(1, 8), 0, 0, 0, (item,) * entries).pack()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("entries", [RETRANSMIT_ENTRIES_MAX + 1, 91, 4000])
def test_corosync_778_token_with_too_many_retransmit_entries(entries: int) -> None:
    """corosync overflowed a 1,500-byte stack buffer when it byte-swapped such a token."""
    refused(token(entries), "limit")


@pytest.mark.tier("ci")
def test_corosync_778_in_the_other_byte_order() -> None:
    swapped = bytearray(token(91))
    swapped[:2] = swapped[1::-1]
    refused(bytes(swapped), "byte_order")


@pytest.mark.tier("ci")
@pytest.mark.parametrize("entries", [0x10000000, 0xFFFFFFFF, 0x0FFFFFFF])
def test_corosync_778_entries_that_are_not_there(entries: int) -> None:
    frame = bytearray(token(1))
    struct.pack_into("<I", frame, wire.ORF_TOKEN.offset_of("rtr_list_entries"), entries)
    refused(bytes(frame), "limit")


# corosync, coroparse.


@pytest.mark.parametrize(
    "text", [":", ": value", "\t:\t", ":{", "{", " {", ":}", "}", "totem {\n:\n}", "totem {\n:x", ":\0", "a:"]
)
def test_corosync_781_a_line_without_a_key(text: str) -> None:
    """An empty key made corosync's parser write before the start of its buffer."""
    root, problems = parse(text.encode(), "corosync.conf")
    assert not any(item.key == "" for item in root.items)
    assert bool(problems.found) == (text != "a:")


# corosync, totemcrypto.


@pytest.mark.parametrize("algorithm", ["aes256", "chacha20", *(n for n in ALGORITHMS if n.startswith("sha"))])
def test_cve_2018_1084_sealed_frame_shorter_than_its_overhead(algorithm: str) -> None:
    """In corosync, subtracting the hash size gave a negative length and an out-of-bounds read."""
    nodes = Nodes((1, 2), make_keys=lambda _: keys(algorithm=algorithm))
    nodes.connect_all()
    datagram = nodes[1].seal(b"", nodes.now)
    assert len(datagram) == OVERHEAD
    for size in range(OVERHEAD):
        assert nodes[2].open(datagram[:size], nodes.now) is Verdict.FOREIGN
    assert nodes[2].open(datagram, nodes.now) == b""


def test_cve_2018_1084_sending_what_is_longer_than_a_frame() -> None:
    """corosync encrypted a long message into a buffer that was too short (08cb2372)."""
    nodes = Nodes((1, 2))
    nodes.connect_all()
    frame = bytes(200_000)
    assert nodes[2].open(nodes[1].seal(frame, nodes.now), nodes.now) == frame


# libqb, requests.


@pytest.mark.parametrize("size", [0, -1, -(1 << 31), (1 << 31) - 1, 15, 17, 1 << 20, (1 << 20) + 1])
def test_libqb_size_of_a_request_header(size: int) -> None:
    """libqb passed on a negative or excessive size unchecked (fixed in 2026, eb9e1a67)."""
    stage = Stage()
    stage.settle()
    client = stage.connect()
    stage.request(client, REQUEST_HEADER.pack(Head(cpg.CpgRequest.LOCAL_GET, size)))
    assert f"header says {size}" in stage.closed[client]
    stage.check()


@pytest.mark.parametrize("length", range(REQUEST_HEADER.size))
def test_libqb_request_shorter_than_its_header(length: int) -> None:
    whole = REQUEST_HEADER.pack(Head(ipc_server.ECHO, REQUEST_HEADER.size))
    steps = [Step(ipc_server.CONNECT, 0, bytes(8)), Step(ipc_server.WRITE, 0, whole[:length])]
    ipc_server.fuzz(join(steps))


@pytest.mark.parametrize("size", [MESSAGE_SIZE_MAX + 1, 0x7FFFFFFF, 0x80000000, 0xFFFFFFF3, 0xFFFFFFFF])
def test_libqb_set_up_request_for_rings_that_are_too_big(size: int, tmp_path: Path) -> None:
    """These sizes wrap when rounded up to pages in 32 bits. libqb accepts any size and fills /dev/shm."""
    world = ipc_server.World(str(tmp_path))
    try:
        client = world.connect(0)
        client.send(CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, CONNECT_REQUEST.size, size)))
        world.loop.turn()
        answer = CONNECT_RESPONSE.unpack(client.sock.recv(CONNECT_RESPONSE.size))
        assert answer.error == -errno.EMSGSIZE
        assert os.listdir(tmp_path) == []
    finally:
        world.close()


@pytest.mark.parametrize("size", [0, (1 << 30) + 1, 0x7FFFFFFF, 0x80000000, 0xFFFFFFFF])
def test_libqb_ring_of_impossible_size(size: int, tmp_path: Path) -> None:
    for make in (create_ring, Ring.open):
        with pytest.raises(RingError) as caught:
            make(f"{tmp_path}/ring", size)
        assert caught.value.errno == errno.EINVAL
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("size", [0, -1, 12, 23, 25, 1 << 30, -(1 << 31)])
def test_libqb_set_up_request_with_a_wrong_size_field(size: int, tmp_path: Path) -> None:
    """A set-up request always has 24 bytes, so its size field is ignored."""
    world = ipc_server.World(str(tmp_path))
    try:
        client = world.connect(0)
        client.send(CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, size, 20_000)))
        world.loop.turn()
        assert client.open_rings()
    finally:
        world.close()


class ShortCredentials(SimpleNamespace):
    """A mock socket that delivers truncated credentials."""

    def __init__(self, size: int) -> None:
        super().__init__(size=size)

    def setblocking(self, flag: bool) -> None: ...
    def setsockopt(self, *options: Any) -> None: ...
    def fileno(self) -> int:
        return -1

    def recvmsg(self, size: int, ancillary: int) -> tuple[bytes, Sequence[tuple[int, int, bytes]], int, None]:
        request = CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, CONNECT_REQUEST.size, 20_000))
        credentials = CREDENTIALS.pack(1, 0, 0)[: self.size]
        return request, [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, credentials)], 0, None


@pytest.mark.parametrize("size", range(CREDENTIALS.size))
def test_libqb_credentials_shorter_than_they_should_be(size: int) -> None:
    """libqb copied credentials without checking their length (fixed in 2026, 6ab8cb63)."""
    handshake = Handshake(ShortCredentials(size), "cpg", 0.0)  # type: ignore[arg-type]
    with pytest.raises(HandshakeError, match="no credentials"):
        handshake.receive()


def test_libqb_semaphore_with_futex_flags_of_the_peer(tmp_path: Path) -> None:
    """glibc's sem_clockwait() and sem_post() abort on a semaphore like this one."""
    steps = [Step(ipc_ring.FIELD, field, b"\xff" * 8) for field in (4, 5, 6)]
    reads = [Step(what, 0, b"") for what in (ipc_ring.CREATOR_READS, ipc_ring.OPENER_READS)]
    for wiped in (steps, steps[1:]):
        ipc_ring.fuzz(b"\0" + join([*wiped, *reads, Step(ipc_ring.OPENER_WRITES, 7, b"x" * 40), *reads]))


# libqb, log.


def test_cve_2023_39976_a_very_long_log_message(tmp_path: Path) -> None:
    """libqb's black box left the header out when it calculated a message's size."""
    path = tmp_path / "log"
    to = Destinations(to_logfile=True, logfile=str(path), to_stderr=False, to_syslog=False)
    logger = Logger(Logging(default=to))
    for size in (LINE_MAX - 100, LINE_MAX - 1, LINE_MAX, LINE_MAX + 1, 1_000_000):
        logger.log("MAIN", 3, "x" * size)
    logger.close()
    lines = path.read_bytes().splitlines(keepends=True)
    assert len(lines) == 5
    assert max(map(len, lines)) <= LINE_MAX + 1


# libcpg.


@pytest.mark.parametrize(
    "pieces",
    [
        [(40, 30, cpg.PartialType.FIRST), (40, 30, cpg.PartialType.LAST)],
        [(10, 11, cpg.PartialType.FIRST)],
        [(40, 10, cpg.PartialType.FIRST), (40, 10, cpg.PartialType.LAST)],
        [(40, 10, cpg.PartialType.FIRST), (30, 30, cpg.PartialType.LAST)],
        [(40, 10, cpg.PartialType.FIRST), (0xFFFFFFFF, 10, cpg.PartialType.CONTINUED)],
        [(40, 10, cpg.PartialType.FIRST), (40, 10, 77)],
    ],
)
def test_libcpg_fragments_of_another_node_that_do_not_fit(pieces: list[tuple[int, int, int]]) -> None:
    """libcpg copies fragments into a buffer of the size that the first one announced; see LibraryModel."""
    stage = Stage()
    stage.settle()
    member_of_group(stage)
    for total, size, place in pieces:
        stage.deliver(GROUP_SERVICES, 2, fragment_message(2, total, bytes(size), place))
    whole = [(20, 10, cpg.PartialType.FIRST), (20, 10, cpg.PartialType.LAST)]
    for total, size, place in whole:
        stage.deliver(GROUP_SERVICES, 2, fragment_message(2, total, b"." * size, place))
    assert [list(library.received) for library in stage.libraries.values()] == [[b"." * 20]]
    stage.check()


# Forged tokens that could keep a ring of aisexec or corosync in RECOVERY for ever.


FROM_A_MEMBER = ring.How.RING | ring.How.NUMBERS | ring.How.MEMBER


def forged_token(*, aru: int, aru_addr: int, retrans_flg: int) -> bytes:
    head = wire.header(FrameType.ORF_TOKEN, 1)
    return wire.OrfToken(head, 0, 1, aru, aru_addr, RingId(1, 0), 0, 0, retrans_flg, ()).pack()


def first_ring_recovering():
    """Return a cluster in RECOVERY for its first ring, so that no node has old messages."""
    net = ring.started()
    return ring.first_in(net, State.RECOVERY)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("flag", [1, 2, 0xFFFFFFFF])
@pytest.mark.parametrize("receiver", [1, 2, 3])
def test_ring_recovers_from_a_token_that_claims_nonexistent_old_messages(flag: int, receiver: int) -> None:
    frame = forged_token(aru=0, aru_addr=0, retrans_flg=flag)
    steps = [Step(ring.How.PASS_TIME, 0, b""), Step(receiver | FROM_A_MEMBER, 0, frame)]
    ring.attack(first_ring_recovering, join(steps))


def test_recovered_messages_from_non_members_are_dropped() -> None:
    """A member may retransmit old messages, but each invented sender would open a reassembly buffer."""
    net = ring.recovery()
    core = net.totem(2).core
    assert net.wait(lambda: core.state is State.RECOVERY, 1.0)
    piece = PACKET_HEAD.struct.pack(0, 0, 1, 0, 1) + struct.pack("<H", 500) + bytes(500)
    core.q_retrans.clear()
    for number in range(500):
        seq = core.old_high + 1 + number
        head = wire.pack_mcast_header(
            wire.Encapsulated.PLAIN, 1000 + number, seq, 0, core.old_ring_id, 0
        )
        core.q_retrans[seq] = head + piece
    net.settle(ring.MEMBERS, within=ring.RECOVERY_TIMEOUT)
    ring.check_bounds(net)
    for n in ring.MEMBERS:
        assert {sender for sender, _ in net.delivered[n]} <= set(ring.MEMBERS)
        assert set(net.totem(n)._regular.open_sizes) <= set(ring.MEMBERS)
        assert net.totem(n).stats.dropped["nodeid"] == 500


@pytest.mark.tier("ci")
@pytest.mark.parametrize("receiver", [1, 2, 3])
def test_ring_recovers_from_a_token_whose_aru_is_held_by_a_non_member(receiver: int) -> None:
    frame = forged_token(aru=0xFFFFFFFF, aru_addr=NON_MEMBER, retrans_flg=0)
    ring.attack(first_ring_recovering, join([Step(receiver | FROM_A_MEMBER, 0, frame)]))


# Configuration files of legal size that could take minutes to check.


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    "line",
    [
        "tokem: 1\n",
        "totem {{\nkey{0}: 1\n}}\n",
        "section{0} {{\n}}\n",
        "nodelist {{\nnode {{\nnam{0}: x\n}}\n}}\n",
    ],
)
def test_file_with_many_unknown_names_is_checked_quickly(line: str, tmp_path: Path) -> None:
    path = tmp_path / "corosync.conf"
    path.write_text("".join(line.format(number) for number in range(3000)))
    started = time.process_time()
    load(str(path), {})
    assert time.process_time() - started < 8.0
