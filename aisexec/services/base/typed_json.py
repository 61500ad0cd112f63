"""Converts named tuples and dataclasses to JSON types and back.

The decoder follows the type annotations, so untrusted input cannot choose which classes are built.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from types import UnionType
from typing import Any, Final, get_args, get_origin, get_type_hints


def plain(value: Any) -> Any:
    """Convert a value to JSON types. As in AMF's digest, `added` fields at their defaults are
    left out, so that releases agree on the fingerprint.
    """
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple):
        return [plain(one) for one in value]
    if is_dataclass(value):
        members = ((one, getattr(value, one.name)) for one in fields(value))
        return {one.name: plain(item) for one, item in members if item != one.default or not one.metadata}
    return value


_hints: Final[Callable[[Any], dict[str, Any]]] = cache(get_type_hints)


def typed(kind: Any, value: Any) -> Any:
    """Convert JSON to the annotated type. Numbers keep their type, because component keys hash the `repr`."""
    if kind in (str, bool) and type(value) is kind:
        return value
    if kind in (int, float) and type(value) in (int, kind) and float(value) == float(value):  # not NaN
        return value
    if isinstance(kind, UnionType):
        return None if value is None else typed(get_args(kind)[0], value)
    if get_origin(kind) is tuple and isinstance(value, list):
        kinds = get_args(kind)
        return _typed_items(kinds[:1] * len(value) if kinds[-1] is ... else kinds, value)
    if isinstance(kind, type) and issubclass(kind, Enum) and type(value) in (int, str):
        return kind(value)
    if hasattr(kind, "_fields") and isinstance(value, list):
        return kind(*_typed_items(tuple(_hints(kind).values()), value))
    if is_dataclass(kind) and isinstance(value, dict) and value.keys() <= _hints(kind).keys():
        members = {name: typed(_hints(kind)[name], item) for name, item in value.items()}
        return kind(**members)  # type: ignore[operator]
    raise TypeError(f"expected {kind.__name__}")


def _typed_items(kinds: tuple[Any, ...], values: list[Any]) -> tuple[Any, ...]:
    return tuple(typed(kind, value) for kind, value in zip(kinds, values, strict=True))
