"""The log records that the knet core returns and its driver writes."""

from __future__ import annotations

from typing import NamedTuple


class Note(NamedTuple):
    """A log record. If `kind` is set, records with the same `kind` and `subject` are rate-limited."""

    priority: int
    text: str
    kind: str = ""
    subject: str = ""
