"""Summarises sustained retransmissions in one log line: the requester, the messages, the duration, the
impact.

An occasional retransmission is normal and is not reported. At most one line is logged per interval.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from aisexec.totem.limits import RETRANSMIT_REPORT_SEQS_MAX, SORT_QUEUE_SIZE
from aisexec.totem.sequence import distance
from aisexec.totem.settings import Settings
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING, RingId
from aisexec.totem.wire import OrfToken

STORM_VISITS: Final = 5
STORM_MESSAGES: Final = 20
"""An interval is reported at STORM_VISITS token visits with requests or STORM_MESSAGES requested messages."""

SHOWN: Final = 8
"""The maximum number of sequence numbers that a report lists."""

LOSS_THAT_MATTERS: Final = 0.05
"""If at least this share of an interval's messages was retransmitted, the report warns about throughput."""


class RetransmitReport:
    """Collects the retransmission requests that one node sees in the token."""

    def __init__(self, me: int) -> None:
        self._me = me
        self._ring_id = RingId(0, 0)
        self._last = 0.0
        self._missing: dict[int, float] = {}
        """Sequence numbers requested at the last visit with requests, and when each was first requested."""
        self.unserved: tuple[int, list[int]] = (0, [])
        """The node and the messages that it still requested at the last report, despite retransmissions."""
        self._token: OrfToken | None = None
        """The incoming token of the last visit with requests."""
        self._begin(0.0, 0)

    def _begin(self, now: float, seq: int) -> None:
        self._since = now
        self._first_seq = self._seq = self._aru = seq
        self._visits = 0
        self._requesters: Counter[int] = Counter()
        self._asked: dict[int, None] = {}
        self._more = False
        self._resent = 0
        self._longest = 0.0
        """The longest time in seconds for which one message was requested."""
        if not self._missing:
            self._last = now

    def note(self, token: OrfToken, requested: Sequence[int], resent: int, now: float) -> bool:
        """Record a token visit with requests. Return True if it is the first, so that a report must be
        scheduled.

        `token` is the incoming token, `requested` the outgoing request list, and `resent` the number of
        messages that this node retransmitted.
        """
        self._token = token
        ring_id, seq = token.ring_id, token.seq
        requested = [*(item.seq for item in token.rtr_list), *requested]
        fresh = not self._visits
        if ring_id != self._ring_id:
            self._ring_id = ring_id
            self._missing.clear()
            self._begin(now, seq)
        elif fresh:
            self._begin(now, seq)
        missing = {n: self._missing.get(n, now) for n in requested}
        for n, since in self._missing.items():
            if n not in missing:  # it has arrived since the last visit
                self._longest = max(self._longest, self._last - since)
        self._missing = missing
        self._visits += 1
        self._requesters[token.aru_addr] += 1
        self._resent += resent
        self._seq, self._aru, self._last = seq, token.aru, now
        for n in requested:
            if len(self._asked) < RETRANSMIT_REPORT_SEQS_MAX:
                self._asked[n] = None
            elif n not in self._asked:
                self._more = True
        return fresh

    def report(self, settings: Settings, stalled: int, now: float) -> tuple[int, str] | None:
        """End the interval and return (priority, text) for the log, or None if there is nothing to report.

        `stalled` is the number of token visits at which the aru has not advanced.
        """
        wait_limit = settings.token / 2
        self.unserved = 0, []
        if not self._visits:
            return None
        visits, self._visits = self._visits, 0
        over = now - self._last > wait_limit / 2
        waiting = 0.0 if over or not self._missing else now - min(self._missing.values())
        longest = max(self._longest, self._last - min(self._missing.values(), default=self._last))
        if over:
            self._missing.clear()
        few = visits < STORM_VISITS and len(self._asked) < STORM_MESSAGES
        if few and waiting < wait_limit:
            return None
        if waiting >= wait_limit or stalled > settings.fail_recv_const // 2:
            priority, verdict = LOG_WARNING, self._stall_verdict(waiting, stalled, settings.fail_recv_const)
            if self._resent and (requester := self._requesters.most_common(1)[0][0]) != self._me:
                self.unserved = requester, list(self._missing)
        elif longest >= wait_limit:
            priority = LOG_WARNING
            verdict = f"Delivery was delayed: a message was missing for {longest:.2f} s."
        else:
            priority, verdict = self._loss_verdict(longest)
        times = f"{visits} visit{'s' * (visits > 1)}"
        return priority, (
            f"Retransmits for {self._last - self._since:.2f} s, at {times} of the token: {self._who()}"
            f" {self._what()}; this node retransmitted {self._resent}. {verdict}"
        )

    @property
    def active(self) -> bool:
        """True if a token with requests has arrived in this interval."""
        return self._visits > 0

    def arrived_with_request(self, token_seq: int, seq: int) -> bool:
        """Return True if the token of the last visit, which had `token_seq`, requested message `seq`."""
        token = self._token
        if token is None or token.token_seq != token_seq:
            return False
        return any(item.seq == seq for item in token.rtr_list)

    def _who(self) -> str:
        known = [n for n, _ in self._requesters.most_common() if n]
        if not known:
            return "an unknown node requested"
        if known == [self._me]:
            return "this node requested"
        words = " ".join(f"{n} (this node)" if n == self._me else str(n) for n in sorted(known))
        return f"node {words} requested" if len(known) == 1 else f"nodes {words} requested"

    def _what(self) -> str:
        seqs = list(self._asked)
        more = "+" if self._more else ""
        shown = " ".join(f"{n:x}" for n in seqs[:SHOWN])
        if len(seqs) > SHOWN:
            shown += " ..."
        return f"{len(seqs)}{more} message{'s' * (len(seqs) > 1)} ({shown})"

    def _stall_verdict(self, waiting: float, stalled: int, limit: int) -> str:
        text = (
            f"Delivery is stalled: a message has been missing for {waiting:.2f} s, and the requesting node"
            " cannot deliver later ones."
        )
        if stalled > limit // 2:
            text += (
                f" There was no progress for {stalled} visits; at {limit} (fail_recv_const) that node leaves"
                " the ring."
            )
        return text

    def _loss_verdict(self, longest: float) -> tuple[int, str]:
        ahead = distance(self._aru, self._seq)
        if ahead > SORT_QUEUE_SIZE // 2:
            return LOG_WARNING, (
                f"Sending may stall: {ahead} messages are unacknowledged, and the limit is {SORT_QUEUE_SIZE}."
            )
        sent = distance(self._first_seq, self._seq)
        share = len(self._asked) / sent if sent else 0.0
        if sent >= RETRANSMIT_REPORT_SEQS_MAX and share >= LOSS_THAT_MATTERS:
            return LOG_WARNING, (
                f"Throughput is reduced: {100 * share:.0f} % of the messages were lost, each for at most"
                f" {longest:.2f} s. Check the network, the socket buffers and the CPU load of the"
                " requesting node."
            )
        return LOG_NOTICE, f"No action is needed: no message was missing for more than {longest:.2f} s."
