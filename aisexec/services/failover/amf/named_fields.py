"""The encoding of reports and snapshot entries: a JSON object with the names of a NamedTuple's fields.

A field that has its default value is left out, and a receiver ignores the fields that it does not know. So a
new field is one line in messages.py, and needs a default. Enums travel by name, and an unknown name counts as
the field's default. All these names are therefore part of the wire format.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Callable, Mapping
from enum import Enum
from functools import cache, partial
from operator import attrgetter
from typing import Annotated, Any, TypeVar, get_args, get_origin, get_type_hints

from aisexec.services.failover.amf.names import cut_text
from aisexec_ipc.structure import NamedTuple

Record = TypeVar("Record", bound=tuple[Any, ...])

_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class _UnknownNameError(ValueError):
    """An enum has no member of the received name."""


def pack(record: tuple[Any, ...], text_max: int) -> bytes:
    """Return a record as one line of JSON, with each text cut to `text_max` bytes."""
    return _encode(_write_record(text_max, record)).encode()


def unpack(kind: type[Record], data: bytes, text_max: int) -> Record:
    """Return the record in `data`. Raise ValueError if a field is missing or has an impossible value."""
    try:
        record: Record = _read_record(kind, text_max, json.loads(data))
    except RecursionError:
        raise ValueError("the fields are nested too deeply") from None
    return record


class _Form(NamedTuple):
    """How a field's value is converted to a JSON value, and how one is checked and converted back."""

    write: Callable[[Any], Any]
    read: Callable[[Any], Any]


@cache
def _forms(kind: type, text_max: int) -> Mapping[str, _Form]:
    hints = get_type_hints(kind, include_extras=True)
    return {name: _form(hint, text_max) for name, hint in hints.items()}


def _form(hint: Any, text_max: int) -> _Form:
    """Return the form of a field with this annotation."""
    if get_origin(hint) is Annotated:  # an integer of aisexec_ipc.layout
        return _Form(int, partial(_read_number, struct.Struct("<" + get_args(hint)[1])))
    if get_origin(hint) is tuple:
        write, read = _form(get_args(hint)[0], text_max)
        return _Form(lambda items: [*map(write, items)], lambda items: (*map(read, _typed(list, items)),))
    if issubclass(hint, Enum):
        return _Form(attrgetter("name"), partial(_read_enum, hint))
    if issubclass(hint, tuple):
        return _Form(partial(_write_record, text_max), partial(_read_record, hint, text_max))
    if hint is str:
        return _Form(partial(cut_text, size=text_max), lambda text: cut_text(_typed(str, text), text_max))
    assert hint is bool, f"a named field cannot be a {hint}; give an integer a size, such as U32"
    return _Form(bool, partial(_typed, bool))


def _write_record(text_max: int, record: Any) -> dict[str, Any]:
    defaults = record._field_defaults
    fields = zip(_forms(record.__class__, text_max).items(), record, strict=True)
    return {name: form.write(value) for (name, form), value in fields if value != defaults.get(name)}


def _typed(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise ValueError(f"a field has the type {type(value).__name__} instead of {kind.__name__}")
    return value


def _read_number(size: struct.Struct, value: Any) -> Any:
    try:
        size.pack(_typed(int, value))
    except struct.error:
        raise ValueError("a number is out of range") from None
    return value


def _read_enum(kind: type[Enum], value: Any) -> Enum:
    if (member := kind.__members__.get(_typed(str, value))) is None:
        raise _UnknownNameError(f"a field has an unknown {kind.__name__}")
    return member


def _read_record(kind: Any, text_max: int, value: Any) -> Any:
    forms = _forms(kind, text_max)
    fields = dict(kind._field_defaults)
    for name, item in _typed(dict, value).items():
        try:
            if name in forms:
                fields[name] = forms[name].read(item)
        except _UnknownNameError:
            if name not in fields:
                raise
    if missing := forms.keys() - fields.keys():
        raise ValueError(f"a {kind.__name__} lacks the field {min(missing)}")
    return kind(**fields)
