"""Tests against packets captured from corosync nodes (docs/protocol/knet.md, appendix)."""

from __future__ import annotations

from aisexec.net.knet.wire import DATA, PING, PROBE, PacketType
from tests.unit.net.knet.simulated import Wires, address, frame

PING_OF_1 = bytes.fromhex("018100010000003501000000000000f5993d2a00000000000001")
PONG_OF_2 = bytes.fromhex("018200020000003501000000000000f5993d2a00000000000001")
WHOLE = bytes.fromhex("0100000100000001000001010000")
FIRST_OF_TWO = bytes.fromhex("0100000200000009000001020100")
PROBE_OF_1 = bytes.fromhex("01830001000000dc05") + bytes(1463)


def test_headers_are_parsed() -> None:
    ping = PING.unpack(PING_OF_1)
    assert (ping.header.type, ping.header.nodeid) == (PacketType.PING, 1)
    assert (ping.link, ping.seq, ping.timed) == (0, 0, 1)
    whole, piece = DATA.unpack(WHOLE), DATA.unpack(FIRST_OF_TWO)
    assert (whole.seq, whole.pieces, whole.piece) == (1, 1, 0)
    assert (piece.header.nodeid, piece.seq, piece.pieces, piece.piece) == (2, 9, 2, 1)
    assert int.from_bytes(PROBE.unpack(PROBE_OF_1).size, "little") == len(PROBE_OF_1) + 28


def test_replies_match_libknet() -> None:
    """Ignores the maximum version field, which the captured nodes leave at zero."""
    wires = Wires(crypto=None)
    core = wires.cores[2]
    core.receive(0, [(PING_OF_1, address(0, 1)), (PROBE_OF_1, address(0, 1))], wires.now)
    pong, answer = (burst.datagrams[0] for burst in core.packets)
    assert pong[:4] + b"\0" + pong[5:] == PONG_OF_2
    assert answer == bytes.fromhex("01840002010000dc05")


def test_data_packets_match_libknet() -> None:
    """Ignores the maximum version and the cycle, which the captured nodes leave at zero."""
    wires = Wires(crypto=None)
    wires.run(1.0)
    whole = wires.cores[1].send([frame()], wires.now)[0].datagrams[0]
    assert whole[:4] + b"\0" + whole[5:9] + b"\0" + whole[10:] == WHOLE + frame()
    pieces = wires.cores[1].send([frame(bytes(2000))], wires.now)[0].datagrams
    assert [DATA.unpack(piece)[-3:] for piece in pieces] == [(2, 1, 0), (2, 2, 0)]
    assert len(pieces[0]) == DATA.size + 1446
