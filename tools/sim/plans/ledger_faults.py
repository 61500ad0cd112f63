"""Planted faults in the ledger: one for each clause of tests/model/ledger.pml, and those that services share.

The clause TERM_EVERY has the fault `ledger-term-every`, and so on.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from aisexec.services.base.newest_quorum import NewestQuorum
from aisexec.services.data.lck.doubts import Doubts
from aisexec.services.data.lck.engine import Lck
from aisexec.services.ledger import changes, decision, terms
from aisexec.services.ledger.charter import Charters, Use
from aisexec.services.ledger.decision import Claim, Decision
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import Facts, Wait
from aisexec.totem.types import Configuration
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("world")
mutation = MUTATIONS.add

TWO_HOLDERS = "lock exclusion", "one active"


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


def oldest_table_wins() -> Patches:
    """Let a merge prefer the partition that had quorum first. By rule REPORT, that alone must be safe."""
    return [(NewestQuorum, "of", lambda self, ring_seq: 2**40 - ring_seq)]


def trusts_the_table() -> Patches:
    """Take the set of the claim OWN from the table, against rule REPORT.

    The epochs almost always pick a table that is right, which would hide the fault, so they are reversed.
    """
    return [(Ledger, "all_report", lambda self, members: False), *oldest_table_wins()]


@mutation("ledger-term-every", "a majority by one charter is enough for a term", *TWO_HOLDERS)
def _term_every() -> Patches:
    def by_any(self: Charters, nodes: Set[int], *, with_device: bool) -> bool:
        return any(one.voters.is_majority(nodes, with_device=with_device) for one in self.each)

    return [(Charters, "is_majority", by_any)]


@mutation("ledger-continue-most", "a single witness continues a term", *TWO_HOLDERS)
def _continue_most() -> Patches:
    return [(terms, "are_enough", lambda charters, witnesses, with_device: True)]


@mutation("ledger-continue-all", "a proof-only term continues with members that missed it", *TWO_HOLDERS)
def _continue_all() -> Patches:
    return [(terms, "are_all", lambda charters, witnesses, members: True)]


@mutation("ledger-continue-device", "the device is a witness although it has voted for others", *TWO_HOLDERS)
def _continue_device() -> Patches:
    return [(terms, "device_is_witness", lambda facts, witnesses: True)]


@mutation("ledger-lease-settled", "any term renews the lease of locks", "lock exclusion")
def _lease_settled() -> Patches:
    on_changed = Lck._on_ledger_changed

    def renew(self: Lck) -> None:
        on_changed(self)
        if self._synchronised and self._ledger.decision.term is not None:
            self._lease.valid = True

    return [(Lck, "_on_ledger_changed", renew)]


@mutation("ledger-lease-shortest", "a node uses the longest lease of its charters", *TWO_HOLDERS)
def _lease_shortest() -> Patches:
    return [(Charters, "own_lease", Charters.awaited_lease)]


@mutation("ledger-release-longest", "a term waits for the shortest lease of its charters", *TWO_HOLDERS)
def _release_longest() -> Patches:
    return [(Charters, "awaited_lease", Charters.own_lease)]


@mutation("ledger-release-device", "a fresh term does not wait for the device's timeout", *TWO_HOLDERS)
def _release_device() -> Patches:
    return [(terms, "device_overlap", lambda charters, members: 0.0)]


@mutation("ledger-start-clear", "a settled term grants what no member holds", *TWO_HOLDERS)
def _start_clear() -> Patches:
    return [(Decision, "claim", lambda self, use: Claim.EVERYTHING if use in self.settled else Claim.NOTHING)]


@mutation("ledger-report-sole", "free locks are reported under a proof-only charter", *TWO_HOLDERS)
def _report_sole() -> Patches:
    return [(Doubts, "are_known", lambda self, decision: decision.lineage == self._lineage)]


@mutation("ledger-report-lineage", "a node that has missed a term reports free locks", *TWO_HOLDERS)
def _report_lineage() -> Patches:
    return [(Doubts, "are_known", lambda self, decision: decision.is_sole and self._lineage is not None)]


@mutation("ledger-report-open", "an early term counts as a clear one for free locks", *TWO_HOLDERS)
def _report_open() -> Patches:
    on_configuration = Lck.on_configuration

    def with_early_term(self: Lck, change: Configuration) -> None:
        facts = self._ledger.facts
        stage = facts.ring.stage
        was_early = stage.has_agreed and not stage.is_synchronised
        if was_early and facts.memory.charters.nodes <= facts.ring.members:
            self._doubts.on_clear(facts.lineage)
        on_configuration(self, change)

    return [(Lck, "on_configuration", with_early_term)]


@mutation("ledger-start-settled", "any term passes on what its members hold", *TWO_HOLDERS)
def _start_settled() -> Patches:
    """The next holder needs a lease, which would hide the fault. But leases follow the claim, too."""

    def claim(self: Decision, use: Use) -> Claim:
        if use in self.clear:
            return Claim.EVERYTHING
        return Claim.NOTHING if self.term is None else Claim.OWN

    return [(Decision, "claim", claim)]


@mutation("ledger-change-clear", "a term commits a charter while it awaits a node", *TWO_HOLDERS)
def _change_clear() -> Patches:
    """A member obeys a shorter lease only after the longer one, and that delay would hide the fault.

    So `is_obeyed` is patched too, which is harmless by itself while no member holds anything.
    """
    return [(changes, "is_clear", lambda decision: True), (changes, "is_obeyed", lambda facts, wanted: True)]


@mutation("ledger-change-stored", "a term commits a charter that is not on the members' disks", *TWO_HOLDERS)
def _change_stored() -> Patches:
    return [(changes, "is_stored", lambda facts, decision, wanted: True)]


@mutation("ledger-change-obeyed", "a term commits a shorter lease than a guard enforces", *TWO_HOLDERS)
def _change_obeyed() -> Patches:
    return [(changes, "is_obeyed", lambda facts, wanted: True)]


@mutation("ledger-change-cover", "a term that needs the device's vote commits a charter", *TWO_HOLDERS)
def _change_cover() -> Patches:
    return [(changes, "covers", lambda charters, disks: True)]


@mutation("ledger-empty-doubt", "a node that has lost its disk asks for no proof", *TWO_HOLDERS)
def _empty_doubt() -> Patches:
    return [(terms, "is_doubted", lambda facts, memories, charters: False)]


@mutation("ledger-empty-cover", "a single intact disk ends the doubt", *TWO_HOLDERS)
def _empty_cover() -> Patches:
    return [(terms, "are_intact", lambda facts, charters: True)]


@mutation("ledger-continue-doubt", "a doubted term replaces the charters of an intact disk", *TWO_HOLDERS)
def _continue_doubt() -> Patches:
    return [(terms, "keeps_disks", lambda facts, charters, witnesses: True)]


@mutation("ledger-release-charter", "a member's own files say which nodes need a fence", *TWO_HOLDERS)
def _release_charter() -> Patches:
    """As in the model, the last node's files name no host and no fence device."""
    unfenced = decision.unfenced

    def by_own_files(facts: Facts, wait: Wait) -> Use:
        return Use.NONE if facts.nodeid == max(facts.memory.charters.nodes) else unfenced(facts, wait)

    return [(decision, "unfenced", by_own_files)]


