"""Check that a client that keeps reading events is never disconnected: senders must be slowed instead."""

from __future__ import annotations

from typing import Final

from aisexec_ipc.server.stats import CutOff
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, ProgramDelivered, ProgramEnded, Violation

PROPERTY = "readers"

READS: Final = 0.5
"""A client counts as reading if it received a message within this many seconds."""


def check(history: History) -> None:
    read_at: dict[int, float] = {}
    for record in history.records:
        if isinstance(record, ProgramDelivered):
            read_at[record.pid] = record.at
        if not isinstance(record, ProgramEnded) or not record.how.startswith(CutOff.EVENTS.value):
            continue
        if record.at - read_at.get(record.pid, float("-inf")) < READS:
            text = (
                f"program {record.pid} on {name(record.incarnation)} was disconnected while reading:"
                f" {record.how}"
            )
            raise Violation(PROPERTY, text, (record,))
