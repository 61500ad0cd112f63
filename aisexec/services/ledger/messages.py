"""What the ledgers of the nodes tell each other, and what each of them stores."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum, IntFlag
from typing import Final, NamedTuple

from aisexec.services.ledger.voters import VoterSet

SERVICE: Final = 13

LEVEL: Final = 1
"""The protocol level of this release. A node without a ledger has level 0."""

UNLISTED: Final = 0
"""The node id that stands for voters which are expected but are not in the nodelist."""

DISPUTED: Final = 2**32 - 1
"""A digest of a node whose records disagree. No configuration has it."""


class Claim(IntEnum):
    """What a partition may grant or start. The values are sent in the messages of locks and AMF."""

    NOTHING = 0
    """It may use what it holds only until its lease expires."""
    EVERYTHING = 1
    """It may hand out anything that no absent node holds according to the table."""
    OWN = 3
    """It may keep what its members hold, and pass that on among them."""


class Use(IntFlag):
    """A kind of thing that a node can hold. An absent node is released separately for each."""

    NONE = 0
    LOCKS = 1
    SERVICES = 2
    DURABLE = 4
    ALL = LOCKS | SERVICES | DURABLE


class Policy(IntFlag):
    """A node's settings that decide when other nodes may be taken over."""

    NONE = 0
    FENCE = 1
    FENCE_REQUIRED = 2
    LOCK_TAKEOVER = 4
    SERVICE_TAKEOVER = 8
    ALL = FENCE | FENCE_REQUIRED | LOCK_TAKEOVER | SERVICE_TAKEOVER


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
    lost_with: int = 0
    """The node whose replaced disk may have had a longer record, or zero. While there is one, the node of
    this record counts as unleased (rule NEW_DISK).
    """
    policy: Policy = Policy.NONE
    stop_ms: int = 0
    """The time that its services may take to stop after its lease has expired."""
    reset_ms: int = 0
    """The time after its lease by which its watchdog has reset it, unless its services have stopped. Zero
    means that it has no armed watchdog (rule WATCHDOG).
    """
    stop_digest: int = 0
    """Identifies the stop times of its single services. Zero means that only `stop_ms` is certain."""
    tie_digest: int = 0
    """Identifies what decides an even split for it: a tie breaker or a quorum device. Zero means nothing."""
    device_ms: int = 0
    """How long it may count the quorum device's vote after the device has given it to others."""
    voters_digest: int = 0
    """Identifies its voters. Zero means that they are unknown."""
    is_reverted: bool = False
    """True if it has had a ledger, and has since been removed, or rolled back to corosync."""

    @property
    def has_ledger(self) -> bool:
        """True if the node announced its own record when it was last a member."""
        return self.level > 0 and not self.is_reverted

    def join(self, other: Record) -> Record:
        """Return the newer of two records of one node, or else a record that is safe whichever is newer."""
        return self._newer(other).doubted(self.lost_with).doubted(other.lost_with)

    def replacing(self, *older: Record) -> Record:
        """Return what others record when a node announces this. Without a digest, no stop time is lowered.

        The node may still run components of an earlier amf.conf, whose time its own disk has failed to store.
        """
        if self.stop_digest:
            return self
        return self._replace(stop_ms=max(one.stop_ms for one in (self, *older)))

    def doubted(self, nodeid: int) -> Record:
        """Return this record, given that a longer one may have been lost with the disk of `nodeid`, if any.

        A record names only one such disk. After a second one, it is unleased until its node returns.
        """
        if nodeid and self.lost_with not in (0, nodeid):
            return self.without_lease()
        return self._replace(lost_with=nodeid or self.lost_with)

    def without_lease(self) -> Record:
        """Return a record that needs proof until its node returns, whichever other record it is joined with.
        """
        return self._replace(unleased=Use.ALL, disk=0, version=0)

    def _newer(self, other: Record) -> Record:
        disk = self.disk if self.disk == other.disk else 0
        if disk and self.version != other.version:
            return self.replacing(other) if self.version > other.version else other.replacing(self)
        needed = min(filter(None, (self.needed, other.needed)), default=0)
        lease_ms, level = max(self.lease_ms, other.lease_ms), min(self.level, other.level)
        unleased, policy = self.unleased | other.unleased, self.policy | other.policy
        times = max(self.stop_ms, other.stop_ms), max(self.reset_ms, other.reset_ms)
        version = self.version if disk else 0
        stop_digest = self.stop_digest if self.stop_digest == other.stop_digest else 0
        digests = stop_digest, self.tie_digest if self.tie_digest == other.tie_digest else DISPUTED
        joined = Record(lease_ms, unleased, needed, level, disk, version, 0, policy, *times, *digests)
        is_reverted = self.is_reverted or other.is_reverted
        voters = {self.voters_digest, other.voters_digest} - {0}
        return joined._replace(
            device_ms=max(self.device_ms, other.device_ms),
            voters_digest=DISPUTED if len(voters) > 1 else max(voters, default=0),
            is_reverted=is_reverted,
        )


