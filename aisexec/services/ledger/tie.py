"""Rule TIE: which half of an even split may begin a term under `auto_tie_breaker`.

Votequorum, like corosync's, lets each node choose the lowest, highest or first listed member of the last
majority that this node was in. Nodes that were in different majorities choose different tie breakers, so both
halves can have quorum. But the newest majority has a member in each half. If a half needs the consent of all
its members, only the half with that majority's tie breaker gets it.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Set
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.corosync.votequorum.counting import NO_MAJORITY_KEY
from aisexec.services.corosync.votequorum.state import signed
from aisexec.services.ledger.messages import Hello
from aisexec.services.ledger.voters import voters
from aisexec_ipc.votes import TieBreaker, first_of_list

NOBODY: Final = 0
"""The tie breaker of a majority that has none of the listed nodes."""


class Tie:
    """This node's tie breaker. It is not stored, so a node that has restarted consents to no half."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._breakers: set[int] = set()
        """The tie breaker of the last term with a majority, and those of later terms that may have begun."""

    @property
    def is_per_node(self) -> bool:
        """True if each node chooses the tie breaker for itself, so that this rule applies."""
        options = self._context.options.quorum
        if options.configured_tie_breaker is TieBreaker.LIST:
            return len(options.tie_breaker_nodes) > 1
        return options.configured_tie_breaker is not TieBreaker.NONE

    @property
    def digest(self) -> int:
        """This node's `Record.tie_digest`."""
        decider = voters(self._context).tie_breaker, self._context.options.quorum.device is not None
        return 1 + zlib.crc32(repr(decider).encode()) // 2 if any(decider) else 0

    @property
    def is_tied(self) -> bool:
        """True if the ring can have quorum only through a tie breaker that each node chooses for itself."""
        return self.is_per_node and bool(self._context.map.number(NO_MAJORITY_KEY))

    def on_begin_term(self, members: Set[int], *, reaches_all: bool) -> None:
        """Note a `BeginTerm`. If it may not reach all members, some of them keep the previous tie breaker."""
        if not self.is_per_node or self.is_tied:
            return
        if reaches_all:
            self._breakers = {self.choose(members)}
        elif self._breakers:
            self._breakers.add(self.choose(members))

    def choose(self, members: Set[int]) -> int:
        """Return the node that decides an even split of these nodes, or NOBODY."""
        options = self._context.options.quorum
        if options.configured_tie_breaker is TieBreaker.NONE or not members:
            return NOBODY
        if options.configured_tie_breaker is TieBreaker.LIST:
            return first_of_list(options.tie_breaker_nodes, members) or NOBODY
        return (min if options.configured_tie_breaker is TieBreaker.LOWEST else max)(members, key=signed)

    def consents(self, members: Set[int]) -> bool:
        """Return True if these nodes win a tie as far as this node knows."""
        return bool(self._breakers) and self._breakers <= members


def wins_tie(hellos: Mapping[int, Hello], members: Set[int]) -> bool:
    """Return True if all members consent. A member without a ledger consents through a node that it escorts.
    """
    consenting = ({nodeid, *hello.escorts} for nodeid, hello in hellos.items())
    return all(hello.wins_tie for hello in hellos.values()) and members <= set[int]().union(*consenting)
