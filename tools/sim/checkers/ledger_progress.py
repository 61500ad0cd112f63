"""Checks that the ledger lets the cluster serve again after all faults have healed, without an operator.

At the end, a ring with nothing to wait for has a term that is clear. With all nodes present and equal votes
in their files, it has one charter.

`standing` says which rings may have to wait for a fence or an operator. The only other exception is that
a change of the charter lasts until the members with a ledger cover, and until their files agree.

With `wait_for_all`, each node's own quorum counts.
"""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.services.ledger.charter import Use
from aisexec_tools.sim.checkers import standing
from aisexec_tools.sim.checkers.calls import programs, snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Reconfigured, Snapshot, Synchronised, Violation
from aisexec_tools.sim.cluster.ledger_snapshot import LEDGER, LedgerSnapshot

PROPERTY = "ledger progress"


def check(history: History) -> None:
    records = snapshots_of(history, LEDGER, "rest")
    if history.corrupted or history.settled_at is None or not records:
        return
    at = min(record.at for record in records)
    if not standing.must_have_taken_over(history, at):
        return
    is_complete = set(history.alive) >= standing.weights(history).keys()
    must_have_committed = is_complete and _must_have_committed(history, records, at)
    for record in records:
        if standing.waits_for_all(history, record.incarnation):
            continue
        if problem := _problem(record.content, is_complete, must_have_committed):
            text = f"{name(record.incarnation)} {problem}, but has nothing to wait for"
            raise Violation(PROPERTY, text, (record,))


def _problem(ledger: LedgerSnapshot, is_complete: bool, must_have_committed: bool) -> str:
    if not ledger.has_term:
        return "has no term"
    # The stop times of an absent node's services are not known here. "Failover repairs" bounds that wait.
    excused = Use.NONE if is_complete else Use.SERVICES & ~ledger.needs_proof
    if awaited := Use.ALL & ~(ledger.clear | excused):
        return f"has a term that is not clear for {awaited.name}"
    if is_complete and not ledger.may_hold:
        return "may hold nothing"
    if must_have_committed and (ledger.charters > 1 or ledger.is_doubted):
        return f"has {ledger.charters} charters" if ledger.charters > 1 else "doubts its charter"
    return ""


def _must_have_committed(history: History, records: Sequence[Snapshot], at: float) -> bool:
    """Return True if a ring of all nodes can drop all charters but one, and has had the time to obey that."""
    has_nodelist = history.votes is None or not history.votes.unlisted
    if has_nodelist and len({record.content.configured for record in records}) > 1:
        return False
    with_ledger = standing.weights(history).keys() - history.corosync
    if not standing.is_majority(history, with_ledger):
        return False
    if history.corosync and history.votes.two_node:
        return False  # only all nodes cover by a proof-only charter
    changes = [one.at for one in history.records if isinstance(one, Synchronised | Reconfigured)]
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    changes += (call.called.at for call in calls if call.request == "amf.order")
    return max(history.healed_at, *changes) + history.takeover_time + standing.TERM_TIME <= at
