"""Tests of the configuration map: valid values, change tracking and write access."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from random import Random

import pytest

from aisexec import icmap
from aisexec.icmap import Change, Icmap, MapError, Track, TrackEvent, Value, ValueType, text, u8, u32, u64
from aisexec.services.corosync.cmap.configuration_keys import apply_keys
from aisexec_ipc.errors import CsError


def refused(error: MapError | pytest.ExceptionInfo[MapError]) -> CsError:
    return error.value.error if isinstance(error, pytest.ExceptionInfo) else error.error


@pytest.fixture
def map() -> Icmap:
    return Icmap()


@pytest.mark.parametrize("key", ["ab", "", "k" * 256, "with blank", "dollar$", "ümlaut", "nul\0"])
def test_invalid_keys_are_rejected(map: Icmap, key: str) -> None:
    with pytest.raises(MapError) as error:
        map.set(key, u8(1))
    assert refused(error) is CsError.NAME_TOO_LONG
    assert len(map) == 0


@pytest.mark.parametrize(
    "value",
    [
        Value(ValueType.U8, b""),
        Value(ValueType.U32, b"12345"),
        Value(ValueType.DOUBLE, b"1234"),
        Value(ValueType.STRING, b"no end"),
        Value(ValueType.STRING, b"in\0side\0"),
        Value(ValueType.STRING, b""),
        Value(ValueType.BINARY, bytes(16385)),
    ],
)
def test_value_must_fit_its_type(map: Icmap, value: Value) -> None:
    with pytest.raises(MapError) as error:
        map.set("a.key", value)
    assert refused(error) is CsError.INVALID_PARAM


def test_accessors_check_value_type(map: Icmap) -> None:
    map.set("a.number", icmap.i32(-5))
    map.set("a.text", text("word\0cut off"))
    map.set("a.real", icmap.single(0.5))
    assert map.number("a.number") == -5
    assert map.number("a.text", 7) == map.number("no.key", 7) == map.number("a.real", 7) == 7
    assert map.text("a.text") == "word"
    assert map.text("a.number", "none") == "none"
    real = map.get("a.real")
    assert real is not None
    assert real.real == 0.5
    with pytest.raises(TypeError):
        _ = real.number


@pytest.mark.parametrize(
    ("value", "step", "number"),
    [(u8(255), 1, 0), (u8(0), -1, 255), (icmap.i32(2**31 - 1), 1, -(2**31)), (u64(5), -7, 2**64 - 2)],
)
def test_integers_wrap(map: Icmap, value: Value, step: int, number: int) -> None:
    map.set("a.number", value)
    map.adjust("a.number", step)
    assert map.number("a.number") == number


def test_adjust_rejects_non_integers(map: Icmap) -> None:
    map.set("a.text", text("1"))
    with pytest.raises(MapError) as error:
        map.adjust("a.text", 1)
    assert refused(error) is CsError.INVALID_PARAM
    with pytest.raises(MapError) as error:
        map.adjust("no.key", 1)
    assert refused(error) is CsError.NOT_EXIST


def test_keys_are_in_byte_order_and_found_by_prefix(map: Icmap) -> None:
    for key in ("a.b", "a-b", "a.B", "a.b.c", "a_b", "a/b", "a:b", "ab0"):
        map.set(key, u8(1))
    assert map.keys() == sorted(map.keys(), key=str.encode)
    assert map.keys("a.b") == ["a.b", "a.b.c"]
    assert map.keys("z") == []


def test_iteration_survives_concurrent_changes(map: Icmap) -> None:
    for key in ("k.1", "k.3", "k.5"):
        map.set(key, u8(1))
    first = map.next_key(None, "k.")
    assert first == "k.1"
    map.delete("k.1")
    map.delete("k.3")
    map.set("k.0", u8(1))
    map.set("k.2", u8(1))
    assert map.next_key(first, "k.") == "k.2"
    assert map.next_key("k.2", "k.") == "k.5"
    assert map.next_key("k.5", "k.") is None


def test_tracks_are_notified_most_specific_first(map: Icmap) -> None:
    notified: list[str] = []

    def track(name: str, key: str | None, *, prefix: bool) -> None:
        map.track(key, lambda change: notified.append(name), prefix=prefix)

    track("everything", None, prefix=True)
    track("short", "a", prefix=True)
    track("here, first", "a.key", prefix=True)
    track("here, second", "a.key", prefix=True)
    track("exact, old", "a.key", prefix=False)
    track("exact, young", "a.key", prefix=False)
    track("other", "a.ke", prefix=False)
    map.set("a.key", u8(1))
    assert notified == ["exact, young", "exact, old", "here, first", "here, second", "short", "everything"]


def test_track_receives_only_requested_events(map: Icmap) -> None:
    notified: list[Change] = []
    map.track("a.key", notified.append, events=TrackEvent.MODIFY | TrackEvent.DELETE)
    map.set("a.key", u8(1))
    map.set("a.key", u8(1))
    assert notified == []
    map.set("a.key", u32(1))
    map.delete("a.key")
    assert notified == [
        Change("a.key", TrackEvent.MODIFY, u8(1), u32(1)),
        Change("a.key", TrackEvent.DELETE, u32(1), None),
    ]


def test_track_removed_during_notification_is_not_called(map: Icmap) -> None:
    notified: list[str] = []
    far = map.track("a.", lambda change: notified.append("far"), prefix=True)
    map.track("a.key", lambda change: map.untrack(far))
    map.set("a.key", u8(1))
    assert notified == []
    with pytest.raises(KeyError):
        map.untrack(far)


def test_callback_may_change_key(map: Icmap) -> None:
    seen: list[int] = []

    def reset(change: Change) -> None:
        seen.append(map.number("a.key"))
        if map.number("a.key"):
            map.set("a.key", u8(0))

    map.track("a.key", reset)
    map.set("a.key", u8(9))
    assert seen == [9, 0]
    assert map.number("a.key") == 0


def test_read_only_applies_only_to_clients(map: Icmap) -> None:
    map.protect("system.", prefix=True)
    map.protect("totem.version")
    map.set("system.x", u8(1))
    map.set("totem.version", u32(2))
    calls: list[Callable[[], None]] = [
        lambda: map.client_set("system.x", u8(2)),
        lambda: map.client_adjust("system.x", 1),
        lambda: map.client_delete("totem.version"),
        lambda: map.client_set("system.new", u8(2)),
    ]
    for call in calls:
        with pytest.raises(MapError) as error:
            call()
        assert refused(error) is CsError.ACCESS
    map.client_set("totem.version_of_mine", u8(1))


def test_client_memory_is_limited(map: Icmap, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(icmap, "MAP_BYTES_MAX", 3 * (16384 + 300))
    big = Value(ValueType.BINARY, bytes(16384))
    for n in range(3):
        map.client_set(f"big.{n}", big)
    with pytest.raises(MapError) as error:
        map.client_set("big.3", big)
    assert refused(error) is CsError.NO_MEMORY
    map.set("runtime.key", big)  # the limit does not apply to the executive
    map.client_delete("big.0")
    map.client_delete("big.1")
    map.client_set("big.3", big)
    stored = 0
    with suppress(MapError):
        for stored in range(1000):
            map.client_set(f"empty.{stored}", Value(ValueType.BINARY, b""))
    assert stored < 10  # empty values also count towards the limit


def test_provided_values_are_computed_on_read(map: Icmap) -> None:
    notified: list[TrackEvent] = []
    map.track("count.", lambda change: notified.append(change.event), prefix=True)
    number = 1
    map.provide("count.rx", lambda: u64(number))
    assert map.number("count.rx") == 1
    number = 2
    assert map.number("count.rx") == 2
    assert map.keys("count.") == ["count.rx"]
    map.delete("count.rx")
    assert notified == [TrackEvent.ADD, TrackEvent.DELETE]


def test_untrack_keeps_order_of_remaining_tracks(map: Icmap) -> None:
    notified: list[int] = []

    def track(number: int, key: str | None, *, prefix: bool) -> Track:
        return map.track(key, lambda change: notified.append(number), prefix=prefix)

    exact = [track(number, "a.key", prefix=False) for number in range(4)]
    near = [track(10 + number, "a.", prefix=True) for number in range(4)]
    all_keys = [track(20 + number, None, prefix=True) for number in range(4)]
    unmatched = track(30, None, prefix=False)
    for tracks in (exact, near, all_keys):
        map.untrack(tracks[1])
    map.set("a.key", u8(1))
    assert notified == [3, 2, 0, 10, 12, 13, 23, 22, 20]
    for tracks in (exact, near, all_keys):
        for number in (0, 2, 3):
            map.untrack(tracks[number])
    map.untrack(unmatched)
    map.set("a.key", u8(2))
    assert len(notified) == 9


def test_many_tracks_are_notified_and_removed_in_linear_time(map: Icmap) -> None:
    tracks = [map.track(None, lambda change: None, prefix=True) for _ in range(8192)]
    started = time.process_time()
    map.set("a.key", u8(1))
    for track in tracks:
        map.untrack(track)
    assert time.process_time() - started < 0.3  # normally 10 ms; seconds if quadratic


@pytest.mark.tier("all")
def test_insert_cost_is_independent_of_map_size(map: Icmap) -> None:
    """Inserts, iterates and deletes with 120,000 keys from one client."""

    def time_of(keys: list[str]) -> float:
        started = time.process_time()
        for key in keys:
            map.client_set(key, u8(1))
        return time.process_time() - started

    order = Random(1)
    names = [f"app.{order.getrandbits(64):x}" for _ in range(130_000)]
    few = min(time_of(names[at : at + 1000]) for at in range(0, 5000, 1000))
    for name in names[5000:125_000]:
        map.client_set(name, u8(1))
    many = min(time_of(names[at : at + 1000]) for at in range(125_000, 130_000, 1000))
    assert many < 4.5 * few, (few, many)  # on a busy machine, cache misses alone have cost a factor of 3.1
    assert map.keys() == sorted(names)
    for name in names[:60_000]:
        map.client_delete(name)
    left, key = sorted(names[60_000:]), None
    for name in left[:5000]:
        key = map.next_key(key, "app.")
        assert key == name


def test_client_configuration_keys_are_limited(map: Icmap, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(icmap, "MAP_CLIENT_CONFIGURED_MAX", 2)
    map.client_set("totem.mine", u8(1))
    map.client_set("logging.mine", u8(1))
    with pytest.raises(MapError) as error:
        map.client_set("quorum.mine", u8(1))
    assert refused(error) is CsError.NO_MEMORY
    map.client_set("other.mine", u8(1))
    apply_keys(map, {})
    assert map.keys() == ["other.mine"]
    map.client_set("quorum.mine", u8(1))


def test_callback_may_delete_new_key(map: Icmap, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(icmap, "MAP_CLIENT_CONFIGURED_MAX", 1)
    map.track("totem.", lambda change: map.delete(change.key), events=TrackEvent.ADD, prefix=True)
    for number in range(3):
        map.client_set(f"totem.{number}", u8(1))
    assert len(map) == 0


@pytest.mark.parametrize("others", [0, icmap.SEARCHED_PREFIXES_MAX])
def test_only_tracked_keys_are_reported_but_all_changes_are_counted(map: Icmap, others: int) -> None:
    changes: list[Change] = []
    for prefix in ("a.", *(f"other{number}." for number in range(others))):
        map.track(prefix, changes.append, prefix=True)
    for key in ("a.key", "b.key"):
        map.set(key, u8(1))
        map.set(key, u8(2))
        map.delete(key)
    assert map.revision == 6
    assert changes == [
        Change("a.key", TrackEvent.ADD, None, u8(1)),
        Change("a.key", TrackEvent.MODIFY, u8(1), u8(2)),
        Change("a.key", TrackEvent.DELETE, u8(2), None),
    ]
