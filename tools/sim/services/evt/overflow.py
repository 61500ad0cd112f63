"""The manual's rule for the events that a subscriber may lose, for the checker "event subscribers".

A loss is allowed only beyond the limits of the subscriber's own queue, and only if the node's buffer can be
full or the subscriber has not fetched for a minute. The subscriber must then get a lost-event notice. Plans
must leave room in evt.clients_bytes for the own limits of all queues.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from aisexec.services.data.evt.limits import EvtLimits
from aisexec_ipc.layouts.evt import EVT_EVENT
from aisexec_tools.sim.checkers.calls import ClientHistory
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.evt.delivery import notices, taken

FETCH_INTERVAL: Final = 60.0

EVENT_OVERHEAD: Final = 500
SUBSCRIBER_OVERHEAD: Final = 100
"""An event may cost this many bytes besides its data, so that the manual's bursts just fit the defaults."""


class Overflow:
    """Judges the losses of one subscriber."""

    def __init__(
        self, history: History, program: ClientHistory, delivered: Sequence[tuple[float, int]], clients: int
    ) -> None:
        """`delivered` has the time and the message of each event on its node, which has `clients` clients."""
        keys = {name: history.keys.get(f"evt.{name}") for name in EvtLimits._fields}
        self._limits = EvtLimits(**{name: key.number for name, key in keys.items() if key is not None})
        self._sizes = {message: len(history.messages[message]) for _, message in delivered}
        delivered_at = {message: at for at, message in delivered}
        self._stays = [
            (delivered_at.get(entry.message, entry.answer.at), entry.answer.at, entry.message)
            for entry in taken(program)
        ]
        """When each event that the subscriber has received entered and left its queue."""
        self._told_at = max((notice.answer.at for notice in notices(program)), default=0.0)
        fetches = [call.called.at for call in program.calls.values() if call.request == "evt.take"]
        self._late_fetches = [
            end
            for begin, end in pairwise([program.connected.at, *fetches])
            if end - begin > FETCH_INTERVAL
            and any(entered < end - FETCH_INTERVAL and left >= end for entered, left, _ in self._stays)
        ]
        """The fetches for which an event has waited over a minute. A pause with an empty queue is none."""
        overhead = EVENT_OVERHEAD + SUBSCRIBER_OVERHEAD * clients
        total = sum(size + overhead for size in self._sizes.values())
        self._can_be_full = 4 * total > 3 * self._limits.clients_bytes

    def objection(self, at: float) -> str | None:
        """Return why the subscriber may not lose an event that was delivered at `at`, or None if it may."""
        ahead = [self._sizes.get(event, 0) for entered, left, event in self._stays if entered <= at <= left]
        size = sum(ahead) + max(self._sizes.values()) + EVT_EVENT.size * (len(ahead) + 1)
        if len(ahead) < self._limits.queue_events and size <= self._limits.queue_bytes:
            return "its queue is within its limits"
        has_stopped = any(end > at for end in self._late_fetches)
        if not (self._can_be_full or has_stopped):
            return "the node's buffer has room"
        return None if self._told_at >= at else "it is not told of the overflow"
