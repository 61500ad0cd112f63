"""Derive rates and events, such as nodes joining and leaving, from successive readings."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from aisexec_ipc.status.durable import format_nodes
from aisexec_tools.common import repeated
from aisexec_tools.monitoring.top.kinds import Kind
from aisexec_tools.monitoring.top.state import Client, Link, Node, Reading
from libais.amf_admin import Row
from libais.votequorum import InfoFlag

EVENTS_MAX: Final = 100
"""Maximum number of events kept."""
DEPARTURES_MAX: Final = 1000
"""Maximum number of nodes whose reason for leaving is remembered."""
LOSSES_OVER: Final = 60.0
"""Length in seconds of the window in which lost pings are counted."""
REASON_WAIT: Final = 5.0
"""Seconds for which a departure waits for its reason, which aisexec publishes after the synchronisation."""
CLEAN_SHUTDOWN = "clean shutdown"
UNKNOWN_REASON: Final = "reason unknown"
NOT_RUNNING: Final = "the daemon is not running on this node"
RESENT = "messages retransmitted"
CRITICAL: Final = frozenset(
    {Kind.LOST, Kind.LINK_DOWN, Kind.QUORUM_LOST, Kind.STATE_WAITS, Kind.DEVICE_SILENT, Kind.GONE}
)
HELD_UP_MIN: Final = 0.1
"""Delivery pauses shorter than this many seconds are not reported."""


@dataclass(frozen=True)
class Event:
    """A cluster event that occurred at Unix time `clock`."""

    clock: float
    text: str
    kind: Kind

    @property
    def critical(self) -> bool:
        """True if the event needs an operator's attention."""
        return self.kind in CRITICAL


def trim_events(events: deque[Event], most: int) -> None:
    """Drop the oldest events until `most` remain. Service events go first, so a flapping service hides
    nothing.
    """
    for each in [each for each in events if each.kind is Kind.SERVICE]:
        if len(events) <= most:
            return
        events.remove(each)
    while len(events) > most:
        events.popleft()


def collapse_repeats(events: Iterable[Event], now: float) -> list[Event]:
    """Collapse repeated service events into one event with a count."""
    collapsed = repeated.collapse_repeats(
        events, lambda each: each.text if each.kind is Kind.SERVICE else "", lambda each: each.clock
    )
    return [replace(each, text=each.text + times.words(now)) for each, times in collapsed]


@dataclass(frozen=True)
class Rates:
    """Rates between two readings. `rotation` is the token rotation time in ms, or None without a token."""

    seconds: float
    rotation: float | None
    sent: float
    received: float
    retransmitted: float
    dropped: float


@dataclass(frozen=True)
class Departure:
    """When and why a node left the ring."""

    clock: float
    reason: str


