"""Records how long a member holds the token, and whether it is starved of sending."""

from __future__ import annotations

from typing import Final

from aisexec.totem.core import Core, State
from aisexec.totem.types import RingId
from aisexec_tools.sim.cluster.history import Incarnation, SendStarved, TokenHeld
from aisexec_tools.sim.cluster.world import World

HOLD_THRESHOLD: Final = 0.004
"""Holding the token is recorded only if it takes longer than this many seconds."""

STARVATION_THRESHOLD: Final = 2
"""Starvation is recorded only if it lasts for more than this many token visits."""


class TokenWatch:
    """Observes the token visits of one incarnation."""

    def __init__(self, world: World, incarnation: Incarnation, core: Core) -> None:
        self._world = world
        self._life = incarnation
        self._core = core
        self._starved_visits = 0
        """The number of consecutive token visits in which queued messages could not be sent."""
        self._visit = (RingId(0, 0), 0)
        """The ring id and token sequence number of the last visit."""

    def left(self, waited: float) -> None:
        """Handle the forwarding of the token, which the node held for `waited` seconds."""
        world, core = self._world, self._core
        if core.state in (State.GATHER, State.COMMIT):
            return  # the ring is dissolved, and this token forms the next one
        visit, self._visit = self._visit, (core.ring_id, core.my_token_seq)
        if visit == self._visit:
            return  # a retransmission of the same token
        if waited > HOLD_THRESHOLD:
            world.record(TokenHeld(world.now, self._life, waited))
        waits = core.send_queue or (core.staging is not None and core.staging.staged)
        # Retransmissions take priority over new messages.
        starved = waits and not core.flow.sent_last_visit and core.state is State.OPERATIONAL
        self._starved_visits = self._starved_visits + 1 if starved else 0
        if self._starved_visits > STARVATION_THRESHOLD:
            world.record(SendStarved(world.now, self._life, self._starved_visits))
