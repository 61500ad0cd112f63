"""Declarative binary layouts: declare a structure once, and derive its size, offsets and codec.

A structure is a ``NamedTuple`` whose fields are annotated with their wire types:

    class RingIdFields(NamedTuple):
        rep: U32
        seq: U64

    RING_ID = Layout(RingIdFields, align=1)

``align`` controls field placement: 1 packs the fields (Totem's frames), 8 aligns each to eight bytes (the
``mar_*`` types of corosync's messages), and 0 follows the platform's C rules.  ``Nested`` embeds another
structure.  Padding is written as zeros and ignored when read.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Annotated, Any, Generic, TypeVar, cast

from aisexec_ipc.structure import NamedTuple

U8 = Annotated[int, "B"]
I8 = Annotated[int, "b"]
U16 = Annotated[int, "H"]
I16 = Annotated[int, "h"]
U32 = Annotated[int, "I"]
I32 = Annotated[int, "i"]
U64 = Annotated[int, "Q"]
I64 = Annotated[int, "q"]

Buffer = bytes | bytearray | memoryview


class Chars(NamedTuple):
    """Annotates a fixed-length ``bytes`` field.  A shorter value is padded with NULs."""

    length: int


class Array(NamedTuple):
    """Annotates a fixed-length array of integers: ``Annotated[tuple[int, ...], Array("I", 4)]``.

    A shorter value is padded with zeros.
    """

    code: str
    length: int


class Nested(NamedTuple):
    """Annotates a field that is itself a structure."""

    layout: Layout[Any]


class Field(NamedTuple):
    """A field's name, wire type, and offset and size in bytes."""

    name: str
    offset: int
    size: int
    kind: object


class ShortBufferError(ValueError):
    """The buffer ends before the structure does."""


T = TypeVar("T")

_make: Any = tuple.__new__
"""Builds a structure from exactly its fields, bypassing the slower handling of keywords and defaults."""

_namespaces: dict[str, dict[str, Any]] = {}
"""The globals of the modules that declare structures.  A finalizer needs them after Python's imports end."""


def _wire_type(cls: Any, name: str) -> object:
    """Return a field's wire type.  The annotation is a string, which `typing.NamedTuple` wraps."""
    annotation = cls.__annotations__[name]
    kind = getattr(annotation, "__forward_arg__", annotation)
    if isinstance(kind, str):
        names = _namespaces[cls.__module__]
        kind = names[kind] if kind in names else eval(kind, names)
    if not hasattr(kind, "__metadata__"):
        raise TypeError(f"{cls.__name__}.{name} has no wire type")
    return kind.__metadata__[0]


def _natural_alignment(kind: object) -> int:
    if isinstance(kind, str):
        return struct.calcsize("<" + kind)
    if isinstance(kind, Array):
        return struct.calcsize("<" + kind.code)
    if isinstance(kind, Nested):
        return kind.layout.alignment
    return 1


def _kind_size(kind: object) -> int:
    if isinstance(kind, str):
        return struct.calcsize("<" + kind)
    if isinstance(kind, Chars):
        return kind.length
    if isinstance(kind, Array):
        return kind.length * struct.calcsize("<" + kind.code)
    if isinstance(kind, Nested):
        return kind.layout.size
    raise TypeError(f"no wire type in annotation {kind!r}")


def _kind_format(kind: object) -> str:
    if isinstance(kind, str):
        return kind
    if isinstance(kind, Chars):
        return f"{kind.length}s"
    if isinstance(kind, Array):
        return f"{kind.length}{kind.code}"
    assert isinstance(kind, Nested)
    return kind.layout.format


def _round_up(value: int, step: int) -> int:
    return -(-value // step) * step


class _OnFirstUse:
    """An attribute that computes its layout, because a short-lived program uses few of the layouts.

    The computed value hides this descriptor. A `__getattr__` would slow down every access to a layout.
    Threads need no lock: each one that misses an attribute computes all of them, with the same values.
    """

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, layout: Layout[Any] | None, owner: type) -> Any:
        if layout is None:
            return self
        layout._compute(*layout._parameters)
        return getattr(layout, self._name)


