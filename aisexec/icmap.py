"""The configuration map: all cmap(8) keys with their values, and the tracks that watch them.

Each executive has one instance and may write every key. Client requests go through `client_set()`,
`client_delete()` and `client_adjust()`, which enforce the read-only rules. Names, types and error codes are
corosync's (docs/protocol/ipc.md 5.3, cmap_keys(7)).
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable
from typing import NamedTuple

from aisexec.limits import MAP_BYTES_MAX, MAP_CLIENT_CONFIGURED_MAX
from aisexec.sorted_keys import SortedKeys
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cmap import KEY_MAX, KEY_MIN, NUMBER_FORMATS, VALUE_MAX
from aisexec_ipc.layouts.cmap import TrackEvent as TrackEvent
from aisexec_ipc.layouts.cmap import ValueType as ValueType

KEY_CHARACTERS = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:")


CODES = {type: struct.Struct(code) for type, code in NUMBER_FORMATS.items()}
"""The struct for each value type of fixed size."""

ENTRY_SIZE = 256
"""The approximate memory in bytes that a key uses in addition to its name and value."""

SEARCHED_PREFIXES_MAX = 64
"""Up to this many tracked prefixes, a changed key is first compared with all, because most match none."""

CONFIGURED = (
    "logging.", "totem.", "nodelist.", "quorum.", "uidgid.config.", "nozzle.",
    "amf.", "lck.", "ckpt.", "evt.", "msg.", "kv.", "rights.",
)  # fmt: skip
"""The prefixes of the keys that a reload removes when they are no longer in the file."""

INTEGERS = frozenset(CODES) - {ValueType.FLOAT, ValueType.DOUBLE}


class Value(NamedTuple):
    """A stored value with its type. A string ends with a NUL."""

    type: ValueType
    data: bytes

    @property
    def number(self) -> int:
        """The value as an integer. Raises TypeError for other types."""
        if self.type not in INTEGERS:
            raise TypeError(f"{self.type.name} is not an integer")
        return int(CODES[self.type].unpack(self.data)[0])

    @property
    def real(self) -> float:
        """The value as a float. Raises TypeError unless it is a float or double."""
        if self.type not in (ValueType.FLOAT, ValueType.DOUBLE):
            raise TypeError(f"{self.type.name} is neither float nor double")
        return float(CODES[self.type].unpack(self.data)[0])

    @property
    def text(self) -> str:
        """The value as a string, without its NUL. Raises TypeError for other types."""
        if self.type is not ValueType.STRING:
            raise TypeError(f"{self.type.name} is not a string")
        return self.data[:-1].decode("utf-8", "replace")


def fixed(type: ValueType, number: float) -> Value:
    """Return a numeric value of the given type. Raise struct.error if the number does not fit."""
    return Value(type, CODES[type].pack(number))


def u8(number: int) -> Value:
    """Return an unsigned 8-bit value."""
    return fixed(ValueType.U8, number)


def u16(number: int) -> Value:
    """Return an unsigned 16-bit value."""
    return fixed(ValueType.U16, number)


def u32(number: int) -> Value:
    """Return an unsigned 32-bit value."""
    return fixed(ValueType.U32, number)


def u64(number: int) -> Value:
    """Return an unsigned 64-bit value."""
    return fixed(ValueType.U64, number)


def i32(number: int) -> Value:
    """Return a signed 32-bit value."""
    return fixed(ValueType.I32, number)


def single(number: float) -> Value:
    """Return a 32-bit floating-point value."""
    return fixed(ValueType.FLOAT, number)


def double(number: float) -> Value:
    """Return a 64-bit floating-point value."""
    return fixed(ValueType.DOUBLE, number)


def text(string: str) -> Value:
    """Return a string value, truncated at the first NUL as in C."""
    return Value(ValueType.STRING, string.encode("utf-8", "surrogateescape").split(b"\0")[0] + b"\0")


class MapError(Exception):
    """A map operation was refused. `error` is the code that cmap returns to the client."""

    def __init__(self, error: CsError, text: str) -> None:
        super().__init__(text)
        self.error = error


ALL = TrackEvent.ADD | TrackEvent.MODIFY | TrackEvent.DELETE


class Change(NamedTuple):
    """A change of one key. `old` is None for ADD, and `new` is None for DELETE."""

    key: str
    event: TrackEvent
    old: Value | None
    new: Value | None


class Track(NamedTuple):
    """A subscription to changes of a key or prefix, or of the whole map if `key` is None."""

    serial: int
    key: str | None
    events: TrackEvent
    prefix: bool
    callback: Callable[[Change], None]


class Icmap:
    """The map's keys in byte order, with their values, tracks and read-only rules."""

    def __init__(self) -> None:
        self._values: dict[str, bytes | Callable[[], Value]] = {}
        """Each value's type and data as one bytes object, which unlike a tuple costs the GC nothing."""
        self._keys = SortedKeys()
        self._size = 0
        self.revision = 0
        """The number of changes so far. What a reader has derived from the map is valid while this stays."""
        self._read_only: set[str] = set()
        self._read_only_prefixes: tuple[str, ...] = ()
        self._configured_by_clients: set[str] = set()
        """The keys under a CONFIGURED prefix that clients have created."""
        self._serial = 0
        self._live: dict[int, Track] = {}
        """All tracks by serial number, oldest first. The following indexes have the same order."""
        self._exact: dict[str, dict[int, Track]] = {}
        self._prefixes: dict[str, dict[int, Track]] = {}
        self._everything: dict[int, Track] = {}

    # ------------------------------------------------------------- reading

    def __contains__(self, key: str) -> bool:
        return key in self._values

    def __len__(self) -> int:
        return len(self._keys)

    def get(self, key: str) -> Value | None:
        """Return the key's value, or None if it does not exist."""
        value = self._values.get(key)
        return None if value is None else _read(value)

    def number(self, key: str, default: int = 0) -> int:
        """Return the key's integer value, or `default` if it is missing or has another type."""
        value = self.get(key)
        return value.number if value is not None and value.type in INTEGERS else default

    def text(self, key: str, default: str = "") -> str:
        """Return the key's string value, or `default` if it is missing or has another type."""
        value = self.get(key)
        return value.text if value is not None and value.type is ValueType.STRING else default

    def keys(self, prefix: str = "") -> list[str]:
        """Return all keys that start with `prefix`, in byte order."""
        return self._keys.between(prefix, prefix + "\x7f")

    def next_key(self, after: str | None, prefix: str = "") -> str | None:
        """Return the first key with `prefix` that follows `after`, or None at the end.

        `after` need not exist any more, so an iteration survives concurrent changes.
        """
        if after is None and prefix in self._values:
            return prefix
        key = self._keys.following(prefix if after is None else after)
        return key if key is not None and key.startswith(prefix) else None

    # ------------------------------------------------------------- writing

    def set(self, key: str, value: Value) -> None:
        """Create or change a key. Setting the same value again does not count as a change.

        Raise MapError: INVALID_PARAM for a value that does not fit its type, NAME_TOO_LONG for a new key with
        an invalid length or invalid characters.
        """
        check_value(value)
        old, new = self._values.get(key), TYPE_BYTES[value.type] + value.data
        if old is None:
            self._add_key(key)
        elif old == new:
            return
        self._values[key] = new
        before = None if old is None else _read(old)
        self._size += len(value.data) - len(before.data if before is not None else b"")
        self._notify(key, before, value)

    def provide(self, key: str, read: Callable[[], Value]) -> None:
        """Create a key whose value is computed by `read` whenever it is read.

        The value's size must not vary. Tracks see only its creation and deletion. Raise MapError like
        `set()`.
        """
        known = key in self._values
        if not known:
            self._add_key(key)
        self._values[key] = read
        if not known:
            value = read()
            self._size += len(value.data)
            self._notify(key, None, value)

    def delete(self, key: str) -> None:
        """Remove a key, or raise MapError NOT_EXIST."""
        old = self.get(key)
        if old is None:
            raise MapError(CsError.NOT_EXIST, f"no key {key}")
        del self._values[key]
        self._keys.remove(key)
        self._size -= len(old.data) + len(key) + ENTRY_SIZE
        self._configured_by_clients.discard(key)
        self._notify(key, old, None)

    def _add_key(self, key: str) -> None:
        check_key(key)
        self._keys.add(key)
        self._size += len(key) + ENTRY_SIZE

    def adjust(self, key: str, step: int) -> None:
        """Add `step` to an integer, wrapping around. Raise MapError NOT_EXIST, or INVALID_PARAM for other
        types.
        """
        old = self.get(key)
        if old is None:
            raise MapError(CsError.NOT_EXIST, f"no key {key}")
        if old.type not in INTEGERS:
            raise MapError(CsError.INVALID_PARAM, f"{key} is not an integer")
        size = len(old.data)
        number = (int.from_bytes(old.data, "little") + step) % (1 << 8 * size)
        self.set(key, Value(old.type, number.to_bytes(size, "little")))

    # ------------------------------------------------------------- client access

    def protect(self, key: str, *, prefix: bool = False) -> None:
        """Make a key, or with `prefix` all keys that start with it, read-only for clients."""
        if prefix:
            self._read_only_prefixes += (key,)
        else:
            self._read_only.add(key)

    def is_read_only(self, key: str) -> bool:
        """Return whether the key, which need not exist, is read-only for clients."""
        return key in self._read_only or key.startswith(self._read_only_prefixes)

    def client_set(self, key: str, value: Value) -> None:
        """Like `set()`, but also raise ACCESS for a read-only key and NO_MEMORY if a limit is reached.

        NO_MEMORY is what corosync returns when it cannot allocate a key.
        """
        self._check_access(key)
        if self._size + len(value.data) > MAP_BYTES_MAX:
            raise MapError(CsError.NO_MEMORY, f"the map holds {self._size} bytes, limit {MAP_BYTES_MAX}")
        if key in self._values or not key.startswith(CONFIGURED):
            self.set(key, value)
            return
        if len(self._configured_by_clients) >= MAP_CLIENT_CONFIGURED_MAX:
            limit = MAP_CLIENT_CONFIGURED_MAX
            raise MapError(CsError.NO_MEMORY, f"clients may add at most {limit} configuration keys")
        check_key(key)
        check_value(value)
        # Do this first, because a track's callback may delete the key at once.
        self._configured_by_clients.add(key)
        self.set(key, value)

    def client_delete(self, key: str) -> None:
        """Like `delete()`, but also raise ACCESS for a read-only key."""
        self._check_access(key)
        self.delete(key)

    def client_adjust(self, key: str, step: int) -> None:
        """Like `adjust()`, but also raise ACCESS for a read-only key."""
        self._check_access(key)
        self.adjust(key, step)

    def _check_access(self, key: str) -> None:
        if self.is_read_only(key):
            raise MapError(CsError.ACCESS, f"{key} is read-only")

    # ------------------------------------------------------------- tracks

    def track(
        self,
        key: str | None,
        callback: Callable[[Change], None],
        *,
        events: TrackEvent = ALL,
        prefix: bool = False,
    ) -> Track:
        """Call `callback` synchronously on each change of `key`, or with `prefix` of any key under it."""
        self._serial += 1
        track = Track(self._serial, key, events, prefix, callback)
        self._live[track.serial] = track
        if key is None:
            if prefix:  # corosync never calls a track that has neither key nor prefix
                self._everything[track.serial] = track
        else:
            (self._prefixes if prefix else self._exact).setdefault(key, {})[track.serial] = track
        return track

    def untrack(self, track: Track) -> None:
        """Remove a track. Raise KeyError if it was already removed."""
        del self._live[track.serial]
        if track.key is None:
            self._everything.pop(track.serial, None)
            return
        groups = self._prefixes if track.prefix else self._exact
        group = groups[track.key]
        del group[track.serial]
        if not group:
            del groups[track.key]

    def _notify(self, key: str, old: Value | None, new: Value | None) -> None:
        """Call the matching tracks in corosync's order: the exact key, then longer prefixes before shorter.

        Tracks on the same prefix are called oldest first; those on a key or on the whole map, newest first.
        """
        self.revision += 1
        may_match = len(self._prefixes) > SEARCHED_PREFIXES_MAX or key.startswith(tuple(self._prefixes))
        if not (may_match or key in self._exact or self._everything):
            return
        kind = TrackEvent.ADD if old is None else TrackEvent.DELETE if new is None else TrackEvent.MODIFY
        change = Change(key, kind, old, new)
        tracks = list(reversed(self._exact.get(key, NO_TRACKS).values()))
        prefixes: Iterable[str] = (key[:length] for length in range(len(key), 0, -1))
        if len(self._prefixes) < len(key):
            prefixes = sorted(filter(key.startswith, self._prefixes), key=len, reverse=True)
        for prefix in prefixes:
            tracks += self._prefixes.get(prefix, NO_TRACKS).values()
        tracks += reversed(self._everything.values())
        event, live = change.event.value, self._live
        for track in tracks:
            if track.events.value & event and track.serial in live:
                track.callback(change)


