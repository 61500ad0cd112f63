"""Check basic delivery: each node delivers only sent messages, at most once (EVS, specification 1).

All nodes that deliver a message do so in the configuration in which a member sent it.
"""

from __future__ import annotations

from collections import Counter

from aisexec.sim.checkers.index import Index, Message, Tenure, index, name, show
from aisexec.sim.cluster.history import Delivered, History, Submitted, Violation

PROPERTY = "delivered once"


def check(history: History) -> None:
    """Check all deliveries. Messages with equal bytes are counted together."""
    if history.corrupted:
        return
    indexed = index(history)
    for record in indexed.unsent:
        raise _unsent(history, indexed, record)
    where: dict[int, Tenure] = {}
    for mine in indexed.passages.values():
        times: Counter[Message] = Counter()
        for passage in mine:
            times.update(passage.delivered)
            _check_senders(history, indexed, passage, where)
        for message, count in times.items():
            if count > len(indexed.sent.get(message, ())):
                raise _too_often(history, indexed, mine, message)


def _check_senders(
    history: History, indexed: Index, passage: Tenure, where: dict[int, Tenure]
) -> None:
    unique = indexed.unique
    here = {other.life for other in indexed.rings[passage.ring]} if passage.ring is not None else set()
    for record in passage.records:
        if record.sender not in passage.members:
            raise _wrong(history, passage, record, f"whose sender is not in {passage.members}")
        sent = unique.get(record.message)
        if sent is None:
            continue
        other = where.setdefault(record.message, passage)
        if other.ring != passage.ring:
            raise _wrong(history, passage, record, f"which {name(other.life)} delivers in ring {other.ring}")
        if sent.life not in here:
            raise _wrong(history, passage, record, f"which {name(sent.life)} sent outside that ring", sent)


def _unsent(history: History, indexed: Index, record: Delivered) -> Violation:
    message = record.sender, record.message
    sent = indexed.sent.get(message, [])
    how = f"which is not sent until {sent[0].at:.6f}" if sent else "which was never sent"
    return Violation(
        PROPERTY,
        f"{name(record.life)} delivers {show(history, message)} at {record.at:.6f}, {how}",
        (record, *sent[:1]),
    )


def _too_often(
    history: History, indexed: Index, passages: list[Tenure], message: Message
) -> Violation:
    records = [r for p in passages for r in p.records if (r.sender, r.message) == message]
    sent = indexed.sent.get(message, [])
    one_too_many = records[len(sent)]
    return Violation(
        PROPERTY,
        f"{name(one_too_many.life)} delivers {show(history, message)} at {one_too_many.at:.6f}: delivery"
        f" {len(sent) + 1} of a message sent {len(sent)} times",
        (*sent, *records),
    )


def _wrong(
    history: History, passage: Tenure, record: Delivered, why: str, *sent: Submitted
) -> Violation:
    return Violation(
        PROPERTY,
        f"{name(passage.life)} delivers {show(history, (record.sender, record.message))} in ring"
        f" {passage.ring} at {record.at:.6f}, {why}",
        (*sent, record),
    )
