"""Tests of frame compression with every model, malformed data and corosync's default level."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from aisexec.net.knet.compression import NUMBERS, compress, decompress
from aisexec.net.knet.limits import FRAME_BYTES_MAX
from aisexec.net.knet.settings import COMPRESSIONS, Compression
from aisexec.net.knet.system_compression import library
from tests.unit.net.knet.simulated import Wires, frame

TEXT = frame(b"the same again and again " * 500)


@pytest.mark.parametrize("model", COMPRESSIONS)
@pytest.mark.parametrize("level", [0, 1, 9])
def test_compression_round_trip(model: str, level: int) -> None:
    if COMPRESSIONS[model] and library(COMPRESSIONS[model]) is None:
        pytest.skip(f"needs {COMPRESSIONS[model]}")
    number, data = compress(Compression(model, level), TEXT)
    assert number == NUMBERS[model]
    assert len(data) < len(TEXT) // 10
    assert decompress(number, data) == TEXT
    for cut in range(0, len(data), 7):
        assert TEXT.startswith(decompress(number, data[:cut]) or b"")  # some formats have no end marker


def test_short_and_incompressible_frames_are_not_compressed() -> None:
    short = frame()
    assert compress(Compression("zlib"), short) == (0, short)
    noise = frame(random.Random(1).randbytes(5000))
    assert compress(Compression("zlib"), noise) == (0, noise)


@pytest.mark.parametrize("model", COMPRESSIONS)
def test_decompression_bomb_is_rejected(model: str) -> None:
    if COMPRESSIONS[model] and library(COMPRESSIONS[model]) is None:
        pytest.skip(f"needs {COMPRESSIONS[model]}")
    number, most = compress(Compression(model), bytes(FRAME_BYTES_MAX))
    assert decompress(number, most) == bytes(FRAME_BYTES_MAX)
    for size in (FRAME_BYTES_MAX + 1, 1 << 24):
        assert decompress(number, compress(Compression(model), bytes(size))[1]) is None


def test_random_data_never_exceeds_frame_limit() -> None:
    generator = random.Random(2)
    for number in range(256):
        for size in (0, 1, 100, 2000):
            frame = decompress(number, generator.randbytes(size))
            assert frame is None or len(frame) <= FRAME_BYTES_MAX


def test_only_configured_node_compresses() -> None:
    wires = Wires()
    wires.run(1.0)
    core = wires.cores[1]
    core.reconfigure(replace(core.settings, compression=Compression("zlib")), {0: 1500}, wires.now)
    wires.send(1, [TEXT, frame(b"token")], 2)
    wires.send(2, [TEXT])
    assert [each[13:] for each in wires.received[2]] == [TEXT[13:], b"token"]
    assert wires.received[1] == [TEXT]
    assert core.stats.tx_compressed_packets == 1
    assert core.stats.tx_compress.packets == 1
    assert core.stats.tx_crypt.packets == 2