class Absence(NamedTuple):
    """What a term knows about a node that is not in its ring."""

    wait_ms: int
    """The time until its lease is over and its clients have stopped. It is negative once that has passed."""
    cleared: Use = Use.NONE
    """What it is known not to hold, because it has left cleanly or is off."""
    is_suspect: bool = False
    """True if it may hold things that no table shows."""
    has_expired: bool = False
    """True if its lease was already over while the term lasted."""
    may_have_acted: bool = False
    """True since a blind term: it may even have taken over what the members hold according to the table."""
    is_cut_off: bool = False
    """True if a fence has cut it off from storage and has left it running."""


class TermId(NamedTuple):
    """Identifies a term. Terms are never ordered, so neither the ring number nor the clock has to be right.
    """

    ring_seq: int
    time: int


NO_TERM: Final = TermId(0, 0)


class LastRing(NamedTuple):
    """The last ring since a node started whose term had no rival. Rule FORGET does not erase it."""

    seq: int = 0
    members: frozenset[int] = frozenset()
    weights: int = 0
    """A digest of the votes that the members had. It is zero if each had one."""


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
    """The nodes outside this ring that the last term knew of, and the members that are still suspects."""
    wins_tie: bool = False
    """True if this ring has the tie breaker of the member's last majority."""
    has_complete_tables: bool = False
    """True if its last term could claim everything, so that its tables showed all that is held."""
    kept_device_vote: bool = False
    """True if the quorum device has voted for it without a break since that term."""
    stopping_ms: int = 0
    """How much longer clients that it knows of, on any node, may use locks which no table shows."""
    voters: VoterSet = VoterSet((), 0, 0)
    """The voters as the member knows them."""
    last_ring: LastRing = LastRing()
    runs_no_services: bool = False
    """True if the member knows that no service runs on it."""
    has_new_voters: bool = False
    """True if its voters have changed, and absent nodes may still have quorum by the old ones."""
    lowest_quorum: int = 0
    """The fewest votes that it may count as quorum (rule LOWERED), or zero if that is unknown."""
    has_old_voters: bool = False
    """True if it has confirmed or promised other voters than those that it has now (rule INHERIT)."""


class BeginTerm(NamedTuple):
    """The coordinator has quorum. The flags describe the coordinator's time since its last term."""

    term: TermId
    kept_device_vote: bool
    """True if the quorum device has voted for it without a break."""
    kept_lease: bool
    """True if it has not lost quorum and its lease has not expired."""
    has_new_voters: bool = False
    """As in a hello. A reload may have changed the voters since."""
    has_lowered_votes: bool = False
    """True if an operator has lowered the expected votes in this ring."""


class EndTerm(NamedTuple):
    """The coordinator has lost quorum although the ring is intact."""

    term: TermId


class ConfirmOff(NamedTuple):
    """A fence device or an operator has confirmed that an absent node is powered off, or only cut off."""

    term: TermId
    nodeid: int
    is_running: bool = False
    """True if the device has only cut the node off from storage."""


class AnnounceLease(NamedTuple):
    """The sender's new record. Each member answers with `Stored`."""

    term: TermId
    record: Record


class Stored(NamedTuple):
    """The sender's disk has recorded this many announcements of the term."""

    term: TermId
    announcements: int
    voters_digest: int = 0
    """Identifies the sender's voters."""


class FailedStop(NamedTuple):
    """The sender has a service that it cannot stop, or no longer has one. It repeats this in each term."""

    term: TermId
    is_failing: bool


TermMessage = BeginTerm | EndTerm | ConfirmOff | AnnounceLease | Stored | FailedStop


class LedgerFile(NamedTuple):
    """What a node's ledger keeps across restarts."""

    records: Mapping[int, Record]
    relied: Record | None = None
    """The record on which the node itself relies, or None if no record of it has ever been confirmed."""
    has_new_disk: bool = False
    confirmed_by: VoterSet | None = None
    """The voters among which the node's last record was confirmed, or None if none ever was."""
    promised: tuple[VoterSet, ...] = ()
    """The other voters that it has acknowledged since (rule PROMISE)."""
