"""Tests of the fuzzer itself: inputs follow their layouts, and planted faults are detected."""

from __future__ import annotations

import itertools
import random

import pytest

from aisexec.config import grammar
from aisexec.host.state import RingIdFile
from aisexec.net import crypto
from aisexec.net._replay_window import ReplayWindow
from aisexec.services.corosync.cpg.fragments import Fragments
from aisexec.totem import wire
from aisexec.totem.core import Core
from aisexec.totem.packing import PACKET_HEAD
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring
from aisexec_ipc.layouts.cpg import CALLS, MCAST_REQUEST, McastRequest
from libais.cpg._events import Decoder
from tests.conftest import variant
from tests.fuzz.frames import FIXED
from tests.fuzz.hostile import HOSTILE, bounds, corrupt, leaves
from tests.fuzz.records import STEPS_MAX, Step, join, steps
from tests.fuzz.run import _parse_output
from tests.fuzz.target import load, names
from tests.fuzz.targets import cpg_intake, cpg_multicasts, ipc_event_batch, turn_frames
from tests.twins import assembly, sort_queue

TRIES = 3000


@pytest.mark.parametrize("code", "BbHhIiQq")
def test_boundary_values_are_in_range_and_include_the_extremes(code: str) -> None:
    low, high = bounds(code)
    assert {low, high, 0, 1} <= set(HOSTILE[code])
    assert all(low <= value <= high for value in HOSTILE[code])


@pytest.mark.parametrize("layout", [*FIXED.values(), *(call.request for call in CALLS.values())])
def test_fields_are_in_bounds_and_do_not_overlap(layout: object) -> None:
    found = sorted(leaves(layout))  # type: ignore[arg-type]
    assert found[-1].offset + found[-1].size <= layout.size  # type: ignore[attr-defined]
    assert all(a.offset + a.size <= b.offset for a, b in itertools.pairwise(found))


def test_steps_round_trip() -> None:
    parts = [Step(n, 255 - n, bytes(n * 30)) for n in range(STEPS_MAX)]
    assert list(steps(join(parts))) == parts
    assert list(steps(join(parts)[:-1]))[:-1] == parts[:-1]
    assert list(steps(b"\1\2")) == []


def test_corruption_usually_changes_the_data_and_varies_its_length() -> None:
    rng = random.Random(1)
    data = bytes(wire.JOIN.size)
    changed = [corrupt(data, list(leaves(wire.JOIN)), rng) for _ in range(200)]
    assert sum(new != data for new in changed) > 150
    assert len({len(new) for new in changed}) > 5


def test_mutations_are_repeatable() -> None:
    for name in names():
        target = load(name)
        seed = target.seeds()[0]
        assert target.mutate(seed, random.Random(7)) == target.mutate(seed, random.Random(7)), name


def first_failure(name: str) -> BaseException | None:
    """Run TRIES mutated inputs, and return the first exception or None."""
    target = load(name)
    seeds = list(target.seeds())
    for number in range(TRIES):
        rng = random.Random(number)
        data = rng.choice(seeds)
        for _ in range(rng.randint(0, 5)):
            data = target.mutate(data, rng)
        try:
            target.fuzz(data)
        except Exception as error:
            return error
    return None


def no_limit(self: Core, frames: list[bytes]) -> None:
    """A faulty `deliver_packet` that assumes that every packet has a complete header."""
    for frame in frames:
        payload = frame[wire.MCAST_SIZE :]
        self.user._message(wire.mcast_nodeid(frame), payload[PACKET_HEAD.size + payload[6] :])


def trusting_state(self: RingIdFile) -> int:
    return int.from_bytes(self._read(), "little")


def trusting_intake(message: bytes) -> McastRequest | None:
    return MCAST_REQUEST.unpack(message) if len(message) >= MCAST_REQUEST.size else None


def twice(ring: Ring, batch: EventBatch, first: int, last: int) -> int:
    ring.write_batch(batch, first, last)
    return ring.write_batch(batch, first, last)


def forgetful_window(floor: int, now: float) -> ReplayWindow:
    return ReplayWindow(0, now)


PLANTED_FAULTS: dict[str, tuple[str, object, str, object]] = {
    "counts of a JOIN unchecked": ("totem_frames", wire, "PROCESSOR_COUNT_MAX", 1 << 32),
    "packets believed": ("totem_packets", Core, "deliver_packet", no_limit),
    "fragments believed": ("executive_messages", Fragments, "take", lambda *args: True),
    "frames taken twice": ("sealed_frames", crypto, "ReplayWindow", forgetful_window),
    "keys of any length": ("config_grammar", grammar, "KEY_PATH_MAX", 1 << 20),
    "any number on disk": ("state_files", RingIdFile, "load", trusting_state),
    "event heads unread": ("libais_events", Decoder, "_confchg", lambda self, message: message[1000]),
    "left senders kept": ("totem_assembly", assembly.Assembly, "forget", lambda self, nodeid: None),
    "no window": ("totem_receive_run", sort_queue.SortQueue, "in_range", lambda self, seq: True),
    "any request ordinary": ("cpg_intake", cpg_intake, "ordinary", trusting_intake),
    "any group heard": ("cpg_multicasts", cpg_multicasts, "exec_name", lambda group: group.value),
    "events written twice": ("ipc_event_batch", ipc_event_batch, "at_once", twice),
    "tokens overlooked": ("turn_frames", turn_frames, "is_token", lambda frame: False),
    "events unread": ("ipc_client", Decoder, "decode", lambda self, message: message[100_000]),
}


LONG = ("frames taken twice", "tokens overlooked")


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("what", [variant(what) if what in LONG else what for what in PLANTED_FAULTS])
def test_planted_fault_is_detected(what: str, monkeypatch: pytest.MonkeyPatch) -> None:
    name, owner, attribute, broken = PLANTED_FAULTS[what]
    monkeypatch.setattr(owner, attribute, broken)
    assert first_failure(name) is not None


LOG = """
INFO: seed corpus: files: 3 min: 1b max: 2b total: 6b rss: 40Mb
#4 INITED cov: 10 ft: 11 corp: 3/6b exec/s: 0 rss: 41Mb
 === Uncaught Python exception: ===
ValueError: a number: 5
Traceback (most recent call last):
==77== ERROR: libFuzzer: fuzz target exited
artifact_prefix='x'; Test unit written to /nowhere/crash-1
stat::number_of_executed_units: 17
stat::peak_rss_mb: 44
"""


def test_libfuzzer_output_is_parsed() -> None:
    outcome = _parse_output(LOG, 77, 2.0)
    assert (outcome.executions, outcome.coverage, outcome.features) == (17, 10, 11)
    assert (outcome.rss_first, outcome.rss_peak) == (40, 44)
    assert outcome.failure == "ValueError: a number: 5"
    assert str(outcome.crash) == "/nowhere/crash-1"
    assert _parse_output("stat::number_of_executed_units: 3", 0, 1.0).failure == ""
    assert "timeout" in _parse_output("==1== ERROR: libFuzzer: timeout after 5 seconds", 70, 1.0).failure
