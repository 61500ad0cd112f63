"""`begin_term`: what the members of a quorate ring know when they put their ledgers together.

Every member computes the same term from the same messages. The function follows the action of the same name
in tests/model/ledger.pml, and the comments name the model's rules.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass
from enum import IntEnum
from functools import reduce
from typing import Final

from aisexec.config.types.lease_length import UNCONFIRMED_MAX_MS, takeover_time, with_drift
from aisexec.services.ledger.codec import MILLISECONDS_MAX
from aisexec.services.ledger.messages import (
    LEVEL,
    NO_TERM,
    UNLISTED,
    Absence,
    BeginTerm,
    Hello,
    Record,
    TermId,
    Use,
)
from aisexec.services.ledger.voters import VoterSet

REMOVED_MAX: Final = 256
"""The most nodes outside the nodelist whose leases stay on record."""


class Knowledge(IntEnum):
    """How much a term knows about the time since the term before it."""

    BLIND = 0
    """Absent nodes may have had a term of their own, and may have acted in it."""
    INFORMED = 1
    """Absent nodes may have had a term of their own, but they had to wait for us and cannot have acted."""
    COVERED = 2
    """No other term can have existed."""


@dataclass(frozen=True, slots=True)
class Ring:
    """The membership and configuration under which a term begins."""

    members: frozenset[int]
    """All members, including those that run corosync or have no quorum provider."""
    without_ledger: frozenset[int]
    """The members that run aisexec, but have no quorum provider and so no ledger."""
    voters: VoterSet
    default: Record
    """The record that is assumed for a node that has not announced one."""
    is_rivalled: bool = False
    """True if absent nodes may have quorum, too, and may be acting on it (rule SUCCESSION)."""


@dataclass(slots=True)
class Term:
    """A period in which one ring has quorum."""

    id: TermId
    members: frozenset[int]
    knowledge: Knowledge
    previous: TermId
    """The term that this one continues, or NO_TERM if it is blind."""
    records: dict[int, Record]
    absences: dict[int, Absence]
    """Every node that may exist and is not a member."""
    voters: VoterSet
    """The most cautious of the members' voter sets."""
    unreported: dict[int, Absence]
    """The members that are suspects until they have reported which services they run (rule REPORT)."""

    @property
    def suspects(self) -> set[int]:
        """The absent nodes that may hold things which no table shows."""
        return {nodeid for nodeid, absence in self.absences.items() if absence.is_suspect}


def wait_ms(record: Record | None, default: Record) -> int:
    """Return how long after a node's last token rotation its clients have certainly stopped (rule LEASE)."""
    lease_ms = record.lease_ms if record is not None and record.lease_ms else default.lease_ms
    return round(1000 * takeover_time(lease_ms / 1000))


def cautious_voters(voters: VoterSet, records: Mapping[int, Record]) -> VoterSet:
    """Lower the quorum to the fewest votes with which any node, present or absent, may consider itself
    quorate.
    """
    return voters._replace(
        needed=min([voters.needed, *(one.needed for one in records.values() if one.needed)])
    )


