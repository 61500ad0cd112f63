"""The limits and times of the history. Times are in seconds."""

from __future__ import annotations

from typing import Final

HISTORY_MAX: Final = 2000
"""The number of entries that the history keeps. The oldest is dropped."""

HISTORY_SERIES_MAX: Final = 200
"""The same for the entries of one kind about one unit, so that a crash loop cannot displace the others."""

HISTORY_TEXT_MAX: Final = 300
"""The most characters in each text of an entry, such as a command's last output."""

RUNNING_ACTIONS_MAX: Final = 64
"""The most running actions that a node reports. Those that have run longest come first."""

SEND_INTERVAL: Final = 0.1
"""The pause before each message. It bounds the traffic of a crash loop."""

MESSAGE_ENTRY_BYTES: Final = 8192
"""A message takes no further entry once its entries have this size."""

BACKLOG_DELAY: Final = 1.0
"""How long a new ring is left to failovers before the members send their older entries."""

STORE_DELAY: Final = 1.0
"""The least time by which a write is deferred, so that it does not delay the writes that a failover needs."""

STORE_BYTES_PER_SECOND: Final = 64 * 1024
"""The average rate of writes that the history does not exceed. A large file is written less often."""
