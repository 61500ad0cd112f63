"""From readings to what happened: rates, and who came and went and why."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from aisexec_ipc.state_keys import in_words
from libais.amf_admin import Row
from libais.votequorum import InfoFlag

from .. import repeated
from .kinds import Kind
from .state import Client, Link, Node, Reading

EVENTS_MAX: Final = 100
"""Events that are kept."""
DEPARTURES_MAX: Final = 1000
"""Nodes of which it is remembered why they left."""
LOSSES_OVER: Final = 60.0
"""Seconds over which lost pings are counted."""
IN_ORDER = "in order"
RESENT = "messages sent again"
GRAVE: Final = frozenset(
    {Kind.LOST, Kind.LINK_DOWN, Kind.QUORUM_LOST, Kind.STATE_WAITS, Kind.DEVICE_SILENT, Kind.GONE}
)
ON_PURPOSE: Final = (IN_ORDER, "killed by order")
REASONS: Final = re.compile(r"(\d+(?: \d+)*) \(([^()]*)\)")
"""Nodes that left together, and why, in the executive's account of a membership change."""
HELD_UP: Final = re.compile(r"; ([\d.]+) s without service (since [^(;]*\w)")
"""How long, and since when, in the same."""
HELD_UP_MIN: Final = 0.1
"""Seconds; less is not worth a line."""


@dataclass(frozen=True)
class Happening:
    """Something that happened; clock: seconds of the day's clock."""

    clock: float
    text: str
    kind: Kind

    @property
    def grave(self) -> bool:
        """It needs attention."""
        return self.kind in GRAVE


def thin_out(happenings: deque[Happening], most: int) -> None:
    """The oldest go, those about services first: one that fails again and again hides nothing else."""
    for each in [each for each in happenings if each.kind is Kind.SERVICE]:
        if len(happenings) <= most:
            return
        happenings.remove(each)
    while len(happenings) > most:
        happenings.popleft()


def told_once(happenings: Iterable[Happening], now: float) -> list[Happening]:
    """What services do again and again is one line."""
    told = repeated.told_once(
        happenings, lambda each: each.text if each.kind is Kind.SERVICE else "", lambda each: each.clock
    )
    return [replace(each, text=each.text + times.words(now)) for each, times in told]


@dataclass(frozen=True)
class Rates:
    """Between two readings.  rotation: milliseconds for the token to come round, None when it did not."""

    seconds: float
    rotation: float | None
    sent: float
    received: float
    retransmitted: float
    dropped: float


@dataclass(frozen=True)
class Departure:
    """Why a node is not there any more, and since when."""

    clock: float
    reason: str


