"""Checks that a promoted replica has the acknowledged writes to its data, whatever the services were called.

Each primary acknowledges numbered writes. Without the operator's consent, a promoted replica has followed the
previous primary of its data, and may lack only that primary's last writes: those of LAG_MAX, and those that
it acknowledged while its node had no quorum and so could record nothing.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.edits.observations import Holding
from aisexec_tools.sim.edits.writes import WRITE_INTERVAL, Writes
from aisexec_tools.sim.operations.logbook import Command

PROPERTY = "newest data"

LAG_MAX: Final = 10.0
"""The guarantee's five seconds, and the time in which a ring notices the loss of the replica's node."""


def check(history: History) -> None:
    for new in history.edits.primaries:
        writes = Writes(history, new.resource, new.since)
        lost = writes.acknowledged[writes.last_received(new.nodeid) :]
        if not lost:
            continue
        old = lost[-1].primary
        # A promotion waits for its record, so no lag excuses a replica that has never followed the primary.
        has_followed = any(write.primary is old for write in writes.acknowledged[: -len(lost)])
        lag = WRITE_INTERVAL * sum(bool(write.quorum) for write in lost)
        if (lag > LAG_MAX or not has_followed) and not _has_consent(history, old, new):
            numbers = f"{lost[0].number} to {lost[-1].number}"
            text = f"{new} was promoted at {new.since:.3f} without the writes {numbers} of {old}"
            raise Violation(PROPERTY, text)


def _has_consent(history: History, old: Holding, new: Holding) -> bool:
    """Return True if the operator has accepted the loss of the service's data between two promotions."""
    commands = (entry for entry in history.logbook if isinstance(entry, Command))
    words = {"promote", new.service, "--accept-data-loss"}
    return any(old.since <= command.at <= new.since and words <= set(command.argv) for command in commands)
