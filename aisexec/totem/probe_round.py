"""Forms a membership despite broken links: probe which nodes reach each other, then choose a clique.

This replaces consensus.py while `Connectivity.suspected` is set. The frames are ordinary JOINs.

* Listening: a node's JOIN lists in `proc` the nodes that it has received from directly, and `failed` is
  empty. Other nodes learn the connectivity from it; corosync sees a JOIN with an incomplete list.
* Choosing: when no new information has arrived for a while, each node picks the best clique that contains it
  (clique.py). Its JOIN then lists all known nodes in `proc` and those outside the clique in `failed`. The
  members of the overall best clique all pick it, agree at once and stop sending JOINs. The remaining nodes
  then drop them as candidates, and the best remaining clique agrees, and so on.
"""

from __future__ import annotations

from aisexec.totem.clique import largest_clique
from aisexec.totem.commit import acceptable, create_commit_token, enter_commit
from aisexec.totem.connectivity import ProbeRound
from aisexec.totem.core import Core
from aisexec.totem.gather import schedule_join
from aisexec.totem.limits import DISAGREEMENTS_MAX, PROCESSOR_COUNT_MAX
from aisexec.totem.timers import Timer
from aisexec.totem.types import LOG_DEBUG
from aisexec.totem.wire import CommitToken, Join


def on_probe_join(core: Core, probe: ProbeRound, join: Join) -> None:
    """Handle a JOIN during a probe round. It lists the nodes that its sender receives from or has chosen."""
    if join.leave:
        _left(core, probe, join.system_from)
        return
    if join.system_from == core.me:
        _conclude(core, probe)
        return
    late = probe.choosing and join.system_from not in probe.last_join
    if not _note(core, probe, join):
        core.anomaly("limit", f"node {join.system_from}", f"more than {PROCESSOR_COUNT_MAX} processors")
        return
    if late and join.system_from not in probe.latecomers:
        probe.latecomers.add(join.system_from)
        _listen_again(core, probe)
    if probe.choosing:
        _compare(core, probe, join)
    else:
        _listen(core, probe, join)


def may_accept(core: Core, probe: ProbeRound, token: CommitToken) -> bool:
    """Return whether a commit token may be accepted now, and record its senders as reachable.

    Nodes that do not probe choose sooner. Following them at once would form the same short-lived ring again
    and again. The token is kept until this node has chosen, because its retransmission may come much later.
    """
    if core.me not in token.addr or len(probe.known.union(token.addr)) > PROCESSOR_COUNT_MAX:
        return False
    probe.offered = None if probe.choosing else (core.now, token)
    probe.expected.intersection_update(token.addr)
    for nodeid in token.addr[: token.memb_index]:
        if nodeid in probe.rows and nodeid != core.me:
            probe.rows[nodeid].update(token.addr)
            probe.last_join[nodeid] = core.now
    members = set(token.addr)
    if probe.choosing and members != set(core.believed_alive()) and members == _best(core, probe):
        _choose(core, probe)  # they were dropped only because nodes in COMMIT send no JOINs
    return probe.choosing


def on_probe_timeout(core: Core, probe: ProbeRound) -> None:
    """End the listening phase or the current attempt to agree on a choice, and choose members."""
    if not probe.choosing:
        if not _all_heard(core, probe):
            return
        core.log(LOG_DEBUG, f"Received JOINs from {sorted(probe.last_join)}; choosing members.")
        probe.choosing = True
        _choose(core, probe)
        _accept_offer(core, probe)
        return
    elif core.agreed() and not probe.waiting_for_rep:
        probe.waiting_for_rep = True
        _until(core, probe, core.now + core.settings.token)
        return
    else:
        if probe.waiting_for_rep:
            probe.waiting_for_rep = False
            core.connectivity.on_attempt_lost(core.now)
        for nodeid in core.believed_alive():
            if nodeid not in core.consensus:
                probe.disagreed[nodeid] = probe.disagreed.get(nodeid, 0) + 1
    _choose(core, probe)


def _accept_offer(core: Core, probe: ProbeRound) -> None:
    """Accept a commit token that arrived during the listening phase, if its senders still wait for it."""
    if probe.offered is None:
        return
    at, token = probe.offered
    waited_for = core.now - at < core.settings.token / 2
    if waited_for and may_accept(core, probe, token) and acceptable(core, token):
        enter_commit(core, token)


