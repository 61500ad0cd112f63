"""How large the journal's parts are."""

from __future__ import annotations

from typing import Final

SEGMENT_BYTES_MIN: Final = 8 * 1024 * 1024
"""Of a segment, which is written in full before it is used ..."""

SEGMENT_ROOM: Final = 3
"""... and so many times what lives, if that is more: a third of it are copies from the segment before."""

COMMIT_BYTES_MAX: Final = 1024 * 1024
"""A commit ends with the change that fills it so far: the loop joins it and counts its checksum."""

COPY_BYTES_MAX: Final = 64 * 1024
"""Living data that a commit takes over from older segments."""

BACKLOG_BYTES_MAX: Final = 32 * 1024 * 1024
"""Changes that wait for a disk that hangs; beyond it they are forgotten, and all is written anew later."""

KEY_BYTES_MAX: Final = 65535
VALUE_BYTES_MAX: Final = 2**32 - 1
