"""Expiry of retained events. The coordinator (lowest node id) multicasts it, so all nodes agree on when."""

from __future__ import annotations

from enum import Enum, auto

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.evt.codec import IDS_PER_MESSAGE, pack_ids
from aisexec.services.data.evt.messages import Expire
from aisexec.services.data.evt.retained import RetainedEvents


class Phase(Enum):
    """The state of a node's Expire messages, of which at most one is in flight."""

    PAUSED = auto()
    """The ring is synchronising, so nothing may be sent."""
    IDLE = auto()
    BLOCKED = auto()
    """Events have expired, but the send queue was full."""
    IN_FLIGHT = auto()


class Expiry:
    """This node's timer for the next retained event that expires."""

    def __init__(self, context: Context, retained: RetainedEvents) -> None:
        self._context = context
        self._retained = retained
        self._alarm: Alarm | None = None
        self._phase = Phase.PAUSED
        self._acts_for_coordinator = False
        """True while an event is due whose end the coordinator may not know of."""

    @property
    def wants_token(self) -> bool:
        """True while an Expire waits for room in the send queue."""
        return self._phase is Phase.BLOCKED

    def pause(self) -> None:
        """Stop sending for the duration of a synchronisation."""
        self._phase = Phase.PAUSED

    def resume(self) -> None:
        """Restart the timer after a synchronisation, which may have made this node the coordinator."""
        self._phase = Phase.IDLE
        self.watch()

    def on_delivered(self) -> None:
        """Restart the timer after this node's Expire has been delivered."""
        if self._phase is Phase.IN_FLIGHT:
            self._phase = Phase.IDLE
        self.watch()

    def on_ended_event_returned(self) -> None:
        """Expire due events even as a non-coordinator: a merge brought back one that had ended here."""
        self._acts_for_coordinator = True
        self.watch()

    def watch(self) -> None:
        """Set the timer to the next expiry, if this node is responsible for it."""
        end = self._retained.next_end()
        context = self._context
        if end is None or self._phase in (Phase.PAUSED, Phase.IN_FLIGHT):
            return
        self._acts_for_coordinator &= end <= context.now
        is_coordinator = context.nodeid == min(context.aisexec_members, default=context.nodeid)
        if not is_coordinator and not self._acts_for_coordinator:
            return
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= end:
                return
            self._alarm.cancel()
        self._alarm = context.call_later(max(0.0, end - context.now), self.expire_due)

    def expire_due(self) -> None:
        """Multicast the ids of the events that have expired."""
        if self._phase in (Phase.PAUSED, Phase.IN_FLIGHT):
            return
        ended = self._retained.ended(self._context.now, IDS_PER_MESSAGE)
        if not ended:
            self._phase = Phase.IDLE
            self.watch()
        elif self._context.multicast([pack_ids(Expire(ended))]):
            self._phase = Phase.IN_FLIGHT
        else:
            self._phase = Phase.BLOCKED
            self._context.want_token()