def _left(core: Core, probe: ProbeRound, nodeid: int) -> None:
    probe.gone.add(nodeid)
    probe.last_join.pop(nodeid, None)
    probe.rows.pop(nodeid, None)
    if not probe.choosing and nodeid in core.proc:
        core.proc.remove(nodeid)


def _note(core: Core, probe: ProbeRound, join: Join) -> bool:
    """Record a JOIN's connectivity information. Return False if it would exceed PROCESSOR_COUNT_MAX nodes."""
    sender = join.system_from
    named = {sender, *join.proc, *join.failed}
    if len(probe.known.union(named, (core.me,))) > PROCESSOR_COUNT_MAX:
        return False
    probe.known |= named
    probe.gone.discard(sender)
    probe.last_join[sender] = core.now
    if not join.failed:
        probe.first_report_at.setdefault(sender, core.now)
    row = probe.rows.setdefault(sender, set())
    hears = set(join.proc).difference(join.failed)
    if not hears <= row:
        row |= hears
        # A node that does not probe, such as corosync, also lists nodes it only knows of, and waits for them.
        probe.expected |= hears - core.connectivity.silent - {core.me}
        probe.changed = core.now
    return True


def _listen(core: Core, probe: ProbeRound, join: Join) -> None:
    if core.me not in join.failed:
        # The sender has chosen a ring that includes this node, and no longer waits for its failed nodes.
        probe.expected.difference_update(join.failed)
    if join.system_from not in core.proc:
        core.proc.append(join.system_from)
        probe.changed = core.now
        schedule_join(core)
    if probe.changed == core.now:
        _until(core, probe, core.now + core.connectivity.listening)


def _listen_again(core: Core, probe: ProbeRound) -> None:
    """Return to the listening phase, because a new node has appeared after the members were chosen.

    A choice without that node would claim that it is unreachable, and its link would be reported as broken.
    """
    probe.choosing = probe.waiting_for_rep = False
    core.proc = sorted({core.me, *probe.last_join})
    core.failed = []
    core.consensus = {core.me}
    probe.changed = core.now
    schedule_join(core)


def _all_heard(core: Core, probe: ProbeRound) -> bool:
    """Return whether listening may end, or else extend it: an old member may be busy with a failing ring."""
    wait_limit = probe.began + core.connectivity.wait_limit
    missing = probe.expected.difference(probe.last_join, probe.gone, core.leavers)
    if missing and core.now < wait_limit:
        _until(core, probe, min(core.now + core.connectivity.listening / 2, wait_limit))
        return False
    return True


def _best(core: Core, probe: ProbeRound) -> set[int]:
    """Return the best clique that contains this node, among the nodes that have sent a JOIN recently."""
    recently = core.now - core.connectivity.listening
    candidates = {
        n
        for n, at in probe.last_join.items()
        if at >= recently
        and core.me in probe.rows[n]
        and probe.disagreed.get(n, 0) < DISAGREEMENTS_MAX
    }
    rows = probe.rows
    conflicts = {
        a: {b for b in candidates if a != b and (b not in rows[a] or a not in rows[b])}
        for a in candidates
    }
    return {core.me, *largest_clique(candidates, conflicts)}


def _choose(core: Core, probe: ProbeRound) -> None:
    """Choose the best clique and announce it in a JOIN."""
    chosen = _best(core, probe)
    core.proc = sorted(probe.known | {core.me})
    core.failed = [n for n in core.proc if n not in chosen]
    core.consensus = {core.me}
    schedule_join(core)
    _until(core, probe, core.now + core.connectivity.listening / 2)


def _compare(core: Core, probe: ProbeRound, join: Join) -> None:
    if join.system_from in core.failed:
        return
    proc, failed = set(core.proc), set(core.failed)
    if set(join.proc) == proc and set(join.failed) == failed:
        core.consensus.add(join.system_from)
        _conclude(core, probe)
        return
    new = sorted(probe.known - proc)
    if new:  # newly named nodes are not among the chosen
        core.proc += new
        core.failed += new
        core.consensus = {core.me}
        schedule_join(core)


def _conclude(core: Core, probe: ProbeRound) -> None:
    if probe.choosing and core.agreed() and min(core.believed_alive()) == core.me:
        enter_commit(core, create_commit_token(core))


def _until(core: Core, probe: ProbeRound, deadline: float) -> None:
    probe.deadline = deadline
    core.arm(Timer.CONSENSUS, deadline - core.now)
