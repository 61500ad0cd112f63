"""A mapping from the identities of jobs that grows in short steps.

Python enlarges a dictionary at once, which stops the daemon for a tenth of a second at a million keys.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final, Generic, TypeVar
from zlib import crc32

_Value = TypeVar("_Value")

SHARDS: Final = 61
"""With a power of two, consecutive identities would fill all shards evenly, and enlarge them in one step."""


class IdentMap(Generic[_Value]):
    """The methods that a dictionary also has behave alike, except for `pop`."""

    __slots__ = ("_shards",)

    def __init__(self) -> None:
        self._shards: defaultdict[int, dict[bytes, _Value]] = defaultdict(dict)

    def __len__(self) -> int:
        return sum(map(len, self._shards.values()))

    def __setitem__(self, ident: bytes, value: _Value) -> None:
        self._shards[crc32(ident) % SHARDS][ident] = value

    def get(self, ident: bytes) -> _Value | None:
        return self._shards[crc32(ident) % SHARDS].get(ident)

    def get_many(self, idents: Iterable[bytes]) -> list[_Value | None]:
        shards = self._shards
        return [shards[crc32(ident) % SHARDS].get(ident) for ident in idents]

    def setdefault(self, ident: bytes, value: _Value) -> _Value:
        return self._shards[crc32(ident) % SHARDS].setdefault(ident, value)

    def take(self, ident: bytes) -> _Value | None:
        """Remove and return the value of an identity, if it has one."""
        return self._shards[crc32(ident) % SHARDS].pop(ident, None)

    def update(self, other: IdentMap[_Value]) -> None:
        for number, shard in other._shards.items():
            self._shards[number].update(shard)

    def pop(self) -> object:
        """Remove any entry, as `Slices.free` requires. There must be one."""
        while not (shard := next(iter(self._shards.values()))):
            del self._shards[next(iter(self._shards))]
        return shard.popitem()
