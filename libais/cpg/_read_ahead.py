"""Keeps the events that arrive while a handle sends a long message."""

from __future__ import annotations

from collections import deque

from aisexec_ipc.split_message import SplitMessage
from libais.limits import READ_AHEAD_BYTES_MAX


class ReadAhead:
    """The event messages that have left the ring, but that the program has not got yet.

    The daemon stops a sender that does not read its own copy, so the sending thread reads in its place.
    """

    def __init__(self) -> None:
        self.messages: deque[bytes] = deque()
        self._bytes = 0

    @property
    def is_full(self) -> bool:
        """True if no further message may be read ahead."""
        return bool(self.messages) and self._bytes >= READ_AHEAD_BYTES_MAX

    def add(self, message: bytes) -> bool:
        """Keep a message, unless an interrupted call has already done so.  Return True."""
        if not self.messages:
            self._bytes = 0
        if not self.messages or self.messages[-1] is not message:
            self.messages.append(message)
            self._bytes += _size(message)
        return True

    def remove(self, message: bytes) -> None:
        """Drop the oldest message, unless an interrupted call has already done so."""
        if self.messages and self.messages[0] is message:
            self.messages.popleft()
            self._bytes -= _size(message)


def _size(message: bytes) -> int:
    return len(message) + (len(message.payload) if isinstance(message, SplitMessage) else 0)
