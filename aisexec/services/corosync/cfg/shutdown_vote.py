"""Lets tracking cfg clients vote on whether the node may shut down (corosync_cfg_try_shutdown)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.cfg import (
    TEST_SHUTDOWN_EVENT,
    CfgEvent,
    ShutdownEvent,
    ShutdownFlag,
)

DEFAULT_TIMEOUT = 5000
"""The vote's timeout in milliseconds, unless the cmap key cfg.shutdown_timeout is set."""


@dataclass(slots=True)
class Vote:
    """A shutdown vote in progress."""

    requester: int
    flags: int
    answer: Callable[[CsError], None]
    asked: set[int]
    """The clients that were asked. One that disconnects stays in the set and counts as agreeing."""
    replies: dict[int, bool] = field(default_factory=dict)
    alarm: Alarm | None = None

    @property
    def noes(self) -> int:
        return sum(not yes for yes in self.replies.values())


class ShutdownVote:
    """Keeps the list of tracking clients and runs one shutdown vote at a time."""

    def __init__(self, context: Context, announce: Callable[[], None]) -> None:
        """`announce` multicasts that this node is shutting down, which also triggers the shutdown."""
        self._context = context
        self._announce = announce
        self._trackers: list[int] = []
        """The tracking clients, most recent first, which is the order in which they are asked."""
        self._requesters: set[int] = set()
        """The connected clients that have requested a shutdown at some time."""
        self._vote: Vote | None = None

    def track(self, client: int) -> None:
        """Include a client in shutdown votes, starting with the one in progress."""
        if client in self._trackers:
            return
        self._trackers.insert(0, client)
        if self._vote is not None:
            self._vote.asked.add(client)
            self._vote.replies.pop(client, None)
            self._ask([client], self._vote.flags, CsError.OK)

    def gone(self, client: int) -> None:
        """Exclude a client from votes. It counts as agreeing, and a vote that it requested is cancelled."""
        vote = self._vote
        if vote is not None and vote.requester == client:
            self._cancel(vote)
        if client in self._trackers:
            self._trackers.remove(client)
            if self._vote is not None:
                self._vote.replies[client] = True
                self._decide(self._vote)

    def forget(self, client: int) -> None:
        self.gone(client)
        self._requesters.discard(client)

    def request(self, client: int, flags: int, answer: Callable[[CsError], None]) -> None:
        """Request a shutdown. `answer` is called at once, or when the vote ends."""
        if flags == ShutdownFlag.IMMEDIATE:
            self._announce()
            answer(CsError.OK)
            return
        if self._vote is not None:
            answer(CsError.EXIST)
            return
        self._requesters.add(client)
        asked = [tracker for tracker in self._trackers if tracker != client]
        if not asked:
            answer(CsError.OK)
            self._announce()
            return
        self._vote = vote = Vote(client, flags, answer, set(asked))
        timeout = self._context.map.number("cfg.shutdown_timeout", DEFAULT_TIMEOUT) / 1000
        vote.alarm = self._context.call_later(timeout, lambda: self._on_timeout(vote))
        self._ask(asked, flags, CsError.OK)

    def reply(self, client: int, yes: bool) -> CsError:
        """Record a client's vote, and return the status for its call."""
        vote = self._vote
        if vote is None:
            return CsError.ACCESS
        # As in corosync, a client that was not asked may vote, because it may track on another connection.
        # Unlike in corosync, only its last vote counts.
        vote.replies[client] = yes
        self._decide(vote)
        return CsError.OK

    def _decide(self, vote: Vote) -> None:
        """End the vote if there are as many replies as clients asked."""
        if len(vote.replies) < len(vote.asked):
            return
        self._end(vote, refused=vote.noes > 0)

    def _on_timeout(self, vote: Vote) -> None:
        if self._vote is not vote:
            return
        silent = len(vote.asked) - len(vote.replies)
        self._context.log(
            LOG_NOTICE,
            f"Shutdown vote timed out: {silent} of {len(vote.asked)} clients did not reply",
        )
        self._end(vote, refused=True)
        # corosync reports the timeout only to trackers that have requested a shutdown themselves.
        notified = [tracker for tracker in self._trackers if tracker in self._requesters]
        self._ask(notified, vote.flags, CsError.TIMEOUT)

    def _end(self, vote: Vote, *, refused: bool) -> None:
        self._cancel(vote)
        self._context.log(
            LOG_DEBUG,
            f"shutdown decision is: (yes count: {len(vote.replies) - vote.noes}, no count: {vote.noes})"
            f" flags={vote.flags:x}",
        )
        if refused and vote.flags != ShutdownFlag.REGARDLESS:
            vote.answer(CsError.BUSY)
            return
        vote.answer(CsError.OK)
        self._announce()

    def _cancel(self, vote: Vote) -> None:
        self._vote = None
        if vote.alarm is not None:
            vote.alarm.cancel()

    def _ask(self, clients: list[int], flags: int, error: CsError) -> None:
        size = TEST_SHUTDOWN_EVENT.size
        event = TEST_SHUTDOWN_EVENT.pack(ShutdownEvent(CfgEvent.TEST_SHUTDOWN, size, error, flags))
        self._context.event_to_all(clients, event)
