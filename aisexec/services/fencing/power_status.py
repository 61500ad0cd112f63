"""Shortens the failover from a node that its fence device reports as powered off.

Such a node cannot answer Totem, return with its services or fence its peer. So the consensus timeout, the
wait for a separate lease and `fence_delay` serve no purpose. The report is no proof: it may be obtained
outside a term, and the node may boot right after it. A term fences the node as it fences any other.

In a pair, `SilentDevices` runs the query, because it also has to know whether the devices answer at all.

No device is asked if a member has no ledger, if a missing node is in maintenance, or if most members are
missing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import Final

from aisexec.services.base.lease import configured_lease, token_timeout
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.votequorum.view import quorum_view
from aisexec.services.fencing.fence_topology import Target
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.fencing.power_query import PowerQuery
from aisexec.totem.types import LOG_NOTICE

ANSWER_TIME: Final = 0.1
"""The seconds in which running members answer a JOIN, so that only the devices of the others are asked."""


class PowerStatus:
    """Asks the fence devices about the members that are missing while a new ring is being formed.

    `candidates` returns the names of the members that may be asked about, by node id. `on_off` is called
    when a node that has already left the ring is reported off.
    """

    def __init__(
        self,
        context: Context,
        fencing: Fencing,
        candidates: Callable[[], Mapping[int, str]],
        on_off: Callable[[], None],
    ) -> None:
        self._context = context
        self._fencing = fencing
        self._candidates = candidates
        self._on_off = on_off
        self._timer: Alarm | None = None
        self._queries: list[PowerQuery] = []
        self._asked: dict[int, PowerQuery | None] = {}
        """The queries about absent nodes in this ring."""
        self._off_until: dict[int, float] = {}
        """When each report expires. A node that boots waits for a lease before it fences a missing peer."""
        fencing.silent.on_off = self._on_peer_off

    def is_reported_off(self, nodeid: int) -> bool:
        """Return True if a node was off so recently that it cannot be fencing this one."""
        return self._context.now < self._off_until.get(nodeid, -inf)

    def on_ring_lost(self) -> None:
        """Ask about the missing members once the token timeout has passed, unless a ring forms first."""
        context = self._context
        self.cancel()
        self._off_until = {}  # a node that was off may have been a member since
        if self._fencing.config.is_configured:
            token_lost_in = context.ring_ended_at + token_timeout(context) - context.now
            self._timer = context.call_later(max(0.0, token_lost_in) + ANSWER_TIME, self._ask)

    def cancel(self) -> None:
        """Stop asking, and drop the answers that have not arrived yet."""
        if self._timer is not None:
            self._timer.cancel()
        for query in self._queries:
            query.cancel()
        self._timer = None
        self._queries = []
        self.ask_about({})

    def ask_about(self, names: Mapping[int, str]) -> None:
        """Ask once about each of these absent nodes, and drop the queries about all others."""
        for nodeid in self._asked.keys() - names.keys():
            if query := self._asked.pop(nodeid):
                query.cancel()
        for nodeid in sorted(names.keys() - self._asked.keys()):
            expires_at = self._context.now + configured_lease(self._context)
            on_answer = partial(self._on_answer, nodeid, names[nodeid], expires_at)
            self._asked[nodeid] = self._fencing.ask_is_off(nodeid, names[nodeid], on_answer)

    def _ask(self) -> None:
        context = self._context
        names = self._candidates()
        missing = context.awaited_nodes
        present = set(context.members) - missing
        # Devices accept few sessions, so only one member asks, and none of a minority.
        if context.nodeid != min(present, default=None) or len(present) < len(missing):
            return
        expires_at = context.now + configured_lease(context)
        for nodeid in sorted(missing) if missing <= names.keys() else ():
            on_answer = partial(self._on_answer, nodeid, names[nodeid], expires_at)
            if quorum_view(context).is_pair:
                self._fencing.silent.watch(Target(nodeid, names[nodeid]))
            elif query := self._fencing.ask_is_off(nodeid, names[nodeid], on_answer):
                self._queries.append(query)

    def _on_peer_off(self, peer: Target, asked_at: float) -> None:
        self._on_answer(*peer, asked_at + configured_lease(self._context), is_off=True)

    def _on_answer(self, nodeid: int, name: str, expires_at: float, is_off: bool) -> None:
        if is_off:
            self._context.log(LOG_NOTICE, f"The fence device reports that {name} is powered off")
            self._off_until[nodeid] = expires_at
            if nodeid in self._context.members:
                self._context.stop_awaiting(self._off_until.keys())
            else:
                self._on_off()
