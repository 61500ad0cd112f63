"""The C benchmark client detects lost, duplicated, corrupt and reordered messages, and measures latency."""

from __future__ import annotations

import ctypes
import shutil
import struct
import subprocess
from typing import NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aisexec_tools.bench.build import FLAGS, SOURCES
from aisexec_tools.bench.wire import HEAD_SIZE, Mode, Report, Senders

pytestmark = pytest.mark.tier("test")

HEAD = struct.Struct("=IHHIIQQ")
PLAN = struct.Struct("=4I3Q")
MEMBERS_MAX = 128
SIZE = 320
MEMBERS = [(1, 10), (2, 20), (300, 7)]
BEGAN = 1000


class Origin(ctypes.Structure):
    """struct origin of tally.h."""

    _fields_ = [
        ("nodeid", ctypes.c_uint32),
        ("pid", ctypes.c_uint32),
        ("next", ctypes.c_uint64),
        ("sends", ctypes.c_int),
        ("ended", ctypes.c_int),
    ]


class CTally(ctypes.Structure):
    """struct tally of tally.h."""

    _fields_ = [
        ("origins", Origin * MEMBERS_MAX),
        ("count", ctypes.c_size_t),
        ("timed", ctypes.c_int),
        ("window_from", ctypes.c_uint64),
        ("window_first", ctypes.c_uint64),
        ("window_last", ctypes.c_uint64),
        ("report", ctypes.c_uint64 * len(Report._fields)),
    ]


class Arrival(NamedTuple):
    """A DATA message: its sender, number, gap to the previous one, latency, and whether it is corrupt."""

    sender: int
    number: int
    pause: int
    latency: int
    corrupt: bool


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> ctypes.CDLL:
    if shutil.which("gcc") is None:
        pytest.skip("needs packages: gcc")
    path = tmp_path_factory.mktemp("tally") / "tally.so"
    sources = [SOURCES / "tally.c", SOURCES / "pattern.c"]
    subprocess.run(["gcc", *FLAGS, "-Werror", "-shared", "-fPIC", "-o", path, *sources], check=True)
    library = ctypes.CDLL(str(path))
    library.tally_origin.restype = ctypes.c_void_p
    library.pattern_of.restype = ctypes.c_void_p
    library.pattern_make()
    return library


def message_of(library: ctypes.CDLL, arrival: Arrival, now: int) -> bytes:
    address = library.pattern_of(MEMBERS[arrival.sender][0], ctypes.c_uint64(arrival.number))
    body = bytearray(ctypes.string_at(address, SIZE - HEAD_SIZE))
    if arrival.corrupt:
        body[arrival.number % len(body)] ^= 1
    return HEAD.pack(0, 0, 0, 0, SIZE, arrival.number, now - arrival.latency) + body


def count(library: ctypes.CDLL, arrivals: list[Arrival], mode: Mode = Mode.PING, warmup: int = 0) -> Report:
    """Feed the arrivals to a tally, end the three senders at 10, 11 and 12 messages, and return the report.
    """
    tally = CTally()
    plan = PLAN.pack(mode, Senders.ALL, SIZE, 0, warmup, 10_000, 0)
    library.tally_begin(ctypes.byref(tally), plan, ctypes.c_uint64(BEGAN))
    tally.count = len(MEMBERS)
    for index, (nodeid, pid) in enumerate(MEMBERS):
        tally.origins[index] = Origin(nodeid, pid, 0, 1, 0)
    now = BEGAN
    for arrival in arrivals:
        now += arrival.pause
        message = message_of(library, arrival, now)
        origin = library.tally_origin(ctypes.byref(tally), *MEMBERS[arrival.sender])
        library.tally_data(ctypes.byref(tally), ctypes.c_void_p(origin), message, ctypes.c_uint64(now))
    for index, sender in enumerate(MEMBERS):
        assert not library.tally_all_ended(ctypes.byref(tally))
        origin = library.tally_origin(ctypes.byref(tally), *sender)
        library.tally_end(ctypes.byref(tally), ctypes.c_void_p(origin), ctypes.c_uint64(10 + index))
    assert library.tally_all_ended(ctypes.byref(tally))
    library.tally_finish(ctypes.byref(tally))
    return Report(*tally.report)


def test_lost_duplicated_and_corrupt_messages_are_counted(library: ctypes.CDLL) -> None:
    numbers = ((0, False), (1, True), (1, False), (4, False))
    report = count(library, [Arrival(0, number, 1, 5, corrupt) for number, corrupt in numbers])
    assert (report.messages, report.corrupt, report.duplicated) == (4, 1, 1)
    assert report.lost == 2 + 5 + 11 + 12
    assert (report.samples, report.p50, report.longest) == (4, 5, 5)


def test_digest_depends_on_the_delivery_order(library: ctypes.CDLL) -> None:
    first, second = Arrival(0, 0, 1, 5, False), Arrival(1, 0, 1, 5, False)
    assert count(library, [first, second]).digest != count(library, [second, first]).digest


def test_warmup_is_excluded_and_a_flood_has_no_latency_samples(library: ctypes.CDLL) -> None:
    report = count(library, [Arrival(0, number, 20, 5, False) for number in range(6)], Mode.FLOOD, warmup=50)
    assert (report.messages, report.window_messages, report.window_time, report.samples) == (6, 3, 60, 0)


@given(st.lists(st.integers(0, 900), min_size=1, max_size=60))
@settings(deadline=None)
def test_percentiles_are_the_nearest_rank(library: ctypes.CDLL, latencies: list[int]) -> None:
    report = count(library, [Arrival(0, number, 1, each, False) for number, each in enumerate(latencies)])
    for value, percent in ((report.p50, 50), (report.p90, 90), (report.p99, 99), (report.longest, 100)):
        assert value == sorted(latencies)[-(-len(latencies) * percent // 100) - 1]
