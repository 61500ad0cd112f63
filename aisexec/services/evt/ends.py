"""When retained events are over: the lowest node says so, thus it happens at the same place on all nodes."""

from __future__ import annotations

from aisexec.services.base import Context
from aisexec.services.evt.messages import EXPIRE, IDS_PER_MESSAGE, pack_ids
from aisexec.services.evt.retained import RetainedEvents
from aisexec.services.timers import Alarm


class Ends:
    """This node's clock for them."""

    def __init__(self, context: Context, retained: RetainedEvents) -> None:
        self._context = context
        self._retained = retained
        self._alarm: Alarm | None = None
        self._paused = True
        self._said = False
        """A message is on its way; the next follows it."""
        self._knows_more = False
        self.wants_token = False
        """It found no room."""

    def pause(self) -> None:
        """The ring is being synchronised."""
        self._paused = True
        self.wants_token = False

    def resume(self) -> None:
        """Perhaps it is up to this node now."""
        self._paused = self._said = False
        self.watch()

    def said(self) -> None:
        """Our message was delivered, and what was over is gone."""
        self._said = False
        self.watch()

    def knows_more(self) -> None:
        """Something is over of which the lowest node may not know that."""
        self._knows_more = True
        self.watch()

    def watch(self) -> None:
        """Wait for the next end."""
        end = self._retained.next_end()
        context = self._context
        if end is None or self._paused or self._said:
            return
        self._knows_more &= end <= context.now
        if context.nodeid != min(context.aisexec_members, default=context.nodeid) and not self._knows_more:
            return
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= end:
                return
            self._alarm.cancel()
        self._alarm = context.call_later(max(0.0, end - context.now), self.say)

    def say(self) -> None:
        """Tell all nodes what is over by now."""
        if self._paused or self._said:
            return
        ended = self._retained.ended(self._context.now, IDS_PER_MESSAGE)
        if ended:
            self._said = self._context.multicast([pack_ids(EXPIRE, ended)])
            self.wants_token = not self._said
            if self.wants_token:
                self._context.want_token()
        else:
            self.wants_token = False
            self.watch()
