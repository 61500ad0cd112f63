"""Parses and compares the histories of the members of a CPG group on real nodes.

The rule is extended virtual synchrony as clients see it: two members that move from the same configuration to
the same next one have seen the same events in between.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple


class Event(NamedTuple):
    """One line of a history: a time, and a text that starts with D, C, T or E."""

    time: float
    text: str

    @property
    def kind(self) -> str:
        """D for a delivery, C for a group change, T for a Totem configuration, E for an error."""
        return self.text[0]


@dataclass
class Segment:
    """The events of one Totem configuration, from its T line to the next."""

    ring: str
    """The T line; empty when there was none."""
    events: list[str] = field(default_factory=list)


@dataclass
class History:
    """The events that one client received, in order."""

    name: str
    events: list[Event]
    complete: bool = False
    """True if all messages have arrived, so that the last configuration is compared too."""
    may_miss: int = 1
    """The number of messages per sender that the client may miss after a merge.

    If the ring changes between two fragments of a message, only nodes that have the first fragments can
    deliver it. corosync also drops that sender's complete messages up to the next frame that ends with one.
    """

    def may_miss_beside(self, apart: bool) -> int:
        """Return how many messages the client may miss compared with a peer. `apart` is True after a merge.

        aisexec nodes treat a joining sender alike. A corosync node beside them drops messages that they
        deliver.
        """
        return self.may_miss if apart or self.may_miss > 1 else 0

    @property
    def errors(self) -> list[str]:
        """The errors that the client itself reported."""
        return [event.text for event in self.events if event.kind == "E"]

    @property
    def deliveries(self) -> list[Event]:
        return [event for event in self.events if event.kind == "D"]

    def sequence(self) -> list[str]:
        """Return the deliveries without their times."""
        return [event.text for event in self.deliveries]

    def segments(self) -> list[Segment]:
        """Split the history at each Totem configuration. The first segment begins with the client's join.

        A client may receive its first configuration twice: once as a change and once on request.
        """
        result = [Segment("")]
        for event in self.events:
            if event.kind != "T":
                result[-1].events.append(event.text)
            elif not result[-1].ring:
                result[-1].ring = event.text
            elif event.text != result[-1].ring:
                result.append(Segment(event.text))
        return result

    def longest_gap(self, since: float, until: float) -> float:
        """Return the longest time without a delivery in the given interval, in seconds."""
        times = [since, *(e.time for e in self.deliveries if since <= e.time <= until), until]
        return max((later - earlier for earlier, later in itertools.pairwise(times)), default=0.0)


def parse(text: str, name: str) -> History:
    """Parse the output of cpg_history, ignoring an incomplete last line."""
    whole_lines, _, _ = text.rpartition("\n")
    events = []
    for line in whole_lines.splitlines():
        time, _, rest = line.partition(" ")
        events.append(Event(float(time), rest))
    return History(name, events)


def disagreements(histories: Sequence[History]) -> list[str]:
    """Return a description of each error in, or disagreement between, the histories of one group."""
    problems = [f"{history.name}: {error}" for history in histories for error in history.errors]
    for one, other in itertools.combinations(histories, 2):
        problems += _disagreements_of_two(one, other)
    return problems


class View(NamedTuple):
    """One client's events in one configuration."""

    history: History
    events: Sequence[str]
    first: bool
    """True if the client joined in this configuration."""
    came_from: str
    """The T line of the previous configuration."""
    went_to: str
    """The T line of the next configuration."""


def _views(history: History) -> dict[str, View]:
    segments = history.segments()
    last = "the end" if history.complete else f"sudden end of {history.name}"
    rings = [f"start of {history.name}", *(segment.ring for segment in segments), last]
    return {
        segment.ring: View(history, segment.events, index == 0, rings[index], rings[index + 2])
        for index, segment in enumerate(segments)
    }


def _disagreements_of_two(one: History, other: History) -> list[str]:
    ones, others = _views(one), _views(other)
    problems = []
    for ring in ones.keys() & others.keys():
        mine, theirs = ones[ring], others[ring]
        if mine.went_to == theirs.went_to:
            problem = _compare_whole(mine, theirs)
        else:
            problem = _compare_order(mine.events, theirs.events)
        if problem:
            problems.append(f"{one.name} and {other.name} in [{ring}]: {problem}")
    return problems


def _compare_whole(mine: View, theirs: View) -> str:
    """Compare two clients that moved on to the same configuration, starting at the later join."""
    ones, others = mine.events, theirs.events
    if mine.first and ones and ones[0] in others:
        others = others[others.index(ones[0]) :]
    elif theirs.first and others and others[0] in ones:
        ones = ones[ones.index(others[0]) :]
    elif mine.first or theirs.first:
        return "none of them saw the other join"
    apart = mine.came_from != theirs.came_from
    ones, others = (
        _without_missed(ones, others, theirs.history.may_miss_beside(apart)),
        _without_missed(others, ones, mine.history.may_miss_beside(apart)),
    )
    for number, (left, right) in enumerate(itertools.zip_longest(ones, others)):
        if left != right:
            return f"event {number} of {len(ones)} and {len(others)} is {left!r} and {right!r}"
    return ""


def _without_missed(ones: Sequence[str], others: Sequence[str], may_miss: int) -> Sequence[str]:
    """Remove the messages that the other client may miss: a short prefix of each sender's."""
    theirs = _by_sender(others)
    left_out: Counter[str] = Counter()
    for sender, messages in _by_sender(ones).items():
        arrived = theirs.get(sender, [])
        missed = len(messages) - len(arrived)
        if 0 < missed <= may_miss and messages[missed:] == arrived:
            left_out.update(messages[:missed])
    result = []
    for text in ones:
        if left_out[text]:
            left_out[text] -= 1
        else:
            result.append(text)
    return result


def _by_sender(events: Sequence[str]) -> dict[tuple[str, str], list[str]]:
    result: dict[tuple[str, str], list[str]] = {}
    for text in events:
        if text.startswith("D"):
            _, node, pid, _ = text.split(" ", 3)
            result.setdefault((node, pid), []).append(text)
    return result


def _compare_order(ones: Sequence[str], others: Sequence[str]) -> str:
    """Check that two clients that were partitioned received their common messages in the same order."""
    mine, theirs = set(ones), set(others)
    common_ones = [text for text in ones if text in theirs and _unique(text)]
    common_others = [text for text in others if text in mine and _unique(text)]
    for number, (left, right) in enumerate(zip(common_ones, common_others, strict=False)):
        if left != right:
            return f"message {number} of those common to both is {left!r} and {right!r}"
    return ""


def _unique(text: str) -> bool:
    """Return True for a delivery that carries a message number, which makes its line unique."""
    return text.startswith("D") and text.split(" ")[3] != "-"