@mutation("ledger-lease-term", "a restarted node trusts a disk that has missed a commit", *TWO_HOLDERS)
def _lease_term() -> Patches:
    start = Ledger.start

    def start_trusting(self: Ledger) -> None:
        self.facts.are_charters_current = True
        start(self)

    return [(Ledger, "start", start_trusting)]


@mutation("ledger-lease-asked", "an early term renews the lease of a node that has not asked", *TWO_HOLDERS)
def _lease_asked() -> Patches:
    add_lease = Ledger.add_lease

    def on_first_node(self: Ledger, is_held: Callable[[], bool]) -> None:
        if self.context.nodeid == 1:
            add_lease(self, is_held)

    return [(Ledger, "add_lease", on_first_node), (decision, "renewable", lambda facts: facts.memory.settled)]


@mutation("ledger-release-renewed", "the wait for a node ignores its renewals in an early term", *TWO_HOLDERS)
def _release_renewed() -> Patches:
    return [(terms, "after_early_term", lambda facts, earlier, renewed: earlier)]


@mutation("ledger-release-open", "a member stays released after its early term was opened", *TWO_HOLDERS)
def _release_open() -> Patches:
    open_term = Ledger._open_term

    def keeping_releases(self: Ledger) -> None:
        for wait in self.facts.memory.waits:
            self.leave(wait.nodeid, wait.released)
        open_term(self)

    return [(Ledger, "_open_term", keeping_releases)]


@mutation("ledger-never-commits", "a term keeps all its charters for ever", "ledger progress")
def _never_commits() -> Patches:
    return [(changes, "is_stored", lambda facts, decision, wanted: False)]
