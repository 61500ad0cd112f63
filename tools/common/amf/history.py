"""Read the cluster's history, and format it as a table or as JSON."""

from __future__ import annotations

import pwd
import time
from collections.abc import Iterable, Sequence
from typing import Any, Final

from libais.amf_admin import Event, Handle

HISTORY_HEAD: Final = ("TIME", "SERVICE", "NODE", "WHAT")


def read_history(amf: Handle, entities: Sequence[str]) -> list[Event]:
    """Return the events that concern any of the entities, oldest first. The name "" stands for all."""
    found = [event for name in entities for event in amf.full_history(name)]
    return sorted(dict.fromkeys(found), key=lambda event: event.time)


def history_table(events: Iterable[Event]) -> list[tuple[str, ...]]:
    """Return a row for each event. What a terminal would interpret is escaped."""
    rows = (
        (
            time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(event.time)),
            event.service,
            event.node,
            _text(event),
        )
        for event in events
    )
    return [tuple(map(printable, row)) for row in rows]


def event_json(event: Event) -> dict[str, Any]:
    """Return an event as plain JSON values."""
    return event._asdict() | {"kind": event.kind.value, "text": _text(event), "user": _user(event.uid)}


def _text(event: Event) -> str:
    return event.text if event.uid is None else f"{event.text}, by {_user(event.uid)}"


def _user(uid: int | None) -> str:
    """Return a user's name on this machine. The uid is added, because the name may differ on other nodes."""
    if not uid:
        return "" if uid is None else "root"
    try:
        return f"{pwd.getpwuid(uid).pw_name} (uid {uid})"
    except (KeyError, OverflowError):
        return f"uid {uid}"


def printable(text: str) -> str:
    """Escape what a terminal would interpret."""
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in text)
