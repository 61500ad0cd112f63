"""Answers dlm_controld's question whether a node has been off since it failed. See docs/operating/gfs2.md.

Only the ledger's proof counts: a fence device or an operator has confirmed that the node is off. The ledger
normally fences a lost node by itself, so this module requests a fence in only three cases:

* The ledger has released the node without fencing it.
* The node is a member again, but may still hold DLM locks.
* The ledger is delaying the fence by `totem.lease` in case the node returns. That delay is of no use to DLM,
  which cannot readmit a node that still has its locks.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.ledger.charter import Use
from aisexec.totem.types import LOG_NOTICE, Configuration
from aisexec_ipc.status.advice import Advice, aisctl, power_off

MEMBER_GRACE: Final = 60.0
"""Seconds that a failed node has, after it rejoins, to restart dlm_controld before it is fenced.

A node that has reported that it runs nothing holds no DLM locks, and is not fenced.
"""

NOTICE_DELAY_MAX: Final = 5.0
"""dlm_controld is assumed to notice a node's failure at most this many seconds after this daemon does."""

RETRY_DELAY: Final = 10.0
"""Seconds between a failed request to fence a node and the next one."""


@dataclass(slots=True)
class _Peer:
    joined_at: float = -inf
    idle_at: float = -inf
    """When the node last reported that it runs nothing, if it has done so since it joined."""
    off_until: tuple[float, float] = -inf, -inf
    """The monotonic time and the wall-clock time at which the node last rejoined after it was proven off."""
    next_request_at: float = -inf
    logged: tuple[int, str] = 0, ""


class DlmFencing:
    """Remembers when other nodes were off or idle, which the ledger forgets when they rejoin."""

    def __init__(self, context: Context, status: NodeStatus, takeover: Takeover) -> None:
        self._context = context
        self._status = status
        self._takeover = takeover
        self._ledger = takeover.ledger
        self._peers: dict[int, _Peer] = {}

    def _peer(self, nodeid: int) -> _Peer:
        return self._peers.setdefault(nodeid, _Peer())

    def on_configuration(self, change: Configuration) -> None:
        """Note the nodes that have joined.

        Call this before the ledger synchronises, because the ledger then forgets that these nodes were off.
        """
        context = self._context
        for nodeid in change.joined:
            peer = self._peer(nodeid)
            peer.joined_at = context.now
            peer.idle_at = -inf
            if self._ledger.fences.absent.get(nodeid).is_confirmed_off:
                peer.off_until = context.now, context.wall_time / 1e9

    def on_node_idle(self, nodeid: int) -> None:
        """Note that `nodeid` has reported that it runs no services.

        That node then holds no DLM locks. DLM is one of the services, and its resource agent cannot stop it
        while a lockspace exists.
        """
        self._peer(nodeid).idle_at = self._context.now

    def ensure_off(self, nodeid: int, fail_time: int) -> str:
        """Return "" if a node has been off since `fail_time`, or else what DLM recovery waits for.

        `fail_time` is by this node's wall clock, rounded down to seconds.
        """
        context = self._context
        peer = self._peer(nodeid)
        name = self._ledger.fences.name_of(nodeid)
        failed_at = context.now - (context.wall_time / 1e9 - fail_time)
        # A node that was proven off stayed off until it rejoined (`off_until`), so the proof covers any
        # failure before that time. Compare the times by both the monotonic clock and the wall clock.
        # Otherwise a step of the wall clock could make a proof from before the failure look recent.
        was_off = peer.off_until[0] >= failed_at + 1 and peer.off_until[1] >= fail_time + 1
        wait = "" if was_off or self._is_off(nodeid) else self._wait(nodeid, failed_at)
        if peer.logged != (fail_time, wait):
            peer.logged = fail_time, wait
            text = f"is waiting for {wait}" if wait else f"may begin: {name} has been off since it failed"
            context.log(LOG_NOTICE, f"DLM recovery {text}")
        return wait

    def _is_off(self, nodeid: int) -> bool:
        ledger = self._ledger
        is_absent = nodeid not in self._context.members
        is_confirmed = is_absent and ledger.fences.absent.get(nodeid).is_confirmed_off
        return is_confirmed and ledger.decision.has_left(nodeid, Use.ALL)

    def _wait(self, nodeid: int, failed_at: float) -> str:
        """Return what recovery waits for, and request a fence if nothing else would end the wait."""
        context = self._context
        ledger = self._ledger
        peer = self._peer(nodeid)
        name = ledger.fences.name_of(nodeid)
        is_member = nodeid in context.members
        confirm = power_off(name).clause
        if ledger.decision.term is None:
            return "quorum"
        is_idle = peer.idle_at >= failed_at - NOTICE_DELAY_MAX or nodeid in self._takeover.idle
        if is_idle and (is_member or ledger.decision.has_left(nodeid, Use.SERVICES)):
            # A node that runs nothing holds no DLM locks, so a fence is needless.
            advice = Advice.of(
                aisctl("node", "fence", name, risky=True, purpose="if it is not going to")
            ).clause
            return f"{name}, which has come back without locks, to start dlm_controld; {advice}"
        if self._status.table.is_in_maintenance(nodeid):
            return f"the maintenance of {name} to end; to recover before that, {confirm}"
        fences = ledger.fences
        if not fences.with_device([nodeid]):
            return f"an operator, because {name} has no fence device; {confirm}"
        fences.boot_wait.end(nodeid)
        powers_off = fences.fencing.config.always_powers_off(nodeid)
        absence = ledger.decision.absences.get(nodeid)
        # A fence that has only cut the node off from storage is no proof for DLM, and no other will come.
        has_cut_no_power = not powers_off and absence is not None and absence.wait.is_cut_off
        # The ledger may delay its fence in case the node returns, but DLM cannot readmit a node with locks.
        is_due = nodeid in ledger.decision.awaited(Use.ALL) and not (powers_off and fences.grace(nodeid))
        is_handled = fences.absent.get(nodeid).has_pending_proof or nodeid in fences.failed_stops.members
        if (is_due and not has_cut_no_power) or is_handled:
            return f"fencing of {name}"
        if not powers_off:
            return f"an operator, because fencing does not power off {name}; {confirm}"
        # After a partition heals, each of two nodes asks for the other to be fenced. The race delay keeps
        # them from fencing each other at the same time.
        grace = MEMBER_GRACE + ledger.fences.race_delay(context.nodeid, nodeid)
        if is_member and context.now < max(failed_at, peer.joined_at) + grace:
            return f"{name} to restart dlm_controld; it is fenced if that takes more than {grace:g} s"
        if context.now >= peer.next_request_at:
            self._request(nodeid, peer)
        return f"fencing of {name}"

    def _request(self, nodeid: int, peer: _Peer) -> None:
        def on_done(problem: str) -> None:
            peer.next_request_at = self._context.now + RETRY_DELAY

        peer.next_request_at = inf
        self._ledger.fences.fence(nodeid, "it may still hold locks of DLM", on_done)
