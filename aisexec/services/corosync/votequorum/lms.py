"""last_man_standing: lowers the expected votes some time after nodes have left (votequorum(5))."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.votequorum.state import Ballot, Voter
from aisexec.services.corosync.votequorum.tie_breaker import has_lowest
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.votes import TieBreaker, should_lower_expected_votes


class LastManStanding:
    """Runs the last_man_standing window, after which the expected votes are recalculated."""

    def __init__(self, context: Context, ballot: Ballot, recount: Callable[[], None]) -> None:
        """`recount` sets the expected votes to those of the current members."""
        self._context = context
        self._ballot = ballot
        self._recount = recount
        self._window: Alarm | None = None

    def ring_changed(self, members: int, someone_left: bool) -> None:
        """Restart the window if the new ring of `members` nodes qualifies. Called before votes are counted.
        """
        ballot = self._ballot
        if not ballot.last_man_standing:
            return
        # corosync uses the lowest node id here, whatever auto_tie_breaker_node is set to.
        tie = ballot.tie_breaker is not TieBreaker.NONE and has_lowest(ballot)
        if should_lower_expected_votes(
            members, ballot.quorum, someone_left=someone_left, has_tie_breaker=tie
        ):
            self._stop()
            delay = ballot.options.last_man_standing_window / 1000
            self._window = self._context.call_later(delay, self._window_over)

    def check(self, node: Voter) -> None:
        """Disable last_man_standing if the node has more than one vote."""
        if self._ballot.last_man_standing and node.votes > 1:
            self._context.log(
                LOG_WARNING,
                "Last Man Standing feature is supported only when all"
                "cluster nodes votes are set to 1. Disabling LMS.",
            )
            self._ballot.last_man_standing = False
            self._stop()

    def _window_over(self) -> None:
        self._window = None
        if self._ballot.quorate:
            self._recount()

    def _stop(self) -> None:
        if self._window is not None:
            self._window.cancel()
            self._window = None
