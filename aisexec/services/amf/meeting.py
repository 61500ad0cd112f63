"""When nodes meet: whose table counts, and whose amf.conf."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from aisexec.icmap import text
from aisexec.services.amf.facts import facts
from aisexec.services.amf.greetings import Greeting
from aisexec.services.amf.messages import (
    KNOWS_RETURN,
    SERVICE,
    AmfOp,
    Entry,
    Function,
    is_continue,
    pack_entry,
    unpack_entries,
)
from aisexec.services.amf.table import Table
from aisexec.services.base import Context
from aisexec.services.cmap.runtime_keys import FORCE_GATHER
from aisexec.services.exchange import Exchange, Origin, State, Version
from aisexec.services.messages import exec_id
from aisexec.services.timers import Alarm
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

DISAGREEMENT_TIME = 1.0
"""Seconds that nodes have to change to the same amf.conf."""


class Agreement(NamedTuple):
    """What all come to."""

    winner: Version[Entry] | None
    merged: bool
    """Nodes knew different things."""
    present: frozenset[int]
    """Those that have the amf.conf of the winner, ..."""
    takes_part: bool
    """... and whether this node has."""


class Meeting:
    """One node's part."""

    def __init__(self, context: Context, table: Callable[[], Table]) -> None:
        self._context = context
        self._table = table
        self.quorate_ring = 0
        """Number of the newest ring with quorum that is known here."""
        self._disagreement: Alarm | None = None
        self._origin = Origin(0, context.nodeid)
        self._differ = False
        self.unheard: set[int] = set()
        """Nodes that have said nothing by the file that this one has read last."""
        self._operations = 0
        """Delivered since nodes were in step, whatever file they are by."""
        self._reloads = 0
        """A checksum of the files since then, and of their places among the operations."""
        self.counting: set[int] = set()
        """Nodes that make one, too: to others it would look as if all knew different things."""
        self._last_ring = self._ring = 0
        self._all_came_along = False
        self._exchange = self._new_exchange(0, self._origin)

    def _new_exchange(self, ring_seq: int, origin: Origin) -> Exchange[Entry]:
        self._told_digest = self._table().cluster.digest
        state = State(ring_seq, self.quorate_ring, self._told_digest, origin)
        ident = exec_id(SERVICE, Function.STATE)
        return Exchange(self._context.nodeid, ident, state, self._packed, unpack_entries)

    def _packed(self) -> Iterator[bytes]:
        return map(pack_entry, facts(self._table()))

    def reloaded(self) -> None:
        """Nodes that come to the same file at different places have passed over different operations."""
        step = f"{self._operations} {self._table().cluster.digest}"
        self._reloads = zlib.crc32(step.encode(), self._reloads)
        self.unheard = set(self._table().present) - {self._context.nodeid}

    @property
    def is_one_table(self) -> bool:
        """All have heard the same.  Else each side may give out the same work."""
        return not (self._differ or self.unheard)

    def is_by_our_file(self, nodeid: int, op: AmfOp) -> bool:
        """Of each operation that is delivered."""
        self._operations += 1
        if is_continue(op, KNOWS_RETURN):
            self.counting.discard(nodeid)
            if op.unit & Greeting.COUNTS_RELOADS:
                self.counting.add(nodeid)
        if op.digest != self._table().cluster.digest:
            return False
        self.unheard.discard(nodeid)
        return True

    def begin(self, ring_seq: int, trans: Sequence[int], members: Sequence[int]) -> None:
        """In a new ring; trans: those that come from the same one as this node."""
        self._last_ring, self._ring = self._ring, ring_seq
        self._all_came_along = set(members) <= set(trans)
        here = self._context.nodeid
        origin = Origin(0, here)
        if self._origin.ring_seq:  # nodes that have changed to different files know different things
            files = self._table().cluster.digest ^ self._reloads * (self._table().present <= self.counting)
            origin = Origin(self._origin.ring_seq ^ files, min({*trans, here}))
        self._exchange = self._new_exchange(ring_seq, origin)

    def speak(self) -> bool:
        """Say what we know; see Service.sync_process."""
        return self._exchange.speak(self._context.members_with(SERVICE), self._context.multicast)

    def hear(self, nodeid: int, message: bytes) -> None:
        """What another one knows."""
        self._exchange.hear(nodeid, message)

    def agreement(self) -> Agreement:
        """Everybody has heard the same."""
        digests = {nodeid: state.latest for nodeid, state in self._exchange.heard.items()}
        versions, own = self._exchange.versions(), self._table().cluster.digest
        winner = min(versions, key=lambda version: _precedence(version, digests), default=None)
        agreed = digests[min(winner.members)] if winner is not None else own
        present = frozenset(
            each for each in self._context.members_with(SERVICE) if digests.get(each) == agreed
        )
        self._compare_files(digests, agreed)
        return Agreement(winner, len(versions) > 1, present, own == agreed)

    def end(self, ring_seq: int, *, takes_part: bool) -> None:
        """Who takes part knows from now on what all of this ring know."""
        self.quorate_ring = self._exchange.quorate_ring if takes_part else 0
        self._operations = self._reloads = 0
        self._differ, self.unheard = False, set()
        if self._told_digest != self._table().cluster.digest:  # a reload has come in between
            self.files_differ()
        self.counting &= set(self._context.members)
        self._origin = Origin(ring_seq, 0) if takes_part else Origin(0, self._context.nodeid)

    def is_latest(self, winner: Version[Entry]) -> bool:
        """All come from one ring with quorum: nobody can have had a later one."""
        return self._all_came_along and winner.quorate_ring >= self._last_ring

    def _compare_files(self, digests: Mapping[int, int], agreed: int) -> None:
        """Who has another amf.conf than most runs nothing."""
        table = self._table()
        others = frozenset(nodeid for nodeid, digest in digests.items() if digest != agreed)
        before, table.strangers = table.strangers, others
        if not others or others == before:
            return
        names = self._context.options.names
        both = others, digests.keys() - others
        told = [" ".join(names.get(nodeid, str(nodeid)) for nodeid in sorted(some)) for some in both]
        words = f"{told[0]}: other amf.conf than {told[1]}; nothing is started there until it is the same"
        self._context.log(LOG_WARNING, words)

    def files_differ(self) -> None:
        """Or did, until a reload: who has which amf.conf is found out when a ring begins."""
        self._differ = True
        if self._disagreement is None:
            self._disagreement = self._context.call_later(DISAGREEMENT_TIME, self._compare_soon)

    @property
    def will_compare(self) -> bool:
        """In a new ring."""
        return self._disagreement is not None

    def _compare_soon(self) -> None:
        """Not if another node has just begun with it: who is told so while he gathers gives all others up."""
        if self._context.is_up_to_date:
            self._compare_again()
        else:
            self._disagreement = self._context.call_later(DISAGREEMENT_TIME, self._compare_again)

    def _compare_again(self) -> None:
        self._disagreement = None
        if not self._differ:
            return
        self._context.log(LOG_NOTICE, "Nodes have different amf.conf files now: they compare them again")
        self._context.map.set(FORCE_GATHER, text("yes"))


def _precedence(version: Version[Entry], digests: Mapping[int, int]) -> tuple[int, int, int, int]:
    """The smallest counts: that of the newest ring with quorum, then what most nodes have."""
    lowest = min(version.members)
    alike = sum(digest == digests[lowest] for digest in digests.values())
    return -version.quorate_ring, -alike, -len(version.members), lowest
