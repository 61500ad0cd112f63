"""Derives from ground truth what a ring is entitled to do, and so what liveness checkers may demand of it.

The inputs are the configured votes, the members of each ring, the quorum server's decisions and the lost
disks. What a service believes about absent nodes is not an input.

No checker demands a takeover or the release of locks if fencing is required and the absent node was put in
maintenance. Nor does any demand a takeover from a quorum that rests on an empty disk, whether that was
replaced or had not been written yet.

If nodes are absent at the end, the run lasts until their leases have expired. It also waits for the default
stop timeout if a daemon has reloaded before it could read its agents' metadata.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import inf
from typing import Final

from aisexec.config.types.agent_metadata import STOP_TIMEOUT
from aisexec.config.types.failover_time import BOOT_TIME_MS
from aisexec.config.types.lease_length import STOPPING
from aisexec.icmap import u32
from aisexec_ipc.votes import TieBreaker
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.cluster.history import History, Incarnation, Reconfigured, Started
from aisexec_tools.sim.cluster.machine import host_name

TERM_TIME: Final = 1.0
"""Seconds that a synchronised ring with quorum gets to begin a term and to act on it."""

FENCING_TIME: Final = 15.0
"""Seconds that are allowed for fencing a node, including the delay in a fence race."""

METADATA_TIME: Final = 0.2
"""Seconds from a daemon's start until its guard has read the metadata of the agents."""


def weights(history: History) -> Mapping[int, int]:
    """Return the votes of each node."""
    return history.weights or {incarnation[0]: 1 for incarnation in index(history).tenures}


def is_majority(history: History, nodes: Collection[int]) -> bool:
    """Return True if the nodes have more than half of all votes, without the quorum device's."""
    votes, device = weights(history), history.votes is not None and history.votes.device
    return 2 * sum(votes[nodeid] for nodeid in nodes) > sum(votes.values()) + int(device)


def _wins_every_split(history: History, nodes: Collection[int]) -> bool:
    """Return True if the nodes have more than half of all votes, or half including the tie breaker."""
    if history.votes is None or not history.votes.tie_breaker:
        return is_majority(history, nodes)
    votes = weights(history)
    tie_breaker = min(votes) if history.votes.tie_breaker == TieBreaker.LOWEST else max(votes)
    present = sum(votes[nodeid] for nodeid in nodes)
    return 2 * present + (tie_breaker in nodes) > sum(votes.values()) + int(history.votes.device)


def may_have_quorum(history: History, tenure: Tenure) -> bool:
    """Return True if a node may have had quorum at some time in a ring. A device's vote can arrive late."""
    if tenure.ring is None:
        return False
    has_vote = (tenure.ring.id.rep, tenure.ring.id.seq) in history.voted_for
    return has_vote or tenure.quorate_at is not None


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


def waits_for_all(history: History, incarnation: Incarnation) -> bool:
    """Return True if `wait_for_all` withholds quorum from a node at the end, perhaps from that node alone.

    As in corosync, a node that counts its own vote before those of joining nodes loses quorum in between.
    """
    if history.votes is None or not history.votes.wait_for_all:
        return False
    last = index(history).tenures[incarnation][-1]
    has_joiners = last.installed is not None and bool(last.installed.joined)
    is_partial = len(last.members) < len(weights(history))
    return has_joiners and is_partial and last.verdict is not None and not last.verdict.quorate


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
        return not (history.fences_broken or lacks_required_fence(history, members))
    if history.votes is not None and (history.votes.two_node or history.votes.unlisted):
        return False
    if _has_had_maintenance(history) or _was_founded_in_doubt(history):
        return False
    ledgers = weights(history).keys() - history.corosync
    if not _wins_every_split(history, ledgers) and not ledgers.issubset(members):
        return False  # by rule EMPTY, the doubt of a new cluster lasts until the nodes with a ledger cover
    empty = history.disks_lost.intersection(members) | _latecomers(history, members)
    with_ledger = (one for one in _final_tenures(history) if one.incarnation[0] not in history.corosync)
    if not any(_has_kept_majority(history, tenure) for tenure in with_ledger):
        empty |= history.corosync.intersection(members)  # in a fresh term, rule EMPTY applies to them too
    return not empty or is_majority(history, _intact(history, members) - empty)


def lacks_required_fence(history: History, members: Collection[int]) -> bool:
    """Return True if fencing is required, and an absent node may be in maintenance and so is not fenced."""
    return history.requires_fence and _has_had_maintenance(history, weights(history).keys() - members)


def _has_lasted(history: History, tenure: Tenure) -> bool:
    """Return True if a synchronised ring has had the time to begin a term and to store it.

    The ring stops working when any member ends, although the others leave it only after their timeouts.
    """
    assert tenure.synchronised_at is not None
    indexed = index(history)
    members = (one for own in indexed.tenures.values() for one in own if one.ring == tenure.ring)
    ended_at = min(indexed.until(one.incarnation) for one in members)
    return tenure.synchronised_at + TERM_TIME <= min(tenure.left_at, ended_at)


def _was_founded_in_doubt(history: History) -> bool:
    """Return True if the first ring with quorum did not cover, and no ring of all nodes has lasted.

    The other nodes could have had quorum before, with the device's vote. The founders' empty disks look
    like replaced ones, so rule EMPTY demands proof of every absent node.
    """
    if history.votes is None or not (history.votes.provider and history.votes.device):
        return False
    tenures = [one for own in index(history).tenures.values() for one in own if one.synchronised_at]
    quorate = (one for one in tenures if may_have_quorum(history, one))
    first = min(quorate, key=lambda one: one.at, default=None)
    if first is None or covers(history, first.members):
        return False
    everyone = weights(history).keys()
    return not any(set(one.members) >= everyone and _has_lasted(history, one) for one in tenures)


