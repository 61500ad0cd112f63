"""Converts named tuples and dataclasses to JSON types and back.

The decoder follows the type annotations, so untrusted input cannot choose which classes are built.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, lru_cache
from math import isnan
from types import UnionType
from typing import Any, Final, NoReturn, get_args, get_origin, get_type_hints

Converter = Callable[[Any], Any]

CACHED_MAX: Final = 512
"""How many results are kept for each enumeration and each tuple of integers, such as a node's votes."""


def plain(value: Any) -> Any:
    """Convert a value to JSON types. A dataclass field that has metadata is left out while it has its
    default, so that an earlier release can read the result.
    """
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple):
        return [plain(item) for item in value]
    if is_dataclass(value):
        members = ((field, getattr(value, field.name)) for field in fields(value))
        kept = ((field, item) for field, item in members if item != field.default or not field.metadata)
        return {field.name: plain(item) for field, item in kept}
    return value


def typed(kind: Any, value: Any) -> Any:
    """Convert JSON to the annotated type. Numbers keep their type, because 1 and 1.0 hash differently."""
    return _converter(kind)(value)


@cache
def _converter(kind: Any) -> Converter:
    """Return the converter of a type. A large ring decodes too much to inspect the type for each value."""
    if kind in (str, bool):
        return lambda value: value if type(value) is kind else _refuse(kind)
    if kind in (int, float):
        types = int, kind
        return lambda value: value if type(value) in types and not isnan(value) else _refuse(kind)
    if isinstance(kind, UnionType):
        first = _converter(get_args(kind)[0])
        plain_types = get_args(kind)[1:]  # as in `X | None` and `X | str`
        return lambda value: value if type(value) in plain_types else first(value)
    if get_origin(kind) is tuple and get_args(kind)[-1] is ...:
        item = _converter(get_args(kind)[0])
        return lambda value: tuple(map(item, value)) if isinstance(value, list) else _refuse(kind)
    if get_origin(kind) is tuple:
        return _tuple_converter(tuple, get_args(kind))
    if isinstance(kind, type) and issubclass(kind, Enum):
        member = lru_cache(maxsize=CACHED_MAX)(kind)
        return lambda value: member(value) if type(value) in (int, str) else _refuse(kind)
    if hasattr(kind, "_fields"):
        return _tuple_converter(kind, get_type_hints(kind).values())
    if is_dataclass(kind):
        return _dataclass_converter(kind)
    return lambda value: _refuse(kind)


def _tuple_converter(kind: Any, item_kinds: Collection[Any]) -> Converter:
    items = [_converter(item_kind) for item_kind in item_kinds]

    def build(*values: Any) -> Any:
        return tuple.__new__(kind, [item(value) for item, value in zip(items, values, strict=True)])

    make = lru_cache(maxsize=CACHED_MAX, typed=True)(build) if set(item_kinds) == {int} else build
    return lambda value: make(*value) if isinstance(value, list) else _refuse(kind)


def _dataclass_converter(kind: Any) -> Converter:
    hints = get_type_hints(kind)

    def convert(value: Any) -> Any:
        if not (isinstance(value, dict) and value.keys() <= hints.keys()):
            _refuse(kind)
        return kind(**{name: typed(hints[name], item) for name, item in value.items()})

    return convert


def _refuse(kind: Any) -> NoReturn:
    raise TypeError(f"expected {kind.__name__}")
