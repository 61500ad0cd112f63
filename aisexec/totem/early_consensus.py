"""Ends the wait for consensus when the failure detector has shown who is missing.

See docs/protocol/early-consensus.md. The layer above starts this once all members of a ring have agreed to
use it. It ends when the next ring is installed.
"""

from __future__ import annotations

from typing import Final

from aisexec.totem.core import Core, GatherReason, State
from aisexec.totem.failure_detector import FailureDetector
from aisexec.totem.gather import add_failed, enter_gather
from aisexec.totem.probe_round import on_probe_timeout
from aisexec.totem.timers import Timer

CHECKS_PER_TICK: Final = 4
"""How often per tick a node in GATHER looks at the evidence."""


def start(core: Core) -> None:
    """Start the failure detector for the installed ring, unless it is running or the ring has ended."""
    configured = core.configured
    if core.detector is None and core.state is State.OPERATIONAL and configured.early_consensus:
        core.detector = FailureDetector(core.me, core.ring_id, core.memb, configured.offered_token, core.now)
        core.choose_timing()
        if len(core.memb) > 1:
            _arm(core, core.detector.alive_due_at)


def stop(core: Core) -> None:
    """Stop the failure detector, if it is running."""
    if core.detector is not None:
        core.detector = None
        core.timers.stop(Timer.ALIVE)
        core.choose_timing()


def _arm(core: Core, due: float) -> None:
    core.detector_due_at = due
    core.timers.start(Timer.ALIVE, due)


def on_timer(core: Core) -> None:
    """Multicast ALIVE if the token is overdue. In GATHER, stop waiting for the nodes that are missing."""
    detector, now = core.detector, core.now
    assert detector is not None
    detector.on_timer(core.detector_due_at, core.last_token_at, now)
    if now >= detector.alive_due_at:
        core.broadcast(detector.make_alive(now).pack())
    # After a commit token, other members may have installed a ring, and then they no longer send ALIVE.
    if core.state is not State.GATHER or core.old_saved or core.failed_to_recv:
        _arm(core, detector.alive_due_at)
        return
    _arm(core, min(detector.alive_due_at, now + detector.tick / CHECKS_PER_TICK))
    probe = core.connectivity.probe
    if probe is None:
        missing = missing_nodes(core, detector, set(core.believed_alive()), core.consensus)
    elif probe.choosing:
        return
    else:
        answered = {core.me, *probe.last_join}
        candidates = answered | probe.expected.difference(probe.gone, core.leavers)
        missing = missing_nodes(core, detector, candidates, answered) - answered
    if missing:
        _declare_failed(core, detector, missing)


def missing_nodes(
    core: Core, detector: FailureDetector, candidates: set[int], answered: set[int]
) -> set[int]:
    """Return the candidates for the next ring that need not be awaited. Those in `answered` sent a JOIN."""
    reached = detector.reached(core.now) | answered
    if 2 * len(reached.intersection(detector.members)) <= len(detector.members):
        # The other members may be about to form a ring, so this side must not wait for anything.
        return candidates - reached
    if core.last_rotation_at <= detector.started_at:
        return set()  # a minority may not have started its detectors
    silent = detector.silent(core.now) & candidates
    witnesses = candidates - silent - {core.me}
    if silent and witnesses <= answered and all(detector.confirms(n, silent, core.now) for n in witnesses):
        return silent
    return set()


def _declare_failed(core: Core, detector: FailureDetector, nodes: set[int]) -> None:
    connectivity, probe = core.connectivity, core.connectivity.probe
    core.stats.consensus_timeouts += 1
    heard = connectivity.heard_since(core.now - detector.token / 2)
    core.change_report.on_consensus_timeout(sorted(nodes), heard, core.now - core.ring_ended_at)
    if probe is None:
        for nodeid in sorted(nodes):
            add_failed(core, nodeid)
        enter_gather(core, GatherReason.CONSENSUS_TIMEOUT)
        return
    probe.expected -= nodes
    connectivity.silent |= nodes
    if core.now >= probe.changed + connectivity.listening:
        on_probe_timeout(core, probe)
