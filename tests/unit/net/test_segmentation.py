"""Tests of sending and receiving many frames per call (GSO and GRO), and of the fallback without GSO."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec.net._datagrams import (
    CALL_BYTES_MAX,
    SEGMENTS_MAX,
    receive,
    runs,
    send,
    send_batches,
)
from aisexec.net.addresses import SockAddr, from_raw, raw
from aisexec.net.segmentation import RETRY_AFTER, GsoFallback, enable_gro
from aisexec.net.settings import NetworkSettings
from tests.twins import segmentation as twin
from tests.unit.net.support import Cluster, frame, free_port

TOKEN, MCAST = 0, 1
SO_NO_CHECK = 11


@pytest.fixture
def settings() -> NetworkSettings:
    return NetworkSettings("udpu", 1, "127.0.0.11", free_port())


@contextmanager
def pair(*, joined: bool) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield a receiving and a sending socket."""
    receiver, sender = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2))
    with receiver, sender:
        if joined:
            assert enable_gro(receiver)
        receiver.bind(("127.0.0.1", 0))
        sender.bind(("127.0.0.1", 0))
        yield receiver, sender


def taken(
    receiver: socket.socket, *, room: int = 70000, frames_max: int = 1000, bytes_max: int = 1 << 20
) -> tuple[list[tuple[bytes, str]], int, int]:
    def check_sender(packed: bytes, size: int) -> str | None:
        return from_raw(packed)[0] if size < room else None

    return receive(
        receiver.fileno(), bytearray(room), {}, check_sender, frames_max=frames_max, bytes_max=bytes_max
    )


@given(st.lists(st.integers(0, 4) | st.sampled_from([1400, 1472, 9000, 60000]), max_size=400))
def test_runs_keep_order_and_limits(sizes: list[int]) -> None:
    frames = [bytes([n & 255]) * size for n, size in enumerate(sizes)]
    cut = list(twin.runs(frames))
    assert runs(frames) == [len(run) for run in cut]
    assert [f for run in cut for f in run] == frames
    for run in cut:
        assert 1 <= len(run) <= SEGMENTS_MAX
        assert len(run) == 1 or sum(map(len, run)) <= CALL_BYTES_MAX
        assert len({len(f) for f in run[:-1]}) <= 1
        assert len(run[-1]) <= len(run[0])


def test_equal_sizes_form_one_run() -> None:
    assert runs([bytes(1472)] * 100 + [bytes(10)] + [bytes(1472)] * 2) == [44, 44, 13, 2]


@pytest.mark.parametrize("joined", [False, True])
@pytest.mark.parametrize("in_runs", [False, True])
def test_runs_arrive_frame_by_frame(joined: bool, in_runs: bool) -> None:
    frames = [b"a" * 700, b"b" * 700, b"c" * 3, b"d" * 700, b"", b"e" * 60000]
    with pair(joined=joined) as (receiver, sender):
        address = raw(receiver.getsockname())
        assert send(sender.fileno(), frames, 0, address, in_runs) == (6, 62103, 0, 0)
        assert taken(receiver) == ([(f, "127.0.0.1") for f in frames], 62103, 0)
        assert taken(receiver) == ([], 0, 0)


def test_gro_returns_run_in_one_buffer() -> None:
    with pair(joined=True) as (receiver, sender):
        send(sender.fileno(), [b"a" * 700, b"b" * 700, b"c" * 3], 0, raw(receiver.getsockname()), True)
        assert len(receiver.recv(4000)) == 1403


@given(
    st.lists(
        st.tuples(st.sampled_from([1, 3, 60, 300]), st.integers(1, 20), st.integers(0, 299)), max_size=5
    )
)
def test_batches_arrive_frame_by_frame(lengths: list[tuple[int, int, int]]) -> None:
    """Each batch has `count` datagrams of one size and optionally a shorter one."""
    batches = [
        (bytes([place]) * (size * count + shorter % size), size)
        for place, (size, count, shorter) in enumerate(lengths)
    ]
    expected = [data[at : at + size] for data, size in batches for at in range(0, len(data), size)]
    with pair(joined=False) as (receiver, sender):
        sent = send_batches(sender.fileno(), batches, raw(receiver.getsockname()))
        assert sent == (len(batches), len(expected), sum(map(len, expected)), 0)
        assert [each for each, _ in taken(receiver)[0]] == expected


def test_short_batches_are_combined() -> None:
    with pair(joined=True) as (receiver, sender):
        batches = [(b"a" * 700, 700), (b"b" * 1400, 700), (b"c" * 30, 30), (b"d" * 700, 700)]
        assert send_batches(sender.fileno(), batches, raw(receiver.getsockname())) == (4, 5, 2830, 0)
        assert receiver.recv(3000) == b"a" * 700 + b"b" * 1400 + b"c" * 30
        assert receiver.recv(3000) == b"d" * 700


def test_batch_send_stops_at_first_failure() -> None:
    with pair(joined=False) as (receiver, sender):
        batches = [(b"a", 1), (bytes(70000), 70000), (b"b", 1)]
        address = raw(receiver.getsockname())
        assert send_batches(sender.fileno(), batches, address) == (1, 1, 1, errno.EMSGSIZE)


