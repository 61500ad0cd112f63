"""Encodes service definitions as compressed JSON, and decodes them from untrusted bytes."""

from __future__ import annotations

import zlib
from functools import cache, lru_cache
from types import UnionType
from typing import Any, Final, get_args, get_type_hints

from aisexec.config.types.canonical import FORMS, as_json
from aisexec.config.types.cluster import NOTHING, Cluster
from aisexec.services.base.typed_json import typed
from aisexec.services.configuration.definitions.limits import DEFINITIONS_BYTES_MAX
from aisexec.services.configuration.definitions.messages import NO_FILE
from aisexec_ipc.structure import NamedTuple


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

    text = json.dumps(as_json(cluster), separators=(",", ":"), sort_keys=True).encode()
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
        cluster: Cluster = _from_json(Cluster, json.loads(text))
    except (zlib.error, RecursionError, TypeError, OverflowError) as error:
        raise ValueError(f"the definitions are malformed: {error}") from None
    if not _is_consistent(cluster):
        raise ValueError("the definitions refer to entities that they do not contain")
    return Document(cluster, fingerprint, data)


_field_types: Final = cache(get_type_hints)


def _from_json(kind: Any, value: Any) -> Any:
    """Reverse `as_json`. The annotations choose the classes, so untrusted input cannot."""
    arguments = get_args(kind)
    if isinstance(kind, UnionType) and value is not None:
        return _from_json(arguments[0], value)
    if arguments[-1:] == (...,) and isinstance(value, list):
        return tuple(_from_json(arguments[0], one) for one in value)
    if (form := FORMS.get(kind)) is None:
        return typed(kind, value)
    attributes, types = form.attributes, _field_types(kind)
    if issubclass(kind, tuple):
        is_complete = isinstance(value, list) and len(value) == len(attributes)
        value = dict(zip(attributes, value, strict=True)) if is_complete else None
    if not (isinstance(value, dict) and value.keys() <= attributes.keys()):
        raise TypeError(f"expected {form.name}")
    members = {name: _from_json(types[attributes[name]], item) for name, item in value.items()}
    return kind(**{attributes[name]: item for name, item in {**form.optional, **members}.items()})


def _fingerprint(text: bytes) -> bytes:
    from hashlib import blake2b

    return blake2b(text, digest_size=len(NO_FILE)).digest()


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
        and all(0 <= to < len(groups) for one in groups for to in (*one.beside, *one.needs, *one.avoided))
        and all(set(one.restarts_with) <= set(one.needs) for one in groups)
        and sorted((one, group.number) for group in groups for one in group.units)
        == [(one.number, one.group) for one in units]
        and sorted((one, group.number) for group in groups for one in group.instances)
        == [(one.number, one.group) for one in instances]
    )
