"""How long a member keeps the token, and whether it says what it has to say."""

from __future__ import annotations

from typing import Final

from aisexec.sim.cluster.history import Life, TokenInVain, TokenKept
from aisexec.sim.cluster.world import World
from aisexec.totem.core import Core, State
from aisexec.totem.types import RingId

KEPT_NOTED: Final = 0.004
"""Seconds that a member may keep the token: of what is usual nothing is written down, ..."""

IN_VAIN_NOTED: Final = 2
"""... nor of so many visits in which it says nothing though it could."""


class TokenWatch:
    """In one life of a node."""

    def __init__(self, world: World, life: Life, core: Core) -> None:
        self._world = world
        self._life = life
        self._core = core
        self._in_vain = 0
        """Visits of the token since the last one that has taken some of what waits."""
        self._visit = (RingId(0, 0), 0)
        """The last one: ring and number of its token."""

    def left(self, waited: float) -> None:
        """It has gone, after the node has waited for so many seconds."""
        world, core = self._world, self._core
        if core.state in (State.GATHER, State.COMMIT):
            return  # it was that of a ring that is no more, and what is passed on now makes the next one
        visit, self._visit = self._visit, (core.ring_id, core.my_token_seq)
        if visit == self._visit:
            return  # the same token, sent again
        if waited > KEPT_NOTED:
            world.record(TokenKept(world.now, self._life, waited))
        waits = core.send_queue or (core.staging is not None and core.staging.staged)
        # What others lack goes first.
        in_vain = waits and not core.flow.sent_last_visit and core.state is State.OPERATIONAL
        self._in_vain = self._in_vain + 1 if in_vain else 0
        if self._in_vain > IN_VAIN_NOTED:
            world.record(TokenInVain(world.now, self._life, self._in_vain))
