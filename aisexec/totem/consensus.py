"""Consensus on the next membership (the paper's Gather state; docs/protocol/totem.md 4.3 to 4.5)."""

from __future__ import annotations

from collections.abc import Set

from aisexec.totem.commit import create_commit_token, enter_commit
from aisexec.totem.core import Core, GatherReason, State
from aisexec.totem.gather import add_failed, add_proc, enter_gather
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.probe_round import on_probe_join, on_probe_timeout
from aisexec.totem.types import LOG_DEBUG
from aisexec.totem.wire import Join


def ignored_in_operational(core: Core, join: Join) -> bool:
    """Return whether to ignore a JOIN in OPERATIONAL: it lists us as failed, is stale, or is too early."""
    if core.me in join.failed:
        return True
    if join.system_from in core.memb:
        return join.ring_seq < core.ring_id.seq
    return core.connectivity.is_merge_too_early(core.now)


def process_join(core: Core, join: Join) -> None:
    """Compare a JOIN's lists with this node's, then agree, wait, or merge the lists and gather again."""
    sender = join.system_from
    if join.leave and join.failed:
        if len(core.leavers) < PROCESSOR_COUNT_MAX:
            core.leavers.add(join.failed[-1])
            core.change_report.on_leave(join.failed[-1])
        core.log(LOG_DEBUG, f"Received LEAVE message from {join.failed[-1]}")
    probe = core.connectivity.probe
    if probe is not None:
        on_probe_join(core, probe, join)
        return
    proc, failed = set(core.proc), set(core.failed)
    if set(join.proc) == proc and set(join.failed) == failed:
        _same_lists(core, join)
    elif proc.issuperset(join.proc) and failed.issuperset(join.failed):
        pass  # nothing new; the sender has not yet received our JOIN
    elif sender in failed:
        pass  # the lists of a failed node do not count
    else:
        # Any of these nodes may end up in the failed list, so all count towards the limit.
        if len(proc.union(failed, join.proc, join.failed, (sender,))) > PROCESSOR_COUNT_MAX:
            detail = f"join would make more than {PROCESSOR_COUNT_MAX} processors"
            core.anomaly("limit", f"node {sender}", detail)
            return
        if _learn(core, join):
            enter_gather(core, GatherReason.MERGE_JOIN)
            return
    if core.state is State.OPERATIONAL:
        enter_gather(core, GatherReason.JOIN_OPERATIONAL)


def _same_lists(core: Core, join: Join) -> None:
    if core.state in (State.COMMIT, State.RECOVERY):
        return  # a ring is being formed; the caller gathers again
    if not join.leave:
        core.consensus.add(join.system_from)
    if not core.agreed():
        return
    if core.failed_to_recv:
        # This node excluded itself and the others agree. Form a ring alone and merge later.
        core.failed_to_recv = False
        core.proc = [core.me]
        core.failed = []
        enter_commit(core, create_commit_token(core))
        return
    alive = core.believed_alive()
    if alive and min(alive) == core.me:
        enter_commit(core, create_commit_token(core))


def _learn(core: Core, join: Join) -> bool:
    """Merge a JOIN's lists into this node's. Return False if nothing changed.

    corosync gathers again even then, so two nodes that disagree answer each other's JOINs at network speed
    until the consensus timeout expires.
    """
    known = len(core.proc), len(core.failed)
    for nodeid in join.proc:
        add_proc(core, nodeid)
    if core.me in join.failed:
        add_failed(core, join.system_from)  # it declared us failed, so do the same to it
        core.change_report.on_marked_us_failed(join.system_from)
    elif join.system_from in core.memb:
        for nodeid in join.failed:  # trust only the members of our ring
            add_failed(core, nodeid)
        core.change_report.on_reported_failed(join.system_from, join.failed)
    return known != (len(core.proc), len(core.failed))


def awaited_nodes(core: Core) -> frozenset[int]:
    """Return the nodes that the consensus timeout would declare failed if it expired now."""
    if core.state is not State.GATHER or core.connectivity.probe is not None:
        return frozenset()
    return frozenset(core.believed_alive()) - core.consensus


def stop_awaiting(core: Core, off: Set[int]) -> None:
    """Let the consensus timeout expire now if it waits only for nodes that are powered off.

    Declaring only some of the awaited nodes failed would restart the timeout for the others, and the new ring
    would come too late for the members' leases. The token timeout must have passed in any case, because
    `Totem.is_up_to_date` relies on that on a node that is wrongly reported off.
    """
    awaited = awaited_nodes(core)
    if awaited and awaited <= off and core.now - core.ring_ended_at >= core.configured.token:
        for nodeid in sorted(awaited):
            core.change_report.on_powered_off(nodeid)
            add_failed(core, nodeid)
        enter_gather(core, GatherReason.CONSENSUS_TIMEOUT)


def consensus_timeout(core: Core) -> None:
    """Declare nodes failed that have not agreed. If all agreed, wait a token timeout for the commit token."""
    probe = core.connectivity.probe
    if probe is not None:
        on_probe_timeout(core, probe)
        return
    core.stats.consensus_timeouts += 1
    if core.agreed():
        core.consensus = {core.me}
        core.arm_token()
        return
    disagreeing = [n for n in core.believed_alive() if n not in core.consensus]
    core.connectivity.on_consensus_timeout(disagreeing, core.now)
    heard = core.connectivity.heard_since(core.now - core.settings.consensus / 2)
    core.change_report.on_consensus_timeout(disagreeing, heard, core.settings.consensus)
    for nodeid in disagreeing:
        add_failed(core, nodeid)
    enter_gather(core, GatherReason.CONSENSUS_TIMEOUT)
