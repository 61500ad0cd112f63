"""Checks that no promotion gives up an acknowledged row that could have been kept, unless an operator agrees.

The only rows that may be lost are those that no replica had received, within the limit for staleness, of a
primary that was lost or had failed. A row in a relay log counts as received, in a diverged replica until a
restart discards it. Redis does not wait for a replica, so its row counts only if that replica could have been
promoted.
"""

from __future__ import annotations

from math import inf

from aisexec_tools.sim.cluster.agents import ELECTING
from aisexec_tools.sim.cluster.data_witness import GIVEN_UP, Loss
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.operations.logbook import Command

PROPERTY = "held rows"


def check(history: History) -> None:
    """Check each promotion of MariaDB or Redis that lacks acknowledged rows."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    promotions: dict[str, list[float]] = {}
    for record in history.records:
        if not isinstance(record, Notified) or record.pid or record.event not in ("promoted", GIVEN_UP):
            continue
        times = promotions.setdefault(record.content[0].rpartition("=")[2], [-inf])
        if record.event == "promoted":
            times.append(record.at)
        elif not _has_consent(history, max(at for at in times if at < record.at), record.at):
            _check_losses(record)


def _check_losses(record: Notified) -> None:
    _, agent, losses = record.content
    for loss in losses:
        if why := _why_to_keep(loss, agent):
            still = f" Nodes {list(loss.holders)} still have it." if loss.holders else ""
            text = (
                f"node {record.incarnation[0]} is promoted without {len(losses)} acknowledged rows. Node"
                f" {loss.row.nodeid} has written {loss.row.gtid} at {loss.row.at:.3f}, and {why}.{still}"
            )
            raise Violation(PROPERTY, text, (record,))


def _why_to_keep(loss: Loss, agent: str) -> str:
    if loss.was_received and agent == ELECTING:
        return "a replica has received it"
    if loss.is_at_hand:
        return "a replica that was level has it"
    if loss.is_final:
        return "was sound when it was demoted"
    return "has served beyond the limit for staleness" if loss.is_overdue else ""


def _has_consent(history: History, since: float, until: float) -> bool:
    commands = (entry for entry in history.logbook if isinstance(entry, Command))
    return any(since <= one.at <= until and "--accept-data-loss" in one.argv for one in commands)