def begin_term(begin: BeginTerm, hellos: Mapping[int, Hello], ring: Ring) -> Term:
    """Return the term that `begin` starts. `hellos` has the ledger of every member that has one."""
    everything = joined_records(hellos)
    voters = cautious_voters(ring.voters, everything)
    knowledge, source = _knowledge(begin, hellos, ring, voters)
    if ring.is_rivalled:
        knowledge = Knowledge.BLIND
    # Rule INFORMED: a blind term trusts no single member's memory.
    known: Mapping[int, Absence] = _united_absences(source, hellos, ring) if knowledge else {}
    records = dict(source.records) if knowledge else everything

    remembered = {nodeid for hello in hellos.values() for nodeid in hello.absences}
    absent = (ring.voters.nodes | remembered) - ring.members - {UNLISTED}
    if not ring.voters.nodes:
        absent |= everything.keys() - ring.members
    if voters.of(ring.members | absent) + voters.device < voters.total:
        absent |= {UNLISTED}

    records = {nodeid: records[nodeid] for nodeid in absent & records.keys()}
    doubted = {nodeid for nodeid, record in records.items() if record.lost_with}
    may_have_lost_records = not knowledge and _may_have_lost_records(hellos, ring, voters)
    for nodeid in absent - {UNLISTED} if may_have_lost_records else doubted:
        # Any member may have the record that was lost, so the source's own is not enough.
        records[nodeid] = _after_disk_loss(everything.get(nodeid, ring.default), hellos, ring, voters)
    for nodeid in absent - {UNLISTED} if ring.is_rivalled else ():
        records[nodeid] = records.get(nodeid, ring.default).without_lease()
    records.update(dict.fromkeys(ring.without_ledger, ring.default))
    removed = sorted(everything.keys() - ring.members - absent)[-REMOVED_MAX:]
    records.update(_kept_records(everything, {*removed, *(ring.members - hellos.keys())}, ring))
    for nodeid, hello in hellos.items():
        older = (one.records.get(nodeid, Record()) for one in hellos.values())
        records[nodeid] = hello.records.get(nodeid, Record()).replacing(*older)

    # A member that comes from another term brings tables of its own, and the services may prefer those.
    is_merged = any(hello.last_term not in (NO_TERM, source.last_term) for hello in hellos.values())
    # Rule UNCONFIRMED: an absent node may use a lease that is on no disk here.
    least_wait = 0 if knowledge else wait_ms(Record(UNCONFIRMED_MAX_MS), ring.default)
    # Rule OVERLAP: the absent nodes may still count the device's vote, and so renew their leases.
    may_overlap = voters.device and not voters.covers(ring.members)
    device_ms = max((one.device_ms for one in everything.values()), default=0)
    overlap = round(with_drift(min(device_ms, MILLISECONDS_MAX // 2))) if may_overlap else 0
    absences = {}
    for nodeid in absent:
        # Rule PROOF: what is known about an absent node survives only into an informed term.
        before = known.get(nodeid)
        full_wait = wait_ms(records.get(nodeid), ring.default)
        if before is None:
            # A covered term knows every node that has been in a term, so any other node holds nothing.
            is_new = knowledge is Knowledge.COVERED
            wait = overlap + max(full_wait, least_wait)
            unknown = Absence(wait, is_suspect=True, may_have_acted=not knowledge)
            absences[nodeid] = Absence(0, Use.ALL, has_expired=True) if is_new else unknown
            continue
        if nodeid in doubted:  # the time counted so far may have been that of too short a lease
            before = before._replace(wait_ms=max(full_wait, before.wait_ms), has_expired=False)
        # Rule EXCLUSIVE: unless the witnesses cover, the other side may believe that it is informed, too.
        is_suspect = before.is_suspect or is_merged or knowledge is not Knowledge.COVERED
        # A quorum device may have let the other side renew its lease until we got the vote.
        keeps_counting = before.has_expired or (knowledge is Knowledge.COVERED and not voters.device)
        absences[nodeid] = before._replace(
            wait_ms=before.wait_ms if keeps_counting else max(full_wait, before.wait_ms),
            is_suspect=is_suspect,
        )
    previous = source.last_term if knowledge else NO_TERM
    unreported = {}
    for nodeid in hellos.keys() | ring.without_ledger:
        before = known.get(nodeid, Absence(0))
        if not knowledge or before.is_suspect:
            unreported[nodeid] = Absence(
                0, is_suspect=True, may_have_acted=not knowledge or before.may_have_acted
            )
    return Term(
        begin.term,
        ring.members,
        knowledge,
        previous,
        records,
        absences,
        ring.voters,
        unreported,
    )


def _kept_records(known: Mapping[int, Record], nodes: Set[int], ring: Ring) -> dict[int, Record]:
    """Rule KEEP: return the leases of those of these nodes that have had a ledger, and now announce nothing.

    Such a node has been rolled back or removed. It relies on its old ledger file when it returns.
    """
    records = {}
    for nodeid in nodes & known.keys():
        old = known[nodeid]
        if old.level or old.is_reverted:
            # Only a member without a quorum provider lowers the cluster's protocol level.
            new = ring.default if nodeid in ring.without_ledger else Record(level=LEVEL)
            lease_ms, unleased = max(old.lease_ms, ring.default.lease_ms), old.unleased | new.unleased
            records[nodeid] = new._replace(
                lease_ms=lease_ms, unleased=unleased, lost_with=old.lost_with, is_reverted=True
            )
    return records


def _lost_ledgers(hellos: Mapping[int, Hello], ring: Ring) -> set[int]:
    """Return the members with a new disk, and those whose disk may be unread (rule REVERTED)."""
    silent = ring.members - hellos.keys()
    lost = {nodeid for nodeid, hello in hellos.items() if hello.has_new_disk}
    for hello in hellos.values():
        lost |= {nodeid for nodeid in silent & hello.records.keys() if hello.records[nodeid].has_ledger}
    if not any(hello.records.keys() - {nodeid} for nodeid, hello in hellos.items()):
        lost |= silent - ring.without_ledger  # no member can tell whether these have always run corosync
    return lost


def suspected_by_witnesses(hellos: Mapping[int, Hello], term: TermId, *, by_epochs: bool) -> set[int]:
    """Rule UNITE: return the suspects of all witnesses of a term whose table may win.

    A complete table wins against the others, unless the merge goes `by_epochs`.
    """
    witnesses = {nodeid for nodeid, hello in hellos.items() if hello.last_term == term != NO_TERM}
    if not by_epochs:
        witnesses = {one for one in witnesses if hellos[one].has_complete_tables} or witnesses
    absences = (pair for witness in witnesses for pair in hellos[witness].absences.items())
    return {nodeid for nodeid, absence in absences if absence.is_suspect}


def _united_absences(source: Hello, hellos: Mapping[int, Hello], ring: Ring) -> dict[int, Absence]:
    known = dict(source.absences)
    suspects = suspected_by_witnesses(hellos, source.last_term, by_epochs=bool(ring.without_ledger))
    for nodeid in suspects & (known.keys() | ring.members):
        known[nodeid] = known.get(nodeid, Absence(0))._replace(is_suspect=True)
    return known


def needs_current_tables(hellos: Mapping[int, Hello]) -> bool:
    """Return True if the members' tables may differ. Their epochs do not prove which one is the newest."""
    return len({hello.last_term for hello in hellos.values()}) > 1


def with_current_tables(hellos: Mapping[int, Hello], voters: VoterSet) -> frozenset[int]:
    """Rule TABLE: return the witnesses of a term that knew everything and that no other can have followed."""
    voters = cautious_voters(voters, joined_records(hellos))
    found = []
    for term in {hello.last_term for hello in hellos.values() if hello.has_complete_tables}:
        witnesses = frozenset(nodeid for nodeid, hello in hellos.items() if hello.last_term == term)
        with_device = all(hellos[one].kept_device_vote for one in witnesses)
        if _witnesses_cover(witnesses, hellos.keys(), hellos, voters, with_device=with_device):
            found.append(witnesses)
    return found[0] if len(found) == 1 else frozenset()  # two terms mean that a break has gone unnoticed


def _witnesses_cover(
    nodes: Set[int], members: Set[int], hellos: Mapping[int, Hello], voters: VoterSet, *, with_device: bool
) -> bool:
    """Return True if every quorum since the term of these witnesses would have included one of them.

    Rule WITNESS: the other members may have had quorum with absent nodes by voters that differ from these.
    """
    if nodes != members:
        if len({one.voters for one in hellos.values()}) > 1 or any(h.has_old_voters for h in hellos.values()):
            return False
        if absent_voters_differ(hellos, voters) and not voters.may_be_changed_by(nodes):
            return False
    return voters.covers(nodes, with_device=with_device)


def absent_voters_differ(hellos: Mapping[int, Hello], voters: VoterSet) -> bool:
    """Return True if the record of an absent node in the nodelist shows voters that no member has."""
    records = joined_records(hellos)
    digests = {0, *(records[nodeid].voters_digest for nodeid in hellos.keys() & records.keys())}
    return any(records[nodeid].voters_digest not in digests for nodeid in records.keys() & voters.nodes)


def joined_records(hellos: Mapping[int, Hello]) -> dict[int, Record]:
    """Return each member's own record, and for any other node the most that any member has recorded."""
    versions: dict[int, list[Record]] = {}
    for sender, hello in hellos.items():
        for nodeid, record in hello.records.items():
            if nodeid == sender or nodeid not in hellos:
                versions.setdefault(nodeid, []).append(record)
    return {nodeid: reduce(Record.join, records) for nodeid, records in versions.items()}


def _knowledge(
    begin: BeginTerm, hellos: Mapping[int, Hello], ring: Ring, voters: VoterSet
) -> tuple[Knowledge, Hello]:
    """Return what the new term knows, and the hello of a member that knows it.

    The witnesses of a term are the voters that have been in no term since. Every later quorum would have
    included one of them if they cover.
    """
    coordinator = hellos[min(hellos)]
    # Rule TABLE. A member without a ledger always goes by the epochs.
    if needs_current_tables(hellos) and (ring.without_ledger or not with_current_tables(hellos, voters)):
        return Knowledge.BLIND, coordinator
    witnesses: dict[TermId, set[int]] = {}
    sources: dict[TermId, Hello] = {}
    for nodeid, hello in sorted(hellos.items()):
        if hello.last_term != NO_TERM:
            witnesses.setdefault(hello.last_term, set()).update({nodeid}, hello.escorts & ring.members)
            sources.setdefault(hello.last_term, hello)
    for term, nodes in witnesses.items():
        with_device = begin.kept_device_vote and term == coordinator.last_term
        if _witnesses_cover(nodes, ring.members, hellos, voters, with_device=with_device):
            return Knowledge.COVERED, sources[term]
    if voters.device:  # rule TURNS: with the device as their witness, others need not wait for our lease
        return Knowledge.BLIND, coordinator
    own: Set[int] = witnesses.get(coordinator.last_term, set())
    # Rule TABLE: a node that joins may have passed on what it held, in a term with a node that is absent.
    has_joined = not own >= hellos.keys() | ring.without_ledger
    if has_joined and voters.of(ring.members) < voters.total:
        return Knowledge.BLIND, coordinator
    # Nodes that do not cover have to wait for the coordinator's lease, and that has not expired.
    if own and begin.kept_lease and not voters.others_cover(own):
        return Knowledge.INFORMED, coordinator
    return Knowledge.BLIND, coordinator


def _after_disk_loss(record: Record, hellos: Mapping[int, Hello], ring: Ring, voters: VoterSet) -> Record:
    """Rule NEW_DISK: doubt the members' joined record of an absent node, unless their old disks vouch for it.

    A node relies only on a record whose disks cover, so one of any members that have quorum has it.
    """
    new = _lost_ledgers(hellos, ring)
    intact = ring.members - new - {record.lost_with}
    if intact & hellos.keys() and not voters.with_majority.others_cover(intact):
        return record._replace(lost_with=0)
    return reduce(Record.doubted, sorted(new), record)


def _may_have_lost_records(hellos: Mapping[int, Hello], ring: Ring, voters: VoterSet) -> bool:
    """Rule NEW_DISK: return True if a record may be only on absent nodes and on a disk that was replaced.

    Several members that all have new disks are taken to be a new cluster.
    """
    new = [nodeid for nodeid, hello in hellos.items() if hello.has_new_disk]
    if len(new) == len(hellos) > 1:
        return False
    # A record needs disks that cover, or all nodes. So another member has it if the others have quorum.
    lost, others_cover = _lost_ledgers(hellos, ring), voters.with_majority.others_cover
    return any(others_cover(ring.members - {one}) or hellos.keys() == {one} for one in lost)
