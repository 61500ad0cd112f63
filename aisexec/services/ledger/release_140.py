"""Keeps the members of release 1.4.0 serving during a rolling upgrade. The next release deletes this file.

The old and the new protocol run side by side, and both require proof for every takeover. New members do so
because they treat an old member as having no ledger, which sets `is_doubted`. Old members do so because this
node's hello tells them to.

A mixed ring therefore grants locks and starts services only while every absent node is proven off. Until
then, its members only keep the locks and services that they already have.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Mapping, Set
from enum import IntEnum
from functools import partial
from math import inf
from typing import Final, NamedTuple

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import AnomalyError, Context, Message
from aisexec.services.durable.voters import VoterSet, current_voters, voters
from aisexec.services.ledger import codec
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.facts import (
    NO_TERM,
    SERVICE,
    ConfirmOff,
    Facts,
    Hello,
    LedgerMessage,
    Status,
    StopTimes,
    TermId,
)


class Function(IntEnum):
    """The function numbers of release 1.4.0."""

    HELLO = 0
    BEGIN_TERM = 1
    END_TERM = 2
    CONFIRM_OFF = 3
    ANNOUNCE_LEASE = 4
    STORED = 5
    FAILED_STOP = 6


_HELLO: Final = struct.Struct("<4Q2H11I")
_NODE: Final = struct.Struct("<I")
_VOTES: Final = struct.Struct("<2I")
_RECORD: Final = struct.Struct("<3I2H9I")
_ABSENCE: Final = struct.Struct("<Ii5B")
_TERM_MESSAGE: Final = struct.Struct("<2Q13I")
_TERM_MESSAGE_SIZE: Final = EXEC_HEADER.size + _TERM_MESSAGE.size

_HAS_COMPLETE_TABLES, _KEPT_DEVICE_VOTE, _IS_TWO_NODE, _HAS_OLD_VOTERS = 4, 8, 32, 128
_FENCE, _FENCE_REQUIRED, _TAKEOVER = 0x100, 0x200, 0x400
"""The fence policy's bits in the flags field of `_RECORD`.

