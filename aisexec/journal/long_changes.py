"""Changes that the backlog holds by reference. Their records are built only when their commit is."""

from __future__ import annotations

from typing import NamedTuple

from aisexec.journal.joined import Content
from aisexec.journal.records import NUMBER, RECORD_OVERHEAD, Fields, Kind


class Piece(NamedTuple):
    """A part of a long value that does not change."""

    key: bytes
    value: Content
    offsets: range

    @property
    def size(self) -> int:
        """The size of its record."""
        return RECORD_OVERHEAD + len(self.key) + len(self.offsets)

    def record(self) -> Fields:
        """Return the record. The first piece replaces the old value, and the others extend it."""
        start, stop = self.offsets.start, self.offsets.stop
        return Kind.PATCH if start else Kind.PUT, self.key, start, bytes(self.value[start:stop])


class Deletions(NamedTuple):
    """The deletions of keys that consist of a prefix and consecutive numbers."""

    prefix: bytes
    numbers: range

    @property
    def record_size(self) -> int:
        """The size of each record."""
        return RECORD_OVERHEAD + len(self.prefix) + NUMBER.size

    @property
    def size(self) -> int:
        """The size of all records."""
        return self.record_size * len(self.numbers)


LongChange = Piece | Deletions


def split(whole: range, most: int) -> list[range]:
    """Return the parts of a range, of which only the last may have fewer than `most` numbers."""
    return [whole[start : start + most] for start in range(0, len(whole), most)]