NO_TRACKS: dict[int, Track] = {}

TYPE_BYTES = {type: bytes([type]) for type in ValueType}
TYPES = {type.value: type for type in ValueType}


def _read(stored: bytes | Callable[[], Value]) -> Value:
    return tuple.__new__(Value, (TYPES[stored[0]], stored[1:])) if isinstance(stored, bytes) else stored()


def is_key(key: str) -> bool:
    """Return whether `key` is a valid key name."""
    return KEY_MIN <= len(key) <= KEY_MAX and KEY_CHARACTERS.issuperset(key)


def check_key(key: str) -> None:
    """Raise MapError NAME_TOO_LONG for an invalid name. corosync uses that code for bad characters too."""
    if not is_key(key):
        raise MapError(
            CsError.NAME_TOO_LONG,
            f"{key!r} is not a valid key: use {KEY_MIN} to {KEY_MAX} letters, digits and . _ - / :",
        )


def check_value(value: Value) -> None:
    """Raise MapError INVALID_PARAM if the value's data does not fit its type."""
    code = CODES.get(value.type)
    if code is not None:
        fits = len(value.data) == code.size
    elif value.type is ValueType.STRING:
        fits = 1 <= len(value.data) <= VALUE_MAX + 1 and value.data.find(b"\0") == len(value.data) - 1
    else:
        fits = len(value.data) <= VALUE_MAX
    if not fits:
        raise MapError(CsError.INVALID_PARAM, f"{len(value.data)} bytes are not a valid {value.type.name}")
