"""Dates the demotion of a paused primary back to the pause, after which it has accepted no write."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import History, Notified, Record


def with_exact_demotions(history: History) -> list[Record]:
    """Return the records in order. A primary that is thawed before its demotion keeps its dates."""
    records: list[Record] = []
    frozen: dict[str, int] = {}
    """The position of the record with which each component's current pause began."""
    for record in history.records:
        if isinstance(record, Notified) and not record.pid:
            if record.event == "frozen":
                frozen[record.content[0]] = len(records)
            elif record.event in ("thawed", "ended", "promoted"):
                frozen.pop(record.content[0], None)
            elif record.event == "demoted" and record.content[0] in frozen:
                position = frozen.pop(record.content[0])
                records[position] = record._replace(at=records[position].at)
                continue
        records.append(record)
    return records
