"""Record what each client received in each view, and check it against virtual synchrony.

Two clients that move together from one view to the next must have delivered the same messages in the same
order in the first view.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple


class ViewId(NamedTuple):
    """The identity of a view: its ring id and the (node id, pid) of each member."""

    ring: str
    members: tuple[tuple[int, int], ...]


class Message(NamedTuple):
    """A delivered message. No process sends the same message twice."""

    node: int
    pid: int
    text: str


@dataclass
class ViewRecord:
    """The messages that one client received in one view, in delivery order."""

    view: ViewId
    messages: list[Message] = field(default_factory=list)


class History:
    """The views and messages that one client received during its lifetime."""

    def __init__(self, node: int) -> None:
        self.node = node
        self.records: list[ViewRecord] = []
        self.closed = False
        """Set just before the client is stopped. Later events are not recorded."""

    def changed(self, ring: str, members: Sequence[Sequence[int]]) -> None:
        """Record a new view."""
        if self.closed:
            return
        view = ViewId(ring, tuple((node, pid) for node, pid in members))
        # In a burst of view changes, messages are sent only in the last view, so drop the empty ones.
        if self.records and not self.records[-1].messages:
            self.records.pop()
        self.records.append(ViewRecord(view))

    def delivered(self, message: Message) -> None:
        if not self.closed:
            self.records[-1].messages.append(message)


def check_histories(histories: Sequence[History]) -> dict[str, str]:
    """Return {description of a check: problem found}. The problem is empty if the check passed."""
    pairs = list(itertools.combinations(histories, 2))
    shared = [(one, other, entry, theirs) for one, other in pairs for entry, theirs in together(one, other)]
    messages = sum(len(entry.messages) for _, _, entry, _ in shared)
    return {
        f"same messages in the same order in {len(shared)} shared views, {messages} deliveries compared": (
            "" if shared else "no two clients shared a view"
        )
        or first_difference(shared),
        "where clients were separated, one's deliveries are a prefix of the other's": order_conflict(pairs),
        "no message was delivered twice": repeated(histories),
    }


def together(one: History, other: History) -> list[tuple[ViewRecord, ViewRecord]]:
    """Return both clients' records of each view that they left for the same next view, or never left."""
    following = {entry.view: (entry, after) for entry, after in with_next(other)}
    return [
        (entry, following[entry.view][0])
        for entry, after in with_next(one)
        if entry.view in following and following[entry.view][1] == after
    ]


def with_next(history: History) -> list[tuple[ViewRecord, ViewId | None]]:
    """Pair each view record with the id of the following view, or None for the last."""
    views = [entry.view for entry in history.records[1:]]
    return list(zip(history.records, [*views, None], strict=True))


def first_difference(shared: Sequence[tuple[History, History, ViewRecord, ViewRecord]]) -> str:
    """Describe the first difference between two clients' deliveries, or return ""."""
    for one, other, entry, theirs in shared:
        if entry.messages != theirs.messages:
            place = common_length(entry.messages, theirs.messages)
            return (
                f"nodes {one.node} and {other.node} differ at message {place} of ring {entry.view.ring}"
                f" ({len(entry.messages)} and {len(theirs.messages)} messages)"
            )
    return ""


def common_length(one: Sequence[object], other: Sequence[object]) -> int:
    pairs = zip(one, other, strict=False)
    return sum(1 for _ in itertools.takewhile(lambda pair: pair[0] == pair[1], pairs))


def order_conflict(pairs: Sequence[tuple[History, History]]) -> str:
    """Describe a view in which two clients delivered messages in conflicting orders, or return ""."""
    for one, other in pairs:
        records = {entry.view: entry for entry in other.records}
        for entry in one.records:
            theirs = records.get(entry.view)
            if theirs is None:
                continue
            length = min(len(entry.messages), len(theirs.messages))
            if entry.messages[:length] != theirs.messages[:length]:
                return f"nodes {one.node} and {other.node} contradict each other in ring {entry.view.ring}"
    return ""


def repeated(histories: Sequence[History]) -> str:
    """Describe a duplicate delivery, or return ""."""
    for history in histories:
        counts = Counter(message for entry in history.records for message in entry.messages)
        twice = [message for message, count in counts.items() if count > 1]
        if twice:
            return f"node {history.node} got {len(twice)} messages from node {twice[0].node} more than once"
    return ""
