"""The state of a cmap client, and adapters for the two maps that it can select."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from aisexec.icmap import ALL, TYPES, Change, Icmap, MapError, Track, TrackEvent, Value, ValueType
from aisexec.services.corosync.cmap.stats_map import StatsMap, StatsTrack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cmap import VALUE_MAX

Untrack = Callable[[], None]

KNOWN_BITS = int(ALL | TrackEvent.PREFIX)


class MapView(Protocol):
    """The operations that clients can perform on a map. A refused operation raises MapError."""

    def get(self, key: str) -> Value | None: ...
    def next_key(self, after: str | None, prefix: str) -> str | None: ...
    def listed(self, key: str) -> tuple[int, int]: ...
    def set(self, key: str, type: int, data: bytes) -> None: ...
    def delete(self, key: str) -> None: ...
    def adjust(self, key: str, step: int) -> None: ...
    def track(self, key: str | None, bits: int, callback: Callable[[Change], None]) -> Untrack: ...


class ConfigurationView:
    """Client access to the configuration map."""

    def __init__(self, map: Icmap) -> None:
        self._map = map
        self.get = map.get
        self.next_key = map.next_key

    def listed(self, key: str) -> tuple[int, int]:
        """Return the size and type that an iteration reports for a key."""
        value = self._map.get(key)
        assert value is not None
        return len(value.data), value.type

    def set(self, key: str, type: int, data: bytes) -> None:
        if self._map.is_read_only(key):
            raise MapError(CsError.ACCESS, f"{key} is read-only")
        self._map.client_set(key, client_value(type, data))

    def delete(self, key: str) -> None:
        self._map.client_delete(key)

    def adjust(self, key: str, step: int) -> None:
        self._map.client_adjust(key, step)

    def track(self, key: str | None, bits: int, callback: Callable[[Change], None]) -> Untrack:
        if bits & ~KNOWN_BITS:
            raise MapError(CsError.INVALID_PARAM, f"unknown bits in {bits:#x}")
        track: Track = self._map.track(
            key, callback, events=TrackEvent(bits & ALL), prefix=bool(bits & TrackEvent.PREFIX)
        )
        return lambda: self._map.untrack(track)


class StatisticsView:
    """Client access to the statistics map."""

    def __init__(self, map: StatsMap) -> None:
        self._map = map
        self.get = map.get
        self.next_key = map.next_key

    def listed(self, key: str) -> tuple[int, int]:
        """Return the size and type that an iteration reports. As in corosync, strings have size 0."""
        value = self._map.get(key)
        assert value is not None
        return (0 if value.type is ValueType.STRING else len(value.data)), value.type

    def set(self, key: str, type: int, data: bytes) -> None:
        self._map.set(key)

    def delete(self, key: str) -> None:
        self._map.refuse(key)

    def adjust(self, key: str, step: int) -> None:
        self._map.refuse(key)

    def track(self, key: str | None, bits: int, callback: Callable[[Change], None]) -> Untrack:
        track: StatsTrack = self._map.track(key, bits, callback)
        return lambda: self._map.untrack(track)


def client_value(type: int, data: bytes) -> Value:
    """Validate a value sent by a client, adding a string's final NUL if it is missing.

    Raise MapError with INVALID_PARAM if the value is invalid.
    """
    if (kind := TYPES.get(type)) is None:
        raise MapError(CsError.INVALID_PARAM, f"unknown value type {type}")
    if len(data) > VALUE_MAX:
        raise MapError(CsError.INVALID_PARAM, f"{len(data)} bytes, at most {VALUE_MAX}")
    if kind is ValueType.STRING and not data.endswith(b"\0"):
        data += b"\0"
    return tuple.__new__(Value, (kind, data))


@dataclass(slots=True)
class Iteration:
    """A cursor over keys. It resumes after the last key returned, so the map may change meanwhile."""

    prefix: str
    last: str | None = None


@dataclass(slots=True)
class CmapClient:
    """The cmap service's state for one client connection."""

    view: MapView
    iterations: dict[int, Iteration] = field(default_factory=dict)
    tracks: dict[int, tuple[int, Untrack]] = field(default_factory=dict)
    """By our handle, the library's handle for each track and the function that removes it."""

    def close(self) -> None:
        """Remove all of the client's tracks."""
        for _, untrack in self.tracks.values():
            untrack()
        self.tracks.clear()
