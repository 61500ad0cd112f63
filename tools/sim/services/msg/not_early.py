"""Checker: no worker gets a job before the delay of its put, or of a confirmed nack, is over.

A nack's delay needs what keeps any change of its queue: a disk, or for a queue that is not durable a node
that stays with the quorum. It does not bind a node that the others had left out, and that has not noticed it.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import chain

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.cluster.history import History, Incarnation, Notified, Violation
from aisexec_tools.sim.services.msg.deliveries import Delivery, deliveries
from aisexec_tools.sim.services.msg.job_program import DURABLE_QUEUE
from aisexec_tools.sim.services.msg.one_worker import may_grant_jobs
from aisexec_tools.sim.services.msg.replicas import replicas_in

PROPERTY = "jobs not early"

CLOCK_LEAD = 0.001
"""The seconds by which a node's clock may run ahead, because it gains a microsecond at each read."""


def check(history: History) -> None:
    """Compare each delivery with the delays of its job."""
    if history.corrupted:
        return
    events = chain.from_iterable(program.events for program in programs(history, "msg"))
    put = {message: event for event in events if event.event == "delayed" for message in event.content[2:]}
    by_job: dict[tuple[int, int], list[Delivery]] = defaultdict(list)
    for delivery in deliveries(history):
        by_job[delivery.job].append(delivery)
        if delivery.message in put and _is_during(history, delivery, put[delivery.message]):
            raise _early(delivery, put[delivery.message])
    for some in by_job.values():
        for nacked, nack in ((grant, grant.postponed) for grant in some if grant.postponed is not None):
            for other in (other for other in some if _follows(other, nacked, nack)):
                is_early = _is_during(history, other, nack) and not _is_old_grant(history, other, nack)
                if is_early and _must_last(history, nacked, nack, other.event.at):
                    raise _early(other, nack)


def _is_during(history: History, delivery: Delivery, delay: Notified) -> bool:
    since, seconds = delay.content[:2]
    return bool(since < delivery.event.at < since + seconds * (1 - history.drift) - CLOCK_LEAD)


def _follows(other: Delivery, delivery: Delivery, nack: Notified) -> bool:
    """Return whether `other` was granted after `delivery`, and the job was no dead letter in between."""
    deliveries, later = delivery.event.content[-1], other.event.content[-1]
    if 0 < delivery.max_deliveries <= deliveries:
        return False
    return bool(later > deliveries or other.asked_at > nack.content[0])


def _is_old_grant(history: History, other: Delivery, nack: Notified) -> bool:
    """Return whether `other` comes from a ring that the nack's node had left, without the node of `other`."""
    old = _tenure_at(history, other.event.incarnation, other.event.at)
    new = _tenure_at(history, nack.incarnation, nack.at)
    is_left_out = other.event.incarnation[0] not in new.members
    return is_left_out and old.at < new.at and not set(old.members).isdisjoint(new.members)


def _tenure_at(history: History, incarnation: Incarnation, at: float) -> Tenure:
    return [tenure for tenure in index(history).tenures[incarnation] if tenure.at <= at][-1]


def _must_last(history: History, delivery: Delivery, nack: Notified, until: float) -> bool:
    if delivery.queue.startswith(DURABLE_QUEUE):
        return not history.disks_lost
    return has_lasting_replica(history, nack.content[0], max(until, nack.at))


def has_lasting_replica(history: History, since: float, until: float) -> bool:
    """Return whether one daemon has the queues in all rings that may grant jobs between these times."""
    indexed = index(history)
    rings = {
        tenure.ring
        for tenure in chain.from_iterable(indexed.tenures.values())
        if tenure.at <= until and may_grant_jobs(history, tenure)
        if since <= min(tenure.left_at, indexed.until(tenure.incarnation))
    }
    members = [replicas_in(history, ring) for ring in rings if ring is not None]
    return bool(set.intersection(*(members or [set()])))


def _early(delivery: Delivery, delay: Notified) -> Violation:
    since, seconds = delay.content[:2]
    what = f"{delivery.program} gets a job at {delivery.event.at:.6f}, within {seconds} s from {since:.6f}"
    return Violation(PROPERTY, what, (delay, delivery.event))
