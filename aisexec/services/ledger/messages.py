"""What the ledgers of the nodes tell each other, and what each of them stores."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntFlag
from typing import Final, NamedTuple

SERVICE: Final = 13

LEVEL: Final = 1
"""The protocol level of this release. Release 1.3.4, which has no ledger, has level 0."""

UNLISTED: Final = 0
"""The node id that stands for voters which are expected but are not in the nodelist."""


class Use(IntFlag):
    """A kind of thing that a node can hold. An absent node is released separately for each."""

    NONE = 0
    LOCKS = 1
    SERVICES = 2
    DURABLE = 4
    ALL = LOCKS | SERVICES | DURABLE


class Record(NamedTuple):
    """The most that a node may rely on when it is cut off. Only that node itself can lower its record."""

    lease_ms: int = 0
    """The length of its lease. Zero means unknown, in which case a node assumes its own."""
    unleased: Use = Use.NONE
    """What it keeps until there is proof that it is off, as in maintenance or with `two_node`."""
    needed: int = 0
    """The fewest votes that give it quorum, or zero if that is unknown."""
    level: int = 0
    disk: int = 0
    """Identifies the node's ledger file. Zero means that this record cannot be compared with others."""
    version: int = 0
    """How often the node has lowered its record, according to that file."""

    def join(self, other: Record) -> Record:
        """Return the newer of two records of one node, or else a record that is safe whichever is newer."""
        disk = self.disk if self.disk == other.disk else 0
        if disk and self.version != other.version:
            return max(self, other, key=lambda record: record.version)
        needed = min(filter(None, (self.needed, other.needed)), default=0)
        lease_ms, level = max(self.lease_ms, other.lease_ms), min(self.level, other.level)
        return Record(
            lease_ms, self.unleased | other.unleased, needed, level, disk, self.version if disk else 0
        )


class Absence(NamedTuple):
    """What a term knows about a node that is not in its ring."""

    wait_ms: int
    """The time until its lease is over and its clients have stopped."""
    cleared: Use = Use.NONE
    """What it is known not to hold, because it has left cleanly or is off."""
    is_suspect: bool = False
    """True if it may hold things that no table shows."""
    has_expired: bool = False
    """True if its lease was already over while the term lasted."""
    may_have_acted: bool = False
    """True since a blind term: it may even have taken over what the members hold according to the table."""


class TermId(NamedTuple):
    """Identifies a term. Terms are never ordered, so neither the ring number nor the clock has to be right.
    """

    ring_seq: int
    time: int


NO_TERM: Final = TermId(0, 0)


class Hello(NamedTuple):
    """A member's ledger, sent during synchronisation."""

    ring_seq: int
    last_term: TermId
    """The last term that the member took part in, or NO_TERM if it has restarted since."""
    escorts: frozenset[int]
    """The voters without a ledger that have been in every ring with the member since that term."""
    has_new_disk: bool
    """True if the member started with an empty state directory and has not been in a term since."""
    records: Mapping[int, Record]
    """The records of all known nodes, including the member's own."""
    absences: Mapping[int, Absence]
    """The nodes outside this ring that the last term knew of."""


class BeginTerm(NamedTuple):
    """The coordinator has quorum. The flags describe the coordinator's time since its last term."""

    term: TermId
    kept_device_vote: bool
    """True if the quorum device has voted for it without a break."""
    kept_lease: bool
    """True if it has not lost quorum and its lease has not expired."""


class EndTerm(NamedTuple):
    """The coordinator has lost quorum although the ring is intact."""

    term: TermId


class ConfirmOff(NamedTuple):
    """A fence device or an operator has confirmed that an absent node is powered off."""

    term: TermId
    nodeid: int


class AnnounceLease(NamedTuple):
    """The sender's new record. Each member answers with `Stored`."""

    term: TermId
    record: Record


class Stored(NamedTuple):
    """The sender's disk has recorded this many announcements of the term."""

    term: TermId
    announcements: int


TermMessage = BeginTerm | EndTerm | ConfirmOff | AnnounceLease | Stored


class LedgerFile(NamedTuple):
    """What a node's ledger keeps across restarts."""

    records: Mapping[int, Record]
    relied: Record | None = None
    """The record on which the node itself relies, or None if no record of it has ever been confirmed."""
    has_new_disk: bool = False
