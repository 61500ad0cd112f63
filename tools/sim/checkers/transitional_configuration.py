"""Check that a correct transitional configuration precedes each regular one (EVS, section 2).

Its members are the nodes that move from the same regular configuration directly to the same next one.

A node whose ring id a power cut has taken back may reboot within the token timeout. The other members may
then take it to come from their ring.
"""

from __future__ import annotations

import itertools

from aisexec_tools.sim.checkers.index import Ring, Tenure, index, name
from aisexec_tools.sim.cluster.history import History, Incarnation, Violation

PROPERTY = "transitional configuration"


def check(history: History) -> None:
    if history.corrupted:
        return
    _check_order(history)
    tenures = index(history).tenures.values()
    before: dict[tuple[Ring, int], Tenure] = {}
    for mine in tenures:
        for tenure in mine:
            if tenure.next_ring is not None:
                before[tenure.next_ring, tenure.incarnation[0]] = tenure
    for mine in tenures:
        for tenure, follower in itertools.pairwise(mine):
            _check_content(before, tenure, follower)


def _check_order(history: History) -> None:
    counts: dict[Incarnation, int] = {}
    for incarnation, tenures in index(history).tenures.items():
        counts[incarnation] = sum(tenure.transitional is not None for tenure in tenures)
        for tenure, follower in itertools.pairwise(tenures):
            announced, installed = tenure.transitional, follower.installed
            assert installed is not None
            if announced is None or announced.ring != installed.ring:
                raise Violation(
                    PROPERTY,
                    f"{name(incarnation)} installs ring {installed.ring} at {installed.at:.6f} after the"
                    f" transitional configuration of {'no ring' if announced is None else announced.ring}",
                    (installed,) if announced is None else (announced, installed),
                )
    for record in index(history).transitionals:
        counts[record.incarnation] -= 1
        if counts[record.incarnation] < 0:
            raise Violation(
                PROPERTY,
                f"{name(record.incarnation)} gets two transitional configurations in a row",
                (record,),
            )


def _check_content(before: dict[tuple[Ring, int], Tenure], tenure: Tenure, follower: Tenure) -> None:
    announced = tenure.transitional
    if announced is None:
        return
    who = f"{name(tenure.incarnation)} goes from ring {tenure.ring} to {follower.ring} at {follower.at:.6f}"
    members = set(announced.members)
    if len(members) < len(announced.members):
        raise Violation(PROPERTY, f"{who} with a duplicate member: {announced.members}", (announced,))
    if tenure.ring is None:
        if members - {tenure.incarnation[0]}:
            raise Violation(PROPERTY, f"{who}, its first, with {sorted(members)}", (announced,))
        return
    if not members <= set(tenure.members) & set(follower.members) or tenure.incarnation[0] not in members:
        raise Violation(
            PROPERTY,
            f"{who} with {sorted(members)}; the rings have {tenure.members} and {follower.members}",
            (announced,),
        )
    assert follower.ring is not None
    for nodeid in follower.members:
        other = before.get((follower.ring, nodeid))
        if other is None:
            continue  # the node never installed that ring
        if other.ring is not None and other.ring != tenure.ring and other.ring.id == tenure.ring.id:
            continue  # Totem cannot tell these rings apart, and "ring ids" judges the reuse
        if (other.ring == tenure.ring) != (nodeid in members):
            raise Violation(
                PROPERTY,
                f"{who} with {sorted(members)}, and node {nodeid} comes from ring {other.ring}",
                (announced, *([other.transitional] if other.transitional is not None else [])),
            )
        peer = other.transitional
        if nodeid in members and peer is not None and set(peer.members) != members:
            raise Violation(
                PROPERTY,
                f"{who} with {sorted(members)}, and node {nodeid}, one of them, with {sorted(peer.members)}",
                (announced, peer),
            )
