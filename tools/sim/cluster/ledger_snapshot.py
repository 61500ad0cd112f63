"""A snapshot of a node's ledger, which is taken when a run is at rest."""

from __future__ import annotations

from functools import reduce
from operator import or_
from typing import Final, NamedTuple

from aisexec.services.ledger.charter import Use, Voters
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.settings import configured_charter

LEDGER: Final = "ledger"
"""The `service` of the ledger's snapshots."""


class LedgerSnapshot(NamedTuple):
    """What one node may do, and by which charters. The defaults are those of a healthy cluster."""

    has_term: bool = True
    clear: Use = Use.ALL
    needs_proof: Use = Use.NONE
    """The uses for which an absent node is awaited that no time releases."""
    may_hold: bool = True
    charters: int = 1
    is_doubted: bool = False
    configured: Voters | None = None
    """The voters in the node's file."""


def snapshot_of(ledger: Ledger) -> LedgerSnapshot:
    decision, charters = ledger.decision, ledger.facts.memory.charters
    unproven = (one.needs_proof & ~one.wait.released for one in decision.absences.values())
    return LedgerSnapshot(
        decision.term is not None,
        decision.clear,
        reduce(or_, unproven, Use.NONE),
        decision.may_hold,
        len(charters.each),
        charters.is_doubted,
        configured_charter(ledger.context).voters,
    )