The field's low byte is the `Use` mask of what the node holds without a lease. The `Use` mask of
`two_node_takeover` starts at the bit `_TAKEOVER`.
"""


class _Witness(NamedTuple):
    term: TermId
    has_complete_tables: bool
    kept_device_vote: bool
    voters: object
    """The member's quorum configuration, which is only compared with those of the other members.

    It is None if the member reports that an earlier configuration may still be in force.
    """


def _term_message(function: Function, term: TermId, *numbers: int, tail: bytes = b"") -> bytes:
    return codec.with_header(function, _TERM_MESSAGE.pack(*term, *(*numbers, *[0] * 13)[:13]) + tail)


def _digest(voter_set: VoterSet) -> int:
    return 1 + zlib.crc32(repr(tuple(voter_set)).encode()) // 2


class Release140:
    """Runs the 1.4.0 protocol while a member needs it, and passes received messages to `deliver`."""

    def __init__(
        self, context: Context, facts: Facts, deliver: Callable[[int, int, LedgerMessage | None], None]
    ) -> None:
        self._context = context
        self._facts = facts
        self._deliver = deliver
        self._last_term = NO_TERM
        """The last term of the old protocol, or NO_TERM after a later term without that protocol."""
        self.with_current_tables = self.with_current_services = frozenset[int]()
        """The members whose lock table, and whose service table, win a merge under the rules of 1.4.0."""
        self._witnesses: dict[int, _Witness] = {}
        self._has_term: bool | None = None
        """Whether the old protocol has a term in this ring, or None until that is announced."""
        self._sent: object = None
        self._announcements = self._acknowledged = 0
        self._has_failed_stop = False
        self._confirmed: set[int] = set()
        """The nodes for which this node has sent `CONFIRM_OFF` in the old protocol's current term."""

    @property
    def is_needed(self) -> bool:
        """True if a member of release 1.4.0 has a ledger."""
        return not self._context.previous_release.isdisjoint(self._context.members_with(SERVICE))

    def on_new_ring(self) -> None:
        if self._facts.memory.term.ring_seq > self._last_term.ring_seq:
            self._last_term = NO_TERM
        self._witnesses, self._has_term, self._sent = {}, None, None

    def adjusted(self, decision: Decision) -> Decision:
        """In a mixed ring, adjust the decision to the term that the 1.4.0 protocol has announced.

        Old and new members then use the same term id, and accept the same commands.
        """
        if not self._witnesses or decision.is_deciding:
            return decision
        if self._has_term is None:
            return decision._replace(is_deciding=True, term=None, clear=Use.NONE, settled=Use.NONE)
        term = decision.term and (self._last_term if self._has_term else decision.term)
        return decision._replace(accepts_commands=self._has_term, term=term)

    def given_up(self, nodeid: int, use: Use) -> Use:
        """Return the uses that a member gives up with a leave message for `use`.

        A 1.4.0 member sends leave messages only for the kinds of resource that it uses. The other nodes would
        have no proof for the remaining kinds, and would fence the member when it stops for its upgrade.

        To avoid that, its leave message for locks also counts for durable state. If the member hosts no
        services, the message counts for services too. This works because a 1.4.0 member that can be fenced
        always sends that message, and then stops using durable state.
        """
        if use is not Use.LOCKS or nodeid not in self._context.previous_release:
            return use
        return Use.ALL & ~Use.SERVICES if nodeid in self._facts.services.hosts else Use.ALL

    @property
    def leaving(self) -> Set[int]:
        """The 1.4.0 members that have sent a leave message for any use.

        Such a member may omit the lock service's leave message if it has no lock resource open. The lock
        service uses this set to record that these members have given up their locks, too.
        """
        return self._context.previous_release & self._facts.ring.left.keys()

    # Sending.

    def hellos(self, hello: Hello) -> list[bytes]:
        """Return the messages that carry this node's hello."""
        return ([self._old_hello(hello)] if self.is_needed else []) + self.translated(hello)

    def translated(self, message: LedgerMessage) -> list[bytes]:
        """Return the wire messages that carry a ledger message.

        In a mixed ring, the message is wrapped in an old `STORED` message with ring number 0, which 1.4.0
        members drop silently.
        """
        data = codec.encode(self._facts.ring.seq, message)
        if not self.is_needed:
            return [data]
        wrapped = _term_message(Function.STORED, NO_TERM, tail=data)
        if isinstance(message, ConfirmOff) and message.is_running and self._has_term:
            return [wrapped, _term_message(Function.CONFIRM_OFF, self._last_term, *message[1:])]
        return [wrapped]

    def _old_hello(self, hello: Hello) -> bytes:
        (wish, _, can_fence, times, *_), memory, ring = hello.status, hello.memory, self._facts.ring
        assert wish is not None
        voter_set, needed = voters(self._context), current_voters(self._context).needed
        flags = int(Use.ALL) | _FENCE * can_fence | _FENCE_REQUIRED * wish.requires_fence
        flags |= _TAKEOVER * wish.takeover
        absent = sorted((voter_set.nodes | memory.charters.nodes) - ring.members)
        numbers = wish.lease_ms, needed, flags, 1, 0, 0, 0, times.stop_ms, 0, 0, 0, wish.device_ms
        records = [_RECORD.pack(one, *numbers, _digest(voter_set)) for one in (self._facts.nodeid, *absent)]
        proven = {one.nodeid: one.proven for one in memory.waits}
        is_settled = Use.LOCKS | Use.SERVICES in memory.settled
        # Report that every absent node may hold resources. If the term is not settled, also report that the
        # node may have acted in another partition.
        doubts = True, False, not is_settled, False
        absences = [_ABSENCE.pack(one, 0, proven.get(one, 0), *doubts) for one in absent]
        bits = _HAS_COMPLETE_TABLES * (is_settled and self._last_term != NO_TERM)
        bits |= _KEPT_DEVICE_VOTE * memory.kept_device_vote | _IS_TWO_NODE * voter_set.two_node
        escorts = [_NODE.pack(one) for one in memory.escorts if one not in self._context.aisexec_members]
        votes = [_VOTES.pack(*pair) for pair in voter_set.votes]
        lists = escorts, records, absences, votes
        sums = voter_set.expected, voter_set.needed, voter_set.device, 0, 0, voter_set.tie_breaker
        head = _HELLO.pack(ring.seq, *self._last_term, 0, bits, hello.stopping_ms, *sums, *map(len, lists), 0)
        return codec.with_header(Function.HELLO, head + b"".join(entry for one in lists for entry in one))

    def update(
        self, decision: Decision, status: Status, off: Set[int], *, is_synced: bool
    ) -> Iterator[bytes]:
        """Yield the 1.4.0 messages that are due. `off` holds the nodes that have been confirmed off."""
        facts, ring = self._facts, self._facts.ring
        if not self._witnesses or decision.is_deciding:
            return
        if facts.nodeid == min(self._witnesses) and self._sent != (decision.term,):
            self._sent = (decision.term,)
            if decision.term is None:
                yield _term_message(Function.END_TERM, TermId(ring.seq, 0))
            else:
                kept_vote = self._witnesses[facts.nodeid].kept_device_vote and facts.voted_since < inf
                yield _term_message(Function.BEGIN_TERM, decision.term, kept_vote)
        # A 1.4.0 member that announces a new lease expects every member to store it and answer `STORED`. This
        # node can answer without storing the lease: it has `is_doubted` on disk, so even after a restart it
        # takes over only after proof, and never because a lease has expired.
        if self._has_term and is_synced and self._announcements > self._acknowledged:
            self._acknowledged = self._announcements
            digest = _digest(voters(self._context))
            yield _term_message(Function.STORED, self._last_term, self._announcements, digest)
        proven = {nodeid for nodeid in off if decision.has_left(nodeid, Use.ALL)} - self._confirmed
        for nodeid in sorted(proven) if self._has_term else ():
            self._confirmed.add(nodeid)
            yield _term_message(Function.CONFIRM_OFF, self._last_term, nodeid, False)
        if self._has_term and status.has_failed_stop != self._has_failed_stop:
            self._has_failed_stop = status.has_failed_stop
            yield _term_message(Function.FAILED_STOP, self._last_term, status.has_failed_stop)

    # Receiving.

    def messages(self) -> Mapping[int, Message]:
        table = {int(one): Message(partial(self._on_message, one), _TERM_MESSAGE_SIZE) for one in Function}
        return {**table, Function.HELLO: Message(self._on_hello, EXEC_HEADER.size + _HELLO.size)}

    def _on_hello(self, sender: int, data: bytes) -> None:
        ring_seq, term_seq, time, _, bits, stopping_ms, *numbers = _HELLO.unpack_from(data, EXEC_HEADER.size)
        start = EXEC_HEADER.size + _HELLO.size + numbers[6] * _NODE.size
        if start + numbers[7] * _RECORD.size > len(data):
            raise AnomalyError(f"ledger hello of {len(data)} bytes announces {numbers[7]} records")
        if ring_seq == self._facts.ring.seq and not self._facts.ring.is_synchronised:
            flags = bool(bits & _HAS_COMPLETE_TABLES), bool(bits & _KEPT_DEVICE_VOTE)
            votes_at = start + numbers[7] * _RECORD.size + numbers[8] * _ABSENCE.size
            votes = data[votes_at : votes_at + numbers[9] * _VOTES.size]
            same = None if bits & _HAS_OLD_VOTERS else (*numbers[:3], numbers[5], bits & _IS_TWO_NODE, votes)
            self._witnesses[sender] = _Witness(TermId(term_seq, time), *flags, same)
        if sender in self._context.previous_release:
            records = _RECORD.iter_unpack(data[start : start + numbers[7] * _RECORD.size])
            own = next((one for one in records if one[0] == sender), (0,) * 14)
            status = Status(None, can_fence=bool(own[3] & _FENCE), times=StopTimes(own[8]))
            self._deliver(sender, ring_seq, Hello(status, self._facts.memory, stopping_ms))

    def on_hellos(self) -> None:
        """Choose the tables that win a merge, as the old members do."""
        witnesses = self._witnesses
        complete = frozenset(nodeid for nodeid, one in witnesses.items() if one.has_complete_tables)
        self.with_current_tables, self.with_current_services = frozenset(), complete
        if len({one.term for one in witnesses.values()}) > 1:
            terms = {witnesses[nodeid].term for nodeid in complete}
            groups = ({nodeid for nodeid, one in witnesses.items() if one.term == term} for term in terms)
            covering = [frozenset(group) for group in groups if self._covers(group)]
            self.with_current_tables = covering[0] if len(covering) == 1 else frozenset()
            self.with_current_services = self.with_current_tables & complete
            if self._facts.nodeid not in self.with_current_tables:
                self._last_term = NO_TERM

    def _covers(self, nodes: Set[int]) -> bool:
        known = {one.voters for one in self._witnesses.values()}
        if len(known) > 1 or None in known:
            return False
        with_device = all(self._witnesses[nodeid].kept_device_vote for nodeid in nodes)
        return voters(self._context).covers(nodes, with_device=with_device)

    def _on_message(self, function: Function, sender: int, data: bytes) -> None:
        ring = self._facts.ring
        ring_seq, time, first, second, *_ = _TERM_MESSAGE.unpack_from(data, EXEC_HEADER.size)
        if not ring_seq:
            self._deliver(sender, *codec.decode(data[_TERM_MESSAGE_SIZE:]))
            return
        if ring_seq != ring.seq or sender not in self._witnesses:
            return
        message: LedgerMessage | None = None
        is_old = sender in self._context.previous_release
        if function is Function.BEGIN_TERM and sender == min(self._witnesses):
            self._last_term = TermId(ring_seq, time) if ring.is_synchronised else NO_TERM
            self._has_term, self._has_failed_stop, self._confirmed = True, False, set()
            self._announcements = self._acknowledged = 0
        elif function is Function.END_TERM and sender == min(self._witnesses):
            self._has_term = False
        elif TermId(ring_seq, time) != self._last_term:
            return
        elif function is Function.ANNOUNCE_LEASE:
            self._announcements += 1
        elif function is Function.CONFIRM_OFF and is_old and (ring.has_term or not second):
            message = ConfirmOff(NO_TERM, first, bool(second))
        elif function is Function.FAILED_STOP and is_old and sender in ring.statuses:
            message = ring.statuses[sender]._replace(has_failed_stop=bool(first))
        self._deliver(sender, ring_seq, message)
