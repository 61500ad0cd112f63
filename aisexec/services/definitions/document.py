"""Encodes service definitions as compressed JSON, and decodes them from untrusted bytes.

The decoder follows the type annotations of `Cluster`, so the input cannot choose which classes are built.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, lru_cache
from types import UnionType
from typing import Any, Final, NamedTuple, get_args, get_origin, get_type_hints

from aisexec.services.amf.model import NOTHING, Cluster
from aisexec.services.definitions.limits import DEFINITIONS_BYTES_MAX
from aisexec.services.definitions.messages import NO_FILE


class Document(NamedTuple):
    """Service definitions together with their encoding."""

    cluster: Cluster
    fingerprint: bytes
    data: bytes


EMPTY: Final = Document(NOTHING, NO_FILE, b"")


@lru_cache(maxsize=8)
def document_of(cluster: Cluster) -> Document:
    """Encode definitions. The cache lets the thread that reads amf.conf do this ahead of the event loop."""
    if not cluster.groups:
        return Document(cluster, NO_FILE, b"")
    import json  # imported late, because most nodes have no amf.conf

    text = json.dumps(_plain(cluster), separators=(",", ":"), sort_keys=True).encode()
    return Document(cluster, _fingerprint(text), zlib.compress(text))


def unpack_document(data: bytes, fingerprint: bytes) -> Document:
    """Decode definitions. Raise ValueError unless they are well-formed and have this fingerprint."""
    import json

    try:
        text = zlib.decompressobj().decompress(data, DEFINITIONS_BYTES_MAX + 1)
        if len(text) > DEFINITIONS_BYTES_MAX:
            raise ValueError(f"the definitions exceed DEFINITIONS_BYTES_MAX ({DEFINITIONS_BYTES_MAX} bytes)")
        if _fingerprint(text) != fingerprint:
            raise ValueError("the definitions are incomplete or damaged")
        cluster: Cluster = _typed(Cluster, json.loads(text))
    except (zlib.error, RecursionError, TypeError, OverflowError) as error:
        raise ValueError(f"the definitions are malformed: {error}") from None
    if not _is_consistent(cluster):
        raise ValueError("the definitions refer to entities that they do not contain")
    return Document(cluster, fingerprint, data)


def _fingerprint(text: bytes) -> bytes:
    from hashlib import blake2b

    return blake2b(text, digest_size=len(NO_FILE)).digest()


def _plain(value: Any) -> Any:
    """Convert a part of the model to JSON types. As in the digest, `added` fields at their defaults are
    left out, so that releases agree on the fingerprint.
    """
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple):
        return [_plain(one) for one in value]
    if is_dataclass(value):
        members = ((one, getattr(value, one.name)) for one in fields(value))
        return {one.name: _plain(item) for one, item in members if item != one.default or not one.metadata}
    return value


_hints: Final[Callable[[Any], dict[str, Any]]] = cache(get_type_hints)


def _typed(kind: Any, value: Any) -> Any:
    """Convert JSON to the annotated type. Numbers keep their type, because component keys hash the `repr`."""
    if kind in (str, bool) and type(value) is kind:
        return value
    if kind in (int, float) and type(value) in (int, kind) and float(value) == float(value):  # not NaN
        return value
    if isinstance(kind, UnionType):
        return None if value is None else _typed(get_args(kind)[0], value)
    if get_origin(kind) is tuple and isinstance(value, list):
        kinds = get_args(kind)
        return _typed_items(kinds[:1] * len(value) if kinds[-1] is ... else kinds, value)
    if isinstance(kind, type) and issubclass(kind, Enum) and type(value) in (int, str):
        return kind(value)
    if hasattr(kind, "_fields") and isinstance(value, list):
        return kind(*_typed_items(tuple(_hints(kind).values()), value))
    if is_dataclass(kind) and isinstance(value, dict) and value.keys() <= _hints(kind).keys():
        members = {name: _typed(_hints(kind)[name], item) for name, item in value.items()}
        return kind(**members)  # type: ignore[operator]
    raise TypeError(f"expected {kind.__name__}")


def _typed_items(kinds: tuple[Any, ...], values: list[Any]) -> tuple[Any, ...]:
    return tuple(_typed(kind, value) for kind, value in zip(kinds, values, strict=True))


def _is_consistent(cluster: Cluster) -> bool:
    """Return True if entities are numbered by position, and every reference leads to one."""
    groups, units, instances = cluster.groups, cluster.units, cluster.instances
    nodeids = {0, *(node.nodeid for node in cluster.nodes)}
    return (
        bool(groups)
        and 0 < cluster.digest < 2**64
        and all(0 <= nodeid < 2**32 for nodeid in nodeids)
        and all(unit.nodeid in nodeids for unit in units)
        and all([one.number for one in some] == list(range(len(some))) for some in (groups, units, instances))
        and all(0 <= other < len(groups) for group in groups for other in (*group.beside, *group.needs))
        and sorted((one, group.number) for group in groups for one in group.units)
        == [(one.number, one.group) for one in units]
        and sorted((one, group.number) for group in groups for one in group.instances)
        == [(one.number, one.group) for one in instances]
    )
