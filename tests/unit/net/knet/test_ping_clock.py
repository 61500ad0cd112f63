"""The pings of a node and of its clone are told from those of a node that reboots."""

from __future__ import annotations

import struct

import pytest

from aisexec.net.knet.wire import PING, VERSION, Header, PacketType, Ping
from tests.unit.net.knet.simulated import Wires, address


@pytest.mark.parametrize(
    ("readings", "pause", "layout", "is_clone"),
    [
        ([9000, 20, 9001, 21, 9002, 22], 0.5, "<qq", True),
        ([9000, 9001, 20, 21, 22, 23], 0.5, "<qq", False),
        ([9000, 20, 80, 20, 80, 20], 60.0, "<qq", False),
        ([101, 100, 102, 101, 103, 102], 0.5, "<qq", False),
        ([255, 256, 511, 512, 767, 768], 0.5, ">qq", False),
    ],
    ids=["clone", "reboot", "repeated reboots", "reordered", "big-endian"],
)
def test_two_clocks_are_logged(readings: list[int], pause: float, layout: str, is_clone: bool) -> None:
    core = Wires(crypto=None).cores[2]
    for number, seconds in enumerate(readings):
        ping = Ping(Header(VERSION, PacketType.PING, 1, VERSION), 0, struct.pack(layout, seconds, 0), 1, 1)
        core.receive(0, [(PING.pack(ping), address(0, 1))], 100 + number * pause)
    notes = [note for note in core.notes if "two machines send as node 1 from 10.0.0.1" in note.text]
    assert bool(notes) == is_clone
    assert all(note.kind for note in notes), "the line is rate-limited"
