"""Counts votes and decides whether the partition is quorate."""

from __future__ import annotations

from collections.abc import Callable, Set
from copy import copy
from typing import Final

from aisexec.icmap import u8, u32
from aisexec.limits import LOG_INTERVAL
from aisexec.services.base.service import Context
from aisexec.services.corosync.quorum import MemberVotes
from aisexec.services.corosync.votequorum.state import QDEVICE, VOTES_MAX, Ballot, Flag, signed
from aisexec.services.corosync.votequorum.tie_breaker import breaks_tie, has_master
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE
from aisexec_ipc.ratelimit import RateLimit
from aisexec_ipc.votes import TieBreaker, is_two_node, votes_needed

WAITING_LINES_MAX: Final = 16
"""Maximum number of distinct vote counts for which the wait_for_all log line is rate-limited separately."""

NO_MAJORITY_KEY: Final = "runtime.aisexec.no_majority"
"""With auto_tie_breaker, 1 while the members have too few votes for quorum without the tie breaker."""

LOWERED_QUORUM_KEY: Final = "runtime.aisexec.lowered_quorum"
"""The votes that give quorum while all members expect fewer than the configuration has, or else 0."""

FORCED_RING_KEY: Final = "runtime.aisexec.expected_votes_ring"
"""The sequence number of the last ring in which the expected votes were set. A joining node inherits them."""

VOTES_PREFIX: Final = "runtime.aisexec.votes."
"""With a node id, the votes last counted for that node. The key exists once it has had more than one."""


def _has_quorum(ballot: Ballot, total: int) -> bool:
    return total >= ballot.quorum or breaks_tie(ballot, total) or (ballot.master_wins and has_master(ballot))


