"""Checks that at most one replica of a service is promoted, and that the best one succeeds it."""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import (
    Called,
    Ended,
    History,
    Incarnation,
    Notified,
    Regular,
    Violation,
)
from aisexec_tools.sim.services.amf.cluster import REPLICATED
from aisexec_tools.sim.services.amf.paused_primaries import with_exact_demotions

PROPERTY = "failover replicas"

CHANGES: Final = ("promoted", "demoted", "ended")

KNOWN_TIME: Final = 1.0
"""Seconds within which all nodes of a ring know a score and have acted on it."""

HOPS: Final = 20
"""The token passes that this takes, each of which the network's jitter may delay."""


class _Replica:
    """The score and ring of one node's replica."""

    def __init__(self) -> None:
        self.score: tuple[int, float] | None = None
        """The score and the time when it was set, or None if the replica is stopped or has set none."""
        self.ring: tuple[tuple[int, ...], float] = (), 0.0
        """The members of the node's ring, and the time when it formed."""
        self.is_current = False
        """True if the replica certainly followed the last primary. Any other may be skipped as stale."""


def check(history: History) -> None:
    """Check the promotions against the scores that the agents have set."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    replicas: dict[int, _Replica] = {}
    promoted: dict[str, Notified] = {}
    ordered = has_had_primary = False
    known_time = KNOWN_TIME + HOPS * history.jitter
    last: dict[int, Incarnation] = {}
    """The incarnations of the node that was promoted last, and of those that were about to be since."""
    for record in with_exact_demotions(history):
        if isinstance(record, Regular):
            replicas.setdefault(record.incarnation[0], _Replica()).ring = record.members, record.at
        elif isinstance(record, Ended):
            if not promoted and _is_best(record.incarnation[0], replicas):
                last[record.incarnation[0]] = record.incarnation
            replicas[record.incarnation[0]] = _Replica()
        elif isinstance(record, Called) and record.request == "amf.order":
            ordered = True  # an operator may have locked the best replica
        elif isinstance(record, Called) and record.request == "amf.score":
            replicas.setdefault(record.incarnation[0], _Replica()).score = record.about[0], record.at
        elif isinstance(record, Notified) and record.event in CHANGES and not record.pid:
            service = record.content[0].rpartition("=")[2]
            if service not in REPLICATED or "safComp=replica" not in record.content[0]:
                continue
            if record.event == "ended":
                replicas.setdefault(record.incarnation[0], _Replica()).score = None
            elif record.event == "demoted":
                promoted.pop(service, None)
                _note_followers(record, replicas, known_time)
            else:
                _check_one(service, record, promoted.get(service))
                promoted[service] = record
                # A node whose executive has restarted keeps its assignment, as no replica has newer data.
                has_restarted = last.get(record.incarnation[0], record.incarnation) != record.incarnation
                if not (ordered or has_restarted):
                    here = replicas.setdefault(record.incarnation[0], _Replica())
                    others = {n: one for n, one in replicas.items() if one.is_current or not has_had_primary}
                    _check_best(record, here, others, known_time)
                last, has_had_primary = {record.incarnation[0]: record.incarnation}, True


def _note_followers(demotion: Notified, replicas: dict[int, _Replica], known_time: float) -> None:
    members, formed = replicas.setdefault(demotion.incarnation[0], _Replica()).ring
    for nodeid, one in replicas.items():
        since = max(formed, one.ring[1], one.score[1]) if one.score is not None else demotion.at
        one.is_current = nodeid in members and demotion.at - since > known_time


def _is_best(nodeid: int, replicas: dict[int, _Replica]) -> bool:
    scores = {each: replica.score[0] for each, replica in replicas.items() if replica.score is not None}
    return nodeid in scores and scores[nodeid] == max(scores.values())


def _check_one(service: str, record: Notified, other: Notified | None) -> None:
    if other is not None:
        text = (
            f"{service} is promoted on node {record.incarnation[0]} and still on node {other.incarnation[0]}"
        )
        raise Violation(PROPERTY, text, (other, record))


def _check_best(record: Notified, here: _Replica, replicas: dict[int, _Replica], known_time: float) -> None:
    members, since = here.ring
    if here.score is None or record.at - since < known_time:
        return
    for nodeid in members:
        other = replicas.get(nodeid, here)
        known = other.score is not None and record.at - max(other.score[1], other.ring[1]) > known_time
        if known and other.score is not None and other.score[0] > here.score[0]:
            text = f"node {record.incarnation[0]} with score {here.score[0]} is promoted, not node {nodeid}"
            raise Violation(PROPERTY, f"{text}, which has {other.score[0]}", (record,))
