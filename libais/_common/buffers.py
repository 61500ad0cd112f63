"""Converts outgoing data to flat buffers, and splits a message into fragments.

Data can be any buffer, such as `bytes` or a numpy array, but not a single number. For an array of
`datetime64` or `timedelta64`, pass its `tobytes()`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from aisexec_ipc.layout import Buffer
from aisexec_ipc.limits import WRITE_PARTS_MAX

# The request header takes one of the parts.
PARTS_MAX = WRITE_PARTS_MAX - 1


def as_bytes(data: Buffer, what: str) -> memoryview:
    """Return the bytes of any buffer, in row-major order, for the call `what`.  Raises TypeError.

    Every call must measure and send this result, because `len` of an array counts its items or its rows.
    A buffer that is not contiguous is copied.  A scalar of numpy or ctypes is refused, as any number is.
    """
    try:
        view = memoryview(data)
    except TypeError:
        raise TypeError(f"{what}: values must be bytes, not {type(data).__name__}") from None
    if "O" in view.format and "O" in "".join(view.format.split(":")[::2]):  # colons enclose field names
        raise TypeError(f"{what}: values must be bytes, not an array of Python objects")
    if not (view.ndim and getattr(data, "ndim", 1)) and not _is_record(view):
        raise TypeError(f"{what}: values must be bytes, not {type(data).__name__}")
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def _is_record(view: memoryview) -> bool:
    """Return True if a single item is a structure or a union.  ctypes gives some of these the format "B".

    Any other single item is a number or the like.  numpy's times have one dimension only as a buffer.
    """
    return view.format.startswith("T{") or (view.format == "B" and view.itemsize > 1)


def flatten(message: Buffer | Sequence[Buffer]) -> list[Buffer]:
    """Return the message as a short list of flat buffers.  Raises TypeError unless it is bytes-like."""
    if isinstance(message, bytes):
        return [message]
    if not isinstance(message, list | tuple):
        return [_flat(message)]
    if len(message) > PARTS_MAX:
        return [b"".join(map(_flat, message))]
    return [_flat(part) for part in message]


def _flat(part: object) -> Buffer:
    if isinstance(part, bytes):
        return part
    return as_bytes(part, "multicast")  # type: ignore[arg-type]


def total_size(parts: Sequence[Buffer]) -> int:
    """Return the total size in bytes of the buffers that `flatten` returned."""
    return sum(map(len, parts))


def fragments(parts: Sequence[Buffer], limit: int) -> Iterator[list[Buffer]]:
    """Split the buffers into fragments of `limit` bytes without copying.  The last one may be shorter."""
    group: list[Buffer] = []
    room = limit
    for part in parts:
        view = memoryview(part)
        while len(view) > room:
            group.append(view[:room])
            yield group
            view, group, room = view[room:], [], limit
        if view:
            group.append(view)
            room -= len(view)
    if group:
        yield group
