"""Switches Totem's early consensus on when all members of a ring offer it with the same token timeout.

A member that did not take part would learn of its loss of quorum long after the others had formed their ring.
A node whose configuration rules early consensus out sends nothing. See docs/protocol/early-consensus.md.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from aisexec.services.base.links import Links
from aisexec.services.base.timers import Alarm
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.stack import Totem
from aisexec.totem.ticks import INTERVAL_TICKS, tick_of

GROUP_OFFERS: Final = b"early"
"""The Totem group of the offers."""

OFFER: Final = struct.Struct("<QI")
"""The ring's sequence number, and the token timeout in milliseconds. A timeout of 0 withdraws the offer."""

RETRY: Final = 0.05
"""The seconds after which an offer is submitted again if the send queue was full."""


class Offers:
    """The members' offers in the current ring."""

    def __init__(
        self,
        totem: Totem,
        ledger: Ledger | None,
        links: Links | None,
        call_later: Callable[[float, Callable[[], None]], Alarm],
    ) -> None:
        self._totem = totem
        self._ledger = ledger
        self._links = links
        self._call_later = call_later
        self._retry: Alarm | None = None
        self._ring_seq = self._sent_ms = 0
        self._delivered_ms: dict[int, int] = {}
        if ledger is not None:
            ledger.subscribe(self.update)

    def on_configuration(self, ring_seq: int) -> None:
        """Forget all offers. Totem begins every ring without early consensus."""
        self._ring_seq, self._sent_ms, self._delivered_ms = ring_seq, 0, {}

    def deliver(self, nodeid: int, message: bytes) -> None:
        """Record a member's offer, unless it is malformed or was made in an earlier ring."""
        if len(message) >= OFFER.size:
            ring_seq, token_ms = OFFER.unpack_from(message)
            if ring_seq == self._ring_seq:
                self._delivered_ms[nodeid] = token_ms
                self.update()

    def update(self) -> None:
        """Send this node's offer if it has changed, and apply the offers of all members."""
        totem, ledger = self._totem, self._ledger
        if ledger is None or ledger.decision.is_deciding:
            return
        settings = totem.core.configured
        all_have_ledger = ledger.members == set(totem.members)
        is_offered = settings.early_consensus and all_have_ledger
        token_ms = round(settings.offered_token * 1000) if is_offered else 0
        if token_ms != self._sent_ms:
            self._send(token_ms)
        if self._links is not None:
            # At the usual ping rate, the links would come back up to three quarters of a token timeout after
            # the network. That can cost a node its membership, with or without early consensus.
            interval = INTERVAL_TICKS * tick_of(settings.offered_token)
            self._links.retry_unreachable(interval if all_have_ledger else None)
        is_same = (self._delivered_ms.get(nodeid) == token_ms for nodeid in totem.members)
        totem.use_early_consensus(is_offered and all(is_same))

    def _send(self, token_ms: int) -> None:
        if self._totem.submit(GROUP_OFFERS, [OFFER.pack(self._ring_seq, token_ms)], safe=True):
            self._sent_ms = token_ms
        elif self._retry is None or not self._retry.pending:
            self._retry = self._call_later(RETRY, self.update)
