"""Checks that a promotion of the electing agent loses no row without the operator's consent.

A row that a replica has applied is never lost, as with semi-synchronous replication. Of the rows that only
the primary has, those of LAG_MAX may be, and those that it has committed while its node had no quorum.

This holds as long as the replication itself has no fault.
`held_rows.py` covers those faults.
"""

from __future__ import annotations

from aisexec_tools.sim.cluster.agents import COMMITTED, HAS_ROWS
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.edits.newest_data import LAG_MAX
from aisexec_tools.sim.operations.logbook import Command

PROPERTY = "lost rows"


def check(history: History) -> None:
    """Compare the rows of each promoted replica with those that the primaries before it have committed."""
    if any(verb == "database" and fault[1] != "kill" for _, verb, fault in history.steps):
        return
    commits: dict[object, Notified] = {}
    promoted_at = 0.0
    for record in history.records:
        if not isinstance(record, Notified) or record.pid:
            continue
        if record.event == COMMITTED:
            commits[record.content[1]] = record
        elif record.event == HAS_ROWS:
            lost = [commits.pop(row) for row in list(commits) if row not in record.content[1]]
            if _is_too_much(lost) and not _has_consent(history, promoted_at, record.at):
                text = f"node {record.incarnation[0]} is promoted without {len(lost)} rows"
                raise Violation(PROPERTY, f"{text} of node {lost[0].incarnation[0]}", (lost[0], record))
            promoted_at = record.at


def _is_too_much(lost: list[Notified]) -> bool:
    if any(commit.content[2] for commit in lost):
        return True
    with_quorum = [commit.at for commit in lost if commit.content[3]]
    return bool(with_quorum) and with_quorum[-1] - with_quorum[0] > LAG_MAX


def _has_consent(history: History, since: float, until: float) -> bool:
    commands = (entry for entry in history.logbook if isinstance(entry, Command))
    consents = (command for command in commands if "--accept-data-loss" in command.argv)
    return any(since <= command.at <= until for command in consents)
