"""Splits an outgoing message into buffers and fragments."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from aisexec_ipc.layout import Buffer
from aisexec_ipc.limits import WRITE_PARTS_MAX
from libais._common.sa_types import as_bytes

# The request header takes one of the parts.
PARTS_MAX = WRITE_PARTS_MAX - 1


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
