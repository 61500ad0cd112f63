"""The JSON form of the messages. It is driven by tables, as protobuf's json_format is slow for each call."""

from __future__ import annotations

import binascii
import json
import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_tools.gateway.errors import OF_STORE, TOO_MANY_REQUESTS, CallError, invalid
from aisexec_tools.gateway.limits import JSON_REQUESTS_MAX
from aisexec_tools.gateway.messages import CLASSES, ENUMS, MESSAGES, Field, Fields

NESTING_MAX: Final = 2 * kv.DEPTH_MAX + 2
"""Each level of a transaction is two messages deep."""

_URL_SAFE: Final = str.maketrans("-_", "+/")
_SPACE: Final = re.compile(r"\s*")
_DECODER: Final = json.JSONDecoder()
dumps: Final = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


def _read_scalar(kind: str, value: Any) -> Any:
    given = type(value)
    if kind == "bytes" and given is str:
        text = value.replace("\n", "").replace("\r", "").rstrip("=")  # base64(1) wraps its lines
        if "-" in text or "_" in text:
            text = text.translate(_URL_SAFE)
        return binascii.a2b_base64(text + "=" * (-len(text) % 4), strict_mode=True)
    if kind in ENUMS and given is str and value in ENUMS[kind]:
        return ENUMS[kind].index(value)
    if (kind, given) in (("bool", bool), ("string", str)):
        return value
    is_whole = given in (int, str) or (given is float and value.is_integer())
    if is_whole and (kind.endswith("int64") or (kind in ENUMS and given is not str)):
        return int(value)
    raise ValueError(f"expected {' or '.join(ENUMS.get(kind, [kind]))}")


def _camel_case(name: str) -> str:
    return re.sub("_(.)", lambda match: match[1].upper(), name)


_BY_JSON_NAME: Final[dict[str, dict[str, Field]]] = {
    message: {name: field for field in fields for name in (field.name, _camel_case(field.name))}
    for message, fields in MESSAGES.items()
}


def _read(kind: str, value: Any, depth: int) -> Any:
    known = _BY_JSON_NAME.get(kind)
    if known is None:
        return _read_scalar(kind, value)
    if depth > NESTING_MAX:
        raise CallError(OF_STORE[kv.Error.TOO_MANY_OPERATIONS])
    if type(value) is not dict:
        raise ValueError(f"expected an object for {kind}")
    fields: Fields = {}
    for name, given in value.items():
        field = known.get(name)
        if field is None or given is None:
            continue
        if not field.is_repeated:
            fields[field.name] = _read(field.kind, given, depth + 1)
        elif type(given) is not list:
            raise ValueError(f"expected a list for {name}")
        elif len(given) > kv.ITEMS_MAX:
            raise CallError(OF_STORE[kv.Error.TOO_MANY_OPERATIONS])
        else:
            fields[field.name] = [_read(field.kind, one, depth + 1) for one in given]
    return fields


def requests(message: str, body: bytes) -> Iterator[Any]:
    """Yield the requests of a body, in which JSON objects follow each other. Raises CallError."""
    try:
        text, at = body.decode().strip() or "{}", 0
        for _ in range(JSON_REQUESTS_MAX):
            value, at = _DECODER.raw_decode(text, at)
            yield CLASSES[message](**_read(message, value, 0))
            if space := _SPACE.match(text, at):
                at = space.end()
            if at == len(text):
                return
        raise CallError(TOO_MANY_REQUESTS)
    except (ValueError, RecursionError) as error:
        raise invalid(f"malformed {message}: {str(error)[:200]}") from None


def _base64(value: bytes) -> str:
    return binascii.b2a_base64(value, newline=False).decode()


def to_json(message: str, fields: Fields) -> Fields:
    """Return an answer's JSON value. Like etcd, this leaves out all that is zero, except for messages."""
    writers = _WRITERS[message]
    return {name: writers[name](value) for name, value in fields.items() if value or type(value) is dict}


def _writer(field: Field) -> Callable[[Any], Any]:
    one: Callable[[Any], Any]
    if field.kind in MESSAGES:
        one = partial(to_json, field.kind)
    elif field.kind in ENUMS:
        one = ENUMS[field.kind].__getitem__
    else:
        one = _base64 if field.kind == "bytes" else bool if field.kind == "bool" else str
    return (lambda values: list(map(one, values))) if field.is_repeated else one


_WRITERS: Final[dict[str, dict[str, Callable[[Any], Any]]]] = {
    message: {field.name: _writer(field) for field in fields} for message, fields in MESSAGES.items()
}
