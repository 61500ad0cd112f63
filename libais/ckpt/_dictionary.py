"""The methods of a dictionary that `MutableMapping` would build from a request for each key, or worse."""

from __future__ import annotations

import contextlib
from abc import abstractmethod
from collections.abc import ItemsView, Iterable, Iterator, MutableMapping, ValuesView
from typing import Any, Final, TypeAlias, TypeVar, cast, overload

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import STORE_SECTIONS_MAX
from libais._common.buffers import as_bytes
from libais._common.finalizers import postponable_write
from libais._common.sa_types import decode, encode
from libais.ckpt._bulk import batches

K = TypeVar("K", bound="str | bytes")
T = TypeVar("T")

Value: TypeAlias = "bytes | str"
"""A value to assign.  Text is encoded as UTF-8, and is read back as bytes."""

_NO_DEFAULT: Final = object()


class Dictionary(MutableMapping[K, bytes]):
    """A mapping whose keys other programs may delete at any time."""

    @abstractmethod
    def snapshot(self, keys: Iterable[K] | None = None) -> list[tuple[str, bytes]]:
        """Return the given keys, by default all, with their values."""

    @abstractmethod
    def _any_key(self) -> str | None:
        """Return a key without listing them all, or None if the dictionary is empty."""

    @abstractmethod
    def _delete_together(self, names: list[bytes]) -> list[bool]:
        """Delete keys in one request.  Return for each whether it is gone."""

    @abstractmethod
    def _take(self, key: K) -> bytes:
        """Delete a key, and return the deleted value.  Raises KeyError."""

    def items(self) -> ItemsView[K, bytes]:
        """Return a view of the keys and values.  Iterating over it takes a `snapshot`."""
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        """Return a view of the values.  Iterating over it takes a `snapshot`."""
        return _Values(self)

    @overload
    def pop(self, key: K, /) -> bytes: ...

    @overload
    def pop(self, key: K, /, default: bytes) -> bytes: ...

    @overload
    def pop(self, key: K, /, default: T) -> bytes | T: ...

    def pop(self, key: K, default: object = _NO_DEFAULT) -> object:
        """Delete a key, and return the deleted value.  Of concurrent calls, the others find the key missing.

        For a missing key, return `default` or raise KeyError.
        """
        if key in self:  # a local read, so that polling for a key costs the other nodes nothing
            with contextlib.suppress(KeyError):
                return self._take(key)
        if default is _NO_DEFAULT:
            raise KeyError(key)
        return default

    def popitem(self) -> tuple[K, bytes]:
        """Delete a key, and return it with its value.  Raises KeyError if the dictionary is empty."""
        while (key := cast("K | None", self._any_key())) is not None:
            with contextlib.suppress(KeyError):
                return key, self._take(key)
        raise KeyError("popitem(): the dictionary is empty")

    @postponable_write
    def clear(self) -> None:
        """Delete the keys that exist at the beginning of the call.  This is not atomic."""
        entries = [(encode(key), b"") for key in iter(self)]
        for batch in batches(entries, STORE_SECTIONS_MAX):
            for name, is_gone in zip(batch, self._delete_together(list(batch)), strict=True):
                if not is_gone:
                    with contextlib.suppress(KeyError):
                        del self[cast("K", decode(name))]


class _Items(ItemsView[Any, bytes]):
    _mapping: Dictionary[Any]

    def __iter__(self) -> Iterator[tuple[Any, bytes]]:
        return iter(self._mapping.snapshot())


class _Values(ValuesView[bytes]):
    _mapping: Dictionary[Any]

    def __iter__(self) -> Iterator[bytes]:
        return (value for _, value in self._mapping.snapshot())

    def __contains__(self, value: object) -> bool:
        return any(one == value for one in self)


def encoded(value: Buffer | str) -> memoryview:
    """Return a value as the dictionary has it.  Raises TypeError."""
    if isinstance(value, str):
        value = value.encode("utf-8", "surrogateescape")
    try:
        return as_bytes(value, "the dictionary")
    except TypeError:
        raise TypeError(f"a dictionary's values must be bytes or str, not {type(value).__name__}") from None


def listed_keys(keys: Iterable[K] | None) -> list[K] | None:
    """Return the argument of `snapshot` as a list.  A single key would count as its characters."""
    if isinstance(keys, str | bytes):
        raise TypeError(f"snapshot expects a list of keys, not one key: pass [{keys!r}]")
    return None if keys is None else list(keys)
