"""A long value that the journal reads in pieces, because copying it at once would stall the daemon."""

from __future__ import annotations

from aisexec_ipc.layout import Buffer


class Joined:
    """A head followed by a body. It is valid until the body changes."""

    __slots__ = ("_body", "_head")

    def __init__(self, head: bytes, body: Buffer) -> None:
        self._head = head
        self._body = body

    def __len__(self) -> int:
        return len(self._head) + len(self._body)

    def __bytes__(self) -> bytes:
        return self._head + self._body

    def __getitem__(self, part: slice) -> bytes:
        start, stop, _ = part.indices(len(self))
        skipped = len(self._head)
        body = memoryview(self._body)[max(start - skipped, 0) : max(stop - skipped, 0)]
        return self._head[start:stop] + body


Content = Buffer | Joined
"""A value as its owner gives it to the journal."""
