"""Derives from ground truth what a ring is entitled to do, and so what liveness checkers may demand of it.

The inputs are the configured votes, the members of each ring, the quorum server's decisions and the lost
disks. What a service believes about absent nodes is not an input.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from aisexec.sim.checkers.calls import programs
from aisexec.sim.checkers.index import Tenure, index
from aisexec.sim.cluster.history import History


def weights(history: History) -> Mapping[int, int]:
    """Return the votes of each node."""
    return history.weights or {incarnation[0]: 1 for incarnation in index(history).tenures}


def is_majority(history: History, nodes: Collection[int]) -> bool:
    """Return True if the nodes have more than half of all votes, without the quorum device's."""
    votes, device = weights(history), history.votes is not None and history.votes.device
    return 2 * sum(votes[nodeid] for nodeid in nodes) > sum(votes.values()) + int(device)


def may_have_quorum(history: History, tenure: Tenure) -> bool:
    """Return True if a node may have had quorum at some time in a ring. A device's vote can arrive late."""
    if tenure.ring is None:
        return False
    has_vote = (tenure.ring.id.rep, tenure.ring.id.seq) in history.voted_for
    return has_vote or (tenure.verdict is not None and tenure.verdict.quorate)


def has_rival(history: History, tenure: Tenure, until: float) -> bool:
    """Return True if a ring without any of this ring's members may have had quorum since, before `until`."""
    indexed = index(history)
    return any(
        other.at < until
        and tenure.at < min(other.left_at, indexed.until(other.incarnation))
        and set(other.members).isdisjoint(tenure.members)
        and may_have_quorum(history, other)
        for tenures in indexed.tenures.values()
        for other in tenures
    )


def must_have_quorum(history: History) -> bool:
    """Return True if the nodes that run at the end must have quorum, with all faults removed."""
    votes, alive, everyone = history.votes, set(history.alive), weights(history).keys()
    if alive >= everyone or (votes is not None and not votes.provider):
        return True
    if votes is None or votes.wait_for_all:
        return any(_has_kept_majority(history, tenure) for tenure in _final_tenures(history))
    if votes.two_node:
        return bool(alive)
    present = sum(weights(history)[nodeid] for nodeid in alive) + int(votes.device)
    return 2 * present > sum(weights(history).values()) + int(votes.device)


def _has_kept_majority(history: History, last: Tenure) -> bool:
    """Return True if a node has been in a majority ever since it synchronised with all nodes."""
    for tenure in reversed(index(history).tenures[last.incarnation]):
        if not is_majority(history, tenure.members):
            break
        if len(tenure.members) == len(weights(history)) and tenure.synchronised_at is not None:
            return True
    return False


def _final_tenures(history: History) -> list[Tenure]:
    indexed = index(history)
    return [tenures[-1] for one, tenures in indexed.tenures.items() if one not in indexed.ended]


def may_take_over(history: History, members: Collection[int]) -> bool:
    """Return True if a quorate ring needs no operator to take over from absent nodes, once leases expire."""
    if set(members) >= weights(history).keys():
        return True
    if history.requires_fence:
        return not history.fences_broken
    if history.votes is not None and history.votes.two_node:
        return False
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    if any(call.request == "amf.order" and call.about[0] == "maintenance_on" for call in calls):
        return False
    return not history.disks_lost.intersection(members) or is_majority(history, _intact(history, members))


def must_serve(history: History) -> bool:
    """Return True if the nodes that run at the end must grant every lock and run every service."""
    return must_have_quorum(history) and may_take_over(history, history.alive)


def must_have_durable_state(history: History) -> bool:
    """Return True if the nodes that run at the end must be sure to have the newest durable state."""
    if history.votes is not None and not history.votes.provider:
        return False
    if set(history.alive) >= weights(history).keys() and not history.disks_lost:
        return True
    return must_serve(history) and _covers(history, _intact(history, history.alive))


def _covers(history: History, nodes: Collection[int]) -> bool:
    """Return True if all other voters together cannot have had quorum."""
    votes, all_votes = history.votes, weights(history)
    if votes is not None and (votes.two_node or votes.tie_breaker):
        return is_majority(history, nodes)
    device = int(votes is not None and votes.device)
    return 2 * sum(all_votes[nodeid] for nodeid in nodes) >= sum(all_votes.values()) + device


def _intact(history: History, nodes: Collection[int]) -> set[int]:
    """Return those of the nodes that have stored the cluster's state and have never lost it."""
    return set(nodes) - history.disks_lost - history.corosync
