"""Planted faults in the ledger, which the mutations of locks and AMF share."""

from __future__ import annotations

from aisexec.services.ledger import terms
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim, Decision
from aisexec_tools.sim.plans.mutation import Patches


def no_lease() -> Patches:
    """Release an absent node without waiting for its lease."""
    return [(terms, "takeover_time", lambda lease: 0.0)]


def never_waits() -> Patches:
    """Let a fresh term wait for no absent node."""
    fresh = terms._fresh
    return [(terms, "_fresh", lambda facts, memories, now: fresh(facts, memories, now)._replace(waits=()))]


def keeps_nothing() -> Patches:
    """Let a node of a `two_node` cluster lose what it holds when its peer is lost."""

    def all_or_nothing(self: Decision, use: Use) -> Claim:
        return Claim.EVERYTHING if use in self.clear else Claim.NOTHING

    return [(Decision, "claim", all_or_nothing), (Decision, "may_be_replaced", lambda self, use: True)]
