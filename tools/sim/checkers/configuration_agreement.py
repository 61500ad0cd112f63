"""Check that a ring id denotes one membership, and that only members install it (EVS).

A regular configuration lists as joined exactly the members that were not in the preceding transitional
configuration, and lists no node as left.
"""

from __future__ import annotations

import itertools

from aisexec_tools.sim.checkers.index import Tenure, index, name
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "configuration agreement"


def check(history: History) -> None:
    if history.corrupted:
        return
    indexed = index(history)
    for tenures in indexed.rings.values():
        for tenure in tenures:
            _check_members(tenures[0], tenure)
    for tenures in indexed.tenures.values():
        for tenure, follower in itertools.pairwise(tenures):
            _check_joined(tenure, follower)


def _check_members(first: Tenure, tenure: Tenure) -> None:
    ring, members = tenure.ring, tenure.members
    assert ring is not None
    assert first.installed is not None
    assert tenure.installed is not None
    evidence = first.installed, tenure.installed
    if first.members != members:
        raise Violation(
            PROPERTY,
            f"ring {ring} is {members} for {name(tenure.incarnation)} at {tenure.at:.6f} and"
            f" {first.members} for"
            f" {name(first.incarnation)} at {first.at:.6f}",
            evidence,
        )
    if tenure.incarnation[0] not in members or ring.id.rep not in members:
        raise Violation(
            PROPERTY,
            f"{name(tenure.incarnation)} installs ring {ring} of {members} at {tenure.at:.6f}",
            evidence,
        )
    if tuple(sorted(set(members))) != members:
        raise Violation(PROPERTY, f"ring {ring} has members {members}", evidence)


def _check_joined(tenure: Tenure, follower: Tenure) -> None:
    announced, installed = tenure.transitional, follower.installed
    if announced is None or installed is None:
        return
    joined = set(installed.members) - set(announced.members)
    if installed.left or set(installed.joined) != joined or len(installed.joined) != len(joined):
        raise Violation(
            PROPERTY,
            f"{name(follower.incarnation)} installs ring {installed.ring} of {installed.members} at"
            f" {installed.at:.6f} with transitional members {announced.members}:"
            f" joined {installed.joined}, left {installed.left}",
            (announced, installed),
        )