class Counting:
    """Keeps the `quorum` threshold and the `quorate` flag of the votequorum state up to date."""

    def __init__(
        self,
        context: Context,
        ballot: Ballot,
        *,
        on_verdict: Callable[[], None],
        on_expected_votes: Callable[[], None],
    ) -> None:
        """`on_verdict` is called when `quorate` changes outside synchronisation."""
        self._context = context
        self._ballot = ballot
        self._on_verdict = on_verdict
        self._on_expected_votes = on_expected_votes
        self._waiting = RateLimit(LOG_INTERVAL, WAITING_LINES_MAX)

    def recalculate(self, *, allow_decrease: bool, by_current_nodes: bool = False) -> None:
        """Recompute quorum. With `by_current_nodes`, expect one vote per current node (downscale, LMS)."""
        ballot = self._ballot
        present = ballot.voters.members
        self._publish_votes()
        total = sum(node.votes for node in present) + ballot.voters.device.votes
        count = (len(present) + bool(ballot.voters.device.votes)) if by_current_nodes else 0
        if total > ballot.us.expected_votes:
            ballot.us.expected_votes = min(total, VOTES_MAX)
            self._on_expected_votes()
        if ballot.tracking and ballot.us.expected_votes > ballot.tracked_votes:
            self.track(ballot.us.expected_votes)
        ballot.quorum, total = self.needed(allow_decrease=allow_decrease, expected=count)
        self.expect(count)
        self._evaluate(total)

    def _publish_votes(self) -> None:
        """Tell the ledger of votes that an operator has set, which the configuration does not show."""
        keys = self._context.map
        for node in self._ballot.voters.members:
            key = f"{VOTES_PREFIX}{node.nodeid}"
            if keys.number(key, 1) != max(1, node.votes):
                keys.set(key, u32(max(1, node.votes)))

    def _publish_differences(self) -> None:
        """Tell the ledger of a quorum or of device votes that the configuration does not show."""
        ballot, keys, options = self._ballot, self._context.map, self._context.options.quorum
        expected = max((node.expected_votes for node in ballot.voters.members), default=VOTES_MAX)
        is_lowered = expected < min(options.expected_votes, VOTES_MAX)
        device = ballot.voters.device.votes
        values = {
            LOWERED_QUORUM_KEY: options.fewest_votes(expected) if is_lowered else 0,
            f"{VOTES_PREFIX}{QDEVICE}": device if options.device and device > options.device.votes else 0,
        }
        for key, value in values.items():
            if keys.number(key, 0) != value:
                keys.set(key, u32(value))

    def needed(
        self, *, allow_decrease: bool, expected: int = 0, downscale: bool = True
    ) -> tuple[int, int]:
        """Return (votes needed, votes present) for `expected` votes; 0 uses the members' highest expectation.
        """
        ballot = self._ballot
        if ballot.allow_downscale and downscale and allow_decrease and expected:
            expected = max(ballot.configured_votes, expected)
        present = ballot.voters.members
        total = sum(node.votes for node in present)
        count = len(present)
        if ballot.device_casts:
            total += ballot.voters.device.votes
            count += 1
        highest = expected or max((node.expected_votes for node in present), default=0)
        two_node = is_two_node(ballot.two_node, count)
        at_least = 0 if allow_decrease else ballot.quorum
        return votes_needed(highest, total, two_node=two_node, at_least=at_least), total

    def may_be_quorate(self, *, device_awaited: bool) -> bool:
        """Return False if the ring lacks quorum even with the votes that have not been announced yet."""
        ballot = self._ballot
        nodes = [node for nodeid in ballot.members if (node := ballot.voters.get(nodeid)) is not None]
        if len(nodes) < len(ballot.members) or ballot.master_wins or is_two_node(ballot.two_node, len(nodes)):
            return True
        total = sum(node.votes for node in nodes)
        if device_awaited or ballot.device_casts:
            total += ballot.voters.device.votes
        if total >= ballot.quorum:
            return True
        if all(node.is_member for node in nodes):
            return breaks_tie(ballot, total)
        return ballot.tie_breaker is not TieBreaker.NONE and total >= ballot.us.expected_votes // 2

    def forecast(self, survivors: Set[int]) -> bool:
        """Return whether these members alone have quorum. A device that votes for them keeps doing so."""
        trial = self._ballot.restricted_to(survivors)
        if trial is None or not self._ballot.quorate:
            return False
        counting = copy(self)
        counting._ballot = trial
        trial.quorum, total = counting.needed(allow_decrease=False)
        return _has_quorum(trial, total)

    def member_votes(self) -> MemberVotes:
        """Return the members that lack the quorum device's vote, and count the votes as they do."""
        ballot = self._ballot
        if self._context.options.quorum.device is None:
            return MemberVotes()
        members = ballot.voters.members
        unvoted = frozenset(node.nodeid for node in members if not node.flags & Flag.QDEVICE_CAST_VOTE)
        needs_vote = ballot.quorate and not _has_quorum(ballot, sum(node.votes for node in members))
        return MemberVotes(unvoted, unvoted if needs_vote else frozenset())

    def expect(self, votes: int) -> None:
        """Set the expected votes of all members. A value of 0 changes nothing."""
        if votes:
            for node in self._ballot.voters.members:
                node.expected_votes = votes

    def track(self, votes: int) -> None:
        """Persist the highest number of expected votes seen so far (expected_votes_tracking)."""
        self._ballot.tracked_votes = votes
        self._context.map.set("runtime.votequorum.ev_tracking_barrier", u32(votes))
        self._context.store_expected_votes(votes)

    def wait(self, waiting: bool) -> None:
        """Set or clear the wait_for_all status."""
        ballot = self._ballot
        ballot.waiting = waiting
        if waiting:
            ballot.us.flags |= Flag.WAIT_FOR_ALL
        else:
            ballot.us.flags &= ~Flag.WAIT_FOR_ALL
        self._context.map.set("runtime.votequorum.wait_for_all_status", u8(waiting))

    def _evaluate(self, total: int) -> None:
        ballot = self._ballot
        keys, no_majority = self._context.map, u8(total < ballot.quorum)
        has_tie_breaker = ballot.options.configured_tie_breaker is not TieBreaker.NONE
        if has_tie_breaker and keys.get(NO_MAJORITY_KEY) != no_majority:
            keys.set(NO_MAJORITY_KEY, no_majority)
        self._publish_differences()
        if ballot.wait_for_all and ballot.waiting:
            joins_quorum = ballot.has_quorate_peers and _has_quorum(ballot, total)
            if total != ballot.us.expected_votes and not joins_quorum:
                self._log_waiting(total, ballot.us.expected_votes)
                return
            self.wait(False)
        if total >= ballot.quorum:
            self._note_extremes()
        self._set_quorate(_has_quorum(ballot, total))

    def _log_waiting(self, votes: int, expected: int) -> None:
        if self._waiting.allow((votes, expected), self._context.now) is not None:
            self._context.log(
                LOG_NOTICE,
                "Waiting for all cluster members. Current votes:"
                f" {votes} expected_votes: {expected}",
            )

    def _set_quorate(self, quorate: bool) -> None:
        ballot = self._ballot
        was, ballot.quorate = ballot.quorate, quorate
        if quorate:
            ballot.us.flags |= Flag.QUORATE
        else:
            ballot.us.flags &= ~Flag.QUORATE
        if ballot.wait_for_all:
            self.wait(not quorate)
        if was == quorate:
            return
        what = "regained, resuming" if quorate else "lost, blocking"
        self._context.log(LOG_DEBUG, f"quorum {what} activity")
        if not ballot.syncing:
            self._on_verdict()

    def _note_extremes(self) -> None:
        ballot = self._ballot
        ids = [signed(node.nodeid) for node in (ballot.us, *ballot.voters.members)]
        ballot.lowest, ballot.highest = min(ids), max(ids)
        for name, nodeid in (("lowest", ballot.lowest), ("highest", ballot.highest)):
            self._context.map.set(f"runtime.votequorum.{name}_node_id", u32(nodeid % (1 << 32)))
