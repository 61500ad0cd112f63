"""A long value that the journal reads in pieces, because copying it at once would stall the daemon."""

from __future__ import annotations

from typing import Protocol

from aisexec_ipc.layout import Buffer


class Version(Protocol):
    """Data that stays as it is, although its owner writes to the memory that it shares."""

    def __len__(self) -> int: ...

    def read(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes."""


class Joined:
    """A head followed by a body. It is valid until the body changes."""

    __slots__ = ("_body", "_head")

    def __init__(self, head: bytes, body: Buffer | Version) -> None:
        self._head = head
        self._body = body

    def __len__(self) -> int:
        return len(self._head) + len(self._body)

    def __bytes__(self) -> bytes:
        return self[:]

    def __getitem__(self, part: slice) -> bytes:
        start, stop, _ = part.indices(len(self))
        skipped = len(self._head)
        body, first, end = self._body, max(start - skipped, 0), max(stop - skipped, 0)
        if isinstance(body, bytes | bytearray | memoryview):
            return self._head[start:stop] + memoryview(body)[first:end]
        return self._head[start:stop] + body.read(first, end - first)


Content = Buffer | Joined
"""A value as its owner gives it to the journal."""
