"""Planted faults in the ledger, which the mutations of locks and AMF share."""

from __future__ import annotations

from aisexec.services.ledger import state, term
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.messages import Claim, Use
from aisexec_tools.sim.plans.mutation import Patches


def no_lease() -> Patches:
    """Release an absent node without waiting for its lease."""
    return [(module, "wait_ms", lambda record, default: 0) for module in (term, state)]


def never_blind() -> Patches:
    """Suspect no node, so that a term does not wait for nodes that it knows nothing of."""
    return [(term.Term, "suspects", property(lambda self: set()))]


def keeps_nothing() -> Patches:
    """Let a node of a `two_node` cluster lose what it holds when its peer is lost."""
    claim = Ledger.claim

    def all_or_nothing(self: Ledger, use: Use) -> Claim:
        return Claim.NOTHING if claim(self, use) is Claim.OWN else claim(self, use)

    return [(Ledger, "claim", all_or_nothing), (Ledger, "may_be_replaced", lambda self, use: True)]
