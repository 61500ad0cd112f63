"""The answers of one call that its client has not taken yet. The protocol pulls them as it can send."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from aisexec_tools.gateway import limits

REFERENCE_BYTES: Final = 256
"""The estimated memory of a queued answer without its shared tail."""


class Unsent:
    """A queue of bytes. It is true until all have been taken, and counts its memory in the budget."""

    def __init__(self, budget: limits.Budget) -> None:
        self._budget = budget
        self._held = 0
        self._encoded = bytearray()
        self._later: deque[tuple[Iterator[bytes], int]] = deque()
        """The first long answer and all behind it, each with the memory that it holds until its end."""
        self._last_tail = b""
        """The newest shared tail, as long as `_later` has answers."""

    def __bool__(self) -> bool:
        return bool(self._encoded or self._later)

    def _hold(self, size: int) -> None:
        self._held += size
        self._budget.used += size

    def _has_room(self, size: int) -> bool:
        return self._held <= limits.STREAM_BYTES_MAX and self._budget.allows(self._held, size)

    def add(self, data: bytes) -> bool:
        """Queue an encoded answer. Return False if there is no room for it."""
        if self._later:
            return self.add_long(iter((data,)), len(data))
        if not self._has_room(len(data)):
            return False
        self._encoded += data
        self._hold(len(data))
        return True

    def add_shared(self, head: bytes, tail: bytes) -> bool:
        """Like `add`, for an answer whose `tail` the next answers may have too. Its memory counts once."""
        if len(tail) <= REFERENCE_BYTES:
            return self.add(head + tail)
        held = REFERENCE_BYTES if tail is self._last_tail else len(head) + len(tail)
        if not self.add_long(iter((head, tail)), held):
            return False
        self._last_tail = tail
        return True

    def add_long(self, chunks: Iterator[bytes], held: int) -> bool:
        """Like `add`, for an answer that is encoded on demand from `held` bytes of memory."""
        if not self._has_room(held):
            return False
        self._later.append((chunks, held))
        self._hold(held)
        return True

    def take(self, size: int) -> bytes:
        """Remove up to `size` bytes. A long answer may give none; then let others run, and ask again."""
        while len(self._encoded) < size and self._later:
            chunk = next(self._later[0][0], None)
            if chunk is None:
                self._hold(-self._later.popleft()[1])
            elif not chunk:
                break
            else:
                self._encoded += chunk
                self._hold(len(chunk))
        if not self._later:
            self._last_tail = b""
        data = bytes(self._encoded[:size])
        del self._encoded[:size]
        self._hold(-len(data))
        return data

    def clear(self) -> None:
        """Drop everything."""
        self._encoded.clear()
        self._later.clear()
        self._last_tail = b""
        self._hold(-self._held)