def test_send_can_resume_after_failed_frame() -> None:
    with pair(joined=False) as (receiver, sender):
        fd, address = sender.fileno(), raw(receiver.getsockname())
        frames = [b"a", bytes(70000), b"b", b"b"]
        assert send(fd, frames, 0, address, True) == (1, 1, errno.EMSGSIZE, 1)
        assert send(fd, frames, 2, address, True) == (4, 2, 0, 0)
        assert [f for f, _ in taken(receiver)[0]] == [b"a", b"b", b"b"]


def test_receive_stops_at_its_limits() -> None:
    with pair(joined=False) as (receiver, sender):
        send(sender.fileno(), [b"abc"] * 10, 0, raw(receiver.getsockname()), True)
        assert len(taken(receiver, frames_max=3)[0]) == 3
        assert len(taken(receiver, bytes_max=6)[0]) == 2
        assert len(taken(receiver)[0]) == 5


def test_sender_check_is_cached_except_for_oversized_frames() -> None:
    asked: list[tuple[str, int]] = []
    names: dict[bytes, str] = {}

    def check_sender(packed: bytes, size: int) -> str | None:
        asked.append((from_raw(packed)[0], size))
        if size < 100:
            names[packed] = "somebody"
        return names.get(packed) if size < 100 else None

    with pair(joined=False) as (receiver, sender):
        for data in (b"a", b"b", bytes(1000), b"c"):
            sender.sendto(data, receiver.getsockname())
        arguments = (receiver.fileno(), bytearray(100), names, check_sender)
        frames, size, errnum = receive(*arguments, frames_max=10, bytes_max=1000)
    assert frames == [(b"a", "somebody"), (b"b", "somebody"), (b"c", "somebody")]
    assert (size, errnum) == (3, 0)
    assert asked == [("127.0.0.1", 1), ("127.0.0.1", 100)]


def test_closed_socket_returns_ebadf() -> None:
    with pair(joined=False) as (receiver, sender):
        fd, address = sender.fileno(), raw(receiver.getsockname())
    assert send(fd, [b"a", b"b"], 0, address, True) == (0, 0, errno.EBADF, 2)
    assert receive(fd, bytearray(10), {}, lambda packed, size: None, frames_max=9, bytes_max=9) == (
        [],
        0,
        errno.EBADF,
    )


@pytest.mark.parametrize("address", [("10.1.2.3", 5405), ("fe80::1:2", 5405, 0, 7)])
def test_raw_address_round_trip(address: SockAddr) -> None:
    assert from_raw(raw(address)) == address[:2]


def test_raw_ipv6_address_is_accepted_by_kernel() -> None:
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("::1", 0))
        send(receiver.fileno(), [b"a"], 0, raw(receiver.getsockname()), True)
        assert taken(receiver) == ([(b"a", "::1")], 1, 0)


def test_transport_sends_and_receives_runs(settings: NetworkSettings) -> None:
    cluster = Cluster(settings, 2).start()
    frames = [frame(MCAST, bytes([n]) * 1000) for n in range(200)] + [frame(MCAST, b"end")]
    cluster[1].transport.broadcast(frames)
    assert cluster[2].wait_frames(len(frames)) == frames
    assert cluster[1].transport.stats.sent_frames == len(frames)
    cluster.close()


def test_token_follows_messages_and_reaches_one_node(settings: NetworkSettings) -> None:
    cluster = Cluster(settings, 3).start()
    frames = [frame(MCAST, bytes([n]) * 1000) for n in range(20)]
    token = frame(TOKEN, bytes(44))
    cluster[1].transport.broadcast_and_pass(frames, 2, token)
    assert cluster[2].wait_frames(21) == [*frames, token]
    assert cluster[3].wait_frames(20) == frames
    cluster[1].transport.broadcast_and_pass(frames, 1, token)
    assert cluster[1].wait_frames(1) == [token]
    assert cluster[2].wait_frames(41)[21:] == frames
    cluster.close()


def test_gso_failure_falls_back_to_single_sends(settings: NetworkSettings) -> None:
    cluster = Cluster(settings, 2).start()
    transport: Any = cluster[1].transport
    # The kernel rejects GSO when checksums are disabled (udp_send_skb).
    sender = socket.socket(fileno=os.dup(transport.sender))
    sender.setsockopt(socket.SOL_SOCKET, SO_NO_CHECK, 1)
    frames = [frame(MCAST, bytes([n])) for n in range(50)]
    for _ in range(2):
        transport.broadcast(frames)
        assert not transport.accepts_gso
    assert cluster[2].wait_frames(100) == frames * 2
    assert transport.stats.send_errors == 0
    sender.close()
    cluster.close()


def test_gso_is_retried_after_interval() -> None:
    refusers = GsoFallback()
    now = [0.0]

    def clock() -> float:
        return now[0]

    assert refusers.accepts_gso(b"a", clock)
    refusers.refused(b"a", 1.0)
    now[0] = RETRY_AFTER
    assert not refusers.accepts_gso(b"a", clock)
    assert refusers.accepts_gso(b"b", clock)
    now[0] = RETRY_AFTER + 1.0
    assert refusers.accepts_gso(b"a", clock)