class Story:
    """Takes readings in and remembers what they mean together."""

    def __init__(self) -> None:
        self.now: Reading | None = None
        self.before: Reading | None = None
        self._earlier: Reading | None = None
        """The one before that."""
        self._period: tuple[Reading, Reading] | None = None
        """The readings between which rates are counted."""
        self._looks: tuple[Reading, Reading] | None = None
        """The same for clients, which may be read less often."""
        self._resent = 0
        """Of the last happening, if it is about messages sent again."""
        self._links: deque[tuple[float, dict[tuple[int, int], Link]]] = deque()
        """As they were in the last LOSSES_OVER seconds."""
        self.happenings: deque[Happening] = deque()
        self.departures: dict[int, Departure] = {}

    def take(self, reading: Reading, *, periodic: bool = True) -> None:
        """The next reading; periodic: rates are counted from the last such one to this one."""
        self._earlier, self.before, self.now = self.before, self.now, reading
        if periodic:
            self._period = (self._period[1] if self._period else reading, reading)
        if self._looks is None or reading.clients_moment > self._looks[1].clients_moment:
            self._looks = (self._looks[1] if self._looks else reading, reading)
        self._links.append((reading.moment, {(link.nodeid, link.number): link for link in reading.links}))
        while self._links[0][0] < reading.moment - LOSSES_OVER:
            self._links.popleft()
        if self.before is None:
            self.happenings.append(Happening(reading.clock, _opening(reading), Kind.WATCHING))
            return
        self._compare(self.before, reading)
        thin_out(self.happenings, EVENTS_MAX)

    def lost(self, clock: float, why: str = "") -> None:
        """The executive is gone, or does not serve us: why.

        What was counted before means nothing to the next one.
        """
        self.now = self.before = self._earlier = self._period = self._looks = None
        self._links.clear()
        text = f"the executive does not serve this program: {why}" if why else "the executive is gone"
        self.happenings.append(Happening(clock, text, Kind.GONE))
        thin_out(self.happenings, EVENTS_MAX)

    def rates(self) -> Rates | None:
        """Of the last interval; None before its end."""
        if self._period is None or self._period[0] is self._period[1]:
            return None
        old, new = self._period
        seconds = max(new.moment - old.moment, 1e-6)
        rounds = _growth(old, new, "orf_token_rx")
        return Rates(
            seconds=seconds,
            rotation=1000 * seconds / rounds if rounds else None,
            sent=_growth(old, new, "mcast_tx") / seconds,
            received=_growth(old, new, "mcast_rx") / seconds,
            retransmitted=_growth(old, new, "mcast_retx") / seconds,
            dropped=_growth(old, new, "rx_msg_dropped") / seconds,
        )

    def losses(self, link: Link) -> tuple[int, int]:
        """Pings of the last minute that got no answer, and all of them."""
        last = link
        for _, links in reversed(self._links):
            earlier = links.get((link.nodeid, link.number))
            if earlier is None or earlier.pings > last.pings:  # new, or its counters were cleared
                break
            last = earlier
        pings, pongs = link.pings - last.pings, link.pongs - last.pongs
        return max(0, pings - pongs), pings

    def busiest(self) -> list[tuple[Client, float]]:
        """Programs with their requests a second, the busiest first.

        What a process has open to one service counts as one.
        """
        if self._looks is None:
            return []
        old, new = self._looks
        earlier = {_key(client): client.requests for client in _together(old)}
        seconds = max(new.clients_moment - old.clients_moment, 1e-6)
        rated = [
            (client, max(0, client.requests - earlier.get(_key(client), client.requests)) / seconds)
            for client in _together(new)
        ]
        return sorted(rated, key=lambda pair: (-pair[1], pair[0].service, pair[0].pid))

    def _delta(self, name: str) -> int:
        assert self.now is not None
        assert self.before is not None
        return _growth(self.before, self.now, name)

    def _compare(self, old: Reading, new: Reading) -> None:
        was = {node.nodeid: node for node in old.nodes}
        for node in new.nodes:
            self._compare_node(was.get(node.nodeid), node, new)
        links = {(link.nodeid, link.number): link for link in old.links}
        for link in new.links:
            self._compare_link(links.get((link.nodeid, link.number)), link, new)
        if old.quorate != new.quorate:
            text = "quorum regained" if new.quorate else "quorum LOST: activity is blocked"
            kind = Kind.QUORUM_REGAINED if new.quorate else Kind.QUORUM_LOST
            self.happenings.append(Happening(new.clock, text, kind))
        if old.awaited != new.awaited:
            waits = f"durable state waits for {in_words(new.awaited)}"
            kind = Kind.STATE_WAITS if new.awaited else Kind.STATE_GOES_ON
            text = waits if new.awaited else kind.says
            self.happenings.append(Happening(new.clock, text, kind))
        if old.votes and new.votes and (old.votes.flags ^ new.votes.flags) & InfoFlag.QDEVICE_CAST_VOTE:
            votes = InfoFlag.QDEVICE_CAST_VOTE in new.votes.flags
            kind = Kind.DEVICE_VOTES if votes else Kind.DEVICE_SILENT
            self.happenings.append(Happening(new.clock, kind.says, kind))
        if old.votes and new.votes and old.votes.expected_votes != new.votes.expected_votes:
            text = f"expected votes {old.votes.expected_votes} -> {new.votes.expected_votes}"
            self.happenings.append(Happening(new.clock, text, Kind.VOTES_CHANGED))
        held_up = HELD_UP.search(new.change) if new.change != old.change else None
        if held_up is not None and float(held_up[1]) >= HELD_UP_MIN:
            text = f"messages were held up for {float(held_up[1]):.1f} s {held_up[2]}"
            self.happenings.append(Happening(new.clock, text, Kind.HELD_UP))
        self._compare_services(old.waiting.changes, new.waiting.changes)
        self._note_resent(self._delta("mcast_retx"), new.clock)

    def _compare_services(self, old: Sequence[Row], new: Sequence[Row]) -> None:
        latest = old[0].since if old else 0
        for row in reversed(new):
            if row.since > latest:
                where = f" on {row.of}" if row.of else ""
                text = f"{row.label}{where}: {row.note}"
                self.happenings.append(Happening(row.since / 1e9, text, Kind.SERVICE))

    def _compare_link(self, old: Link | None, link: Link, reading: Reading) -> None:
        if old is not None and old.connected != link.connected:
            state = "is up" if link.connected else "is DOWN"
            text = f"link {link.number} to {reading.label(link.nodeid)} {state}"
            kind = Kind.LINK_UP if link.connected else Kind.LINK_DOWN
            self.happenings.append(Happening(reading.clock, text, kind))

    def _note_resent(self, number: int, clock: float) -> None:
        if not number:
            return
        last = self.happenings[-1].text if self.happenings else ""
        if last.endswith(RESENT):
            # One line for a storm, not one for each reading.
            self.happenings.pop()
        else:
            self._resent = 0
        self._resent += number
        self.happenings.append(Happening(clock, f"{self._resent} {RESENT}", Kind.RESENT))

    def _compare_node(self, old: Node | None, node: Node, reading: Reading) -> None:
        there = old is not None and old.status == "joined"
        if node.status == "joined":
            again = there and old is not None and node.joins > old.joins
            if again or not there:
                self.departures.pop(node.nodeid, None)
                kind = Kind.RETURNED if again else Kind.JOINED
                text = f"{node.label} {'was away for a moment' if again else 'joined'}"
                self.happenings.append(Happening(reading.clock, text, kind))
        elif there:
            reason = self._told(node.nodeid) or self._why()
            if len(self.departures) < DEPARTURES_MAX:
                self.departures[node.nodeid] = Departure(reading.clock, reason)
            kind = Kind.LEFT if reason.startswith(ON_PURPOSE) else Kind.LOST
            self.happenings.append(Happening(reading.clock, f"{node.label} left: {reason}", kind))

    def _told(self, nodeid: int) -> str:
        """What the executive has found out, where it says so; empty where it does not."""
        assert self.now is not None
        assert self.before is not None
        if self.now.change == self.before.change:
            return ""
        left = self.now.change.partition("; left: ")[2].partition(";")[0]
        for nodes, reason in REASONS.findall(left):
            if str(nodeid) in nodes.split():
                return IN_ORDER if reason == "left cleanly" else str(reason)
        return ""

    def _why(self) -> str:
        """What totem's counters say about a node that left since the last reading."""
        # The counters run ahead of the membership: a reading may fall in between.
        old, new = self._earlier or self.before, self.now
        assert old is not None
        assert new is not None
        # Who leaves in order is struck off at once; for who is gone without a word the others wait in vain.
        if not _growth(old, new, "consensus_timeouts"):
            return IN_ORDER
        if _growth(old, new, "operational_token_lost"):
            return "the token was lost, and it did not answer"
        return "it did not answer"


def _opening(reading: Reading) -> str:
    present = ", ".join(node.label for node in reading.members)
    missing = ", ".join(node.label for node in reading.nodes if node.status != "joined")
    text = f"watching; in the ring: {present or 'nobody'}"
    return f"{text}; missing: {missing}" if missing else text


def _growth(old: Reading, new: Reading, name: str) -> int:
    # Less than before: the counters were cleared.
    return max(0, new.counters[name] - old.counters[name])


def _together(reading: Reading) -> Iterable[Client]:
    """The connections of one process to one service as one."""
    found: dict[tuple[str, int], Client] = {}
    for client in reading.clients:
        other = found.get(_key(client))
        found[_key(client)] = client if other is None else Client(
            client.service,
            client.pid,
            client.program,
            client.requests + other.requests,
            client.events + other.events,
            client.queued + other.queued,
            client.refused + other.refused,
        )
    return found.values()


def _key(client: Client) -> tuple[str, int]:
    return client.service, client.pid
