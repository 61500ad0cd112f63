"""Limits how often something may happen, such as a log line that a peer can provoke.

The caller passes the time, so the protocol code and the simulator can use this module too.
"""

from __future__ import annotations

from collections.abc import Hashable

KEYS_MAX = 1024
"""The number of keys that are tracked separately. Further keys share one entry, which bounds memory."""

_OVERFLOW = object()


class RateLimit:
    """Allows one event for each key and interval, and counts the events that it suppresses."""

    def __init__(self, interval: float, keys_max: int = KEYS_MAX) -> None:
        """`interval` is the minimum number of seconds between two allowed events of one key."""
        self.interval = interval
        self.keys_max = keys_max
        self._entries: dict[tuple[str, Hashable], tuple[float, int]] = {}
        """The time of each key's last allowed event and the count suppressed since, oldest first."""

    def __len__(self) -> int:
        return len(self._entries)

    def allow(self, key: Hashable, now: float, kind: str = "") -> int | None:
        """Return None to suppress the event, or else the number suppressed since the last allowed one.

        Each `kind` has its own overflow entry, so a flood of one kind cannot hide another kind.
        """
        slot = kind, key
        if slot not in self._entries and self._is_full(kind, now):
            self._expire(now)
            if self._is_full(kind, now):
                slot = kind, _OVERFLOW
        since, suppressed = self._entries.get(slot, (None, 0))
        if since is not None and now - since < self.interval:
            self._entries[slot] = (since, suppressed + 1)
            return None
        # Insert the entry again, so that the dictionary stays ordered by time.
        self._entries.pop(slot, None)
        self._entries[slot] = (now, 0)
        return suppressed

    def _is_full(self, kind: str, now: float) -> bool:
        """True if a new key must use the overflow entry: there is no room, or it may just have used it."""
        shared = self._entries.get((kind, _OVERFLOW))
        return len(self._entries) >= self.keys_max or (shared is not None and now - shared[0] < self.interval)

    def _expire(self, now: float) -> None:
        for key, (since, _) in list(self._entries.items()):
            if now - since < self.interval:
                break
            del self._entries[key]


def with_suppressed(text: str, suppressed: int) -> str:
    """Append to a log line how many similar lines were suppressed before it."""
    return f"{text} ({suppressed} similar messages suppressed)" if suppressed else text
