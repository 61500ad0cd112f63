"""Tests of ICMP error parsing with captured, truncated and live packets."""

from __future__ import annotations

import os
import socket

import pytest

from aisexec.net.knet.icmp import Undelivered, error_socket, parse_v4, parse_v6, read
from tests.harness.wait import wait_until

# Port unreachable from 10.0.0.2 and 2001:db8::2 for a datagram of 4 bytes from port 5405 to 5406.
V4 = bytes.fromhex(
    "45c0003c 0000 4000 40 01 26f9 0a000002 0a000001 0303 0000 00000000"
    "45000020 0001 4000 40 11 26ca 0a000001 0a000002 151d 151e 000c 0000 70696e67"
)
V6 = bytes.fromhex(
    "0104 0000 00000000 60000000000c1140 20010db8000000000000000000000001 20010db8000000000000000000000002"
    "151d 151e 000c 0000 70696e67"
)


def test_port_unreachable_is_parsed() -> None:
    assert parse_v4(V4) == Undelivered("10.0.0.1", 5405, "10.0.0.2", 5406)
    assert parse_v6(V6) == Undelivered("2001:db8::1", 5405, "2001:db8::2", 5406)


def test_other_packets_are_ignored() -> None:
    for size in range(20 + 8 + 20 + 4):
        assert parse_v4(V4[:size]) is None
    for size in range(8 + 40 + 4):
        assert parse_v6(V6[:size]) is None
    too_long = V4[:21] + b"\4" + V4[22:]
    of_tcp = V4[: 28 + 9] + b"\6" + V4[28 + 10 :]
    assert parse_v4(too_long) is None
    assert parse_v4(of_tcp) is None
    for _ in range(1000):
        parse_v4(b"\x45" + os.urandom(60))
        parse_v6(b"\x01" + os.urandom(60))


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
@pytest.mark.needs("raw sockets")
def test_closed_port_is_reported(family: socket.AddressFamily) -> None:
    errors = error_socket(family)
    assert errors is not None
    host = "127.0.0.1" if family == socket.AF_INET else "::1"
    with errors, socket.socket(family, socket.SOCK_DGRAM) as sender:
        sender.bind((host, 0))
        with socket.socket(family, socket.SOCK_DGRAM) as taken:
            taken.bind((host, 0))
            free = taken.getsockname()[1]
        sender.sendto(b"anybody?", (host, free))
        expected = Undelivered(host, sender.getsockname()[1], host, free)
        wait_until(lambda: expected in read(errors), 5.0, "the ICMP error")
