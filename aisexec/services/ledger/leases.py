"""This node's own record, and the ledger file.

A node may rely on a longer lease, or on having none, only when the disks that record it cover (rule COVER).
It announces a shorter lease only when its own disk has that, so that a restart cannot bring the longer one
back (rule RETRACT).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from functools import reduce
from typing import Final

from aisexec.config.types.lease_length import UNCONFIRMED_MAX_MS
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.ledger import codec
from aisexec.services.ledger.agreed_voters import AgreedVoters
from aisexec.services.ledger.messages import (
    AnnounceLease,
    LedgerFile,
    Record,
    Stored,
    TermId,
    TermMessage,
    Use,
)
from aisexec.services.ledger.voters import VoterSet, voters
from aisexec.totem.types import LOG_ERR

LEDGER_FILE: Final = "ledger"

SYNC_POLL_MIN, SYNC_POLL_MAX = 0.005, 5.0
"""The bounds, in seconds, of the back-off between checks whether the file has reached the disk."""

ACK_DELAY: Final = 0.002
"""The seconds for which `Stored` waits, so that one message answers the announcements of all members."""


class LedgerDisk:
    """The ledger file. Calls `on_stored` when the latest contents have reached the disk."""

    def __init__(self, context: Context, on_stored: Callable[[], None]) -> None:
        self._context = context
        self._on_stored = on_stored
        self.stored = LedgerFile({})
        """What is known to be on the disk."""
        self._written = self.stored
        self._unsynced: set[Record] = set()
        """The `relied` of every write since `stored`. Any of them may reach the disk (rule PENDING)."""
        self.unleased = Use.NONE
        """What this node would announce as unleased if it restarted now, whichever write it found."""
        self._poll: Alarm | None = None

    def load(self) -> LedgerFile:
        """Read the file. A damaged one counts as a new disk."""
        machine = self._context.machine
        content = machine.load(LEDGER_FILE)
        if not content:
            return LedgerFile({}, has_new_disk=machine.has_new_disk)
        try:
            self.stored = self._written = codec.decode_file(content)
        except ValueError as error:
            text = f"Ignoring the file {LEDGER_FILE} in the state directory: {error}"
            self._context.log(LOG_ERR, f"{text}. This node will get a new one from the other nodes")
            return LedgerFile({}, has_new_disk=True)
        self.unleased = self._own_unleased()
        if not machine.is_synced(LEDGER_FILE):  # rule RESYNC: acknowledge nothing until it is
            self._write(SYNC_POLL_MIN)
        return self.stored

    def _own_unleased(self) -> Use:
        return self._written.records.get(self._context.nodeid, Record()).unleased

    @property
    def is_synced(self) -> bool:
        """True if the disk has everything that was passed to `store`."""
        return self._poll is None

    @property
    def may_rely_on(self) -> list[Record]:
        """The records on which this node might rely if it restarted now."""
        return [one for one in (self.stored.relied, *self._unsynced) if one is not None]

    def store(self, contents: LedgerFile) -> None:
        """Start writing the file, unless it has these contents already."""
        if contents != self._written:
            self._written = contents
            self.unleased &= self._own_unleased()
            if contents.relied is not None:
                self._unsynced.add(contents.relied)
            self._write(SYNC_POLL_MIN)

    def _write(self, pause: float) -> None:
        self._context.machine.store(LEDGER_FILE, codec.encode_file(self._written))
        self._check_later(pause)

    def _check_later(self, pause: float) -> None:
        if self._poll is not None:
            self._poll.cancel()
        self._poll = self._context.call_later(pause, lambda: self._check(pause))

    def _check(self, pause: float) -> None:
        if self._context.machine.is_synced(LEDGER_FILE):
            self._poll, self.stored, self.unleased = None, self._written, self._own_unleased()
            self._unsynced.clear()
            self._on_stored()
        elif pause < SYNC_POLL_MAX:
            self._check_later(min(2 * pause, SYNC_POLL_MAX))
        else:  # the disk may have been full
            self._write(pause)


class Leases:
    """The records of all nodes as this node knows them, and the protocol by which it changes its own.

    `are_enough` tells whether the disks of some members cover. `on_change` is called when the record on
    which this node relies may have changed.
    """

    def __init__(
        self,
        context: Context,
        send: Callable[[TermMessage], None],
        are_enough: Callable[[Set[int]], bool],
        on_change: Callable[[], None],
    ) -> None:
        self._context = context
        self._send = send
        self._are_enough = are_enough
        self._on_change = on_change
        self._disk = LedgerDisk(context, self._on_disk_stored)
        self.records: dict[int, Record] = {}
        self.has_new_disk = False
        self.wanted = Record()
        self.relied: Record | None = None
        """Invariant: the disks that have recorded at least this cover. None if nothing is confirmed yet."""
        self.agreed = AgreedVoters()
        self._voters = VoterSet((), 0, 0)
        self.lease_ms = 0
        """The length of this node's lease."""
        self.unleased = Use.NONE
        """What this node keeps without a lease."""
        self._given_up = Record()
        """A longer lease that this node's clients may still be using, until `_given_up_timer` fires."""
        self._given_up_timer: Alarm | None = None
        self._term: TermId | None = None
        self._announced: Record | None = None
        """The last record that this node has sent in the term, in its hello or in an announcement."""
        self._numbers: dict[int, int] = {}
        """The number of each member's last delivered announcement in the term."""
        self._in_flight = 0
        self._delivered = self._acknowledged = 0
        """The numbers of the term's last announcement, and of the last one that this node has answered."""
        self._stored_by: dict[int, Stored] = {}
        self._ack_timer: Alarm | None = None

    def load(self) -> Record:
        """Read the ledger file. Return the record that this node wanted when it last ran."""
        stored = self._disk.load()
        self.records, self.relied, self.has_new_disk = (
            dict(stored.records),
            stored.relied,
            stored.has_new_disk,
        )
        self.agreed = AgreedVoters(stored.confirmed_by, stored.promised)
        new_file = Record(disk=1 + self._context.wall_time // 1000 % (2**32 - 1))
        self.wanted = self.records.get(self._context.nodeid, new_file)
        return self.wanted

    def want(self, wanted: Record) -> None:
        """Set the record that this node wants. Whatever that gives up ends at once."""
        before = self.wanted
        is_lower = wanted.lease_ms < before.lease_ms or before.unleased not in wanted.unleased
        is_lower |= before.policy not in wanted.policy or wanted.voters_digest != before.voters_digest
        is_lower |= wanted.stop_ms < before.stop_ms or wanted.reset_ms < before.reset_ms
        is_lower |= wanted.stop_digest != before.stop_digest or wanted.tie_digest != before.tie_digest
        is_lower |= wanted.needed > before.needed > 0 or wanted.device_ms < before.device_ms
        self.wanted = wanted._replace(disk=before.disk, version=(before.version + is_lower) % 2**32)
        self.agreed.needed = max(self.agreed.needed, wanted.needed)
        longest_used = (self.relied or before).lease_ms  # an unconfirmed lease is at most the wanted one
        # Lock clients learn of a lease only when they next ask. AMF reports when its guard has one.
        unleased = before.unleased & ~wanted.unleased & Use.LOCKS
        if wanted.lease_ms < longest_used or unleased:
            self._remember_longer_lease(Record(longest_used, unleased))
        if self.relied is not None:
            self.relied = _at_most(self.relied, wanted)
        self._update()

    def _check_voters(self) -> None:
        """Rule COVER: if the voters have changed, rely on no record until one is confirmed among them."""
        before, self._voters = self._voters, voters(self._context)
        if before != self._voters:
            self._numbers.pop(self._context.nodeid, None)  # the members acknowledged before they knew
            self._announced = None
        if self.relied is not None and self._voters != self.agreed.confirmed:
            self._remember_longer_lease(Record(self.relied.lease_ms))
            self.relied = None

    def _remember_longer_lease(self, given_up: Record) -> None:
        if self._given_up_timer is not None:
            self._given_up_timer.cancel()
        self._given_up = self._given_up.join(given_up)
        self._given_up_timer = self._context.call_later(
            self._given_up.lease_ms / 1000, self._forget_longer_lease
        )

    def _forget_longer_lease(self) -> None:
        self._given_up, self._given_up_timer = Record(), None
        self._update()

    def begin_term(self, term: TermId, records: Mapping[int, Record], *, is_own_known: bool) -> None:
        """Adopt the records of a new term. This node announces its own unless a hello has made it known."""
        self._term, self.records, self.has_new_disk = term, dict(records), False
        self._announced = records.get(self._context.nodeid) if is_own_known else None
        self._numbers, self._stored_by = {}, {}
        self._in_flight = self._delivered = self._acknowledged = 0
        self._update()

    def end_term(self) -> None:
        """Stop announcing and acknowledging."""
        self._term = None

    def _update(self) -> None:
        here, wanted = self._context.nodeid, self.wanted
        self._check_voters()
        self._extend_lease()
        # The file has what this node wants, so that a restarted daemon asks for maintenance again.
        # It keeps a lease that was given up for as long as the guard may enforce it.
        own, relied = wanted, self.relied
        if relied is None:
            own = own._replace(lease_ms=max(own.lease_ms, self._given_up.lease_ms))
        else:
            relied = relied._replace(lease_ms=max(relied.lease_ms, self._given_up.lease_ms))
        records = {**self.records, here: own}
        agreed = self.agreed
        self._disk.store(LedgerFile(records, relied, self.has_new_disk, agreed.confirmed, agreed.promised))
        most = reduce(Record.join, self._disk.may_rely_on, wanted.join(self._given_up))
        # A version that is not on the disk yet could be used again, with other contents, after a crash.
        version = self._disk.stored.records.get(here, Record()).version
        self.records[here] = record = wanted._replace(
            lease_ms=most.lease_ms, unleased=most.unleased, version=version
        )
        self.lease_ms, self.unleased = self._usable_lease()
        lacks = self._lacks_confirmation and here not in self._numbers and not self._in_flight
        if self._term is not None and (record != self._announced or lacks):
            self._announced = record
            self._in_flight += 1
            self._send(AnnounceLease(self._term, record))

    @property
    def _lacks_confirmation(self) -> bool:
        wanted = self.wanted
        return self.relied != _at_most(wanted, wanted) or self.agreed.needed != wanted.needed

    def _usable_lease(self) -> tuple[int, Use]:
        """Return the length of this node's lease, and what it keeps without one.

        Both grow only to what is confirmed and what a restart would find in the file (rule STORED), because
        the guard may still enforce it then.
        """
        if self.relied is None:
            return min(self.lease_ms or self.wanted.lease_ms, self._unconfirmed_lease_ms()), Use.NONE
        on_disk = self._disk.may_rely_on if self._disk.stored.relied is not None else []
        kept = Record(min((one.lease_ms for one in on_disk), default=0), self._disk.unleased)
        usable = _at_most(self.relied, kept.join(Record(self.lease_ms, self.unleased)))
        return usable.lease_ms, usable.unleased

    def _unconfirmed_lease_ms(self) -> int:
        """Rule UNCONFIRMED: return a lease for which others wait, whatever their record of this node says."""
        shortest = min(one.lease_ms for one in (self.wanted, *self.records.values()) if one.lease_ms)
        return min(shortest, UNCONFIRMED_MAX_MS)

    def _extend_lease(self) -> None:
        """Rely on this node's latest announcement once it is confirmed."""
        here = self._context.nodeid
        if self._term is None or self._announced is None or here not in self._numbers or self._in_flight:
            return
        disks = self._disks_with(here)
        if here in disks and self._voters.covers(disks):  # rule LOWERED: by the configured quorum
            self.agreed.needed = max(self._announced.needed, self.wanted.needed)
        if self.is_confirmed(here) and self._are_voters_shared(disks):
            self.relied = _at_most(self._announced, self.wanted)
            self.agreed.confirm(self._voters)

    def is_confirmed(self, nodeid: int) -> bool:
        """Return False while a member's last announcement is not on its own disk and on enough others."""
        if nodeid == self._context.nodeid and self._in_flight:
            return False  # `records` has the new record already
        if nodeid not in self._numbers:
            return True
        disks = self._disks_with(nodeid)
        return nodeid in disks and self._are_enough(disks)

    def _disks_with(self, nodeid: int) -> set[int]:
        return {one for one, ack in self._stored_by.items() if ack.announcements >= self._numbers[nodeid]}

    def _are_voters_shared(self, disks: Set[int]) -> bool:
        """Rule VOTERS: return False if the voters are new, and too few nodes have changed to them."""
        new = self._voters
        if not self.agreed.other_than(new):
            return True
        changed = {one for one in disks if self._stored_by[one].voters_digest == new.digest}
        may_change = new.nodes <= changed or self.agreed.may_be_changed_by(changed, new)
        return may_change and self._are_enough(changed)

    def on_announce_lease(self, sender: int, message: AnnounceLease) -> None:
        """Record a member's announcement, and acknowledge it once it is on disk."""
        self._numbers[sender] = self._delivered = self._delivered + 1
        if sender != self._context.nodeid:
            self.records[sender] = message.record.replacing(self.records.get(sender, Record()))
        elif self._in_flight:
            self._in_flight -= 1
        self.agreed.promise(self._voters)
        self._update()
        self._acknowledge_soon()

    def on_stored(self, sender: int, message: Stored) -> None:
        """Count a member's disk towards this node's announcement."""
        self._stored_by[sender] = message
        if self._lacks_confirmation:
            self._update()

    def _on_disk_stored(self) -> None:
        self._update()
        self._acknowledge_soon()
        self._on_change()

    def _acknowledge_soon(self) -> None:
        if self._ack_timer is None and self._delivered > self._acknowledged:
            self._ack_timer = self._context.call_later(ACK_DELAY, self._acknowledge)

    def _acknowledge(self) -> None:
        self._ack_timer = None
        # Rule PROMISE. New voters are promised once this node's own announcement of them is delivered.
        is_stored = self._disk.is_synced and self.agreed.has_promised(self._voters)
        if self._term is not None and is_stored and self._delivered > self._acknowledged:
            self._acknowledged = self._delivered
            self._send(Stored(self._term, self._delivered, self._voters.digest))


def _at_most(record: Record, limit: Record) -> Record:
    """Return the part of a record on which a node relies, reduced to what `limit` has."""
    return Record(min(record.lease_ms, limit.lease_ms), record.unleased & limit.unleased)
