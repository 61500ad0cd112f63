"""The checkpoints of which no member has a complete copy, although an absent node may have one.

A merge drops such a checkpoint. Until it returns or counts as lost, this node refuses its clients' calls on
it, and opens of its name, with TRY_AGAIN. The members tell each other in their digests what they miss, so a
node that has just started waits as well. The merge itself does not depend on any of this.

A program may have created another checkpoint of the same name during the partition. If that one has never
been written to, its calls wait too. If it is an ordinary checkpoint with writes, it stays usable, and can win
the next merge.

The wait for an ordinary checkpoint ends early if every other node is fenced, is confirmed off, or has
returned without it, unless the members have never met one of them. Any wait ends as soon as a member knows
that the checkpoint was deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from math import inf

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.ckpt.limits import (
    CKPT_CONFLICTS_LOGGED_MAX,
    CKPT_MISSING_MAX,
    CKPT_MISSING_SECONDS,
)
from aisexec.services.data.ckpt.merge import listed_nodes, quoted
from aisexec.services.data.ckpt.messages import Absence, CheckpointId
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec.totem.types import LOG_WARNING


class Missing:
    """Decides for how long this node waits for a checkpoint."""

    def __init__(self, context: Context, registry: Registry, is_off: Callable[[int], bool]) -> None:
        """`is_off` returns True if an absent node's daemon is known to have ended."""
        self._context = context
        self._registry = registry
        self._is_off = is_off
        self._absences: dict[CheckpointId, Absence] = {}
        self._names: dict[bytes, CheckpointId] = {}
        """The linked checkpoints among `_absences`."""
        self._logged: set[CheckpointId] = set()
        self._members = frozenset[int]()
        """The nodes that took part in the last merge."""
        self._is_synchronised = False
        self._counted_at = inf
        """The time up to which the remaining waits are reduced, or infinity while they do not run."""
        self._alarm: Alarm | None = None

    # Clients.

    def refuses(self, ident: CheckpointId | None) -> bool:
        """Return True if a call must be tried again later, because its checkpoint may still return."""
        return ident in self._absences

    def refuses_name(self, name: bytes) -> bool:
        """Do as `refuses` does for an open or an unlink, unless a namesake has been written to."""
        namesake = self._registry.table.named(name)
        return (namesake is None or not namesake.last_update) and self.refuses(self._names.get(name))

    def refuses_namesake(self, checkpoint: Checkpoint) -> bool:
        """Do as `refuses` does for a call on an empty checkpoint that has the name of a missing one.

        A node can bring it into the ring with open handles. Its first change could make it win the merge.
        """
        if checkpoint.last_update or checkpoint.unlinked:
            return False
        return self.refuses(self._names.get(checkpoint.name))

    # Ring changes.

    def stop(self) -> None:
        """Decide nothing until the next merge, which may bring the checkpoints back."""
        self._count_down()
        self._is_synchronised = False
        self._counted_at = inf

    def before_merge(self, uncertain: Iterable[Checkpoint]) -> Sequence[Absence]:
        """Add the checkpoints that the merge may drop from this node, and return all for the digest."""
        # A node that was absent from the last ring can have a copy as well.
        holders = self._members.union(self._context.options.addresses, self._context.options.learned)
        for one in uncertain:
            self._add(Absence(one.id, one.name, one.unlinked, one.durable, CKPT_MISSING_SECONDS, holders))
        return list(islice(self._absences.values(), CKPT_MISSING_MAX))

    def on_merged(
        self, reported: Iterable[Absence], members: frozenset[int], is_kept: Callable[[Absence], bool]
    ) -> None:
        """Add what the members have reported, and forget the checkpoints that the merge has kept."""
        for absence in reported:
            if absence.id in self._absences or len(self._absences) < CKPT_MISSING_MAX:
                self._add(absence)
        self._members = members
        deleted = self._registry.tombstones
        self._keep(
            one._replace(holders=one.holders - members)
            for one in self._absences.values()
            if not is_kept(one) and (one.id not in deleted or one.id in self._logged)
        )

    def on_synchronised(self) -> None:
        self._is_synchronised = True
        self.review()

    def _add(self, absence: Absence) -> None:
        known = self._absences.get(absence.id, absence)
        self._absences[absence.id] = absence._replace(
            unlinked=absence.unlinked or known.unlinked,
            durable=absence.durable or known.durable,
            remaining=min(absence.remaining, known.remaining),
            holders=absence.holders | known.holders,
        )

    def _keep(self, absences: Iterable[Absence]) -> None:
        self._absences = {one.id: one for one in absences}
        self._names = {one.name: one.id for one in self._absences.values() if not one.unlinked}
        self._logged &= self._absences.keys()

    # The end of the wait.

    def review(self) -> None:
        """Give up what can no longer return. Call this when quorum, durable state or the ledger changes."""
        if not self._is_synchronised or not self._absences:
            return
        self._count_down()
        context = self._context
        has_quorum = context.quorate or not context.options.votequorum
        self._counted_at = context.now if has_quorum else inf
        lost = {one.id: one for one in self._absences.values() if self._is_lost(one, has_quorum)}
        if lost:
            self._keep(one for one in self._absences.values() if one.id not in lost)
        new = [one for one in self._absences.values() if one.id not in self._logged]
        self._logged.update(one.id for one in new)
        self._log([*map(_loss_warning, lost.values()), *map(_wait_warning, new)])
        if self._alarm is not None:
            self._alarm.cancel()
        waits = [one.remaining for one in self._absences.values() if not one.durable]
        self._alarm = context.call_later(min(waits), self.review) if waits and has_quorum else None

    def _count_down(self) -> None:
        elapsed = self._context.now - self._counted_at
        if elapsed > 0:
            for one in self._absences.values():
                # Whole microseconds keep a rounding error from leaving a wait too short for the clock.
                remaining = max(0.0, round(one.remaining - elapsed, 6))
                self._absences[one.id] = one._replace(remaining=remaining)

    def _is_lost(self, absence: Absence, has_quorum: bool) -> bool:
        if absence.id in self._registry.tombstones:
            return True
        if absence.durable:  # durable state resumes only from the newest state
            return self._registry.is_writable()
        return has_quorum and (not absence.remaining or all(map(self._is_off, absence.holders)))

    def _log(self, warnings: Sequence[str]) -> None:
        for warning in warnings[:CKPT_CONFLICTS_LOGGED_MAX]:
            self._context.log(LOG_WARNING, warning)
        if (more := len(warnings) - CKPT_CONFLICTS_LOGGED_MAX) > 0:
            self._context.log(LOG_WARNING, f"{more} more unavailable or lost checkpoints not logged")


def _loss_warning(absence: Absence) -> str:
    text = f"Checkpoint {quoted(absence.name)} is lost: no remaining node has a complete copy"
    return f"{text}. Its programs get BAD_HANDLE, and must create it again"


def _wait_warning(absence: Absence) -> str:
    if absence.durable:
        awaited = "durable state"
    elif absence.holders:
        awaited = (
            f"{listed_nodes(absence.holders)}, for at most {absence.remaining:.0f} s with quorum."
            " Bring such a node back. If all are off, `aisctl node confirm-off` gives the checkpoint up"
        )
    else:
        awaited = "quorum"
    name = quoted(absence.name)
    return f"Checkpoint {name} is unavailable: no member has a complete copy. Its calls wait for {awaited}"