def _latecomers(history: History, members: Collection[int]) -> set[int]:
    """Return the members that had had no time to store a term when an absent node had quorum without them,
    and have not been in a lasting ring with it. Their disks look like replaced ones that had its record.
    """
    indexed = index(history)
    stored_at: dict[int, float] = {}
    quorate_at: dict[int, float] = {}
    met: set[tuple[int, int]] = set()
    for one in (tenure for own in indexed.tenures.values() for tenure in own if tenure.synchronised_at):
        nodeid, has_lasted = one.incarnation[0], _has_lasted(history, one)
        met.update((nodeid, other) for other in one.members if has_lasted)
        if may_have_quorum(history, one):
            quorate_at[nodeid] = min(one.at, quorate_at.get(nodeid, inf))
            if has_lasted:
                stored_at[nodeid] = min(one.at, stored_at.get(nodeid, inf))
    return {
        member
        for member in members
        for absent in quorate_at.keys() - members
        if quorate_at[absent] < stored_at.get(member, inf) and (member, absent) not in met
    }


def _has_had_maintenance(history: History, nodes: Collection[int] | None = None) -> bool:
    """Return True if an operator has asked for maintenance of one of the nodes, by default of any."""
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    asked = {one.about[1] for one in calls if one.request == "amf.order" and one.about[0] == "maintenance_on"}
    if nodes is None:
        return bool(asked)
    return any(asked & {"cluster", f"node{nodeid}", host_name(nodeid)} for nodeid in nodes)


def boot_time(history: History) -> float:
    """Return the configured `amf.boot_time` in seconds."""
    return history.keys.get("amf.boot_time", u32(BOOT_TIME_MS)).number / 1000


def takeover_wait(history: History) -> float:
    """Return the seconds for which a new ring that may take over can have to wait for absent nodes."""
    fencing_time = FENCING_TIME + history.fence.extra_time
    return history.takeover_time + TERM_TIME + fencing_time * history.requires_fence


def assumed_stop_time(history: History) -> float:
    """Return the seconds for which a daemon can wait for an absent node's agents, beyond their real timeouts.

    A daemon that reloads before its guard has read the agents' metadata never learns the stop times of the
    earlier amf.conf, which an absent node may still have. It assumes the default timeout instead.
    """
    started_at = {one.incarnation: one.at for one in history.records if isinstance(one, Started)}
    reloads = (one for one in history.records if isinstance(one, Reconfigured))
    is_early = any(one.at < started_at[one.incarnation] + METADATA_TIME for one in reloads)
    return STOP_TIMEOUT if is_early else 0.0


def must_have_taken_over(history: History, at: float) -> bool:
    """Return True if the last ring must serve, and has nothing left to wait for at the time `at`."""
    tenures = _final_tenures(history)
    if not tenures or not must_serve(history):
        return False
    formed = max(inf if one.synchronised_at is None else one.synchronised_at for one in tenures)
    # A restarted daemon joins no term while the clients of its predecessor may still be stopping.
    restarts = (one.at for one in history.records if isinstance(one, Started) and one.ring_seq)
    formed = max(formed, max(restarts, default=-inf) + STOPPING)
    if set(history.alive) >= weights(history).keys():
        return formed + TERM_TIME <= at
    if history.votes is not None and history.votes.device and not is_majority(history, history.alive):
        return False  # the device's vote may have come late
    if _has_had_maintenance(history) or any(isinstance(one, Reconfigured) for one in history.records):
        return False  # an absent node may not be fenced, or may have a longer lease than the plan's
    return formed + takeover_wait(history) <= at


def must_serve(history: History) -> bool:
    """Return True if the nodes that run at the end must grant every lock and run every service."""
    return must_have_quorum(history) and may_take_over(history, history.alive)


def must_have_durable_state(history: History) -> bool:
    """Return True if the nodes that run at the end must be sure to have the newest durable state."""
    if history.votes is not None and not history.votes.provider:
        return False
    if set(history.alive) >= weights(history).keys() and not history.disks_lost:
        return True
    intact = _intact(history, history.alive)
    # Nodes that cover can commit a view, and changes in it, before any other disk has recorded that view.
    others = weights(history).keys() - history.corosync - intact
    is_newest = covers(history, intact) and not covers(history, others)
    return must_serve(history) and is_newest and _have_all_met(history)


def _have_all_met(history: History) -> bool:
    """Return True if all nodes have synchronised in one ring.

    Until then no node has durable state, and an absent one may have the only copy, such as a restored backup.
    """
    return any(
        tenure.synchronised_at is not None and set(tenure.members) >= weights(history).keys()
        for tenures in index(history).tenures.values()
        for tenure in tenures
    )


def covers(history: History, nodes: Collection[int]) -> bool:
    """Return True if all other voters together cannot have had quorum."""
    votes, all_votes = history.votes, weights(history)
    if votes is not None and (votes.two_node or votes.tie_breaker):
        return is_majority(history, nodes)
    device = int(votes is not None and votes.device)
    return 2 * sum(all_votes[nodeid] for nodeid in nodes) >= sum(all_votes.values()) + device


def _intact(history: History, nodes: Collection[int]) -> set[int]:
    """Return those of the nodes that have stored the cluster's state and have never lost it."""
    return set(nodes) - history.disks_lost - history.corosync
