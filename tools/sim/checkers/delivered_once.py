"""Check basic delivery: each node delivers only sent messages, at most once (EVS, specification 1).

All nodes that deliver a message do so in the configuration in which a member sent it.
"""

from __future__ import annotations

from collections import Counter

from aisexec_tools.sim.checkers.index import Index, Message, Tenure, index, name, show
from aisexec_tools.sim.cluster.history import Delivered, History, Submitted, Violation

PROPERTY = "delivered once"


def check(history: History) -> None:
    """Check all deliveries. Messages with equal bytes are counted together."""
    if history.corrupted:
        return
    indexed = index(history)
    for record in indexed.unsent:
        raise _unsent(history, indexed, record)
    where: dict[int, Tenure] = {}
    for mine in indexed.tenures.values():
        times: Counter[Message] = Counter()
        for tenure in mine:
            times.update(tenure.delivered)
            _check_senders(history, indexed, tenure, where)
        for message, count in times.items():
            if count > len(indexed.sent.get(message, ())):
                raise _too_often(history, indexed, mine, message)


def _check_senders(
    history: History, indexed: Index, tenure: Tenure, where: dict[int, Tenure]
) -> None:
    unique = indexed.unique
    here = {other.incarnation for other in indexed.rings[tenure.ring]} if tenure.ring is not None else set()
    for record in tenure.records:
        if record.sender not in tenure.members:
            raise _wrong(history, tenure, record, f"whose sender is not in {tenure.members}")
        sent = unique.get(record.message)
        if sent is None:
            continue
        other = where.setdefault(record.message, tenure)
        if other.ring != tenure.ring:
            raise _wrong(
                history, tenure, record, f"which {name(other.incarnation)} delivers in ring {other.ring}"
            )
        if sent.incarnation not in here:
            raise _wrong(
                history, tenure, record, f"which {name(sent.incarnation)} sent outside that ring", sent
            )


def _unsent(history: History, indexed: Index, record: Delivered) -> Violation:
    message = record.sender, record.message
    sent = indexed.sent.get(message, [])
    how = f"which is not sent until {sent[0].at:.6f}" if sent else "which was never sent"
    return Violation(
        PROPERTY,
        f"{name(record.incarnation)} delivers {show(history, message)} at {record.at:.6f}, {how}",
        (record, *sent[:1]),
    )


def _too_often(
    history: History, indexed: Index, tenures: list[Tenure], message: Message
) -> Violation:
    records = [r for p in tenures for r in p.records if (r.sender, r.message) == message]
    sent = indexed.sent.get(message, [])
    one_too_many = records[len(sent)]
    return Violation(
        PROPERTY,
        f"{name(one_too_many.incarnation)} delivers {show(history, message)} at {one_too_many.at:.6f}:"
        " delivery"
        f" {len(sent) + 1} of a message sent {len(sent)} times",
        (*sent, *records),
    )


def _wrong(
    history: History, tenure: Tenure, record: Delivered, why: str, *sent: Submitted
) -> Violation:
    return Violation(
        PROPERTY,
        f"{name(tenure.incarnation)} delivers {show(history, (record.sender, record.message))} in ring"
        f" {tenure.ring} at {record.at:.6f}, {why}",
        (*sent, record),
    )