class Layout(Generic[T]):
    """The binary layout and codec of the ``NamedTuple`` class ``cls``.

    align: 1 packs the fields, 8 aligns each to eight bytes, and 0 uses natural C alignment.
    order: "<" for little-endian or ">" for big-endian; it also applies to nested structures.
    The attribute `size` is the structure's size in bytes, including trailing padding.
    """

    if not TYPE_CHECKING:
        alignment, format, fields, struct, size, _widths, _flat = (_OnFirstUse() for _ in range(7))

    def __init__(
        self, cls: Callable[..., T], align: int = 1, *, pad_to: int | None = None, order: str = "<"
    ) -> None:
        self.cls = cls
        self.name: str = cls.__name__
        self._parameters = (align, pad_to, order)
        if cls.__module__ not in _namespaces:
            _namespaces[cls.__module__] = vars(import_module(cls.__module__))

    def _compute(self, align: int, pad_to: int | None, order: str) -> None:
        cls = self.cls
        fields: list[Field] = []
        parts: list[str] = []
        widths: list[tuple[int, object]] = []
        offset = 0
        biggest = 1
        for name in cls._fields:  # type: ignore[attr-defined]
            kind = _wire_type(cls, name)
            step = align or _natural_alignment(kind)
            biggest = max(biggest, step)
            start = _round_up(offset, step)
            if start > offset:
                parts.append(f"{start - offset}x")
            size = _kind_size(kind)
            fields.append(Field(name, start, size, kind))
            parts.append(_kind_format(kind))
            widths.append((_leaf_count(kind), kind))
            offset = start + size
        end = _round_up(offset, pad_to or biggest)
        if end > offset:
            parts.append(f"{end - offset}x")
        self.alignment = biggest
        self.format = "".join(parts)
        self.fields: tuple[Field, ...] = tuple(fields)
        self.struct = struct.Struct(order + self.format)
        self.size = self.struct.size
        self._widths = widths
        self._flat = all(count == 1 and not isinstance(kind, Nested | Array) for count, kind in widths)

    # Structures are packed and unpacked for every message, so each direction is compiled to one expression.

    @cached_property
    def _build(self) -> Callable[[tuple[Any, ...]], T]:
        return _compile("leaves", *_builder(self, 0, {"make": _make}))

    @cached_property
    def _leaves(self) -> Callable[[Any], tuple[Any, ...]]:
        return _compile("value", f"({_flattener(self, 'value')})", {"fill": _fill})

    def offset_of(self, name: str) -> int:
        return next(f.offset for f in self.fields if f.name == name)

    def unpack(self, buffer: Buffer, offset: int = 0) -> T:
        """Decode the structure at `offset`.  Raises ShortBufferError if the buffer is too short."""
        try:
            leaves = self.struct.unpack_from(buffer, offset)
        except (struct.error, OverflowError):  # forged lengths can add up to an offset that overflows
            raise ShortBufferError(
                f"{self.name} needs {self.size} bytes at {offset}, buffer has {len(buffer)}"
            ) from None
        if self._flat:
            return _make(self.cls, leaves)  # type: ignore[no-any-return]
        return self._build(leaves)

    def pack(self, value: T) -> bytes:
        """Encode the structure.  Raises struct.error if a value does not fit its field."""
        if self._flat:
            return self.struct.pack(*value)  # type: ignore[misc]
        return self.struct.pack(*self._leaves(value))

    def pack_into(self, buffer: bytearray | memoryview, offset: int, value: T) -> None:
        """Write the structure at `offset` of a writable buffer."""
        self.struct.pack_into(buffer, offset, *self._leaves(cast("tuple[Any, ...]", value)))


def _compile(parameter: str, expression: str, names: dict[str, Any]) -> Callable[[Any], Any]:
    return cast("Callable[[Any], Any]", eval(f"lambda {parameter}: {expression}", names))


def _builder(layout: Layout[Any], first: int, names: dict[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return an expression that builds the structure from the tuple `leaves`, and the names that it uses."""
    parts = []
    for count, kind in layout._widths:
        if isinstance(kind, Nested):
            parts.append(_builder(kind.layout, first, names)[0])
        elif isinstance(kind, Array):
            parts.append(f"leaves[{first}:{first + count}]")
        else:
            parts.append(f"leaves[{first}]")
        first += count
    name = f"cls{len(names)}"
    names[name] = layout.cls
    return f"make({name}, ({', '.join(parts)},))", names


def _flattener(layout: Layout[Any], value: str) -> str:
    """Return the items of a tuple expression that lists all leaf fields of the structure `value`."""
    parts = []
    for index, (count, kind) in enumerate(layout._widths):
        item = f"{value}[{index}]"
        if isinstance(kind, Nested):
            parts.append(_flattener(kind.layout, item))
        elif isinstance(kind, Array):
            parts.append(f"*fill({item}, {count})")
        else:
            parts.append(f"{item},")
    return " ".join(part if part.endswith(",") else part + "," for part in parts)


def _fill(items: tuple[int, ...], count: int) -> tuple[int, ...]:
    return tuple(items) + (0,) * (count - len(items))


def _leaf_count(kind: object) -> int:
    if isinstance(kind, Nested):
        return sum(count for count, _ in kind.layout._widths)
    return kind.length if isinstance(kind, Array) else 1
