"""Size limits of the journal."""

from __future__ import annotations

from typing import Final

SEGMENT_BYTES_MIN: Final = 8 * 1024 * 1024
"""Minimum size of a segment. A segment is written in full before it is used."""

SEGMENT_BYTES_MAX: Final = 32 * 1024 * 1024
"""Maximum size of a segment, unless one commit needs more. All commits wait while a segment is created."""

SEGMENT_ROOM: Final = 3
"""The newest segments have this many times the size of the live data, which is copied out of older ones."""

COMMIT_BYTES_MAX: Final = 1024 * 1024
"""A batch is full at this size. The limit bounds the time that the loop spends building a commit."""

CHANGE_BYTES_MAX: Final = 16 * 1024 * 1024
"""A longer change becomes a transaction. That costs a new segment, which a shorter change is not worth."""

PIECE_BYTES: Final = 4 * 1024 * 1024
"""The part of a long value, or of a run of deletions, in one commit of such a transaction."""

FORGOTTEN_PER_STEP: Final = 1000
"""The keys of a run of deletions that leave the index at a time."""

COPY_BYTES_MAX: Final = 64 * 1024
"""Bytes of live data that a small commit copies from older segments."""

COPIED_KEYS_MAX: Final = 2000
"""The keys that one commit copies into a new chain. It bounds the time of a commit of short values."""

BACKLOG_BYTES_MAX: Final = 32 * 1024 * 1024
"""A backlog that exceeds the live data by this much is dropped, because rewriting that data costs less."""

READ_BYTES: Final = 1024 * 1024
"""Recovery reads a segment in pieces of this size, unless one commit is longer."""

RECORDS_PER_SLICE: Final = 2000
"""Recovery handles this many records at a time, which takes a few milliseconds."""

DAMAGED_COPIES_MAX: Final = 3
"""The copies of damaged journals that a node keeps. A further one replaces the newest."""

KEY_BYTES_MAX: Final = 65535
VALUE_BYTES_MAX: Final = 2**32 - 1