class Timeline:
    """Compares successive readings and keeps the resulting events and rates."""

    def __init__(self) -> None:
        self.now: Reading | None = None
        self.failure = NOT_RUNNING
        """Why `now` is None. Empty while there is a reading."""
        self.before: Reading | None = None
        self._earlier: Reading | None = None
        """The reading that preceded `before`."""
        self._period: tuple[Reading, Reading] | None = None
        """The two readings between which rates are computed."""
        self._client_period: tuple[Reading, Reading] | None = None
        """The two readings between which client rates are computed. Clients may be read less often."""
        self._resent = 0
        """The count shown in the last event, if that event reports retransmits."""
        self._links: deque[tuple[float, dict[tuple[int, int], Link]]] = deque()
        """Link samples from the last LOSSES_OVER seconds."""
        self._unexplained: dict[int, float] = {}
        """The nodes whose departure has no event yet, with the moment at which it was seen."""
        self._explained_by: dict[int, str] = {}
        """The membership change that last gave a reason for each node. It explains no later departure."""
        self.events: deque[Event] = deque()
        self.departures: dict[int, Departure] = {}

    def take(self, reading: Reading, *, periodic: bool = True) -> None:
        """Add a reading. A `periodic` reading also ends the current rate interval."""
        self._earlier, self.before, self.now = self.before, self.now, reading
        self.failure = ""
        if periodic:
            self._period = (self._period[1] if self._period else reading, reading)
        if self._client_period is None or reading.clients_moment > self._client_period[1].clients_moment:
            self._client_period = (self._client_period[1] if self._client_period else reading, reading)
        self._links.append((reading.moment, {(link.nodeid, link.number): link for link in reading.links}))
        while self._links[0][0] < reading.moment - LOSSES_OVER:
            self._links.popleft()
        if self.before is None:
            self.events.append(Event(reading.clock, _first_event_text(reading), Kind.WATCHING))
        else:
            self._compare(self.before, reading)
        self._explained_by |= dict.fromkeys(reading.change.departures, reading.change.text)
        trim_events(self.events, EVENTS_MAX)

    def lost(self, clock: float, why: str = "") -> None:
        """Record that the daemon has exited or, if `why` is given, has refused a request.

        All readings are discarded, because a restarted daemon's counters start from zero.
        """
        for node in self.now.nodes if self.now else ():
            if node.nodeid in self._unexplained:
                self._note_departure(node, clock, Kind.DEPARTED, UNKNOWN_REASON)
        self._unexplained.clear()
        self.now = self.before = self._earlier = self._period = self._client_period = None
        self._links.clear()
        text = f"the daemon refused the request: {why}" if why else Kind.GONE.template
        self.failure = text if why else NOT_RUNNING
        self.events.append(Event(clock, text, Kind.GONE))
        trim_events(self.events, EVENTS_MAX)

    def rates(self) -> Rates | None:
        """Return the rates of the last complete interval, or None before the first one ends."""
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
        """Return (lost, sent) ping counts of a link for the last LOSSES_OVER seconds."""
        last = link
        for _, links in reversed(self._links):
            earlier = links.get((link.nodeid, link.number))
            if earlier is None or earlier.pings > last.pings:  # the link is new, or its counters were cleared
                break
            last = earlier
        pings, pongs = link.pings - last.pings, link.pongs - last.pongs
        return max(0, pings - pongs), pings

    def busiest(self) -> list[tuple[Client, float]]:
        """Return each client with its requests per second, busiest first.

        All connections of one process to one service count as one client.
        """
        if self._client_period is None:
            return []
        old, new = self._client_period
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
            self.events.append(Event(new.clock, text, kind))
        if old.awaited != new.awaited:
            waits = f"durable state is waiting for {format_nodes(new.awaited)}"
            kind = Kind.STATE_WAITS if new.awaited else Kind.STATE_GOES_ON
            text = waits if new.awaited else kind.template
            self.events.append(Event(new.clock, text, kind))
        if old.votes and new.votes and (old.votes.flags ^ new.votes.flags) & InfoFlag.QDEVICE_CAST_VOTE:
            votes = InfoFlag.QDEVICE_CAST_VOTE in new.votes.flags
            kind = Kind.DEVICE_VOTES if votes else Kind.DEVICE_SILENT
            self.events.append(Event(new.clock, kind.template, kind))
        if old.votes and new.votes and old.votes.expected_votes != new.votes.expected_votes:
            text = f"expected votes {old.votes.expected_votes} -> {new.votes.expected_votes}"
            self.events.append(Event(new.clock, text, Kind.VOTES_CHANGED))
        if new.change.text != old.change.text and new.change.pause >= HELD_UP_MIN:
            text = f"message delivery paused for {new.change.pause:.1f} s since {new.change.cause}"
            self.events.append(Event(new.clock, text, Kind.HELD_UP))
        self._compare_services(old.waiting.changes, new.waiting.changes)
        self._note_resent(self._delta("mcast_retx"), new.clock)

    def _compare_services(self, old: Sequence[Row], new: Sequence[Row]) -> None:
        latest = old[0].since if old else 0
        for row in reversed(new):
            if row.since > latest:
                where = f" on {row.of}" if row.of else ""
                text = f"{row.label}{where}: {row.note}"
                self.events.append(Event(row.since / 1e9, text, Kind.SERVICE))

    def _compare_link(self, old: Link | None, link: Link, reading: Reading) -> None:
        if old is not None and old.connected != link.connected:
            state = "is up" if link.connected else "is DOWN"
            text = f"link {link.number} to {reading.label(link.nodeid)} {state}"
            kind = Kind.LINK_UP if link.connected else Kind.LINK_DOWN
            self.events.append(Event(reading.clock, text, kind))

    def _note_resent(self, number: int, clock: float) -> None:
        if not number:
            return
        if self.events and self.events[-1].kind is Kind.RESENT:
            # Merge consecutive retransmit events into one.
            self.events.pop()
        else:
            self._resent = 0
        self._resent += number
        self.events.append(Event(clock, f"{self._resent} {RESENT}", Kind.RESENT))

    def _compare_node(self, old: Node | None, node: Node, reading: Reading) -> None:
        there = old is not None and old.status == "joined"
        if node.status == "joined":
            if node.nodeid in self._unexplained:
                self._note_departure(node, reading.clock, Kind.DEPARTED, UNKNOWN_REASON)
            again = there and old is not None and node.joins > old.joins
            if again or not there:
                self.departures.pop(node.nodeid, None)
                kind = Kind.RETURNED if again else Kind.JOINED
                text = f"{node.label} {'left and rejoined' if again else 'joined'}"
                self.events.append(Event(reading.clock, text, kind))
        elif there or node.nodeid in self._unexplained:
            seen_at = self._unexplained.setdefault(node.nodeid, reading.moment)
            if found := self._reported_reason(node.nodeid, reading):
                self._note_departure(node, reading.clock, *found)
            elif not reading.version:
                self._note_departure(node, reading.clock, *self._inferred_reason())
            elif reading.moment >= seen_at + REASON_WAIT:
                self._note_departure(node, reading.clock, Kind.DEPARTED, UNKNOWN_REASON)

    def _note_departure(self, node: Node, clock: float, kind: Kind, reason: str) -> None:
        del self._unexplained[node.nodeid]
        if len(self.departures) < DEPARTURES_MAX:
            self.departures[node.nodeid] = Departure(clock, reason)
        verb = "lost" if kind is Kind.LOST else "left"
        self.events.append(Event(clock, f"{node.label} {verb}: {reason}", kind))

    def _reported_reason(self, nodeid: int, reading: Reading) -> tuple[Kind, str] | None:
        """Return why a node left according to the daemon, or None if the daemon does not say."""
        change = reading.change
        if nodeid not in change.departures or change.text == self._explained_by.get(nodeid):
            return None
        reason, text = change.departures[nodeid]
        if reason == "left":
            return Kind.LEFT, CLEAN_SHUTDOWN
        return Kind.LEFT if reason == "killed" else Kind.LOST, text

    def _inferred_reason(self) -> tuple[Kind, str]:
        """Infer from the counters of corosync, which publishes no reason, why a node has left."""
        # The counters change before the membership does, and a reading may fall in between.
        old, new = self._earlier or self.before, self.now
        assert old is not None
        assert new is not None
        # A missing timeout proves no clean shutdown, because another node's timeout can remove a silent node.
        if not _growth(old, new, "consensus_timeouts"):
            return Kind.DEPARTED, UNKNOWN_REASON
        if _growth(old, new, "operational_token_lost"):
            return Kind.LOST, "token lost, no response"
        return Kind.LOST, "no response"


def _first_event_text(reading: Reading) -> str:
    present = ", ".join(node.label for node in reading.members)
    missing = ", ".join(node.label for node in reading.nodes if node.status != "joined")
    text = f"monitoring started; members: {present or 'none'}"
    return f"{text}; missing: {missing}" if missing else text


def _growth(old: Reading, new: Reading, name: str) -> int:
    # A counter decreases only if it was cleared.
    return max(0, new.counters[name] - old.counters[name])


def _together(reading: Reading) -> Iterable[Client]:
    """Merge all connections of one process to one service into one Client."""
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
