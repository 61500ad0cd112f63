"""The constants and result fields of the C benchmark client. They must match client/wire.h."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

HEAD_SIZE = 32
"""Bytes of the header, and therefore of the smallest message."""
SIZE_MAX = 1_000_000
"""Bytes of the largest message."""


class Mode(IntEnum):
    """How a member paces its messages."""

    FLOOD = 0
    """As fast as flow control allows."""
    PING = 1
    """Each message is sent one interval after the previous one was delivered."""
    RATE = 2
    """One message is sent per interval."""


class Senders(IntEnum):
    """Which members send: the one that started the run, or all."""

    ONE = 0
    ALL = 1


class Report(NamedTuple):
    """One member's results for a run, with times in nanoseconds. See REPORT_FIELDS in client/wire.h."""

    messages: int = 0
    window_messages: int = 0
    window_time: int = 0
    elapsed: int = 0
    lost: int = 0
    duplicated: int = 0
    corrupt: int = 0
    digest: int = 0
    cpu: int = 0
    try_again: int = 0
    behind: int = 0
    boot: int = 0
    samples: int = 0
    p50: int = 0
    p90: int = 0
    p99: int = 0
    p999: int = 0
    longest: int = 0
