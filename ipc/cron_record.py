"""The checkpoint in which nodes record the runs of cron jobs. The right `lock` opens no other."""

from __future__ import annotations

from typing import Final

# The name and the attributes must never change, or nodes of another version could not share the checkpoint.
NAME: Final = "aisexec-lck"
JOBS_MAX: Final = 16384
RECORD_BYTES_MAX: Final = 64
ID_BYTES_MAX: Final = 32
RETENTION: Final = 1200
"""The seconds for which the checkpoint outlasts its last user."""
