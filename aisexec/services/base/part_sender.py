"""Multicasts bulk data as a series of bounded messages, with one in flight at a time.

Each part is built only after the previous one has been delivered. Other messages can therefore interleave,
and data that has become obsolete in the meantime is skipped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm


class PartSender:
    """Sends one service's bulk transfers part by part."""

    def __init__(self, context: Context, pause_max: float = 0.0) -> None:
        """After each part, pause for as long as it took to deliver, but at most `pause_max` seconds."""
        self._context = context
        self._pause_max = pause_max
        self._pause: Alarm | None = None
        self._unsent: deque[Iterator[Sequence[bytes]]] = deque()
        self._part: Sequence[bytes] | None = None
        """The next part, if it is built and waiting for room in the send queue."""
        self._in_flight = False
        """True while a part is in flight, and during the pause after it."""
        self._sent_at = 0.0
        self.bytes_sent = 0

    @property
    def unfinished(self) -> int:
        """The number of transfers that are in progress or queued."""
        return len(self._unsent)

    @property
    def waits_for_room(self) -> bool:
        """True if a part is waiting for room in the send queue."""
        return self._part is not None

    def enqueue(self, parts: Iterator[Sequence[bytes]]) -> None:
        """Queue a transfer behind the current ones. Each item of `parts` is one message."""
        self._unsent.append(parts)
        self.send_next()

    def stop(self) -> None:
        """Drop all transfers after a ring change. Members will ask again for what they are missing."""
        self._unsent.clear()
        self._part, self._in_flight = None, False
        if self._pause is not None:
            self._pause.cancel()
            self._pause = None

    def on_delivered(self) -> None:
        """Handle the delivery of our part: send the next one, after a pause if one is configured."""
        if not self._in_flight or self._pause is not None:
            return
        if self._pause_max:
            took = self._context.now - self._sent_at
            self._pause = self._context.call_later(min(took, self._pause_max), self._on_pause_over)
        else:
            self._on_pause_over()

    def _on_pause_over(self) -> None:
        self._pause, self._in_flight = None, False
        self.send_next()

    def send_next(self) -> None:
        """Send the next part if none is in flight and the send queue has room."""
        if self._in_flight:
            return
        while self._part is None and self._unsent:
            self._part = next(self._unsent[0], None)
            if self._part is None:
                self._unsent.popleft()
        if self._part is None:
            return
        if not self._context.multicast(self._part):
            self._context.want_token()
            return
        self.bytes_sent += sum(map(len, self._part))
        self._part, self._in_flight = None, True
        self._sent_at = self._context.now
