"""Delays the token for this node's clients when they read more slowly than the cluster sends.

Executives run at real-time priority and clients do not, so on a busy machine a client may get too little CPU
time to read everything. Before it falls far enough behind to be disconnected
(ipc.limits.EVENT_QUEUE_BYTES_MAX), this node keeps the token briefly at each visit, longer for a larger
backlog. It does so only while the backlog grows, so a client that has stopped reading delays each message at
most once.

That is not enough for a client that is slow with each message, for example because it writes it to disk. If
the client that is farthest behind is still reading, every visit waits, until messages arrive no faster than
it reads them. Senders get TRY_AGAIN meanwhile.
"""

from __future__ import annotations

from typing import Final

BEHIND: Final = 8 * 1024 * 1024
"""The token is delayed once this many bytes of events are queued for clients, not counting their rings."""

FAR_BEHIND: Final = 40 * 1024 * 1024
"""The backlog in bytes at which the wait reaches PAUSE_MAX.

Beyond it the wait grows cubically, because a slow ring is better than disconnecting a client at 64 MB.
"""

TOO_FAR: Final = 56 * 1024 * 1024
"""The backlog in bytes at which the wait for a client that is still reading reaches its maximum."""

PAUSE_MAX: Final = 0.001
"""The wait in seconds per visit at FAR_BEHIND, short enough that throttled senders do not spend it retrying.

It is scaled up when a rotation carries more than usual; from totem.limits.WIDE_ROTATION on, all nodes send
less.
"""

LONGEST: Final = 0.008
"""The longest wait in seconds unless a client is known to be reading.

It is far below any token timeout, even if many nodes wait.
"""

READING_WINDOW: Final = 1.0
"""A client counts as reading, and is awaited longer, if it has read an event within this many seconds."""

TOKEN_SHARE: Final = 1 / 16
"""The share of the token timeout that all members together may wait for reading clients in one rotation."""


class Reader:
    """Tracks whether the client that is farthest behind is still reading."""

    def __init__(self) -> None:
        self._client = self._read = -1
        self._read_at = float("-inf")

    def reads(self, client: int, read: int, now: float) -> bool:
        """Return whether connection `client`, which has read `read` events so far, has read any recently."""
        if client != self._client:
            self._client, self._read = client, read
            self._read_at = float("-inf")
        elif read != self._read:
            self._read, self._read_at = read, now
        return now - self._read_at < READING_WINDOW


class SlowReaders:
    """Computes the wait for slow readers at each token visit."""

    def __init__(self) -> None:
        self._before = 0
        self.pauses = 0
        """The number of waits so far."""

    def pause(self, waiting: int, load: float = 1.0, longest: float = 0.0) -> float:
        """Return the seconds that this visit should wait.

        `waiting` is the bytes of events that do not fit in the clients' rings. `load` is the last rotation's
        messages divided by window_size. `longest` is the maximum wait for a client that is still reading.
        """
        grows = waiting > self._before
        self._before = waiting
        lag = min(1.0, max(0.0, (waiting - FAR_BEHIND) / (TOO_FAR - FAR_BEHIND)))
        reader_wait = longest * (load > 0) * lag
        if waiting <= BEHIND or not (grows or reader_wait):
            return 0.0
        self.pauses += 1
        share = (waiting - BEHIND) / (FAR_BEHIND - BEHIND)
        return max(reader_wait, min(LONGEST, PAUSE_MAX * max(1.0, load) * max(share, share**3)))
