"""The events of the cluster's history, as the daemon lists them for its clients."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import StrEnum
from typing import NamedTuple

from aisexec_ipc.layouts.amf import LISTED_BYTES


class EventKind(StrEnum):
    """What an event is about."""

    STATE = "state"
    """A service has changed its role on a node, or has failed there."""
    ACTION = "action"
    """A start, stop, promotion, check or other action of a step has ended."""
    COMMAND = "command"
    """The cluster has accepted an operator's command."""
    NODE = "node"
    """A daemon, the membership or quorum has changed, or a node has been fenced."""


class Event(NamedTuple):
    """One event. The fields that do not apply to its kind are empty or None."""

    time: float
    """The Unix time of the event. For an action, this is the time at which it ended."""
    kind: EventKind
    service: str
    node: str
    text: str
    """The whole event in words, except for the user."""
    step: str = ""
    action: str = ""
    """The name of an action, such as start, stop, prepare, promote, demote or check."""
    duration: float | None = None
    """The seconds for which an action has run."""
    exit_status: int | None = None
    """The exit status of an action's command, or the negated number of the signal that has killed it."""
    output: str = ""
    """The last line of an action's output, or the reason that an OCF agent has given for its failure."""
    failed: bool = False
    """True if an action has failed."""
    uid: int | None = None
    """The user who has given a command."""


def pack_events(events: Iterable[Event]) -> bytes:
    """Encode a response to EVENTS, with as many of the first events as fit."""
    import json  # imported late, because it slows down other commands

    parts, size = [], 0
    for event in events:
        parts.append(json.dumps(event._asdict()).encode())
        size += len(parts[-1])
        if size >= LISTED_BYTES:
            break
    return b"[%b]" % b",".join(parts)


def read_events(request: Callable[[int], bytes]) -> list[Event]:
    """Join the pages that `request` returns for each `skip`, and return the events, oldest first.

    The pages begin with the newest event, so one that arrives meanwhile only causes a repetition.
    """
    import json

    events: list[Event] = []
    while page := json.loads(request(len(events))):
        for data in page:
            known = {key: value for key, value in data.items() if key in Event._fields}
            events.append(Event(**known)._replace(kind=EventKind(data["kind"])))
    return list(dict.fromkeys(reversed(events)))
